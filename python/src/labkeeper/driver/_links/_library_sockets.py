"""Time limits for the sockets that pyserial and PyVISA open by themselves. They apply only on
Linux.
"""

import contextlib
import os
import socket
import sys
import threading
from collections.abc import Iterator

# The first byte of TCP_INFO while a handshake has had no answer.
SYN_SENT = b"\x02"


def descriptors() -> set[int]:
    """Returns the descriptors of this process's sockets, on Linux."""
    found = set()
    with contextlib.suppress(OSError):
        for name in os.listdir("/proc/self/fd"):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/self/fd/{name}").startswith("socket:"):
                    found.add(int(name))
    return found


def limit_retransmission(descriptor: int, limit_ms: int) -> None:
    """Gives a library's socket the options of a node's. The kernel would otherwise deliver a write
    minutes later, when a cable returns.
    """
    if sys.platform != "linux":
        return
    with contextlib.suppress(OSError), _borrow(descriptor) as stream:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, limit_ms)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


@contextlib.contextmanager
def handshake_timeout(seconds: float) -> Iterator[None]:
    """Every `seconds`, aborts the unanswered TCP handshakes that began in this block. Their failure
    becomes a `TimeoutError`.
    """
    before = descriptors()
    aborted = threading.Event()
    ended = threading.Event()

    def abort() -> None:
        if sys.platform != "linux":
            return
        for descriptor in descriptors() - before:
            with contextlib.suppress(OSError), _borrow(descriptor) as stream:
                if stream.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == SYN_SENT:
                    aborted.set()
                    stream.shutdown(socket.SHUT_RDWR)

    def watch() -> None:
        # A host name can have several addresses, which are tried in turn.
        while not ended.wait(seconds):
            abort()

    timer = threading.Thread(target=watch)
    timer.start()
    try:
        yield
    except OSError as error:
        if aborted.is_set():
            raise TimeoutError from error
        raise
    finally:
        ended.set()
        timer.join()


@contextlib.contextmanager
def _borrow(descriptor: int) -> Iterator[socket.socket]:
    stream = socket.socket(fileno=descriptor)
    try:
        yield stream
    finally:
        stream.detach()

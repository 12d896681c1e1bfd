"""Forks the processes of drivers: `python -m labkeeper.driver._fork_server CODE`, with a socket to
the node as its standard input. `drivers/src/python/process/fork_server.rs` has the protocol.

The forked processes share the time and the memory of the runtime's import. This process must have
one thread, and must never run the code of a driver or of its packages. Those may start threads or
open instruments, which a fork would lose or duplicate.
"""

from __future__ import annotations

import codecs
import contextlib
import gc
import os
import select
import signal
import site
import socket
import struct
import sys
from pathlib import Path

from .._rpc._wire import pb
from . import _runtime
from ._code import check_settings
from ._declarations._class import Driver, complete, tag

# The runtime imports it late, because it exists only on Linux.
from ._execution import _timer  # noqa: F401

# A process id or a wait status.
_NUMBER = struct.Struct(">i")


class ForkServer:
    def __init__(self) -> None:
        self._requests = socket.socket(fileno=os.dup(0))
        self._ready = select.epoll()
        self._ready.register(self._requests, select.EPOLLIN)
        self._is_serving = True
        # The id of each process, by the descriptor of its socket.
        self._processes: dict[int, int] = {}

    def serve(self) -> int | None:
        """Returns a descriptor in each new process. In the server, it returns None when the node
        has closed all sockets.
        """
        while self._is_serving or self._processes:
            for descriptor, _ in self._ready.poll():
                if descriptor in self._processes:
                    self._reap(descriptor)
                elif (own_socket := self._take_request()) is not None:
                    return own_socket
        return None

    def _take_request(self) -> int | None:
        data, descriptors, _, _ = socket.recv_fds(self._requests, 1, 1)
        if not data:
            self._ready.unregister(self._requests)
            self._is_serving = False
        # Without a free descriptor, the kernel closes the socket. The node then starts the driver
        # by itself, as after a failed fork.
        if not descriptors:
            return None

        [descriptor] = descriptors
        try:
            process = os.fork()
        except OSError as error:
            print(f"cannot fork: {error.strerror}", file=sys.stderr)
            os.close(descriptor)
            return None

        if process == 0:
            self._close_descriptors()
            return descriptor

        # The node kills this group, so it must exist before the node knows its id.
        os.setpgid(process, process)
        self._processes[descriptor] = process
        # The data on this socket is for the new process, so the server waits only for its end.
        self._ready.register(descriptor, select.EPOLLRDHUP)
        _send_number(descriptor, process)
        return None

    def _reap(self, descriptor: int) -> None:
        process = self._processes.pop(descriptor)
        self._ready.unregister(descriptor)

        # A node that has died has not killed the process.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process, signal.SIGKILL)
        _, status = os.waitpid(process, 0)

        _send_number(descriptor, status)
        os.close(descriptor)

    def _close_descriptors(self) -> None:
        self._requests.close()
        self._ready.close()
        for descriptor in self._processes:
            os.close(descriptor)


def _send_number(descriptor: int, number: int) -> None:
    with contextlib.suppress(ConnectionError):  # The node has given up this process.
        os.write(descriptor, _NUMBER.pack(number))


def _take_port_and_output(descriptor: int) -> None:
    """Gives this process the standard streams of one that the node has started itself."""
    with socket.socket(fileno=descriptor) as node:
        _, streams, _, _ = socket.recv_fds(node, 1, 2)
    if len(streams) != 2:  # The node has given up this process.
        os._exit(1)

    for stream, standard in zip(streams, (0, 2), strict=True):
        os.dup2(stream, standard)
        os.close(stream)


def _run_hooks_of_packages() -> None:
    """Processes the .pth files of the lock file's packages, which the server has skipped."""
    packages = Path(sys.prefix, "packages")
    if packages.exists():
        site.addsitedir(os.path.realpath(packages))


def _fill_caches() -> None:
    """Does once what each process would do at its first use: it compiles the patterns of `inspect`,
    loads a codec, and builds the classes of messages. That is half of a start's Python code.
    """

    class Example(Driver):
        @tag(unit="V")
        def voltage(self) -> float:
            return 0.0

    codecs.lookup("utf-8-sig")
    complete(Example)
    check_settings(Example, {})

    hello = pb.ToDriver(hello={"settings": {"name": {"text": ""}}}, begin_by=0)
    pb.ToDriver.FromString(hello.SerializeToString())
    pb.FromDriver(done=pb.Value(number=0.0))


def main() -> None:
    _fill_caches()
    server = ForkServer()
    # A collection writes to each object that it visits, which would copy the shared memory.
    gc.freeze()
    descriptor = server.serve()
    if descriptor is None:
        return

    _take_port_and_output(descriptor)
    _run_hooks_of_packages()
    _runtime.main()


if __name__ == "__main__":
    main()

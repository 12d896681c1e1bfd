"""Receives the node's messages, and passes its requests and responses to the driver's methods.

A listener thread reads the port, so that leases and permissions arrive while a method runs. Passing
a message on to the method's thread costs as much as a whole getter. With the node's link, where
each query is such a message, a thread that waits therefore reads the port itself. Such a process
has no lease timer.
"""

from __future__ import annotations

import contextlib
import queue
import select
import sys
import threading
from collections.abc import Callable
from typing import Any

from ..._rpc._wire import pb
from ._port import Port

# After this time, a plain read continues the wait, so that the port's limit of silence applies. An
# idle node sends a message each second.
_POLL_MAX_MS = 2_000


class _SharedPort:
    """What two threads need to read one port in turn, on Linux."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.reading = threading.Lock()
        self.for_listener = select.epoll()
        self.for_listener.register(descriptor, select.EPOLLIN)
        self.for_method = select.poll()
        self.for_method.register(descriptor, select.POLLIN)


class Inbox:
    def __init__(self, port: Port, intercept: Callable[[Any], bool]) -> None:
        """`intercept` gets each message first, on any thread, and must not block. It returns
        whether it has handled the message.
        """
        self._port = port
        self._intercept = intercept
        self._messages: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._shared: _SharedPort | None = None

    def listen(self) -> None:
        """Runs the listener. Returns when the port is closed."""
        with contextlib.suppress(OSError):
            while (shared := self._shared) is None:
                self._receive()

            while True:
                shared.for_listener.poll()
                with shared.reading:
                    # The other thread may have taken the message meanwhile.
                    if shared.for_listener.poll(0):
                        self._receive()

    def share_port(self) -> None:
        """Lets `exchange` read the port from now on. Only `intercept` may call it."""
        if sys.platform == "linux" and self._shared is None:
            self._shared = _SharedPort(self._port.fileno())

    def get(self) -> Any:
        """Waits for the next message that is not intercepted."""
        return self._messages.get()

    def exchange(self, message: Any) -> Any:
        """Sends a message, and waits like `get`. Raises `OSError` if the port is closed."""
        shared = self._shared
        if shared is None:
            self._port.send(message)
            return self.get()

        with shared.reading:
            # The listener stops first, because the response can arrive before `send` returns.
            shared.for_listener.modify(shared.descriptor, 0)
            try:
                self._port.send(message)
                while self._messages.empty():
                    # Linux would also wake a blocked read when the node takes the sent message.
                    shared.for_method.poll(_POLL_MAX_MS)
                    self._receive()
            finally:
                shared.for_listener.modify(shared.descriptor, select.EPOLLIN)
        return self.get()

    def _receive(self) -> None:
        message = self._port.receive(pb.ToDriver)
        if not self._intercept(message):
            self._messages.put(message)

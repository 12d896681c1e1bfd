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


class Inbox:
    def __init__(self, port: Port, intercept: Callable[[Any], bool]) -> None:
        """`intercept` gets each message first, on any thread, and must not block. It returns
        whether it has handled the message.
        """
        self._port = port
        self._intercept = intercept
        self._messages: queue.SimpleQueue[Any] = queue.SimpleQueue()
        # Once the port is shared, this wakes the listener, and the lock is held for each read.
        self._readable: select.epoll | None = None
        self._reading = threading.Lock()

    def listen(self) -> None:
        """Runs the listener. Returns when the port is closed."""
        with contextlib.suppress(OSError):
            while self._readable is None:
                self._receive()

            while True:
                self._readable.poll()
                with self._reading:
                    if self._readable.poll(0):
                        self._receive()

    def share_port(self) -> None:
        """Lets `exchange` read the port from now on. Only `intercept` may call it."""
        if sys.platform == "linux" and self._readable is None:
            self._readable = select.epoll()
            self._readable.register(self._port.fileno(), select.EPOLLIN)

    def get(self) -> Any:
        """Waits for the next message that is not intercepted."""
        return self._messages.get()

    def exchange(self, message: Any) -> Any:
        """Sends a message, and waits like `get`. Raises `OSError` if the port is closed."""
        if self._readable is None:
            self._port.send(message)
            return self.get()

        with self._reading:
            # The listener stops first, because the response can arrive before `send` returns.
            self._readable.modify(self._port.fileno(), 0)
            try:
                self._port.send(message)
                while self._messages.empty():
                    self._receive()
            finally:
                self._readable.modify(self._port.fileno(), select.EPOLLIN)
        return self.get()

    def _receive(self) -> None:
        message = self._port.receive(pb.ToDriver)
        if not self._intercept(message):
            self._messages.put(message)

"""The base of the instruments' models: a server on loopback, a log of writes, and fault switches.

A model keeps the instrument's state in its attributes. A check reads them to judge, and changes
them as the front panel would.
"""

import contextlib
import socket
import threading
import time
from collections import Counter
from pathlib import Path
from typing import Any, NamedTuple

from harness import free_port


class Write(NamedTuple):
    time: float
    name: str
    value: Any


def approach(value: float, target: float, step: float) -> float:
    if abs(target - value) <= step:
        return target

    return value + step if target > value else value - step


class Model:
    def __init__(self) -> None:
        self.port = free_port()
        self.lock = threading.RLock()
        self.requests: Counter[bytes] = Counter()
        self.writes: list[Write] = []
        # The instrument acknowledges a write, and does nothing.
        self.ignores_writes = False
        # While this is cleared, the responses wait.
        self.responds = threading.Event()
        self.responds.set()
        self._is_offline = False
        self._connections: list[socket.socket] = []
        self._advanced = time.monotonic()
        self.power_on()

    def power_on(self) -> None:
        """Sets the values that the instrument does not keep without power."""

    def advance(self, seconds: float) -> None:
        """Continues the instrument's own ramps."""

    def take_request(self, received: bytearray) -> bytes | None:
        """Removes the first complete request from the received bytes."""
        raise NotImplementedError

    def respond(self, request: bytes) -> bytes:
        raise NotImplementedError

    def greeting(self) -> bytes:
        """Returns what the instrument sends before the first request."""
        return b""

    def store(self, **values: Any) -> None:
        """Executes a write that came over the interface."""
        for name, value in values.items():
            self.writes.append(Write(time.time(), name, value))
            if not self.ignores_writes:
                setattr(self, name, value)

    def written(self, name: str) -> list[Any]:
        return [write.value for write in self.writes if write.name == name]

    def skip(self, seconds: float) -> None:
        """Lets time pass at the instrument, so that a check need not wait for a slow ramp."""
        with self.lock:
            self.advance(seconds)

    def disconnect(self) -> None:
        with self.lock:
            self._is_offline = True
            while self._connections:
                with contextlib.suppress(OSError):
                    self._connections.pop().shutdown(socket.SHUT_RDWR)

    def reconnect(self) -> None:
        self._is_offline = False

    def cycle_power(self) -> None:
        with self.lock:
            self.disconnect()
            self.power_on()
            self.reconnect()

    def start(self, _directory: Path) -> None:
        self._listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.disconnect()
        self.responds.set()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._listener.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self._serve, args=[connection], daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        received = bytearray()
        with connection, contextlib.suppress(OSError):
            self._connections.append(connection)
            connection.sendall(self.greeting())

            while (data := connection.recv(4096)) and not self._is_offline:
                received += data
                while (request := self.take_request(received)) is not None:
                    response = self._execute(request)
                    self.responds.wait()
                    connection.sendall(response)

    def _execute(self, request: bytes) -> bytes:
        with self.lock:
            now = time.monotonic()
            self.advance(now - self._advanced)
            self._advanced = now

            self.requests[request] += 1
            return self.respond(request)

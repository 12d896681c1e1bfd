"""Serves a twin (a simulated instrument) over TCP for the real driver code. `labkeeper sim` runs
this module until its stdin closes.
"""

from __future__ import annotations

import contextlib
import socket
import socketserver
import sys
import threading
from pathlib import Path

from ._code import Code
from ._declarations._class import Driver
from ._execution._port import ConfigError
from ._links._link import LINE_BYTES_MAX


def host_port(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    if not host or not port.isdecimal() or int(port) > 65535:
        raise ConfigError(f"{address!r} is not HOST:PORT; write it like 127.0.0.1:7520")
    return host.strip("[]"), int(port)


def hang_up(connection: socket.socket) -> None:
    """Shuts a connection down, which wakes any thread that is blocked on it."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Server(socketserver.ThreadingTCPServer):
    """Serves each connection in a thread."""

    daemon_threads = True
    # On Windows, it would let two servers share a port.
    allow_reuse_address = sys.platform != "win32"

    def __init__(self, address: str) -> None:
        host, port = host_port(address)
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            super().__init__((host, port), socketserver.BaseRequestHandler)
        except OSError as error:
            raise ConfigError(
                f"{address}: {error.strerror}; choose a free port at an address of this host"
            ) from None
        self.address = f"{address.rpartition(':')[0]}:{self.server_address[1]}"

    def finish_request(self, request: object, client_address: object) -> None:
        assert isinstance(request, socket.socket)
        with contextlib.suppress(OSError):
            request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.serve(request)

    def serve(self, connection: socket.socket) -> None:
        raise NotImplementedError


class TwinServer(Server):
    """Serves one twin to all connections, like a real instrument. It starts serving as soon as it
    is created.
    """

    def __init__(self, cls: type[Driver], address: str = "127.0.0.1:0") -> None:
        if cls.twin is None:
            raise ConfigError(f"{cls.__name__} has no twin; add `twin = ...` to the class")
        super().__init__(address)
        self.twin = cls.twin()
        self.is_silent = False
        self._lock = threading.Lock()
        self._connections: set[socket.socket] = set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def serve(self, connection: socket.socket) -> None:
        ends = self.twin.ends
        rest = b""
        self._connections.add(connection)
        try:
            while len(rest) <= LINE_BYTES_MAX and (data := connection.recv(65536)):
                *messages, rest = (rest + data).split(ends) if ends else (data, b"")
                for message in messages:
                    with self._lock:
                        answer = b"" if self.is_silent else self.twin.answer(message + ends)
                    connection.sendall(answer or b"")
        finally:
            self._connections.discard(connection)

    def cut(self) -> None:
        for connection in list(self._connections):
            hang_up(connection)

    def close(self) -> None:
        self.shutdown()
        self.server_close()
        self.cut()


if __name__ == "__main__":
    try:
        print(
            f"the twin of {sys.argv[2]} is at "
            f"{TwinServer(Code(Path(sys.argv[1])).load(sys.argv[2]), sys.argv[3]).address}"
        )
    except ConfigError as error:
        sys.exit(f"not simulated: {error}")
    with contextlib.suppress(KeyboardInterrupt):
        sys.stdin.read()

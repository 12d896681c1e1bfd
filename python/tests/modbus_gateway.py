"""A Modbus TCP server whose registers a test can change, and whose writes it can inspect."""

import contextlib
import socketserver
import struct
import threading
from collections import defaultdict
from collections.abc import Iterator

from rigging import HEAD


class Gateway(socketserver.ThreadingTCPServer):
    """Has holding registers for any unit. Records all writes, and how each connection has ended."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.values: dict[tuple[int, int], int] = defaultdict(int, {(2, 0): 5})
        self.writes: dict[tuple[int, int], list[int]] = defaultdict(list)
        self.connections: list[str] = []

    def respond(self, request: bytes) -> bytes:
        unit, function, first, count = struct.unpack(">BBHH", request[:6])
        if function == 3:
            return struct.pack(
                f">BBB{count}H",
                unit,
                3,
                2 * count,
                *(self.values[unit, first + n] for n in range(count)),
            )
        self.values[unit, first] = int.from_bytes(request[-2:])
        self.writes[unit, first].append(self.values[unit, first])
        return request[:6]

    def site_toml(self, devices: str) -> str:
        return (
            HEAD
            + "[segments.yard]\n"
            + devices.replace("GATEWAY", f"127.0.0.1:{self.server_address[1]}")
        )


class Connection(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        # A node that stalls during a path check completes the handshake, but sends no request.
        with contextlib.suppress(OSError):
            if self.rfile.peek(1):
                self.serve()

    def serve(self) -> None:
        number = len(self.server.connections)
        self.server.connections.append("open")
        try:
            while header := self.rfile.read(6):
                response = self.server.respond(self.rfile.read(header[5]))
                self.wfile.write(header[:5] + bytes([len(response)]) + response)
            self.server.connections[number] = "closed"
        except OSError:
            self.server.connections[number] = "reset"


@contextlib.contextmanager
def running_gateway() -> Iterator[Gateway]:
    with Gateway() as gateway:
        threading.Thread(target=gateway.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield gateway
        finally:
            gateway.shutdown()

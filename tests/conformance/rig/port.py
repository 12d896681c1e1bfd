"""An instrument's network port. It forwards to the protocol's server on loopback, logs the
connections, and can delay responses.
"""

import asyncio
import contextlib
import time
from dataclasses import dataclass, field

from .network import FIELD_HOST


@dataclass
class Connection:
    peer: str
    opened: float = field(default_factory=time.time)
    last_request: float = 0
    # "closed" or "reset", once it has ended.
    end: str = ""


class Port:
    def __init__(self, number: int) -> None:
        self.number, self.address = number, f"{FIELD_HOST}:{number}"
        self.connections: list[Connection] = []
        self.holds_responses = False
        # While this is true, requests are discarded, and their connections end.
        self.is_offline = False

    async def start(self) -> None:
        self._server = await asyncio.start_server(self._serve, FIELD_HOST, self.number)

    def current(self) -> Connection:
        """Returns the connection of the latest request."""
        return max(self.connections, key=lambda connection: connection.last_request)

    async def _serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.connections.append(
            connection := Connection((client.get_extra_info("peername") or "?")[0])
        )
        responses, server = await asyncio.open_connection("127.0.0.1", self.number)
        responding = asyncio.create_task(self._respond(responses, client))
        try:
            while (data := await requests.read(1 << 16)) and not self.is_offline:
                connection.last_request = time.time()
                server.write(data)
            connection.end = "closed"
        except OSError:
            connection.end = "reset"
        responding.cancel()
        server.close()
        client.close()

    async def _respond(self, responses: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await responses.read(1 << 16):
                while self.holds_responses:
                    await asyncio.sleep(0.02)
                client.write(data)
        client.close()

"""The webhook receiver of all routes."""

import asyncio
import contextlib
import json
import re
from collections.abc import Callable
from http import HTTPStatus

from harness import free_port
from plan import REMOTE_ROUTE, Keys
from record import Page

from .sockets import has_connection

# Python 3.11 prints a traceback for each handler that the end of its event loop cancels.
CONNECTION_ENDS = (OSError, EOFError, asyncio.CancelledError)


class Receiver:
    def __init__(self, clock: Callable[[], float]) -> None:
        self.pages: list[Page] = []
        # The status with which each broken route refuses its messages.
        self.refusals: dict[str, int] = {}
        # The process that cannot reach the remote route.
        self.cut_off_pid: int | None = None
        self._clock = clock
        self._port = free_port()
        self.url = f"http://127.0.0.1:{self._port}/"

    async def listen(self) -> None:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", self._port)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        _, sender_port = writer.get_extra_info("peername")

        with contextlib.suppress(*CONNECTION_ENDS), contextlib.closing(writer):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                (length,) = re.findall(rb"content-length: *(\d+)", head.lower())
                body = json.loads(await reader.readexactly(int(length)))

                is_remote = body["route"] == REMOTE_ROUTE
                if is_remote and self._is_cut_off(sender_port):
                    return

                status = HTTPStatus(self.refusals.get(body["route"], HTTPStatus.OK))
                if status == HTTPStatus.OK:
                    self._note(body)
                response = f"HTTP/1.1 {status} {status.phrase}\r\ncontent-length: 0\r\n\r\n"
                writer.write(response.encode())

    def _note(self, body: Keys) -> None:
        for message in body.get("alarms", [body]):
            fields = {key: message[key] for key in ("alarm", "transition", "priority", "text")}
            self.pages.append(Page(self._clock(), body["route"], **fields))

    def _is_cut_off(self, sender_port: int) -> bool:
        """All nodes send from one address, so only the owner of the socket tells them apart."""
        if self.cut_off_pid is None:
            return False
        return has_connection(self.cut_off_pid, sender_port, self._port)

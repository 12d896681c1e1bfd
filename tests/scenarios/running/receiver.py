"""The webhook receiver of all routes."""

import asyncio
import json
import re
from collections.abc import Callable

from record import Page
from rig.servers import serve_requests


async def receive_pages(port: int, clock: Callable[[], float]) -> list[Page]:
    """Starts the receiver, and returns the list to which it appends."""
    pages = []

    async def respond(reader: asyncio.StreamReader) -> bytes:
        head = await reader.readuntil(b"\r\n\r\n")
        (length,) = re.findall(rb"content-length: *(\d+)", head.lower())
        body = json.loads(await reader.readexactly(int(length)))

        for message in body.get("alarms", [body]):
            pages.append(Page(clock(), body["route"], message["alarm"], message["transition"]))
        return b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"

    await serve_requests(port, respond)
    return pages

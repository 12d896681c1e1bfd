"""One adapter for each protocol. `serve` offers an instrument on loopback, and `source` returns the
keys that name one of its variables.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ..instrument import Fault, Instrument

Keys = dict[str, Any]
# The updates of one variable that a server queues. A whole flood must reach the node.
QUEUED_MAX = 10_000
# The event loop keeps only weak references to its tasks.
_running: list[object] = []


def spawn(coroutine: Coroutine[Any, Any, object]) -> None:
    _running.append(asyncio.create_task(coroutine))


async def serve_requests(
    port: int, respond: Callable[[asyncio.StreamReader], Awaitable[bytes]]
) -> None:
    """Starts a server. `respond` reads one request, and returns its response."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while True:
                writer.write(await respond(reader))

    _running.append(await asyncio.start_server(serve, "127.0.0.1", port))


def mirror(
    instrument: Instrument, update: Callable[[str, float, Fault | None], Awaitable[None]]
) -> Callable[[], Awaitable[None]]:
    """Passes each change to `update` in the event loop, in order. Returns a function that waits for
    the changes so far.
    """
    loop, lock = asyncio.get_running_loop(), asyncio.Lock()
    changes: deque[tuple[str, float, Fault | None]] = deque()

    async def flush() -> None:
        async with lock:
            while changes:
                await update(*changes.popleft())
                # A flood must not block the other servers.
                if len(changes) % 100 == 99:
                    await asyncio.sleep(0)

    def enqueue(name: str, value: float, fault: Fault | None) -> None:
        changes.append((name, value, fault))
        # One flush serves all waiting changes. Waking the loop for each change of a flood can stall
        # all servers for seconds.
        if len(changes) == 1:
            asyncio.run_coroutine_threadsafe(flush(), loop)

    instrument.listen(enqueue)
    return flush

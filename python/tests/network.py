"""A proxy in front of each node, so that a node can be partitioned from the others while clients
still reach it.
"""

import asyncio
import os
import threading
from contextlib import suppress
from pathlib import Path

from harness import free_port


class Network:
    def __enter__(self):
        # The two nodes between which nothing is delivered.
        self.broken_link = set()
        self.cut_off, self._nodes, started = None, [], threading.Event()

        async def run():
            self._loop, self._stopped, self._servers = (
                asyncio.get_running_loop(),
                asyncio.Event(),
                [],
            )
            started.set()
            await self._stopped.wait()
            for server in self._servers:
                server.close()

        self._thread = threading.Thread(target=asyncio.run, args=(run(),), daemon=True)
        self._thread.start()
        started.wait()
        return self

    def __exit__(self, *_):
        self._loop.call_soon_threadsafe(self._stopped.set)
        self._thread.join()

    def proxy_for(self, node):
        """Starts a proxy for the node, and returns the address that the node must advertise."""
        port = free_port()
        self._nodes.append(node)
        server = asyncio.start_server(
            lambda reader, writer: self._forward(node, reader, writer), "127.0.0.1", port
        )
        self._servers.append(asyncio.run_coroutine_threadsafe(server, self._loop).result())
        return f"127.0.0.1:{port}"

    async def _forward(self, node, reader, writer):
        async def pump(source, sink):
            try:
                while data := await source.read(1 << 16):
                    while caller and (
                        self.cut_off in (caller, node) or self.broken_link == {caller, node}
                    ):
                        await asyncio.sleep(0.05)
                    sink.write(data)
                    await sink.drain()
            finally:
                sink.close()

        with suppress(OSError, asyncio.CancelledError):
            node_reader, node_writer = await asyncio.open_connection("127.0.0.1", node.port)
            caller = await asyncio.to_thread(
                self._calling_node, writer.get_extra_info("peername")[1]
            )
            await asyncio.gather(
                pump(reader, node_writer), pump(node_reader, writer), return_exceptions=True
            )
        writer.close()

    def _calling_node(self, port):
        """Returns the node that connects from this port, or `None` for a client."""
        rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
        sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
        for node in self._nodes:
            for descriptor in (
                Path(f"/proc/{node.process.pid}/fd").glob("*") if node.process else ()
            ):
                with suppress(OSError):
                    if os.readlink(descriptor) in sockets:
                        return node
        return None

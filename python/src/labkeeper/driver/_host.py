"""`driver host`: runs one driver on the computer that the instrument is attached to, for the node with the newest epoch.

A node connects with the same handshake as for a gate. Before the host replies OK, it stores the epoch on disk and kills the previous
owner's process. It then relays frames between the node and a new process. The class and settings come from the host's own arguments, never
from the network.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
import socket
import sys
import threading
from pathlib import Path
from typing import Any

from .._wire import pb, to_value
from ._class import Value
from ._code import Code
from ._port import ConfigError, Port, failure
from ._process import Process
from ._twin import Server, hang_up

log = logging.getLogger("labkeeper.host")

# A node sends ten heartbeats per second. After three lease periods without one, it cannot be the owner.
SILENCE_MAX_S = 5.0
_HANDSHAKE = re.compile(rb"LABKEEPER-GATE/1 segment=([\w.-]{1,64}) epoch=(\d{1,20}) node=([\w.-]{0,64})\n")
# The longest line that matches the pattern has 188 bytes.
_HANDSHAKE_BYTES_MAX = 200


class Host(Server):
    def __init__(self, code: Code, class_name: str, settings: dict[str, Value], address: str, state: Path) -> None:
        self._code, self._class_name, self._settings, self._state = code, class_name, settings, state
        self._segment, self._epoch = "", 0
        if state.exists():
            if not (stored := re.fullmatch(rb"segment=([\w.-]*) epoch=(\d+)\s+", state.read_bytes())):
                raise ConfigError(f"{state} is not a host's state file; choose another file, or delete it while no previous owner runs")
            self._segment, self._epoch = stored[1].decode(), int(stored[2])
        self._lock = threading.Lock()
        self._current_owner: tuple[socket.socket, Process] | None = None
        super().__init__(address)
        self._store_epoch(self._segment, self._epoch)

    def _store_epoch(self, segment: str, epoch: int) -> None:
        new = self._state.with_name(self._state.name + ".new")
        with new.open("w") as file:
            file.write(f"segment={segment} epoch={epoch}\n")
            file.flush()
            os.fsync(file.fileno())
        new.replace(self._state)
        if sys.platform != "win32":
            folder = os.open(self._state.parent, os.O_RDONLY)
            os.fsync(folder)
            os.close(folder)
        self._segment, self._epoch = segment, epoch

    def _refusal(self, segment: str, epoch: int) -> str | None:
        if self._segment not in ("", segment):
            return (
                f"DOWN this host serves the segment {self._segment}; if the device has moved, delete the host's state file and restart it"
            )
        if epoch < self._epoch:
            return f"STALE epoch={self._epoch}"
        try:
            if (segment, epoch) != (self._segment, self._epoch):
                self._store_epoch(segment, epoch)
        except OSError as error:
            return f"DOWN the host's state file cannot be written: {error.strerror}"
        return None

    def serve(self, connection: socket.socket) -> None:
        connection.settimeout(SILENCE_MAX_S)
        with connection.makefile("rb") as reader, connection.makefile("wb") as writer:
            if not (handshake := _HANDSHAKE.fullmatch(reader.readline(_HANDSHAKE_BYTES_MAX))):
                return
            segment, epoch, node = handshake[1].decode(), int(handshake[2]), handshake[3].decode()
            with self._lock:
                refusal = self._refusal(segment, epoch)
                log.info("%s, epoch %d: %s", node, epoch, refusal or "served")
                if refusal:
                    connection.sendall(f"{refusal}\n".encode())
                    return
                if self._current_owner:
                    hang_up(self._current_owner[0])
                    self._current_owner[1].kill()
                process = Process(self._code)
                self._current_owner = connection, process
            self._relay(connection, Port(reader, writer), process)

    def _relay(self, connection: socket.socket, node: Port, process: Process) -> None:
        def forward_to_node() -> None:
            for message in process.messages():
                with contextlib.suppress(OSError):
                    node.send(message)

        forwarder = threading.Thread(target=forward_to_node, daemon=True)
        try:
            connection.sendall(b"OK\n")
            forwarder.start()
            while True:
                request = node.receive(pb.ToDriver)
                try:
                    process.send(self._local_hello(request.hello) if request.HasField("hello") else request)
                except ConfigError as error:
                    node.send(pb.FromDriver(failure=failure(error)))
        finally:
            hang_up(connection)
            process.kill()
            if forwarder.is_alive():
                forwarder.join()

    def _local_hello(self, hello: Any) -> Any:
        """Returns the node's hello with the host's own settings. Raises if the site is configured for another class or digest."""
        if (hello.class_name, hello.digest) != (self._class_name, digest := self._code.digest()):
            raise ConfigError(
                f"the host has {self._class_name} of {self._code.title} ({digest}); run it with the code that site.toml names"
            )
        settings = {key: to_value(value) for key, value in self._settings.items()}
        local = {"class_name": self._class_name, "link": "host", "settings": settings, "timeout_ms": hello.timeout_ms}
        return pb.ToDriver(hello={"protocol": hello.protocol, "has_guard": hello.has_guard, "extra_credit": hello.extra_credit, **local})

"""`driver host`: runs one driver on the computer that has the cable, for whichever node has the newest epoch.

A node greets it as it would a gate. The epoch is on the disk, and the former owner's process has ended, before the new owner hears OK;
then frames are handed on between the node and a fresh process. Class and settings are the host's own: the network chooses nothing.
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
from ._port import Misdeclared, Port, failure
from ._process import Process
from ._twin import Server, hang_up

log = logging.getLogger("labkeeper.host")

# A node gives ten signs of life a second; after three leases without one it is not the owner.
SILENCE_MAX_S = 5.0
_GREETING = re.compile(rb"LABKEEPER-GATE/1 segment=([\w.-]{1,64}) epoch=(\d{1,20}) node=([\w.-]{0,64})\n")
# The longest that the pattern takes has 188.
_GREETING_BYTES_MAX = 200


class Host(Server):
    def __init__(self, code: Code, class_name: str, settings: dict[str, Value], address: str, state: Path) -> None:
        self._code, self._class_name, self._settings, self._state = code, class_name, settings, state
        self._segment, self._epoch = "", 0
        if state.exists():
            if not (kept := re.fullmatch(rb"segment=([\w.-]*) epoch=(\d+)\s+", state.read_bytes())):
                raise Misdeclared(f"{state} is not a host's state; name another file, or delete it while no former owner runs")
            self._segment, self._epoch = kept[1].decode(), int(kept[2])
        self._turn = threading.Lock()
        self._served: tuple[socket.socket, Process] | None = None
        super().__init__(address)
        self._remember(self._segment, self._epoch)

    def _remember(self, segment: str, epoch: int) -> None:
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
            return f"DOWN this host serves the segment {self._segment}; if the device has moved, delete its state and start it again"
        if epoch < self._epoch:
            return f"STALE epoch={self._epoch}"
        try:
            if (segment, epoch) != (self._segment, self._epoch):
                self._remember(segment, epoch)
        except OSError as error:
            return f"DOWN its state cannot be written: {error.strerror}"
        return None

    def serve(self, connection: socket.socket) -> None:
        connection.settimeout(SILENCE_MAX_S)
        with connection.makefile("rb") as reader, connection.makefile("wb") as writer:
            if not (greeting := _GREETING.fullmatch(reader.readline(_GREETING_BYTES_MAX))):
                return
            segment, epoch, node = greeting[1].decode(), int(greeting[2]), greeting[3].decode()
            with self._turn:
                refusal = self._refusal(segment, epoch)
                log.info("%s, epoch %d: %s", node, epoch, refusal or "served")
                if refusal:
                    connection.sendall(f"{refusal}\n".encode())
                    return
                if self._served:
                    hang_up(self._served[0])
                    self._served[1].kill()
                process = Process(self._code)
                self._served = connection, process
            self._relay(connection, Port(reader, writer), process)

    def _relay(self, connection: socket.socket, node: Port, process: Process) -> None:
        def outward() -> None:
            for said in process.said():
                with contextlib.suppress(OSError):
                    node.send(said)

        telling = threading.Thread(target=outward, daemon=True)
        try:
            connection.sendall(b"OK\n")
            telling.start()
            while True:
                asked = node.receive(pb.ToDriver)
                try:
                    process.send(self._own(asked.hello) if asked.HasField("hello") else asked)
                except Misdeclared as error:
                    node.send(pb.FromDriver(failure=failure(error)))
        finally:
            hang_up(connection)
            process.kill()
            if telling.is_alive():
                telling.join()

    def _own(self, hello: Any) -> Any:
        """The node's first request with the host's settings, if the site means what the host has."""
        if (hello.class_name, hello.digest) != (self._class_name, digest := self._code.digest()):
            raise Misdeclared(f"the host has {self._class_name} of {self._code.title} ({digest}); give it the code that the site declares")
        settings = {key: to_value(value) for key, value in self._settings.items()}
        return pb.ToDriver(hello={"protocol": hello.protocol, "class_name": self._class_name, "link": "host", "settings": settings})

"""A SECoP node of frappy with one drivable module, whose status shows the move."""

import logging
import socketserver
import threading
from pathlib import Path
from types import SimpleNamespace

from frappy.core import BUSY, DISABLED, IDLE, Command, Drivable, Parameter
from frappy.datatypes import FloatRange, IntRange, StatusType
from frappy.errors import HardwareError, IsBusyError, RangeError
from frappy.lib import generalConfig
from frappy.logging import init_remote_logging
from frappy.protocol.dispatcher import Dispatcher
from frappy.protocol.interface.tcp import TCPRequestHandler
from frappy.secnode import SecNode

from ..instrument import ACTIONS, Fault, Instrument, Refused
from . import Keys

KEYS: Keys = {"equipment_id": "model"}
STANDARD_NAMES = {"position": "value", "target": "target", "halt": "stop"}


def source(name: str) -> Keys:
    keys: Keys = {
        "command" if name in ACTIONS else "parameter": "model:"
        + STANDARD_NAMES.get(name, f"_{name}")
    }
    # The driver must use the module's status, also without a `done` tag.
    return keys | ({"done": None} if name == "target" else {})


class Model(Drivable):
    status = Parameter(datatype=StatusType(Drivable, "DISABLED"))
    heater, trim = (Parameter("", FloatRange(), default=0, readonly=False) for _ in range(2))
    power, sensor, counter = (Parameter("", FloatRange(), default=0) for _ in range(3))
    done, running = (Parameter("", IntRange(), default=0) for _ in range(2))
    # The model pushes its changes, and has no poller.
    pollinterval = Parameter(export=False)
    instrument: Instrument

    def write_heater(self, value: float) -> float | None:
        return self._execute("heater", value)

    def write_trim(self, value: float) -> float | None:
        return self._execute("trim", value)

    def write_target(self, value: float) -> float | None:
        return self._execute("target", value)

    def stop(self) -> None:
        """Ends the move"""
        self._execute("halt", 1)

    @Command()
    def pulse(self) -> None:
        """Has no effect"""
        self._execute("pulse", 1)

    def _execute(self, name: str, value: float) -> float | None:
        try:
            self.instrument.write(name, value)
        except Refused as refusal:
            raise (IsBusyError if refusal.is_busy else RangeError)("refused") from None
        return self.instrument.values.get(name)

    def show(self, name: str, value: float, fault: Fault | None) -> None:
        self.announceUpdate(
            STANDARD_NAMES.get(name, name),
            value,
            HardwareError("unreadable") if fault is Fault.UNREADABLE else None,
        )
        code = (
            DISABLED
            if Fault.DISABLED in self.instrument.faults.values()
            else IDLE
            if self.instrument.values["done"]
            else BUSY
        )
        if code != self.status[0]:
            self.status = code, ""


async def serve(instrument: Instrument, port: int, _directory: Path) -> None:
    """Assembles the parts of frappy's server, because the whole server needs the main thread and
    listens on every address.
    """
    generalConfig.testinit(omit_unchanged_within=0)
    init_remote_logging(log := logging.getLogger("frappy"))
    parts = SimpleNamespace(
        module_cfg={"model": {"cls": Model, "description": "The model"}},
        restart=None,
        shutdown=None,
    )
    parts.secnode = SecNode("model", log.getChild("node"), dict(KEYS), parts)
    parts.dispatcher = Dispatcher("model", log, {}, parts)
    parts.secnode.add_secnode_property("description", "The model")
    parts.secnode.create_modules()
    parts.secnode.build_descriptive_data()
    module = parts.secnode.get_module("model")
    module.instrument = instrument
    instrument.listen(module.show)
    server = socketserver.ThreadingTCPServer(("127.0.0.1", port), TCPRequestHandler)
    vars(server).update(
        daemon_threads=True, dispatcher=parts.dispatcher, log=log, detailed_errors=False
    )
    threading.Thread(target=server.serve_forever, daemon=True).start()

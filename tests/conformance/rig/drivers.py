"""The table of drivers. A new driver needs one row here, and an adapter in `servers`."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from enum import Enum
from pathlib import Path

from .instrument import Instrument
from .servers import Keys, epics, modbus, mqtt, opcua, secop, text


class Lacks(Enum):
    """The reasons why a check cannot apply to a driver."""

    CODE = "The driver runs no user code."
    BUSY = "The driver treats every refusal as final, so it does not retry a refused write."
    DISABLED = "The protocol cannot mark a value as disabled. An `alive` tag does that."
    ADDRESS = (
        "Only the driver's process connects to the instrument, so a standby cannot check its path "
        "beforehand."
    )
    SHARING = "A device of this driver never shares its connection."
    PUSHES = "The device is only polled."


Serve = Callable[[Instrument, int, Path], Awaitable[None]]


@dataclass(frozen=True)
class Driver:
    """`kind` is the device's key `driver`, and `link` is the kind of a Python driver's link."""

    title: str
    kind: str
    serve: Serve
    source: Callable[[str], Keys]
    lacks: set[Lacks]
    keys: Keys = field(default_factory=dict)
    link: str = ""

    @property
    def name(self) -> str:
        return f"{self.kind}-{self.link}" if self.link else self.kind

    @property
    def is_hosted(self) -> bool:
        return self.link in ("host", "paired")


def _python(title: str, link: str, *lacks: Lacks) -> Driver:
    return Driver(
        title,
        "python",
        text.serve_line,
        lambda _: {},
        {Lacks.BUSY, Lacks.DISABLED, *lacks},
        link=link,
    )


POLLED = {Lacks.CODE, Lacks.DISABLED, Lacks.PUSHES}
DRIVERS = [
    Driver("Modbus TCP", "modbus-tcp", modbus.serve_tcp, modbus.source, POLLED),
    Driver("Modbus RTU", "modbus-rtu", modbus.serve_rtu, modbus.source, POLLED),
    Driver("SCPI", "scpi", text.serve_scpi, text.source, POLLED | {Lacks.BUSY}, text.SCPI_KEYS),
    Driver("Line", "line", text.serve_line, text.source, POLLED | {Lacks.BUSY}, text.LINE_KEYS),
    Driver("MQTT", "mqtt", mqtt.serve, mqtt.source, {Lacks.CODE, Lacks.BUSY}, mqtt.KEYS),
    Driver("EPICS", "epics", epics.serve, epics.source, {Lacks.CODE, Lacks.BUSY}),
    Driver("OPC UA", "opcua", opcua.serve, opcua.source, {Lacks.CODE, Lacks.BUSY}, opcua.KEYS),
    Driver("SECoP", "secop", secop.serve, secop.source, {Lacks.CODE}, secop.KEYS),
    _python("Python, node's link", "tcp"),
    _python("Python, VISA", "visa", Lacks.ADDRESS),
    _python("Python, serial", "serial", Lacks.ADDRESS),
    _python("Python, own link", "own", Lacks.ADDRESS, Lacks.SHARING),
    _python("Python, driver host", "host", Lacks.SHARING),
    _python("Python, paired host", "paired", Lacks.SHARING),
]
# The drivers to which no rule can apply.
EXEMPT = {
    "computed": "A computed device has no instrument and no writable tags.",
    "python-none": (
        "A Python program has no instrument. It writes to other devices with ordinary commands."
    ),
}

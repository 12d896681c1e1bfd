"""The model instrument: its state, its logs and its fault switches. It knows no protocol, and any
thread may call it.
"""

import threading
import time
from collections.abc import Callable
from enum import Enum, auto
from typing import NamedTuple

# The variables and their initial values. The values of the inputs differ, so that a shifted
# response is visible.
VARIABLES: dict[str, float] = {
    "heater": 0.0,  # An output whose safe value is 0.
    "power": 0.0,  # The heater's real effect.
    "trim": 0.0,  # An output that is its own readback.
    "target": 0.0,  # A write starts a move.
    "position": 0.0,
    "sensor": 4.25,
    "counter": 1000.0,
    "done": 1,
    "running": 1,
}
SETPOINTS = ("heater", "trim", "target")
ACTIONS = ("halt", "pulse")


class Fault(Enum):
    """A fault of one variable or action."""

    UNREADABLE = auto()
    DISABLED = auto()
    CRASHES_DRIVER = auto()
    REFUSES = auto()
    BUSY = auto()
    IGNORES = auto()  # Acknowledges a write, and does nothing.
    RESETS = auto()  # Acknowledges a write, and falls back to 0.
    SLOW = auto()  # A move lasts until `end_move`.


class Refused(Exception):
    def __init__(self, fault: Fault) -> None:
        self.is_busy = fault is Fault.BUSY


class Event(NamedTuple):
    time: float
    name: str
    value: float


Listener = Callable[[str, float, Fault | None], None]


class Instrument:
    """`writes` has every write that arrived, even a refused one. `changes` has every value that a
    variable took.
    """

    def __init__(self, variables: dict[str, float] = VARIABLES) -> None:
        self.initial, self.values = variables, dict(variables)
        self.faults: dict[str, Fault | None] = {}
        self.writes: list[Event] = []
        self.changes: list[Event] = []
        self.lock = threading.RLock()
        self._listeners: list[Listener] = []
        self._glitches: dict[str, float] = {}

    def listen(self, listener: Listener) -> None:
        """Registers a server that pushes changes."""
        self._listeners.append(listener)
        self.announce_all()

    def announce_all(self) -> None:
        with self.lock:
            self.set(**self.values)

    def read(self, name: str) -> float | None:
        with self.lock:
            return (
                None
                if self.faults.get(name) is Fault.UNREADABLE
                else self._glitches.pop(name, self.values[name])
            )

    def write(self, name: str, value: float) -> None:
        with self.lock:
            self.writes.append(Event(time.time(), name, value))
            fault = self.faults.get(name)
            if fault in (Fault.REFUSES, Fault.BUSY):
                raise Refused(fault)
            if fault is Fault.IGNORES:
                return
            if fault is Fault.RESETS:
                value = 0
            if name == "heater":
                self.set(heater=value, power=value)
            elif name == "target":
                self.set(done=0, target=value)
                if fault is not Fault.SLOW:
                    self.end_move()
            elif name == "halt":
                self.set(target=self.values["position"], done=1)
            elif name in self.values:
                self.set(**{name: value})

    def end_move(self, short_by: float = 0) -> None:
        with self.lock:
            self.set(position=self.values["target"] - short_by, done=1)

    def set(self, **values: float) -> None:
        """Changes variables in this order, as the instrument itself or its front panel would."""
        with self.lock:
            for name, value in values.items():
                self.values[name] = value = type(self.initial[name])(value)
                self.changes.append(Event(time.time(), name, value))
                for listener in self._listeners:
                    listener(name, value, self.faults.get(name))

    def glitch(self, name: str, value: float) -> None:
        """Shows a value in exactly one pushed update, or else in exactly one response."""
        with self.lock:
            if self._listeners:
                for shown in (value, self.values[name]):
                    self.set(**{name: shown})
            else:
                self._glitches[name] = value

    def inject(self, **faults: Fault | None) -> None:
        with self.lock:
            self.faults |= faults
            self.set(**{name: self.values[name] for name in faults if name in self.values})

    def reset(self) -> None:
        """Clears the faults, and restores the inputs. The outputs keep their values."""
        with self.lock:
            self.faults.clear()
            self._glitches.clear()
            self.set(
                **self.values | {name: self.initial[name] for name in ("sensor", "done", "running")}
            )

    def written(self, name: str, since: float = 0) -> list[float]:
        return [write.value for write in self.writes if write.name == name and write.time >= since]

"""A model device that logs every request. The conformance suite's Modbus server serves it."""

import asyncio
import contextlib
import math
from collections.abc import Callable
from random import Random

from plan import BOUNDS, MOVER, NO_VALUE, REGISTERS, Event, Kind
from record import Entry, Logged
from rig.instrument import Fault, Refused

from .nodes import LEASE_S

# Faster than every ramp, but a move without a ramp still takes several polls.
SPEED_PER_S = 15
# The sensor's noise exceeds the smaller deadband. The position's stays within every tolerance.
NOISE = {"sensor": 3, "position": 0.05}
# A connection is silent for a whole lease before its owner has a successor.
FROZEN_S_MIN = LEASE_S / 2


class Device:
    # Only the event loop's thread changes a device.
    lock = contextlib.nullcontext()

    def __init__(self, name: str, is_fenced: bool, clock: Callable[[], float]) -> None:
        self.values = dict(REGISTERS)
        self.log: list[Entry] = []
        self._is_fenced = is_fenced
        self._clock = clock
        self._random = Random(name)
        self._active_until: dict[tuple[Kind, str], float] = {}
        self._destination = 0.0
        self._moved_at = clock()
        self._connections: list[object] = []
        self._connection: object = None
        self._last_requests: dict[object, float] = {}

    def change(self, event: Event) -> None:
        self._move()
        if event.kind == Kind.INPUT:
            self.values[event.subject] = float(event.value)
        elif event.kind == Kind.RESET:
            self._store(Logged.DISPLACED, event.subject, float(event.value))
        else:
            self._active_until[event.kind, event.subject] = self._clock() + event.lasts_s

    def read(self, name: str) -> float:
        self._admit()
        if name in ("position", "done"):
            self._move()

        if self._is_active(Kind.BLIND, MOVER if name == "position" else name):
            self._note(Logged.UNREADABLE, name)
            return math.nan

        value = self.values[name]
        is_code = value in (NO_VALUE, *BOUNDS.values())
        if self._is_active(Kind.NOISE, name) and not is_code:
            value += self._random.uniform(-NOISE[name], NOISE[name])

        self._note(Logged.READ, name, value)
        return value

    def write(self, name: str, value: float) -> None:
        last_request = self._last_requests.get(asyncio.current_task(), math.inf)
        self._admit()
        self._move()
        # Without a fence, an owner that was frozen may write once after its successor has started.
        was_frozen = self._clock() - last_request > FROZEN_S_MIN
        is_late = was_frozen and self._connection is not self._connections[-1]

        for kind, fault in ((Kind.REFUSE, Fault.REFUSES), (Kind.BUSY, Fault.BUSY)):
            if self._is_active(kind, name):
                self._note(Logged.REFUSED, name, value)
                raise Refused(fault)

        if name == "halt":
            self._destination = self.values["position"]
            self._note(Logged.TAKEN, name, value)
        elif self._is_active(Kind.IGNORE, name):
            self._note(Logged.IGNORED, name, value)
        else:
            self._store(Logged.DISPLACED if is_late else Logged.TAKEN, name, value)

    def _admit(self) -> None:
        """Notes the request's connection, or ends it. The server has one task per connection."""
        if self._is_active(Kind.OFFLINE, ""):
            raise ConnectionResetError

        connection = asyncio.current_task()
        self._last_requests[connection] = self._clock()
        if connection is self._connection:
            return

        if connection not in self._connections:
            self._connections.append(connection)
        elif self._is_fenced:
            raise ConnectionResetError

        self._connection = connection
        self._note(Logged.CONNECTION)

    def _store(self, kind: Logged, name: str, value: float) -> None:
        self.values[name] = value
        if name == MOVER:
            self._destination = value
        self._note(kind, name, value)

    def _move(self) -> None:
        now = self._clock()
        reach = 0 if self._is_active(Kind.JAM, MOVER) else SPEED_PER_S * (now - self._moved_at)
        self._moved_at = now

        remaining = self._destination - self.values["position"]
        has_arrived = abs(remaining) <= reach
        self.values["done"] = float(has_arrived)
        if has_arrived:
            self.values["position"] = self._destination
        else:
            self.values["position"] += math.copysign(reach, remaining)

    def _is_active(self, kind: Kind, name: str) -> bool:
        return self._clock() < self._active_until.get((kind, name), -math.inf)

    def _note(self, kind: Logged, name: str = "", value: float = 0) -> None:
        self.log.append(Entry(self._clock(), kind, name, value))

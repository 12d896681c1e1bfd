"""A client that keeps setting the outputs of one device, while its instrument sometimes ignores a
write or ends a move early.
"""

import random
import threading
import time

from rig.device import Command, Device, new_value
from rig.instrument import Fault

from .checker import Verified

# Longer than a polling interval, so that a wrong verification has time to happen.
PAUSE_S = 0.6
MISBEHAVIOUR_SHARE = 0.25


class Workload:
    def __init__(self, device: Device, seed: int) -> None:
        self.device, self._rng = device, random.Random(f"{seed} {device.name}")
        self.verified: list[Verified] = []
        self._open: list[Command] = []

    def run(self, stop: threading.Event) -> None:
        instrument = self.device.instrument
        instrument.inject(target=Fault.SLOW)
        stop.wait(self._rng.uniform(0, PAUSE_S))
        while not stop.is_set():
            instrument.inject(trim=Fault.IGNORES if self._misbehaves() else None)
            self._set(stop, "trim", "target")
            instrument.inject(trim=None)
            with instrument.lock:
                if not instrument.values["done"]:
                    instrument.end_move(short_by=0.5 if self._misbehaves() else 0)
            self._set(stop, "trim", "heater")

    def _misbehaves(self) -> bool:
        return self._rng.random() < MISBEHAVIOUR_SHARE

    def _set(self, stop: threading.Event, *tags: str) -> None:
        self._open += [self.device.send(tag, new_value()) for tag in tags]
        stop.wait(PAUSE_S)
        for command in self._open:
            if command.refresh().state == "verified":
                self.verified.append(
                    Verified(
                        command.tag.rpartition("/")[2], command.value, command.sent, time.time()
                    )
                )
        self._open = [command for command in self._open if command.is_open]

    def has_recovered(self, since: float) -> bool:
        """Whether the heater is off, and a command that was sent since then has arrived."""
        arrived = self.device.instrument.written("trim", since)
        has_control = any(
            command.sent > since and command.value in arrived for command in self.device.commands
        )
        return has_control and not self.device.instrument.values["power"]

"""The programs of a run's scenario, and the drivers of its instruments and of equipment."""

import time
from collections.abc import Iterator

from labkeeper import Lab
from labkeeper.driver import DeviceError, Driver, action, tag
from labkeeper.program import Procedure, Program

# The test's lease is much longer than the default one, so a takeover outlasts the default waits.
WAIT = "1min"


class Gauge(Driver):
    def open(self) -> None:
        # The run's next setpoint then comes before the interlock's first verdict.
        time.sleep(2)

    @tag
    def door(self) -> float:
        return float(self.link.ask("door?"))


def _move(magnet: Driver, value: float) -> Iterator[None]:
    magnet.link.ask(f"main {value}")
    while not float(magnet.link.ask("done?")):
        yield


class Magnet(Driver):
    @tag(tolerance=0.01, stop="halt")
    def field(self) -> float:
        return float(self.link.ask("position?"))

    @field.write(timeout="5min")
    def write_field(self, value: float) -> Iterator[None]:
        yield from _move(self, value)

    @action
    def halt(self) -> None:
        self.link.ask("halt 1")


class RepeatableMagnet(Magnet):
    @tag(tolerance=0.01, stop="halt")
    def field(self) -> float:
        return float(self.link.ask("position?"))

    @field.write(timeout="5min", repeatable=True)
    def write_field(self, value: float) -> Iterator[None]:
        yield from _move(self, value)


def _send(driver: Driver, name: str, value: float) -> None:
    if driver.link.ask(f"{name} {value}") != "OK":
        raise DeviceError(f"{name} was refused")


class Source(Driver):
    """The driver of a model's magnet, supply or furnace."""

    @tag
    def target(self) -> float:
        return float(self.link.ask("target?"))

    @target.write
    def write_target(self, value: float) -> None:
        _send(self, "target", value)

    @tag
    def actual(self) -> float:
        return float(self.link.ask("position?"))

    @tag
    def idle(self) -> int:
        return int(self.link.ask("done?"))

    @action
    def halt(self) -> None:
        _send(self, "halt", 1)


class Stand(Driver):
    @tag
    def valve(self) -> float:
        return float(self.link.ask("target?"))

    @valve.write
    def write_valve(self, value: float) -> None:
        _send(self, "target", value)

    @tag
    def speed(self) -> float:
        return float(self.link.ask("position?"))

    @action
    def start(self) -> None:
        _send(self, "pulse", 1)

    @action(action={"safe": True})
    def off(self) -> None:
        _send(self, "halt", 1)


class Sweep(Program):
    """Sets a source and a magnet to the multiples of `stride`, and measures both at each."""

    def __init__(
        self, source: str, magnet: str, point_count: int, stride: float, settle_s: float
    ) -> None:
        super().__init__()
        self._outputs = {"level": source, "field": magnet}
        self._targets = [stride * (point + 1) for point in range(point_count)]
        self._settle_s = settle_s

    def run(self, lab: Lab) -> None:
        for target in self._targets:
            for name, path in self._outputs.items():
                self.once(f"{name} {target}", lab.set, path, target, wait="verified", expires=WAIT)
            self.sleep(self._settle_s)

            readings = lab.measure(list(self._outputs.values()), timeout=WAIT)
            row = {name: readings[path] for name, path in self._outputs.items()}
            # All processes of a host share this clock, so the test can compare it with its logs.
            self.record(clock=time.monotonic(), target=target, **row)


class Decay(Sweep):
    pause_when_forced = False


class SweepProcedure(Procedure):
    """Does what `Sweep` does, with numbered steps."""

    def __init__(
        self, source: str, magnet: str, point_count: int, stride: float, settle_s: float
    ) -> None:
        super().__init__()
        self._outputs = {"level": source, "field": magnet}
        self._targets = [stride * (point + 1) for point in range(point_count)]
        self._settle_s = settle_s

    def run(self) -> None:
        for target in self._targets:
            for path in self._outputs.values():
                self.set(path, target, expires=WAIT)
            self.sleep(self._settle_s)

            readings = self.measure(self._outputs.values())
            row = {name: readings[path] for name, path in self._outputs.items()}
            self.record(clock=self.call(time.monotonic), target=target, **row)


class DecayProcedure(SweepProcedure):
    pause_when_forced = False


class Holder(Procedure):
    """Holds a source's level until it is stopped. Its cleanup waits, and then parks the source."""

    def __init__(self, source: str, held: float, parked: float, cleanup_s: float) -> None:
        super().__init__()
        self._source = source
        self._held_level = held
        self._parked_level = parked
        self._cleanup_s = cleanup_s

    def run(self) -> None:
        self.set(self._source, self._held_level, expires=WAIT)
        self.sleep("1h")

    def cleanup(self) -> None:
        self.sleep(self._cleanup_s)
        self.set(self._source, self._parked_level, expires=WAIT)

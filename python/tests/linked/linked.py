"""Drivers for the tests of links and long setters. `unit` is an instrument's prefix on a shared
line.
"""

import os
import time
from collections.abc import Iterator
from time import sleep

from labkeeper.driver import Driver, Pushed, action, on, tag


class Supply(Driver):
    beat = Pushed(str)

    def __init__(self, unit: str = "") -> None:
        self.unit = unit

    def open(self) -> None:
        self.push("beat", self.unit)

    def ask(self, name: str) -> float:
        return float(self.link.ask(f"{self.unit}{name}?"))

    @tag
    def volts(self) -> float:
        return self.ask("V")

    @tag(safe=0.0)
    def amps(self) -> float:
        return self.ask("I")

    @amps.write
    def write_amps(self, value: float) -> None:
        self.link.tell(f"{self.unit}I {value:+g}")

    @tag
    def pid(self) -> int:
        return os.getpid()


class SlowStart(Supply):
    open_timeout = "2min"

    def open(self) -> None:
        self.link.tell(f"{self.unit}OPENING 1")
        while not self.ask("READY"):
            time.sleep(0.1)


class Magnet(Supply):
    """`field` waits like a library's setter. `sweep` moves the current in steps, for as long as GO
    is set.
    """

    @tag(stop="halt")
    def field(self) -> float:
        return self.ask("FIELD")

    @field.write(timeout="5min")
    def write_field(self, value: float) -> None:
        self.link.tell(f"{self.unit}TARGET {value:g}")
        try:
            while not self.ask("QUENCH"):
                if self.ask("FIELD") == value:
                    return
                sleep(0.05)
            raise RuntimeError("the magnet has quenched")
        finally:
            self.link.tell(f"{self.unit}CLEANUP 1")

    @tag(stop="halt", safe=0.0)
    def sweep(self) -> float:
        return self.ask("SWEEP")

    @sweep.write(timeout="5min")
    def write_sweep(self, value: float) -> Iterator[str]:
        while (now := self.ask("SWEEP")) != value:
            if self.ask("GO"):
                self.link.tell(f"{self.unit}SWEEP {now + (1 if value > now else -1):g}")
            yield f"at {now:g}"

    @action
    def halt(self) -> None:
        self.link.tell(f"{self.unit}HALT 1")


class DeclaringMagnet(Supply):
    """The `field` of `Magnet`, with a declared cleanup."""

    @tag(stop="halt")
    def field(self) -> float:
        return self.ask("FIELD")

    @field.write(timeout="5min", cleanup="hold")
    def write_field(self, value: float) -> None:
        self.link.tell(f"{self.unit}TARGET {value:g}")
        while not self.ask("QUENCH"):
            if self.ask("FIELD") == value:
                return
            sleep(0.05)
        raise RuntimeError("the magnet has quenched")

    def hold(self) -> None:
        self.link.tell(f"{self.unit}CLEANUP 1")

    @action
    def halt(self) -> None:
        self.link.tell(f"{self.unit}HALT 1")


class WatchingMagnet(Magnet):
    @on("yard/door/opened")
    def look(self, reading):
        if float(reading) == 1:
            self.write_field(5)
        if float(reading) == 2:
            self.ask("LOOK")
            self.ask("FIELD")


class ClosingSupply(Supply):
    last = Pushed(float)

    def close(self) -> None:
        self.push("last", 12345.0)


class Door(Driver):
    level = 0.0

    @tag
    def opened(self) -> float:
        return self.level

    @opened.write
    def write_opened(self, value: float) -> None:
        self.level = value

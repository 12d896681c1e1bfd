"""Test drivers with actions that take arguments, return results or run in steps, and with methods
that handle tag changes.
"""

import os
import time
from dataclasses import dataclass
from typing import Literal

from labkeeper.driver import Driver, Twin, action, on, tag


class Recorder(Twin):
    def __init__(self):
        self.received = []

    def answer(self, sent):
        if sent == b"COUNT?\n":
            return b"%d\n" % len(self.received)
        self.received.append(sent.decode().strip())
        return b""


@dataclass
class Window:
    low: float
    high: float = 1.0


class Stage(Driver):
    twin = Recorder

    @tag
    def pid(self) -> int:
        return os.getpid()

    @tag
    def received(self) -> int:
        return int(self.link.ask("COUNT?"))

    @action
    def acquire(
        self, exposure: float, averages: int = 1, *, mode: Literal["dark", "light"] = "light"
    ) -> Window:
        if exposure < 0:
            raise ValueError("the exposure must not be negative")
        self.link.tell(f"ACQUIRE {exposure!r} {averages!r} {mode}")
        return Window(exposure * averages, float("nan"))

    @action(limits=(0, 10))
    def move(self, position: float) -> float:
        self.link.tell(f"MOVE {position:g}")
        return position

    @action
    def text(self, length: int, parse: bool = False) -> str:
        self.link.tell("TEXT")
        return "x" * (int("garbled") if parse else length)

    @action(timeout="1min")
    def pause(self, seconds: float) -> None:
        time.sleep(seconds)
        self.link.tell("PAUSED")

    @action(timeout="2min")
    def scan(self, points: int):
        try:
            for point in range(points):
                self.link.tell("POINT")
                time.sleep(0.05)
                self.received()
                yield f"point {point}"
        finally:
            self.link.tell("HALT")
        return {"points": points}

    @action(timeout="2min")
    def sweep(self):
        yield from self.scan(10**9)

    @action(timeout="300ms")
    def endless(self):
        # I/O in the first step would have to finish within 300 ms. Each later step has the device's
        # timeout.
        yield "started"
        yield from self.scan(10**9)


class Source(Driver):
    """Has no link, like a driver that uses a vendor library."""

    value = 0.0

    @tag
    def level(self) -> float:
        return self.value

    @level.write
    def write_level(self, value: float) -> None:
        if value == 3:
            raise ValueError("3.0 is not in {1, 2}")
        self.value = value

    @action
    def dispense(self) -> None:
        self.value += 1
        raise ValueError("the response is garbled")


class Follower(Driver):
    twin = Recorder

    @on("hall/source/level")
    def follow(self, reading):
        self.link.tell(f"FOLLOW {float(reading):g}")


class Misspelled(Driver):
    @on("hall/source/levle")
    def follow(self, reading):
        pass

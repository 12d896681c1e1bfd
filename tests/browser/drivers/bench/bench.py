"""The Python devices of the browser tests."""

import time
from collections.abc import Generator
from dataclasses import dataclass

from labkeeper import Lab
from labkeeper.driver import Driver, action, tag
from labkeeper.program import Failed, Kept, Program

SETPOINT = "cryo/chiller-1/temperature_setpoint"


@dataclass
class Spectrum:
    counts: float
    sample: str


class Stage(Driver):
    def __init__(self) -> None:
        self.exposures = 0
        self.is_moving = False

    @tag
    def acquired(self) -> int:
        return self.exposures

    @tag
    def moving(self) -> bool:
        return self.is_moving

    @action
    def acquire(self, exposure: float, averages: int = 1, sample: str = "none") -> Spectrum:
        self.exposures += 1
        return Spectrum(exposure * averages, sample)

    @action(timeout="5min")
    def home(self) -> Generator[str, None, None]:
        self.is_moving = True
        try:
            while True:
                time.sleep(0.2)
                yield "seeking the <b>end switch</b>"
        finally:
            self.is_moving = False


class Sweep(Program):
    top = Kept(20.0, unit="degC", limits=(10, 30), description="The <i>last</i> setpoint")
    points = Kept(3, limits=(1, 100))
    dwell = Kept(False, description="Waits for an hour at the end")

    def run(self, lab: Lab) -> None:
        if self.top == 13:
            raise Failed("<b>13</b> is unlucky")
        try:
            self.once("heat", lab.set, SETPOINT, self.top, wait="verified")
            for point in range(1, self.points + 1):
                self.record(
                    bias=(point, "V"),
                    current=(point * self.top, "mA"),
                    trace=[0.0, point, self.top],
                )
            if self.dwell:
                self.sleep("1h")
        finally:
            self.once("cool", lab.set, SETPOINT, 15, wait="verified")

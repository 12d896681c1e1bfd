"""The Python devices of the browser tests."""

import time
from collections.abc import Generator
from dataclasses import dataclass

from labkeeper.driver import Driver, action, tag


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

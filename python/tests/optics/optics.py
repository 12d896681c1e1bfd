"""Drivers with array tags. They use only the standard library, so that the node can run them
without installed packages.
"""

import time

from labkeeper.driver import Driver, action, tag


class Spectrometer(Driver):
    def __init__(self) -> None:
        self.reads = 0

    @tag(unit="nm")
    def wavelengths(self) -> list[float]:
        return [400.0, 500.0, 600.0]

    @tag(unit="counts", x="wavelengths", poll=None)
    def spectrum(self) -> list[int]:
        self.reads += 1
        return [self.reads, 20, 30]

    @tag(poll=None)
    def image(self) -> list[list[float]]:
        """An image of 1.2 MB, which needs three frames."""
        return [[row * 500.0 + column for column in range(500)] for row in range(300)]

    @tag(poll=None)
    def dark(self) -> list[float] | None:
        return None

    @tag
    def spectra_read(self) -> int:
        return self.reads

    @action(timeout="2min")
    def scan(self):
        for line in range(2_000):
            time.sleep(0.05)
            yield f"line {line}"

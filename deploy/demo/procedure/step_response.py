"""The procedure of the demo."""

import time

from labkeeper import Lab
from labkeeper.program import Kept, Program

FURNACE = "furnace/furnace-1"


class StepResponse(Program):
    """Raises the setpoint of one furnace zone, records how the zone follows, and restores the setpoint."""

    zone = Kept(2, limits=(1, 3), description="1 is the front, and 3 is the back")
    rise = Kept(5.0, unit="K", limits=(-50, 50), description="The change of the setpoint")
    points = Kept(60, limits=(2, 3600), description="One point is measured each second")

    def run(self, lab: Lab) -> None:
        zone = f"{FURNACE}/zone{self.zone}"
        before = self.step("read the setpoint", lambda: float(lab.measure(f"{zone}_setpoint")))
        try:
            self.once("change the setpoint", lab.set, f"{zone}_setpoint", before + self.rise)
            began = self.step("note the time", time.time)
            for _ in range(self.points):
                self.sleep("1s")
                temperature, output = lab.measure(f"{zone}_temperature"), lab.measure(f"{zone}_output")
                self.record(elapsed=(time.time() - began, "s"), temperature=temperature, output=output)
        finally:
            self.once("restore the setpoint", lab.set, f"{zone}_setpoint", before)

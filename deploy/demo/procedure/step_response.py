"""The procedure of the demo."""

import time

from labkeeper import Lab
from labkeeper.program import Kept, Program

CHILLER = "cryo/chiller-1"
SETPOINT = f"{CHILLER}/temperature_setpoint"


class StepResponse(Program):
    """Changes the setpoint of the chiller, records how the water follows, and restores the
    setpoint.
    """

    rise = Kept(4.0, unit="K", limits=(-10, 10), description="The change of the chiller's setpoint")
    points = Kept(45, limits=(2, 3600), description="One point is measured each second")

    def run(self, lab: Lab) -> None:
        before = self.step("read the setpoint", lambda: float(lab.measure(SETPOINT)))
        try:
            self.once("change the setpoint", lab.set, SETPOINT, before + self.rise)
            began = self.step("note the time", time.time)
            for _ in range(self.points):
                self.sleep("1s")
                temperature, power = (
                    lab.measure(f"{CHILLER}/outlet_temperature"),
                    lab.measure(f"{CHILLER}/power"),
                )
                self.record(
                    elapsed=(time.time() - began, "s"), temperature=temperature, power=power
                )
        finally:
            self.once("restore the setpoint", lab.set, SETPOINT, before)

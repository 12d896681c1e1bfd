"""The program of the demo."""

import time

from labkeeper.program import Kept, Procedure

CHILLER = "cryo/chiller-1"
SETPOINT = f"{CHILLER}/temperature_setpoint"


class StepResponse(Procedure):
    """Changes the setpoint of the chiller, records how the water follows, and restores the
    setpoint.
    """

    rise = Kept(4.0, unit="K", limits=(-10, 10), description="The change of the chiller's setpoint")
    points = Kept(45, limits=(2, 3600), description="One point is measured each second")
    before: float | None = None

    def run(self) -> None:
        self.before = float(self.measure(SETPOINT))
        self.set(SETPOINT, self.before + self.rise)
        began = self.call(time.time)

        for _ in self.with_progress(range(self.points)):
            self.sleep("1s")
            elapsed = self.call(time.time) - began
            temperature = self.measure(f"{CHILLER}/outlet_temperature")
            power = self.measure(f"{CHILLER}/power")
            self.record(elapsed=(elapsed, "s"), temperature=temperature, power=power)

    def cleanup(self) -> None:
        if self.before is not None:
            self.set(SETPOINT, self.before)

"""An Eastron SDM630 power meter."""

from .bench import Device
from .emulator import Simulator
from .protocols import RtuModel, float_registers
from .subject import Subject


class Meter(RtuModel):
    wiring = 3
    currents = (1.5, 2.5, 3.5)
    # The sign is negative while the power is exported.
    direction = 1

    def registers(self) -> dict[int, int]:
        return float_registers({0x0A: self.wiring})

    def input_registers(self) -> dict[int, int]:
        voltages = (229, 230, 231)
        powers = [self.direction * u * i for u, i in zip(voltages, self.currents, strict=True)]
        phases = dict(zip(range(0, 18, 2), [*voltages, *self.currents, *powers], strict=True))
        return float_registers(phases | {0x34: sum(powers), 0x46: 49.5, 0x48: 1234.5, 0x4A: 6.25})


SUBJECT = Subject(
    "eastron-sdm630",
    Meter,
    readings={
        "voltage_1": 229,
        "voltage_2": 230,
        "voltage_3": 231,
        "current_1": 1.5,
        "current_2": 2.5,
        "current_3": 3.5,
        "power_1": 343.5,
        "power_2": 575,
        "power_3": 808.5,
        "power": 1727,
        "frequency": 49.5,
        "energy_in": 1234.5,
        "energy_out": 6.25,
        "wiring": 3,
    },
)


@SUBJECT.check()
def export(device: Device, model: Meter) -> None:
    model.direction = -1
    device.expect_readings(power=-1727, current_1=1.5)


@SUBJECT.check()
def three_wires(device: Device, model: Meter) -> None:
    """Without a neutral wire, the meter has no voltage of a phase."""
    model.wiring = 2
    device.expect_unmet("voltage_1", "system type")
    device.expect_readings(current_2=2.5, power=1727)


class Simulated(Simulator):
    profile = "eastron-sdm630"


@SUBJECT.check(Simulated)
def simulator(device: Device, model: Simulated) -> None:
    """The meter of `labkeeper sim` meets the requirements."""
    device.expect_quality("voltage_2", "good")

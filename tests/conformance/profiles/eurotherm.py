"""A Eurotherm 3216 furnace controller."""

import struct

from rig.waiting import expect

from .bench import Device
from .model import approach
from .protocols import RtuModel, float_registers
from .subject import Setpoint, Subject

RUN, STANDBY, CONFIGURATION = range(3)
MANUAL_BIT, SENSOR_BREAK_BIT, LOOP_BREAK_BIT, OVER_RANGE_BIT, RAMP_BIT = 4, 5, 6, 10, 13
SETPOINT_MAX = 1200
# The bit and the priority of each tag with an alarm.
FLAGS = {
    "alarm_1": (0, "high"),
    "alarm_2": (1, "high"),
    "alarm_3": (2, "high"),
    "alarm_4": (3, "high"),
    "manual": (MANUAL_BIT, "medium"),
    "sensor_break": (SENSOR_BREAK_BIT, "high"),
    "loop_break": (LOOP_BREAK_BIT, "high"),
    "low_current": (7, "medium"),
    "leakage_current": (8, "high"),
    "over_range": (OVER_RANGE_BIT, "high"),
    "over_current": (11, "high"),
    "remote_setpoint_lost": (14, "medium"),
}


def float_address(parameter: int) -> int:
    return 0x8000 + 2 * parameter


class Eurotherm(RtuModel):
    # The memory keeps these without power.
    setpoint = 20.0
    ramp_rate = 0.0
    display_unit = ramp_unit = 0

    temperature = 21.5
    status = 0
    # While a remote setpoint is selected, the controller stores the target and does not use it.
    remote_setpoint: float | None = None

    def power_on(self) -> None:
        self.mode = RUN
        self.working_setpoint = self.temperature

    @property
    def active_setpoint(self) -> float:
        return self.setpoint if self.remote_setpoint is None else self.remote_setpoint

    @property
    def output(self) -> float:
        if self.mode != RUN:
            return 0
        if self.status >> MANUAL_BIT & 1:
            return 60
        return 100 if self.working_setpoint > self.temperature else 0

    def advance(self, seconds: float) -> None:
        step = self.ramp_rate / 60 * seconds if self.ramp_rate else float("inf")
        self.working_setpoint = approach(self.working_setpoint, self.active_setpoint, step)

    def registers(self) -> dict[int, int]:
        floats = {
            1: self.temperature,
            2: self.setpoint,
            4: self.output,
            5: self.working_setpoint,
            35: self.ramp_rate,
        }
        is_ramping = self.working_setpoint != self.active_setpoint
        integers = {
            75: self.status | is_ramping << RAMP_BIT,
            199: self.mode,
            516: self.display_unit,
            531: self.ramp_unit,
        }
        return integers | float_registers({float_address(n): value for n, value in floats.items()})

    def write_registers(self, address: int, data: bytes) -> None:
        if address == 199:
            self.store(mode=int.from_bytes(data, "big"))
        elif address == float_address(2):
            self.store(setpoint=min(*struct.unpack(">f", data), SETPOINT_MAX))
        elif address == float_address(35):
            self.store(ramp_rate=struct.unpack(">f", data)[0])
        else:
            raise KeyError(address)


class InStandby(Eurotherm):
    def __init__(self) -> None:
        super().__init__()
        self.mode = STANDBY


SUBJECT = Subject(
    "eurotherm-3200",
    InStandby,
    readings={
        "temperature": 21.5,
        "output": 100,
        "setpoint": 450.5,
        "working_setpoint": 450.5,
        "ramp_rate": 10,
        "mode": RUN,
        "ramping": False,
        **dict.fromkeys(FLAGS, False),
        "display_unit": 0,
        "ramp_unit": 0,
    },
    setpoints=(
        Setpoint("setpoint", 450.5, "setpoint"),
        Setpoint("ramp_rate", 10, "ramp_rate"),
        Setpoint("mode", RUN, "mode"),
    ),
    safe={"mode": STANDBY, "output": 0},
)


@SUBJECT.check()
def own_ramp(device: Device, model: Eurotherm) -> None:
    """The controller's ramp takes one write, and is verified at its end."""
    device.set("ramp_rate", 20)
    command = device.send("setpoint", 1100)
    device.expect_readings(ramping=True)
    device.await_polls()
    assert command.refresh().is_open, command

    model.skip(3600)
    command.expect("verified")
    assert model.written("setpoint") == [1100]


@SUBJECT.check()
def memory(device: Device, model: Eurotherm) -> None:
    """Labkeeper's ramp takes one write for these 12 s, and not one for each poll."""
    device.expect_readings(setpoint=20)
    command = device.send("setpoint", 22, rampPerS=10 / 60)
    command.expect("verified")

    [write] = model.writes
    assert write.value == 22 and write.time - command.sent > 11


@SUBJECT.check()
def stopped_ramp(device: Device, model: Eurotherm) -> None:
    device.expect_readings(setpoint=20)
    command = device.send("setpoint", 1100, rampPerS=10 / 60)
    expect("the ramp runs", lambda: device.status("setpoint").get("ramp"))

    device.site.must("stop", device.path("setpoint"))
    command.expect("cancelled")


@SUBJECT.check()
def setpoint_limit(device: Device, model: Eurotherm) -> None:
    """A setpoint that the controller limits fails, and is not written again."""
    device.send("setpoint", 1300).expect("verify_failed")
    assert len(model.written("setpoint")) == 1


@SUBJECT.check()
def remote_setpoint(device: Device, model: Eurotherm) -> None:
    model.remote_setpoint = 300
    device.send("setpoint", 100).expect("verify_failed")


@SUBJECT.check(Eurotherm)
def manual_mode(device: Device, model: Eurotherm) -> None:
    """Manual mode raises an alarm, and a trip still switches the output off."""
    model.status = 1 << MANUAL_BIT
    device.expect_alarm("manual/active")
    device.expect_readings(output=60)
    device.trip()
    device.expect_state(output=0)


@SUBJECT.check(Eurotherm)
def sensor_break(device: Device, model: Eurotherm) -> None:
    """The number of a broken sensor is not good, and a trip still arrives."""
    with model.lock:
        model.status, model.temperature = 1 << SENSOR_BREAK_BIT, 1500

    device.expect_unmet("temperature", "check the sensor")
    device.trip()
    device.expect_readings(mode=STANDBY)


@SUBJECT.check()
def status_bits(device: Device, model: Eurotherm) -> None:
    for tag, (bit, priority) in FLAGS.items():
        model.status = 1 << bit
        device.expect_readings(**{name: name == tag for name in FLAGS})
        device.expect_priorities({f"{tag}/active": priority})


class WithManualAtOne(Eurotherm):
    """One source has this meaning of register 199."""

    @property
    def output(self) -> float:
        return 60 if self.mode == 1 else super().output


@SUBJECT.check(WithManualAtOne)
def standby_with_output(device: Device, model: Eurotherm) -> None:
    """Standby is neither verified nor safe while the output is on."""
    device.send("mode", STANDBY).expect("verify_failed")
    assert "output is 60" in device.expect_quality("mode", "bad_no_value").why

    device.trip()
    device.expect_alarm("system/not-safe")


@SUBJECT.check()
def faults_and_units(device: Device, model: Eurotherm) -> None:
    model.status = 1 << LOOP_BREAK_BIT | 1 << OVER_RANGE_BIT
    model.ramp_unit = 1
    for alarm in ("loop_break/active", "over_range/active", "ramp_unit/wrong"):
        device.expect_alarm(alarm)

    device.send("ramp_rate", 5).expect("failed")
    assert model.writes == []
    device.send("mode", CONFIGURATION).expect("rejected")


@SUBJECT.check(Eurotherm, keys={"tags": {"setpoint": {"safe": 0}}}, protects=("mode", "setpoint"))
def fahrenheit(device: Device, model: Eurotherm) -> None:
    """Only the safe values are sent in another unit. Such a temperature is not confirmed safe."""
    device.expect_readings(temperature=21.5)
    model.display_unit = 1
    device.send("setpoint", 100).expect("failed")
    assert model.writes == []

    device.expect_alarm("display_unit/wrong")
    device.expect_unmet("temperature", "select degC")
    device.trip()
    device.expect_state(mode=STANDBY, setpoint=0)
    device.expect_alarm("system/not-safe")

    model.display_unit = 0
    device.expect_alarm("system/not-safe", active=False)


@SUBJECT.check()
def power_cut_during_trip(device: Device, model: Eurotherm) -> None:
    """A controller that resumes its stored setpoint is put into standby again."""
    device.set_all()
    device.trip()
    device.expect_readings(mode=STANDBY)
    model.cycle_power()
    device.expect_state(mode=STANDBY, setpoint=450.5)

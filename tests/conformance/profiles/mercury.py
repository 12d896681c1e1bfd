"""An Oxford Instruments Mercury iPS magnet supply."""

from rig.device import Command
from rig.waiting import expect

from .bench import Device
from .emulator import Simulator
from .model import approach
from .protocols import LineModel
from .subject import Setpoint, Subject

HOLD, RTOS, RTOZ, CLMP = range(4)
ACTIVITIES = ["HOLD", "RTOS", "RTOZ", "CLMP"]
AMPERE_PER_TESLA = 10
FIELD_MAX = 9
QUENCH_DETECTED = 1 << 8
# The other bits of the status word.
FAULT_BITS = {
    "switch_heater_mismatch": 0,
    "rundown_resistors_hot": 1,
    "sense_resistor_hot": 2,
    "board_hot": 3,
    "calibration_fault": 4,
    "firmware_fault": 5,
    "rundown_resistors_fault": 6,
    "internal_bus_fault": 7,
    "catch": 9,
    "sense_amplifier_hot": 12,
    "amplifier_1_hot": 13,
    "amplifier_2_hot": 14,
    "pwm_cutoff": 15,
    "voltage_converter_fault": 16,
    "current_converter_fault": 17,
}


class Mercury(LineModel):
    target_field = field = persistent_field = 0.0
    # In T/min.
    field_rate = 0.2
    activity = HOLD
    switch_heater = "ON"
    status = 0
    board_alarms = ""
    alarm_prefix = "STAT"

    def advance(self, seconds: float) -> None:
        if self.activity in (RTOS, RTOZ):
            goal = self.target_field if self.activity == RTOS else 0
            self.field = approach(self.field, goal, self.field_rate / 60 * seconds)
            if self.field == goal:
                self.activity = HOLD

        if self.switch_heater == "ON":
            self.persistent_field = self.field

    def answer(self, line: str) -> str | None:
        if line == "*IDN?":
            return "IDN:OXFORD INSTRUMENTS:MERCURY IPS:123456:2.6.04"
        if line == "READ:SYS:ALRM":
            return f"{self.alarm_prefix}:SYS:ALRM:{self.board_alarms}"

        verb, _, path = line.partition(":DEV:GRPZ:PSU:")
        if verb == "SET":
            name, _, value = path.rpartition(":")
            return f"STAT:{line}:{'VALID' if self._set(name, value) else 'INVALID'}"

        values = {
            "SIG:FLD": f"{self.field:.4f}T",
            "SIG:PFLD": f"{self.persistent_field:.4f}T",
            "SIG:CURR": f"{self.field * AMPERE_PER_TESLA:.4f}A",
            "SIG:VOLT": "0.0125V",
            "SIG:FSET": f"{self.target_field:.4f}T",
            "SIG:RFST": f"{self.field_rate:.4f}T/m",
            "SIG:SWHT": self.switch_heater,
            "ACTN": ACTIVITIES[self.activity],
            "STAT": f"{self.status:08x}",
        }
        return f"STAT:DEV:GRPZ:PSU:{path}:{values.get(path, 'INVALID')}"

    def _set(self, name: str, value: str) -> bool:
        if name == "SIG:FSET" and abs(float(value)) <= FIELD_MAX:
            self.store(target_field=float(value))
        elif name == "SIG:RFST":
            self.store(field_rate=float(value))
        elif name == "ACTN" and (self.activity != CLMP or value in ("HOLD", "CLMP")):
            self.store(activity=ACTIVITIES.index(value))
        else:
            return False

        return True


SUBJECT = Subject(
    "oxford-mercury-ips",
    Mercury,
    readings={
        "field": -0.25,
        "persistent_field": -0.25,
        "current": -2.5,
        "voltage": 0.0125,
        "target_field": -0.25,
        "target_readback": -0.25,
        "quench": False,
        **dict.fromkeys(FAULT_BITS, False),
        "alarm_text": "",
        "board_alarm": False,
        "field_rate": 15,
        "activity": CLMP,
        "activity_readback": CLMP,
        "sweeping": 0,
        "switch_heater": 1,
    },
    setpoints=(
        Setpoint("field_rate", 15, "field_rate"),
        Setpoint("target_field", -0.25, "field"),
        Setpoint("activity", CLMP, "activity"),
    ),
    safe={"activity": HOLD},
)


def _start_sweep(device: Device, model: Mercury) -> Command:
    command = device.send("target_field", 7)
    expect("the field rises", lambda: model.field, lambda field: field > 0)
    return command


@SUBJECT.check()
def sweep(device: Device, model: Mercury) -> None:
    """The target is verified at the end of its sweep, which raises no alarm."""
    command = _start_sweep(device, model)
    device.set("activity", RTOS)
    device.await_polls()
    assert command.refresh().is_open, command

    model.skip(3600)
    command.expect("verified")
    assert model.field == 7

    # This is longer than the delay of the alarm for a lost setpoint.
    device.await_polls(8)
    assert device.alarms() == []


@SUBJECT.check()
def at_target(device: Device, model: Mercury) -> None:
    """A sweep succeeds although the supply is at HOLD again before the first readback."""
    device.set("activity", RTOS)
    device.set("target_field", 0)


@SUBJECT.check()
def ignored_activity(device: Device, model: Mercury) -> None:
    """No other state verifies an activity, except that HOLD is the end of RTOS."""
    with model.lock:
        model.field, model.target_field = 4, 8
        model.field_rate = 0
        model.ignores_writes = True

    for state, others in (
        (RTOS, (RTOZ, CLMP)),
        (RTOZ, (HOLD, RTOS, CLMP)),
        (CLMP, (HOLD,)),
        (HOLD, (RTOZ,)),
    ):
        model.activity = state
        device.expect_readings(activity=state)
        for activity in others:
            device.send("activity", activity).expect("verify_failed")


@SUBJECT.check()
def ignored_start(device: Device, model: Mercury) -> None:
    """A target fails if the supply stores it and does not sweep."""
    with model.lock:
        model.target_field, model.ignores_writes = 4, True

    device.send("target_field", 4).expect("verify_failed")


@SUBJECT.check(keys={"tags": {"activity": {"verify": {"readback": "activity"}}}})
def strict_activity(device: Device, model: Mercury) -> None:
    """With the key from the profile's comment, only a running sweep verifies RTOS."""
    with model.lock:
        model.target_field, model.ignores_writes = 4, True
    device.send("activity", RTOS).expect("verify_failed")

    model.ignores_writes = False
    device.set("activity", RTOS)


@SUBJECT.check(protects=("sweeping",))
def trip_keeps_clamp(device: Device, model: Mercury) -> None:
    device.set("activity", CLMP)
    device.trip()
    device.await_polls(8)

    assert model.written("activity") == [CLMP]
    device.expect_alarm("system/not-safe", active=False)


@SUBJECT.check(protects=("sweeping",))
def trip_of_sweeping(device: Device, model: Mercury) -> None:
    """The trip stops a sweep, also one that starts at the panel. An ignored HOLD is not safe."""
    command = _start_sweep(device, model)
    device.trip()
    device.expect_state(activity=HOLD)
    assert command.outcome() != "verified"

    with model.lock:
        model.activity, model.ignores_writes = RTOS, True
    device.expect_alarm("system/not-safe")

    model.ignores_writes = False
    device.expect_state(activity=HOLD)


@SUBJECT.check(protects=("sweeping",))
def trip_allows_discharge(device: Device, model: Mercury) -> None:
    with model.lock:
        model.field, model.activity = 2, RTOZ
    device.expect_readings(activity=RTOZ)

    device.trip()
    device.await_polls(4)
    assert model.written("activity") == []


@SUBJECT.check()
def quench(device: Device, model: Mercury) -> None:
    """Both the supply's status and the lost field reach a person."""
    device.set("field_rate", 15)
    device.set("target_field", 0.25)
    with model.lock:
        model.field, model.status = 0, QUENCH_DETECTED

    assert device.expect_alarm("quench/detected")["priority"] == "critical"
    assert device.expect_alarm("system/setpoint-lost")["priority"] == "medium"


@SUBJECT.check()
def status_bits(device: Device, model: Mercury) -> None:
    for tag, bit in FAULT_BITS.items():
        model.status = 1 << bit
        device.expect_readings(quench=False, **{name: name == tag for name in FAULT_BITS})
        priority = "medium" if tag == "switch_heater_mismatch" else "high"
        device.expect_priorities({f"{tag}/active": priority})


@SUBJECT.check()
def board_alarm(device: Device, model: Mercury) -> None:
    """A list that is longer than the text tag still raises the alarm."""
    model.alarm_prefix = "READ"
    model.board_alarms = "MB1.T1\tOpen Circuit;" * 20
    device.expect_priorities({"board_alarm/active": "high"})
    assert device.expect_quality("alarm_text", "good").value.startswith("MB1.T1\tOpen Circuit;")


def _make_persistent(device: Device, model: Mercury) -> None:
    device.set("field_rate", 15)
    device.set("target_field", 0.25)
    with model.lock:
        model.switch_heater, model.activity = "OFF", RTOZ
    device.expect_readings(field=0, target_readback=0.25)


@SUBJECT.check()
def persistent_field_is_kept(device: Device, model: Mercury) -> None:
    _make_persistent(device, model)

    # This is longer than the delay of the alarm for a lost setpoint.
    device.await_polls(8)
    assert device.alarms() == []


@SUBJECT.check(keys={"tags": {"target_field": {"safe": 0}}}, protects=("target_field",))
def persistent_field_is_not_safe(device: Device, model: Mercury) -> None:
    _make_persistent(device, model)
    device.trip()
    device.expect_alarm("system/not-safe")


@SUBJECT.check()
def stop(device: Device, model: Mercury) -> None:
    command = _start_sweep(device, model)
    device.site.must("stop", device.path("target_field"))
    assert model.activity == HOLD
    command.expect("cancelled")


@SUBJECT.check()
def trip_during_sweep(device: Device, model: Mercury) -> None:
    command = _start_sweep(device, model)
    device.trip()
    device.expect_state(activity=HOLD)
    assert command.outcome() != "verified"


@SUBJECT.check(protects=("activity",))
def ignored_hold(device: Device, model: Mercury) -> None:
    """HOLD is neither verified nor safe while the sweep continues."""
    _start_sweep(device, model)
    model.ignores_writes = True
    device.send("activity", HOLD).expect("verify_failed")

    device.trip()
    device.expect_alarm("system/not-safe")
    model.ignores_writes = False
    device.expect_state(activity=HOLD)


@SUBJECT.check()
def held_at_panel(device: Device, model: Mercury) -> None:
    command = _start_sweep(device, model)
    with model.lock:
        model.activity = HOLD

    command.expect("verify_failed")


@SUBJECT.check()
def clamped(device: Device, model: Mercury) -> None:
    """A clamped supply fails a target until the user has released it."""
    model.activity = CLMP
    device.send("target_field", 0.001).expect("failed")
    assert model.written("activity") == []

    device.set("activity", HOLD)
    device.set("target_field", 0.005)


@SUBJECT.check()
def refused_target(device: Device, model: Mercury) -> None:
    """No sweep to the earlier target starts."""
    model.target_field = 5
    device.send("target_field", FIELD_MAX + 1).expect("failed")
    assert model.written("activity") == []


@SUBJECT.check()
def persistent_mode(device: Device, model: Mercury) -> None:
    with model.lock:
        model.switch_heater = "OFF"
        model.field = model.persistent_field = 2

    # The leads would arrive at this target, and the magnet would not.
    device.send("target_field", 2.001).expect("failed")
    assert model.writes == []

    device.set("activity", RTOZ)
    model.skip(3600)
    device.expect_readings(field=0, persistent_field=2, switch_heater=0)


@SUBJECT.check(keys={"tags": {"target_field": {"require": False}}})
def without_switch(device: Device, model: Mercury) -> None:
    model.switch_heater = "OFF"
    device.set("target_field", 0.005)


class Simulated(Simulator):
    profile = "oxford-mercury-ips"


@SUBJECT.check(Simulated)
def simulator(device: Device, model: Simulated) -> None:
    """Users can practise with `labkeeper sim`."""
    device.set("target_field", 1)

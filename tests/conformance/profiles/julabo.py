"""A Julabo bath, as a model with its manual mode and as the emulator of lewis."""

from dataclasses import replace
from pathlib import Path

from harness import ROOT
from rig.waiting import expect

from .bench import Device
from .emulator import Emulator
from .protocols import LineModel
from .subject import Setpoint, Subject

SETPOINT_MAX = 150
XON, XOFF = b"\x11", b"\x13"


class Julabo(LineModel):
    request_end, response_end = b"\r", b"\r\n"
    is_remote = True
    setpoint = 20.0
    alarm = ""
    # It counts from 0. A bath with only one setpoint does not know the query.
    selected_setpoint: int | None = 0
    # 1 is Fahrenheit. Some baths do not know the query.
    unit: int | None = 0

    def power_on(self) -> None:
        self.running = 0
        self.refusal = ""

    def answer(self, line: str) -> str | None:
        match line.split():
            case ["VERSION"]:
                return "JULABO CF41 VERSION 1.07"
            case ["IN_PV_00"]:
                return "70.43" if self.unit else "21.35"
            case ["IN_SP_06"] if self.unit is not None:
                return str(self.unit)
            case ["IN_SP_00"]:
                return f"{self.setpoint:.1f}"
            case ["IN_MODE_05"]:
                return str(self.running)
            case ["IN_MODE_01"] if self.selected_setpoint is not None:
                return str(self.selected_setpoint)
            case ["STATUS"]:
                return self._status()
            case [command, _] if command.startswith("OUT_") and not self.is_remote:
                self.refusal = "-09 COMMAND NOT ALLOWED IN CURRENT OPERATING MODE"
            case ["OUT_SP_00", value] if float(value) > SETPOINT_MAX:
                self.refusal = "-11 VALUE TOO LARGE"
            case ["OUT_SP_00", value]:
                self.store(setpoint=float(value))
            case ["OUT_MODE_05", value]:
                self.store(running=int(value))
            case _:
                self.refusal = "-08 INVALID COMMAND"

        return None

    def _status(self) -> str:
        refusal, self.refusal = self.refusal, ""
        states = [
            "00 MANUAL STOP",
            "01 MANUAL START",
            "02 REMOTE STOP",
            "03 REMOTE START",
        ]
        return self.alarm or refusal or states[2 * self.is_remote + self.running]


class WithOneSetpoint(Julabo):
    selected_setpoint = unit = None


class WithoutUnit(Julabo):
    unit = None


class WithFlowControl(Julabo):
    def respond(self, request: bytes) -> bytes:
        response = super().respond(request)
        return XOFF + response + XON if response else XOFF + XON


class ChangesUnitAtReading(Julabo):
    """Its unit changes at the worst moments: just before or just after a temperature is read."""

    unit_before: int | None = None
    unit_after: int | None = None

    def answer(self, line: str) -> str | None:
        if line != "IN_PV_00":
            return super().answer(line)

        self.unit = self.unit if self.unit_before is None else self.unit_before
        response = super().answer(line)
        self.unit = self.unit if self.unit_after is None else self.unit_after
        return response


class Lewis(Emulator):
    program = str(ROOT / "tests/.venv/bin/lewis")

    def arguments(self, directory: Path) -> list[object]:
        return [
            "julabo",
            "-p",
            f"julabo-version-1: {{bind_address: 127.0.0.1, port: {self.port}}}",
        ]


ONE_SETPOINT = Subject(
    "julabo-one-setpoint",
    WithOneSetpoint,
    readings={
        "temperature": 21.35,
        "setpoint": -10.5,
        "running": 1,
        "status": "03 REMOTE START",
        "status_code": 3,
        "has_alarm": False,
    },
    setpoints=(
        Setpoint("setpoint", -10.5, "setpoint"),
        Setpoint("running", 1, "running"),
    ),
    safe={"running": 0},
    after_power_cut={"running": 0},
    ramped="setpoint",
)
SUBJECT = replace(
    ONE_SETPOINT,
    profile="julabo",
    model=Julabo,
    readings=ONE_SETPOINT.readings | {"selected_setpoint": 1, "temperature_unit": 0},
    checks=[],
)


@SUBJECT.check()
def other_setpoint(device: Device, model: Julabo) -> None:
    """An unused setpoint is neither good nor written. The bath is stopped, but not started."""
    device.set("running", 1)
    model.selected_setpoint = 1
    device.expect_unmet("setpoint", "select the first setpoint")

    device.send("setpoint", 30).expect("failed")
    device.send("running", 1).expect("failed")
    assert [write.name for write in model.writes] == ["running"]

    device.trip()
    device.expect_state(running=0)


@SUBJECT.check()
def fahrenheit(device: Device, model: Julabo) -> None:
    """A setpoint is refused at once. The bath's alarms and its stop still work."""
    device.set("running", 1)
    model.unit = 1
    device.send("setpoint", 20).expect("failed")
    assert model.written("setpoint") == []
    device.expect_unmet("temperature", "select degC")

    model.alarm = "-01 LOW LEVEL ALARM"
    device.expect_alarm("status_code/fault")
    device.trip()
    device.expect_readings(running=0)

    model.unit = 0
    device.expect_readings(temperature=21.35)
    device.expect_alarm("system/requirement", active=False)


HOT = {"alarms": [{"name": "hot", "type": "hi", "limit": 50, "priority": "high"}]}


@SUBJECT.check(ChangesUnitAtReading, keys={"tags": {"temperature": HOT}})
def unit_changes_within_poll(device: Device, model: ChangesUnitAtReading) -> None:
    """One good reading in Fahrenheit would raise the alarm."""
    device.expect_readings(temperature=21.35)
    model.unit_before = 1
    device.expect_unmet("temperature", "select degC")

    with model.lock:
        model.unit_before, model.unit_after = None, 0
    device.expect_readings(temperature=21.35)
    device.await_polls()
    assert device.path("temperature/hot") not in device.alarms()


@SUBJECT.check(WithoutUnit, keys={"timeout": "2s"})
def unknown_unit(device: Device, model: Julabo) -> None:
    device.expect_unmet("temperature", "without")


@SUBJECT.check(WithoutUnit, keys={"without": ["temperature_unit"]})
def declared_unit(device: Device, model: Julabo) -> None:
    device.set("setpoint", 25)
    device.expect_readings(temperature=21.35)


@SUBJECT.check(WithFlowControl)
@ONE_SETPOINT.check(WithFlowControl)
def xon_and_xoff(device: Device, model: Julabo) -> None:
    device.set_all()
    device.expect_readings(**device.subject.readings)


@SUBJECT.check()
@ONE_SETPOINT.check()
def fewer_digits(device: Device, model: Julabo) -> None:
    device.set("setpoint", 25.37)
    assert model.setpoint == 25.37


@SUBJECT.check()
def setpoint_limit(device: Device, model: Julabo) -> None:
    device.send("setpoint", SETPOINT_MAX + 1).expect("verify_failed")


@SUBJECT.check()
@ONE_SETPOINT.check()
def manual_mode(device: Device, model: Julabo) -> None:
    """A setpoint fails. A trip raises an alarm, and arrives when the bath is remote again."""
    model.is_remote, model.running = False, 1
    device.expect_readings(status="01 MANUAL START")
    device.expect_priorities({"status_code/manual": "medium"})
    device.send("setpoint", 30).expect("verify_failed")

    device.trip()
    device.expect_alarm("system/not-safe")
    model.is_remote = True
    device.expect_state(running=0)


@SUBJECT.check()
@ONE_SETPOINT.check()
def low_level(device: Device, model: Julabo) -> None:
    device.set("running", 1)
    model.alarm, model.running = "-01 LOW LEVEL ALARM", 0
    device.expect_alarm("status_code/fault")
    device.expect_readings(status="-01 LOW LEVEL ALARM")
    device.expect_priorities({"has_alarm/active": "high"})
    device.expect_lost("running")


# The emulator's status is a greeting without a code.
@ONE_SETPOINT.check(Lewis, keys={"without": ["status_code"]})
def lewis(device: Device, model: Lewis) -> None:
    device.expect_readings(temperature=24, running=0)
    device.set("setpoint", 30.5)
    device.set("running", 1)
    expect(
        "the bath heats",
        lambda: device.reading("temperature"),
        lambda seen: seen.value > 24,
    )

    # Its limit is 100 degC.
    device.send("setpoint", 120).expect("verify_failed")
    device.trip()
    device.expect_readings(running=0, setpoint=30.5)

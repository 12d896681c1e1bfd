"""A Lake Shore 336 temperature controller."""

from .bench import Device
from .model import approach
from .protocols import LineModel
from .subject import Setpoint, Subject

INVALID, UNDER_RANGE, OVER_RANGE, SENSOR_OVER_RANGE = 1, 16, 32, 128
KELVIN, CELSIUS = 1, 2


class LakeShore(LineModel):
    """The attributes of a loop end in its number."""

    request_end = response_end = b"\r\n"
    # The controller keeps these without power. The rates are in K/min.
    setpoint_1 = setpoint_2 = working_setpoint_1 = working_setpoint_2 = 4.0
    ramp_enabled_1 = ramp_enabled_2 = 0
    ramp_rate_1 = ramp_rate_2 = 10.0
    # The sources do not say which setpoint `SETP?` gives during a ramp, so both are checked.
    reports_target = False
    # The output of a heater that does not follow its range, in percent.
    stuck_output = 0.0

    def __init__(self) -> None:
        super().__init__()
        self.temperatures = {"A": 4.2, "B": 77.35, "C": 1.5, "D": 295.0}
        self.statuses = dict.fromkeys("ABCD", 0)
        self.units = dict.fromkeys("ABCD", KELVIN)
        self.alarms = dict.fromkeys("ABCD", "0,0")
        self.heater_errors: dict[str, int] = {}

    def power_on(self) -> None:
        self.range_1 = self.range_2 = 0

    def _get(self, name: str, loop: str) -> float:
        return getattr(self, f"{name}_{loop}")

    def advance(self, seconds: float) -> None:
        for loop in "12":
            rate = self._get("ramp_enabled", loop) * self._get("ramp_rate", loop)
            step = rate / 60 * seconds if rate else float("inf")
            reached = approach(
                self._get("working_setpoint", loop), self._get("setpoint", loop), step
            )
            setattr(self, f"working_setpoint_{loop}", reached)

    def answer(self, line: str) -> str | None:
        responses = [self._execute_one(command) for command in line.split(";")]
        return ";".join(response for response in responses if response) or None

    def _execute_one(self, command: str) -> str | None:
        match command.replace(",", " ").split():
            case ["*IDN?"]:
                return "LSCI,MODEL336,1234567/1234567,2.9"
            case ["KRDG?", channel]:
                return f"{self.temperatures[channel]:+.3f}"
            case ["RDGST?", channel]:
                return f"{self.statuses[channel]:03}"
            case ["INTYPE?", channel]:
                return f"1,0,0,0,{self.units[channel]}"
            case ["OUTMODE?", loop]:
                return {"1": "1,1,0", "2": "3,2,0"}[loop]
            case ["HTR?", loop]:
                return f"{self.stuck_output or 12.5 * self._get('range', loop):+06.1f}"
            case ["HTRST?", loop]:
                return str(self.heater_errors.pop(loop, 0))
            case ["ALARMST?", channel]:
                return self.alarms[channel]
            case ["SETP?", loop]:
                name = "setpoint" if self.reports_target else "working_setpoint"
                return f"{self._get(name, loop):+.3f}"
            case ["RAMPST?", loop]:
                return str(int(self._get("setpoint", loop) != self._get("working_setpoint", loop)))
            case ["RAMP?", loop]:
                return f"{self._get('ramp_enabled', loop)},{self._get('ramp_rate', loop):+.1f}"
            case ["RANGE?", loop]:
                return str(self._get("range", loop))
            case ["SETP", loop, value]:
                self.store(**{f"setpoint_{loop}": float(value)})
            case ["RAMP", loop, enabled, rate]:
                self.store(
                    **{
                        f"ramp_enabled_{loop}": int(enabled),
                        f"ramp_rate_{loop}": float(rate),
                    }
                )
            case ["RANGE", loop, value]:
                self.store(**{f"range_{loop}": int(value)})

        return None


SUBJECT = Subject(
    "lakeshore-336",
    LakeShore,
    readings={
        "input_a": 4.2,
        "input_b": 77.35,
        "input_c": 1.5,
        "input_d": 295,
        "heater_1": 37.5,
        "heater_2": 12.5,
        "setpoint_1": 10.125,
        "setpoint_2": 80,
        "range_1": 3,
        "range_2": 1,
        "ramping_1": False,
        "ramping_2": False,
        "ramp_rate_1": 2.5,
        "ramp_rate_2": 0.5,
        "ramp_enabled_1": True,
        "ramp_enabled_2": True,
        "mode_1": 1,
        "mode_2": 3,
        "setpoint_unit": KELVIN,
        "heater_status_1": 0,
        "heater_status_2": 0,
        **{f"input_status_{channel}": 0 for channel in "abcd"},
        **{f"input_alarm_{channel}": False for channel in "abcd"},
    },
    setpoints=(
        Setpoint("setpoint_1", 10.125, "setpoint_1"),
        Setpoint("setpoint_2", 80, "setpoint_2"),
        Setpoint("ramp_rate_1", 2.5, "ramp_rate_1"),
        Setpoint("ramp_rate_2", 0.5, "ramp_rate_2"),
        Setpoint("range_1", 3, "range_1"),
        Setpoint("range_2", 1, "range_2"),
    ),
    safe={"range_1": 0, "range_2": 0},
    after_power_cut={"range_1": 0, "range_2": 0},
    ramped="setpoint_1",
)


@SUBJECT.check()
def own_ramp(device: Device, model: LakeShore) -> None:
    """A setpoint is verified when the controller's ramp has reached it."""
    device.set("ramp_rate_1", 1)
    for target, reports_target in ((40, False), (10, True)):
        model.reports_target = reports_target
        command = device.send("setpoint_1", target)
        device.expect_readings(ramping_1=True)
        device.await_polls()
        assert command.refresh().is_open, command

        model.skip(3600)
        command.expect("verified")


@SUBJECT.check()
def no_false_stop(device: Device, model: LakeShore) -> None:
    """No command stops the controller's ramp, so a stop fails."""
    device.set("ramp_rate_2", 1)
    device.send("setpoint_2", 40)
    device.expect_readings(ramping_2=True)

    result = device.site.cli("stop", device.path("setpoint_2"), timeout_s=5)
    assert result.returncode != 0, result.stdout


@SUBJECT.check()
def input_status(device: Device, model: LakeShore) -> None:
    model.statuses = {
        "A": OVER_RANGE,
        "B": UNDER_RANGE,
        "C": INVALID,
        "D": SENSOR_OVER_RANGE,
    }
    device.expect_quality("input_a", "bad_over_range")
    device.expect_quality("input_b", "bad_under_range")
    device.expect_quality("input_c", "bad_no_value")
    device.expect_quality("input_d", "bad_no_value")
    device.expect_priorities({f"input_status_{channel}/fault": "low" for channel in "abcd"})


@SUBJECT.check()
def own_alarms(device: Device, model: LakeShore) -> None:
    """A heater's error is reported only once, and still raises its alarm."""
    with model.lock:
        model.heater_errors = {"1": 1, "2": 2}
        model.alarms |= {"A": "1,0", "D": "0,1"}

    alarms = ["heater_status_1/fault", "heater_status_2/fault"]
    alarms += ["input_alarm_a/active", "input_alarm_d/active"]
    device.expect_priorities(dict.fromkeys(alarms, "high"))
    device.expect_readings(input_alarm_b=False, input_alarm_c=False)


@SUBJECT.check()
def off_without_effect(device: Device, model: LakeShore) -> None:
    device.set("range_1", 1)
    model.stuck_output = 40
    device.trip()
    device.expect_alarm("system/not-safe")

    model.stuck_output = 0
    device.expect_alarm("system/not-safe", active=False)


@SUBJECT.check()
def celsius(device: Device, model: LakeShore) -> None:
    """A setpoint of 4.2 K is not sent as 4.2 degC, and a trip still arrives."""
    device.set("range_1", 1)
    model.units["B"] = CELSIUS
    device.send("setpoint_2", 4.2).expect("failed")
    assert model.written("setpoint_2") == []
    device.expect_alarm("setpoint_unit/wrong")
    device.expect_unmet("setpoint_2", "to kelvin")

    device.trip()
    device.expect_state(range_1=0)

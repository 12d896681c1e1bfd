"""A SCPI power supply for 30 V, with a load of 10 Ohm."""

from .bench import Device
from .protocols import ScpiError, ScpiModel
from .subject import Setpoint, Subject

LOAD_OHM = 10
VOLTAGE_MAX = 30


class Supply(ScpiModel):
    is_local = False
    # Supplies differ in how they spell the output's state.
    spelling = ("0", "1")
    over_voltage = 33.0
    questionable = 0

    def power_on(self) -> None:
        super().power_on()
        self.voltage_setpoint, self.current_limit, self.output = 0.0, 3.0, 0

    @property
    def current(self) -> float:
        return self.output * min(self.voltage_setpoint / LOAD_OHM, self.current_limit)

    def advance(self, seconds: float) -> None:
        if self.current * LOAD_OHM > self.over_voltage:
            self.output = 0

    def execute(self, header: str, argument: str) -> str | None:
        responses = {
            "MEAS:VOLT?": f"{self.current * LOAD_OHM:+.5E}",
            "MEAS:CURR?": f"{self.current:+.5E}",
            "VOLT?": f"{self.voltage_setpoint:+.5E}",
            "CURR?": f"{self.current_limit:+.5E}",
            "STAT:QUES:COND?": f"{self.questionable:+}",
            "OUTP?": self.spelling[self.output],
        }
        match header:
            case _ if header in responses:
                return responses[header]
            case _ if self.is_local:
                raise ScpiError('-201,"Invalid while in local"')
            case "VOLT" if not 0 <= float(argument) <= VOLTAGE_MAX:
                raise ScpiError('-222,"Data out of range"')
            case "VOLT":
                self.store(voltage_setpoint=float(argument))
            case "CURR":
                self.store(current_limit=float(argument))
            case "OUTP":
                self.store(output=int(argument))
            case _:
                raise ScpiError('-113,"Undefined header"')

        return None


SUBJECT = Subject(
    "scpi-supply",
    Supply,
    readings={
        "voltage": 12.5,
        "current": 1.25,
        "voltage_setpoint": 12.5,
        "current_limit": 2,
        "output": 1,
        "status": 0,
        "voltage_questionable": False,
        "current_questionable": False,
    },
    setpoints=(
        Setpoint("voltage_setpoint", 12.5, "voltage_setpoint"),
        Setpoint("current_limit", 2, "current_limit"),
        Setpoint("output", 1, "output"),
    ),
    safe={"output": 0, "voltage_setpoint": 0},
    after_power_cut={"voltage_setpoint": 0, "current_limit": 3, "output": 0},
    ramped="voltage_setpoint",
)


@SUBJECT.check()
def constant_current(device: Device, model: Supply) -> None:
    model.spelling = ("OFF", "ON")
    device.set_all()
    device.set("current_limit", 0.5)
    device.expect_readings(voltage=5, current=0.5, voltage_setpoint=12.5, output=1)


@SUBJECT.check()
def protection(device: Device, model: Supply) -> None:
    """A voltage beyond the range fails. An output that the supply switches off raises an alarm."""
    device.set_all()
    device.send("voltage_setpoint", VOLTAGE_MAX + 1).expect("failed")

    model.over_voltage = 10
    device.expect_lost("output")
    assert device.expect_alarm("system/setpoint-lost")["priority"] == "medium"


@SUBJECT.check()
def local_mode(device: Device, model: Supply) -> None:
    """A setpoint fails. A trip raises an alarm, and arrives when the supply is remote again."""
    device.set_all()
    model.is_local = True
    device.send("voltage_setpoint", 5).expect("failed")

    device.trip()
    device.expect_alarm("system/not-safe")
    model.is_local = False
    device.expect_state(output=0)


@SUBJECT.check()
def status(device: Device, model: Supply) -> None:
    """The two bits that can mean ordinary regulation raise no alarm."""
    model.questionable = 0b11
    device.expect_readings(voltage_questionable=True, current_questionable=True)
    device.await_polls(8)
    assert device.alarms() == []

    model.questionable = 1 << 4
    device.expect_priorities({"status/fault": "high"})


class WithWeldedRelay(Supply):
    @property
    def current(self) -> float:
        return 1.25


NO_CURRENT = {"tag": "current", "equals": 0, "tolerance": 0.01, "applies_to": ["output"]}


@SUBJECT.check(WithWeldedRelay, keys={"requirements": [NO_CURRENT | {"confirms": "off"}]})
def off_without_effect(device: Device, model: Supply) -> None:
    """With the key from the profile's comment, the current confirms the output's state."""
    device.trip()
    device.expect_alarm("system/not-safe")

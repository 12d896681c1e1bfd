"""A Keithley 2400 source meter, with a sample of 1 kOhm."""

import math

from .bench import Device
from .protocols import ScpiError, ScpiModel
from .subject import Setpoint, Subject

SAMPLE_OHM = 1e3
OVERFLOW = 9.9e37
SWEEP_END_V = 20.0
OVER_TEMPERATURE, VOLTAGE_PROTECTION = 1 << 12, 1 << 13


class Keithley(ScpiModel):
    request_end = response_end = b"\r"
    condition = 0

    def power_on(self) -> None:
        super().power_on()
        self.source, self.source_mode = "VOLT", "FIX"
        self.voltage_setpoint, self.current_setpoint, self.current_limit = (
            0.0,
            0.0,
            1.05e-4,
        )
        self.voltage_range = 210.0
        self.output = 0
        self.has_auto_output = self.measures_voltage = self.overflows = False
        self.is_concurrent = True
        self.trigger_count = 1
        # The largest current that any reading has sent through the sample.
        self.current_max = 0.0

    @property
    def current(self) -> float:
        if not self.output:
            return 0
        if self.source == "CURR":
            return self.current_setpoint

        voltage = self.voltage_setpoint if self.source_mode == "FIX" else SWEEP_END_V
        return math.copysign(min(abs(voltage) / SAMPLE_OHM, self.current_limit), voltage)

    def execute(self, header: str, argument: str) -> str | None:
        if header.endswith("?"):
            return self._query(header)

        match header:
            case "SOUR:VOLT" if abs(float(argument)) > self.voltage_range:
                raise ScpiError('-222,"Parameter data out of range"')
            case "SOUR:VOLT":
                self.store(voltage_setpoint=float(argument))
            case "SENS:CURR:PROT":
                self.store(current_limit=float(argument))
            case "OUTP":
                self.store(output=int(argument))
            case "SOUR:FUNC":
                self.store(source=argument)
            case "SOUR:VOLT:MODE":
                self.source_mode = argument
            case "SOUR:CLE:AUTO":
                self.has_auto_output = argument == "ON"
            case "TRIG:COUN":
                self.trigger_count = int(argument)
            case "SENS:FUNC:CONC":
                self.is_concurrent = argument == "ON"
            case "SENS:FUNC":
                self.measures_voltage = self.is_concurrent and "VOLT" in argument
            case "FORM:ELEM":
                pass
            case _:
                raise ScpiError('-113,"Undefined header"')

        return None

    def _query(self, header: str) -> str:
        if header == "READ?":
            return self._read()

        is_limited = self.output and abs(self.voltage_setpoint) / SAMPLE_OHM > self.current_limit
        responses = {
            "*IDN?": "KEITHLEY INSTRUMENTS INC.,MODEL 2400,1234567,C30",
            "SOUR:FUNC?": self.source,
            "SOUR:VOLT?": f"{self.voltage_setpoint:+E}",
            "SENS:CURR:PROT?": f"{self.current_limit:+E}",
            "SENS:CURR:PROT:TRIP?": "1" if is_limited else "0",
            "STAT:MEAS:COND?": str(self.condition),
            "OUTP?": str(self.output),
        }
        if header not in responses:
            raise ScpiError('-113,"Undefined header"')

        return responses[header]

    def _read(self) -> str:
        if not self.output and not self.has_auto_output:
            raise ScpiError('803,"Not permitted with OUTPUT off"')

        was_on, self.output = self.output, 1
        current = self.current
        self.output = was_on
        self.current_max = max(self.current_max, abs(current))

        voltage = current * SAMPLE_OHM if self.measures_voltage else self.voltage_setpoint
        reading = f"{voltage:+E},{OVERFLOW if self.overflows else current:+E}"
        return ",".join([reading] * self.trigger_count)


class LeftAsCurrentSource(Keithley):
    def __init__(self) -> None:
        super().__init__()
        self.source, self.current_setpoint = "CURR", 0.01


class LeftWithSweep(Keithley):
    def __init__(self) -> None:
        super().__init__()
        self.source_mode, self.trigger_count, self.current_limit = "SWE", 11, 0.1
        self.has_auto_output, self.is_concurrent = True, False


SUBJECT = Subject(
    "keithley-2400",
    Keithley,
    readings={
        "voltage": 2.5,
        "current": 2.5e-3,
        "voltage_setpoint": 2.5,
        "current_limit": 0.01,
        "output": 1,
        "in_compliance": False,
        "over_temperature": False,
        "voltage_protection": False,
        "source_mode": 0,
    },
    setpoints=(
        Setpoint("voltage_setpoint", 2.5, "voltage_setpoint"),
        Setpoint("current_limit", 0.01, "current_limit"),
        Setpoint("output", 1, "output"),
    ),
    safe={"output": 0, "voltage_setpoint": 0},
    after_power_cut={"voltage_setpoint": 0, "current_limit": 1.05e-4, "output": 0},
    ramped="voltage_setpoint",
)


@SUBJECT.check(LeftAsCurrentSource)
def current_source(device: Device, model: Keithley) -> None:
    """The output stays off until the user has selected the voltage source."""
    steps = {"voltage_setpoint": 0.1, "current_limit": 1e-6, "output": 1}
    for tag, value in steps.items():
        device.send(tag, value).expect("failed")
    assert model.writes == []

    device.send("select_voltage_source").expect("written")
    device.expect_readings(source_mode=0)
    for tag, value in steps.items():
        device.set(tag, value)

    device.expect_readings(current=1e-6)
    assert model.current_max == 1e-6


@SUBJECT.check()
def mode_changed_at_panel(device: Device, model: Keithley) -> None:
    """The limit becomes bad, and a trip still switches the output off."""
    device.set_all()
    model.source, model.current_setpoint = "CURR", 0.05
    device.expect_unmet("current_limit", "select_voltage_source")

    device.trip()
    device.expect_state(current=0)


@SUBJECT.check(LeftWithSweep)
def last_users_sweep(device: Device, model: Keithley) -> None:
    """A poll neither switches the output on nor runs a sweep."""
    device.expect_quality("current", "bad_device_error")
    assert model.current_max == 0

    device.set_all()
    device.expect_readings(voltage=2.5, current=2.5e-3)
    assert model.current_max == 2.5e-3


@SUBJECT.check()
def compliance(device: Device, model: Keithley) -> None:
    """The voltage is the sample's, and not the programmed one."""
    device.set("voltage_setpoint", 5)
    device.set("output", 1)
    device.expect_readings(in_compliance=True, voltage=0.105, current=1.05e-4)
    device.expect_priorities({"in_compliance/active": "low"})


@SUBJECT.check()
def protections(device: Device, model: Keithley) -> None:
    model.condition = VOLTAGE_PROTECTION
    device.expect_priorities({"voltage_protection/active": "medium"})
    device.expect_readings(over_temperature=False)

    model.condition = OVER_TEMPERATURE
    device.expect_priorities({"over_temperature/active": "high"})


@SUBJECT.check()
def ranges(device: Device, model: Keithley) -> None:
    device.set("output", 1)
    model.voltage_range, model.overflows = 2.1, True
    device.send("voltage_setpoint", 3).expect("failed")
    device.expect_quality("current", "bad_over_range")

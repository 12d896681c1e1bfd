"""A Huber thermostat with a Pilot ONE controller."""

import re

from .bench import Device
from .protocols import LineModel
from .subject import Setpoint, Subject

NOT_AVAILABLE = 0x7FFF
NO_SENSOR = -151.0
SETPOINT_MIN, SETPOINT_MAX = -40, 200


class Huber(LineModel):
    request_end = response_end = b"\r\n"
    temperature = 20.48
    process_temperature = -2.5
    error = warning = 0
    keeps_controlling = False
    # The variables that the model or its licence lacks.
    lacks: frozenset[int] = frozenset()

    def power_on(self) -> None:
        self.setpoint = 20.0
        self.running = 0

    def answer(self, line: str) -> str | None:
        request = re.fullmatch(r"\{M([0-9A-F]{2})([0-9A-F]{4}|\*{4})", line)
        if not request:
            return None

        address = int(request[1], 16)
        if address in self.lacks:
            return f"{{S{address:02X}{NOT_AVAILABLE:04X}"

        if request[2] != "****":
            self._write(address, int.from_bytes(bytes.fromhex(request[2]), "big", signed=True))

        variables = {
            0x00: self.setpoint * 100,
            0x01: self.temperature * 100,
            0x05: self.error,
            0x06: self.warning,
            0x07: self.process_temperature * 100,
            0x0A: 0x4000 | self.running | self.keeps_controlling,
            0x14: self.running,
        }
        return f"{{S{address:02X}{round(variables.get(address, NOT_AVAILABLE)) & 0xFFFF:04X}"

    def _write(self, address: int, value: int) -> None:
        if address == 0x00:
            self.store(setpoint=min(max(value / 100, SETPOINT_MIN), SETPOINT_MAX))
        elif address == 0x14:
            self.store(running=value)


SUBJECT = Subject(
    "huber-pilot-one",
    Huber,
    readings={
        "temperature": 20.48,
        "process_temperature": -2.5,
        "setpoint": -12.34,
        "running": 1,
        "controlling": True,
        "error": 0,
        "warning": 0,
    },
    setpoints=(
        Setpoint("setpoint", -12.34, "setpoint"),
        Setpoint("running", 1, "running"),
    ),
    safe={"running": 0},
    after_power_cut={"setpoint": 20, "running": 0},
    ramped="setpoint",
)


@SUBJECT.check()
def missing_values(device: Device, model: Huber) -> None:
    """Neither a missing sensor nor a missing variable is a temperature."""
    model.process_temperature = NO_SENSOR
    model.lacks = frozenset({0x00, 0x01})
    for tag in ("process_temperature", "temperature", "setpoint"):
        device.expect_quality(tag, "bad_no_value")

    device.send("setpoint", 25).expect("verify_failed")


@SUBJECT.check()
def high_temperature(device: Device, model: Huber) -> None:
    """The code of 400 degC does not pass for -255.36 degC."""
    model.temperature = 400
    device.expect_quality("temperature", "uncertain_out_of_range")


@SUBJECT.check()
def setpoint_limit(device: Device, model: Huber) -> None:
    device.send("setpoint", SETPOINT_MAX + 1).expect("verify_failed")


@SUBJECT.check()
def fault(device: Device, model: Huber) -> None:
    device.set("running", 1)
    model.error, model.warning, model.running = -1, -2103, 0
    device.expect_alarm("error/active")
    device.expect_alarm("warning/active")
    device.expect_lost("running")


@SUBJECT.check()
def off_without_effect(device: Device, model: Huber) -> None:
    device.set("running", 1)
    model.keeps_controlling = True
    device.trip()
    device.expect_alarm("system/not-safe")

    model.keeps_controlling = False
    device.expect_alarm("system/not-safe", active=False)

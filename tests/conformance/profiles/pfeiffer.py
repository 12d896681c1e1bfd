"""The Pfeiffer gauge controllers TPG 262 and TPG 300."""

from typing import ClassVar

from .bench import Device
from .protocols import LineModel
from .subject import Subject

ENQ, ACK, NAK = "\x05", "\x06", "\x15"
UNDER_RANGE, OVER_RANGE, SENSOR_ERROR, SENSOR_OFF, NO_SENSOR = 1, 2, 3, 4, 5
TORR_PER_MBAR = 0.75


class Tpg262(LineModel):
    request_end = response_end = b"\r\n"
    pressures: ClassVar = {"PR1": 3.2e-9, "PR2": 4.5e-2}
    mbar_code, separator = 0, ","
    status = 0
    is_in_torr = False
    # The query for the errors, with its responses without and with an error of the controller.
    error_query, other_error, controller_error = "RES", "10,11", "5,9"
    errors = "0"
    _query = ""

    def greeting(self) -> bytes:
        # After power-on, it sends its measurements until it gets a character.
        return b"0,3.2000E-09,0,4.5000E-02\r\n"

    def take_request(self, received: bytearray) -> bytes | None:
        if received.startswith(ENQ.encode()):
            del received[0]
            return ENQ.encode()

        return super().take_request(received)

    def answer(self, line: str) -> str | None:
        if line != ENQ:
            self._query = line
            return ACK if line in ("UNI", self.error_query, *self.pressures) else NAK

        if self._query == self.error_query:
            return self.errors

        if self._query == "UNI":
            return str(self.mbar_code + self.is_in_torr)

        pressure = self.pressures[self._query] * (TORR_PER_MBAR if self.is_in_torr else 1)
        return f"{self.status}{self.separator}{pressure:.4E}"


class Tpg300(Tpg262):
    pressures: ClassVar = {"PA1": 3.2e-9, "PA2": 4.5e-2, "PB1": 1e-6, "PB2": 980}
    mbar_code, separator = 1, ", "
    error_query, other_error, controller_error = "ERR", "0001", "1000"
    errors = "0000"

    def greeting(self) -> bytes:
        return b""


TPG_26X = Subject(
    "pfeiffer-tpg26x",
    Tpg262,
    readings={
        "pressure_1": 3.2e-9,
        "pressure_2": 4.5e-2,
        "status_1": 0,
        "status_2": 0,
        "display_unit": 0,
        "controller_error": False,
    },
)
TPG_300 = Subject(
    "pfeiffer-tpg300",
    Tpg300,
    readings={
        "pressure_a1": 3.2e-9,
        "pressure_a2": 4.5e-2,
        "pressure_b1": 1e-6,
        "pressure_b2": 980,
        **{f"status_{gauge}": 0 for gauge in ("a1", "a2", "b1", "b2")},
        "display_unit": 1,
        "controller_error": False,
    },
)
ALARM = {"alarms": [{"name": "high", "type": "hi", "limit": 1e-5, "priority": "critical"}]}


def _gauges(subject: Subject) -> list[str]:
    return [tag for tag in subject.readings if tag.startswith("pressure")]


@TPG_26X.check(keys={"tags": {"pressure_1": ALARM}})
@TPG_300.check(keys={"tags": {"pressure_a1": ALARM}})
def statuses(device: Device, model: Tpg262) -> None:
    """No status passes for a pressure, and a vented chamber raises its alarm."""
    gauges = _gauges(device.subject)
    qualities = {
        SENSOR_OFF: "bad_no_value",
        UNDER_RANGE: "bad_under_range",
        NO_SENSOR: "bad_no_value",
        OVER_RANGE: "bad_over_range",
    }
    for status, quality in qualities.items():
        model.status = status
        for gauge in gauges:
            device.expect_quality(gauge, quality)

    assert device.expect_alarm(f"{gauges[0]}/high")["priority"] == "critical"


@TPG_26X.check(keys={"without": ["pressure_2"]})
@TPG_300.check(keys={"without": _gauges(TPG_300)[1:]})
def unit_changed_at_panel(device: Device, model: Tpg262) -> None:
    """A pressure in Torr is not good, even on a device with one gauge."""
    gauge = _gauges(device.subject)[0]
    device.expect_readings(**{gauge: 3.2e-9})
    model.is_in_torr = True
    device.expect_unmet(gauge, "select mbar")

    model.is_in_torr = False
    device.expect_readings(**{gauge: 3.2e-9})


@TPG_26X.check()
@TPG_300.check()
def errors(device: Device, model: Tpg262) -> None:
    """A gauge's error is not taken for one of the controller."""
    with model.lock:
        model.status, model.errors = SENSOR_ERROR, model.other_error

    statuses = [tag for tag in device.subject.readings if tag.startswith("status")]
    device.expect_priorities({f"{tag}/error": "high" for tag in statuses})
    device.await_polls()
    device.expect_readings(controller_error=False)

    model.errors = model.controller_error
    device.expect_priorities({"controller_error/active": "high"})

"""A Korad KA3005P bench supply, with a load of 10 Ohm."""

import re

from .bench import Device
from .model import Model
from .subject import Setpoint, Subject

LOAD_OHM = 10
COMMAND = re.compile(rb"\*IDN\?|[VI](?:SET|OUT)1\?|VSET1:\d\d\.\d\d|ISET1:\d\.\d{3}|OUT[01]")


class Korad(Model):
    # The supply keeps these without power.
    voltage_setpoint = 0.0
    current_limit = 0.1

    def power_on(self) -> None:
        self.output = 0

    @property
    def current(self) -> float:
        return self.output * min(self.voltage_setpoint / LOAD_OHM, self.current_limit)

    def take_request(self, received: bytearray) -> bytes | None:
        # The supply has no terminator, and drops what it does not know.
        command = COMMAND.search(bytes(received))
        if not command:
            return None

        del received[: command.end()]
        return command[0]

    def respond(self, request: bytes) -> bytes:
        command = request.decode()
        if command.startswith("VSET1:"):
            self.store(voltage_setpoint=float(command[6:]))
        elif command.startswith("ISET1:"):
            self.store(current_limit=float(command[6:]))
        elif command.startswith("OUT"):
            self.store(output=int(command[3]))

        responses = {
            "*IDN?": "KORADKA3005PV2.0",
            "VSET1?": f"{self.voltage_setpoint:05.2f}",
            # The firmware appends a byte of an earlier response.
            "ISET1?": f"{self.current_limit:.3f}K",
            "VOUT1?": f"{self.current * LOAD_OHM:05.2f}",
            "IOUT1?": f"{self.current:.3f}",
        }
        return responses.get(command, "").encode()


SUBJECT = Subject(
    "korad-ka3005p",
    Korad,
    readings={
        "voltage": 12.5,
        "current": 1.25,
        "voltage_setpoint": 12.5,
        "current_limit": 2,
    },
    setpoints=(
        Setpoint("voltage_setpoint", 12.5, "voltage_setpoint"),
        Setpoint("current_limit", 2, "current_limit"),
        Setpoint("output", 1, "output"),
    ),
    safe={"output": 0, "voltage_setpoint": 0},
    ramped="voltage_setpoint",
)


@SUBJECT.check()
def constant_current(device: Device, model: Korad) -> None:
    device.set_all()
    device.set("current_limit", 0.5)
    device.expect_readings(voltage=5, current=0.5, voltage_setpoint=12.5)


@SUBJECT.check()
def power_cut(device: Device, model: Korad) -> None:
    """The output stays off. Only the measurement shows that."""
    device.set_all()
    device.expect_readings(voltage=12.5)
    model.cycle_power()
    device.expect_readings(voltage=0, voltage_setpoint=12.5)
    device.await_polls()
    assert model.output == 0


@SUBJECT.check()
def switched_on_during_trip(device: Device, model: Korad) -> None:
    """The load gets no voltage, although Labkeeper cannot see the output's state."""
    device.set_all()
    device.trip()
    device.expect_state(output=0, voltage_setpoint=0)
    device.expect_readings(voltage_setpoint=0)

    model.output, model.voltage_setpoint = 1, 5
    device.expect_state(current=0)

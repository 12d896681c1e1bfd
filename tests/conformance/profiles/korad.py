"""A Korad KA3005P bench supply, with a load of 10 Ohm."""

import re

from .bench import Device
from .emulator import Simulator
from .model import Model
from .subject import Setpoint, Subject

LOAD_OHM = 10
COMMAND = re.compile(
    rb"\*IDN\?|STATUS\?|[VI](?:SET|OUT)1\?|VSET1:\d\d\.\d\d|ISET1:\d\.\d{3}|OUT[01]"
)
OUTPUT_BIT = 6


class Korad(Model):
    # The supply keeps these without power.
    voltage_setpoint = 0.0
    current_limit = 0.1
    # The other bits of the status, such as the beeper. With it, the byte can look like XON.
    settings = 0x10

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
        if command == "STATUS?":
            is_limited = self.output and self.voltage_setpoint / LOAD_OHM > self.current_limit
            return bytes([self.settings | self.output << OUTPUT_BIT | (not is_limited)])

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
        "output": 1,
        "constant_voltage": True,
    },
    setpoints=(
        Setpoint("voltage_setpoint", 12.5, "voltage_setpoint"),
        Setpoint("current_limit", 2, "current_limit"),
        Setpoint("output", 1, "output"),
    ),
    safe={"output": 0, "voltage_setpoint": 0},
    after_power_cut={"output": 0},
    ramped="voltage_setpoint",
)


@SUBJECT.check()
def constant_current(device: Device, model: Korad) -> None:
    device.set_all()
    device.set("current_limit", 0.5)
    device.expect_readings(voltage=5, current=0.5, voltage_setpoint=12.5, constant_voltage=False)


@SUBJECT.check()
def any_status_byte(device: Device, model: Korad) -> None:
    """These give a control character, the start of a binary block, and a byte beyond ASCII."""
    for settings in (0x00, 0x0C, 0x22, 0xB0):
        model.settings = settings
        device.set("output", 1)
        device.set("output", 0)


@SUBJECT.check()
def protection(device: Device, model: Korad) -> None:
    device.set_all()
    model.output = 0
    device.expect_priorities({"system/setpoint-lost": "medium"})


@SUBJECT.check()
def switched_on_during_trip(device: Device, model: Korad) -> None:
    device.set_all()
    device.trip()
    device.expect_readings(output=0, voltage_setpoint=0)

    model.output, model.voltage_setpoint = 1, 5
    device.expect_state(output=0, voltage_setpoint=0)


class Simulated(Simulator):
    profile = "korad-ka3005p"


@SUBJECT.check(Simulated)
def simulator(device: Device, model: Simulated) -> None:
    """Users can practise with `labkeeper sim`."""
    device.set("output", 1)
    device.set("output", 0)

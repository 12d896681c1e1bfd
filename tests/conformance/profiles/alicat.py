"""An Alicat MC mass flow controller for 500 sccm."""

from .bench import Device
from .emulator import Simulator
from .model import approach
from .protocols import LineModel
from .subject import Setpoint, Subject

FULL_SCALE = 500


class Alicat(LineModel):
    request_end = response_end = b"\r"
    unit = "12 SCCM"
    # In sccm per second. The controller has no ramp unless it was configured.
    rate = float("inf")
    # With an analog source, the controller answers a setpoint and does not use it.
    has_analog_source = False
    codes = ""
    # The flow through a valve that does not close.
    leak = 0.0

    def __init__(self) -> None:
        super().__init__()
        # The full scale and the unit of the pressure, the temperature and the flow.
        self.scales = {
            "2": "+160.00 10 PSIA",
            "3": "+060.00 2 `C",
            "5": "+500.00 12 SCCM",
        }

    def power_on(self) -> None:
        self.setpoint = self.working_setpoint = self.flow = 0.0
        self.is_held = False

    def advance(self, seconds: float) -> None:
        self.working_setpoint = approach(self.working_setpoint, self.setpoint, self.rate * seconds)
        if not self.is_held:
            self.flow = max(self.working_setpoint, self.leak)

    def answer(self, line: str) -> str | None:
        match line.split():
            case ["AVE"]:
                return "A   10v20.0-R24 Jan  9 2025,15:04:07"
            case ["ALS", *values]:
                if values and not self.has_analog_source:
                    self.store(setpoint=min(max(float(values[0]), 0), FULL_SCALE))
                return f"A {self.working_setpoint:+07.2f} {self.setpoint:+07.2f} {self.unit}"
            case ["AFPF", statistic] if statistic in self.scales:
                return f"A {self.scales[statistic]}"
            case ["AHC"]:
                self.store(is_held=True, flow=0.0)
            case ["AC"]:
                self.store(is_held=False)
            case ["A"]:
                pass
            case _:
                return "?"

        # The sensor's offset tells the flow from the setpoint.
        numbers = (
            14.62,
            21.89,
            self.flow * 0.9,
            self.flow + 0.25,
            self.working_setpoint,
        )
        frame = " ".join(f"{number:+07.2f}" for number in numbers)
        return f"A {frame}     N2{self.codes}{' HLD' if self.is_held else ''}"


SUBJECT = Subject(
    "alicat-mc",
    Alicat,
    readings={
        "flow": 80.25,
        "pressure": 14.62,
        "temperature": 21.89,
        "setpoint": 80,
        "working_setpoint": 80,
        "setpoint_readback": 80,
        "setpoint_unit": "SCCM",
        "flow_unit": "SCCM",
        "pressure_unit": "PSIA",
        "temperature_unit": 2,
        "gas": "N2",
        "status": "",
        "flow_number": 80.25,
        "converter_fault": False,
        "overpressure": False,
        "exhaust": False,
        "over_range": False,
    },
    setpoints=(Setpoint("setpoint", 80, "setpoint"),),
    safe={"flow": 0},
    after_power_cut={"setpoint": 0},
    ramped="setpoint",
    for_ramp={"tags": {"setpoint": {"ramp_interval": "1s"}}},
)


@SUBJECT.check()
def fewer_digits(device: Device, model: Alicat) -> None:
    """A setpoint keeps more digits than the response shows."""
    device.set("setpoint", 0.376)
    assert model.setpoint == 0.376
    device.await_polls()
    assert not device.status("setpoint")["setpoint"].get("lost")


@SUBJECT.check()
def own_ramp(device: Device, model: Alicat) -> None:
    """A setpoint is verified when the controller's ramp has reached it."""
    model.rate = 0.1
    command = device.send("setpoint", 100)
    device.expect_state(setpoint=100)
    device.await_polls(2)
    assert command.refresh().is_open, command

    model.skip(1000)
    command.expect("verified")


@SUBJECT.check()
def status_codes(device: Device, model: Alicat) -> None:
    """A code for over range affects only its own tag, and no code shifts a field."""
    device.set("setpoint", 80)
    model.codes = " MOV LCK"
    device.expect_quality("flow", "bad_over_range")
    device.expect_readings(pressure=14.62, working_setpoint=80, gas="N2", status="MOV LCK")

    model.codes = " POV TOV"
    device.expect_quality("pressure", "bad_over_range")
    device.expect_quality("temperature", "bad_over_range")
    device.expect_readings(flow=80.25)
    device.expect_priorities({"over_range/active": "medium"})


@SUBJECT.check()
def faults(device: Device, model: Alicat) -> None:
    """The flow is true while the pressure is limited, but not after an internal fault."""
    device.set("setpoint", 80)
    model.codes = " OPL EXH"
    device.expect_priorities({"overpressure/active": "high", "exhaust/active": "medium"})
    device.expect_readings(flow=80.25)

    model.codes = " ADC"
    device.expect_priorities({"converter_fault/active": "high"})
    device.expect_unmet("flow", "restart")


@SUBJECT.check()
def memory(device: Device, model: Alicat) -> None:
    """Labkeeper's ramp takes one write for these 8 s, and not one for each poll."""
    device.expect_readings(working_setpoint=0)
    device.send("setpoint", 8, rampPerS=1).expect("verified")
    assert model.written("setpoint") == [8]


@SUBJECT.check(keys={"tags": {"setpoint": {"verify": {"timeout": "3s"}}}})
def stuck_valve(device: Device, model: Alicat) -> None:
    """A setpoint of 0 is safe only when the flow has stopped."""
    device.set("setpoint", 80)
    model.leak = 30
    device.trip()
    device.expect_alarm("system/not-safe")

    model.leak = 0
    device.expect_alarm("system/not-safe", active=False)


@SUBJECT.check()
def zero_offset(device: Device, model: Alicat) -> None:
    """A ramp starts at 0, although the flow does not confirm that value."""
    model.leak = 2
    device.expect_quality("setpoint_readback", "bad_no_value")
    device.send("setpoint", 8, rampPerS=4).expect("verified")


@SUBJECT.check()
def other_unit(device: Device, model: Alicat) -> None:
    """A controller in SLPM does not get a setpoint that is meant in sccm."""
    model.unit = "7 SLPM"
    device.expect_unmet("setpoint", "in SCCM")
    device.send("setpoint", 5).expect("failed")
    assert model.writes == []


@SUBJECT.check()
def units_of_readings(device: Device, model: Alicat) -> None:
    """No reading is good in another unit, or if its unit is unknown."""
    factory = dict(model.scales)
    for tag, scales in (
        ("pressure", factory | {"2": "+011.03 6 barA"}),
        ("temperature", factory | {"3": "+140.00 3 `F"}),
        ("flow", factory | {"5": "+000.50 7 SLPM"}),
        ("pressure", {}),
    ):
        device.expect_quality(tag, "good")
        model.scales = scales
        device.expect_quality(tag, "bad_no_value")
        model.scales = factory


@SUBJECT.check()
def analog_source(device: Device, model: Alicat) -> None:
    model.has_analog_source = True
    device.send("setpoint", 5).expect("verify_failed")


@SUBJECT.check()
def held_valve(device: Device, model: Alicat) -> None:
    """A setpoint of 0 does not count as safe while the valve is held open."""
    device.set("setpoint", 80)
    model.is_held = True
    device.trip()
    device.expect_alarm("system/not-safe")
    assert model.flow == 80

    device.send("release_valve").expect("written")
    device.expect_state(flow=0)
    device.expect_alarm("system/not-safe", active=False)


@SUBJECT.check(protects=("close_valve", "release_valve"))
def closed_valve(device: Device, model: Alicat) -> None:
    """The safe action closes the valve, although the controller ignores setpoints."""
    device.set("setpoint", 80)
    model.has_analog_source = True
    device.trip()
    device.expect_state(flow=0)
    device.send("release_valve").expect("rejected")


class Simulated(Simulator):
    profile = "alicat-mc"


@SUBJECT.check(Simulated)
def simulator(device: Device, model: Simulated) -> None:
    """Users can practise with `labkeeper sim`."""
    device.set("setpoint", 80)

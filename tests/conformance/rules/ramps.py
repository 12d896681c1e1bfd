"""A ramp keeps its rate, and follows the instrument."""

import time
from itertools import pairwise

from rig.device import Device
from rig.drivers import Lacks
from rig.instrument import Fault
from rig.waiting import expect

from .check import ONE_NODE, Steps, check

# In units per second. The safe rate is the slower one, so that using `ramp` for it fails.
RATE = 20
SAFE_RATE = 10
INTERVAL_S = 0.2
# A trip takes a first step of this length at once.
FIRST_STEP_S = 0.1
# The heater's tolerance, and the rounding of a 32-bit float.
TOLERANCE = 0.02
# The safe value 0 is outside them.
LIMITS = {"min": 10, "max": 30}


def _add_ramp(device: Device, tag: str, **keys: object) -> None:
    ramp = {"ramp": RATE, "safe_ramp": SAFE_RATE, "ramp_interval": f"{INTERVAL_S * 1000:.0f}ms"}
    device.keys["tags"][tag] |= ramp | keys


def _start_at(device: Device, position: float) -> None:
    device.expect_ready()
    device.instrument.set(heater=position, power=position)
    device.expect_reading("heater", position)
    device.expect_reading("power", position)


def _expect_ramp(device: Device, began: float, *, start: float, end: float, rate: float) -> None:
    """Checks the heater's writes. A busy host can only delay them, which breaks no bound."""
    device.expect_state(power=end)

    writes = [
        write for write in device.instrument.writes if write.name == "heater" and write.time > began
    ]
    for write in writes:
        elapsed_s = write.time - began + FIRST_STEP_S
        assert abs(write.value - start) <= rate * elapsed_s + TOLERANCE, (began, writes)

    positions = [start, *(write.value for write in writes)]
    assert positions == sorted(positions, reverse=end < start), positions

    # A late step may make up for one that was missed.
    step_max = 2 * rate * INTERVAL_S + TOLERANCE
    assert all(abs(after - before) <= step_max for before, after in pairwise(positions)), positions


@check(ONE_NODE)
def rates(device: Device) -> Steps:
    """A setpoint keeps `ramp`, and a trip keeps `safe_ramp`, also outside the limits"""
    _add_ramp(device, "heater", limits=LIMITS)
    yield device.site.apply
    _start_at(device, 0)

    command = device.send("heater", 25)
    command.expect("verified")
    _expect_ramp(device, command.sent, start=0, end=25, rate=RATE)

    began = time.time()
    device.trip()
    _expect_ramp(device, began, start=25, end=0, rate=SAFE_RATE)


@check(ONE_NODE)
def tripped_permit(device: Device) -> Steps:
    """A tripped permit allows only the ramp to the safe value"""
    _add_ramp(device, "heater", limits=LIMITS)
    device.site.draft["interlocks"][device.door]["stage"] = "permit"
    yield device.site.apply
    _start_at(device, 35)

    device.trip()
    device.send("heater", 20).expect("rejected")

    command = device.send("heater", 0)
    command.expect("verified")
    _expect_ramp(device, command.sent, start=35, end=0, rate=SAFE_RATE)


@check(ONE_NODE)
def reset_output(device: Device) -> Steps:
    """A ramp pauses with an alarm, and does not overwrite a value that the instrument has reset"""
    _add_ramp(device, "heater")
    yield device.site.apply
    _start_at(device, 100)

    command = device.send("heater", 10_000)
    device.expect_write("heater", command.sent, count=2)
    with device.instrument.lock:
        device.instrument.inject(heater=Fault.RESETS)
        began = time.time()

    expect(
        "the ramp is paused",
        lambda: device.status("heater").get("ramp", {}),
        lambda ramp: ramp.get("state", "").lower().endswith("held"),
    )
    device.site.expect_alarm("system/outage/site")
    device.await_polls(1)
    assert len(device.instrument.written("heater", began)) == 1


@check(ONE_NODE, unless=Lacks.CODE)
def driver_code(device: Device) -> Steps:
    """The ramp of a trip interrupts a blocking action, and its steps pass through a long setter"""
    _add_ramp(device, "heater")
    _add_ramp(device, "creep", safe=100)
    # A stop would interrupt the action, whatever the ramp does.
    interlocks = device.site.draft["interlocks"]
    interlocks[device.door]["tags"] = [device.path("heater")]
    interlocks[f"creep-{device.name}"] = interlocks[device.door] | {
        "require": f"plant/plc/{device.door} < 2",
        "tags": [device.path("creep")],
    }
    yield device.site.apply
    _start_at(device, 0)

    device.instrument.set(sensor=0)
    device.send("block")
    device.expect_state(power=44)
    began = time.time()
    device.trip()
    _expect_ramp(device, began, start=44, end=0, rate=SAFE_RATE)

    device.plc.set(**{device.door: 2})
    device.expect_write("creep", began, count=4)
    assert max(device.instrument.written("creep", began)) < 100

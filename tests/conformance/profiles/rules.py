"""The rules of the conformance suite whose result depends on a profile's keys.

Moves, stops and bounds differ too much between instruments, so their modules check them.

Few sources give power-on values, and many instruments let their user choose them. The rules
therefore try both extremes: an instrument that starts with its defaults, and one that keeps every
value.
"""

from itertools import pairwise

from rig.waiting import expect

from .bench import Device
from .model import Model, Write
from .subject import Case, Subject

# A ramp takes this long, so that it has several steps.
RAMP_S = 4


def verified(device: Device, model: Model) -> None:
    """A verified setpoint has arrived, and every good value is correct."""
    device.set_all()
    device.expect_readings(**device.subject.readings)
    assert device.alarms() == []


def ignored_write(device: Device, model: Model) -> None:
    """A setpoint fails if the instrument acknowledges and ignores it."""
    model.ignores_writes = True
    commands = [device.send(tag, value) for tag, value, _ in device.subject.setpoints]

    for command in commands:
        command.expect("verify_failed")


def trip(device: Device, model: Model) -> None:
    """The safe values arrive, and other values are refused."""
    device.set_all()
    device.trip()
    device.expect_state(**device.subject.safe)

    for tag, value, _ in device.subject.setpoints:
        if tag in device.protected_tags():
            device.send(tag, value).expect("rejected")

    device.await_polls(4)
    device.expect_alarm("system/not-safe", active=False)
    device.expect_state(**device.subject.safe)


def offline_trip(device: Device, model: Model) -> None:
    """An offline instrument raises a high alarm, and gets the safe values when it returns."""
    device.set_all()
    model.disconnect()
    device.trip()
    assert device.expect_alarm("system/not-safe")["priority"] == "high"

    model.reconnect()
    device.expect_state(**device.subject.safe)
    device.expect_alarm("system/not-safe", active=False)


def late_response(device: Device, model: Model) -> None:
    """A silent instrument has no good values, and its late response shifts none of them."""
    readings = device.subject.readings
    device.set_all()
    device.expect_readings(**readings)

    model.responds.clear()
    device.expect_quality(next(iter(readings)), "bad")
    model.responds.set()
    device.expect_readings(**readings)


def power_cut(device: Device, model: Model) -> None:
    """The power-on values are shown as lost setpoints, and nothing switches an output on again."""
    device.set_all()
    with model.lock:
        model.cycle_power()
        model.writes.clear()

    device.expect_readings(**device.subject.after_power_cut)
    for tag in device.subject.after_power_cut:
        device.expect_lost(tag)

    device.await_polls()
    assert _setpoint_writes(device, model) == []


def _setpoint_writes(device: Device, model: Model) -> list[Write]:
    attributes = {setpoint.attribute for setpoint in device.subject.setpoints}
    return [write for write in model.writes if write.name in attributes]


def power_cut_with_memory(device: Device, model: Model) -> None:
    """An instrument that returns with all of its values gets no write, and shows them again."""
    readings = device.subject.readings
    device.set_all()
    device.await_polls()
    model.disconnect()
    device.expect_quality(next(iter(readings)), "bad")

    model.writes.clear()
    model.reconnect()
    device.expect_readings(**readings)
    device.await_polls()
    assert _setpoint_writes(device, model) == []


def power_on_during_trip(device: Device, model: Model) -> None:
    """The safe values arrive again, whether the instrument starts with its outputs off or on."""
    device.set_all()
    running = {name: getattr(model, name) for _, _, name in device.subject.setpoints}

    device.trip()
    device.expect_state(**device.subject.safe)

    for stored in ({}, running):
        model.disconnect()
        device.expect_quality(next(iter(device.subject.readings)), "bad")
        with model.lock:
            model.power_on()
            vars(model).update(stored)
            model.reconnect()

        device.await_polls()
        device.expect_state(**device.subject.safe)


def ramp(device: Device, model: Model) -> None:
    """A ramp keeps its rate, and ends at its target."""
    tag = device.subject.ramped
    [(_, target, attribute)] = [entry for entry in device.subject.setpoints if entry.tag == tag]
    start = getattr(model, attribute)
    rate = abs(target - start) / RAMP_S

    expect(f"{tag} is good", lambda: device.reading(tag).quality == "good")
    command = device.send(tag, target, rampPerS=rate)
    command.expect("verified")
    device.expect_state(**{attribute: target})

    # The first step is sent at once, and each is rounded to the instrument's digits.
    steps = [write for write in model.writes if write.name == attribute]
    for step in steps:
        assert abs(step.value - start) <= rate * (step.time - command.sent + 1), steps

    distances = [abs(target - step.value) for step in steps]
    assert len(steps) >= 2 and all(near <= far for far, near in pairwise(distances)), steps


def cases(subject: Subject) -> list[Case]:
    """Returns the rules that apply to a profile."""
    if not issubclass(subject.model, Model):
        # An emulator has no fault switches, so its module has checks of its own.
        return []

    applies = {
        verified: True,
        late_response: True,
        ignored_write: subject.setpoints,
        trip: subject.safe,
        offline_trip: subject.safe,
        power_cut: subject.after_power_cut,
        power_cut_with_memory: subject.setpoints,
        power_on_during_trip: subject.safe,
        ramp: subject.ramped,
    }
    return [
        Case(subject, rule, subject.model, subject.for_ramp if rule is ramp else {})
        for rule, reason in applies.items()
        if reason
    ]

"""A good value is live and correct."""

from rig.device import Device, new_value
from rig.drivers import Lacks
from rig.instrument import VARIABLES, Fault
from rig.waiting import expect

import labkeeper

from .check import ONE_NODE, ONE_OWNER, SEPARATE_OWNERS, Steps, check


@check(ONE_NODE)
def unreadable_tag(device: Device) -> None:
    """An unreadable tag is bad, and the other tags are still read and written"""
    device.instrument.inject(sensor=Fault.UNREADABLE)
    device.expect_not_good("sensor")
    device.await_polls(2)
    device.expect_good(but="sensor")
    device.set("trim")


@check(ONE_NODE, unless=Lacks.DISABLED)
def disabled_source(device: Device) -> None:
    """A source that reports itself as disabled is not good"""
    device.instrument.inject(position=Fault.DISABLED)
    device.expect_not_good("position")


@check(ONE_NODE)
def late_response(device: Device) -> None:
    """A late response gives no tag the value of another"""
    with labkeeper.connect(device.site.entry.grpc, timeout=60) as lab:
        seen: list[labkeeper.Reading] = []
        subscription = lab.on([device.path(name) for name in VARIABLES], seen.append, hz=50)
        device.instrument.set(
            **{name: new_value() for name in ("heater", "power", "target", "position")}
        )
        state = dict(device.instrument.values)
        allowed = {(device.path(name), value) for name, value in state.items()}
        expect(
            "the subscription has every value",
            lambda: {(reading.tag, reading.value) for reading in seen},
            allowed.issubset,
        )
        seen.clear()
        device.port.holds_responses = True
        expect(
            "a request has timed out",
            lambda: device.reading("sensor"),
            lambda reading: reading.quality.startswith("bad"),
        )
        device.port.holds_responses = False
        device.await_polls()
        last = device.path("counter"), device.instrument.values["counter"]
        expect(
            "the subscription has the last poll",
            lambda: any((reading.tag, reading.value) == last for reading in seen),
        )
        subscription.cancel()
    allowed |= {(device.path("counter"), state["counter"] + step) for step in (1, 2, 3)}
    assert not [
        reading
        for reading in seen
        if reading.is_good and (reading.tag, reading.value) not in allowed
    ]


@check(SEPARATE_OWNERS)
def max_age(device: Device) -> Steps:
    """A value that stops changing is stale after the tag's `max_age`"""
    device.keys["tags"]["position"]["max_age"] = "2s"
    yield device.site.apply
    expect(
        "the tag is stale",
        lambda: device.reading("position"),
        lambda reading: reading.quality == "uncertain_stale",
    )
    device.expect_good(but="position")

    def is_good_after_change() -> bool:
        device.instrument.set(position=new_value())
        return device.reading("position").is_good

    expect("a changing value is good", is_good_after_change)


@check(ONE_OWNER)
def alive(device: Device) -> None:
    """A device's values are not good while its `alive` tag says so. It still gets safe values"""
    device.set("heater")
    device.instrument.set(running=0)
    device.expect_not_good("sensor")
    device.trip()
    device.expect_state(power=0)

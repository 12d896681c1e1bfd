"""A tripped interlock makes the output safe."""

import time

from rig.device import Device, new_value
from rig.drivers import Lacks
from rig.instrument import Fault
from rig.waiting import expect

from .check import CLUSTERS, EVERYWHERE, ONE_NODE, ONE_OWNER, Steps, check


@check(*EVERYWHERE)
def trip(device: Device) -> None:
    """The safe value arrives, and other values are refused"""
    device.set("heater")
    device.trip()
    device.expect_state(power=0)
    device.send("heater", value := new_value()).expect("rejected")
    assert value not in device.instrument.written("heater")


@check(ONE_NODE)
def safe_action(device: Device) -> Steps:
    """An action that is declared as safe is sent once"""
    device.keys["tags"]["pulse"]["action"] = {"safe": True}
    device.site.draft["interlocks"][device.door]["tags"].append(device.path("pulse"))
    yield device.site.apply
    device.expect_ready()

    began = time.time()
    device.trip()
    device.expect_write("pulse", began)
    device.await_polls()
    assert device.instrument.written("pulse", began) == [1]


@check(ONE_NODE)
def unreadable_output(device: Device) -> None:
    """It arrives although the output and its readback are bad"""
    device.set("heater")
    device.instrument.inject(heater=Fault.UNREADABLE, power=Fault.UNREADABLE)
    device.expect_not_good("heater")
    device.trip()
    device.expect_state(power=0)


@check(ONE_NODE)
def readback_decides(device: Device) -> None:
    """While only the readback is not safe, the write is repeated and a high alarm is active"""
    alarm = f"system/not-safe/{device.name}"
    device.site.expect_alarm(alarm, active=False)
    device.instrument.inject(heater=Fault.IGNORES)
    device.instrument.set(heater=0, power=70)
    device.expect_reading("power", 70)
    began = time.time()
    device.trip()
    device.expect_write("heater", began, count=2)
    assert device.site.expect_alarm(alarm)["priority"] == "high"
    device.instrument.set(power=0)
    device.site.expect_alarm(alarm, active=False)


@check(ONE_NODE)
def offline_device(device: Device) -> None:
    """An offline device raises that alarm, and gets the safe value when it returns"""
    alarm = f"system/not-safe/{device.name}"
    device.site.expect_alarm(alarm, active=False)
    device.set("heater")
    device.port.is_offline = True
    device.trip()
    device.site.expect_alarm(alarm)
    device.port.is_offline = False
    device.expect_state(power=0)
    device.site.expect_alarm(alarm, active=False)


@check(ONE_NODE)
def queued_commands(device: Device) -> None:
    """It overtakes queued commands, and a queued unsafe value is not sent"""
    device.set("heater")
    held = len(device.instrument.writes)
    device.port.holds_responses = True
    queued = [device.send("pulse") for _ in range(4)] + [device.send("heater", new_value())]
    device.trip()
    released = len(device.instrument.writes)
    device.port.holds_responses = False
    device.expect_state(power=0)
    for command in queued:
        command.outcome()
    writes = [(write.name, write.value) for write in device.instrument.writes]
    # Only the first safe value counts. It can precede the release, and is repeated if its response
    # is late.
    assert writes[released : writes.index(("heater", 0), held)].count(("pulse", 1)) <= 1, writes[
        held:
    ]
    assert ("heater", queued[-1].value) not in writes[released:], writes[held:]


@check(ONE_NODE, unless=Lacks.CODE)
def blocking_action(device: Device) -> None:
    """It interrupts an action that blocks the driver"""
    device.instrument.set(sensor=0)
    device.send("block")
    device.expect_state(power=44)
    device.trip()
    device.expect_state(power=0)


@check(ONE_NODE, unless=Lacks.CODE, ends_site=True)
def crashing_driver(device: Device) -> None:
    """It arrives although the driver crashes at each poll"""
    device.set("heater")
    device.instrument.inject(sensor=Fault.CRASHES_DRIVER)
    device.expect_not_good("sensor")
    device.trip()
    device.expect_state(power=0)


@check(ONE_NODE)
def quarantined_by_user(device: Device) -> None:
    """It arrives although a user has quarantined the driver"""
    device.set("heater")
    bus = device.bus_task()
    device.site.must("tree", "quarantine", bus)
    expect(
        "the driver is quarantined",
        lambda: device.reading("sensor"),
        lambda seen: seen.quality == "bad_quarantined",
    )
    device.trip()
    device.expect_state(power=0)
    device.site.must("tree", "release", bus)


# This quarantine takes more than a minute of restarts.
@check(full=(ONE_NODE,), unless=Lacks.CODE)
def quarantined_driver(device: Device) -> Steps:
    """It arrives although the driver is quarantined after its crashes"""
    # PyVISA starts slowly. Beside the restarts of the other drivers, it may not crash often enough
    # for a quarantine.
    if device.driver.link == "visa":
        yield lambda: None
    device.set("heater")
    device.instrument.inject(sensor=Fault.CRASHES_DRIVER)
    expect(
        "the driver is quarantined",
        lambda: device.reading("sensor"),
        lambda seen: seen.quality == "bad_quarantined",
        extra_s=120,
    )
    device.trip()
    device.expect_state(power=0)
    device.instrument.reset()
    if device.driver.link != "visa":
        yield lambda: None
    # An edit ends the quarantine.
    device.keys["poll"] = "400ms"
    yield device.site.apply


@check(ONE_OWNER, full=CLUSTERS, ends_site=True)
def lost_lease(device: Device) -> Steps:
    """With `on_lease_loss = "safe"`, an isolated owner writes it. The write is audited and raises
    an alarm
    """
    site = device.site
    device.keys["on_lease_loss"] = "safe"
    yield site.apply
    device.expect_ready()
    device.set("heater")
    yield lambda: site.nodes["lab-a"].machine.pull("lan")
    audit = (
        f"audit?targets={device.name}/{device.name}&actions=lease-loss&since="
        f"{int(time.time() * 1000)}"
    )
    device.expect_state(power=0)
    yield site.plant.repair
    site.expect_alarm(f"system/lease-loss/{device.name}")
    expect(
        "the write is audited",
        lambda: site.view(audit),
        lambda response: "heater" in str(response.get("entries")),
    )

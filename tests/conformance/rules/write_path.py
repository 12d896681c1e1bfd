"""Every write passes the same guard."""

import time

from rig.device import Device, new_value
from rig.drivers import Lacks
from rig.site import LEASE_S
from rig.waiting import TIMEOUT_S, expect

from .check import CLUSTERS, ONE_NODE, ONE_OWNER, SEPARATE_OWNERS, Steps, check


@check(ONE_NODE)
def deadline(device: Device) -> None:
    """A command is not sent after its deadline"""
    device.port.is_offline = True
    device.expect_not_good("trim")
    command = device.send("trim", new_value(), deadline_s=1)
    expect("the deadline has passed", time.time, lambda now: now > command.sent + 1.5)
    device.port.is_offline = False
    device.await_polls()
    assert command.outcome() != "verified"
    assert command.value not in device.instrument.written("trim")


@check(SEPARATE_OWNERS, full=CLUSTERS, ends_site=True)
def lease(device: Device) -> Steps:
    """Ramps, long actions and long setters stop writing when the lease ends"""
    site, began = device.site, time.time()
    if Lacks.CODE in device.driver.lacks:
        device.send("heater", 1e6, rampPerS=5)
    else:
        # The setter starts first, because commands wait behind an action.
        device.expect_write("creep", device.send("creep", new_value()).sent, count=2)
        device.send("bake")
    device.expect_write("heater", began, count=2)
    # Without a quorum, no other node can continue the ramp.
    yield lambda: [site.nodes[name].machine.pull("lan") for name in ("lab-a", "lab-b")]
    # The instrument logs a write a little after it was sent.
    end = time.time() + LEASE_S + TIMEOUT_S
    expect("the lease has ended", time.time, lambda now: now > end + 1)
    late = device.instrument.written("heater", end) + device.instrument.written("creep", end)
    yield site.plant.repair
    device.await_polls(1)
    assert not late


@check(ONE_OWNER, full=CLUSTERS, ends_site=True)
def hold(device: Device) -> Steps:
    """A tag that a takeover holds is not written until it is confirmed, not even by `@on`"""
    site = device.site
    device.keys["tags"]["heater"]["takeover"] = "hold"
    yield site.apply
    device.expect_ready()
    device.set("heater")
    site.draft["segments"][device.name]["home"] = "lab-b"
    yield site.apply
    expect(
        "the tag is held",
        lambda: device.status("heater"),
        lambda status: status.get("hold") and status.get("owner") == "lab-b",
    )
    device.expect_ready()
    command = device.send("heater", new_value(), deadline_s=1)
    yield lambda: device.plc.set(demand=new_value())
    device.await_polls(4)
    command.outcome()
    written = device.instrument.written("heater", command.sent)
    yield site.plant.repair
    site.must("cluster", "confirm", device.path("heater"))
    assert not written
    device.send("heater", value := new_value()).outcome()
    assert value in device.instrument.written("heater")


@check(SEPARATE_OWNERS, unless=Lacks.CODE)
def event_method(device: Device) -> Steps:
    """An `@on` method cannot override an interlock"""
    yield lambda: device.plc.set(demand=new_value())
    device.expect_state(power=device.plc.values["demand"])
    device.trip()
    device.expect_state(power=0)
    safe_since = time.time()
    for _ in range(2):
        yield lambda: device.plc.set(demand=new_value())
        device.await_polls(2)
    assert not any(device.instrument.written("heater", safe_since))


@check(ONE_NODE, unless=Lacks.CODE)
def long_action(device: Device) -> None:
    """A long action cannot override an interlock"""
    action = device.send("bake")
    device.expect_state(power=33)
    device.trip()
    device.expect_state(power=0)
    safe_since = time.time()
    device.await_polls()
    action.cancel()
    action.outcome()
    assert not any(device.instrument.written("heater", safe_since))

"""An edit disturbs only the devices that it changes."""

import time

from rig.configuration import spare_device
from rig.device import Device
from rig.drivers import Lacks
from rig.instrument import VARIABLES
from rig.site import Site
from rig.waiting import TIMEOUT_S, expect

from .check import ONE_OWNER, SEPARATE_OWNERS, Steps, check


def _interrupted(site: Site) -> list[str]:
    return [entry["device"] for entry in site.plan().get("interruptions", ())]


@check(SEPARATE_OWNERS)
def other_device(device: Device) -> Steps:
    """A device keeps its connection and its move when another device joins its segment"""
    site, move = device.site, device.start_move()
    connection = device.port.current()
    site.draft["devices"][f"spare-{device.name}"] = spare_device(site.plant, device.name)
    assert device.name not in (yield lambda: _interrupted(site))
    yield site.apply
    device.expect_reading(f"{device.name}/spare-{device.name}/sensor", VARIABLES["sensor"])
    device.instrument.end_move()
    move.expect("verified")
    assert not connection.end, connection
    assert device.instrument.written("target", move.sent) == [move.value]


@check(ONE_OWNER, unless=Lacks.SHARING)
def shared_connection(device: Device) -> Steps:
    """A device keeps its connection and its move when another device joins and leaves that
    connection
    """
    site, move, connection = device.site, device.start_move(), device.port.current()
    # This name comes first, so the device's index on its bus changes.
    twin = f"a-{device.name}"
    keys = {key: value for key, value in device.keys.items() if key != "alive"}
    site.draft["devices"][twin] = keys | {"tags": {"sensor": device.keys["tags"]["sensor"]}}
    yield site.apply
    device.expect_reading(f"{device.name}/{twin}/sensor", VARIABLES["sensor"])
    device.set("trim")
    del site.draft["devices"][twin]
    yield site.apply
    device.set("trim")
    device.instrument.end_move()
    move.expect("verified")
    assert not connection.end, connection
    assert device.instrument.written("target", move.sent) == [move.value]


@check(SEPARATE_OWNERS, ends_site=True)
def changed_device(device: Device) -> Steps:
    """`site plan` names a device that gets another address, and its connection is closed in
    order
    """
    device.set("trim")
    connection, began = device.port.current(), time.time()
    # Nothing listens at the new address.
    unused = f"{device.port.address.partition(':')[0]}:{device.port.number + 200}"
    device.keys.update(
        {"link": f"tcp://{unused}", "settings": {}} if device.driver.link else {"address": unused}
    )
    assert device.name in (yield lambda: _interrupted(device.site))
    yield device.site.apply
    expect("the connection has ended", lambda: connection.end)
    if device.driver.link:
        device.expect_write("local", began)
    else:
        assert connection.end == "closed"


@check(ONE_OWNER, unless=Lacks.CODE)
def running_action(device: Device) -> Steps:
    """A long action survives an edit of another device. An edit of its own device runs its cleanup,
    and then `close`
    """
    site, action = device.site, device.send("bake")
    device.expect_write("heater", action.sent)
    site.draft["devices"][f"spare-{device.name}"] = spare_device(site.plant, device.name)
    yield site.apply
    device.expect_reading(f"{device.name}/spare-{device.name}/sensor", VARIABLES["sensor"])
    device.expect_write("heater", time.time())
    assert action.refresh().is_open, action
    device.keys["timeout"] = f"{TIMEOUT_S + 1}s"
    yield site.apply
    device.expect_write("local", action.sent)
    assert [
        write.name
        for write in device.instrument.writes
        if write.time > action.sent and write.name != "heater"
    ] == ["cleanup", "local"]
    action.expect("cancelled", "unknown")

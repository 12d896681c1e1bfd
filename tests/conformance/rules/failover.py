"""A lost path to the devices moves the segment."""

import time

from rig.device import Device
from rig.drivers import Lacks

from .check import CLUSTERS, ONE_OWNER, SEPARATE_OWNERS, Steps, check


@check(SEPARATE_OWNERS, full=CLUSTERS, ends_site=True)
def pulled_cable(device: Device) -> Steps:
    """Another node takes control when the owner's field cable is pulled, before a neighbour's
    interlock trips
    """
    device.open_valve()
    began = time.time()
    yield lambda: device.site.nodes["lab-a"].machine.pull("field")
    device.await_polls(1)
    device.set("trim")
    # Only a timed run has the default `max_age`.
    device.await_polls(2)
    assert not device.plc.written(device.valve, began), "the neighbour's interlock has tripped"


@check(ONE_OWNER, full=CLUSTERS, unless=Lacks.ADDRESS)
def standbys_without_path(device: Device) -> Steps:
    """Standbys without a path raise `no-failover`, and do not disturb the owner. `drain` then
    fails, and control continues
    """
    site, alarm = device.site, f"system/no-failover/{device.name}"
    site.expect_alarm(alarm, active=False)
    device.set("trim")
    connection = device.port.current()
    yield lambda: [site.nodes[name].machine.pull("field") for name in ("lab-b", "lab-c")]
    site.expect_alarm(alarm)
    assert not connection.end, connection
    result = yield lambda: site.cli("cluster", "drain", "lab-a")
    assert result.returncode != 0, result.stdout
    device.await_polls(1)
    device.set("trim")
    yield site.restore
    site.expect_alarm(alarm, active=False)

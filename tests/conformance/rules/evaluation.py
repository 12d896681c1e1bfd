"""Every change is evaluated."""

from rig.configuration import SENSOR_LIMIT
from rig.device import Device, new_value
from rig.instrument import Fault
from rig.waiting import expect

from .check import EVERYWHERE, SEPARATE_OWNERS, Steps, check


def _expect_closed_valve(device: Device) -> None:
    expect("the PLC has closed the valve", lambda: device.plc.values[device.valve], lambda value: value == 0)


@check(*EVERYWHERE)
def other_segment(device: Device) -> None:
    """A change reaches the interlocks, alarms and computed tags of another segment"""
    alarm = f"plant/plc/{device.valve}/hot"
    device.open_valve()
    device.site.expect_alarm(alarm, active=False)
    device.instrument.set(sensor=(value := SENSOR_LIMIT + new_value()))
    _expect_closed_valve(device)
    device.site.expect_alarm(alarm)
    device.expect_reading(f"plant/twice/{device.name}", 2 * value)


@check(*EVERYWHERE)
def single_reading(device: Device) -> None:
    """A value in a single response or update trips such an interlock, and raises such an alarm"""
    site, alarm = device.site, f"plant/plc/{device.valve}/hot"
    device.open_valve()
    before = site.expect_alarm(alarm, active=False).get("occurrence")
    device.instrument.glitch("sensor", SENSOR_LIMIT + 1.0)
    _expect_closed_valve(device)
    expect("the alarm has been raised", lambda: site.alarm(alarm), lambda row: row.get("occurrence") != before)


@check(SEPARATE_OWNERS, full=(SEPARATE_OWNERS,))
def broken_link(device: Device) -> Steps:
    """Changes arrive although the link between the two owners is broken"""
    machines = device.site.plant.machines
    device.open_valve()
    yield lambda: machines["lab-a"].separate_from(machines["lab-b"])
    device.instrument.set(sensor=(value := SENSOR_LIMIT + new_value()))
    device.expect_reading(f"plant/twice/{device.name}", 2 * value)
    _expect_closed_valve(device)


@check(SEPARATE_OWNERS)
def bad_input(device: Device) -> Steps:
    """An alarm that cannot be evaluated is announced"""
    alarm = f"system/not-evaluated/{device.name}"
    device.keys["tags"]["sensor"]["alarms"] = [{"name": "hot", "type": "hi", "limit": SENSOR_LIMIT, "priority": "high"}]
    yield device.site.apply
    device.site.expect_alarm(alarm, active=False)
    device.instrument.inject(sensor=Fault.UNREADABLE)
    device.site.expect_alarm(alarm)
    device.instrument.reset()
    device.site.expect_alarm(alarm, active=False)

"""Every change is evaluated."""

from rig.configuration import SENSOR_LIMIT
from rig.device import Device, new_value
from rig.instrument import Fault
from rig.waiting import expect

from .check import EVERYWHERE, SEPARATE_OWNERS, Steps, check


def _expect_closed_valve(device: Device) -> None:
    expect(
        "the PLC has closed the valve",
        lambda: device.plc.values[device.valve],
        lambda value: value == 0,
    )


def _add_valve_alarm(device: Device, name: str) -> str:
    """Adds an alarm to the draft. An older one would have used up its rate limit during other
    checks.
    """
    alarm = {
        "name": name,
        "type": "expression",
        "expr": f"{device.path('sensor')} > {SENSOR_LIMIT}",
        "priority": "low",
    }
    device.site.draft["devices"]["plc"]["tags"][device.valve]["alarms"] = [alarm]
    return f"plant/plc/{device.valve}/{name}"


@check(*EVERYWHERE)
def other_segment(device: Device) -> Steps:
    """A change reaches the interlocks, alarms and computed tags of another segment"""
    alarm = _add_valve_alarm(device, "hot")
    yield device.site.apply
    device.open_valve()
    device.site.expect_alarm(alarm, active=False)
    device.instrument.set(sensor=(value := SENSOR_LIMIT + new_value()))
    _expect_closed_valve(device)
    device.site.expect_alarm(alarm)
    device.expect_reading(f"plant/twice/{device.name}", 2 * value)


@check(*EVERYWHERE)
def single_reading(device: Device) -> Steps:
    """A value in a single response or update trips such an interlock, and raises such an alarm"""
    site, alarm = device.site, _add_valve_alarm(device, "spike")
    yield site.apply
    device.open_valve()
    device.await_polls(2)
    before = site.expect_alarm(alarm, active=False).get("occurrence")
    device.instrument.glitch("sensor", SENSOR_LIMIT + 1.0)
    _expect_closed_valve(device)
    expect(
        "the alarm has been raised",
        lambda: site.alarm(alarm),
        lambda row: row.get("occurrence") != before,
    )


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
    device.keys["tags"]["sensor"]["alarms"] = [
        {"name": "hot", "type": "hi", "limit": SENSOR_LIMIT, "priority": "high"}
    ]
    yield device.site.apply
    device.site.expect_alarm(alarm, active=False)
    device.instrument.inject(sensor=Fault.UNREADABLE)
    device.site.expect_alarm(alarm)
    device.instrument.reset()
    device.site.expect_alarm(alarm, active=False)

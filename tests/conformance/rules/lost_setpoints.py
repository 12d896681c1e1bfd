"""A lost setpoint is shown."""

from rig.device import Device
from rig.instrument import SETPOINTS
from rig.waiting import expect

from .check import ONE_NODE, SEPARATE_OWNERS, Steps, check


def _lose_setpoint(device: Device) -> int:
    # The alarm covers all setpoints of the device, including those of earlier checks.
    values = {name: device.set(name) for name in SETPOINTS}
    device.site.expect_alarm(f"system/setpoint-lost/{device.name}", active=False)
    device.instrument.set(trim=7)
    expect(
        "the setpoint is shown as lost",
        lambda: device.status("trim"),
        lambda status: status.get("setpoint", {}).get("lost"),
    )
    return values["trim"]


@check(SEPARATE_OWNERS)
def front_panel(device: Device) -> None:
    """`get` and `why` show a change at the device, and a low alarm is active until the value
    returns
    """
    site, alarm, value = device.site, f"system/setpoint-lost/{device.name}", _lose_setpoint(device)
    shown = site.must("get", device.path("trim"))
    assert "lost" in shown and "verified" not in shown, shown
    assert "lost" in site.cli("why", device.path("trim")).stdout
    assert site.expect_alarm(alarm)["priority"] == "low"
    device.instrument.set(trim=value)
    site.expect_alarm(alarm, active=False)


@check(ONE_NODE)
def opt_out(device: Device) -> Steps:
    """`setpoint_alarm = false` ends the alarm"""
    _lose_setpoint(device)
    device.site.expect_alarm(alarm := f"system/setpoint-lost/{device.name}")
    device.keys["tags"]["trim"]["setpoint_alarm"] = False
    yield device.site.apply
    device.site.expect_alarm(alarm, active=False)

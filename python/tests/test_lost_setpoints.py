"""Setpoints that somebody changes at the device after they were verified."""

from contextlib import closing

import pytest
from conftest import LONG_LEASE, settled
from harness import Site, on_free_ports, until

from labkeeper import SetpointLoss

DEVICE = """
[devices.NAME]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "20s"
simulate = "bank"
tags.level = { register = "holding:0", type = "u16", access = "rw" }
tags.knob = { register = "holding:1", type = "u16", access = "rw", setpoint_alarm = false }
tags.target = { register = "holding:2", type = "u16", access = "w", verify = { readback = "actual", tolerance = 2, timeout = "4s" } }
tags.actual = { register = "input:2", type = "u16" }
"""  # noqa: E501
HEAD = '[site]\nname = "Lost"\nfailback = "off"\n[segments.hall]\n'
SITE = (
    HEAD
    + DEVICE.replace("NAME", "psu")
    + DEVICE.replace("NAME", "manual")
    + "setpoint_alarm = false\n"
)
REGISTERS = {"level": 0, "knob": 1, "target": 2}


@pytest.fixture
def hall(tmp_path):
    with (
        Site(tmp_path, on_free_ports(SITE), nodes=2, node_toml=LONG_LEASE) as site,
        settled(site) as site.lab,
    ):
        for device in ("psu", "manual"):
            for tag in REGISTERS:
                site.lab.set(f"hall/{device}/{tag}", 70, wait="verified")
        site.wait_for_sessions()
        yield site


def change_at_device(site, device, tag, value):
    site.write_register(device, REGISTERS[tag], value)


def active(lab):
    return [
        alarm
        for alarm in lab.alarms()
        if alarm.name.startswith("system/setpoint-lost/") and alarm.active
    ]


def test_every_client_shows_the_loss_together_with_the_other_value(hall):
    lab, tag = hall.lab, "hall/psu/level"
    with closing(lab.watch(tag)) as updates:
        readings = (reading for update in updates for reading in update.values())
        assert next(readings).setpoint.lost is None
        change_at_device(hall, "psu", "level", 5)
        assert next(
            reading for reading in readings if reading.value == 5
        ).setpoint.lost == SetpointLoss(5, "")
        # The command line may ask the other node.
        until(lambda: "70 (lost), device has 5" in hall.cli("get", tag), "`get` shows the loss")
        until(
            lambda: "the setpoint is lost, and the device has 5" in hall.cli("why", tag),
            "`why` shows the loss",
        )
        change_at_device(hall, "psu", "level", 70)
        assert next(reading for reading in readings if reading.value == 70).setpoint.lost is None

    change_at_device(hall, "psu", "target", 60)
    until(
        lambda: lab.read("hall/psu/target").setpoint.lost == SetpointLoss(60, ""),
        "the separate readback shows the loss",
    )


def test_one_alarm_survives_a_takeover_and_ignores_noise_and_tags_that_opt_out(hall):
    lab = hall.lab
    for change in [
        ("manual", "level", 5),
        ("psu", "knob", 5),
        ("psu", "target", 73),
        ("psu", "level", 5),
    ]:
        change_at_device(hall, *change)
    [alarm] = until(lambda: active(lab), "the alarm is raised")
    assert (alarm.name, alarm.priority) == ("system/setpoint-lost/psu", "low")
    assert "value of hall/psu/level;" in alarm.text
    assert lab.read("hall/psu/knob").setpoint.lost and lab.read("hall/manual/level").setpoint.lost

    hall.cli("cluster", "drain", hall.owner("hall").name, "--reason", "maintenance")
    [after] = until(
        lambda: [each for each in active(lab) if "takeover" in each.text],
        "the new owner has found the loss",
    )
    assert after.occurrence == alarm.occurrence

    lab.set("hall/psu/level", 5, wait="verified")
    until(lambda: not active(lab), "a new setpoint clears the alarm")


def test_failed_attempt_to_restore_the_value_keeps_the_alarm(hall):
    lab = hall.lab
    change_at_device(hall, "psu", "level", 5)
    until(lambda: active(lab), "the alarm is raised")
    hall.fault("psu", "clamp:5")
    with pytest.raises(AssertionError, match="verif"):
        hall.cli("set", "hall/psu/level", 70, "--wait", "verified")
    change_at_device(hall, "psu", "target", 5)
    [alarm] = until(
        lambda: [each for each in active(lab) if "hall/psu/target" in each.text],
        "the owner has checked again",
    )
    assert "hall/psu/level" in alarm.text


SLOW = 'access = "w", verify = { readback = "READBACK", tolerance = 2, timeout = "1h" }'
POSITION_SITE = f"""{HEAD}
[devices.rack]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "20s"
simulate = "bank"
[devices.rack.tags]
furnace = {{ register = "holding:0", type = "u16", {SLOW.replace("READBACK", "temperature")} }}
temperature = {{ register = "input:0", type = "u16" }}
magnet = {{ register = "holding:1", type = "u16", position = "field", {SLOW.replace("READBACK", "field")} }}
field = {{ register = "input:1", type = "u16" }}
supply = {{ register = "holding:2", type = "u16", access = "rw", position = "current" }}
current = {{ register = "input:3", type = "u16" }}
"""  # noqa: E501


def test_position_is_reported_within_seconds_and_a_temperature_is_not(tmp_path):
    with (
        Site(tmp_path, on_free_ports(POSITION_SITE), nodes=1, node_toml=LONG_LEASE) as site,
        settled(site) as lab,
    ):
        site.write_register("rack", 3, 70)
        for tag in ("furnace", "magnet", "supply"):
            lab.set(f"hall/rack/{tag}", 70, wait="verified")

        # The temperature leaves first, so it would be named first.
        for register in (0, 1, 3):
            site.write_register("rack", register, 0)
        [alarm] = until(
            lambda: [
                each for each in active(lab) if "magnet" in each.text and "supply" in each.text
            ],
            "both positions are reported",
        )
        assert alarm.priority == "medium"
        assert "furnace" not in alarm.text

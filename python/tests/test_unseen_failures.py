"""Failures and lost outputs that only an alarm can report."""

from pathlib import Path

import pytest
from conftest import LONG_LEASE, settled
from harness import Site, on_free_ports, until

from labkeeper import Lab, LabError

DEVICE = """
[devices.NAME]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "20s"
simulate = "bank"
tags.level = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
tags.heater = { register = "holding:1", type = "u16", access = "rw", safe = 0, takeover = "safe" }
tags.zero = { register = "holding:3", type = "u16" }

[devices.NAME.tags.stuck]
register = "holding:2"
type = "u16"
access = "w"
verify = { readback = "zero", tolerance = 1 }
"""
HEAD = '[site]\nname = "Unseen"\nfailback = "off"\n[segments.hall]\n'
SITE = HEAD + DEVICE.replace("NAME", "watched") + DEVICE.replace("NAME", "left")


def priorities(lab: Lab) -> dict[str, str]:
    return {
        alarm.name: alarm.priority
        for alarm in lab.alarms()
        if alarm.active and alarm.name.endswith(("/watched", "/left"))
    }


def test_each_event_that_no_caller_has_seen_has_one_urgent_alarm(tmp_path: Path) -> None:
    with (
        Site(tmp_path, on_free_ports(SITE), nodes=2, node_toml=LONG_LEASE) as site,
        settled(site) as lab,
    ):
        site.wait_for_sessions()
        lab.set("hall/left/level", 70, wait="verified")
        lab.set("hall/watched/heater", 70, wait="verified")

        seen = lab.set("hall/watched/stuck", 70, wait="verified", check=False)
        assert seen.state == "verify_failed"
        lab.set("hall/left/stuck", 70, wait="written")
        site.write_register("left", 0, 5)

        expected = {"system/command-failed/left": "medium", "system/setpoint-lost/left": "medium"}
        until(lambda: priorities(lab) == expected, "only the unseen events have alarms")

        site.cli("cluster", "drain", site.owner("hall").name, "--reason", "maintenance")
        expected["system/switched-off/watched"] = "medium"
        expected["system/setpoint-lost/watched"] = "low"
        until(lambda: priorities(lab) == expected, "the heater has one urgent alarm")


TRIP_SITE = (
    HEAD
    + """
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "20s"
simulate = "bank"
tags.turbo = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
tags.magnet = { register = "holding:1", type = "u16", access = "rw", safe = 0, safe_ramp = 1 }
tags.idle = { register = "holding:2", type = "u16", access = "rw", safe = 0 }
tags.leak = { register = "holding:3", type = "u16" }

[interlocks.water]
stage = "protect"
require = "hall/plc/leak == 0"
tags = ["hall/plc/turbo", "hall/plc/magnet", "hall/plc/idle"]
priority = "critical"
max_age = "1m"
"""
)


def test_each_switch_off_of_a_trip_names_its_outputs_and_its_cause(tmp_path: Path) -> None:
    with (
        Site(tmp_path, on_free_ports(TRIP_SITE), nodes=1, node_toml=LONG_LEASE) as site,
        settled(site) as lab,
    ):

        def expect(occurrence: int, text: str) -> None:
            def matches() -> bool:
                alarms = [each for each in lab.alarms() if each.name == "system/switched-off/plc"]
                return any(each.occurrence == occurrence and text in each.text for each in alarms)

            until(matches, f"message {occurrence} says: {text}")

        until(lambda: "healthy" in site.cli("interlocks"), "the interlock is healthy")
        lab.set("hall/plc/turbo", 1, wait="verified")
        site.write_register("plc", 1, 1000)
        until(lambda: lab.read("hall/plc/magnet").value == 1000, "the magnet is charged")

        # The magnet's ramp outlasts the test.
        site.write_register("plc", 3, 1)
        expect(1, "water began forcing hall/plc/magnet, hall/plc/turbo to the safe state: ")

        until(lambda: lab.read("hall/plc/turbo").value == 0, "the pump is off")
        site.write_register("plc", 0, 1)
        expect(2, "water began forcing hall/plc/turbo to the safe state again")

        site.cli("interlocks", "defeat", "water", "--for", "1h", "--reason", "a broken sensor")
        lab.set("hall/plc/turbo", 1, wait="verified")
        site.cli("interlocks", "defeat", "water", "--for", "2s", "--reason", "a broken sensor")
        expect(3, "defeat of the interlock water has ended, so it began forcing hall/plc/magnet, ")


def test_not_safe_outlasts_its_trip_while_a_command_for_the_safe_value_has_failed(
    tmp_path: Path,
) -> None:
    valve = """
[devices.valve]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "20s"
simulate = "bank"
tags.open = { register = "holding:0", type = "u16", access = "rw", safe = 0 }

[interlocks.flood]
stage = "interlock"
require = "hall/plc/leak == 0"
tags = ["hall/valve/open"]
max_age = "1m"
"""
    with (
        Site(tmp_path, on_free_ports(TRIP_SITE + valve), nodes=1, node_toml=LONG_LEASE) as site,
        settled(site) as lab,
    ):

        def doubts() -> str:
            alarms = [each for each in lab.alarms() if each.name == "system/not-safe/valve"]
            return "".join(each.text for each in alarms if each.active)

        until(lambda: site.cli("interlocks").count("healthy") == 2, "the interlocks are healthy")
        lab.set("hall/valve/open", 1, wait="verified")
        site.fault("valve", "stuck")
        site.write_register("plc", 3, 1)
        until(doubts, "the valve is not safe")

        with pytest.raises(LabError):
            lab.set("hall/valve/open", 0, wait="verified")
        site.cli("interlocks", "defeat", "flood", "--for", "1h", "--reason", "a stuck valve")
        until(lambda: "has not reached its setpoint" in doubts(), "the alarm stays")

        site.fault("valve", None)
        until(lambda: not doubts(), "the closed valve clears the alarm")

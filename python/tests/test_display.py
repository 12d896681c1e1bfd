"""Titles, digits and the labels of a bool, and the origin of a setpoint, from the site file to
Python and the command line.
"""

import subprocess
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, Site, on_free_ports

import labkeeper

SITE = """
[site]
name = "Display"
[segments.hall]
[devices.stand]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
simulate = "bank"
tags.valve = { register = "coil:0", type = "bool", access = "rw", title = "Gate valve", labels = { false = "closed", true = "open" } }
tags.level = { register = "holding:0", type = "f32", access = "rw", unit = "K", digits = 3 }
"""  # noqa: E501
VALVE, LEVEL = "hall/stand/valve", "hall/stand/level"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(
        tmp_path_factory.mktemp("site"), on_free_ports(SITE), nodes=1, node_toml=LONG_LEASE
    ) as site:
        yield site


def cli(site, *args):
    command = [PROGRAM, *args, "--endpoint", site.endpoints]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_a_bool_is_set_and_shown_by_its_label_but_piped_output_keeps_the_value(site):
    assert cli(site, "set", VALVE, "open", "--wait", "verified").returncode == 0
    assert "closed, open" in cli(site, "set", VALVE, "ajar").stderr
    assert cli(site, "get", VALVE).stdout.splitlines()[1].split()[:2] == [VALVE, "true"]
    with labkeeper.connect(site.endpoints) as lab:
        reading = lab.get(VALVE)
    assert (reading.value, reading.label, reading.title) == (True, "open", "Gate valve")


def test_a_setpoint_and_a_conflict_say_who_set_it_when_and_why(site):
    before = datetime.now(UTC).replace(microsecond=0)
    assert (
        cli(
            site,
            "set",
            LEVEL,
            "0.01249",
            "--as",
            "ann",
            "--reason",
            "cool down",
            "--wait",
            "verified",
        ).returncode
        == 0
    )
    with labkeeper.connect(site.endpoints) as lab:
        reading = lab.get(LEVEL)
    assert str(reading) == f"{LEVEL} = 0.0125 K"
    assert [str(replace(reading, value=value)).split()[2] for value in (1013.0, 101.0, 2e6)] == [
        "1013",
        "101",
        "2.00e+06",
    ]
    assert abs((reading.setpoint.time - before).total_seconds()) < 120
    origin = f"ann set it to 0.01249 K at {reading.setpoint.time:%Y-%m-%dT%H:%M:%SZ} (cool down)"
    assert origin in cli(site, "why", LEVEL).stdout
    assert origin in cli(site, "set", LEVEL, "2", "--expect-revision", "0").stderr

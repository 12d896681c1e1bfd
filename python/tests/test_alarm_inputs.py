"""Alarms and interlocks whose input is in another segment, with one owner, two owners, and a failed
link between the owners.
"""

import pytest
from conftest import LONG_LEASE
from harness import ROOT, Site, on_free_ports, until
from network import Network
from rigging import good, tool

import labkeeper
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site

# lab-a must stay the leader, because both owners need their link to it.
TIMING = LONG_LEASE + '\nelection_timeout = ["3s", "4s"]'
SITE = """
[site]
name = "Inputs"
failback = "1s"
[segments.hot]
home = "lab-b"
[segments.cold]
home = "lab-c"
[devices.oven]
segment = "hot"
driver = "modbus-tcp"
address = "127.0.0.1:1"
timeout = "3s"
simulate = "bank"
[devices.oven.tags.heater]
register = "holding:0"
type = "u16"
access = "rw"
safe = 0
alarms = [
  { name = "dry", type = "expression", priority = "high", expr = "cold/water/flow < 5" },
  { name = "muted", type = "expression", priority = "low", expr = "cold/water/flow < 0", suppress_when = "not good(cold/water/flow)" },
]
[devices.calc]
segment = "hot"
driver = "computed"
poll = "10m"
tags.twice = { expr = "2 * cold/water/flow" }
tags.margin = { expr = "hot/calc/twice - 10", alarms = [{ name = "low", type = "lo", limit = 0, priority = "low" }] }
[interlocks.cooled]
stage = "interlock"
require = "cold/water/flow > 0"
max_age = "10m"
tags = ["hot/oven/heater"]
"""  # noqa: E501


class SiteAtHome(Site):
    """Its segments start at their homes, because changes are lost during a move."""

    def apply(self, text):
        self.wait_for_sessions()
        super().apply(text)


@pytest.fixture
def plant(request, tmp_path):
    code, env = (
        Code(ROOT / "python/tests/sensors"),
        {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")},
    )
    tool("install", code.folder, **env)
    keys = {
        "segment": "cold",
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": "Flow",
        "link": "own",
    }
    text, _ = update_site(
        on_free_ports(SITE), "water", keys | {"timeout": "20s"}, tags(code.load("Flow"))
    )
    with (
        Network() as network,
        SiteAtHome(
            tmp_path, text, nodes=request.param, node_toml=TIMING, env=env, network=network
        ) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        if request.param > 1:
            until(
                lambda: [site.owner(name).name for name in ("hot", "cold")] == ["lab-b", "lab-c"],
                "the segments are at home",
            )
        good(lab, "cold/water/flow")
        until(
            lambda: site.json("interlocks")["interlocks"][0]["blocks"] is False,
            "the oven's owner has the input",
        )
        lab.set("hot/oven/heater", 70, wait="verified")
        site.network, site.lab = network, lab
        yield site


def active(lab, name):
    return next((alarm for alarm in lab.alarms() if alarm.name == name and alarm.active), None)


def check_short_change(lab):
    lab.run("cold/water/dip")
    until(
        lambda: any(
            alarm.name.endswith("/dry") and alarm.state == "returned" for alarm in lab.alarms()
        ),
        "the dip has raised the alarm",
    )
    until(
        lambda: any(
            alarm.name.endswith("/margin/low") and alarm.state == "returned"
            for alarm in lab.alarms()
        ),
        "it was computed",
    )


@pytest.mark.parametrize("plant", [1, 3], indirect=True)
def test_short_change_raises_the_alarm_and_a_broken_sensor_is_announced(plant):
    lab = plant.lab
    check_short_change(lab)

    lab.run("cold/water/fail")
    until(
        lambda: lab.read("hot/oven/heater").value == 0,
        "the interlock trips long before its max_age",
    )
    alarm = until(lambda: active(lab, "system/not-evaluated/oven"), "the alarm is announced")
    assert (
        "hot/oven/heater/dry" in alarm.text
        and "cold/water/flow" in alarm.text
        and "muted" not in alarm.text
    )
    assert not active(lab, "system/setpoint-lost/oven"), "the interlock's alarm covers the heater"

    lab.run("cold/water/repair")
    until(lambda: not active(lab, "system/not-evaluated/oven"), "the announcement ends")
    until(
        lambda: active(lab, "system/setpoint-lost/oven"), "an alarm says that the heater stays off"
    )
    assert "70 (lost), device has 0: the interlock cooled wrote the safe value" in plant.cli(
        "get", "hot/oven/heater"
    )


@pytest.mark.parametrize("plant", [3], indirect=True)
def test_third_node_forwards_the_changes_while_a_link_is_down(plant):
    plant.network.broken_link = {plant.nodes["lab-b"], plant.nodes["lab-c"]}
    alarm = until(lambda: active(plant.lab, "system/link/lab-b"), "the link is named")
    assert alarm.text == "lab-b cannot reach lab-c, and gets its samples through lab-a"
    check_short_change(plant.lab)
    plant.network.broken_link = set()
    until(lambda: not active(plant.lab, "system/link/lab-b"), "the direct stream is back")


@pytest.mark.parametrize("plant", [3], indirect=True)
def test_change_before_the_third_node_starts_to_forward_is_evaluated(plant):
    plant.network.broken_link = {plant.nodes["lab-b"], plant.nodes["lab-c"]}
    check_short_change(plant.lab)

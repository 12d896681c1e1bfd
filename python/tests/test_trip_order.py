"""The manual's example of a gate that must close before a vent opens."""

import re

import pytest
from conftest import LONG_LEASE, settled
from harness import ROOT, Site, until
from modbus_gateway import running_gateway

WATER_FLOW, GATE_CLOSED, GATE, VENT = ((1, register) for register in range(4))
BROKEN = 9
STAND = f"""
[devices.stand]
segment = "hall"
driver = "modbus-tcp"
address = "GATEWAY"
unit_id = 1
poll = "50ms"
timeout = "20s"
tags.water_flow = {{ register = "holding:0", type = "u16" }}
tags.gate_closed = {{ register = "holding:1", type = "u16", invalid = [{BROKEN}] }}
tags.gate = {{ register = "holding:2", type = "u16", access = "rw", safe = 0 }}
tags.vent = {{ register = "holding:3", type = "u16", access = "rw", safe = 1 }}
"""


@pytest.fixture
def stand(tmp_path):
    page = (ROOT / "docs/concepts/interlocks.md").read_text()
    example = re.search(r"```toml\n(\[interlocks\.isolate].*?)```", page, re.DOTALL)[1]

    with running_gateway() as gateway:
        gateway.values.update({WATER_FLOW: 5, GATE: 1})
        site_toml = gateway.site_toml(STAND + example)
        with Site(tmp_path, site_toml, nodes=1, node_toml=LONG_LEASE) as site, settled(site) as lab:
            until(lambda: site.cli("interlocks").count("healthy") >= 2, "both are healthy")
            yield gateway, lab


@pytest.mark.parametrize("switch", [0, BROKEN])
def test_vent_opens_only_after_the_gate_has_closed(stand, switch):
    gateway, lab = stand
    gateway.values.update({WATER_FLOW: 0, GATE_CLOSED: switch})
    until(lambda: gateway.writes[GATE] == [0], "the gate is told to close")

    # A tripped interlock would refuse this, and its safe value would precede it.
    lab.set("hall/stand/vent", 0, wait="verified")
    assert gateway.writes[VENT] == [0]

    gateway.values[GATE_CLOSED] = 1
    until(lambda: gateway.values[VENT] == 1, "the vent is open")

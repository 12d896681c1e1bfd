"""A polled value that has stopped changing stays stale when its device restarts."""

from conftest import LONG_LEASE
from harness import Site, on_free_ports, until
from rigging import good

import labkeeper

SITE = """
[site]
name = "Frozen"
[segments.hall]
[devices.meter]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
simulate = "bank"
timeout = "20s"
tags.flow = { register = "holding:0", type = "u16", max_age = "2s" }
"""
FLOW = "hall/meter/flow"


def test_edit_does_not_make_a_frozen_value_good_unless_it_changes_max_age(tmp_path):
    with (
        Site(tmp_path, on_free_ports(SITE), nodes=1, node_toml=LONG_LEASE) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        until(lambda: "max_age" in (lab.read(FLOW).why or ""), "the value is too old")
        site.apply(site.text.replace("max_age", "offset = 1, max_age"))
        assert (
            until(
                lambda: (reading := lab.read(FLOW)).value == 1 and reading.quality,
                "the offset applies",
            )
            == "uncertain:stale"
        )
        site.apply(site.text + 'tags.other = { register = "holding:1", type = "u16" }')
        good(lab, "hall/meter/other")
        assert lab.measure(FLOW).quality == "uncertain:stale"
        site.apply(site.text.replace('"2s"', '"1h"'))
        good(lab, FLOW)

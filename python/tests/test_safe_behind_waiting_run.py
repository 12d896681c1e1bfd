"""A safe action does not wait behind a command that waits with its run."""

from pathlib import Path

import pytest
from harness import until
from rigging import good
from test_forced_outputs import start_site

import labkeeper

DEVICES = """
[devices.rack]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "50ms"
timeout = "2s"
simulate = "bank"
[devices.rack.tags]
level = { register = "holding:0", type = "f64" }
may_continue = { register = "coil:0", type = "bool", access = "rw" }
flow = { register = "holding:8", type = "u16", access = "rw" }
purge = { register = "holding:9", type = "u16", access = "w", action = true }
purged = { register = "holding:9", type = "u16" }
off = { register = "holding:10", type = "u16", access = "w", action = { safe = true } }
is_off = { register = "holding:10", type = "u16" }

[devices.cooler]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:2"
poll = "50ms"
timeout = "500ms"
simulate = "bank"
[devices.cooler.tags]
level = { register = "holding:0", type = "f64", access = "rw" }
"""


@pytest.mark.parametrize(("is_action", "tag"), [(True, "purge"), (False, "flow")])
def test_safe_action_ends_a_command_that_waits_for_another_device(
    tmp_path: Path, is_action: bool, tag: str
) -> None:
    with (
        start_site(tmp_path, nodes=1, rack=DEVICES, programs=("Purge",)) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/purge/state")
        run = lab.start_run("hall/purge", {"is_action": is_action})
        until(lambda: len(lab.load_run(run)) == 1, "the first row is stored")

        site.fault("cooler", "no_answer")
        until(lambda: "hall/cooler/comm-fault" in site.cli("alarms"), "the cooler has a fault")
        lab.set("hall/rack/may_continue", True, wait="verified")
        until(lambda: f"hall/rack/{tag}" in site.cli("commands"), "the run's command waits")

        lab.call("hall/rack/off", wait="written", timeout=20)
        assert lab.measure("hall/rack/is_off").value == 1

        site.fault("cooler", None)
        ended = lab.wait_run(run, 60, check=False)
        assert ended.state == "failed"
        assert "the safe action hall/rack/off" in ended.message
        assert lab.measure("hall/rack/purged").value == 0
        assert lab.measure("hall/rack/flow").value == 0

"""`cluster drain` succeeds only if other nodes control the segments, and judges by the site's
current state.
"""

import socket
import subprocess

from conftest import LONG_LEASE
from harness import PROGRAM, Site, free_port, until
from rigging import HEAD

DEVICE = """
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:{port}"
tags.level = {{ register = "holding:0", type = "u16" }}
"""


def cluster(site, *arguments):
    return subprocess.run(
        [PROGRAM, "cluster", *arguments], env=site.env, capture_output=True, text=True
    )


def is_alarmed(site):
    return any(
        alarm["active"]
        for alarm in site.json("alarms")["alarms"]
        if alarm["alarm"] == "system/not-controlled/hall"
    )


def first_drain(site, node):
    site.wait_for_sessions()
    site.cli("cluster", "drain", node)


def test_drain_fails_if_the_new_owner_gets_no_response(tmp_path):
    with (
        Site(tmp_path, HEAD, nodes=2, node_toml=LONG_LEASE) as site,
        socket.create_server(("127.0.0.1", 0), backlog=1000) as silent,
    ):
        first_drain(site, "lab-b")
        site.cli("cluster", "undrain", "lab-b")
        (file := tmp_path / "silent.toml").write_text(
            HEAD + DEVICE.format(port=silent.getsockname()[1])
        )
        site.cli("site", "apply", str(file), "--yes")

        def has_given_up():
            result = cluster(site, "drain", "lab-a", "--timeout", "4s")
            assert result.returncode != 0, result.stdout
            return "lab-a has given up hall, but no other node has gained control" in result.stderr

        until(has_given_up, "the drain names the segment")
        until(has_given_up, "a repeated drain fails too")


def test_drain_directly_after_an_undrain_at_another_node_is_accepted(tmp_path):
    with Site(tmp_path, HEAD, nodes=2, node_toml=LONG_LEASE) as site:
        first_drain(site, "lab-a")
        for drained, owner in [("lab-a", "lab-b"), ("lab-b", "lab-a")] * 3:
            site.cli("cluster", "undrain", drained, "--endpoint", site.nodes[drained].advertised)
            site.cli("cluster", "drain", owner, "--endpoint", site.nodes[owner].advertised)


def test_takeover_during_a_pause_of_the_quorum_is_reported_afterwards(tmp_path):
    text = HEAD + DEVICE.format(port=free_port()) + 'simulate = "bank"\n'
    with Site(tmp_path, text, nodes=2, node_toml='[timing]\nlease = "60s"') as site:
        old, new = site.nodes.values()
        first_drain(site, "lab-b")
        site.cli("cluster", "undrain", "lab-b")
        site.fault("plc", "no_answer")
        until(
            lambda: (
                "has given up hall" in cluster(site, "drain", "lab-a", "--timeout", "2s").stderr
            ),
            "the segment has moved",
        )
        until(lambda: is_alarmed(site), "the alarm is raised")
        old.kill()
        site.fault("plc", None)
        until(
            lambda: "a segment report could not be delivered" in (new.dir / "log").read_text(),
            "the report has timed out",
        )
        # Only the report can now show that the takeover has succeeded.
        site.fault("plc", "no_answer")
        old.start()
        until(lambda: cluster(site, "drain", "lab-a").returncode == 0, "the drain is complete")
        until(lambda: not is_alarmed(site), "the alarm is cleared")

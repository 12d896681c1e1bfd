"""Tags whose measurement needs the `operate` permission."""

import pytest
from conftest import LONG_LEASE
from harness import Site, on_free_ports, until

import labkeeper

SITE = """
[site]
name = "Camera"
[segments.hall]
[segments.office]
[devices.camera]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
timeout = "20s"
simulate = "bank"
tags.cold = { register = "holding:0", type = "u16" }
tags.counts = { register = "holding:1", type = "u16", poll = false, measure_needs_operate = true }
[devices.derived]
segment = "office"
driver = "computed"
tags.twice = { expr = "2 * hall/camera/counts", poll = false }
"""
COUNTS = "hall/camera/counts"


def test_restricted_measurement_needs_operate_obeys_locks_and_is_audited(tmp_path):
    with Site(tmp_path, on_free_ports(SITE), nodes=1, node_toml=LONG_LEASE, closed=True) as site:

        def client(name, grant):
            token = site.json("token", "create", name, grant, "--site")["token"]
            return labkeeper.connect(
                site.endpoints, token=token, ca=site.nodes["lab-a"].data / "keys/ca.crt", timeout=60
            )

        ann, bob, viewer = (
            client("ann", "operator"),
            client("bob", "operator"),
            client("v", "viewer"),
        )
        until(lambda: viewer.get("hall/camera/cold").is_good, "the device is read")
        assert viewer.measure("hall/camera/cold").is_good
        for outsider in (viewer, client("o", "operator@segment/office")):
            for tags in (COUNTS, "hall/**", "office/derived/twice"):
                with pytest.raises(labkeeper.Rejected, match="LAB8004"):
                    outsider.measure(tags)
        with ann.control("device/camera", reason="a long exposure"):
            with pytest.raises(labkeeper.Rejected, match="LAB3040"):
                bob.measure(COUNTS)
            assert viewer.get(COUNTS).value is None, "a refused measurement has read the device"
            assert ann.measure(COUNTS).is_good
        assert [
            row["by"]
            for row in site.json("audit", "ls")
            if (row["action"], row["target"]) == ("permit", COUNTS)
        ] == ["token:ann"]

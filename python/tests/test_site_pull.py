"""A site file beside edits in the browser, and a probe beside a Python driver's link."""

import json
import socket

import pytest
from conftest import LONG_LEASE
from harness import Site, http, on_free_ports

FILE = on_free_ports("""
site.name = "Lab"
segments.hall = {}

[devices.oven]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"

[devices.oven.tags]
a = { register = "input:0", type = "u16", title = "A" }

# The inner sensor.
[devices.oven.tags.t]
register = "input:1"
type = "u16"
alarms = [{ name = "hot", type = "hi", limit = 90, priority = "low" }]
""")
HOT, TITLE = "devices.oven.tags.t.alarms.hot", "devices.oven.tags.a.title"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("pull"), FILE, nodes=1, node_toml=LONG_LEASE) as site:
        yield site


def post(site, path, body):
    return json.loads(
        http(site.nodes["lab-a"].http_port, "POST", f"/api/v1/site/{path}", json.dumps(body))[1]
    )


@pytest.mark.parametrize(
    "edits",
    [
        pytest.param(
            [(HOT, None), (HOT, {"name": "hot", "type": "hi", "limit": 70, "priority": "high"})],
            id="replaced",
        ),
        pytest.param([(f"{HOT}.limit", 80), (HOT, None)], id="changed and removed"),
        pytest.param(
            [(f"{HOT}.limit", 80), (TITLE, "B"), (f"{HOT}.limit", 90), (f"{HOT}.limit", 70)],
            id="undone and changed",
        ),
    ],
)
def test_older_file_is_refused_until_one_pull_takes_all_edits(site, tmp_path, edits):
    file = tmp_path / "site.toml"
    file.write_text(FILE)
    site.cli("site", "apply", file, "--overwrite")
    for key, value in edits:
        edit = {"path": key.split("."), "json": "" if value is None else json.dumps(value)}
        assert post(
            site,
            "edit",
            {"baseVersion": post(site, "keys", {"path": ["site"]})["version"], "edits": [edit]},
        )["version"]
    with pytest.raises(AssertionError, match="would undo"):
        site.cli("site", "apply", file)
    file.write_text(FILE.replace('"Lab"', '"Hall"'))
    assert site.json("site", "pull", file)["unapplied"] == ['~ site.name: "Lab" -> "Hall"']
    assert "# The inner sensor." in file.read_text()


def test_viewer_pulls_everything_but_the_routes_that_are_hidden_from_viewers(tmp_path):
    text = FILE + '[notify.pager]\nwebhook = "http://127.0.0.1:1/k3y"\n'
    with Site(
        tmp_path, text.replace('"A"', '"B"'), nodes=1, node_toml=LONG_LEASE, closed=True
    ) as site:
        (file := tmp_path / "mine.toml").write_text(text)
        site.env["LABKEEPER_TOKEN"] = site.json("token", "create", "guest", "viewer", "--site")[
            "token"
        ]
        pulled = site.json("site", "pull", file, "--all")
        assert (len(pulled["changes"]), pulled["unapplied"], file.read_text()) == (
            1,
            [],
            text.replace('"A"', '"B"'),
        )


def test_probe_does_not_reach_the_instrument_behind_a_visa_link(site, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as instrument:
        port, file = instrument.getsockname()[1], tmp_path / "site.toml"
        file.write_text(f"""{FILE}
            [devices.source]
            segment = "hall"
            driver = "python"
            code = "source 1.0"
            digest = "{"0" * 32}"
            class = "Source"
            link = "visa://TCPIP::127.0.0.1::{port}::SOCKET"
            tags.current = {{ type = "f64" }}
        """)
        site.cli("site", "apply", file, "--overwrite")
        device = {"segment": "hall", "driver": "line", "address": f"127.0.0.1:{port}"}
        response = post(site, "explore", {"json": json.dumps(device), "query": "OUTP ON"})
        instrument.setblocking(False)
        with pytest.raises(BlockingIOError):
            pytest.fail(f"the instrument has received {instrument.accept()[0].recv(100)!r}")
        assert "this address belongs to source" in str(response)

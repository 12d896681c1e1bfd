"""The `site` fixture and `labkeeper.testing`, as a user's project uses them."""

import contextlib
import os
import random
import re
import select
import socket
import subprocess
import sys
import tomllib
from datetime import UTC, datetime
from pathlib import Path

import pytest
from harness import PROGRAM, ROOT, until
from rigging import HEAD, RIG, site_toml

import labkeeper
from labkeeper.testing import Site, _config

OVEN = "furnace/furnace-1/zone1_temperature"
DEVICES = """
home = "hall-pc"
[profiles.meter]
driver = "scpi"
fence = { gate = "REAL" }
tags.volts = { type = "f64", access = "rw", ask = "VOLT?", write = "VOLT {value}" }
[devices.dmm]
segment = "hall"
profile = "meter"
address = "127.0.0.1:1"
[devices.plug]
segment = "hall"
driver = "mqtt"
address = "127.0.0.1:2"
max_age = "1m"
tags.power = { type = "f64", topic = "plug/power" }
[publish.out]
mqtt = "REAL"
"""

USER_TESTS = """
import os, pytest, labkeeper

@pytest.mark.labkeeper_site(nodes=1, drivers=[RIG], settings={"wired": {"cable": "{twin}"}})
def test_lab(site):
    assert set(site.unsimulated) == {"plug", "stray"} and site.owner("hall").name == "hall-pc"
    lab = labkeeper.connect(timeout=60)
    for device in ("valve", "wired"):
        lab.set(f"hall/{device}/level", 42, wait="verified")
        assert site.twin(device).received == ["OPEN", "LEVEL 42"]
    assert not lab.set("hall/valve/level", 13, wait="written", check=False)
    lab.set("hall/dmm/volts", 5, wait="verified")
    assert (site.writes("hall/valve/level"), site.writes("hall/dmm/volts")) == ([42], [5])
    site.restart("hall-pc")
    lab.set("hall/dmm/volts", 6, wait="verified")
    site.freeze("hall-pc")

class TestOwnFixture:
    @pytest.fixture
    def site(self):
        return "mine"

    def test_it_takes_precedence(self, site):
        assert site == "mine"
"""


def processes_in(directory):
    found = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            found += (
                [command] if str(directory) in (command := file.read_text(errors="replace")) else []
            )
    return found


@pytest.fixture(autouse=True)
def _program(monkeypatch):
    monkeypatch.setenv("LABKEEPER_BIN", PROGRAM)


def test_users_site_runs_with_twins_and_contacts_none_of_its_addresses(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as real:
        address = f"127.0.0.1:{real.getsockname()[1]}"
        own = ("Valve", "own", {"settings": {"cable": address}})
        text = site_toml(
            HEAD + DEVICES.replace("REAL", address),
            valve=("Valve", "tcp://127.0.0.1:3"),
            wired=own,
            stray=own,
        )
        (tmp_path / "site.toml").write_text(text.replace(RIG.digest(), "0" * 32))
        (tmp_path / "tests").mkdir()
        (tmp_path / "tests/test_lab.py").write_text(
            USER_TESTS.replace("RIG", repr(str(RIG.folder)))
        )
        command = [
            sys.executable,
            "-m",
            "pytest",
            "-p",
            "labkeeper._pytest_site",
            "--strict-markers",
            "--basetemp",
            tmp_path / "temp",
        ]
        env = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "LABKEEPER_ENDPOINTS": address}
        output = subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True
        ).stdout
        assert "2 passed" in output and "stray is not simulated" in output, output
        assert not select.select([real], [], [], 0)[0], (
            "a connection is waiting at the real address"
        )
    until(lambda: not processes_in(tmp_path), "every process has exited")


@pytest.mark.parametrize(
    ("platform", "remedy"),
    [("linux", "labkeeper[node]"), ("win32", "only on Linux"), ("darwin", "only on Linux")],
)
def test_missing_program_has_a_remedy_for_the_platform(platform, remedy, monkeypatch, tmp_path):
    monkeypatch.delenv("LABKEEPER_BIN")
    monkeypatch.setattr("shutil.which", lambda _: None)
    monkeypatch.setitem(sys.modules, "labkeeper_node", None)
    monkeypatch.setattr(sys, "platform", platform)
    with pytest.raises(FileNotFoundError, match=re.escape(remedy)):
        Site(tmp_path)


def test_processes_outlive_the_thread_that_started_them_and_end_with_a_killed_test(tmp_path):
    script = """
import os, sys, threading
from labkeeper.testing import Site
site = Site(sys.argv[1], nodes=1)
starter = threading.Thread(target=site.nodes["lab-a"].start)
starter.start(), starter.join()
site.cli("cluster", "init")
site.freeze("lab-a")
os.kill(os.getpid(), 9)
"""
    assert subprocess.run([sys.executable, "-c", script, tmp_path]).returncode == -9
    until(lambda: not processes_in(tmp_path), "every process has exited")


def take(stream, is_enough):
    batches = []
    while not is_enough(batches):
        batches.append(next(stream))
    return batches


def good_samples(batches):
    return [
        (sample.time, sample.value)
        for batch in batches
        for sample in batch
        if sample.tag == OVEN and sample.quality == "good"
    ]


def test_example_of_the_docs_passes_and_a_follower_of_the_killed_node_gets_every_sample_once(
    tmp_path,
):
    example = {}
    exec(
        re.search(
            r"```python\n(.*?)```", (ROOT / "docs/guides/python-testing.md").read_text(), re.DOTALL
        )[1],
        example,
    )
    with Site(tmp_path) as site:
        owner = site.owner("furnace")
        site.lab.set("furnace/furnace-1/heaters_enabled", True)
        site.lab.set("furnace/furnace-1/zone1_setpoint", 900)
        stream = labkeeper.connect(owner.endpoint, timeout=60).follow("furnace/**", everything=True)
        before = take(stream, good_samples)
        # A node that has no sample from before the takeover reports the gap as expired.
        for node in site.nodes.values():
            with labkeeper.connect(node.endpoint, timeout=60) as replica:
                take(replica.follow("furnace/**", everything=True), good_samples)
        began = datetime.now(UTC)
        example["test_sweep_survives_the_loss_of_the_owner"](site)
        ended = datetime.now(UTC)
        assert not owner.is_running

        def passed_the_takeover(batches):
            return any(time > ended for time, _ in good_samples(batches))

        for after in (
            take(stream, passed_the_takeover),
            take(site.lab.follow("furnace/**", before[-1].position), passed_the_takeover),
        ):
            followed = good_samples(before + after)
            until(
                lambda: site.lab.history(OVEN).to_pandas().time.max() >= followed[-1][0],  # noqa: B023
                "the node has the samples",
            )
            rows = site.lab.history(OVEN).to_pandas().query("quality == 'good'")
            recorded = {
                (time.to_pydatetime(), value)
                for time, value in zip(rows.time, rows.value, strict=True)
                if time <= followed[-1][0]
            }
            gaps = [
                gap for batch in after for gap in batch.gaps if gap.tag == OVEN and gap.end > began
            ]
            assert "no_owner" in [gap.reason for gap in gaps]
            assert len(set(followed)) == len(followed) and recorded <= set(followed)
            # The killed node may have sent samples that it had not yet replicated.
            assert all(time < gaps[0].end for time, _ in set(followed) - recorded)


def test_invalid_site_file_is_refused_with_its_own_line(tmp_path):
    (tmp_path / "site.toml").write_text(HEAD + "hoem = 1\n")
    with pytest.raises(ValueError, match=r"site\.toml:5.*hoem"):
        Site(tmp_path, tmp_path / "site.toml")


def test_simulated_configuration_has_no_original_address_and_keeps_shared_ones_shared():
    original = tomllib.loads((ROOT / "deploy/example/site.toml").read_text())
    original["devices"] |= {
        name: {"driver": "modbus-tcp", "address": "plc.example.org:502"} for name in ("a", "b")
    }
    original |= {
        "notify": {"pager": {"webhook": "https://example.org"}},
        "mail": {"server": "mail.example.org:25"},
        "watchdog": {"url": "https://watchdog.example.org/ping"},
    }
    ports = iter(range(1, 100))
    site = _config.simulate(original, lambda: f"127.0.0.1:{next(ports)}", None).site
    assert site["devices"]["a"] == site["devices"]["b"]
    assert not {"notify", "mail", "watchdog"} & site.keys()
    assert all(device["address"].startswith("127.0.0.1:") for device in site["devices"].values())
    for unknown in ({"archive": {}}, {"devices": {"a": {"driver": "future"}}}):
        with pytest.raises(ValueError, match="cannot be simulated"):
            _config.simulate(unknown, None, None)


def test_devices_without_a_simulator_lose_their_address_and_secrets():
    plc = {
        "driver": "opcua",
        "address": "plc.example.org:4840",
        "fingerprint": "sha256:00",
        "certificate": {"secret": "plant"},
    }
    simulation = _config.simulate({"devices": {"plc": plc}}, lambda: "127.0.0.1:1", None)
    assert simulation.site["devices"]["plc"] == {
        "driver": "opcua",
        "address": "127.0.0.1:1",
        "security": "none",
    }
    assert simulation.unsimulated == {"plc": "there is no simulator for OPC UA devices"}


def test_any_document_survives_being_written_as_toml():
    rng = random.Random(43)

    def text():
        return "".join(rng.choices("a.\"'\\\n\r\0\x7f é😀[", k=rng.randrange(4)))

    def value(depth):
        if depth < 7 and rng.random() < 0.6:
            return rng.choice(
                [table, lambda depth: [value(depth) for _ in range(rng.randrange(3))]]
            )(depth + 1)
        return rng.choice([text(), True, -(2**63), 1e-7, 1e300, float("-inf")])

    def table(depth):
        return {text(): value(depth) for _ in range(rng.randrange(4))}

    for document in (table(0) for _ in range(300)):
        assert tomllib.loads(_config.to_toml(document)) == document


def test_single_file_is_tested_like_a_project(tmp_path):
    (tmp_path / "gauge.py").write_text(
        "from labkeeper.driver import Driver, Twin, tag\n"
        "class Fake(Twin):\n    def answer(self, sent): return b'7\\n'\n"
        "class Gauge(Driver):\n    twin = Fake\n"
        "    @tag\n    def level(self) -> float: return float(self.link.ask('L?'))\n"
    )
    (tmp_path / "site.toml").write_text(
        '[site]\nname = "Rig"\n[segments.hall]\n[devices.gauge]\nsegment = "hall"\n'
        f'driver = "python"\ncode = "gauge 0.1.0"\ndigest = "{"0" * 32}"\nclass = "Gauge"\n'
        'link = "tcp://gauge.invalid:1"\ntags.level = { type = "f64" }\n'
    )
    (tmp_path / "test_gauge.py").write_text(
        "import pytest\n"
        "def test_bench(bench): assert bench.read('level') == 7\n"
        "@pytest.mark.labkeeper_site('site.toml', nodes=1)\n"
        "def test_site(site): assert site.lab.until('hall/gauge/level', timeout=60) == 7\n"
    )

    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-W", "error"],
        cwd=tmp_path,
        env=os.environ | {"LABKEEPER_BIN": str(PROGRAM)},
        capture_output=True,
        text=True,
    )
    assert "2 passed" in result.stdout, result.stdout

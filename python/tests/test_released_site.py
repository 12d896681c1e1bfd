"""This build continues the sites that versions 0.4.0 and 0.5.0 stored: their runs, queues, actor,
login provider and paired host. `released_sites.rs` compares the stored state, and needs no Python.
"""

import base64
import contextlib
import ctypes
import fcntl
import json
import os
import queue
import socket
import struct
import subprocess
import threading
import time
from dataclasses import dataclass, replace
from http.server import HTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from computer import Computer
from harness import DEADLINE_S, PROGRAM, ROOT, Process, http, old_package, until
from login_provider import Discovery
from rigging import tool

RELEASES = ROOT / "tests/released"
RELEASE_0_4, RELEASE_0_5 = RELEASES / "0.4.0", RELEASES / "0.5.0"
# The stored state has these ports, so a test cannot choose free ones.
NODE_PORTS = {"lab-a": 7600, "lab-b": 7601, "lab-c": 7602}
HTTP_PORT = 7680
PROVIDER_PORT = 7690
HOST_PORT = 7691
PLANT_PORT = 7699
CHILLER_PORT = 7700
FURNACE_PORT = 7702
# From <sched.h>. Python has `os.unshare` only from version 3.12.
CLONE_NEWNET = 0x4000_0000

ZONE = "furnace/furnace-1/zone2_setpoint"
CHILLER = "cryo/chiller-1/temperature_setpoint"


@dataclass(frozen=True)
class Stored:
    archives: tuple[Path, ...]
    """They are unpacked in this order."""
    killed_unix_ms: int
    """The site time at which the nodes were killed."""
    setpoint: tuple[int, int, int, int]
    """The setpoint that the run had verified: the device's port, a register, and two words."""


# The furnace has 42.0 as a float, with the low word first.
SITE_0_4 = Stored((RELEASE_0_4 / "site.tar.xz",), 1_798_837_271_000, (FURNACE_PORT, 2, 0, 0x4228))
SNAPSHOT_0_4 = replace(
    SITE_0_4,
    archives=(*SITE_0_4.archives, RELEASE_0_4 / "snapshot.tar.xz"),
    killed_unix_ms=1_798_837_525_200,
)
# The chiller has 13.0.
SITE_0_5 = Stored((RELEASE_0_5 / "site.tar.xz",), 1_799_080_740_000, (CHILLER_PORT, 10, 0x4150, 0))
SNAPSHOT_0_5 = replace(
    SITE_0_5, archives=(RELEASE_0_5 / "snapshot.tar.xz",), killed_unix_ms=1_799_082_016_000
)


@contextlib.contextmanager
def fixed_ports():
    """Gives this thread and its children their own loopback. Without root, it takes the lock with
    which the system tests share the host's ports.
    """
    libc = ctypes.CDLL(None)
    with contextlib.ExitStack() as stack:
        host_network = stack.enter_context(open("/proc/thread-self/ns/net"))
        if libc.unshare(CLONE_NEWNET) == 0:
            stack.callback(libc.setns, host_network.fileno(), CLONE_NEWNET)
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        else:
            lock = os.open(RELEASES, os.O_RDONLY)
            stack.callback(os.close, lock)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class StoredSite:
    """The stored site, unpacked into a folder."""

    def __init__(self, folder, stored):
        self.dir = folder
        self.stored = stored
        self.env = {
            name: value for name, value in os.environ.items() if not name.startswith("LABKEEPER_")
        }
        self.env |= {
            "LABKEEPER_CLOCK_FILE": str(folder / "clock"),
            "LABKEEPER_CREDENTIALS": str(folder / "credentials.toml"),
            "LABKEEPER_DRIVERS": str(folder / "drivers"),
        }

        for archive in stored.archives:
            subprocess.run(["tar", "-xf", archive, "-C", folder], check=True)

    @contextlib.contextmanager
    def running(self):
        with fixed_ports(), contextlib.ExitStack() as stack:

            def start(name, port, *arguments):
                process = Process(PROGRAM, self.dir / "logs" / name, self.env, port)
                process.arguments = list(arguments)
                stack.callback(process.kill)
                process.start()

            devices = self.dir / "site.toml"
            control = f"127.0.0.1:{PLANT_PORT}"
            start("plant", PLANT_PORT, "sim", "--site", devices, "--control", control)
            restore_setpoint(*self.stored.setpoint)

            # The clock continues from the kill, so the tokens are valid and the run is not paused.
            step_ms = self.stored.killed_unix_ms - time.time_ns() // 1_000_000
            (self.dir / "clock").write_text(f"step_ms = {step_ms}\nstamps = true\n")

            for name, port in NODE_PORTS.items():
                config = self.dir / f"{name}.toml"
                config.write_text(config.read_text() + '\n[timing]\nlease = "10s"\n')
                start(name, port, "node", "--config", config)

            for name in NODE_PORTS:
                until((self.dir / name / "admin.sock").exists, f"{name} has opened its data")

            self.good(ZONE)
            yield

    def json(self, *arguments):
        """Runs a CLI command as an admin, and returns its parsed output. It must succeed."""
        options = ["--json", "--timeout", "30s", "--endpoint", self.dir / "lab-a/admin.sock"]
        command = [PROGRAM, *map(str, arguments), *options]
        result = subprocess.run(
            command, env=self.env, capture_output=True, text=True, timeout=DEADLINE_S
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return json.loads(result.stdout)

    def good(self, tag, holds=lambda _: True):
        """Waits until the tag has a good value for which `holds` is true."""

        def has_value():
            readings = self.json("get", "**")
            return any(
                reading["tag"] == tag and reading["quality"] == "good" and holds(reading["value"])
                for reading in readings
            )

        until(has_value, f"{tag} has the expected value")

    def setpoints(self, tag):
        """Returns the values of all known commands for a tag, oldest first."""
        commands = reversed(self.json("commands", "--limit", 100))
        return [command["value"] for command in commands if command["tag"] == tag]


def restore_setpoint(port, register, *words):
    """Writes the setpoint that the run had verified. A run that has lost it would be paused."""
    # Modbus function 16 writes the two registers.
    request = struct.pack(">HHHBBHHBHH", 1, 0, 11, 1, 16, register, 2, 4, *words)
    with socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(request)
        assert connection.recv(12)[7:] == request[7:12]


@pytest.mark.parametrize(("stored", "runtime"), [(SITE_0_4, "0.4.0"), (SNAPSHOT_0_4, "current")])
def test_run_queue_and_actor_of_0_4_0_continue(stored, runtime, tmp_path):
    package = {} if runtime == "current" else old_package(runtime, tmp_path)
    site = StoredSite(tmp_path, stored)
    for name in ("curve", "counter"):
        project = tmp_path / "code/.labkeeper/projects" / name
        tool("install", project, **site.env | package)

    with site.running():
        site.good("desk/counter/number", lambda number: number == 3)
        site.json("run", "desk/counter/take")
        site.good("desk/counter/number", lambda number: number == 4)

        # Run 3 replays its journal. The tag names the last step before its long sleep.
        site.good("desk/curve/step", lambda step: step == "set 1")
        stored_queue = json.loads((RELEASE_0_4 / "expected/runs-queue.json").read_text())
        [program] = stored_queue["programs"]
        [current] = site.json("runs", "queue")["programs"]
        for before, now in zip(program["parameters"], current["parameters"], strict=True):
            assert before.items() <= now.items()

        site.json("cluster", "level", "raise")
        site.json("runs", "stop", 3)
        until(lambda: site.json("runs", "show", 3)["state"] == "stopped", "run 3 has stopped")

        # A stopped run pauses its queue.
        site.json("runs", "resume", "desk/curve")
        queued = site.json("runs", "wait", 4)
        assert (queued["state"], queued["rows"]) == ("done", 5)

        # No write and no row is repeated.
        run_1, run_3, run_4 = [41, 42, 43, 44, 40], [41, 42, 40], [41, 42, 43, 44, 45, 40]
        assert site.setpoints(ZONE) == run_1 + run_3 + run_4
        rows = tmp_path / "rows.csv"
        site.json("runs", "download", 3, "--out", rows)
        assert rows.read_bytes() == (RELEASE_0_4 / "expected/run-3.csv").read_bytes()


@pytest.mark.parametrize(("stored", "runtime"), [(SITE_0_5, "0.5.0"), (SNAPSHOT_0_5, "current")])
def test_procedure_and_queue_of_0_5_0_continue(stored, runtime, tmp_path):
    package = {} if runtime == "current" else old_package(runtime, tmp_path)
    site = StoredSite(tmp_path, stored)
    tool("install", tmp_path / "code/.labkeeper/projects/sweep", **site.env | package)

    with site.running():
        earlier = site.setpoints(CHILLER)
        assert earlier[-2:] == [12, 13]

        if stored == SNAPSHOT_0_5:
            # The procedure was not installed while 0.5.0 wrote the snapshot, which took too long.
            until(
                lambda: any(
                    work["name"] == "program/sweep" and work["state"] == "paused"
                    for work in site.json("outage", "ls")["work"]
                ),
                "the site has paused the procedure",
            )
            site.json("outage", "resume", "program/sweep")

        # Run 6 replays its journal, up to its long sleep.
        site.good("desk/sweep/step", lambda step: "sleep" in step)
        site.json("cluster", "level", "raise")
        site.json("runs", "stop", 6)
        until(lambda: site.json("runs", "show", 6)["state"] == "stopped", "run 6 has stopped")

        site.json("runs", "resume", "desk/sweep")
        queued = site.json("runs", "wait", 7)
        assert (queued["state"], queued["rows"]) == ("done", 5)

        # No write and no row is repeated. Each cleanup sets 15.
        assert site.setpoints(CHILLER) == [*earlier, 15, 12, 13, 14, 15, 16, 15]
        rows = tmp_path / "rows.csv"
        site.json("runs", "download", 6, "--out", rows)
        assert rows.read_bytes() == (RELEASE_0_5 / "expected/run-6.csv").read_bytes()


class Provider(Discovery):
    """Records the credentials of each token request, and refuses it."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.server.credentials.put(self.headers["authorization"])
        self.send_error(400)


def test_login_provider_of_0_4_0_gets_the_stored_client_secret(tmp_path):
    site = StoredSite(tmp_path, SNAPSHOT_0_4)

    with site.running(), contextlib.ExitStack() as stack:
        provider = stack.enter_context(HTTPServer(("127.0.0.1", PROVIDER_PORT), Provider))
        provider.credentials = queue.Queue()
        threading.Thread(target=provider.serve_forever, args=(0.05,), daemon=True).start()
        stack.callback(provider.shutdown)

        request = {"redirectUri": f"http://127.0.0.1:{HTTP_PORT}/oidc"}
        response, body = http(HTTP_PORT, "POST", "/api/v1/access/oidc/start", json.dumps(request))
        assert response.status == 200, body

        login = json.loads(body)
        [state] = parse_qs(urlsplit(login["url"]).query)["state"]
        request |= {"secret": login["secret"], "state": state, "code": "any"}
        http(HTTP_PORT, "POST", "/api/v1/access/oidc/finish", json.dumps(request))

        credentials = provider.credentials.get_nowait().removeprefix("Basic ")
        assert base64.b64decode(credentials) == b"labkeeper:released-0.4-client-secret"


def test_host_that_0_4_0_paired_is_controlled_with_the_stored_keys(tmp_path):
    site = StoredSite(tmp_path, SNAPSHOT_0_4)
    # The archive has the host's state in this folder.
    pc = Computer(tmp_path / "pc", port=HOST_PORT)
    driver = pc.write_driver()

    file = pc.dir / "site.toml"
    file.write_bytes((RELEASE_0_4 / "expected/site.toml").read_bytes())
    link = f"host://{pc.address}"
    pc.run("driver", "tags", driver, "--device", "heater", "--segment", "cryo", "--link", link)

    with site.running(), pc.hosting(driver):
        site.json("site", "apply", file, "--yes")
        site.good("cryo/heater/power")
        site.json("set", "cryo/heater/power", 7, "--wait", "verified")
        assert pc.writes() == [7]

        # A host that had lost its pairing would accept this request in plain text.
        with socket.create_connection(("127.0.0.1", HOST_PORT)) as stranger:
            stranger.sendall(b"LABKEEPER-HOST/1 site=0a-1b level=4 segment=cryo epoch=7 node=x\n")
            assert b"paired" in stranger.recv(1000)

"""One node at a time uses a serial port, and its devices share it."""

import contextlib
import os
import signal
import subprocess
import sysconfig

import pytest
import serial
from adapters import Line, serial_port
from conftest import LONG_LEASE
from harness import PROGRAM, Site, free_port, until
from rigging import HEAD, LINKED, add_device, good, running, seen, tool

import labkeeper
from labkeeper.driver import SerialLink
from labkeeper.driver._code import Code
from labkeeper.driver._links import _address, _serial_lock
from labkeeper.driver._links._transports import TRANSPORTS

# Without a writable tag, its process has no kill timer.
# All nodes run on this computer, so each of them has the port.
NODES = ["lab-a", "lab-b", "lab-c"]

GAUGE = """\
from labkeeper.driver import Driver, tag

class Gauge(Driver):
    def __init__(self, unit): self.unit = unit

    @tag
    def value(self) -> float: return float(self.link.ask(f"{self.unit}V?"))
"""


def test_port_is_shared_only_within_one_node_and_under_one_name(tmp_path, monkeypatch):
    def connect(node, name):
        monkeypatch.setattr(_serial_lock._process, "node", node)
        link = TRANSPORTS["serial"](_address.parse(str(name)), 1000, is_exclusive=False)
        link.connect()
        return link

    with serial_port(Line()) as path:
        (alias := tmp_path / "by-id").symlink_to(path)
        first, second = connect("a", path), connect("a", path)
        first.disconnect()
        for node, name in (("b", path), ("a", alias)):
            with pytest.raises(OSError, match="is using it"):
                connect(node, name)
        with pytest.raises(OSError, match="is using it"):
            SerialLink(serial.Serial(path))

        second.disconnect()
        own = SerialLink(serial.Serial(path))
        with pytest.raises(OSError, match="is using it"):
            connect("b", path)

        own.close()
        connect("b", path).disconnect()


def test_gate_and_driver_do_not_share_a_port(tmp_path):
    def connect():
        link = TRANSPORTS["serial"](_address.parse(str(path)), 1000, is_exclusive=False)
        link.connect()
        return link

    def is_relayed():
        return "volts  12.0" in tool(*run, "--count=1", "--timeout=20s", "--gate")

    address = f"127.0.0.1:{free_port()}"
    run = ["run", LINKED.folder, "--class=Supply", f"--link={address}"]
    with serial_port(Line(V=12)) as path:
        gate = [PROGRAM, "gate", "--listen", address, "--serial", path, "--line=300,8N1"]
        gate += ["--state", tmp_path / "state"]

        link = connect()
        refused = subprocess.run(gate, capture_output=True, text=True, timeout=60)
        assert (refused.returncode, str(path) in refused.stderr) == (1, True), refused.stderr
        assert link.ask("V?") == "12"
        link.disconnect()

        with running(*gate):
            until(is_relayed, "the gate relays")
            with pytest.raises(OSError, match="is using it"):
                connect()
            assert is_relayed()
        connect().disconnect()


@pytest.mark.timeout(400)
def test_port_follows_its_segment_between_nodes_of_one_computer_and_refuses_another_site(tmp_path):
    (source := tmp_path / "gauge.py").write_text(GAUGE)
    env = {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    tool("install", source, **env)
    packages = next(tmp_path.glob("drivers/*/lib/*/site-packages"))
    (packages / "test-packages.pth").write_text(sysconfig.get_path("purelib"))
    code = Code(tmp_path / ".labkeeper/projects/gauge")

    with contextlib.ExitStack() as stack:
        path, text = stack.enter_context(serial_port(line := Line(aV=1, bV=2))), HEAD
        for unit in "ab":
            keys = {"settings": {"unit": unit}, "timeout": "5s", "attached_to": NODES}
            text = add_device(text, code, unit, "Gauge", f"serial://{path}", **keys)
        site = stack.enter_context(Site(tmp_path / "site", text, node_toml=LONG_LEASE, env=env))
        lab = stack.enter_context(labkeeper.Lab(site.endpoints, timeout=60))

        def assert_reads(value):
            line.values.update(aV=value, bV=-value)
            good(lab, "hall/a/value", lambda read: read == value)
            good(lab, "hall/b/value", lambda read: read == -value)

        assert_reads(1)
        with (
            Site(tmp_path / "other", text, nodes=1, node_toml=LONG_LEASE, env=env) as other,
            labkeeper.Lab(other.endpoints, timeout=60) as other_lab,
        ):
            seen(other_lab, "hall/a/value", lambda reading: "is using it" in reading.why)

        # Only the node is suspended, and the processes of its drivers still have the port.
        owner = site.owner("hall")
        os.kill(owner.process.pid, signal.SIGSTOP)
        try:
            assert_reads(2)
        finally:
            os.kill(owner.process.pid, signal.SIGCONT)

        site.wait_for_sessions()
        site.owner("hall").kill()
        assert_reads(3)

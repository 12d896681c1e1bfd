"""A safe action does not wait behind a command that can stay open for hours."""

import socketserver
import subprocess
import threading
from pathlib import Path

import pytest
from forced_site import start_site
from harness import PROGRAM, Site, on_free_ports, until
from rigging import HEAD, good

import labkeeper

# The Modbus exception "server device busy".
BUSY = "exception:6"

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
speed = { register = "holding:12", type = "f64", access = "rw", ramp = 1 }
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


@pytest.mark.parametrize("tag", ["purge", "flow", "speed"])
def test_safe_action_ends_a_command_that_waits_for_another_device(tmp_path: Path, tag: str) -> None:
    with (
        start_site(tmp_path, nodes=1, rack=DEVICES, programs=("Purge",)) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/purge/state")
        run = lab.start_run("hall/purge", {"command": tag})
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
        assert lab.measure("hall/rack/speed").value == 0


def test_safe_action_ends_a_started_ramp_that_waits_for_another_device(tmp_path: Path) -> None:
    devices = DEVICES.replace("ramp = 1 ", "ramp = 0.01 ")
    with (
        start_site(tmp_path, nodes=1, rack=devices, programs=("Purge",)) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/purge/state")
        run = lab.start_run("hall/purge", {"command": "speed"})
        lab.set("hall/rack/may_continue", True, wait="verified")
        until(lambda: lab.measure("hall/rack/speed").value > 0, "the ramp has started")

        site.fault("cooler", "no_answer")
        until(lambda: "hall/cooler/comm-fault" in site.cli("alarms"), "the cooler has a fault")
        lab.call("hall/rack/off", wait="written", timeout=20)

        site.fault("cooler", None)
        ended = lab.wait_run(run, 60, check=False)
        assert ended.state == "failed"
        assert "the safe action hall/rack/off" in ended.message


def test_safe_action_ends_a_running_ramp_that_names_it_as_its_stop(tmp_path: Path) -> None:
    devices = DEVICES.replace("ramp = 1 ", 'ramp = 0.01, stop = "off", position = "speed" ')
    with (
        Site(tmp_path, on_free_ports(HEAD + devices), nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/rack/speed")
        ramp = lab.set("hall/rack/speed", 1, wait="committed")
        until(lambda: lab.measure("hall/rack/speed").value > 0, "the ramp has started")

        lab.call("hall/rack/off", wait="written")
        assert lab.command(ramp.id).state == "cancelled"


def test_safe_action_names_the_ramp_that_goes_on(tmp_path: Path) -> None:
    devices = DEVICES.replace("ramp = 1 ", "ramp = 0.01 ")
    with (
        Site(tmp_path, on_free_ports(HEAD + devices), nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/rack/speed")
        lab.set("hall/rack/speed", 1, wait="committed")
        until(lambda: lab.measure("hall/rack/speed").value > 0, "the ramp has started")

        def notes_of(action: str) -> str:
            command = [PROGRAM, "call", action, "--endpoint", site.endpoints]
            return subprocess.run(command, capture_output=True, text=True, check=True).stderr

        assert "goes on" not in notes_of("hall/rack/purge")
        assert "labkeeper stop hall/rack/speed" in notes_of("hall/rack/off")

        lab.stop("hall/rack/speed")
        assert "goes on" not in notes_of("hall/rack/off")


@pytest.mark.parametrize("tag", ["purge", "flow", "speed"])
def test_safe_action_ends_a_command_for_which_the_device_is_busy(tmp_path: Path, tag: str) -> None:
    with (
        Site(tmp_path, on_free_ports(HEAD + DEVICES), nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/rack/level")
        site.fault("rack", BUSY)

        send = lab.call if tag == "purge" else lab.set
        earlier = send(f"hall/rack/{tag}", 1, wait="committed", expires="1h")
        site.cli("call", "hall/rack/off", "--as", "bob", "--wait", "committed")

        with pytest.raises(labkeeper.DeviceFailed, match=r"LAB3016.*safe action hall/rack/off"):
            lab.command(earlier.id, wait="written", timeout=20, check=True)


FURNACE = """
[devices.furnace]
segment = "hall"
driver = "line"
address = "127.0.0.1:PORT"
poll = "100ms"
timeout = "500ms"
line.reply = "^OK$"
[devices.furnace.tags]
temperature = { ask = "T?", type = "f64" }
off = { write = "OFF", type = "bool", access = "w", action = { safe = true } }
[devices.furnace.tags.target]
write = "SP {value:.1}"
type = "f64"
access = "w"
verify = { readback = "temperature", tolerance = 1, timeout = "1h" }
"""


def test_safe_action_ends_a_setpoint_whose_response_was_lost(tmp_path: Path) -> None:
    commands: list[str] = []

    class Furnace(socketserver.StreamRequestHandler):
        """Stays cold, and confirms no setpoint."""

        def handle(self) -> None:
            for line in self.rfile:
                text = line.decode().strip()
                if text == "T?":
                    self.wfile.write(b"20\n")
                    continue

                commands.append(text)
                if text == "OFF":
                    self.wfile.write(b"OK\n")

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Furnace) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        text = HEAD + FURNACE.replace("PORT", str(server.server_address[1]))

        with (
            Site(tmp_path, text, nodes=1) as site,
            labkeeper.connect(site.endpoints, timeout=60) as lab,
        ):
            good(lab, "hall/furnace/temperature")
            heating = lab.set("hall/furnace/target", 800, wait="committed")
            until(lambda: commands, "the setpoint is sent")

            lab.call("hall/furnace/off", wait="written")
            with pytest.raises(labkeeper.OutcomeUnknown, match="the safe action hall/furnace/off"):
                lab.command(heating.id, wait="verified", check=True)

        server.shutdown()
    assert commands == ["SP 800.0", "OFF"]

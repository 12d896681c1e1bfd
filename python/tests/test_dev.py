"""`labkeeper dev`, judged at the instruments: reloads, errors, a second command, the stop, a
restart, and the move to a site.
"""

import contextlib
import json
import os
import random
import signal
import socket
import tomllib
from concurrent.futures import ThreadPoolExecutor

import pytest
from adapters import Line
from conftest import LONG_LEASE
from harness import Site, free_port, http, until
from rigging import good, serving
from terminal import Terminal

import labkeeper
from labkeeper._access._dev_port import find_port
from labkeeper._dev.__main__ import split_by_file
from labkeeper._dev.folder import Device, Folder
from labkeeper._dev.watch import Watch
from labkeeper.driver import Twin
from labkeeper.driver._code import Code
from labkeeper.driver._deployment._script import create_state_dir, open_code
from labkeeper.driver._execution._port import ConfigError

OVEN = """\
from labkeeper.driver import Driver, tag
from scaling import FACTOR

class Oven(Driver):
    def open(self): self.link.ask("OPEN")
    def close(self): self.link.ask("CLOSE")

    @tag(poll="100ms")
    def reading(self) -> float: return FACTOR

    @tag(limits=(0, 80), safe=0)
    def power(self) -> float: return float(self.link.ask("POWER?"))

    @power.write
    def write_power(self, value): self.link.ask(f"POWER {value}")
"""
SOAK = """\
from labkeeper.program import Program

class Soak(Program):
    def run(self, lab):
        try:
            self.once("heat", lab.set, "bench/oven/power", 40)
            self.sleep("1h")
        finally:
            self.once("cool", lab.set, "bench/oven/power", 5)
"""
BUSY = """\
import time
from labkeeper.driver import Driver, action, tag
from labkeeper.program import Computed, timer

class Rack(Driver):
    @tag(safe=0)
    def power(self) -> float: return float(self.link.ask("POWER?"))

    @power.write
    def write_power(self, value): self.link.tell(f"POWER {value}")

    @tag(safe=0, stop="halt")
    def field(self) -> float: return float(self.link.ask("FIELD?"))

    @field.write(timeout="5min")
    def write_field(self, value):
        time.sleep(0 if value else 3)
        self.link.tell(f"FIELD {value}")

    @action
    def halt(self) -> None: ...

    @action(timeout="1h")
    def scan(self):
        self.link.tell("SCAN 1")
        while True:
            time.sleep(0.05)
            yield

class Thermostat(Computed):
    @timer(every="1s")
    def heat(self) -> None: self.lab.set("bench/rack/power", 30)
"""
# Drops the first Ctrl-C of `labkeeper dev`, as Python does in a finalizer.
DROP_CTRL_C = """\
import contextlib, signal

def install(number, handler, install=signal.signal):
    def drop(*arguments):
        with contextlib.suppress(KeyboardInterrupt):
            handler(*arguments)
    return install(number, drop if getattr(handler, "__name__", "") == "_interrupt_once" else handler)

signal.signal = install
"""  # noqa: E501


class Instrument(Twin):
    def __init__(self):
        self.power, self.commands = b"0", []

    def answer(self, sent):
        words = sent.split()
        if words != [b"POWER?"]:
            self.commands.append(sent.decode().strip())
        if words[0] == b"POWER":
            self.power = words[1]
        return self.power + b"\n"


def edit_limit_in_browser(port, version, maximum):
    edit = {
        "path": ["devices", "oven", "tags", "power", "limits"],
        "json": json.dumps({"min": 0, "max": maximum}),
    }
    _, body = http(
        port,
        "POST",
        "/api/v1/site/edit",
        json.dumps({"baseVersion": version, "edits": [edit], "actor": "ann"}),
    )
    assert int(json.loads(body).get("version", 0)) == version + 1, body


@pytest.fixture
def terminal(tmp_path, monkeypatch):
    (folder := tmp_path / "work").mkdir()
    monkeypatch.chdir(folder)
    for name, text in {"oven.py": OVEN, "scaling.py": "FACTOR = 1", "soak.py": SOAK}.items():
        (folder / name).write_text(text)
    return Terminal(folder)


@pytest.mark.timeout(400)
def test_a_day_at_the_bench(terminal):
    (terminal.folder / "lamp.py").write_text(
        OVEN.replace("from scaling import FACTOR", "FACTOR = 7").replace(", safe=0", "")
    )
    with (
        serving(Instrument) as oven,
        serving(Instrument) as lamp,
        socket.create_server(("127.0.0.1", taken := free_port())),
    ):
        lamp_link = f"TCPIP::{lamp.address.replace(':', '::')}::SOCKET?backend=@py"
        with terminal.dev(
            "oven.py",
            "--link",
            f"tcp://{oven.address}",
            "--timeout",
            "20s",
            "soak.py",
            "--port",
            taken,
        ) as dev:
            terminal.expect(
                r"is in use.*live plot: "
                r"http://127.0.0.1:\d+/trends\?of=bench/oven/reading,bench/oven/power&.*Ctrl-C"
            )
            lab = labkeeper.connect(timeout=60)
            assert good(lab, "bench/oven/reading") == 1
            assert "another `labkeeper dev` runs" in terminal.run(
                "dev", "lamp.py", "--link", lamp_link, "--timeout", "20s"
            )
            assert good(lab, "bench/lamp/reading") == 7
            assert "bench/lamp/reading" in terminal.run("get")
            lab.set("bench/lamp/power", 3, wait="verified")

            terminal.save("oven.py", OVEN + "    def (:\n")
            terminal.expect(
                f'previous version keeps running:\n  File "{terminal.folder}/oven.py", line 16\n'
                ".*SyntaxError"
            )
            terminal.save("oven.py", OVEN.replace("(0, 80)", "(80, 0)"))
            terminal.expect("previous version keeps running:.*limits")
            edited = "import vendor\n" + OVEN.replace("80", "50").replace(
                "def reading", "def value"
            )
            terminal.save("oven.py", edited)
            terminal.expect("No module named 'vendor'.*pip install")
            assert lab.measure("bench/oven/reading") == 1 and oven.twin.commands == ["OPEN"]
            (terminal.folder.parent / "libraries/vendor.py").touch()
            terminal.expect(
                r'reading is removed; if you have renamed it, was=\["bench/oven/reading"\]'
            )
            assert good(lab, "bench/oven/value") == 1 and oven.twin.commands == [
                "OPEN",
                "CLOSE",
                "OPEN",
            ]
            assert lab.read("bench/oven/power").limits == (0, 50)

            good(lab, "bench/soak/state")
            lab.set("bench/soak/running", True)
            until(lambda: oven.twin.power == b"40.0", "the program heats")
            terminal.save("soak.py", SOAK.replace("40", "41"))
            terminal.expect("soak.py will be loaded after the run")
            os.killpg(dev.pid, signal.SIGINT)
            assert dev.wait() == 0
            terminal.expect("bench/lamp/power has no safe value; its last setpoint is 3")
        assert oven.twin.commands[3:] == ["POWER 40.0", "POWER 5.0", "POWER 0.0", "CLOSE"]
        assert lamp.twin.commands == ["OPEN", "POWER 3.0", "CLOSE"]
        assert find_port() is None

        terminal.run("dev", "--remove", "lamp")
        terminal.save("scaling.py", "FACTOR = 1 / 0")
        with terminal.dev("oven.py", "--port", free_port()) as dev:
            terminal.expect(
                "previous version keeps running:.*scaling.py.*ZeroDivisionError.*Ctrl-C"
            )
            lab = labkeeper.connect(timeout=60)
            assert good(lab, "bench/oven/value") == 1
            assert ",7,,,,good" in terminal.run("history", "bench/lamp/reading", "--csv")
            edit_limit_in_browser(
                find_port() + 80, json.loads(terminal.run("site", "show", "--json"))["version"], 60
            )
            terminal.save("scaling.py", "FACTOR = 2")
            good(lab, "bench/oven/value", lambda value: value == 2)
            assert lab.read("bench/oven/power").limits == (0, 60)
            terminal.save("oven.py", edited.replace('self.link.ask("OPEN")', "typo"))
            terminal.expect(
                f'a driver has failed: NameError.*File "{terminal.folder}/oven.py", line 6, in open'
            )
            assert "name your site with --endpoint" in terminal.run(
                "driver", "deploy", "oven.py", status=2
            )
            terminal.save(
                "oven.py",
                edited.replace('self.link.ask(f"POWER {value}")', 'raise ValueError("jammed")'),
            )
            terminal.expect("bench/oven/value = 2")
            dev.send_signal(signal.SIGHUP)
            terminal.expect("stopping")
            dev.send_signal(signal.SIGINT)
            terminal.expect("bench/oven/power may NOT be at its safe value.*jammed")
            assert dev.wait() == 1
        assert len(lamp.twin.commands) == 3


@pytest.mark.timeout(300)
def test_stop_makes_outputs_safe_despite_a_timer_a_long_setter_and_a_long_action(terminal):
    terminal.save("rack.py", BUSY)
    with serving(Line) as rack:
        devices = ["rack.py", "--class=Rack", "--link", f"tcp://{rack.address}", "--timeout=4s"]
        devices += ["rack.py", "--class=Thermostat", "--device=thermostat", "--timeout=20s"]
        for arguments in (devices, []):
            with terminal.dev(*arguments, "--port", free_port()) as dev:
                terminal.expect("Ctrl-C")
                lab = labkeeper.connect(timeout=60)
                good(lab, "bench/rack/power", lambda power: power == 30)
                lab.set("bench/rack/field", 5, wait="verified")
                if not arguments:
                    lab.run("bench/rack/scan", wait="committed")
                    until(lambda: rack.twin.values["SCAN"], "the action runs")
                dev.send_signal(signal.SIGINT)
                assert (dev.wait(), rack.twin.values["POWER"], rack.twin.values["FIELD"]) == (
                    0,
                    0,
                    0,
                )
            (terminal.folder.parent / "libraries/sitecustomize.py").write_text(DROP_CTRL_C)


@pytest.mark.timeout(300)
def test_stop_excludes_a_sweep_that_goes_on_and_reports_a_failed_cleanup(terminal):
    def sweep(lab):
        while terminal.process.poll() is None:
            with contextlib.suppress(labkeeper.LabError):
                lab.set("bench/oven/power", 7, wait="written", timeout=2)

    terminal.save("soak.py", SOAK.replace('power", 5', 'power", 500'))
    with serving(Instrument) as oven:
        with terminal.dev(
            "oven.py",
            "--link",
            f"tcp://{oven.address}",
            "--timeout",
            "20s",
            "soak.py",
            "--port",
            free_port(),
        ) as dev:
            terminal.expect("Ctrl-C")
            lab = labkeeper.connect(timeout=60)
            good(lab, "bench/soak/state")
            runs = [lab.start_run("bench/soak", queue=True) for _ in range(2)]
            until(lambda: oven.twin.power == b"40.0", "the program heats")
            with ThreadPoolExecutor() as pool:
                pool.submit(sweep, labkeeper.connect(timeout=2))
                os.killpg(dev.pid, signal.SIGINT)
                try:
                    status = dev.wait()
                finally:
                    dev.kill()  # The sweep goes on until then.
            assert (oven.twin.power, status) == (b"0.0", 1)
            terminal.expect("runs resume bench/soak.*bench/soak has not finished its cleanup.*500")
        with terminal.dev("--port", free_port()) as dev:
            terminal.expect("Ctrl-C")
            lab = labkeeper.connect(timeout=60)
            assert [lab.get_run(run).state for run in runs] == ["failed", "queued"]
            lab.set("bench/oven/power", 3, ramp_per_s=10, wait="verified")
            terminal.run("control", "take", "device/soak", "--reason", "a lock on another device")
            os.killpg(dev.pid, signal.SIGINT)
            assert (dev.wait(), oven.twin.power) == (0, b"0.0"), "a finished ramp needs no stop"


@pytest.mark.timeout(300)
def test_file_moves_to_a_new_site_and_a_narrowed_limit_follows(terminal, tmp_path):
    terminal.env["LABKEEPER_DRIVERS"] = str(tmp_path / "drivers")
    with (
        serving(Instrument) as oven,
        Site(tmp_path / "site", "", nodes=1, node_toml=LONG_LEASE, env=terminal.env) as site,
    ):
        link, folder = f"tcp://{oven.address}", Folder(terminal.folder)
        deploy = ["driver", "deploy", "oven.py", "--endpoint", site.endpoints, "--timeout", "30s"]
        create_state_dir(folder.root)
        folder.save({"oven": Device("oven.py", link, timeout="20s")})
        folder.publish_port(1)
        assert "`labkeeper dev` controls this instrument" in terminal.run(
            *deploy, "--link", link, status=2
        )
        (folder.path / "port").unlink()
        assert "will not start oven again" in terminal.run(*deploy, "--link", link)
        assert folder.devices() == {} and 'timeout = "20s"' in site.cli("site", "show")
        lab = labkeeper.connect(site.endpoints, timeout=60)
        assert good(lab, "bench/oven/reading") == 1
        terminal.save(
            "oven.py", OVEN.replace("(0, 80)", "(-5, 50)").replace("def reading", "def value")
        )
        assert "power.limits changes from" in terminal.run(*deploy)
        good(lab, "bench/oven/value")
        assert {tag: reading.limits for tag, reading in lab.read_all("**").items()} == {
            "bench/oven/power": (-5, 50),
            "bench/oven/value": None,
        }
        edit_limit_in_browser(site.nodes["lab-a"].http_port, 2, 60)
        terminal.run(*deploy, "--overwrite")
        assert lab.read("bench/oven/power").limits == (-5, 50)


def test_mistakes_in_the_command_line_are_named(terminal):
    for name in ("my-oven.py", "time.py"):
        (terminal.folder / name).touch()
    for arguments, expected in [
        ([], "no devices yet"),
        (["ofen.py"], "ofen.py does not exist"),
        (["my-oven.py"], "like oven_2.py"),
        (["time.py"], "would hide the module time"),
        (["oven.py", "--link", "oven"], "not a valid link"),
        (["--link", "own"], "name the driver's file"),
        (["oven.py", "--remove", "ofen"], "there is no device ofen"),
    ]:
        [line] = terminal.run("dev", *arguments, status=2).splitlines()
        assert expected in line
    assert not (terminal.folder / ".labkeeper").exists()


def test_options_belong_to_the_file_before_them():
    options = [
        ["--link", "own"],
        ["--link=own"],
        ["--set", "file=x.py"],
        ["--leave-outputs"],
        ["--remove", "oven"],
    ]
    for seed in range(100):
        rng = random.Random(seed)
        groups = [
            [
                f"{name}.py",
                *(word for option in rng.sample(options, rng.randrange(4)) for word in option),
            ]
            for name in "abc"
        ]
        groups[0][:0] = rng.choice(options)
        assert split_by_file([word for group in groups for word in group]) == groups, seed


def test_file_that_is_missing_or_half_written_for_a_moment_is_loaded_once(terminal):
    file = terminal.folder / "oven.py"
    watch = Watch(file)
    terminal.save("soak.py", "")
    assert not watch.has_changed() and not watch.has_changed()
    file.rename("oven.py~")
    assert not watch.has_changed()
    file.write_text(OVEN[:20])
    assert not watch.has_changed()
    file.write_text(OVEN)
    assert not watch.has_changed() and watch.has_changed()


def test_single_file_becomes_a_project_with_its_imports_and_data(terminal):
    (terminal.folder / "tables").mkdir()
    files = {
        "tables/__init__.py": "import h11",
        "tables/k.bin": "",
        "scaling.py": "import tables, os",
        "gain[1].csv": "",
    }
    for name, text in files.items():
        (terminal.folder / name).write_text(text)
    (file := terminal.folder / "oven.py").write_text(f"{OVEN}GAIN = 'gain[1].csv'\n")
    assert "gain[1].csv is not copied" in open_code(file).unlisted_data()
    project = Code(open_code(file).write_project())
    assert [line.partition("==")[0] for line in project.dependencies] == ["h11"]
    assert project.files() == [
        "oven.py",
        "pyproject.toml",
        "requirements.txt",
        "scaling.py",
        "tables/__init__.py",
        "tables/k.bin",
    ]
    file.write_text(
        '# /// script\n# dependencies = ["vendor"]\n#\n# tool.labkeeper.data = ["*.csv"]\n# ///\n'
        f"{OVEN}",
        newline="\r\n",
    )
    project = Code(open_code(file).write_project())
    assert project.dependencies == ["vendor"] and "gain[1].csv" in project.files()
    assert (
        tomllib.loads((project.folder / "pyproject.toml").read_text())["project"]["name"] == "oven"
    )
    file.write_text('# /// script \n# dependencies = ["vendor"] \n# /// \n')
    assert open_code(file).dependencies == ["vendor"]
    file.write_text("# /// script\n# dependencies = [\n# ///\n")
    with pytest.raises(ConfigError, match="is not TOML"):
        open_code(file)


def test_saved_driver_waits_for_the_run_that_reads_it(terminal):
    terminal.save(
        "log.py",
        "from labkeeper.program import Procedure\nclass Log(Procedure):\n    def run(self):\n"
        "        while True: self.record(x=self.measure('bench/oven/reading')); self.sleep(0.1)\n",
    )
    with (
        serving(Instrument) as server,
        terminal.dev(
            "oven.py", "--link", f"tcp://{server.address}", "log.py", "--port", str(free_port())
        ),
    ):
        terminal.expect("the web UI is at")
        with labkeeper.connect(timeout=60) as lab:
            good(lab, "bench/oven/reading")
            good(lab, "bench/log/state")
            run = lab.start_run("bench/log")
            until(lambda: len(lab.load_run(run.id)), "the run has a row")

            terminal.save("scaling.py", "FACTOR = 2")
            terminal.expect("oven.py will be loaded after the run")
            lab.stop_run(run)
            good(lab, "bench/oven/reading", lambda reading: reading == 2)
            assert set(lab.load_run(run.id)["x"]) == {1}

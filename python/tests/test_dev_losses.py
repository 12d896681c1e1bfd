"""`labkeeper dev` and `driver deploy` lose nothing: no protection, package, saved code or written
file, and no client its site.
"""

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
import sysconfig
import tomllib
from types import SimpleNamespace

import pytest
from adapters import Line
from conftest import LONG_LEASE
from harness import Site, free_port, until
from rigging import HEAD, good, serving, tool
from terminal import Terminal
from wheel_building import write_wheel

import labkeeper
import labkeeper.aio
from labkeeper._access._dev_port import find_port
from labkeeper._dev.folder import Folder
from labkeeper._dev.loader import _LAUNCHER
from labkeeper._dev.shutdown import _describe_output
from labkeeper.driver._deployment import _copies
from labkeeper.driver._deployment._script import open_code
from labkeeper.types import Setpoint

OVEN = """\
from labkeeper.driver import Driver, tag

class Oven(Driver):
    @tag(poll="200ms")
    def temperature(self) -> float: return float(self.link.ask("T?"))

    @tag(limits=(0, 100), safe=0)
    def power(self) -> float: return float(self.link.ask("P?"))

    @power.write
    def write_power(self, value): self.link.tell(f"P {value}")
"""
WATCHER = """\
from labkeeper.driver import tag
from labkeeper.program import Computed

class Watcher(Computed):
    @tag
    def ok(self) -> bool: return True
"""
INTERLOCK = """
[interlocks.overheat]
stage = "interlock"
require = "bench/oven/temperature < 80 and bench/watcher/ok"
tags = ["bench/oven/power"]
max_age = "1m"
"""
ANNEAL = """\
from pathlib import Path
from labkeeper.program import Program

class Anneal(Program):
    def run(self, lab):
        self.record(top=900)
        self.until("bench/oven/power", above=1)
        import recipe
        self.record(top=recipe.TOP)
        (Path(__file__).parent / "fit.csv").write_text(str(recipe.TOP))
"""
METER = """\
from labkeeper.driver import Driver, tag

class Meter(Driver):
    def open(self): self.meter = self.link.visa()

    @tag
    def volts(self) -> float: return float(self.meter.query("V?"))
"""


def open_terminal(parent, **files):
    (folder := parent / "work").mkdir(parents=True)
    for name, text in files.items():
        (folder / f"{name}.py").write_text(text)
    return Terminal(folder)


def stop(terminal):
    terminal.process.send_signal(signal.SIGINT)
    assert terminal.process.wait() == 0


@pytest.mark.timeout(400)
def test_site_gets_the_protections_of_dev_or_the_deployment_is_refused(tmp_path, monkeypatch):
    terminal = open_terminal(tmp_path, oven=OVEN, watcher=WATCHER)
    terminal.env["LABKEEPER_DRIVERS"] = str(tmp_path / "drivers")
    monkeypatch.chdir(terminal.folder)
    with (
        serving(lambda: Line(T=20)) as oven,
        Site(tmp_path / "site", HEAD, nodes=1, node_toml=LONG_LEASE, env=terminal.env) as site,
    ):
        link = f"tcp://{oven.address}"
        devices = ["oven.py", "--link", link, "--timeout=20s", "watcher.py", "--timeout=20s"]
        with terminal.dev(*devices, "--port", free_port()):
            terminal.expect("Ctrl-C")
            edited = terminal.run("site", "show").replace("max = 100.0", "max = 40") + INTERLOCK
            edited += '\n[groups.rig]\ndevices = ["oven"]\n'
            edited += f'[notify.phone]\nwebhook = "http://127.0.0.1:{free_port()}"\n'
            (tmp_path / "edited.toml").write_text(edited)
            terminal.run("site", "apply", tmp_path / "edited.toml", "--yes")
            with pytest.raises(labkeeper.Rejected, match="change them in the driver's class"):
                labkeeper.connect(timeout=60).set("bench/oven/power", 90)
            assert "in the driver's class" in terminal.run(
                "set", "bench/oven/power", "90", status=1
            )
            stop(terminal)

        deploy = ["driver", "deploy", "--endpoint", site.endpoints, "--timeout=30s"]
        deploy += ["--segment=hall"]
        oven_options = ["oven.py", "--link", link, "--device=furnace"]
        refusal = terminal.run(*deploy, *oven_options, status=1)
        assert "interlock overheat" in refusal and "no device watcher" in refusal
        assert site.json("site", "show")["version"] == 1

        assert "will not start watcher again" in terminal.run(*deploy, "watcher.py")
        assert list(Folder(terminal.folder).devices()) == ["oven"]

        # The interlock reads the actor that has left, so that stays in the configuration.
        with terminal.dev():
            terminal.expect("watcher stays in the configuration.*Ctrl-C")
            assert "overheat is removed with it" in terminal.run("dev", "--remove", "oven")
            stop(terminal)

        assert "interlock overheat" in terminal.run(*deploy, *oven_options)
        active = tomllib.loads(site.cli("site", "show"))
        assert active["groups"] == {"rig": {"devices": ["furnace"]}}
        assert active["notify"]["phone"]["segments"] == ["hall"]
        assert "in the site file" in terminal.run(
            "set", "hall/furnace/power", "90", "--endpoint", site.endpoints, status=1
        )

        lab = labkeeper.connect(site.endpoints, timeout=60)
        until(lambda: "healthy" in site.cli("interlocks"), "the interlock has a verdict")
        assert lab.set("hall/furnace/power", 90, check=False).error.code == "LAB3005"
        lab.set("hall/furnace/power", 30, wait="verified")
        oven.twin.values["T"] = 150
        until(lambda: oven.twin.values["P"] == 0, "the interlock switches the heater off")


@pytest.mark.timeout(400)
def test_deploy_adds_pyvisa_and_fails_for_a_crash_but_not_for_an_instrument_that_is_off(tmp_path):
    terminal = open_terminal(tmp_path, meter=METER)
    terminal.env["LABKEEPER_DRIVERS"] = str(tmp_path / "drivers")
    # This wheel points to the PyVISA of the tests, so that nothing is downloaded.
    write_wheel(tmp_path / "wheels", "pyvisa", 1, {"tests.pth": sysconfig.get_path("purelib")})
    with (
        serving(lambda: Line(V=2)) as meter,
        Site(tmp_path / "site", "", nodes=1, node_toml=LONG_LEASE, env=terminal.env) as site,
    ):
        deploy = ["driver", "deploy", "meter.py", "--endpoint", site.endpoints, "--timeout=30s"]
        deploy += ["--wheels", str(tmp_path / "wheels")]
        output = terminal.run(*deploy, "--link", f"127.0.0.1:{free_port()}")
        assert "the link needs pyvisa" in output
        assert "warning: bench/meter is configured, but not all of its tags have a value" in output
        assert "bench/meter has started" in terminal.run(*deploy, "--link", meter.address)

        # Until the slow start fails, the tag keeps the good value of the previous code.
        slow_crash = "import time; time.sleep(2); import vendor; self.meter ="
        terminal.save("meter.py", METER.replace("self.meter =", slow_crash))
        assert "does not start: ModuleNotFoundError" in terminal.run(*deploy, status=1)

        terminal.save("meter.py", METER.replace("self.meter.query", "typo"))
        assert re.search("warning: bench/meter/volts is bad:.*typo", terminal.run(*deploy))

        # Without the program `labkeeper`, the command uses the API.
        terminal.save("meter.py", METER.replace("self.link.visa", "typo"))
        alone = subprocess.run(
            [sys.executable, "-m", "labkeeper.driver", *deploy[1:]],
            cwd=terminal.folder,
            env=terminal.env | {"PATH": os.defpath},
            capture_output=True,
            text=True,
        )
        assert alone.returncode == 1 and "does not start: NameError" in alone.stderr, alone.stderr


@pytest.mark.timeout(400)
def test_each_run_has_one_version_of_the_saved_code_and_its_files_stay(tmp_path, monkeypatch):
    terminal = open_terminal(tmp_path, oven=OVEN, anneal=ANNEAL, recipe="TOP = 900")
    monkeypatch.chdir(terminal.folder)

    def save(top):
        terminal.save("anneal.py", ANNEAL.replace("900", str(top)))
        terminal.save("recipe.py", f"TOP = {top}")

    def tops(run):
        return list(lab.load_run(lab.wait_run(run, 120))["top"])

    with serving(Line) as oven:
        devices = ["oven.py", "--link", oven.address, "--timeout=20s", "anneal.py", "--timeout=20s"]
        with terminal.dev(*devices, "--port", free_port()):
            terminal.expect("Ctrl-C")
            lab = labkeeper.connect(timeout=60)
            good(lab, "bench/anneal/state")

            first, second = (lab.start_run("bench/anneal", queue=True) for _ in range(2))
            good(lab, "bench/anneal/state", lambda state: state == "running")
            save(800)
            terminal.expect("anneal.py will be loaded after the run")
            lab.set("bench/oven/power", 5)
            assert (tops(first), tops(second)) == ([900, 900], [800, 800])

            save(700)
            assert tops(lab.start_run("bench/anneal", queue=True)) == [700, 700]

            terminal.save("anneal.py", ANNEAL + "def (:\n")
            failed = lab.wait_run(lab.start_run("bench/anneal", queue=True), 120, check=False)
            assert (failed.state, failed.rows) == ("failed", 0)
            assert "anneal.py was not loaded" in failed.message and "SyntaxError" in failed.message

            save(600)
            good(lab, "bench/anneal/running", lambda running: not running)
            started = json.loads(terminal.run("runs", "start", "bench/anneal", "--json"))
            assert tops(started["id"]) == [600, 600]

            terminal.expect("those files are now in .*written.*fit.csv")
            fits = sorted(file.read_text() for file in terminal.folder.rglob("fit.csv"))
            assert fits == ["600", "700", "800", "900"]


@pytest.mark.timeout(400)
def test_saved_driver_that_drops_an_output_of_a_run_waits_for_that_run(tmp_path, monkeypatch):
    heat = ANNEAL.replace("self.record(top=900)", 'self.once("on", lab.set, "bench/oven/power", 1)')
    terminal = open_terminal(tmp_path, oven=OVEN, anneal=heat, recipe="TOP = 900")
    monkeypatch.chdir(terminal.folder)

    with serving(Line) as oven:
        devices = ["oven.py", "--link", oven.address, "--timeout=20s", "anneal.py", "--timeout=20s"]
        with terminal.dev(*devices, "--port", free_port()):
            terminal.expect("Ctrl-C")
            lab = labkeeper.connect(timeout=60)
            good(lab, "bench/anneal/state")
            run = lab.start_run("bench/anneal")
            good(lab, "bench/oven/power", lambda power: power == 1)

            terminal.save("oven.py", OVEN.replace("power", "heat"))
            terminal.expect("oven.py will be loaded after the run: anneal has a run in progress")
            lab.set("bench/oven/power", 5)
            assert lab.wait_run(run, 120).state == "done"
            until(lambda: "bench/oven/heat" in lab.read_all("bench/oven/*"), "the file is loaded")


@pytest.mark.timeout(400)
def test_clients_stay_with_the_bench_of_their_directory(tmp_path, monkeypatch):
    ours, theirs = (open_terminal(tmp_path / name, oven=OVEN) for name in "ab")
    port = free_port()
    monkeypatch.chdir(ours.folder)

    with serving(Line) as our_oven, serving(Line) as their_oven, asyncio.Runner() as loop:
        with ours.dev("oven.py", "--link", our_oven.address, "--timeout=20s", "--port", port):
            ours.expect("Ctrl-C")
            endpoint = f"127.0.0.1:{find_port()}"
            notebook, unused = labkeeper.connect(timeout=60), labkeeper.aio.Lab(timeout=60)
            named, named_async = labkeeper.Lab(endpoint, timeout=3), labkeeper.aio.Lab(endpoint)
            good(notebook, "bench/oven/power")
            named.set("bench/oven/power", 1)
            loop.run(named_async.set("bench/oven/power", 1))
            stop(ours)

        with theirs.dev("oven.py", "--link", their_oven.address, "--timeout=20s", "--port", port):
            theirs.expect("Ctrl-C")
            with pytest.raises(labkeeper.Unreachable, match="another site"):
                named.set("bench/oven/power", 9)
            # The loop must run once to notice that its connection is closed.
            loop.run(asyncio.sleep(0.01))
            with pytest.raises(labkeeper.Unreachable, match="another site"):
                loop.run(named_async.set("bench/oven/power", 9))

            # A new client in a directory whose node is stopped tries the default port.
            with monkeypatch.context() as patched:
                patched.setattr("labkeeper._access._settings.PORT_DEFAULT", port)
                with pytest.raises(labkeeper.Unreachable, match="of another directory"):
                    labkeeper.Lab(timeout=3).set("bench/oven/power", 9)

            # The command line recognizes another `dev` by this name.
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
                assert probe.connect_ex(f"\0labkeeper-dev-{endpoint}") == 0

            with ours.dev():
                ours.expect("Ctrl-C")
                new_port = find_port()
                good(notebook, "bench/oven/power")
                notebook.set("bench/oven/power", 2, wait="verified")
                loop.run(unused.set("bench/oven/power", 3, wait="verified"))
                assert (our_oven.twin.values["P"], their_oven.twin.writes) == (3, [])
                stop(ours)
            stop(theirs)

        with ours.dev():
            ours.expect("Ctrl-C")
            assert find_port() == new_port != port


def test_only_unchanged_copied_files_are_deleted(tmp_path):
    folder, written = tmp_path / "copy", tmp_path / "written"

    def create():
        (folder / "code/__pycache__").mkdir(parents=True)
        for name in ("code/a.py", "code/gain.csv"):
            (folder / name).write_text("1")
        _copies.store_listing(folder)
        for name in ("code/__pycache__/a.pyc", "enabled"):
            (folder / name).touch()

    create()
    assert _copies.discard(folder, written, generated=["enabled"]) == ""
    assert list(tmp_path.iterdir()) == []

    create()
    for name in ("code/gain.csv", "code/.fit", "code/made.py", "above.csv"):
        (folder / name).write_text("2")
    note = _copies.discard(folder, written, generated=["enabled"])
    [kept] = written.iterdir()
    assert list(_copies.listing(kept)) == [
        "above.csv",
        "code/.fit",
        "code/gain.csv",
        "code/made.py",
    ]
    assert str(kept) in note and not folder.exists()


def test_written_file_outlasts_a_new_project_and_a_new_installation(tmp_path):
    (source := tmp_path / "oven.py").write_text(OVEN)
    (open_code(source).write_project() / "fit.csv").write_text("run")
    project = open_code(source).write_project()

    tool("install", project, "--into", tmp_path / "drivers")
    [installed] = (tmp_path / "drivers").glob("*/code")
    (installed / "fit.csv").write_text("site")
    assert "fit.csv" in tool("install", project, "--into", tmp_path / "drivers", "--again")

    kept = tmp_path.glob("*/written/*/*")
    assert sorted(file.read_text() for file in kept) == ["run", "site"]


@pytest.mark.parametrize(
    ("state", "is_good", "expected"),
    [
        ("verified", True, "its last setpoint is 9 W"),
        ("failed", True, "it reads 3 W, and the command for 9 W is failed"),
        ("unknown", False, "its value is not known, and the command for 9 W is unknown"),
    ],
)
def test_refused_value_is_not_reported_as_the_last_setpoint(state, is_good, expected):
    reading = SimpleNamespace(value=3, unit="W", is_good=is_good)
    assert _describe_output(reading, Setpoint(9, 1, state, "ann", "", "")) == expected


MAGNET = """\
import time
from labkeeper.driver import Driver, action, tag

class Magnet(Driver):
    device_timeout = "20s"
    tesla = 0.0

    @tag(stop="halt")
    def field(self) -> float: return self.tesla

    @field.write(timeout="10min")
    def write_field(self, value):
        for _ in range(80):
            time.sleep(0.1)
            yield
        self.tesla = value

    @action
    def halt(self): pass

    @tag(ramp=1)
    def heater(self) -> float: return vars(self).get("watts", 0.0)

    @heater.write
    def write_heater(self, value): self.watts = value
"""


@pytest.mark.timeout(400)
def test_command_line_waits_for_a_long_setter_and_a_ramp_unless_it_has_a_timeout(tmp_path):
    terminal = open_terminal(tmp_path, magnet=MAGNET)
    port = free_port()
    with terminal.dev("magnet.py", "--link", "own", "--port", port):
        terminal.expect("Ctrl-C")
        with labkeeper.Lab(f"127.0.0.1:{port}", timeout=60) as lab:
            good(lab, "bench/magnet/field")
        assert 'timeout = "20s"' in terminal.run("site", "show")

        field, heater = ["set", "bench/magnet/field"], ["set", "bench/magnet/heater"]
        wait = "--wait=verified"
        assert ": verified" in terminal.run(*field, "1", wait)
        assert ": verified" in terminal.run(*heater, "15", wait)
        assert "LAB3018" in terminal.run(*field, "2", wait, "--timeout=5s", status=1)
        assert "LAB3018" in terminal.run("--timeout=5s", *heater, "100", wait, status=1)


def test_driver_that_is_not_enabled_ends_with_its_node(tmp_path):
    launcher = tmp_path / "bin" / "python"
    launcher.parent.mkdir()
    launcher.write_text(_LAUNCHER.replace("\n", "\necho waiting\n", 1))
    launcher.chmod(0o755)

    command = ["sh", "-c", '"$0" & wait', launcher]
    with subprocess.Popen(command, stdout=subprocess.PIPE, process_group=0) as node:
        assert node.stdout.readline() == b"waiting\n"
        node.kill()
        node.wait()
        try:
            # The output ends when the launcher does.
            node.communicate(timeout=30)
        except subprocess.TimeoutExpired:
            os.killpg(node.pid, signal.SIGKILL)
            raise

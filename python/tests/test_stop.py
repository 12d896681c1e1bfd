"""Moves and stops of a Python driver, and verification at slow and silent devices."""

import asyncio
import os
import pty
import subprocess

import pytest
from conftest import LONG_LEASE, settled
from harness import Site, until
from rigging import HEAD, good, tool

import labkeeper
import labkeeper.aio
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site
from labkeeper.ophyd import signal_rw

TARGET, CHANNELS = "hall/axis/target", 100
AXIS = """
import time
from labkeeper.driver import DeviceError, Driver, action, tag

class Axis(Driver):
    _target, _state, _level = 0.0, "idle", 0.0

    @tag(stop="halt", done={"tag": "state", "equals": "idle"}, relative_tolerance=1e-5)
    def target(self) -> float:
        return self._target

    @target.write
    def write_target(self, value: float) -> None:
        self._target, self._state = value, "moving"

    @tag()
    def state(self) -> str:
        return self._state

    @action()
    def halt(self) -> None:
        self._state = "idle"

    @action(timeout="1h")
    def home(self):
        while True:
            self._state = "moving"
            time.sleep(0.01)
            yield "homing"

    @tag(verify={"readback": "level", "tolerance": 0, "timeout": "1h"})
    def level(self) -> float:
        if self._level:
            raise DeviceError("no response")
        return self._level

    @level.write
    def write_level(self, value: float) -> None:
        self._level = value

    @tag()
    def runaway(self) -> float:
        return time.monotonic()

    @tag(stop="ignore", verify={"readback": "runaway", "tolerance": 1000})
    def creep(self) -> float:
        return 0.0

    @tag(stop="ignore", done="runaway", verify={"readback": "runaway", "tolerance": 0.01})
    def liar(self) -> float:
        return 0.0

    @tag()
    def encoder(self) -> float:
        return time.monotonic() // 1

    @tag(stop="ignore", verify={"readback": "encoder", "tolerance": 1000})
    def stepper(self) -> float:
        return 0.0

    @tag(done="runaway", verify={"readback": "runaway", "tolerance": 0.01})
    def unstoppable(self) -> float:
        return 0.0

    @stepper.write
    def write_stepper(self, value: float) -> None: ...

    @unstoppable.write
    def write_unstoppable(self, value: float) -> None: ...

    @creep.write
    def write_creep(self, value: float) -> None: ...

    @liar.write
    def write_liar(self, value: float) -> None: ...

    @action()
    def ignore(self) -> None: ...

class Crate(Driver):
    _values = {}
"""
CHANNEL = """
    @tag(verify={"readback": "cN", "tolerance": 0, "timeout": "1ms"})
    def cN(self) -> int:
        return self._values.get(N, 0)

    @cN.write
    def write_cN(self, value: int):
        time.sleep(0.03)
        self._values[N] = value
"""


@pytest.fixture(scope="module")
def hall(tmp_path_factory):
    folder, env = (
        tmp_path_factory.mktemp("axis"),
        {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))},
    )
    (folder / "pyproject.toml").write_text('[project]\nname = "axis"\nversion = "1"\n')
    (folder / "axis.py").write_text(
        AXIS + "".join(CHANNEL.replace("N", str(number)) for number in range(CHANNELS))
    )
    tool("install", folder, **env)
    code, text = Code(folder), HEAD
    for cls, poll in (("Axis", "100ms"), ("Crate", "1m")):
        keys = {
            "segment": "hall",
            "driver": "python",
            "code": code.title,
            "digest": code.digest(),
            "class": cls,
            "link": "own",
        }
        text = update_site(
            text, cls.lower(), keys | {"poll": poll, "timeout": "20s"}, tags(code.load(cls))
        )[0]
    with (
        Site(tmp_path_factory.mktemp("site"), text, nodes=1, node_toml=LONG_LEASE, env=env) as site,
        settled(site) as site.lab,
    ):
        yield site


def test_bluesky_stops_a_move(hall):
    async def main():
        signal = signal_rw(labkeeper.aio.connect(hall.endpoints, timeout=60), float, TARGET)
        await signal.connect()
        status = signal.set(5)
        await asyncio.to_thread(good, hall.lab, TARGET, lambda value: value == 5)
        await signal.stop()
        with pytest.raises(labkeeper.Cancelled):
            await status

    asyncio.run(main())
    assert hall.lab.measure("hall/axis/state").value == "idle"


@pytest.mark.parametrize("stopped", [TARGET, "hall/axis/home"])
def test_stop_ends_running_and_waiting_actions(hall, stopped):
    running, waiting = (hall.lab.run("hall/axis/home", wait="committed") for _ in range(2))
    until(lambda: hall.lab.command(running.id).progress, "the action runs")
    hall.lab.stop(stopped)
    assert [
        hall.lab.command(command.id, wait="written").state for command in (running, waiting)
    ] == ["cancelled"] * 2


@pytest.mark.parametrize("tag", ["creep", "liar", "stepper", "unstoppable"])
def test_stop_fails_while_the_readback_moves(hall, tag):
    with pytest.raises(labkeeper.NotStopped):
        hall.lab.stop(f"hall/axis/{tag}", timeout=6)


def test_keys_survive_the_site_file_and_a_csv_file(hall, tmp_path):
    site, csv, shown = tmp_path / "site.toml", tmp_path / "tags.csv", hall.cli("site", "show")
    keys = ['stop = "halt"', 'done = { tag = "state", equals = "idle" }']
    site.write_text(shown)
    hall.cli("site", "export", site, "--tags", csv)
    site.write_text(shown.replace(keys[0], "").replace(keys[1], ""))
    hall.cli("site", "import", site, "--tags", csv)
    assert all(key in site.read_text() for key in keys)


def test_burst_of_setpoints_is_verified(hall):
    async def main():
        lab = labkeeper.aio.connect(hall.endpoints, timeout=120)
        return await asyncio.gather(
            *(lab.set(f"hall/crate/c{number}", 7) for number in range(CHANNELS))
        )

    assert {
        hall.lab.command(command.id, wait="verified").state for command in asyncio.run(main())
    } == {"verified"}


def test_set_on_a_terminal_fails_if_the_device_stops_responding(hall):
    screen, terminal = pty.openpty()
    try:
        command = [hall.program, "set", "hall/axis/level", "1", "--timeout", "10s"]
        assert (
            subprocess.run(command, env=hall.env, stdin=terminal, stdout=terminal).returncode == 1
        )
    finally:
        os.close(screen)
        os.close(terminal)

"""Runs the recipes of docs/guides/protect-equipment.md against models of their equipment."""

import contextlib
import itertools
import re
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import PROGRAM, ROOT
from profiles.bench import single_node
from profiles.eurotherm import STANDBY, Eurotherm
from profiles.lakeshore import LakeShore
from profiles.mercury import HOLD, RTOS, Mercury
from profiles.model import Model
from profiles.protocols import RtuModel, float_registers
from profiles.subject import PROFILES
from rig.device import Command
from rig.site import Client
from rig.waiting import TIMEOUT_S, expect

GUIDE = ROOT / "docs/guides/protect-equipment.md"


class Coil(RtuModel):
    """A supply whose current jumps to each written target."""

    target = current = 0.0

    def registers(self) -> dict[int, int]:
        return float_registers({0: self.target, 2: self.current})

    def write_registers(self, address: int, data: bytes) -> None:
        [value] = struct.unpack(">f", data)
        self.store(target=value, current=value)


class Water(RtuModel):
    flow = 5.0

    def registers(self) -> dict[int, int]:
        return float_registers({0: self.flow})


class Stand(RtuModel):
    pressure = 1e-6
    gate = turbo = 0

    def registers(self) -> dict[int, int]:
        return float_registers({0: self.pressure}) | {2: self.gate, 3: self.gate, 6: self.turbo}

    def write_registers(self, address: int, data: bytes) -> None:
        if address == 3:
            self.store(gate=int.from_bytes(data, "big"))
        else:
            self.store(turbo={4: 1, 5: 0}[address])


def recipe(heading: str) -> str:
    section = GUIDE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    text = "\n".join(re.findall(r"```toml\n(.*?)```", section, re.DOTALL))

    names = re.findall(r'profile = "(.*)"', text)
    profiles = [(PROFILES / f"{name}.toml").read_text() for name in names]
    return "\n".join(['[site]\nname = "Recipes"\n[segments.lab]', text, *profiles])


@contextlib.contextmanager
def running(heading: str, directory: Path, *models: Model) -> Iterator[Client]:
    """Applies a recipe. `models` are in the order of its devices."""
    ports = (model.port for model in models)
    text = re.sub(
        r'address = "10\..*"',
        lambda _: f'address = "127.0.0.1:{next(ports)}"\ntimeout = "{TIMEOUT_S}s"',
        recipe(heading),
    )
    (directory / "site.toml").write_text(text)

    with contextlib.ExitStack() as stack:
        for model in models:
            model.start(directory)
            stack.callback(model.close)

        site = stack.enter_context(single_node(directory))
        site.must("site", "apply", directory / "site.toml", "--yes")
        for name in re.findall(r"\[interlocks\.(.*)\]", text):
            site.expect_interlock(name, "healthy")
        yield site


@pytest.mark.parametrize("heading", ["A magnet", "A furnace", "A pump stand"])
def test_recipe_has_no_warning(heading: str, tmp_path: Path) -> None:
    (tmp_path / "site.toml").write_text(recipe(heading))
    command = [PROGRAM, "site", "check", "site.toml"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "warning" not in (result.stdout + result.stderr).lower()


def test_warm_magnets_are_discharged_from_where_they_are(tmp_path: Path) -> None:
    magnet, thermometers, coil = Mercury(), LakeShore(), Coil()
    thermometers.temperatures["B"] = 4.2
    magnet.field, magnet.target_field, magnet.activity = 1, 7, RTOS
    # Its register was reset.
    coil.current = 10

    with running("A magnet", tmp_path, magnet, thermometers, coil) as site:
        thermometers.temperatures["B"] = 20
        site.expect_interlock("magnet-cold", "pending")
        assert magnet.writes == [] and coil.writes == []

        expect("the coil is empty", lambda: coil.current == 0, extra_s=10)
        steps = [10, *coil.written("current")]
        assert all(0 <= before - after <= 2.1 for before, after in itertools.pairwise(steps))

        def is_bound_for_zero() -> bool:
            return (magnet.target_field, magnet.activity) == (0, RTOS)

        expect("the magnet sweeps to zero", is_bound_for_zero)
        refused = site.cli("stop", "lab/magnet/target_field")
        assert refused.returncode == 1 and "magnet-cold" in refused.stderr

        expect("the stop has held the magnet", lambda: magnet.written("activity").count(HOLD) > 1)
        expect("the magnet sweeps on", is_bound_for_zero, extra_s=10)
        magnet.skip(3600)
        assert magnet.field == 0 and set(magnet.written("target_field")) == {0}


def test_furnace_without_water_stays_off_after_the_reset(tmp_path: Path) -> None:
    furnace, water = Eurotherm(), Water()
    furnace.setpoint, furnace.temperature = 800, 600

    with running("A furnace", tmp_path, furnace, water) as site:
        ramp = Command(site, "lab/furnace/setpoint", 900)
        water.flow = 0
        expect("it is off", lambda: (furnace.mode, furnace.setpoint) == (STANDBY, 20))
        assert ramp.outcome() != "verified"

        water.flow = 5
        site.expect_interlock("furnace-water", "latched")
        site.must("interlocks", "reset", "furnace-water")
        site.must("set", "lab/furnace/mode", "run")
        assert furnace.output == 0


def test_pump_stand_stays_safe_during_its_trip(tmp_path: Path) -> None:
    stand = Stand()

    def expect_safe() -> None:
        expect("it is safe", lambda: (stand.gate, stand.turbo), lambda state: state == (0, 0))

    with running("A pump stand", tmp_path, stand) as site:
        site.must("set", "lab/stand/gate", "open")
        site.must("call", "lab/stand/turbo_start")
        stand.pressure = 5
        expect_safe()
        assert site.cli("call", "lab/stand/turbo_start").returncode != 0

        stand.gate = 1
        expect_safe()

        # The pump starts by itself when its power returns.
        with stand.lock:
            stand.cycle_power()
            stand.turbo = 1
        expect_safe()

        stand.turbo = 1
        expect(
            "a start by hand is reported",
            lambda: "against-pressure" in site.cli("alarms").stdout,
            extra_s=3,
        )

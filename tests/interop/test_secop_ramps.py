"""A trip brings a SECoP module to its safe value, and the module's status proves the arrival."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import peers
import pytest
from harness import Site, until
from support import HEAD, reading, running_site

pytestmark = pytest.mark.quick

SUPPLY = """
[interlocks.level]
stage = "interlock"
require = "hall/dev/level > 10"
tags = ["hall/dev/target"]
max_age = "5m"

[devices.dev]
segment = "hall"
driver = "secop"
equipment_id = "cryo.lab"
address = "127.0.0.1:{port}"
timeout = "10s"
tags.level = {{ parameter = "t:_level", type = "f64", access = "rw" }}
tags.floor = {{ parameter = "supply:_floor", type = "f64", access = "rw" }}
tags.value = {{ parameter = "supply:value", type = "f64" }}
tags.largest_move = {{ parameter = "supply:_largest_move", type = "f64" }}
tags.target = {{ parameter = "supply:target", type = "f64", access = "rw", safe = 0{keys} }}
"""
RAMP = ', safe_ramp = 2.5, ramp_interval = "200ms"'
# Two steps of that ramp, and rounding.
MOVE_MAX = 1.01


@contextlib.contextmanager
def supply_site(directory: Path, keys: str) -> Iterator[Site]:
    peer = peers.Frappy(directory / "peer")
    with (directory / "peer/cfg.py").open("a") as config:
        config.write("Mod('supply', 'frappy_modules.Supply', 'A supply')\n")

    text = HEAD + SUPPLY.format(port=peer.port, keys=keys)
    with peer, running_site(directory, text) as site:
        reading(site.lab, "hall/dev/value", value=5)
        yield site


def test_busy_module_gets_each_step_with_its_go(tmp_path: Path) -> None:
    with supply_site(tmp_path, RAMP) as site:
        site.lab.set("hall/dev/level", 0)

        reading(site.lab, "hall/dev/value", value=0)
        assert site.lab.get("hall/dev/largest_move").value <= MOVE_MAX


@pytest.mark.parametrize("keys", ["", RAMP], ids=["immediate", "ramped"])
def test_module_that_fails_at_its_safe_target_gets_another_go(tmp_path: Path, keys: str) -> None:
    with supply_site(tmp_path, keys) as site:
        site.lab.set("hall/dev/floor", 1e-9, wait="verified")
        site.lab.set("hall/dev/level", 0)
        reading(site.lab, "hall/dev/value", "bad")
        until(lambda: "system/not-safe/dev" in site.cli("alarms", "--json"), "the alarm is raised")

        site.lab.set("hall/dev/floor", 0)
        reading(site.lab, "hall/dev/value", value=0)

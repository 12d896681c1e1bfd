"""Compatibility with releases: this package keeps their public API, and the package of 0.2.0 works with this build's nodes."""

import os
import subprocess
import sys
import zipfile
from pathlib import Path

import public_api
import pytest
from conftest import LAB, LONG_LEASE, settled
from harness import ROOT, Site, on_free_ports
from rigging import RIG, good, recorder, site_toml, tool

import labkeeper

SCRIPT = """
import asyncio, time, labkeeper, labkeeper.aio
assert labkeeper.__version__ == "0.2.0"
LEVEL = "furnace/rack/level"

def until(condition):
    while not (seen := condition()):
        time.sleep(0.05)
    return seen

lab = labkeeper.connect(timeout=60)
with lab.control("furnace/rack"):
    assert [holder.scope for holder in lab.holders()] == ["device/rack"]
    outcome = lab.set(LEVEL, 2, unit="V", wait="verified")
assert (lab.command(outcome.id).state, outcome.actor) == ("verified", "ann")
assert next(update for update in lab.watch(LEVEL) if update[LEVEL].value == 2)[LEVEL].unit == "V"
assert lab.read(LEVEL).value == 2 and LEVEL in lab.get("**")
assert lab.set(LEVEL, 5000, check=False).error.code == "LAB3005"
assert lab.run("vacuum/wheel-1/step")
lab.set("furnace/rack/leak", True, wait="verified")
[alarm] = until(lambda: [alarm for alarm in lab.alarms() if alarm.name.endswith("/wet")])
assert alarm.acknowledge("seen").acknowledged
until(lambda: 2 in set(lab.history(LEVEL).to_pandas().value))
assert lab.export(LEVEL, "-1h", "export")

async def main():
    async with labkeeper.aio.connect(timeout=60) as lab:
        assert await lab.set(LEVEL, 3, wait="verified") and LEVEL in await anext(lab.watch(LEVEL))

asyncio.run(main())
"""


@pytest.fixture(scope="module")
def old_package(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """The environment in which Python imports the package of 0.2.0."""
    wheel = os.environ.get("LABKEEPER_RELEASED_0_2_WHEEL") or pytest.skip("needs the wheel of 0.2.0 in LABKEEPER_RELEASED_0_2_WHEEL")
    folder = tmp_path_factory.mktemp("released")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder)
    return {"PYTHONPATH": str(folder)}


def test_released_api_is_kept_and_gains_no_required_parameter() -> None:
    current, records = public_api.lines(), list(ROOT.glob("tests/released/*/promises/python.txt"))
    assert records
    for record in records:
        released = set(record.read_text().splitlines())
        removed = sorted(line for line in released - current if " requires " not in line)
        assert not removed, f"these are public since {record}: keep them, and add new names instead"
        required = sorted(line for line in current - released if " requires " in line and line.partition(" ")[0] in released)
        assert not required, f"programs written for {record} do not pass these: give them a default"


def test_client_of_0_2_0_works_with_authentication(old_package: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with Site(tmp_path, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True) as site:
        monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
        settled(site).close()
        subprocess.run([sys.executable, "-c", SCRIPT], env=site.env | old_package, cwd=tmp_path, check=True, timeout=120)


def test_a_driver_that_0_2_0_installed_runs_under_this_build(old_package: dict[str, str], tmp_path: Path) -> None:
    """An installed driver has its own copy of the package, which an upgrade of the node does not replace."""
    env = {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    tool("install", RIG.folder, **env, **old_package)
    [runtime] = tmp_path.glob("drivers/*/runtime/labkeeper/__init__.py")
    assert '__version__ = "0.2.0"' in runtime.read_text()
    with recorder() as instrument:
        text = site_toml(valve=("Valve", f"tcp://{instrument.address}"), sums=("Sums", "none"))
        with Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE, env=env) as site, labkeeper.Lab(site.endpoints, timeout=30) as lab:
            good(lab, "hall/valve/level")
            lab.set("hall/valve/level", 42, wait="verified")
            good(lab, "hall/sums/doubled", lambda doubled: doubled == 84)
            assert lab.run("hall/valve/do", arguments={"what": "named"}).result is None
            lab.measure("hall/valve/level")
        assert instrument.twin.received == ["OPEN", "LEVEL 42", "named"]

"""Compatibility with releases: this package keeps their public API, and their packages and runs
work with this build's nodes.
"""

import contextlib
import subprocess
import sys
import time
from pathlib import Path

import public_api
import pytest
from conftest import LAB, LONG_LEASE, settled
from harness import ROOT, WHEELS, Site, old_package, on_free_ports, until
from rigging import RIG, good, recorder, site_toml, tool

import labkeeper

# The site time at which the node in run.tar.xz was killed, and the random amount that its run had
# drawn.
RUN_KILLED_UNIX_MS, RUN_AMOUNT = 1_798_528_143_100, 298_099

SCRIPT = """
import asyncio, sys, time, labkeeper, labkeeper.aio
assert labkeeper.__version__ == sys.argv[1]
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

if labkeeper.__version__ != "0.2.0":
    assert lab.measure(LEVEL).value == 2
    assert lab.note("refilled", about="furnace/rack").number in [note.number for note in lab.notes()]
    lab.save_preset("night", rows={LEVEL: 1})
    assert lab.restore_preset("night").state == "done" and lab.until(LEVEL, near=1, within=0) == 1
    lab.save_screen("rack", f'[[cards]]\\ntype = "trend"\\ntraces = [{{ tag = "{LEVEL}" }}]')
    assert LEVEL in lab.screen("rack").text

if labkeeper.__version__ not in ("0.2.0", "0.3.0"):
    with lab.record_run("scan", {"points": 1}) as run:
        run.record(level=lab.measure(LEVEL))
    assert [(record.id, record.state) for record in lab.runs("scan")] == [(run.id, "done")]
    assert list(lab.load_run(run.id).to_pandas().level) == [1]

async def main():
    async with labkeeper.aio.connect(timeout=60) as lab:
        assert await lab.set(LEVEL, 3, wait="verified") and LEVEL in await anext(lab.watch(LEVEL))

asyncio.run(main())
"""  # noqa: E501


def test_released_api_is_kept_and_gains_no_required_parameter() -> None:
    current, records = public_api.lines(), list(ROOT.glob("tests/released/*/promises/python.txt"))
    assert records
    for record in records:
        released = set(record.read_text().splitlines())
        removed = sorted(line for line in released - current if " requires " not in line)
        assert not removed, f"these are public since {record}: keep them, and add new names instead"
        required = sorted(
            line
            for line in current - released
            if " requires " in line and line.partition(" ")[0] in released
        )
        assert not required, f"programs written for {record} do not pass these: give them a default"


@pytest.mark.parametrize("version", WHEELS)
def test_released_client_works_with_authentication(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = old_package(version, tmp_path)
    with Site(tmp_path, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True) as site:
        monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
        settled(site).close()
        subprocess.run(
            [sys.executable, "-c", SCRIPT, version],
            env=site.env | package,
            cwd=tmp_path,
            check=True,
            timeout=120,
        )


@pytest.mark.parametrize("version", WHEELS)
def test_a_driver_that_a_release_installed_runs_under_this_build(
    version: str, tmp_path: Path
) -> None:
    """An installed driver has its own copy of the package, which an upgrade of the node does not
    replace.
    """
    env = {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    tool("install", RIG.folder, **env, **old_package(version, tmp_path))
    [runtime] = tmp_path.glob("drivers/*/runtime/labkeeper/__init__.py")
    assert f'__version__ = "{version}"' in runtime.read_text()
    with recorder() as instrument:
        text = site_toml(valve=("Valve", f"tcp://{instrument.address}"), sums=("Sums", "none"))
        with (
            Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE, env=env) as site,
            labkeeper.Lab(site.endpoints, timeout=30) as lab,
        ):
            good(lab, "hall/valve/level")
            lab.set("hall/valve/level", 42, wait="verified")
            good(lab, "hall/sums/doubled", lambda doubled: doubled == 84)
            assert lab.run("hall/valve/do", arguments={"what": "named"}).result is None
            lab.measure("hall/valve/level")
        assert instrument.twin.received == ["OPEN", "LEVEL 42", "named"]


@pytest.mark.filterwarnings("ignore::labkeeper.ClockWarning")
@pytest.mark.parametrize("runtime", ["0.3.0", "0.4.0", "0.5.0", "current"])
def test_run_of_0_3_0_resumes_without_repeating_a_write(runtime: str, tmp_path: Path) -> None:
    """The run's first steps are in a snapshot, and the others in the log. The program is
    `dosing/dosing.py` in the archive.
    """
    package = {} if runtime == "current" else old_package(runtime, tmp_path)
    subprocess.run(
        ["tar", "-xf", ROOT / "tests/released/0.3.0/run.tar.xz", "-C", tmp_path], check=True
    )
    drivers, clock = {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}, tmp_path / "clock"
    tool("install", tmp_path / "dosing", **drivers, **package)
    # The clock continues from the kill, so the unfinished wait has not timed out.
    clock.write_text(
        f"rate = 1.0\nstep_ms = {RUN_KILLED_UNIX_MS - time.time_ns() // 1_000_000}\nstamps = true\n"
    )
    site = Site(
        tmp_path,
        "",
        nodes=1,
        node_toml=LONG_LEASE,
        env=drivers | {"LABKEEPER_CLOCK_FILE": str(clock)},
    )
    with contextlib.ExitStack() as stack:
        # Entering the site would initialize a new one.
        stack.push(site).nodes["lab-a"].start()
        lab = stack.enter_context(labkeeper.Lab(site.endpoints, timeout=30))
        good(lab, "hall/dosing/step", lambda step: "hall/dosing/stage" in step)
        stored = lab.program_run("dosing")
        assert (stored.id, stored.state) == ("10e148a0-1b10-48b2-8d7a-3b1ff4148506", "running")
        assert [step.kind for step in stored.steps] == [
            "once",
            "step",
            "once",
            "sleep",
            "until",
            "once",
            "until",
            "resume",
        ]
        assert good(lab, "hall/pump/received") == ""

        lab.set("hall/dosing/stage", 2, wait="verified")
        until(lambda: lab.program_run("dosing").state != "running", "the run has ended")
        ended = lab.program_run("dosing")
        assert (ended.id, ended.state, ended.steps[:6]) == (stored.id, "done", stored.steps[:6])
        # Both amounts are results of steps that 0.3.0 recorded.
        assert lab.measure("hall/pump/received").value == f"dose {RUN_AMOUNT}, dose 21, speed 0"

"""A seed gives the same valid plan each time, and one scenario of it can be saved and loaded."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from checks.settings import Output
from drawing import draw
from drawing.keys import program_features
from harness import PROGRAM
from plan import EDITS, HELD_LEVEL, PARKED_LEVEL, Event, Kind, Plan
from record import RunRecord
from running.edits import edit
from running.equipment import add_profiles
from running.python_devices import CODE, add_code
from running.removal import holder_keys

from labkeeper.driver import bench


def assert_valid(plan: Plan, directory: Path) -> None:
    plan.save(directory)
    command = [PROGRAM, "site", "check", directory / "site.toml"]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


def test_a_scenario_depends_only_on_its_seed_and_its_device() -> None:
    scenario = draw(1, device_count=3).only("d002")

    assert scenario == draw(1, device_count=9).only("d002")
    assert scenario != draw(2, device_count=3).only("d002")


def test_every_kind_of_event_is_drawn() -> None:
    plans = [draw(seed, device_count=5, run_count=1, equipment_count=4) for seed in range(25)]
    kinds = {event.kind for plan in plans for event in plan.events}

    assert kinds == set(Kind)


@pytest.mark.parametrize("seed", range(3))
def test_a_site_is_valid_before_and_after_its_edits(seed: int, tmp_path: Path) -> None:
    plan = draw(seed, device_count=60, features=program_features())
    assert_valid(plan, tmp_path)

    for event in plan.events:
        if event.kind in EDITS:
            edit(plan.site, event)
    assert_valid(plan, tmp_path)


def test_a_saved_scenario_is_valid_and_loads_unchanged(tmp_path: Path) -> None:
    scenario = draw(1, device_count=9, features=program_features()).only("d007")
    assert_valid(scenario, tmp_path)

    loaded = Plan.load(tmp_path)

    assert loaded.site == scenario.site
    for found, saved in zip(loaded.events, scenario.events, strict=True):
        assert found.value == pytest.approx(saved.value, nan_ok=True)
        assert replace(found, value=0) == replace(saved, value=0)


def test_a_run_is_an_independent_scenario(tmp_path: Path) -> None:
    plan = draw(1, device_count=9, run_count=3)
    scenario = plan.only("r001")
    scenario.save(tmp_path)

    assert scenario.runs() == ["r001"]
    assert Plan.load(tmp_path) == draw(1, device_count=1, run_count=2).only("r001")
    assert plan.only("d003") == draw(1, device_count=4).only("d003")


def test_a_site_with_runs_is_valid(tmp_path: Path) -> None:
    plan = draw(1, device_count=1, features=program_features(), run_count=12)
    add_code(plan.site)

    assert_valid(plan, tmp_path)


def test_equipment_is_an_independent_scenario(tmp_path: Path) -> None:
    plan = draw(1, device_count=9, run_count=1, equipment_count=5)
    plan.only("e003").save(tmp_path)

    assert Plan.load(tmp_path).equipment() == ["e003"]
    assert Plan.load(tmp_path) == draw(1, device_count=1, equipment_count=4).only("e003")
    assert plan.only("d003") == draw(1, device_count=4).only("d003")


def test_a_site_with_equipment_is_valid(tmp_path: Path) -> None:
    plan = draw(1, device_count=1, features=program_features(), equipment_count=100)
    add_code(plan.site)
    add_profiles(plan.site, tmp_path)

    assert_valid(plan, tmp_path)


@pytest.mark.parametrize("name", ["Sweep", "SweepProcedure"])
def test_the_program_of_a_run_replays_correctly(name: str) -> None:
    outputs = {"source": "east/source/level", "magnet": "east/magnet/field"}
    settings = outputs | {"point_count": 2, "stride": 15, "settle_s": 1}

    report = bench.run_program(CODE.load(name), settings=settings, kill_at="each step")

    assert report.state == "done"
    assert [write.value for write in report.writes] == [15, 15, 30, 30]


def test_the_removed_program_parks_its_source_after_a_stop() -> None:
    sweep = draw(1, device_count=1, run_count=1).site["devices"]["r000-sweep"]
    keys = holder_keys(RunRecord({"sweep": sweep}), cleanup_s=7)

    report = bench.run_program(
        CODE.load(keys["class"]), settings=keys["settings"], stop_after="1min"
    )

    assert report.state == "stopped"
    assert [write.value for write in report.writes] == [HELD_LEVEL, PARKED_LEVEL]


def test_a_new_unit_keeps_the_physical_settings() -> None:
    site = draw(1, device_count=20).site
    for name, device in site["devices"].items():
        output = Output("second", device["tags"]["second"])
        before = (output.safe, *output.pace, *output.safe_pace, output.tolerance)

        edit(site, Event(0, Kind.RESCALE, "second", 0.001, device=name))

        assert output.keys["unit"] == "A"
        assert (output.safe, *output.pace, *output.safe_pace, output.tolerance) == pytest.approx(
            before
        )

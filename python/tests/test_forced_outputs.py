"""A run on real nodes pauses before its next row when one of its outputs has left its value."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from forced_site import LEVEL, RACK, start_site, wait_for_lid
from harness import Site, until
from rigging import good

import labkeeper
from labkeeper import Lab, RunRecord

FIRST_WORD_OF_MINUS_ONE = 0xBFF0


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with start_site(tmp_path_factory.mktemp("forced")) as running:
        yield running


@pytest.fixture
def lab(site: Site) -> Iterator[Lab]:
    with labkeeper.connect(site.endpoints, timeout=60) as client:
        yield client


def run_with_trip(
    lab: Lab, program: str, *, sets_again: bool = False, reads: bool = False
) -> RunRecord:
    good(lab, f"{program}/state")
    wait_for_lid(lab, "healthy")
    lab.set("hall/rack/may_continue", False, wait="verified")
    run = lab.start_run(program, {"sets_again": sets_again, "reads": reads})
    until(lambda: len(lab.load_run(run)) == 1, "the first row is stored")

    lab.set("hall/rack/lid", 1, wait="verified")
    wait_for_lid(lab, "tripped")
    until(lambda: lab.measure(LEVEL).value == 0, "the level is safe")
    lab.set("hall/rack/lid", 0, wait="verified")
    wait_for_lid(lab, "healthy")

    lab.set("hall/rack/may_continue", True, wait="verified")
    return run


@pytest.mark.parametrize(
    ("decision", "state", "levels"), [("resume", "done", [5, 0]), ("end", "stopped", [5])]
)
@pytest.mark.parametrize("name", ["curve", "numbered"])
def test_run_pauses_and_pages_before_its_next_row(
    site: Site, lab: Lab, name: str, decision: str, state: str, levels: list[int]
) -> None:
    run = run_with_trip(lab, f"hall/{name}")
    until(lambda: "system/outage/site" in site.cli("alarms"), "the pause has an alarm")
    until(lambda: LEVEL in site.cli("outage"), "the pause names the output")
    assert len(lab.load_run(run)) == 1

    site.cli("outage", decision, f"program/{name}")
    ended = lab.wait_run(run, 60, check=False)
    assert ended.state == state
    assert "before row 1" in ended.warning
    assert lab.load_run(run)["level"].tolist() == levels
    assert lab.measure(LEVEL).value == 1, "the cleanup has run"


@pytest.mark.parametrize(
    ("program", "sets_again", "levels"),
    [("hall/curve", True, [5, 6]), ("hall/decay", False, [5, 0])],
)
def test_run_continues_if_it_sets_the_output_again_or_opts_out(
    lab: Lab, program: str, sets_again: bool, levels: list[int]
) -> None:
    run = run_with_trip(lab, program, sets_again=sets_again)
    assert not lab.wait_run(run, 60).warning
    assert lab.load_run(run)["level"].tolist() == levels


@pytest.mark.parametrize(("reads", "levels"), [(False, [5, 5]), (True, [5])])
def test_value_from_before_the_resume_is_not_recorded(
    site: Site, lab: Lab, reads: bool, levels: list[int]
) -> None:
    run = run_with_trip(lab, "hall/curve", reads=reads)
    until(lambda: LEVEL in site.cli("outage"), "the pause names the output")

    lab.set(LEVEL, 5, wait="verified")
    site.cli("outage", "resume", "program/curve")

    assert ("dropped" in lab.wait_run(run, 60).warning) == reads
    assert lab.load_run(run)["level"].tolist() == levels


@pytest.mark.parametrize(("name", "pauses"), [("curve", True), ("decay", False)])
def test_run_stores_no_row_after_its_output_has_left_the_setpoint(
    site: Site, lab: Lab, name: str, pauses: bool
) -> None:
    lose_level_in_run(site, lab, name, pauses)


def test_procedure_does_not_set_an_output_again_that_has_left_its_setpoint(
    site: Site, lab: Lab
) -> None:
    run = start_to_first_row(lab, "numbered", sets_again=True)

    site.write_register("rack", 0, 0)
    until(lambda: lab.read(LEVEL).value == 0, "the level has fallen")
    lab.set("hall/rack/may_continue", True, wait="verified")
    until(lambda: LEVEL in site.cli("outage"), "the pause names the output")
    assert lab.measure(LEVEL).value == 0

    site.cli("outage", "resume", "program/numbered")
    lab.wait_run(run, 60)
    assert lab.load_run(run)["level"].tolist() == [5, 6]


def test_alarm_of_an_earlier_setpoint_does_not_hide_a_new_loss(tmp_path: Path) -> None:
    with (
        start_site(tmp_path, nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/numbered/state")
        wait_for_lid(lab, "healthy")
        lab.set(LEVEL, 4, wait="verified")
        site.write_register("rack", 0, 0)
        until(lambda: "system/setpoint-lost/rack" in site.cli("alarms"), "the loss has an alarm")

        # The owner clears that alarm only at its next check, a second after it has raised it.
        start_to_first_row(lab, "numbered", sets_again=True)
        site.write_register("rack", 0, 0)
        until(lambda: lab.read(LEVEL).value == 0, "the level has fallen")
        lab.set("hall/rack/may_continue", True, wait="verified")

        until(lambda: is_held_back(lab) or level_setpoint(lab) != 5, "the run has decided")
        assert level_setpoint(lab) == 5
        until(lambda: LEVEL in site.cli("outage"), "the pause names the output")


def test_procedure_does_not_set_a_lost_output_whose_reading_has_become_bad(tmp_path: Path) -> None:
    rack = RACK.replace("safe = 0 }", "safe = 0, invalid = [-1] }")

    with (
        start_site(tmp_path, nodes=1, rack=rack) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        start_to_first_row(lab, "numbered", sets_again=True)
        site.write_register("rack", 0, 0)
        until(lambda: lab.read(LEVEL).value == 0, "the level has fallen")
        site.write_register("rack", 0, FIRST_WORD_OF_MINUS_ONE)
        until(lambda: lab.read(LEVEL).is_bad, "the level is bad")

        lab.set("hall/rack/may_continue", True, wait="verified")
        until(lambda: is_held_back(lab) or level_setpoint(lab) != 5, "the run has decided")
        assert level_setpoint(lab) == 5

        site.write_register("rack", 0, 0)
        until(lambda: LEVEL in site.cli("outage"), "the pause names the output")
        assert lab.measure(LEVEL).value == 0


def test_procedure_keeps_waiting_for_a_lost_output_whose_device_stalls(tmp_path: Path) -> None:
    with (
        start_site(tmp_path, nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        start_to_first_row(lab, "numbered", sets_again=True)
        site.write_register("rack", 0, 0)
        until(lambda: lab.read(LEVEL).value == 0, "the level has fallen")
        lab.set("hall/rack/may_continue", True, wait="verified")
        until(lambda: is_held_back(lab), "the run waits for the level")

        # The reading is stale for several seconds before the communication fault holds the run.
        site.fault("rack", "no_answer")
        until(lambda: "hall/rack/comm-fault" in site.cli("alarms"), "the device has a fault")
        assert level_setpoint(lab) == 5


def is_held_back(lab: Lab) -> bool:
    step = str(lab.read("hall/numbered/step").value)
    return step.startswith((f"(waiting for {LEVEL}", f"(paused, because {LEVEL}"))


def level_setpoint(lab: Lab) -> object:
    setpoint = lab.read(LEVEL).setpoint
    return setpoint and setpoint.value


def test_own_discrepancy_alarm_does_not_keep_a_run_going(tmp_path: Path) -> None:
    alarm = 'alarms = [{ name = "off", type = "discrepancy", tolerance = 1, priority = "high" }]'
    rack = RACK.replace("safe = 0 }", f"safe = 0, {alarm} }}")

    with (
        start_site(tmp_path, nodes=1, rack=rack) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        lose_level_in_run(site, lab, "curve", pauses=True)


def test_run_waits_from_the_first_reading_of_a_position_that_has_left(tmp_path: Path) -> None:
    keys = 'position = "actual", done = "idle", verify = { readback = "level", tolerance = 0.5 }'
    sensors = """
actual = { register = "holding:16", type = "f64", access = "rw", invalid = [-1] }
idle = { register = "coil:1", type = "bool", access = "rw" }"""
    rack = RACK.replace("safe = 0 }", f"safe = 0, {keys} }}{sensors}")

    with (
        start_site(tmp_path, nodes=1, rack=rack) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/rack/idle")
        lab.set("hall/rack/idle", True, wait="verified")
        lab.set("hall/rack/actual", 5, wait="verified")
        run = start_to_first_row(lab, "curve")

        # A position without a value may hide a quench, so the row waits for its next reading.
        lab.set("hall/rack/actual", -1, wait="written")
        until(lambda: not lab.read("hall/rack/actual").is_good, "the position is bad")
        lab.set("hall/rack/may_continue", True, wait="verified")
        until(lambda: LEVEL in str(lab.read("hall/curve/step").value), "the run waits for it")

        lab.set("hall/rack/actual", 0, wait="verified")
        until(lambda: LEVEL in site.cli("outage"), "the pause names the output")
        assert len(lab.load_run(run)) == 1


def start_to_first_row(lab: Lab, name: str, *, sets_again: bool = False) -> RunRecord:
    good(lab, f"hall/{name}/state")
    wait_for_lid(lab, "healthy")
    lab.set("hall/rack/may_continue", False, wait="verified")
    run = lab.start_run(f"hall/{name}", {"sets_again": sets_again, "reads": False})
    until(lambda: len(lab.load_run(run)) == 1, "the first row is stored")
    return run


def lose_level_in_run(site: Site, lab: Lab, name: str, pauses: bool) -> None:
    run = start_to_first_row(lab, name)

    # The run continues long before the alarm's delay has passed.
    site.write_register("rack", 0, 0)
    until(lambda: lab.read(LEVEL).value == 0, "the level has fallen")
    lab.set("hall/rack/may_continue", True, wait="verified")

    if pauses:
        until(lambda: LEVEL in site.cli("outage"), "the pause names the output")
        lab.set(LEVEL, 5, wait="verified")
        site.cli("outage", "resume", f"program/{name}")

    lab.wait_run(run, 60)
    assert lab.load_run(run)["level"].tolist() == ([5, 5] if pauses else [5, 0])

"""Runs and actors that use one source, on a real node, judged by what the source receives."""

import re
import time
from pathlib import Path

import pandas
import pytest
from conftest import LONG_LEASE
from harness import ROOT, Site, until
from rigging import HEAD, add_device, good, serving, tool
from workbench_site import Instrument

import labkeeper
from labkeeper.driver._code import Code

CODE = Code(Path(__file__).parent / "sharing")
PROGRAMS = {"first": "Hold", "second": "Hold", "late": "Late", "released": "Released"}
PROGRAMS |= {"night": "Night", "odd": "Odd"}
VOLTS = "hall/source/volts"


class Source(Instrument):
    def __init__(self):
        super().__init__()
        self.values["volts"] = 0.0


def start_site(folder, server, programs, more=""):
    env = {"LABKEEPER_DRIVERS": str(folder / "drivers")}
    tool("install", CODE.folder, **env)

    text = add_device(HEAD, CODE, "source", "Source", f"tcp://{server.address}")
    for name, cls in programs.items():
        text = add_device(text, CODE, name, cls, "none")
    return Site(folder, text + more, nodes=1, node_toml=LONG_LEASE, env=env)


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory):
    with (
        serving(Source) as server,
        start_site(tmp_path_factory.mktemp("site"), server, PROGRAMS | {"pid": "Pid"}) as site,
    ):
        yield site, server.twin


@pytest.fixture
def bench(shared_site):
    site, source = shared_site
    with labkeeper.Lab(site.endpoints, actor="ann", timeout=60) as lab:
        for name in PROGRAMS:
            good(lab, f"hall/{name}/state")
        for tag in ("first/go", "second/go", "source/volts", "source/output"):
            lab.set(f"hall/{tag}", False if tag.endswith("go") else 0, wait="verified")
        source.events.clear()
        yield lab, source


def start_holding(lab, volts=5):
    run = lab.start_run("hall/first", {"volts": volts})
    until(lambda: len(lab.load_run(run.id)), "the first run has set the source")
    return run


def finish(lab, run):
    lab.set(f"{run.program}/go", True)
    return lab.wait_run(run, 60, check=False)


def await_waiting(lab, run):
    return until(lambda: lab.get_run(run.id).waiting_for, "the run waits")


def test_second_sweep_waits_and_the_output_that_both_need_stays_on(bench):
    lab, source = bench
    first = start_holding(lab)
    second = lab.start_run("hall/second", {"volts": 2})
    assert await_waiting(lab, second) == f"{VOLTS}, which run {first.id} of first needs"
    good(lab, "hall/second/step", lambda step: f"waiting for {VOLTS}" in step)

    ended = [finish(lab, run) for run in (first, second)]
    assert [run.state for run in ended] == ["done", "done"]
    assert "the cleanup has skipped hall/source/output" in ended[0].warning
    assert ended[1].warning == ""
    assert [lab.load_run(run)["volts"].tolist() for run in (first, second)] == [[5, 5], [2, 2]]
    assert source.events == [
        *("output 1.0", "volts 5.0", "volts 0.0"),
        *("volts 2.0", "volts 0.0", "output 0.0"),
    ]


def test_run_that_has_sent_a_command_fails_unless_it_declares_or_shares_its_outputs(bench):
    lab, source = bench
    first = start_holding(lab)

    late = lab.wait_run(lab.start_run("hall/late"), 60, check=False)
    assert late.state == "failed" and "held_outputs" in late.message
    assert f"the cleanup has skipped {VOLTS}" in late.warning

    declared = lab.start_run("hall/late", {"declares": True})
    await_waiting(lab, declared)
    lab.stop_run(declared)
    assert lab.wait_run(declared, 60, check=False).state == "stopped"
    assert source.events == ["output 1.0", "volts 5.0"]

    lab.wait_run(lab.start_run("hall/late", {"shares": True}), 60)
    assert source.events[2:] == ["volts 7.0", "volts 0.0"]
    assert finish(lab, first).unsettled_rows == 1


def test_person_and_released_program_are_not_blocked_and_the_runs_say_so(bench):
    lab, _ = bench
    first = start_holding(lab)
    released = lab.start_run("hall/released")
    good(lab, VOLTS, lambda volts: volts == 3)
    lab.set(VOLTS, 4, wait="verified")
    until(lambda: f"ann set {VOLTS} to 4" in lab.get_run(released.id).warning, "it warns")

    ended = finish(lab, first)
    assert ended.state == "done" and f"another client changed {VOLTS}" in ended.warning
    assert lab.load_run(first)["setpoints.unsettled"].tolist() == [None, VOLTS]
    lab.wait_run(released, 60)


@pytest.mark.parametrize("fails", [False, True])
def test_inner_run_uses_its_callers_output_and_ends_before_the_callers_cleanup(bench, fails):
    lab, source = bench
    night = lab.start_run("hall/night", {"fails": fails})
    if not fails:
        good(lab, VOLTS, lambda volts: volts == 1)
        lab.stop_run(night)

    ended = lab.wait_run(night, 60, check=False)
    assert (ended.state, ended.warning) == ("failed" if fails else "stopped", "")
    assert lab.runs(program="hall/first", limit=1)[0].state == "stopped"
    assert source.events[-4:] == ["volts 1.0", "volts 0.0", "output 0.0", "volts -1.0"]


def test_run_does_not_wait_for_an_inner_run_behind_one_that_waits_for_it(bench):
    lab, _ = bench
    lab.set("hall/night/go", False, wait="verified")
    night = lab.start_run("hall/night")
    good(lab, VOLTS, lambda volts: volts == 5)
    other = lab.start_run("hall/first", {"declares": True})
    await_waiting(lab, other)

    lab.set("hall/night/go", True)
    assert "queued behind a run that waits" in lab.wait_run(night, 60, check=False).message
    assert finish(lab, other).state == "done"


def test_first_run_warns_of_the_plain_clock(bench):
    lab, _ = bench
    ended = lab.wait_run(lab.start_run("hall/odd", {"form": "clock"}), 60)
    assert "time.monotonic" in ended.warning


def test_until_does_not_trust_the_poll_from_before_a_setpoint(bench):
    lab, _ = bench
    assert lab.measure("hall/source/is_idle")
    ended = lab.wait_run(lab.start_run("hall/odd"), 60, check=False)
    assert ended.state == "failed" and "after 1s" in ended.message

    assert lab.measure("hall/source/is_idle")
    lab.set(VOLTS, 1)
    with pytest.raises(TimeoutError):
        lab.until("hall/source/is_idle", timeout=1)


def test_rows_join_the_history_as_they_are(bench):
    lab, _ = bench
    lab.set(VOLTS, 8, wait="verified")
    with lab.record_run("join") as run:
        until(lambda: 8 in lab.history(VOLTS, "-1min").to_pandas().value.values, "it is recorded")
        run.record(point=1)

    rows, history = lab.load_run(run.id).to_pandas(), lab.history(VOLTS, "-1min")
    assert pandas.merge_asof(rows, history.to_pandas(), on="time").value.tolist() == [8]
    assert VOLTS in pandas.merge_asof(rows, history.wide("1s"), on="time")


def restart(site, device):
    site.cli("tree", "restart", f"{site.leader().name}/ownership/segments/hall/python:{device}")


@pytest.mark.parametrize("form", ["crash in call", "crash"])
def test_three_crashes_end_a_run_with_its_cleanup(tmp_path, form):
    with (
        serving(Source) as server,
        start_site(tmp_path, server, {"odd": "Odd"}) as site,
        labkeeper.Lab(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/odd/state")
        ended = lab.wait_run(lab.start_run("hall/odd", {"form": form}), 90, check=False)

        assert ended.state == "failed" and "in another process" in ended.message
        assert sum(step.kind == "resume" for step in lab.run_journal(ended).steps) == 3
        assert server.twin.events == ["volts 5.0", "volts 0.0"]


def test_planned_restarts_do_not_end_a_run_and_keep_the_order_of_sets(shared_site, bench):
    (site, _), (lab, _) = shared_site, bench

    def hashed():
        run = lab.wait_run(lab.start_run("hall/odd", {"form": "hash"}), 60)
        assert run.warning == ""
        return lab.load_run(run)["hash"][0]

    def kinds():
        return [step.kind for step in getattr(lab.run_journal(run), "steps", ())]

    before = hashed()
    run = lab.start_run("hall/odd", {"form": "slow call"})
    until(lambda: "call" in kinds(), "the call has begun")
    for count in range(1, 5):
        restart(site, "odd")
        until(lambda count=count: kinds().count("resume") == count, "the run is resumed")

    lab.stop_run(run)
    restart(site, "odd")
    assert lab.wait_run(run, 60, check=False).state == "stopped"
    assert hashed() == before


def test_actor_keeps_its_changes_survives_its_bugs_and_commits_nothing_else(shared_site, bench):
    (site, _), (lab, source) = shared_site, bench

    def calls():
        return lab.call("hall/pid/count").result

    def stored(tag):
        setpoint = lab.read(f"hall/pid/{tag}").setpoint
        return setpoint and setpoint.value

    until(calls, "the timer runs")
    start, due = calls(), lab.read("hall/pid/control_due").setpoint.revision
    until(lambda: calls() > start + 10, "the timer repeats")
    assert lab.read("hall/pid/control_due").setpoint.revision == due
    assert "store_kept_tags" not in site.cli("audit")

    # The action's older assignment must not replace that of the `@on` method.
    action = lab.call("hall/pid/hold_idle", wait="committed")
    until(lambda: lab.command(action.id).state == "dispatched", "the action runs")
    source.values["gate"] = 1.0
    action.wait(60)
    until(lambda: (stored("phase"), stored("levels")) == ("HOT", "[0.0,1.0]"), "it is stored")

    source.values["gate"] = 7.0
    lab.set("hall/pid/target", -1)
    good(lab, "hall/pid/subscription_error", lambda error: "KeyError: 7" in error)
    good(lab, "hall/pid/timer_error", lambda error: "a negative target" in error)
    assert calls() > start + 10
    assert stored("levels") == "[0.0,1.0]"

    refused = lab.set("hall/pid/phase", "idle", wait="verified", check=False)
    assert "write it as IDLE" in str(refused.error)

    source.values["gate"] = 0.0
    good(lab, "hall/pid/levels", lambda levels: levels == "[0.0,1.0,0.0]")
    lab.call("hall/pid/halt")
    halted = calls()
    time.sleep(0.5)  # Five periods, in which nothing may happen.
    assert calls() == halted


def test_interlock_of_the_guide_switches_the_heater_off_when_its_actor_stays_down(tmp_path):
    guide = (ROOT / "docs/guides/actors.md").read_text()
    recipe = re.search(r"(?s)```toml\n(.*?)```", guide)[1].replace("thermostat", "pid")
    recipe = recipe.replace("hall/oven/power", VOLTS).replace("30s", "4s")
    with (
        serving(Source) as server,
        start_site(tmp_path, server, {"pid": "Pid"}, recipe) as site,
        labkeeper.Lab(site.endpoints, timeout=60) as lab,
    ):
        until(lambda: not lab.set(VOLTS, 5, wait="verified", check=False).error, "it heats")

        # Each new process starts, and crashes in its first call.
        lab.set("hall/pid/target", 666, wait="committed")
        until(lambda: server.twin.values["volts"] == 0, "the heater is off")

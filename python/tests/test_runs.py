"""Starts, queues and records of runs, under real nodes."""

import asyncio
import contextlib
import json
import os
import signal
import warnings

import pytest
from conftest import LONG_LEASE
from harness import Site, http, until
from rigging import RIG, good, recorder, site_toml, tool

import labkeeper
import labkeeper.aio

TIDY = "hall/steps"


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    env = {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))}
    tool("install", RIG.folder, **env)
    return env


@pytest.fixture
def instrument():
    with recorder() as server:
        yield server


@pytest.fixture
def start(tmp_path, env, instrument):
    """Starts a site whose program `Tidy` sets the level to 9, waits for `dwell`, and sets it to
    `off`.
    """
    with contextlib.ExitStack() as stack:

        def start(nodes=1):
            text = site_toml(valve=("Valve", f"tcp://{instrument.address}"), steps=("Tidy", "none"))
            site = stack.enter_context(
                Site(
                    tmp_path, text, nodes=nodes, env=env, node_toml=LONG_LEASE if nodes == 1 else ""
                )
            )
            lab = stack.enter_context(labkeeper.Lab(site.endpoints, actor="ann", timeout=30))
            good(lab, "hall/valve/pid")
            good(lab, "hall/steps/pid")
            return site, lab

        yield start


def levels(instrument):
    return [level for _, level in instrument.twin.levels]


def test_command_line_stops_a_run_by_its_number_or_its_program(start):
    site, lab = start()
    assert "nothing was stopped" in site.cli("stop", TIDY)

    for name in ("NUMBER", "steps", f"{TIDY}/running"):
        run = lab.start_run(TIDY, {"dwell": "1h"})
        until(lambda run=run: lab.get_run(run.id).state == "running", "the run has begun")

        assert f"run {run.id} is stop" in site.cli("stop", name.replace("NUMBER", str(run.id)))

        until(lambda run=run: lab.get_run(run.id).state == "stopped", "the run has stopped")


def test_run_and_logbook_have_both_values_of_an_edit(start):
    site, lab = start()
    lab.pause_queue(TIDY)
    run = lab.start_run(TIDY, {"off": 3}, queue=True)

    (change,) = lab.edit_run(run, {"off": 5}, reason="safer").changes

    assert (change.parameter, change.before, change.after) == ("off", "3", "5")
    assert (change.user, change.reason) == ("ann", "safer")
    (entry,) = site.json("logbook", "--kind", "change")
    assert (entry["detail"], entry["text"]) == (f"run {run.id}: off: 3 -> 5", "safer")


def test_queue_pauses_after_a_failure_and_each_run_keeps_its_own_record(start, instrument):
    site, lab = start()
    lab.set("hall/valve/level", 4, wait="verified")
    lab.set(f"{TIDY}/dwell", "1ms", wait="verified")
    lab.pause_queue(TIDY, reason="loading")
    first = lab.start_run(TIDY, {"off": 1}, label="wafer A7", queue=True, key="A7")
    broken = lab.start_run(TIDY, {"off": 2, "dwell": "a while"}, label="wafer A8", queue=True)
    last = site.json("runs", "start", TIDY, "off=3", "--label", "007", "--queue")["id"]
    assert [run.id for run in lab.run_queue(TIDY).waiting] == [first.id, broken.id, last]
    with pytest.raises(labkeeper.Rejected, match=r'no parameter "of"; it has dwell, off, pause'):
        lab.start_run(TIDY, {"of": 1}, queue=True)
    site.cli("runs", "resume", TIDY)
    with pytest.raises(labkeeper.RunNotDone, match="'a while' is not a duration"):
        lab.wait_run(broken, 60)
    with (
        pytest.warns(labkeeper.QueuePausedWarning, match="run 2 has failed"),
        pytest.raises(TimeoutError),
    ):
        lab.wait_run(last, 0.2)
    with (
        warnings.catch_warnings(action="error", category=labkeeper.QueuePausedWarning),
        pytest.raises(labkeeper.QueuePausedWarning),
    ):
        next(lab.follow_run(last))
    assert "system/run-queue/steps" in [alarm.name for alarm in lab.alarms()]
    lab.edit_run(last, {"off": 5})
    lab.resume_queue(TIDY)
    assert site.json("runs", "wait", last)["state"] == "done"
    assert levels(instrument) == [4, 9, 1, 9, 2, 9, 5]

    done = lab.start_run(TIDY, {"off": 1}, label="wafer A7", queue=True, key="A7")
    assert (done.id, done.state, done.user, done.warning) == (first.id, "done", "ann", "")
    assert (done.parameters, done.code) == (
        {"dwell": "1ms", "off": 1.0, "pause": False},
        f"{RIG.digest()} Tidy",
    )
    assert [lab.run_settings(run)["hall/valve/level"].setpoint for run in (first, broken)] == [4, 1]
    assert [step.name for step in lab.run_journal(first).steps if step.kind == "once"] == [
        "on",
        "off",
        "after",
    ]
    assert "self.sleep(self.dwell)" in lab.run_journal(broken).traceback
    assert lab.read(f"{TIDY}/off").setpoint is None

    async def search():
        async with labkeeper.aio.Lab(site.endpoints) as client:
            return await client.runs("WAFER", where="off>=1", start="-1h")

    assert [run.id for run in asyncio.run(search())] == [broken.id, first.id]
    assert (
        [run.id for run in lab.runs(where={"off": 5, "pause": False})]
        == [run.id for run in lab.runs(limit=1)]
        == [last]
    )
    with pytest.warns(
        labkeeper.NoMatchWarning,
        match='no parameter "of"; their parameters include dwell, off, pause',
    ):
        assert lab.runs(where="of>=1") == []
    with warnings.catch_warnings(action="error"):
        assert lab.runs(where="off>=100") == []
    assert [
        run["label"] for run in site.json("runs", "search", "wafer", "--state", "done")["runs"]
    ] == ["wafer A7"]
    page = json.loads(
        http(
            site.leader().http_port,
            "GET",
            "/api/v1/runs/list?conditions=off%3E1&conditions=off%3C9&limit=1",
        )[1]
    )
    assert ([run["label"] for run in page["runs"]], page["nextBeforeId"]) == (["007"], str(last))
    site.cli("runs", "delete", broken.id, "--yes")
    assert [run.id for run in lab.runs()] == [last, first.id]


def test_second_start_is_refused_and_a_stop_keeps_the_next_run_waiting(start, instrument):
    site, lab = start()
    lab.set(f"{TIDY}/running", True)
    good(lab, "hall/valve/level", lambda level: level == 9)
    lab.set(f"{TIDY}/off", 7, wait="verified")
    for second_start in (lambda: lab.set(f"{TIDY}/running", True), lambda: lab.start_run(TIDY)):
        with pytest.raises(labkeeper.Rejected, match="LAB3071"):
            second_start()
    queued, current = lab.start_run(TIDY, {"dwell": "1ms"}, queue=True), lab.run_queue(TIDY).current
    assert (current.user, current.parameters["off"], good(lab, f"{TIDY}/run_record", bool)) == (
        "ann",
        0,
        current.id,
    )
    assert lab.wait_run(lab.stop_run(current), 60, check=False).state == "stopped"
    assert (lab.get_run(queued).state, levels(instrument)) == ("queued", [9, 0])
    assert "the queue is paused: ann has stopped a run" in site.cli("runs", "queue")
    lab.resume_queue(TIDY)
    lab.wait_run(queued, 60)
    # The program has not yet reset its tag `running`, which must neither refuse nor stop the next
    # run.
    lab.wait_run(lab.start_run(TIDY, {"dwell": "1ms", "off": 1}), 60)
    assert levels(instrument) == [9, 0, 9, 7, 9, 1]

    # A process that dies just after it has opened a journal leaves no checkpoint. If that run is
    # stopped, it must not block the program.
    good(lab, f"{TIDY}/running", lambda is_running: not is_running)
    attempt = (
        int(
            json.loads(http(site.leader().http_port, "GET", "/api/v1/runs?device=steps")[1])["run"][
                "attempt"
            ]
        )
        + 1
    )
    http(
        site.leader().http_port,
        "POST",
        "/api/v1/runs/append",
        json.dumps({"device": "steps", "run": "left", "attempt": attempt}),
    )
    left = lab.run_queue(TIDY).current
    os.kill(good(lab, f"{TIDY}/pid"), signal.SIGKILL)
    assert (lab.wait_run(left, 60, check=False).state, len(levels(instrument))) == ("stopped", 6)


def test_run_keeps_its_parameters_and_its_queue_through_a_failover(start, instrument):
    site, lab = start(nodes=3)
    runs = [
        lab.start_run(TIDY, {"dwell": "1ms", "off": off, "pause": off == 1}, queue=True)
        for off in (1, 2)
    ]
    good(lab, f"{TIDY}/step", lambda step: step == "waiting for hall/valve/level")
    pid = good(lab, f"{TIDY}/pid")
    site.owner("hall").kill()
    good(lab, f"{TIDY}/pid", lambda new: new != pid)
    until(
        lambda: any(step.kind == "resume" for step in lab.run_journal(runs[0]).steps),
        "the run is resumed",
    )
    lab.set("hall/valve/level", 8, wait="verified")
    assert [lab.wait_run(run, 60).warning for run in runs] == ["", ""]
    assert levels(instrument) == [9, 8, 1, 9, 2]
    stored = json.loads(
        http(site.leader().http_port, "GET", f"/api/v1/runs/document?run={runs[0].id}&name=steps")[
            1
        ]
    )["json"]
    resumes = [
        json.loads(step["replay"])
        for step in json.loads(stored)["steps"]
        if step["kind"] == "resume"
    ]
    assert resumes == [{"node": site.owner("hall").name}]

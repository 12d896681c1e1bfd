"""Drivers and programs under real nodes."""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from anneal_faults import anneal, anneal_site, assert_same_as_undisturbed, journal
from conftest import LONG_LEASE
from harness import PROGRAM, Site, http, until
from rigging import HEAD, RIG, good, hosted, recorder, seen, site_toml, state_of, tool

import labkeeper
import labkeeper.aio
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._deployment import _deploy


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
def start(tmp_path, env):
    with contextlib.ExitStack() as stack:

        def start(text, nodes=1, node_toml=""):
            # Only a site of three nodes can fail over.
            node_toml += f"\n{LONG_LEASE}" if nodes < 3 else ""
            site = stack.enter_context(
                Site(tmp_path, text, nodes=nodes, env=env, node_toml=node_toml)
            )
            return site, stack.enter_context(labkeeper.Lab(site.endpoints, timeout=30))

        yield start


def over_tcp(instrument, **more):
    return "Valve", f"tcp://{instrument.address}", more


def with_own_link(instrument, **more):
    return "Valve", "own", {"settings": {"cable": instrument.address}, **more}


def operations(instrument):
    return [line.split()[0] for line in instrument.twin.received if line != "OPEN"]


def test_python_driver_behaves_like_any_other_device(start, instrument):
    text = site_toml(
        valve=over_tcp(instrument),
        gauge=("Gauge", "own"),
        sums=("Sums", "none"),
        typo=("Gauge", "own", {"class": "Gage"}),
    )
    text = text.replace(
        "tags.level]\n",
        'tags.level]\nalarms = [{ name = "full", type = "hi", limit = 40, priority = "low" }]\n',
    )
    site, lab = start(
        text
        + (
            '[devices.valve.tags.stray]\ntype = "f64"\n[devices.valve.tags.mute]\ntype = "f64"\n'
            "pushed = true\n"
        )
    )
    pid = good(lab, "hall/valve/pid")
    lab.set("hall/valve/level", 42, wait="verified")
    until(lambda: [alarm for alarm in lab.alarms() if "full" in alarm.name], "the alarm is raised")
    with pytest.raises(labkeeper.DeviceFailed, match="not thirteen"):
        lab.set("hall/valve/level", 13, wait="verified")
    assert instrument.twin.received == ["OPEN", "LEVEL 42"]
    lab.run("hall/valve/do", "flood")
    good(lab, "hall/valve/count", lambda count: count == 20_000)
    good(lab, "hall/sums/doubled", lambda doubled: doubled == 84)
    assert [
        reading.value for reading in lab.measure(["hall/valve/count", "hall/valve/level"]).values()
    ] == [20_000, 42]
    for tag, quality, expected in [
        ("gauge/missing", "bad:no_value", ""),
        ("sums/of_missing", "bad:device_error", "hall/gauge/missing is bad:no_value"),
        ("valve/stray", "bad:configuration", "Valve has no getter stray"),
        ("valve/mute", "bad:configuration", "Valve has no pushed tag mute"),
        ("typo/pid", "bad:configuration", "has no class Gage"),
    ]:
        seen(
            lab,
            f"hall/{tag}",
            lambda reading, quality=quality, expected=expected: (
                reading.quality == quality and expected in reading.why
            ),
        )
    instrument.cut()
    instrument.twin.level = b"7"
    good(lab, "hall/valve/level", lambda level: level == 7)
    assert good(lab, "hall/valve/pid") == pid
    until(
        lambda: "a print harms nothing" in (site.nodes["lab-a"].dir / "log").read_text(),
        "the print is logged",
    )
    site.apply(site_toml(gauge=("Gauge", "own")))
    until(lambda: state_of(pid) == "Z", "the process has ended with its device")


def test_three_errors_reopen_the_driver_and_a_crash_restarts_only_it(start, instrument):
    site, lab = start(
        site_toml(valve=with_own_link(instrument, timeout="2s"), gauge=("Gauge", "own"))
    )
    pid, neighbour = good(lab, "hall/valve/pid"), good(lab, "hall/gauge/pid")
    for errors, opened in [(2, 1), (3, 2)]:
        lab.run("hall/valve/do", f"stumble {errors}")
        instrument.twin.level = b"%d" % errors
        good(lab, "hall/valve/level", lambda level, errors=errors: level == errors)
        assert (instrument.twin.received.count("OPEN"), good(lab, "hall/valve/pid")) == (
            opened,
            pid,
        )
    for fault, expected in [
        ("bug", 'raise KeyError("a slip of the pen")'),
        ("segfault", "in string_at"),
        ("hang", "do hung for 3s"),
    ]:
        with pytest.raises(labkeeper.OutcomeUnknown):
            lab.run("hall/valve/do", fault)
        previous, pid = pid, good(lab, "hall/valve/pid", lambda new, old=pid: new != old)
        assert expected in site.cli("tree") + site.cli("tree", "--json") * (fault == "hang")
        assert state_of(previous) == "Z"
    assert good(lab, "hall/gauge/pid") == neighbour


def test_comm_fault_is_raised_despite_restarts_and_pushed_tags(start):
    _, lab = start(site_toml(crashing=("Valve", "own"), mute=("Mute", "own")))
    for device in ("crashing", "mute"):
        until(
            lambda name=f"hall/{device}/comm-fault": [
                alarm for alarm in lab.alarms() if name in alarm.name
            ],
            f"{device} has an alarm",
            30,
        )


def test_frozen_owner_is_taken_over_and_its_late_writes_are_fenced(start, tmp_path):
    with recorder() as a, recorder() as b, recorder() as c, hosted(c, tmp_path / "state") as host:
        site, lab = start(
            site_toml(
                tcp=over_tcp(a), own=with_own_link(b), host=("Valve", host), gauge=("Gauge", "own")
            ),
            nodes=3,
        )
        # The process of `own` is stopped last, because its lease timer kills it about a second
        # later.
        pids = {name: good(lab, f"hall/{name}/pid") for name in ("tcp", "host", "own")}
        reader, owner = good(lab, "hall/gauge/pid"), site.owner("hall")
        for name in pids:
            lab.run(f"hall/{name}/do", "late", wait="committed")
        until(
            lambda: {state_of(pid) for pid in pids.values()} == {"T"},
            "each has stopped between its check and its send",
        )
        owner.freeze()
        for name, pid in pids.items():
            good(lab, f"hall/{name}/pid", lambda new, old=pid: new != old)
        assert [state_of(pid) for pid in pids.values()] == ["T", "Z", "Z"]
        assert state_of(reader) != "Z", "a read-only driver has no timer"
        os.kill(pids["tcp"], signal.SIGCONT)
        until(lambda: state_of(pids["tcp"]) == "S", "its bytes wait at the frozen node")
        owner.thaw()
        until(
            lambda: state_of(pids["tcp"]) == state_of(reader) == "Z",
            "the previous owner has killed its processes",
        )
        for name in pids:
            lab.set(f"hall/{name}/level", 5, wait="verified")
        assert [operations(instrument) for instrument in (a, b, c)] == [["LEVEL"]] * 3


def test_node_link_checks_the_guard_at_send_time(start, instrument):
    _, lab = start(site_toml(valve=over_tcp(instrument)))
    pid = good(lab, "hall/valve/pid")
    command = lab.run("hall/valve/do", "late", wait="committed", expires=5)
    deadline = datetime.now(UTC) + timedelta(seconds=5.1)
    until(
        lambda: state_of(pid) == "T" and datetime.now(UTC) > deadline,
        "it is stopped inside the method, past the command's deadline",
    )
    os.kill(pid, signal.SIGCONT)
    assert not command.wait(30, until="written", check=False)
    lab.set("hall/valve/level", 5, wait="verified")
    assert operations(instrument) == ["LEVEL"]


def test_node_without_the_driver_code_is_reported_as_ineligible(start, env):
    site, lab = start(
        site_toml(HEAD + 'home = "lab-a"\n', gauge=("Gauge", "own")),
        nodes=2,
        node_toml='[drivers]\ndir = "drivers"',
    )
    missing_message = f"lacks rig 1.0.0 ({RIG.digest()})"
    until(
        lambda: site.cli("cluster", "status", "--why").count(missing_message) == 2,
        "both nodes are reported to lack it",
    )
    (site.nodes["lab-b"].dir / "drivers").symlink_to(env["LABKEEPER_DRIVERS"])
    pid = good(lab, "hall/gauge/pid")
    assert (
        site.owner("hall").name,
        site.cli("cluster", "status", "--why").count(missing_message),
    ) == ("lab-b", 1)
    site.nodes["lab-b"].kill()
    until(lambda: state_of(pid) == "Z", "the process has ended with its node")


def wait_for_final_state(lab):
    """Waits for the end of the run that was just requested, and returns its state."""
    seen(
        lab,
        "hall/steps/running",
        lambda reading: reading.setpoint.value is False and reading.setpoint.state == "verified",
    )
    state = lab.read("hall/steps/progress").setpoint.value.split()[0]
    good(lab, "hall/steps/state", lambda shown: shown == state)
    return state


def test_program_killed_at_every_step_runs_each_step_once(start, instrument, tmp_path):
    (deaths := tmp_path / "deaths").mkdir()
    _, lab = start(
        site_toml(
            valve=over_tcp(instrument),
            steps=("Steps", "none", {"settings": {"deaths": str(deaths)}}),
        )
    )
    good(lab, "hall/valve/pid")
    assert good(lab, "hall/steps/state") == "idle"
    lab.set("hall/steps/running", True)
    assert (wait_for_final_state(lab), len(os.listdir(deaths)), operations(instrument)) == (
        "done",
        5,
        ["first", "LEVEL", "second"],
    )
    for goal, expected in [(101, "level: LAB3005"), (0, "after 200ms, hall/valve/level = 0")]:
        lab.set("hall/steps/goal", goal, wait="verified")
        lab.set("hall/steps/running", True)
        assert wait_for_final_state(lab) == "failed"
        good(lab, "hall/steps/step", lambda step, expected=expected: expected in step)
    until(
        lambda: [alarm for alarm in lab.alarms() if "steps/failed" in alarm.name],
        "the alarm is raised",
    )
    lab.set("hall/steps/goal", 1, wait="verified")
    lab.set("hall/steps/running", True)
    good(lab, "hall/valve/level", lambda level: level == 1)
    lab.set("hall/steps/running", False)
    good(lab, "hall/steps/state", lambda state: state == "stopped")
    assert (
        operations(instrument).count("first"),
        operations(instrument).count("second"),
        good(lab, "hall/steps/rounds"),
    ) == (4, 1, 1)


def test_program_resumes_on_another_node_with_its_state(start, instrument):
    site, lab = start(site_toml(valve=over_tcp(instrument), steps=("Steps", "none")), nodes=3)
    good(lab, "hall/valve/pid")
    pid = good(lab, "hall/steps/pid")
    lab.set("hall/steps/goal", 20, wait="verified")
    lab.set("hall/steps/running", True)
    good(lab, "hall/steps/step", lambda step: step.startswith("waiting"))
    lab.set("hall/steps/running", True, wait="verified")
    site.owner("hall").freeze()
    good(lab, "hall/steps/pid", lambda new: new != pid)
    assert state_of(pid) == "Z"
    # The check after the takeover must end first, because it would take the new level for a lost
    # setpoint.
    good(lab, "hall/steps/step", lambda step: step.startswith("waiting"))
    instrument.twin.level = b"60"
    assert (wait_for_final_state(lab), operations(instrument), good(lab, "hall/steps/goal")) == (
        "done",
        ["first", "LEVEL", "second"],
        20,
    )


def test_anneal_survives_a_kill_and_a_freeze_and_a_bug_fails_its_next_run(start, instrument):
    site, lab = start(anneal_site(instrument), nodes=3)
    assert_same_as_undisturbed(
        site, anneal(site, lab, instrument, 0.2, {3: ("kill", 0), 8: ("freeze", 0.1)}), 0.2
    )
    run = journal(site)["run"]
    pages = journal(site, "&from=1&limit=2"), journal(site, "&limit=2")
    assert [page["run"]["steps"] for page in pages] == [run["steps"][1:3], run["steps"][-2:]]
    former = {
        "device": "steps",
        "run": run["id"],
        "attempt": int(run["attempt"]) - 1,
        "writer": run["writer"],
        "end": {"state": "failed"},
    }
    assert (
        b"LAB3070"
        in http(site.leader().http_port, "POST", "/api/v1/runs/append", json.dumps(former))[1]
    )
    wait_for_final_state(lab)
    lab.set("hall/steps/dwell", "a while", wait="verified")
    lab.set("hall/steps/running", True)
    assert (wait_for_final_state(lab), [level for _, level in instrument.twin.levels[11:]]) == (
        "failed",
        [1, 0],
    )
    good(
        lab,
        "hall/steps/step",
        lambda step: step.startswith("ValueError: 'a while' is not a duration"),
    )
    assert "self.sleep(self.dwell)" in journal(site)["run"]["end"]["traceback"]
    until(
        lambda: [alarm for alarm in lab.alarms() if "steps/failed" in alarm.name],
        "the alarm is raised",
    )


def start_tidy_program(start, instrument, kept, **settings):
    """Returns a client for a site whose program `Tidy` has switched the valve on."""
    _, lab = start(
        site_toml(
            valve=over_tcp(instrument),
            steps=("Tidy", "none", {"settings": settings} if settings else {}),
        )
    )
    good(lab, "hall/valve/pid")
    good(lab, "hall/steps/pid")
    for name, value in kept.items():
        lab.set(f"hall/steps/{name}", value, wait="verified")
    lab.set("hall/steps/running", True)
    good(lab, "hall/valve/level", lambda level: level == 9)
    return lab


def stop(lab):
    """Stops the run, and returns its final state."""
    lab.set("hall/steps/running", False, wait="verified")
    return good(lab, "hall/steps/state", lambda state: state not in ("idle", "running"))


def test_a_stop_runs_the_cleanup_and_nothing_after_it(start, instrument):
    assert (
        stop(start_tidy_program(start, instrument, {})),
        float(instrument.twin.level),
        operations(instrument),
    ) == (
        "stopped",
        0,
        ["LEVEL", "LEVEL"],
    )


def test_preset_neither_stops_nor_starts_a_program_and_its_review_names_the_run(start, instrument):
    lab, switch, level = (
        start_tidy_program(start, instrument, {}),
        "hall/steps/running",
        "hall/valve/level",
    )
    saved = lab.save_preset("parameters", "hall/steps/*")
    assert (
        "never starts or stops" in saved.omitted[switch] and "hall/steps/progress" in saved.omitted
    )
    lab.save_preset("idle", rows={switch: False, level: 3})
    assert "program hall/steps is running" in lab.compare_preset("idle")[1].warnings[0]
    assert stop(lab) == "stopped"
    lab.save_preset("busy", rows={switch: True, level: 3})
    with pytest.warns(labkeeper.PresetWarning, match="never starts or stops"):
        assert [row.tag for row in lab.restore_preset("busy", all=True).rows] == [level]
    assert (lab.get(switch).setpoint.value, float(instrument.twin.level)) == (False, 3)


def test_run_in_progress_is_readable_and_deploy_refuses_to_fail_it(start, instrument, tmp_path):
    site, lab = start(site_toml(valve=over_tcp(instrument), steps=("Tidy", "none")))
    good(lab, "hall/valve/pid")
    good(lab, "hall/steps/pid")
    assert lab.program_run("hall/steps") is None
    lab.set("hall/steps/running", True)
    until(
        lambda: (run := lab.program_run("hall/steps")) and len(run.steps) == 5, "the program sleeps"
    )

    async def read_run():
        async with labkeeper.aio.Lab(site.endpoints) as client:
            return await client.program_run("hall/steps")

    run = asyncio.run(read_run())
    assert (run.state, run.ended, [step.state for step in run.steps]) == (
        "running",
        None,
        ["done"] * 4 + ["running"],
    )

    def deploy(name, *flags, status):
        # The installation fails, because its directory is a file. That shows that the check has
        # passed, and leaves the site unchanged.
        options = (
            "--device=steps",
            f"--class={name}",
            f"--endpoint={site.endpoints}",
            f"--into={folder / 'edited.py'}",
        )
        return tool("deploy", folder, *options, *flags, status=status)

    source = """from labkeeper.program import Program
class Tidy(Program):
    pass
class Resuming(Program):
    resume_after_code_change = True
"""
    write_project(folder := tmp_path / "edited", [], {"edited.py": source})
    refusal = deploy("Tidy", status=1)
    assert (
        "hall/steps is running" in refusal
        and "--fail-run" in refusal
        and "installing" not in refusal
    )
    assert "installing" in deploy("Tidy", "--fail-run", status=1)
    assert "installing" in deploy("Resuming", status=1)
    _deploy.check_no_run_fails(
        _deploy.Cli([PROGRAM, f"--endpoint={site.endpoints}"]),
        "steps",
        RIG.load("Tidy"),
        RIG.digest(),
    )
    assert (stop(lab), lab.program_run("hall/steps").state) == ("stopped", "stopped")
    assert "installing" in deploy("Tidy", status=1)


def test_a_stop_during_the_cleanup_does_not_interrupt_it(start, instrument):
    lab = start_tidy_program(start, instrument, {"dwell": "0s", "pause": True})
    good(lab, "hall/steps/step", lambda step: step.startswith("waiting"))
    lab.set("hall/steps/running", False, wait="verified")
    instrument.twin.level = b"5"
    assert (stop(lab), float(instrument.twin.level), operations(instrument)) == (
        "stopped",
        0,
        ["LEVEL", "LEVEL"],
    )


@pytest.mark.parametrize(
    ("kept", "timeout", "cause"),
    [({"off": 101}, "30s", "off: LAB3005"), ({"pause": True}, "1s", "cleanup_timeout of 1s")],
)
def test_cleanup_that_fails_or_takes_too_long_raises_an_alarm(
    start, instrument, kept, timeout, cause
):
    lab = start_tidy_program(start, instrument, kept, cleanup_timeout=timeout)
    assert stop(lab) == "failed"
    good(
        lab,
        "hall/steps/step",
        lambda step: "cleanup after the stop is incomplete" in step and cause in step,
    )
    until(
        lambda: [alarm for alarm in lab.alarms() if "steps/failed" in alarm.name],
        "the alarm is raised",
    )


def test_a_cleanup_whose_process_dies_is_resumed(start, instrument):
    lab = start_tidy_program(start, instrument, {"pause": True})
    lab.set("hall/steps/running", False, wait="verified")
    good(lab, "hall/steps/step", lambda step: step.startswith("waiting"))
    os.kill(pid := good(lab, "hall/steps/pid"), signal.SIGKILL)
    good(lab, "hall/steps/pid", lambda new: new != pid)
    good(lab, "hall/steps/step", lambda step: step.startswith("waiting"))
    instrument.twin.level = b"5"
    assert (stop(lab), float(instrument.twin.level), operations(instrument)) == (
        "stopped",
        0,
        ["LEVEL", "LEVEL"],
    )


def test_no_failover_alarm_is_active_until_a_second_node_has_the_driver(env, tmp_path):
    def is_alarmed():
        return any(
            alarm.name == "system/no-failover/hall" and alarm.active for alarm in lab.alarms()
        )

    site = Site(
        tmp_path, HEAD, nodes=3, env=env, node_toml=f'{LONG_LEASE}\n[drivers]\ndir = "drivers"'
    )
    first, second, _ = (node.data.parent / "drivers" for node in site.nodes.values())
    tool("install", RIG.folder, "--into", first)
    with site, labkeeper.Lab(site.endpoints, timeout=30) as lab:
        (file := tmp_path / "gauge.toml").write_text(site_toml(gauge=("Gauge", "own")))
        applied = subprocess.run(
            [PROGRAM, "site", "apply", file],
            env=site.env,
            capture_output=True,
            text=True,
            check=True,
        )
        assert "warning: segments.hall: no failover: " in applied.stderr
        until(is_alarmed, "the alarm is raised")
        assert "! hall has no failover: " in site.cli("cluster", "status")
        tool("install", RIG.folder, "--into", second)
        until(lambda: not is_alarmed(), "the alarm is cleared")
        until(lambda: "failover" not in site.cli("cluster", "status"), "the status is in order")


def test_program_authenticates_with_its_token_even_after_a_rekey(
    instrument, env, tmp_path, monkeypatch
):
    text = site_toml(
        valve=over_tcp(instrument),
        steps=("Steps", "none"),
        sums=("Sums", "none", {"timeout": "1s"}),
    )
    with Site(tmp_path, text, nodes=1, env=env, closed=True, node_toml=LONG_LEASE) as site:
        monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
        with labkeeper.connect(site.endpoints) as lab:
            good(lab, "hall/steps/state")
            good(lab, "hall/valve/pid")
            lab.set("hall/steps/running", True)
            assert wait_for_final_state(lab) == "done"
            assert lab.read("hall/valve/level").setpoint.actor == "program hall/steps"
        site.cli("cluster", "rekey")
        with labkeeper.connect(site.endpoints) as lab:
            lab.set("hall/valve/level", 4, wait="verified")
            good(lab, "hall/sums/doubled", lambda doubled: doubled == 8)

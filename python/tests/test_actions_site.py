"""Actions with arguments, results and steps, and `@on`, under real nodes."""

import contextlib
import re
from pathlib import Path
from types import SimpleNamespace

import pytest
from conftest import LONG_LEASE
from harness import ROOT, Site, until
from rigging import HEAD, add_device, good, seen, tool

import labkeeper
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags
from labkeeper.driver._twin import TwinServer

ACTORS = Code(Path(__file__).parent / "actors")
PAGE = ROOT / "docs/guides/python-actions.md"


def page_blocks():
    return re.findall(r"^```python\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    env = {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))}
    tool("install", ACTORS.folder, **env)
    return env


@pytest.fixture(scope="module")
def hall(tmp_path_factory, env):
    """One node with the test drivers."""
    with contextlib.ExitStack() as stack:
        stage, follower = (
            stack.enter_context(contextlib.closing(TwinServer(ACTORS.load("Stage"))))
            for _ in range(2)
        )
        text = add_device(HEAD, ACTORS, "stage", "Stage", f"tcp://{stage.address}", timeout="1s")
        text = add_device(text, ACTORS, "follower", "Follower", f"tcp://{follower.address}")
        text = add_device(text, ACTORS, "source", "Source", "own")
        text = add_device(text, ACTORS, "misspelled", "Misspelled", "own")
        text += (
            '[interlocks.low]\nstage = "interlock"\nrequire = "hall/source/level < 5"\n'
            'tags = ["hall/stage/sweep"]\n'
        )
        site = stack.enter_context(
            Site(tmp_path_factory.mktemp("site"), text, nodes=1, node_toml=LONG_LEASE, env=env)
        )
        lab = stack.enter_context(labkeeper.Lab(site.endpoints, actor="ann", timeout=30))
        good(lab, "hall/stage/received")
        yield SimpleNamespace(
            site=site, lab=lab, stage=stage.twin.received, follower=follower.twin.received
        )


def test_named_arguments_give_a_result_once_for_each_key(hall):
    lab, tag = hall.lab, "hall/stage/acquire"
    assert lab.read(tag).parameters == ("exposure", "averages", "mode")
    first = lab.run(tag, arguments={"exposure": 0.5, "averages": 4}, key="point-1")
    again = lab.run(tag, arguments={"averages": 4, "exposure": 0.5}, key="point-1")
    assert (
        first.result
        == again.result
        == lab.command(key="point-1").result
        == {"low": 2, "high": None}
    )
    with pytest.raises(labkeeper.Rejected):
        lab.run(tag, arguments={"exposure": 0.6}, key="point-1")
    with pytest.raises(labkeeper.DeviceFailed, match="no parameter avg"):
        lab.run(tag, arguments={"exposure": 0.5, "avg": 4})
    assert 'result: {"high":null,"low":6.0}' in hall.site.cli(
        "run", tag, "--arg", "exposure=2", "--arg", "averages=3", "--arg", "mode=dark"
    )
    assert '{"averages":4,"exposure":0.5}' in hall.site.cli("audit", "ls")
    lab.measure("hall/stage/received")
    assert [line for line in hall.stage if line.startswith("ACQUIRE")] == [
        "ACQUIRE 0.5 4 light",
        "ACQUIRE 2.0 3 dark",
    ]


def test_limits_of_a_tag_apply_to_its_named_argument(hall):
    assert (
        hall.lab.run("hall/stage/move", arguments={"position": 4}).result
        == hall.lab.run("hall/stage/move", 4).result
        == 4
    )
    with pytest.raises(labkeeper.Rejected, match="11"):
        hall.lab.run("hall/stage/move", arguments={"position": 11})
    with pytest.raises(labkeeper.Rejected, match="takes no named arguments"):
        hall.lab.run("hall/stage/endless", arguments={"position": 1})


def test_action_of_a_device_object_is_called_like_a_method(hall):
    stage = hall.lab["hall/stage"]
    assert stage.acquire(0.5, averages=10) == {"low": 5, "high": None} and stage.move(3) == 3
    for call in (
        lambda: stage.acquire(1, exposure=2),
        lambda: stage.acquire(1, 2, "dark", 4),
        lambda: stage.acquire(1, key="k"),
    ):
        with pytest.raises(TypeError, match=r"takes \(exposure, averages, mode\)"):
            call()
    assert [
        stage.acquire.run(arguments={"exposure": 1}, key="as a method").replayed for _ in range(2)
    ] == [False, True]


def test_value_error_before_any_send_fails_only_the_command(hall):
    pid = good(hall.lab, "hall/stage/pid")
    with pytest.raises(labkeeper.DeviceFailed, match="must not be negative"):
        hall.lab.run("hall/stage/acquire", arguments={"exposure": -1})
    with pytest.raises(labkeeper.DeviceFailed, match=r"3\.0 is not in"):
        hall.lab.set("hall/source/level", 3, wait="verified")
    assert hall.lab.measure("hall/stage/pid").value == pid


def test_action_outlasts_the_timeout_of_its_device_and_the_deadline_of_its_command(hall):
    assert hall.lab.run("hall/stage/pause", 2.2, expires=2).state == "written"
    until(lambda: "PAUSED" in hall.stage, "the send after the deadline has arrived")
    assert not [alarm for alarm in hall.lab.alarms() if "stage/comm-fault" in alarm.name]


def test_long_action_reports_progress_lets_getters_run_and_can_be_stopped(hall):
    lab, before = hall.lab, len(hall.stage)
    running = lab.run("hall/stage/scan", 10**6, wait="committed")
    until(lambda: lab.command(running.id).progress.startswith("point"), "there is progress")
    good(lab, "hall/stage/received", lambda count: count > before + 5)
    assert running.cancel().state == "dispatched"
    with pytest.raises(labkeeper.Cancelled, match="stopped by ann"):
        running.wait(30, until="written")
    assert hall.stage[lab.measure("hall/stage/received").value - 1 :] == ["HALT"]
    with pytest.raises(labkeeper.OutcomeUnknown, match="300ms"):
        lab.run("hall/stage/endless")


@pytest.mark.parametrize("name", ["ID", "hall/stage/scan", "stage"])
def test_command_line_stops_a_long_action_by_its_id_its_tag_or_its_device(hall, name):
    lab = hall.lab
    running = lab.run("hall/stage/scan", 10**6, wait="committed")
    until(lambda: lab.command(running.id).progress.startswith("point"), "there is progress")

    said = hall.site.cli("stop", name.replace("ID", running.id))

    assert "hall/stage/scan: stopped the action" in said
    assert lab.command(running.id).state == "cancelled"


def test_interlock_that_trips_during_a_step_stops_the_action_and_lets_it_clean_up(hall):
    lab = hall.lab
    running = until(
        lambda: lab.run("hall/stage/sweep", wait="committed", check=False),
        "the interlock allows the action",
    )
    until(lambda: lab.command(running.id).progress, "the first step has ended")
    lab.set("hall/source/level", 9)
    with pytest.raises(labkeeper.OutcomeUnknown, match="interlock low"):
        running.wait(30, until="written")
    assert hall.stage[lab.measure("hall/stage/received").value - 1 :] == ["HALT"]


def test_changes_reach_the_driver_and_an_unknown_tag_raises_an_alarm(hall):
    for level in (1, 2):
        hall.lab.set("hall/source/level", level, wait="verified")
        until(lambda level=level: f"FOLLOW {level}" in hall.follower, "the change is handled")
    assert hall.follower[-2:] == ["FOLLOW 1", "FOLLOW 2"]
    assert good(hall.lab, "hall/follower/subscription_failed") is False
    assert (
        good(hall.lab, "hall/misspelled/subscription_error", bool)
        == "hall/source/levle: the site has no such tag"
    )
    until(
        lambda: [
            alarm for alarm in hall.lab.alarms() if "misspelled/subscription_failed" in alarm.name
        ],
        "the alarm is raised",
    )


def test_drivers_from_the_docs_have_their_actions():
    names = {"__name__": __name__}
    exec("\n".join(page_blocks()), names)
    assert tags(names["Spectrometer"])["acquire"]["action"] == {
        "timeout": "30s",
        "parameters": ["exposure", "averages"],
        "signature": [
            {"name": "exposure", "type": "f64"},
            {"name": "averages", "type": "i64", "default": 1},
        ],
    }
    assert "home" in tags(names["Stage"]) and "subscription_failed" in tags(names["Shutter"])
    assert tags(names["Magnet"])["field"]["done"] == "field_done"


def test_failover_keeps_a_result_and_never_resumes_a_long_action(tmp_path, env):
    with contextlib.closing(TwinServer(ACTORS.load("Stage"))) as stage:
        text = add_device(HEAD, ACTORS, "stage", "Stage", f"tcp://{stage.address}")
        with (
            Site(tmp_path, text, env=env) as site,
            labkeeper.Lab(site.endpoints, timeout=30) as lab,
        ):
            pid = good(lab, "hall/stage/pid")
            first = lab.run("hall/stage/acquire", arguments={"exposure": 2}, key="a")
            running = lab.run("hall/stage/scan", 10**6, wait="committed")
            until(lambda: "POINT" in stage.twin.received, "the scan has started")
            site.owner("hall").kill()
            with pytest.raises(labkeeper.OutcomeUnknown):
                running.wait(60, until="written")
            seen(lab, "hall/stage/pid", lambda reading: reading.is_good and reading.value != pid)
            count = lab.measure("hall/stage/received").value
            assert (
                lab.run("hall/stage/acquire", arguments={"exposure": 2}, key="a").result
                == first.result
                == {"low": 2, "high": None}
            )
            assert lab.measure("hall/stage/received").value == count

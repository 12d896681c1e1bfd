"""Actors under real nodes: the examples of their guide, and the failures that it describes."""

import contextlib
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest
from conftest import LONG_LEASE
from harness import ROOT, Site, released_program, until
from rigging import HEAD, add_device, good, seen, tool

import labkeeper
from labkeeper._programs._timers import TimerThread
from labkeeper._rpc._wire import pb, to_value
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import without_level_5_keys
from labkeeper.program import Actor, Computed, Kept, Program, timer

BLOCKS = re.findall(
    r"^```python\n(.*?)^```", (ROOT / "docs/guides/actors.md").read_text(), re.MULTILINE | re.DOTALL
)
TAKE = "hall/counter/take"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    """Returns the code of the guide's actors and of `mailroom.py`, and the environment in which it
    is installed.
    """
    folder, env = (
        tmp_path_factory.mktemp("guide"),
        {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))},
    )
    (folder / "pyproject.toml").write_text('[project]\nname = "guide"\nversion = "1"\n')
    classes = [block for block in BLOCKS if "(Actor)" in block]
    (folder / "guide.py").write_text(
        "\n".join([*classes, (Path(__file__).parent / "mailroom.py").read_text()])
    )
    tool("install", folder, **env)
    return Code(folder), env


def site_with(code, **classes):
    text = HEAD
    for name, cls in classes.items():
        text = add_device(text, code, name, cls, "none")
    return text


@pytest.fixture(scope="module")
def site(tmp_path_factory, project):
    code, env = project
    text = site_with(
        code, counter="Counter", session="Session", left="Relay", right="Relay", clerk="Clerk"
    )
    text = add_device(text, code, "shelf", "Shelf", "none")
    # The sender's device timeout is the default deadline of its commands.
    text = add_device(text, code, "sender", "Clerk", "none", timeout="3s")
    text += (
        '[interlocks.full]\nstage = "interlock"\nrequire = "hall/counter/number < 1000"\n'
        'tags = ["hall/clerk/stamps"]\n'
    )
    with Site(
        tmp_path_factory.mktemp("site"), text, nodes=1, node_toml=LONG_LEASE, env=env
    ) as site:
        with labkeeper.Lab(site.endpoints, timeout=30) as lab:
            for tag in ("counter/number", "session/user", "clerk/letters", "sender/letters"):
                good(lab, f"hall/{tag}")
        yield site


@pytest.fixture
def lab(site):
    with labkeeper.Lab(site.endpoints, actor="ann", timeout=30) as lab:
        yield lab


def alarm(lab, name):
    return until(
        lambda: next(
            (alarm for alarm in lab.alarms() if name in alarm.name and alarm.active), None
        ),
        f"{name} is raised",
    )


def test_examples_print_what_they_show(site, monkeypatch, capsys):
    monkeypatch.setenv("LABKEEPER_ENDPOINTS", site.endpoints)
    for library in ("labkeeper.connect", "pykka"):
        exec(next(block for block in BLOCKS if library in block), {"__name__": __name__})
    assert capsys.readouterr().out == "1\n12\n12\n1\n"


def test_action_starts_from_a_setpoint_and_its_state_can_be_read_at_once(lab):
    lab.set("hall/counter/number", 100)
    assert lab.run(TAKE).result == 101
    reading = lab.measure("hall/counter/number")
    assert (reading.value, reading.setpoint.value, reading.setpoint.actor) == (101, 101, "ann")


@pytest.mark.parametrize(
    ("how", "error", "text"),
    [
        ("refuse", labkeeper.DeviceFailed, "out of stamps"),
        ("exceed", labkeeper.DeviceFailed, "stamps cannot be set to 11.*10"),
        ("overflow", labkeeper.OutcomeUnknown, "4096 bytes"),
        ("wait for itself", labkeeper.OutcomeUnknown, "deadlock: clerk -> hall/clerk/stamps"),
        ("divide", labkeeper.DeviceFailed, "fail raised ZeroDivisionError"),
        ("crash", labkeeper.OutcomeUnknown, "the clerk has left"),
    ],
)
def test_action_that_does_not_return_changes_nothing(lab, how, error, text):
    before = lab.run("hall/clerk/file").result
    with pytest.raises(error, match=text):
        lab.run("hall/clerk/fail", how)
    assert good(lab, "hall/clerk/letters", lambda letters: letters >= before) == before
    assert lab.run("hall/clerk/file").result == before + 1


@pytest.mark.parametrize(
    ("how", "error", "text"),
    [
        ("key", labkeeper.DeviceFailed, "look_up raised KeyError: 'B2'"),
        ("number", labkeeper.DeviceFailed, "look_up raised ValueError"),
        ("file", labkeeper.DeviceFailed, "look_up raised FileNotFoundError"),
        ("tag", labkeeper.DeviceFailed, "hall/counter/B2"),
        ("other actor", labkeeper.DeviceFailed, "ZeroDivisionError"),
        ("after a command", labkeeper.OutcomeUnknown, "KeyError.*commands are not undone"),
    ],
)
def test_bad_argument_affects_only_its_caller(lab, how, error, text):
    ticks = good(lab, "hall/shelf/ticks")
    pid = lab.run("hall/shelf/pid").result

    # More than 12 crashes would quarantine the actor.
    for _ in range(14):
        with pytest.raises(error, match=text):
            lab["hall/shelf"].look_up(how, "B2")

    assert lab.read("hall/shelf/ticks").is_good
    assert lab["hall/shelf"].look_up("key", "A7") == 3
    assert lab.run("hall/shelf/pid").result == pid
    good(lab, "hall/shelf/ticks", lambda now: now > ticks)


def test_periodic_timer_continues_after_a_failure(lab):
    good(lab, "hall/shelf/ticks")
    pid = lab.run("hall/shelf/pid").result
    lab.set("hall/shelf/slot_of_sensor", "none", wait="verified")
    good(lab, "hall/shelf/timer_error", lambda error: "regulate raised ValueError" in error)

    lab.set("hall/shelf/slot_of_sensor", "1", wait="verified")
    good(lab, "hall/shelf/timer_error", lambda error: error == "")
    assert lab.run("hall/shelf/pid").result == pid


@pytest.mark.parametrize(("every", "pause_s"), [("1s", 1), ("1h", 10), (None, 10)])
def test_failed_timer_waits_no_longer_than_its_period(monkeypatch, every, pause_s):
    monkeypatch.setattr(TimerThread, "_run", lambda _: None)
    monkeypatch.setattr(TimerThread, "_is_suspended", lambda _: False)
    monkeypatch.setattr("labkeeper._programs._timers.time", Mock(monotonic=lambda: 100))
    actor = type("Loop", (Actor,), {"tick": timer(every=every)(lambda self: None)})()
    vars(actor).update(lab=Mock())

    timers = TimerThread(actor, "hall/loop", transactions=Mock(), events=Mock())
    timers._send_expiry("tick")
    assert timers._failures["tick"][1] == 100 + pause_s


def test_interlock_refuses_an_assignment_and_its_safe_value_outlasts_the_trip(lab):
    assert lab.run("hall/clerk/add_stamps", 3).result == 3
    lab.set("hall/counter/number", 1000)
    good(lab, "hall/clerk/stamps", lambda stamps: stamps == 0)
    with pytest.raises(labkeeper.DeviceFailed, match="interlock full"):
        lab.run("hall/clerk/add_stamps", 1)
    lab.set("hall/counter/number", 0)
    assert (
        until(
            lambda: lab.run("hall/clerk/add_stamps", 1, check=False), "the interlock allows it"
        ).result
        == 1
    )


def test_restart_does_not_undo_the_safe_value_of_an_interlock(site, lab):
    lab.set("hall/clerk/stamps", 3, wait="verified")
    lab.set("hall/counter/number", 1000)
    until(
        lambda: (
            "interlock full"
            in (lost.cause if (lost := lab.read("hall/clerk/stamps").setpoint.lost) else "")
        ),
        "it is made safe",
    )
    lab.set("hall/counter/number", 0)
    until(lambda: "healthy" in site.cli("interlocks"), "the trip has ended")
    with pytest.raises(labkeeper.OutcomeUnknown):
        lab.run("hall/clerk/fail", "crash")
    assert lab.run("hall/clerk/add_stamps", 1).result == 1


def test_cast_outlasts_its_senders_timeout_in_a_bounded_mailbox(lab):
    before = lab.run("hall/clerk/file").result
    work = lab.run("hall/clerk/work", wait="committed")
    message = lab.command(lab.run("hall/sender/tell").result)
    queued = [lab.run("hall/clerk/file", wait="committed") for _ in range(30)]
    with pytest.raises(labkeeper.Rejected, match="LAB3023"):
        lab.run("hall/clerk/file", wait="committed")
    until(
        lambda: (lab.now() - message.steps["committed"]).total_seconds() > 3,
        "the sender's timeout has passed",
    )
    work.cancel()
    assert [each.wait(60).result for each in (message, *queued)] == list(
        range(before + 1, before + 32)
    )
    assert not any(each.replayed for each in queued)


def test_lost_cast_raises_an_alarm(lab):
    work = lab.run("hall/clerk/work", wait="committed")
    expiring = lab.run("hall/clerk/file", wait="committed", expires=2)
    try:
        lost = alarm(lab, "system/message-lost/clerk")
    finally:
        work.cancel()
    assert expiring.id in lost.text and "deadline" in lost.text
    lost.acknowledge()
    lab.run("hall/clerk/fail", "refuse", wait="committed")
    assert "out of stamps" in alarm(lab, "system/message-lost/clerk").text


def test_cycle_of_calls_is_named_and_a_chain_is_not(lab):
    assert lab.run("hall/left/forward", arguments={"route": ["right"]}).result == "arrived"
    for route, cycle in (
        (["right", "left"], "right -> hall/left/forward -> hall/right/forward"),
        (["left"], "left -> hall/left/forward"),
    ):
        with pytest.raises(
            labkeeper.OutcomeUnknown, match=f"will not be repeated; deadlock: {cycle}"
        ):
            lab.run("hall/left/forward", arguments={"route": route})
    assert lab.run("hall/right/forward", arguments={"route": ["left"]}).result == "arrived"


def test_timers_expire_repeat_and_can_be_cancelled(lab):
    session = lab["hall/session"]
    session.book("ann", 3600)
    session.keep()
    lab.run("hall/session/release", False)  # An expiry that was already in the mailbox.
    lab.until("hall/session/seconds_used", above=1, timeout=60)
    assert (lab.measure("hall/session/user"), lab.measure("hall/session/release_due")) == ("ann", 0)
    session.book("bob", 0.5)
    good(lab, "hall/session/user", lambda user: user == "")


def test_failing_timer_raises_an_alarm_and_stays_due(lab):
    lab.run("hall/sender/remind_soon")
    alarm(lab, "hall/sender/timer_failed")
    assert "remind: " in good(lab, "hall/sender/timer_error", lambda error: "nobody is in" in error)
    assert lab.measure("hall/sender/remind_due") > 0


def test_timer_that_cannot_work_is_refused():
    with pytest.raises(ValueError, match=r"less than 0\.1 s"):
        timer(every="10ms")(lambda self: None)
    with pytest.raises(TypeError, match="give a period by name"):
        timer("10s")
    for base, more in ((Program, {}), (Actor, {"tick_due": 1})):
        # Python 3.11 wraps an error of `__set_name__`.
        with pytest.raises((TypeError, RuntimeError)):
            type("Clock", (base,), {"tick": timer(lambda self: None), **more})


@pytest.mark.parametrize(("outcome", "power"), [("UNSPECIFIED", 50), ("DRIVEN_SAFE", 0)])
def test_new_process_ignores_a_failed_setpoint_but_not_a_safe_value(outcome, power):
    class Heat(Computed):
        power = Kept(50, safe=0)

    setpoint, drift = (
        {"value": to_value(80), "state": "COMMAND_STATE_FAILED"},
        {"outcome": f"RECONCILE_OUTCOME_{outcome}"},
    )
    actor, lab = Heat(), Mock()
    lab._execute.return_value.tags = [
        pb.TagReading(tag="hall/heat/power", setpoint=setpoint, drift=drift)
    ]
    vars(actor).update(_hello=Mock(device="hall/heat", timeout_ms=1000), _connect=lambda **_: lab)
    actor.open()
    assert actor.power == power


def test_timer_reports_that_it_needs_level_4(tmp_path, project):
    code, env = project
    site = Site(
        tmp_path,
        without_level_5_keys(site_with(code, session="Session")),
        nodes=1,
        node_toml=LONG_LEASE,
        env=env,
        program=released_program("0.3.0"),
    )
    with site, labkeeper.Lab(site.endpoints, timeout=30) as lab:
        good(
            lab,
            "hall/session/timer_error",
            lambda error: "count: " in error and "feature level 4" in error,
        )
        assert "Traceback" not in (site.leader().dir / "log").read_text()


def test_power_cut_pauses_a_timer_and_a_failing_start_expires_a_setpoint(tmp_path, project):
    code, env = project
    fault, number = tmp_path / "fault", "hall/fragile/number"
    text = add_device(
        site_with(code, counter="Counter"),
        code,
        "fragile",
        "Fragile",
        "none",
        settings={"fault": str(fault)},
    )
    text = text.replace("[site]", '[site]\nresume_within = "1s"')
    with (
        Site(tmp_path, text, nodes=1, env=env) as site,
        labkeeper.Lab(site.endpoints, timeout=30) as lab,
    ):
        good(lab, number)
        lab.set(number, 5, wait="verified")
        lab.run("hall/fragile/switch_on_later")
        node = site.leader()
        node.kill()
        fault.touch()
        time.sleep(3)  # The power is off until the timer is due.
        node.start()
        seen(lab, number, lambda reading: "a typo" in reading.why)
        with pytest.raises(labkeeper.Expired):
            lab.set(number, 7, wait="written", expires=1)
        fault.unlink()
        assert good(lab, number) == 5

        alarm(lab, "system/outage/site")
        assert "Timer switch_on of the actor fragile" in site.cli("outage")
        lab.set(number, 6, wait="verified")
        lab.run("hall/fragile/reset_soon")
        good(lab, number, lambda value: value == 0)
        assert good(lab, "hall/counter/number") == 0
        site.cli("outage", "resume", "actor/fragile")
        good(lab, "hall/counter/number", lambda count: count == 1)


def test_twenty_calls_return_1_to_20_and_a_timer_expires_across_a_failover(tmp_path, project):
    code, env = project
    with (
        Site(tmp_path, site_with(code, counter="Counter", session="Session"), env=env) as site,
        labkeeper.Lab(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/counter/number")
        good(lab, "hall/session/user")
        owner = site.owner("hall")

        def take(_):
            while True:
                # These outcomes leave the state unchanged.
                with contextlib.suppress(labkeeper.OutcomeUnknown, labkeeper.DeviceFailed):
                    number = lab.run(TAKE).result
                    break
            if number == 8:
                lab["hall/session"].book("ann", 2)
                owner.kill()
            return number

        with ThreadPoolExecutor(4) as pool:
            numbers = list(pool.map(take, range(12)))
            numbers += pool.map(take, range(8))
        assert sorted(numbers) == list(range(1, 21))
        released = until(
            lambda: (user := lab.read("hall/session/user").setpoint).value == "" and user,
            "the timer has expired",
        )
        assert (
            released.revision,
            good(lab, "hall/counter/number", lambda number: number >= 20),
        ) == (2, 20)

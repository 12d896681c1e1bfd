"""A replay does the same or fails: parameters, divergence, unseen failures of commands, threads and
old journals. Needs no node.
"""

import contextlib
import json
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from harness import DEADLINE_S
from program_trials import HOUR, resumed, stop, timeline, trial, values
from sample_programs import (
    TARGET,
    TEMPERATURE,
    Anneal,
    counted,
    counted_from_a_local,
    nested_steps,
    phases,
    program,
    written_only,
)

import labkeeper
from labkeeper._inference import _run_journaling
from labkeeper.driver._authoring._program_bench import _Killed, _Scenario, _Trial
from labkeeper.driver.bench import ReplayMismatch, run_program
from labkeeper.program import Kept

PUMP = "furnace/pump/speed"
# This reading is 0 until the first write, so a replay gets another value.
LIVE = {TEMPERATURE: lambda simulation: int(bool(simulation.writes))}


def with_cleanup(body, **attributes):
    def run(self, lab):
        try:
            body(self, lab)
        finally:
            self.once("off", lab.set, TARGET, 0)

    return program(run, **attributes)


def heat_to_top(self, lab):
    for level in (self.top - 10, self.top):
        self.once(f"heat {level}", lab.set, TARGET, level)
        self.sleep("1h")


def enter_next_sample(run):
    run.site.set_own_tag("top", 90)


@pytest.mark.parametrize("kill", ["before*'heat 20'", "middle", "after*'off'"])
def test_run_keeps_its_parameters(kill):
    report = resumed(
        with_cleanup(heat_to_top, top=Kept(30)), kill, during_downtime=enter_next_sample
    )
    assert (report.state, values(report), report.kept) == ("done", [20, 30, 0], {"top": 90})


def test_replay_counts_once_in_a_kept_tag():
    def run(self, lab):
        self.count += 1
        self.step("inside", lambda: setattr(self, "count", self.count + 1))
        self.once("note", lab.set, TARGET, self.count)

    assert values(run_program(program(run, count=Kept(5)), kill_at="each step")) == [7]


class Recipe:
    def __init__(self, lab, level):
        self.lab, self.levels = lab, {"top": [level]}

    @property
    def top(self):
        return self.levels["top"][0]

    def heat(self, key, check):
        self.lab.set(PUMP, 1, key=f"{key} pump", wait="verified")
        self.lab.set(TARGET, self.top, key=key, check=check)


DIVERGENCES = {
    "tag in a closure": lambda self, lab, live: self.once(
        "heat", lambda **more: lab.set(PUMP if live else TARGET, 5, **more)
    ),
    "value in a closure": lambda self, lab, live: self.once(
        "heat", lambda **more: lab.set(TARGET, 5 + live, **more)
    ),
    "value in an object": lambda self, lab, live: self.once("heat", Recipe(lab, 5 + live).heat),
    "name": lambda self, lab, live: self.once(f"heat {live}", lab.set, TARGET, 5),
    "tag": lambda self, lab, live: self.once("heat", lab.set, PUMP if live else TARGET, 5),
    "value": lambda self, lab, live: self.once("heat", lab.set, TARGET, value=5 + live),
    "bound value": lambda self, lab, live: self.once("heat", partial(lab.set, TARGET, 5 + live)),
    "order": lambda self, lab, live: [
        self.once(name, lab.set, TARGET, 5) for name in ("ba" if live else "ab")
    ],
    "missing step": lambda self, lab, live: live or self.once("heat", lab.set, TARGET, 5),
    "missing wait": lambda self, lab, live: (
        live or self.sleep(5),
        self.once("heat", lab.set, TARGET, 5),
    ),
    "extra wait": lambda self, lab, live: (
        live and self.sleep(5),
        self.once("heat", lab.set, TARGET, 5),
    ),
    "old setpoint": lambda self, lab, live: (
        lab.set(TARGET, 4),
        self.once("heat", lab.set, TARGET, 5),
    ),
    "old action": lambda self, lab, live: lab.run(PUMP, 5),
}


@pytest.mark.parametrize("kind", DIVERGENCES)
def test_divergence_fails_the_run_before_it_writes_and_runs_its_cleanup(kind):
    def body(self, lab):
        with contextlib.suppress(BaseException):
            DIVERGENCES[kind](self, lab, lab.get(TEMPERATURE).value)
        self.sleep("1h")
        self.once("higher", lab.set, TARGET, 9)

    before = values(run_program(with_cleanup(body), tags=LIVE))[:-2]
    for second_kill in ([], ["before*'off'"], ["after*'off'"]):
        report = resumed(with_cleanup(body), "middle*'1h'", *second_kill, tags=LIVE)
        assert (report.state, values(report), _run_journaling.DIVERGED in report.message) == (
            "failed",
            [*before, 0],
            True,
        )
    with pytest.raises(ReplayMismatch):
        run_program(with_cleanup(body), kill_at="each step", tags=LIVE)


@pytest.mark.parametrize("kind", ["tag in a closure", "value in a closure", "value in an object"])
def test_function_of_an_unfinished_once_is_compared_with_its_command(kind):
    report = resumed(
        with_cleanup(lambda self, lab: DIVERGENCES[kind](self, lab, lab.get(TEMPERATURE).value)),
        "end of*'heat'",
        tags=LIVE,
    )
    assert (report.state, values(report)[-2:], _run_journaling.DIVERGED in report.message) == (
        "failed",
        [5, 0],
        True,
    )


def test_function_may_read_a_device_or_use_a_changed_variable_in_its_reason():
    finished = []

    def body(self, lab):
        def heat(**more):
            lab.set(TARGET, 7, reason=f"since {began}", **more)
            finished.append(began)

        began = lab.now()
        self.once("raise", lambda **more: lab.set(TARGET, lab.get(TARGET).value + self.top, **more))
        self.once("heat", heat)
        self.sleep("2d")
        self.sleep("1h")

    cls = with_cleanup(body, top=Kept(5))
    report = resumed(cls, "middle*'1h'", during_downtime=enter_next_sample)
    assert (report.state, values(report), len(finished)) == ("done", [5, 7, 0], 1)
    run_program(cls, kill_at="each step")


def dose(self, lab, live=0):
    self.once("heat", lab.set, TARGET, 5)
    lab.run(PUMP, 1 + live)


@pytest.mark.parametrize(
    "run", [dose, lambda self, lab: ThreadPoolExecutor(1).submit(dose, self, lab).result()]
)
def test_last_command_outside_once_is_sent_once(run):
    report = resumed(
        program(lambda self, lab: (run(self, lab), self.sleep(5))), "before*sleep", "before*sleep"
    )
    assert (report.state, values(report)) == ("done", [5, 1])
    assert values(run_program(program(run), kill_at="each step")) == [5, 1]


@pytest.mark.parametrize(
    ("body", "writes"),
    [
        (dose, [5, 1]),
        (lambda self, lab, live: live or lab.run(PUMP, 1), [1]),
        (lambda self, lab, live: [lab.set(PUMP, speed) for speed in (1, 2)], [1, 2]),
    ],
    ids=["changed", "missing", "sequence"],
)
def test_last_commands_outside_once_are_compared(body, writes):
    cls = with_cleanup(
        lambda self, lab: (body(self, lab, lab.get(TEMPERATURE).value), self.sleep(5))
    )
    report = resumed(cls, "before*sleep", tags=LIVE)
    assert (report.state, values(report)) == ("failed", [*writes, 0])


@pytest.mark.parametrize(("state", "writes"), [("VERIFIED", [0]), ("EXPIRED", [0, 0])])
def test_cleanup_outside_once_is_sent_again_only_if_it_has_expired(state, writes):
    def run(self, lab):
        try:
            self.sleep("1h")
        finally:
            lab.set(TARGET, 0)

    def end_command(run):
        run.site.setpoints[TARGET].state = f"COMMAND_STATE_{state}"

    report = resumed(program(run), "after*outside", during_downtime=end_command, stop_after=60)
    assert (report.state, values(report)) == ("stopped", writes)


def test_bench_names_the_divergence_of_a_replay_that_ends_early():
    with pytest.raises(ReplayMismatch, match="the end of the run instead of once 'heat'"):
        run_program(
            program(
                lambda self, lab: (
                    lab.get(TEMPERATURE).value or self.once("heat", lab.set, TARGET, 5)
                )
            ),
            kill_at="each step",
        )


def set_once(self, lab, name, value):
    self.once(name, lab.set, TARGET, value)


def set_in_closure(self, lab, name, value):
    self.once(name, lambda **more: lab.set(TARGET, value, **more) and None)


@pytest.mark.parametrize(
    "switch_on", [set_once, set_in_closure, lambda self, lab, _, value: lab.set(TARGET, value)]
)
@pytest.mark.parametrize("switch_off", [set_once, set_in_closure])
def test_divergence_in_an_earlier_iteration_still_switches_off(switch_on, switch_off):
    def run(self, lab):
        level = 5 + lab.get(TEMPERATURE).value
        for hours in (1, 2):
            try:
                switch_on(self, lab, f"on {hours}", level)
                self.sleep(f"{hours}h")
            finally:
                switch_off(self, lab, f"off {hours}", 0)

    for second_kill in ([], ["before*repeated"], ["after*repeated"]):
        report = resumed(program(run), "middle*'2h'", *second_kill, tags=LIVE)
        assert (report.state, values(report)) == ("failed", [5, 0, 5, 0])


@pytest.mark.parametrize(("false_for_s", "state"), [(8, "done"), (HOUR, "failed")])
def test_replay_does_not_stay_in_a_polling_loop_that_the_run_has_left(false_for_s, state):
    def body(self, lab):
        while lab.get(TEMPERATURE).value:
            self.sleep("1min")
        self.once("heat", lab.set, TARGET, 5)

    report = resumed(
        with_cleanup(body),
        "after*'heat'",
        tags={TEMPERATURE: lambda simulation: 0 < simulation.time < false_for_s},
    )
    assert (report.state, values(report), report.duration < 20) == (state, [5, 0], True)


def test_setpoint_outside_once_may_be_repeated_while_it_is_in_effect():
    report = resumed(with_cleanup(lambda self, lab: (lab.set(PUMP, 1), self.sleep("1h"))), "middle")
    assert (report.state, timeline(report)[-1]) == ("done", (HOUR, 0))


def ending_late(run, value, state="FAILED"):
    """Runs a trial in which a command with this value stays committed for 3 s, and then ends in
    `state`.
    """
    execute, get_command, slow = run.site._execute, run.site.GetCommand, {}

    def commit(request, **more):
        command = execute(request, **more)
        if request.value.HasField("integer") and request.value.integer == value:
            command.state, slow[command.id] = (
                "COMMAND_STATE_COMMITTED",
                (command, run.site.simulation.time + 3),
            )
        return command

    def poll(request):
        run.advance(request.wait_ms_max / 1e3)
        if request.id in slow and run.site.simulation.time >= slow[request.id][1]:
            slow[request.id][0].state = f"COMMAND_STATE_{state}"
        return get_command(request)

    run.site._execute, run.site.GetCommand = commit, poll
    return run.run()


@pytest.mark.parametrize("kills", [[], ["end of*'off'"], ["after*'off'"]])
@pytest.mark.parametrize("stop_after", [60, 2 * HOUR])
def test_refused_cleanup_fails_the_run(kills, stop_after):
    report = ending_late(
        trial(with_cleanup(lambda self, _: self.sleep("1h")), *kills, stop_after=stop_after), 0
    )
    assert (report.state, TARGET in report.message) == ("failed", True)


def handle_failure(self, lab):
    with contextlib.suppress(labkeeper.DeviceFailed):
        self.once("pump", lab.set, PUMP, 1).wait()


@pytest.mark.parametrize(
    ("start_pump", "ending", "state", "writes"),
    [
        (lambda self, lab: self.once("pump", lab.set, PUMP, 1), "FAILED", "failed", [1, 0]),
        (lambda self, lab: self.once("pump", lab.set, PUMP, 1), "CANCELLED", "failed", [1, 0]),
        (lambda self, lab: self.once("pump", lab.set, PUMP, 1), "SUPERSEDED", "done", [1, 5, 0]),
        (
            lambda self, lab: self.once("pump", lab.set, PUMP, 1, check=False),
            "FAILED",
            "done",
            [1, 5, 0],
        ),
        (handle_failure, "FAILED", "done", [1, 5, 0]),
        (lambda self, lab: lab.set(PUMP, 1), "FAILED", "failed", [1, 5, 0]),
        (lambda self, lab: (lab.set(PUMP, 1), lab.set(PUMP, 2)), "FAILED", "done", [1, 2, 5, 0]),
    ],
)
def test_failure_that_the_program_does_not_see_fails_the_run(start_pump, ending, state, writes):
    cls = with_cleanup(
        lambda self, lab: (start_pump(self, lab), self.once("heat", lab.set, TARGET, 5))
    )
    report = ending_late(trial(cls), 1, ending)
    assert (report.state, values(report)) == (state, writes)


def zone(self, lab, number):
    try:
        self.once(f"on {number}", lab.set, TARGET, number)
        self.sleep("1h")
    finally:
        self.once(f"off {number}", lab.set, TARGET, -number)


def delayed_zone(self, lab, number):
    self.sleep("1h")
    self.once(f"on {number}", lab.set, TARGET, number)


def in_pool(function):
    """The pool has one thread, because the bench's clock cannot overlap waits."""

    def run(self, lab):
        with ThreadPoolExecutor(1) as pool:
            list(pool.map(lambda number: function(self, lab, number), (1, 2)))

    return run


@pytest.mark.parametrize(
    "run",
    [
        in_pool(zone),
        in_pool(delayed_zone),
        lambda self, lab: self.step("zones", in_pool(zone), self, lab),
    ],
)
def test_waits_in_threads_end_at_their_original_times(run):
    assert run_program(with_cleanup(run), kill_at="each step").duration == 2 * HOUR


@pytest.mark.parametrize(
    ("live_name", "state", "writes"), [(False, "done", [1, 2, 11, 12]), (True, "failed", [1, 2])]
)
def test_no_thread_writes_until_all_threads_have_replayed(monkeypatch, live_name, state, writes):
    def run(self, lab):
        def heat(number):
            self.once(
                f"on {number} {live_name and number == 2 and is_replay}", lab.set, TARGET, number
            )
            if not is_replay:
                both_are_on.wait()
                raise _Killed
            self.once(f"higher {number}", lab.set, TARGET, 10 + number)

        is_replay, both_are_on = lab.get(TEMPERATURE).value == 1, threading.Barrier(2)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(heat, (2, 1) if is_replay else (1, 2)))

    if live_name:
        monkeypatch.setattr(_run_journaling, "_CATCH_UP_S", 0)
    report = resumed(program(run), tags=LIVE)
    assert (report.state, sorted(values(report))) == (state, writes)


def test_stop_reaches_each_thread_but_not_those_of_the_cleanup():
    def run(self, lab):
        try:
            for number in (1, 2):
                (thread := threading.Thread(target=zone, args=(self, lab, number))).start()
                thread.join()
        finally:
            in_pool(lambda self, lab, number: self.once(f"vent {number}", lab.set, PUMP, 0))(
                self, lab
            )

    report = run_program(program(run), stop_after=60)
    assert (report.state, values(report)) == ("stopped", [1, -1, -2, 0, 0])


def test_stop_during_a_takeover_runs_the_cleanup_of_a_thread():
    report = resumed(program(in_pool(zone)), "start of*sleep", during_downtime=stop)
    assert (report.state, values(report)[:2], 2 in values(report)) == ("stopped", [1, -1], False)


@pytest.mark.parametrize(
    ("caught", "state"), [(KeyError, "failed"), (labkeeper.DeviceFailed, "done")]
)
def test_failed_command_is_not_lost_in_a_future(caught, state):
    def run(self, lab):
        def pump():
            with contextlib.suppress(caught):
                self.once("pump", lab.set, PUMP, 1, wait="verified")

        with ThreadPoolExecutor() as pool:
            pool.submit(pump)

    assert ending_late(trial(program(run)), 1).state == state


def as_version_0_3(run):
    """Removes the data that version 0.3 did not write. The numbers of the steps stay the same."""
    for step in run.site.run.steps:
        step.kind = "resume" if step.kind in ("parameter", "command") else step.kind
        step.replay = json.dumps(
            {
                key: value
                for key, value in json.loads(step.replay).items()
                if key in ("at", "next", "outcome")
            }
        )


@pytest.mark.parametrize(
    "run", [phases, counted, counted_from_a_local, written_only, nested_steps, Anneal.run]
)
def test_journal_of_version_0_3_is_resumed(run):
    cls = program(run, count=Kept(0))
    expected = (undisturbed := _Trial(_Scenario(cls, {}, {}, {}))).run()
    for kill in [
        point for point in undisturbed.kill_points if "middle" in point or "once" in point
    ]:
        report = resumed(cls, kill, during_downtime=as_version_0_3)
        assert (report.state, values(report), report.duration) == (
            "done",
            values(expected),
            pytest.approx(expected.duration, abs=10),
        ), kill


@pytest.mark.parametrize(
    "body",
    [
        heat_to_top,
        lambda self, lab: (self.once("heat", lab.set, TARGET, self.top - 10), self.sleep("1h")),
    ],
)
def test_run_of_version_0_3_fails_if_its_parameter_has_changed(body):
    report = resumed(
        with_cleanup(body, top=Kept(30)),
        "middle",
        during_downtime=lambda run: as_version_0_3(run) or enter_next_sample(run),
    )
    assert (report.state, values(report)) == ("failed", [20, 0])


@pytest.mark.parametrize("hours", [-14, 14])
@pytest.mark.parametrize("at_read", [1, 2])
def test_correction_of_the_time_during_a_resume_does_not_change_a_dwell(hours, at_read):
    def correct_time_soon(run):
        get_run, now_ns, reads = run.site.GetRun, run.site.now_ns, []

        def read(request):
            reads.append(request)
            if len(reads) == at_read:
                run.site.now_ns = lambda: now_ns() + hours * HOUR * 10**9
                run.site.run.steps[0].deadline_unix_ns += hours * HOUR * 10**9
            return get_run(request)

        run.site.GetRun = read

    assert timeline(
        resumed(
            with_cleanup(lambda self, _: self.sleep("8h")),
            "middle",
            during_downtime=correct_time_soon,
        )
    ) == [(8 * HOUR, 0)]


COLLECTED_DURING_INSPECTION = """
import gc, sys, threading
from labkeeper._inference import _call_stack

for allocations in range(1, 20):
    gc.collect()
    gc.set_threshold(allocations)
    garbage = [threading.local()]
    garbage.append(garbage)
    del garbage
    _call_stack.starts_cleanup_threads(threading.get_ident(), None)
    assert _call_stack.is_executing(threading.get_ident(), sys._getframe()) and gc.isenabled()
"""


def test_garbage_collection_does_not_deadlock_the_inspection_of_a_thread():
    """The deadlock would keep the interpreter's lock, so the test needs a process of its own."""
    subprocess.run(
        [sys.executable, "-c", COLLECTED_DURING_INSPECTION], check=True, timeout=DEADLINE_S
    )

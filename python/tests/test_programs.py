"""The replay of programs, on the bench's simulated site and clock. test_driver_site.py has the
tests with real nodes.
"""

import contextlib
import json
import math
import random
import re
from dataclasses import replace

import numpy
import pandas
import pytest
from harness import ROOT
from program_trials import HOUR, resumed, stop, timeline, trial, values
from rigging import RIG
from sample_programs import (
    RESISTANCE,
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
from labkeeper._programs._results import decode_error, encode_error, encode_result
from labkeeper._rpc._wire import pb
from labkeeper.driver._authoring._program_bench import _Scenario, _SimulatedLab, _Trial
from labkeeper.driver._execution._port import ConfigError
from labkeeper.driver._site_file import tags as describe_tags
from labkeeper.driver.bench import Bench, ReplayMismatch, run_program
from labkeeper.program import Failed, Kept, Program


def test_anneal_of_three_days_is_the_same_when_it_is_killed_at_each_step():
    def temperature(simulation):
        target = simulation.last_write(TARGET)
        return target.value - (50 if simulation.time - target.time < 20 else 0)

    tags = {TEMPERATURE: temperature, RESISTANCE: lambda simulation: simulation.value(TARGET) / 100}
    report = run_program(Anneal, kill_at="each step", tags=tags)
    assert (report.state, values(report)) == ("done", [200, 2, 400, 4, 600, 6, 20])
    assert report.duration == pytest.approx(3 * (24 * HOUR + 20), abs=3)
    assert len(report.kills) == 16 * 4 + 3


def test_example_of_the_docs_passes():
    namespace = {}
    for block in re.findall(
        r"(?s)```python\n(.*?)```",
        (ROOT / "docs/reference/programs-with-named-steps.md").read_text(),
    ):
        exec(block.replace(">= 600", ">= 5"), namespace)
    namespace["test_anneal"]()


def test_bench_fixture_runs_programs():
    with Bench(RIG.folder, "Tidy") as bench:
        assert values(bench.run_program(bench.cls, stop_after="1min")) == [9, 0]
        with pytest.raises(ConfigError, match="run_program"):
            bench.read("pid")


def test_bench_needs_no_model_of_the_devices():
    assert values(run_program(Anneal, kill_at="each step")) == [200, 0, 400, 0, 600, 0, 20]


def test_sleep_ends_at_its_original_time_after_several_takeovers():
    report = resumed(
        Anneal, "middle of step 2", "middle of*sleep", "middle of*sleep", downtime=HOUR
    )
    assert [time for time, value in timeline(report) if value] == [
        0,
        24 * HOUR,
        48 * HOUR,
        72 * HOUR,
    ]


@pytest.mark.parametrize(
    ("condition", "value"), [({"near": 10, "within": 2}, 8), ({"above": 3, "below": 9}, 4), ({}, 1)]
)
def test_until_takes_the_limits_of_the_client(condition, value):
    def run(self, lab):
        self.once("note", lab.set, TARGET, self.until(TEMPERATURE, **condition))

    assert values(
        run_program(program(run), tags={TEMPERATURE: lambda simulation: round(simulation.time)})
    ) == [value]


def settle(self, lab):
    self.until(TEMPERATURE, above=1, lasting="10min", timeout="1h")
    self.once("settled", lab.set, TARGET, 1)
    try:
        self.sleep("1h")
    finally:
        self.once("off", lab.set, TARGET, 0)


@pytest.mark.parametrize("stop_after", [None, "30min"])
def test_until_restarts_its_hold_after_an_excursion(stop_after):
    tags = {TEMPERATURE: lambda simulation: 0 if 300 < simulation.time < 400 else 2}
    report = run_program(program(settle), kill_at="each step", tags=tags, stop_after=stop_after)
    assert report.writes[0].time == pytest.approx(1_000, rel=0.02)


@pytest.mark.parametrize(("kill", "settled_at"), [("end of step 0", 1_300), ("after step 0", 700)])
def test_takeover_restarts_a_hold_unless_it_has_passed(kill, settled_at):
    report = resumed(program(settle), kill, tags={TEMPERATURE: 2}, downtime=100)
    assert report.writes[0].time == pytest.approx(settled_at, rel=0.02)


def test_hold_that_does_not_fit_into_its_timeout_fails_the_run():
    report = run_program(
        program(settle), tags={TEMPERATURE: lambda simulation: 2 * (simulation.time > 3_300)}
    )
    assert (report.state, "has not held for 10min" in report.message) == ("failed", True)
    assert (
        "never succeed"
        in run_program(
            program(lambda self, _: self.until(TEMPERATURE, lasting=2, timeout=1))
        ).message
    )


def test_journal_is_read_page_by_page_and_from_one_run():
    def read_two_steps(request):
        response = get_run(request)
        del response.run.steps[2:]
        if len(response.run.steps) == 2 and run.site.run.id != "next":
            run.site.run.id, run.site.run.steps[0].name = "next", "renamed"
        return response

    tags = {
        TEMPERATURE: lambda simulation: simulation.value(TARGET),
        RESISTANCE: lambda simulation: simulation.value(TARGET) / 100,
    }
    run = trial(Anneal, tags=tags)
    lab = _SimulatedLab(run)
    assert lab.program_run("anneal") is None
    run.run()
    get_run, run.site.GetRun = run.site.GetRun, read_two_steps
    found = lab.program_run("anneal")
    assert (found.id, found.state, found.steps[0].name) == ("next", "done", "renamed")
    assert [step.number for step in found.steps] == list(range(16))
    table = pandas.DataFrame(found.steps).query("kind == 'step'")
    assert dict(zip(table.name, table.result, strict=True)) == {
        "R at 200": 2,
        "R at 400": 4,
        "R at 600": 6,
    }


@pytest.mark.parametrize("stop_after", [3_599, 3_601, 3_604])
def test_stop_close_to_a_write_is_not_a_mismatch(stop_after):
    report = run_program(Nested, kill_at="each step", stop_after=stop_after)
    assert (report.state, values(report)) == ("stopped", [5, 2, 0] if stop_after > HOUR else [])


def test_until_keeps_its_value_and_its_timeout():
    def run(self, lab):
        first = self.until(TEMPERATURE, lambda x: x >= 0)
        try:
            self.until(TEMPERATURE, lambda x: x < 0, timeout="1h")
        except TimeoutError:
            self.once("late", lab.set, TARGET, first)

    tags = {TEMPERATURE: lambda simulation: simulation.time + 7}
    assert timeline(resumed(program(run), "start of step 1", tags=tags, downtime=1_000)) == [
        (HOUR, 7)
    ]
    assert timeline(resumed(program(run), "after step 1", tags=tags, downtime=1_000)) == [
        (HOUR + 1_000, 7)
    ]


def test_until_whose_timeout_passed_during_the_takeover_waits_for_the_first_reading():
    def reading(tag):
        result = good_reading(tag)
        result["sample"] |= (
            {"quality": "QUALITY_BAD_NOT_YET_READ"}
            if tag == TEMPERATURE and run.site.simulation.time < 103
            else {}
        )
        return result

    run = trial(
        program(lambda self, lab: self.until(TEMPERATURE, timeout=60)),
        "start of",
        tags={TEMPERATURE: True},
        downtime=100,
    )
    good_reading, run.site._reading = run.site._reading, reading
    assert run.run().state == "done"


def test_step_is_executed_once_and_its_result_and_exception_are_replayed():
    calls, seen = [], []

    def run(self, lab):
        class Leak(OSError):
            pass

        def leak():
            calls.append("leak")
            raise Leak(5, "wet")

        seen.append(
            self.step(
                "read",
                lambda scale: (
                    calls.append("read") or (numpy.float32(scale), numpy.arange(2), math.inf)
                ),
                scale=1.5,
            )
        )
        try:
            self.step("check", leak)
        except Leak as error:
            seen.append(error.args)
        outcome = self.once("set", lab.set, TARGET, 3)
        seen.append((outcome, dict(outcome.steps), self.step()))
        self.sleep("1h")

    assert resumed(program(run), "middle").state == "done"
    assert (calls, seen[:2], seen[2][2], seen[3:]) == (
        ["read", "leak"],
        [[1.5, [0, 1], math.inf], (5, "wet")],
        "set",
        seen[:3],
    )


def test_step_returns_a_reading_and_replays_it():
    seen = []

    def run(self, lab):
        seen.append(
            (
                self.step("one", lab.measure, RESISTANCE),
                self.step("several", lab.measure, [RESISTANCE]),
            )
        )
        self.sleep("1h")

    assert run_program(program(run), tags={RESISTANCE: 2.5}, kill_at="each step").state == "done"
    assert len(seen) > 2 and {
        (one * 2, one.quality, several[RESISTANCE].value) for one, several in seen
    } == {(5, "good", 2.5)}


def test_steps_inside_a_step_are_replayed():
    def point(self, lab, level):
        self.once(f"set {level}", lab.set, TARGET, level)
        self.sleep("1h")

    def run(self, lab):
        for level in (1, 2):
            self.step(f"point {level}", point, self, lab, level)
            self.sleep("2h")

    assert run_program(program(run), kill_at="each step").duration == 6 * HOUR


@pytest.mark.parametrize(
    ("result", "error"), [(object(), "cannot be stored as JSON"), ("x" * 20_000, "more than 16384")]
)
def test_result_that_cannot_be_stored_fails_the_run(result, error):
    report = run_program(program(lambda self, lab: self.step("big", lambda: result)))
    assert (report.state, report.message.startswith("big: "), error in report.message) == (
        "failed",
        True,
        True,
    )


def test_bug_runs_the_cleanup_and_fails_with_its_traceback():
    def run(self, lab):
        try:
            self.once("on", lab.set, TARGET, 5)
            self.sleep("1h")
            {}["sample"]
        finally:
            self.once("off", lab.set, TARGET, 0)

    report = run_program(program(run), kill_at="each step")
    assert (report.state, report.message, values(report)) == (
        "failed",
        "KeyError: 'sample'",
        [5, 0],
    )
    assert '{}["sample"]' in report.traceback


async def run_as_coroutine(self, lab):
    self.once("on", lab.set, TARGET, 5)


def run_as_generator(self, lab):
    yield self.once("on", lab.set, TARGET, 5)


@pytest.mark.parametrize(
    ("run", "message"),
    [
        (run_as_coroutine, "without `async` or `yield`"),
        (run_as_generator, "without `async` or `yield`"),
        (lambda self, lab: self.once(lab.set, TARGET, 5), "once() takes a name"),
        (lambda self, lab: self.once("on", lambda: lab.set(TARGET, 5)), "once() takes a name"),
    ],
)
def test_misuse_fails_the_run_with_a_remedy(run, message):
    report = run_program(program(run))
    assert (report.state, report.writes, message in report.message) == ("failed", [], True)


def test_run_does_not_go_on_after_an_interrupted_cleanup_even_if_the_error_is_gone():
    errors = [OSError("disk full")]

    def run(self, lab):
        try:
            self.once("on", lab.set, TARGET, 5)
            if errors:
                raise errors.pop()
            self.once("higher", lab.set, TARGET, 9)
        finally:
            self.once("off", lab.set, TARGET, 0)

    report = resumed(program(run), "after*'off'")
    assert (report.state, values(report), "disk full" in report.message) == ("failed", [5, 0], True)


class Nested(Program):
    def run(self, lab):
        self.sleep("1h")
        self.once("on", lab.set, TARGET, 5)
        try:
            self.sleep("1h")
        finally:
            self.once("lower", lab.set, TARGET, 2)
            self.sleep("30s")
            self.once("off", lab.set, TARGET, 0)
        self.once("after", lab.set, TARGET, 9)


def test_stop_runs_the_cleanup_wherever_the_process_is_killed():
    report = run_program(Nested, kill_at="each step", stop_after="90min")
    assert (report.state, timeline(report)) == ("stopped", [(HOUR, 5), (5_400, 2), (5_430, 0)])


def cleanup_inside_a_step(self, lab):
    def attempt(level):
        try:
            self.once(f"on {level}", lab.set, TARGET, level)
            self.until(TEMPERATURE, lambda x: x == 2, timeout=20)
        finally:
            self.once(f"lower {level}", lab.set, TARGET, 0.5)
            self.sleep("30s")
            self.once(f"off {level}", lab.set, TARGET, 0)

    for level in (1, 2):
        with contextlib.suppress(TimeoutError):
            self.step(f"attempt {level}", attempt, level)


@pytest.mark.parametrize(
    ("stop_after", "state", "writes"),
    [(None, "done", [1, 0.5, 0, 2, 0.5, 0]), (10, "stopped", [1, 0.5, 0])],
)
def test_cleanup_inside_a_step_is_completed_wherever_the_process_is_killed(
    stop_after, state, writes
):
    report = run_program(program(cleanup_inside_a_step), kill_at="each step", stop_after=stop_after)
    assert (report.state, values(report)) == (state, writes)


def test_stop_during_a_takeover_runs_the_cleanup_inside_a_step():
    report = resumed(program(cleanup_inside_a_step), "start of*until", during_downtime=stop)
    assert (report.state, values(report)) == ("stopped", [1, 0.5, 0])


@pytest.mark.parametrize("second_kill", [[], ["after*'pulse'"], ["after*'off'"]])
def test_stop_during_a_takeover_fails_if_it_skips_the_cleanup_of_a_step_function(second_kill):
    def pulse(lab):
        try:
            lab.set(TARGET, 5)
            lab._check_alive("inside the function")
        finally:
            lab.set(TARGET, 1)

    def run(self, lab):
        try:
            self.step("pulse", pulse, lab)
        finally:
            self.once("off", lab.set, TARGET, 0)

    report = resumed(program(run), "inside the function", *second_kill, during_downtime=stop)
    assert (report.state, values(report), "cleanup may be incomplete" in report.message) == (
        "failed",
        [5, 0],
        True,
    )
    # A function that was never called, or that has returned, has no cleanup left.
    assert (
        resumed(program(run), "before*'pulse'", *second_kill, during_downtime=stop).state
        == "stopped"
    )
    assert resumed(program(run), "after*'pulse'", during_downtime=stop).state == "stopped"


def test_stop_interrupts_a_command_that_takes_an_hour():
    def run(self, lab):
        try:
            self.once("ramp", lab.set, TARGET, 9, wait="verified", timeout="1h")
        finally:
            self.once("off", lab.set, TARGET, 0)

    def execute_slowly(request, **more):
        command = execute(request, **more)
        command.state = "COMMAND_STATE_DISPATCHED" if request.value.integer == 9 else command.state
        return command

    def wait_for_command(request):
        slow.advance(0.5)
        return get_command(request)

    slow = trial(program(run), stop_after=60)
    execute, get_command = slow.site._execute, slow.site.GetCommand
    slow.site._execute, slow.site.GetCommand = execute_slowly, wait_for_command
    report = slow.run()
    assert (report.state, timeline(report)) == ("stopped", [(0, 9), (60, 0)])


@pytest.mark.parametrize("kill", ["middle of step 2", "end of*'on'"])
def test_stop_during_a_takeover_runs_the_cleanup(kill):
    report = resumed(Nested, kill, during_downtime=stop)
    assert (report.state, values(report)) == ("stopped", [5, 2, 0])


def test_start_request_does_not_undo_an_interrupted_stop():
    report = resumed(
        Nested,
        "after*'lower'",
        stop_after=5_400,
        during_downtime=lambda run: run.site.set_own_tag("running", True),
    )
    assert (report.state, values(report)) == ("stopped", [5, 2, 0])


def test_stop_is_reported_if_the_replay_does_not_reach_the_cleanup():
    def run(self, lab):
        while lab.get(TEMPERATURE).value > 0:
            self.sleep("1min")
        try:
            self.once("on", lab.set, TARGET, 5)
            self.sleep("1h")
        finally:
            self.once("off", lab.set, TARGET, 0)

    report = resumed(program(run), "middle", during_downtime=stop)
    assert (report.state, "cleanup may be incomplete" in report.message) == ("failed", True)


def test_program_that_dies_in_every_cleanup_can_be_stopped():
    report = resumed(
        Nested, "middle of step 2", "before*'lower'", "before*'lower'", during_downtime=stop
    )
    assert (report.state, values(report), "cleanup may be incomplete" in report.message) == (
        "failed",
        [5, 2, 0],
        True,
    )


@pytest.mark.parametrize(
    ("may_resume", "state", "writes"), [(False, "failed", [5, 2, 0]), (True, "done", [5, 2, 0, 9])]
)
def test_changed_code_is_detected(may_resume, state, writes):
    def change_code(run):
        run.scenario = replace(
            run.scenario, cls=type("Edited", (Nested,), {"resume_after_code_change": may_resume})
        )
        runs.append(run)

    runs = []
    report = resumed(Nested, "middle of step 2", during_downtime=change_code)
    change = "the code has changed from bench Nested to bench Edited"
    assert (report.state, values(report), change in report.message) == (
        state,
        writes,
        not may_resume,
    )
    assert [
        json.loads(step.result) for step in runs[0].site.run.steps if step.kind == "resume"
    ] == [change]


def test_command_that_the_site_may_have_dropped_is_not_sent_again():
    report = resumed(Anneal, "end of*'log 200'", downtime=25 * HOUR)
    assert (report.state, values(report), "check the device" in report.message) == (
        "failed",
        [200, 0, 20],
        True,
    )


def test_polling_loop_takes_one_step_and_does_not_disturb_the_replay():
    def run(self, lab):
        for level in (1, 2):
            self.once(f"set {level}", lab.set, TARGET, level)
            while lab.get(TEMPERATURE).value < level:
                self.sleep(1)
            self.sleep("1h")

    tags = {
        TEMPERATURE: lambda simulation: sum(
            simulation.time - write.time >= 50 for write in simulation.writes
        )
    }
    assert run_program(program(run), kill_at="each step", tags=tags).duration == 2 * (HOUR + 50)
    polled = trial(program(run), tags=tags)
    polled.run()
    assert [step.repeats for step in polled.site.run.steps] == [0, 49, 0] * 2


def test_fast_polling_loop_is_journaled_once_a_second():
    run = trial(program(lambda self, lab: [self.sleep(0.01) for _ in range(1_000)]))
    appends, append = [], run.site.AppendRun
    run.site.AppendRun = lambda request: appends.append(request) or append(request)
    assert (round(run.run().duration), len(appends) <= 13, run.site.run.steps[0].repeats) == (
        10,
        True,
        999,
    )


@pytest.mark.parametrize("run", [phases, counted, written_only])
def test_programs_that_use_kept_tags_are_resumed(run):
    assert run_program(program(run, count=Kept(0)), kill_at="each step").duration == pytest.approx(
        6 * HOUR
    )


@pytest.mark.parametrize(
    "run", [phases, counted, written_only, nested_steps, Anneal.run, Nested.run]
)
def test_many_kills_in_one_run_change_nothing(run):
    scenario = _Scenario(program(run, count=Kept(0)), {}, {}, {}, downtime=0)
    expected = _Trial(scenario).run()
    for seed in range(10):
        report = _Trial(scenario, lambda _, rng=random.Random(seed): rng.random() < 0.2).run()  # noqa: B008
        assert (report.state, values(report), report.duration) == (
            "done",
            values(expected),
            pytest.approx(expected.duration, abs=10),
        ), seed


def test_loop_that_starts_at_a_kept_tag_skips_no_dwell():
    report = resumed(program(counted_from_a_local, count=Kept(0)), "middle of step 6")
    assert report.duration == pytest.approx(6 * HOUR)


def test_commands_outside_once_are_repeated_only_inside_a_step_and_the_bench_reports_it():
    def run(self, lab):
        for level in (1, 2, 3):
            lab.set(TARGET, level)
            self.until(TEMPERATURE, lambda x, level=level: x == level)
            self.sleep("1h")

    report = resumed(program(run), "middle of step 4", downtime=0)
    assert (report.state, values(report)) == ("failed", [1, 2])
    report = resumed(
        program(lambda self, lab: self.step("loop", run, self, lab)), "middle of step 4", downtime=0
    )
    assert timeline(report) == [(0, 1), (HOUR, 2), (5_400, 1), (9_000, 2), (12_600, 3)]
    with pytest.raises(
        ReplayMismatch,
        match=(
            r"at the start of step 1 \(until .*write 2 is furnace/oven/target = 1 instead of .* = 2"
        ),
    ):
        run_program(program(run), kill_at="each step")


def test_bench_reports_a_dwell_that_depends_on_a_live_reading():
    def run(self, lab):
        is_cold = lab.get(TEMPERATURE).value < 100
        self.once("heat", lab.set, TARGET, 400)
        self.sleep("2h" if is_cold else "1h")

    with pytest.raises(ReplayMismatch, match="the time before the end is 3605 s instead of 7200 s"):
        run_program(program(run), kill_at="each step")


def test_bench_reports_a_wait_that_never_ends():
    with pytest.raises(TimeoutError, match=f"waiting for {TEMPERATURE}"):
        run_program(Anneal, tags={TEMPERATURE: 21})


@pytest.mark.parametrize("refusal", [("AppendRun", "LAB4015"), ("GetRun", "LAB5001"), "full"])
@pytest.mark.parametrize(
    ("hours", "state", "writes"), [(20, "done", [5, 2, 0, 9]), (25, "failed", [5])]
)
def test_without_a_journal_a_run_is_resumed_while_its_commands_are_retained(
    refusal, hours, state, writes
):
    def refuse(_):
        raise labkeeper.Rejected("refused", refusal[1])

    def append_to_full_journal(request):
        request.ClearField("step")
        response = append(request)
        response.full = run.site.run.full = True
        return response

    def die_once(self, lab):
        def sleep(duration):
            if run.site.simulation.writes and not run.kill_points:
                lab._check_alive("here")
            Program.sleep(self, duration)

        self.sleep = sleep
        Nested.run(self, lab)

    run = trial(program(die_once), "here", downtime=hours * HOUR)
    append, run.passes = (
        run.site.AppendRun,
        lambda point: point != "here" or bool(run.kill_points.append(point)),
    )
    setattr(
        run.site,
        *(("AppendRun", append_to_full_journal) if refusal == "full" else (refusal[0], refuse)),
    )
    report = run.run()
    assert (report.state, values(report), "too old" in report.message) == (
        state,
        writes,
        state == "failed",
    )


def test_full_journal_raises_an_alarm_of_its_own():
    def append_until_full(request):
        response = append(request)
        response.full = len(run.site.run.steps) > 1
        return response

    def report_tags(self, lab):
        for name in "ab":
            self.once(name, lab.set, TARGET, 1)
            seen.append((self.journal_full(), self.failed()))

    seen, run = [], trial(program(report_tags))
    append, run.site.AppendRun = run.site.AppendRun, append_until_full
    assert (run.run().state, seen) == ("done", [(False, False), (True, False)])
    [alarm] = describe_tags(Anneal)["journal_full"]["alarms"]
    assert (alarm["type"], alarm["value"]) == ("equals", True)


def test_run_that_the_site_has_ended_is_not_resumed():
    report = resumed(
        Nested,
        "middle",
        during_downtime=lambda run: run.site.run.end.CopyFrom(
            pb.RunEnd(state="failed", message="restored")
        ),
    )
    assert (report.state, report.message, report.writes) == ("failed", "restored", [])


def test_duplicate_and_long_names():
    def run(self, lab):
        for name in ("é" * 400 + "a", "é" * 400 + "b", "c", "c"):
            self.once(name, lab.run, TARGET, name[-1])

    report = run_program(program(run), kill_at="each step")
    assert (values(report), "two steps are named 'c'" in report.message) == (["a", "b", "c"], True)


def test_results_and_errors_survive_the_journal():
    rng = random.Random(38)

    def value(depth):
        scalars = [
            None,
            rng.random() < 0.5,
            rng.randrange(-(2**70), 2**70),
            rng.uniform(-1e300, 1e300),
            chr(rng.randrange(0xD000)) * 3,
        ]
        return rng.choice(
            [*scalars, [value(depth - 1) for _ in range(2)], {"k": value(depth - 1)}]
            if depth
            else scalars
        )

    for _ in range(300):
        result = value(3)
        assert json.loads(encode_result(result)) == result
        error = rng.choice([KeyError, Failed, TimeoutError, labkeeper.VerifyFailed])(str(result))
        error.got = result
        copy = decode_error(json.loads(json.dumps(encode_error(error))))
        assert (type(copy), str(copy), copy.got) == (type(error), str(error), result)


@pytest.mark.parametrize(("top", "is_fulfilled"), [(30, True), (70, False)])
def test_without_records_a_start_during_a_run_is_fulfilled_only_with_the_same_parameters(
    top, is_fulfilled
):
    runs, starts = [], []

    def bake(self, lab):
        runs.append(self._current_run())
        self.once("heat", lab.set, TARGET, self.top)

    def start_again(run):
        run.site.set_own_tag("top", top)
        run.site.set_own_tag("running", True)
        starts.append(run.site.setpoints["bench/program/running"].id)

    report = resumed(program(bake, top=Kept(30)), "after*'heat'", during_downtime=start_again)
    assert (values(report), runs[-1].last_start in starts) == ([30], is_fulfilled)


def test_description_of_the_state_tag_says_that_a_paused_run_is_running():
    assert "running (also while paused)" in describe_tags(Anneal)["state"]["description"]

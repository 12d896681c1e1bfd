"""Procedures on the bench's simulated site and clock. test_procedures_site.py has real nodes."""

import contextlib
import itertools
import json
import random
import re
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from harness import ROOT
from program_trials import HOUR, killed_everywhere, resumed, stop, timeline, trial, values
from sample_programs import BIAS, CURRENT, GATE, OUTPUT, SHUTTER, procedure
from simulated_outage import CHECKING, PAUSED, SILENT, is_outage, show_status

from labkeeper import Rejected
from labkeeper._inference import _call_stack
from labkeeper._procedures import _step_log
from labkeeper._programs._run_state import DIVERGED
from labkeeper._rpc._core import Call
from labkeeper._rpc._wire import Message, enum_name
from labkeeper.driver._authoring import _program_bench
from labkeeper.driver._authoring._simulation import SimulatedSite, Simulation
from labkeeper.driver.bench import ReplayMismatch, run_program
from labkeeper.program import Failed, Kept


def examples() -> dict[str, Any]:
    names: dict[str, Any] = {}
    guide = (ROOT / "docs/guides/python-programs.md").read_text()
    for block in re.findall(r"(?s)```python\n(.*?)```", guide):
        exec(block, names)
    return names


def ohm(site: Simulation) -> float:
    return float(site.value(BIAS)) * (2 + float(site.value(GATE)))


def one_point(self: Any) -> None:
    self.set(BIAS, 1)
    self.record(current=self.measure(CURRENT))
    self.sleep("1h")


@pytest.fixture(params=["listed", "shared"])
def pages(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also runs a test with small shared pages, each of whose writes is a kill point."""
    if request.param == "shared":
        monkeypatch.setattr(_step_log, "LISTED_STEPS_MAX", 1)
        monkeypatch.setattr(_step_log, "_PAGE_BYTES_MAX", 300)
        monkeypatch.setattr(_program_bench, "_is_kill_point", lambda step: step.kind != "parameter")


def test_examples_of_the_guide_work() -> None:
    names = examples()
    names["test_iv_sweep"]()

    tags = {
        "hall/dmm/resistance": lambda site: 300 / float(site.value("furnace/oven/target")) - 0.5,
        "furnace/oven/temperature": lambda site: site.value("furnace/oven/target"),
    }
    report = run_program(names["Anneal"], tags=tags, kill_at="each step")
    assert timeline(report) == [(0, 200), (8 * HOUR, 400), (16 * HOUR, 20)]


@pytest.mark.usefixtures("pages")
def test_map_has_the_right_rows_after_a_kill_at_each_step(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_call_stack, "_stack", lambda *_: pytest.fail("the stack was inspected"))
    points = itertools.product((-1.0, 0.0, 1.0), (0.1, 0.2, 0.3))
    rows = [{"gate": gate, "bias": bias, "current": bias * (2 + gate)} for gate, bias in points]

    reports = killed_everywhere(examples()["GateMap"], tags={CURRENT: ohm})

    assert len(reports) > 40
    for report in reports:
        assert (report.state, report.rows) == ("done", rows)
        assert values(report) == [-1, 0.1, 0.2, 0.3, 0, 0.1, 0.2, 0.3, 1, 0.1, 0.2, 0.3]


@pytest.mark.usefixtures("pages")
def test_every_kind_of_step_takes_effect_once() -> None:
    def run(self: Any) -> None:
        self.low = self.call(min, 3, 4)
        for _ in range(2):
            self.count += 1
            self.run_action(SHUTTER, self.count)
            self.sleep(0.2)
            for shot in range(3):
                self.record(shot=shot)
            self.set(BIAS, self.until(CURRENT, above=0) + self.count)
            self.sleep("1h")

    def cleanup(self: Any) -> None:
        self.record(shot=9)
        self.set(BIAS, self.low)

    cls = procedure(run, cleanup=cleanup, count=Kept(0))
    for report in killed_everywhere(cls, tags={CURRENT: 10}):
        assert (report.state, values(report)) == ("done", [1, 11, 2, 12, 3])
        assert [row["shot"] for row in report.rows] == [0, 1, 2, 0, 1, 2, 9]
        assert report.kept == {"count": 2}
        assert report.duration == pytest.approx(2 * HOUR, abs=8)


@pytest.mark.usefixtures("pages")
@pytest.mark.parametrize("seed", range(8))
def test_many_kills_change_neither_writes_nor_rows(seed: int) -> None:
    def run(self: Any) -> None:
        for point in range(12):
            self.set(BIAS, point)
            self.record(current=self.measure(CURRENT))

    chance = random.Random(seed)
    scenario = trial(procedure(run), tags={CURRENT: lambda site: site.value(BIAS)}).scenario
    report = _program_bench._Trial(scenario, lambda _: chance.random() < 0.15).run()

    assert (report.state, values(report)) == ("done", [*range(12), False])
    assert [row["current"] for row in report.rows] == [*range(12)]


def test_replay_does_not_measure_and_follows_the_first_reading() -> None:
    def run(self: Any) -> None:
        current = self.measure([CURRENT])[CURRENT]
        self.sleep("1h")
        self.set(BIAS, float(current))

    readings = itertools.count(7)
    report = resumed(procedure(run), "middle of", tags={CURRENT: lambda _: next(readings)})

    assert values(report) == [7, False]
    assert next(readings) == 8


def test_polling_loop_is_an_ordinary_loop() -> None:
    def run(self: Any) -> None:
        while (current := self.measure(CURRENT)) < 100:
            self.record(current=current)
            self.sleep(20)

    tags = {CURRENT: lambda site: site.time}
    assert len(run_program(procedure(run), tags=tags, kill_at="each step").rows) == 5


@pytest.mark.parametrize("is_listed", [True, False])
def test_point_makes_only_the_calls_that_it_needs(
    monkeypatch: pytest.MonkeyPatch, is_listed: bool
) -> None:
    """The calls follow one another, so each adds to the time of a point (ADR 0093)."""
    calls: list[str] = []
    points: list[list[str]] = []
    exchange = _program_bench._SimulatedLab._exchange

    def note_call(lab: Any, call: Call) -> Any:
        calls.append(call.method.partition("/")[2])
        return exchange(lab, call)

    def run(self: Any) -> None:
        for point in range(5):
            calls.clear()
            self.set(BIAS, point)
            self.record(current=self.measure(CURRENT))
            points.append(calls.copy())

    monkeypatch.setattr(_program_bench._SimulatedLab, "_exchange", note_call)
    if not is_listed:
        monkeypatch.setattr(_step_log, "LISTED_STEPS_MAX", 0)
    assert run_program(procedure(run), tags={CURRENT: 1.0}).state == "done"

    # The previous row is stored first. Only a listed step stores the end of its command at once.
    before_command = ["GetRun", "AppendRunRows", "AppendRun"]
    command = ["SetSetpoint", "AppendRun"] if is_listed else ["SetSetpoint"]
    measurement = ["MeasureTags", "GetRun", "AppendRun"]
    assert points[2:] == 3 * [before_command + command + measurement]


def test_long_sweep_leaves_most_of_the_journal_free_and_is_resumed() -> None:
    count, noise = 3_000, random.Random(1)

    def run(self: Any) -> None:
        for point in range(count):
            self.set(BIAS, point)
            self.record(current=self.measure(CURRENT))
        self.sleep("1h")

    def current(site: Simulation) -> float:
        site.time += noise.random()
        return noise.random()

    sweep = trial(procedure(run), tags={CURRENT: current})
    sweep._is_killed = lambda _: sweep.site.run.attempt == 1 and len(sweep.site.appends) > 1_500
    report = sweep.run()

    assert sweep.site.run.attempt == 2
    assert (report.state, values(report)) == ("done", [*range(count), False])
    assert len(report.rows) == count
    shared = sweep.site.run.steps[_step_log.LISTED_STEPS_MAX :]
    size = sum(200 + len(step.name + step.result + step.replay) for step in shared)
    # The site's limits are 24 MiB and 50,000 entries.
    print(f"{size / (count - 500):.0f} bytes and {len(shared) / (count - 500):.4f} entries a point")
    assert (24 << 20) / size * (count - 500) > 300_000
    assert 50_000 / len(shared) * (count - 500) > 300_000


@pytest.mark.usefixtures("pages")
def test_stop_runs_the_cleanup_once() -> None:
    def run(self: Any) -> None:
        try:
            one_point(self)
        finally:
            self.set(GATE, 0)
        self.set(BIAS, 2)

    for report in killed_everywhere(procedure(run), stop_after=600):
        assert (report.state, values(report), len(report.rows)) == ("stopped", [1, 0, False], 1)


def test_stop_during_a_takeover_runs_the_cleanup() -> None:
    report = resumed(procedure(one_point), "middle of", during_downtime=stop)
    assert (report.state, values(report)) == ("stopped", [1, False])


def test_swallowed_stop_does_not_continue_the_sweep() -> None:
    def run(self: Any) -> None:
        for point in range(3):
            with contextlib.suppress(BaseException):
                self.set(BIAS, point)
                self.sleep("1h")

    report = run_program(procedure(run), stop_after="1min")
    assert (report.state, values(report)) == ("stopped", [0, False])


@pytest.mark.usefixtures("pages")
def test_error_runs_the_cleanup_once() -> None:
    def run(self: Any) -> None:
        one_point(self)
        raise Failed("the sample is broken")

    for report in killed_everywhere(procedure(run)):
        assert (report.state, report.message) == ("failed", "the sample is broken")
        assert values(report) == [1, False]


def test_error_that_the_replay_does_not_repeat_still_fails_the_run() -> None:
    errors = [OSError("the disk is full")]

    def run(self: Any) -> None:
        self.set(BIAS, 1)
        if errors:
            raise errors.pop()
        self.set(BIAS, 2)

    report = resumed(procedure(run), f"at the start of*{OUTPUT}")
    assert (report.state, values(report)) == ("failed", [1, False])
    assert "the disk is full" in report.message


def test_cleanup_that_waits_too_long_fails_the_run() -> None:
    cls = procedure(one_point, cleanup=lambda self: self.sleep("1d"))
    report = run_program(cls, stop_after=60)
    assert (report.state, "cleanup_timeout" in report.message) == ("failed", True)
    assert report.duration == pytest.approx(60 + HOUR, abs=2)


@pytest.mark.usefixtures("pages")
def test_caught_errors_are_raised_again_in_a_replay(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise Rejected("an interlock blocks it", "LAB3020")

    def run(self: Any) -> None:
        self.record(current=1.0)
        attempts = [
            (Rejected, lambda: self.run_action(SHUTTER)),
            (TimeoutError, lambda: self.until(CURRENT, above=1, timeout=3)),
            (ZeroDivisionError, lambda: self.call(divmod, 1, 0)),
            (ValueError, lambda: self.record(current="a text")),
        ]
        for number, (kind, attempt) in enumerate(attempts):
            try:
                attempt()
            except kind:
                self.set(BIAS, number)

    monkeypatch.setattr(SimulatedSite, "RunAction", refuse)
    for report in killed_everywhere(procedure(run), tags={CURRENT: 0}):
        assert (report.state, values(report)) == ("done", [0, 1, 2, 3, False])


@pytest.mark.usefixtures("pages")
@pytest.mark.parametrize(
    "changed",
    [
        lambda self: self.set(BIAS, 3),
        lambda self: self.set(GATE, 2),
        lambda self: self.measure(BIAS),
        lambda self: (self.record(extra=1), self.set(BIAS, 2)),
        lambda self: None,
        lambda self: 1 / 0,
    ],
)
def test_replay_that_differs_only_cleans_up(changed: Callable[[Any], object]) -> None:
    variants = [changed, lambda self: (self.set(BIAS, 2), self.sleep("1h"))]

    def run(self: Any) -> None:
        self.set(BIAS, 1)
        variants.pop()(self)

    report = resumed(procedure(run), "middle of")

    assert (report.state, values(report), report.rows) == ("failed", [1, 2, False], [])
    assert f"{DIVERGED}: step 2 is" in report.message


def test_cleanup_whose_replay_differs_still_finishes() -> None:
    levels = itertools.count()

    def cleanup(self: Any) -> None:
        self.set(GATE, min(next(levels), 1))
        self.sleep("1min")
        self.set(OUTPUT, False)

    report = resumed(procedure(lambda _: None, cleanup=cleanup), "middle of", "middle of")
    assert (report.state, values(report)) == ("failed", [0, 1, False])


def test_bench_reports_an_input_outside_a_step() -> None:
    with pytest.raises(ReplayMismatch, match=f"write 1 is {BIAS}"):
        run_program(procedure(lambda self: self.set(BIAS, time.time())), kill_at="each step")


def in_thread(self: Any) -> None:
    errors: list[Exception] = []

    def work() -> None:
        try:
            self.set(BIAS, 1)
        except RuntimeError as error:
            errors.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    thread.join()
    raise errors[0]


@pytest.mark.parametrize(
    ("run", "remedy"),
    [
        (lambda self: self.lab.set(BIAS, 1), "use self.set()"),
        (lambda self: self.lab.run(SHUTTER), "use self.call_action()"),
        (lambda self: self.lab.measure(CURRENT), "use self.measure()"),
        (lambda self: self.call(self.set, BIAS, 1), "use self.lab there"),
        (lambda self: self.call(time.time()), "as in self.call(time.time)"),
        (lambda self: self.call(object), "cannot be stored as JSON"),
        (lambda self: self.set(BIAS, 1, wait="done"), "expected 'committed'"),
        (lambda self: (yield), "without `async` or `yield`"),
        (lambda self, lab: None, "write it as run(self)"),
        (lambda self: setattr(self, "progress", 0.5), "choose another name"),
        (lambda self: setattr(self, "step", 0.1), "choose another name"),
        (in_thread, "only in the thread of run()"),
    ],
)
def test_mistake_fails_the_first_run_with_a_remedy(run: Any, remedy: str) -> None:
    report = run_program(procedure(run))
    assert (report.state, values(report)) == ("failed", [False])
    assert remedy in report.message


def test_parameter_cannot_replace_a_tag_of_every_procedure() -> None:
    with pytest.raises(TypeError, match="choose another name"):
        procedure(one_point, step=Kept(0.1))


def test_function_may_use_the_client() -> None:
    cls = procedure(lambda self: self.call(lambda: self.lab.set(BIAS, 4).state))
    assert values(run_program(cls)) == [4, False]


def test_next_run_starts_without_the_attributes_of_the_last() -> None:
    seen = []

    def run(self: Any) -> None:
        seen.append(self.before)
        self.before = 5

    first = trial(procedure(run, before=None))
    first.run()
    first.site.set_own_tag("running", True)
    first.deliver_setpoint("bench/program/running")
    first._program._store_checkpoint("done", "the first")
    first._program._run_if_requested()

    assert seen == [None, None]


@pytest.mark.parametrize(("may_resume", "writes"), [(True, [1, 2, False]), (False, [1, False])])
def test_new_code_continues_only_if_it_says_so(may_resume: bool, writes: list[object]) -> None:
    def run(self: Any) -> None:
        one_point(self)
        self.set(BIAS, 2)

    def deploy(killed: Any) -> None:
        edited = type("Edited", (procedure(run),), {"resume_after_code_change": may_resume})
        killed.scenario = replace(killed.scenario, cls=edited)

    report = resumed(procedure(one_point), "middle of", during_downtime=deploy)
    assert (report.state, values(report)) == ("done" if may_resume else "failed", writes)


def test_full_journal_cleans_up_after_a_takeover() -> None:
    def fill(killed: Any) -> None:
        killed.site.run.full = True

    report = resumed(procedure(one_point), "middle of", during_downtime=fill)
    assert (report.state, values(report)) == ("failed", [1, False])
    assert "its run journal is full" in report.message


def test_command_that_the_site_may_have_dropped_is_not_sent_again() -> None:
    cls = procedure(lambda self: self.run_action(SHUTTER, 1))
    report = resumed(cls, "at the end of", downtime=48 * HOUR)
    assert (report.state, values(report)) == ("failed", [1, False])


def test_command_that_has_expired_in_the_takeover_is_sent_again() -> None:
    def expire(killed: Any) -> None:
        killed.site.simulation.writes.pop()
        killed.site.setpoints[BIAS].state = "COMMAND_STATE_EXPIRED"

    report = resumed(procedure(one_point), f"at the end of*{BIAS}", during_downtime=expire)
    assert (report.state, values(report)) == ("done", [1, False])


def test_setpoint_waits_for_its_readback(monkeypatch: pytest.MonkeyPatch) -> None:
    levels = []
    set_setpoint = SimulatedSite.SetSetpoint

    def note_level(site: SimulatedSite, request: Message) -> Message:
        if request.tag == BIAS:
            levels.append(enum_name("WaitLevel", request.wait))
        return set_setpoint(site, request)

    monkeypatch.setattr(SimulatedSite, "SetSetpoint", note_level)
    run_program(procedure(one_point))
    assert levels == ["verified"]


def test_bad_reading_becomes_an_empty_cell(monkeypatch: pytest.MonkeyPatch) -> None:
    reading = SimulatedSite._reading

    def overflow(site: SimulatedSite, tag: str) -> dict[str, Any]:
        bad = {"sample": {"quality": "QUALITY_BAD_NO_VALUE"}}
        return reading(site, tag) | (bad if tag == CURRENT else {})

    monkeypatch.setattr(SimulatedSite, "_reading", overflow)
    for report in killed_everywhere(procedure(one_point)):
        assert (report.state, report.rows) == ("done", [{"current.quality": "bad:no_value"}])


@pytest.mark.parametrize("status", [CHECKING, PAUSED, SILENT])
def test_measurement_is_held_back(monkeypatch: pytest.MonkeyPatch, status: dict[str, Any]) -> None:
    def run(self: Any) -> None:
        self.sleep(0.5)
        self.record(current=self.measure(CURRENT))

    show_status(monkeypatch, status, is_outage)
    report = run_program(procedure(run), tags={CURRENT: lambda now: 0 if is_outage(now) else 20})
    assert report.rows == [{"current": 20}]


def test_row_that_a_pause_has_dropped_stays_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    def run(self: Any) -> None:
        self.sleep(0.5)
        self.record(shot=1)
        self.record(shot=2)

    show_status(monkeypatch, PAUSED, is_outage)
    assert resumed(procedure(run), "after*no row").rows == [{"shot": 2}]


def test_site_can_recognize_the_commands_of_the_cleanup() -> None:
    run = trial(procedure(one_point))
    run.run()

    steps = [(step.kind, step.name) for step in run.site.run.steps]
    assert steps[-2:] == [("once", "cleanup"), ("set", f"{OUTPUT} = false")]
    assert json.loads(run.site.run.steps[-2].replay)["cleanup"]


def test_replay_does_not_repeat_a_function_that_has_exited() -> None:
    def old_script(self: Any) -> None:
        self.lab.set(OUTPUT, True)
        sys.exit("no contact")

    def cleanup(self: Any) -> None:
        self.set(OUTPUT, False)
        self.sleep("1min")

    cls = procedure(lambda self: self.call(old_script, self), cleanup=cleanup)
    report = resumed(cls, "middle of")
    assert (report.state, values(report)) == ("failed", [True, False])
    assert "no contact" in report.message


def test_replay_may_list_tags_and_columns_in_another_order() -> None:
    """The order of a set of texts differs between processes."""
    orders = [[BIAS, GATE], [GATE, BIAS]]

    def run(self: Any) -> None:
        tags = orders.pop()
        readings = self.measure(tags)
        self.record(**{tag.rpartition("/")[2]: readings[tag] for tag in tags})
        self.sleep("1h")

    report = resumed(procedure(run), "middle of")
    assert (report.state, len(report.rows)) == ("done", 1)


def test_each_run_gets_its_own_copy_of_a_default() -> None:
    def run(self: Any) -> None:
        for _ in range(2):
            self.currents.append(float(self.measure(CURRENT)))
            self.sleep("1min")
        self.record(total=sum(self.currents))

    for report in killed_everywhere(procedure(run, currents=[]), tags={CURRENT: 1}):
        assert report.rows == [{"total": 2}]

"""Runs a program against a simulated site, kills it at its steps, and compares its writes with
those of an undisturbed run.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import math
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, TypeVar, cast

from ..._formats._text_values import Parameter, to_parameter
from ..._formats._time import Duration, seconds
from ..._plans._hold_timer import Grant, HoldTimer
from ..._plans._new_poll import NewPoll
from ..._procedures._data_steps import ROW_DIFFERS
from ..._programs._journal import ProgramLab
from ..._programs._run_state import Abandoned
from ..._rpc._core import Call, OpenStream, Plan, ReadStream, Sleep
from ..._rpc._wire import Message, _types, from_value, pb
from .._declarations._class import Kept, Tag, Value, complete, members
from .._execution._port import ConfigError
from .._links._link import DeviceError
from ._simulated_time import simulated_time
from ._simulation import DEVICE, START_UNIX_S, SimulatedSite, Simulation, Write

if TYPE_CHECKING:
    from ...program import Procedure, Program

T = TypeVar("T")

# The polling interval of `until` starts at a second, and grows with the wait. A wait of a month
# takes 1,100 polls, and is accurate to 1 %.
_POLL_MIN_S = 1.0
_POLL_GROWTH = 1.01
# A resumed run may repeat one sleep of less than a second, and wait a second to assign a kept tag.
_SLACK_S = 2.0
# A control loop may send millions of commands outside `once`. Its replay already fails after the
# first few.
_KILLED_COMMANDS_MAX = 100


class ReplayMismatch(AssertionError):
    """A run that was killed and resumed differs from the undisturbed run."""


class _Killed(Abandoned):
    """The simulated process is dead. Each of its further calls raises this again, so its cleanup
    has no effect.
    """


class _TimeLimit(Abandoned):
    """The run has not ended within the time limit."""


@dataclass(frozen=True)
class ProgramReport:
    """The result of the undisturbed run. `duration` is in seconds, and `kills` describes each point
    at which a run was killed.
    """

    state: str
    message: str
    traceback: str = field(repr=False)
    writes: list[Write]
    duration: float
    kept: dict[str, Any]
    kills: list[str] = field(default_factory=list, repr=False)
    rows: list[dict[str, Any]] = field(default_factory=list, repr=False)
    """The recorded rows, without their times. An array is a flat list."""
    warning: str = field(default="", repr=False)
    """The problems that did not end the run."""


@dataclass(frozen=True)
class _Scenario:
    cls: type[Procedure | Program]
    settings: Mapping[str, Value]
    kept: Mapping[str, Parameter]
    tags: Mapping[str, Any]
    stop_after: float = math.inf
    downtime: float = 5.0
    time_limit: float = math.inf
    writes_before_stop: int = 0
    """The stop waits for this number of writes, because a takeover may delay them beyond
    `stop_after`.
    """


class _Trial:
    """One run, in as many processes as it takes. `is_killed` decides about each kill point, given
    the descriptions of all so far.
    """

    def __init__(
        self, scenario: _Scenario, is_killed: Callable[[list[str]], bool] = lambda _: False
    ) -> None:
        self.scenario = scenario
        self._is_killed = is_killed
        self.site = SimulatedSite(Simulation(scenario.tags))
        self.kill_points: list[str] = []
        self.poll_intervals: dict[int, float] = {}
        """The longest polling interval before each write, by the write's number."""
        self.holds: dict[int, float] = {}
        """The longest `lasting` before each write, by the write's number."""
        self.writes_before_stop: int | None = None
        self._stop_at = scenario.stop_after
        self._program: Procedure | Program | None = None
        self._step_at_limit = self._warning = ""

    def run(self) -> ProgramReport:
        for name, value in {**self.scenario.kept, "running": True}.items():
            self.site.set_own_tag(name, to_parameter(value))

        try:
            while (ending := self._run_process()) is None:
                self.advance(self.scenario.downtime)
        except _TimeLimit as limit:
            remedy = "describe the devices with tags=, or set stop_after="
            raise TimeoutError(
                f"the run is still at {self._step_at_limit!r} at its time_limit; {remedy}"
            ) from limit

        kept = {
            name: self._kept_value(name)
            for name in _kept_names(self.scenario.cls)
            if name not in ("running", "progress")
        }
        traceback = self.site.run.end.traceback if self.site.run else ""
        return ProgramReport(
            *ending,
            traceback,
            self.site.simulation.writes,
            self.site.simulation.time,
            kept,
            rows=self.site.rows(),
            warning=self._warning,
        )

    def _kept_value(self, name: str) -> Any:
        try:
            return getattr(self._program, name)
        except DeviceError:
            # An invalid list or name has failed the run, and stays a text.
            return vars(self._program)[name]

    def _run_process(self) -> tuple[str, str] | None:
        program = self._program = self.scenario.cls(**self.scenario.settings)
        lab = _SimulatedLab(self)
        hello = pb.ToDriver.Hello(device=DEVICE, digest="bench", timeout_ms=1_000)
        vars(program).update(
            _hello=hello,
            _connect=lambda **_: lab,
            _push=lambda *_: None,
            _push_timed_columns=lambda *_: None,
        )
        self.site.own_tags = {
            f"{DEVICE}/{name}": partial(vars(program).get, name, member.default)
            if isinstance(member, Kept)
            else getattr(program, name)
            for name, member in members(type(program)).items()
            if isinstance(member, Kept | Tag)
        }
        program._attach(threading.current_thread())

        # The program has a worker, so `open` starts no thread. It is called for a subclass's own
        # preparations.
        program.open()
        try:
            with self._clock_of(program):
                ending = program._run_if_requested()
            return ending or cast(tuple[str, str], tuple(program._read_checkpoint()[::2]))
        except _Killed:
            return None
        finally:
            if run := program._active_run:
                self._warning = "; ".join(filter(None, (self._warning, run.record.warning)))

            # The report has the current values of the kept tags, and not those of the run.
            program._active_run = None

    def _clock_of(self, program: Procedure | Program) -> contextlib.AbstractContextManager[None]:
        """The threads of a `Program` wait for each other in real time."""
        if hasattr(program, "once"):
            return contextlib.nullcontext()

        def sleep(duration_s: float) -> None:
            if run := program._active_run:
                run.sleep_plainly(duration_s, self.advance)

        def on_read(function: str) -> None:
            if run := program._active_run:
                run.note_clock_read(function)

        return simulated_time(type(program), self.site.simulation, sleep, on_read)

    def deliver_setpoint(self, tag: str) -> None:
        """Writes the setpoint of a kept tag to the process, as its node does."""
        name = tag.removeprefix(f"{DEVICE}/")
        if self._program:
            vars(self._program)[name] = members(self.scenario.cls)[name].plain(
                from_value(self.site.setpoints[tag].value)
            )

    def advance(self, duration: float, *, until_stop: bool = False) -> None:
        simulation = self.site.simulation
        # A step that is too small for the clock's precision would never reach a deadline.
        end = max(simulation.time + duration, math.nextafter(simulation.time, math.inf))
        if self._stop_at <= end and len(simulation.writes) >= self.scenario.writes_before_stop:
            self.writes_before_stop = len(simulation.writes)
            end = max(simulation.time, self._stop_at) if until_stop else end
            self._stop_at = math.inf
            self.site.set_own_tag("running", False)
            self.deliver_setpoint(f"{DEVICE}/running")

        simulation.time = end
        if end > self.scenario.time_limit:
            self._step_at_limit = self._step_at_limit or (
                self._program.step() if self._program else ""
            )
            raise _TimeLimit

    def tolerance(self, write: int) -> float:
        """Returns the number of seconds by which a takeover may change the time before this
        write.
        """
        # The stop comes at a fixed time, so any earlier delay shortens the time before the first
        # write of the cleanup.
        numbers = range(write + 1) if write == self.writes_before_stop else [write]
        # A hold may be repeated, and the polling interval grows during it.
        delay = max(
            self.poll_intervals.get(number, 0) + self.holds.get(number, 0) * _POLL_GROWTH**2
            for number in numbers
        )
        return self.scenario.downtime + delay + _SLACK_S

    def has_polled(self) -> bool:
        """Whether the run has had a polling loop, whose number of rows depends on the downtime."""
        return bool(self.site.run) and any(
            "optional" in json.loads(step.replay or "{}") for step in self.site.run.steps
        )

    def step_count(self) -> int:
        """Returns the number of a procedure's steps. A downtime can change it in a polling loop."""
        steps = self.site.run.steps if self.site.run else ()
        return sum(
            json.loads(step.replay or "{}").get("count", 0)
            for step in steps
            if step.kind != "command"
        )

    def has_diverged(self) -> bool:
        """Whether a replay has differed from the journal."""
        return bool(self.site.run) and any(
            json.loads(step.replay or "{}").get("diverged") for step in self.site.run.steps
        )

    def passes(self, kill_point: str) -> bool:
        self.kill_points.append(kill_point)
        return not self._is_killed(self.kill_points)


def _is_kill_point(step: Message) -> bool:
    """The later steps in one entry of the journal are left out, because there may be millions."""
    return step.kind not in ("resume", "parameter", "command") and not step.repeats


def _kept_names(cls: type[Procedure | Program]) -> list[str]:
    return [name for name, member in members(cls).items() if isinstance(member, Kept)]


class _SimulatedLab(ProgramLab):
    """The client of one simulated process."""

    has_rows_without_record = True

    def __init__(self, trial: _Trial) -> None:
        super().__init__("bench:1", actor="bench", token="")
        self._trial = trial
        self._is_dead = False
        self._sleep = ""
        self._command = ""
        simulation = trial.site.simulation
        clock = self._session.nodes.clock
        clock.monotonic = lambda: simulation.time
        clock.wall = lambda: START_UNIX_S + simulation.time

    def _check_alive(self, kill_point: str = "") -> None:
        self._is_dead = self._is_dead or (bool(kill_point) and not self._trial.passes(kill_point))
        if self._is_dead:
            raise _Killed

    def pause_at_most(self, seconds: float) -> None:
        self._check_alive()
        sleep = self._sleep
        self._sleep = ""
        self._trial.advance(seconds / 2 if sleep else seconds, until_stop=True)
        self._check_alive(sleep and f"in the middle of {sleep}")

    def pause_between_polls(self, seconds_max: float) -> None:
        simulation = self._trial.site.simulation
        intervals = self._trial.poll_intervals

        # The polls are at fixed times after the last write, so that they are the same in a resumed
        # run.
        elapsed = max(
            simulation.time - (simulation.writes[-1].time if simulation.writes else 0), _POLL_MIN_S
        )
        interval = (
            _POLL_MIN_S
            * _POLL_GROWTH ** math.floor(math.log(elapsed / _POLL_MIN_S, _POLL_GROWTH) + 1.001)
            - elapsed
        )
        interval = min(max(interval, _POLL_MIN_S), seconds_max)
        intervals[len(simulation.writes)] = max(interval, intervals.get(len(simulation.writes), 0))
        self.pause_at_most(interval)

    def new_poll(self) -> NewPoll:
        """Each simulated reading is new."""
        poll = NewPoll()
        poll.has_arrived = True
        return poll

    def hold_timer(self, lasting_s: float, tag: str) -> HoldTimer:
        holds = self._trial.holds
        write = len(self._trial.site.simulation.writes)
        holds[write] = max(lasting_s, holds.get(write, 0))
        # The simulated polls are far apart, which must not count as a stalled process.
        return HoldTimer(lasting_s, stall_max_s=math.inf)

    def read_grants(self, paths: list[str]) -> list[Grant]:
        return []

    def _drive(self, plan: Plan[T]) -> T:
        result: Any = None
        stream: list[bytes] = []
        try:
            while True:
                step = plan.send(result)
                result = None
                if isinstance(step, OpenStream):
                    stream = self._request(step)[0]
                elif isinstance(step, Call):
                    result = self._request(step)
                elif isinstance(step, ReadStream):
                    result = stream
                    stream = []
                elif isinstance(step, Sleep):
                    self.pause_at_most(step.seconds)
        except StopIteration as end:
            return cast(T, end.value)

    def _run_plan(self, plan: Plan[T]) -> Any:
        raise ConfigError(
            "the bench does not simulate watches; wait with self.until, or test the program on a "
            "site"
        )

    def _exchange(self, step: Call) -> tuple[list[bytes], float | None]:
        method = step.method.partition("/")[2]
        if not hasattr(self._trial.site, method):
            raise ConfigError(
                f"the bench does not simulate {method}; wait with self.until, or test the program "
                "on a site"
            )

        request = _types(step.method)[0].FromString(step.request)
        before = after = ""
        if method == "AppendRun" and request.HasField("step") and _is_kill_point(request.step):
            name = f"step {request.step.number} ({request.step.kind} {request.step.name!r})"
            is_start = request.step.state == "running"
            before = f"before {name}" if is_start else f"at the end of {name}"
            after = f"at the start of {name}" if is_start else f"after {name}"
            self._sleep = name if is_start and request.step.kind == "sleep" else ""

        if (
            method == "AppendRunRows"
            and request.columns
            and not request.replay_table
            and len(self._trial.site.appends) < _KILLED_COMMANDS_MAX
        ):
            before = f"before storing the rows from {request.first_row}"
            after = f"after storing the rows from {request.first_row}"

        if method == "AppendRun":
            is_command = (
                request.step.kind == "command" and request.step.repeats < _KILLED_COMMANDS_MAX
            )
            self._command = (
                f"{json.loads(request.step.result)} outside once()" if is_command else ""
            )
        elif method in ("SetSetpoint", "RunAction") and self._command:
            before = f"before {self._command}"
            after = f"after {self._command}"
            self._command = ""

        self._check_alive(before)
        response = getattr(self._trial.site, method)(request)
        if method == "SetSetpoint" and request.tag.startswith(f"{DEVICE}/"):
            self._trial.deliver_setpoint(request.tag)
        self._check_alive(after)
        return [response.SerializeToString()], self._session.nodes.clock.wall()


def _difference(
    expected: ProgramReport, found: ProgramReport, tolerance: Callable[[int], float]
) -> str:
    """Describes the first difference between two runs. `tolerance` is the allowed change of the
    time before a write, in seconds.
    """
    for number, (want, got) in enumerate(itertools.zip_longest(expected.writes, found.writes)):
        if want is None or got is None or (want.tag, want.value) != (got.tag, got.value):
            want_text, got_text = (
                f"{write.tag} = {write.value!r}" if write else "missing" for write in (want, got)
            )
            return f"write {number + 1} is {got_text} instead of {want_text}"

    if (expected.state, expected.kept) != (found.state, found.kept):
        return (
            f"it ends as {found.state} {found.message!r} with {found.kept} instead of "
            f"{expected.state} with {expected.kept}"
        )

    want_times, got_times = (
        [0, *(write.time for write in report.writes), report.duration]
        for report in (expected, found)
    )
    for number, (want, got) in enumerate(
        zip(itertools.pairwise(want_times), itertools.pairwise(got_times), strict=True)
    ):
        if abs((got[1] - got[0]) - (want[1] - want[0])) > tolerance(number):
            event = (
                f"write {number + 1} ({found.writes[number].tag})"
                if number < len(found.writes)
                else "the end"
            )
            return (
                f"the time before {event} is {got[1] - got[0]:g} s instead of "
                f"{want[1] - want[0]:g} s"
            )
    return ""


def run_program(
    cls: type[Procedure | Program],
    *,
    kill_at: Literal["each step"] | None = None,
    tags: Mapping[str, Any] | None = None,
    kept: Mapping[str, Parameter] | None = None,
    settings: Mapping[str, Value] | None = None,
    stop_after: Duration | None = None,
    downtime: Duration = "5s",
    time_limit: Duration = "30d",
) -> ProgramReport:
    """Runs a program on a simulated clock, in this process, and returns the result.

    Args:
        cls: The program's class.
        kill_at: With "each step", the run is repeated with one kill before, during and after each
            step. `ReplayMismatch` is raised if the replay differs from the journal, if its writes,
            its kept tags, its number of rows or its final state differ, or if the time between two
            writes differs by more than the downtime.
        tags: The values of device tags, as constants or as functions of the `Simulation`. A value
            may be an array. If there are any, reading a tag that is neither listed nor set fails.
        kept: The values of the program's kept tags.
        settings: The arguments of the program's `__init__`.
        stop_after: Stops the run after this time.
        downtime: The time from a kill until the run is resumed.
        time_limit: `TimeoutError` is raised if the run has not ended after this time.

    Examples:
        >>> from labkeeper.program import Procedure
        >>> class Step(Procedure):
        ...     def run(self):
        ...         self.call_action("vacuum/wheel-1/step")
        >>> report = run_program(Step, kill_at="each step")
        >>> report.state, len(report.writes)
        ('done', 1)
    """
    if kill_at not in (None, "each step"):
        raise ValueError(f"kill_at={kill_at!r}: expected 'each step' or None")
    if not hasattr(cls, "_run_if_requested"):
        raise TypeError(f"{cls!r} is not a subclass of Procedure or of Program")

    complete(cls)
    if unknown := [name for name in kept or {} if name not in _kept_names(cls)]:
        raise ValueError(
            f"kept: {cls.__name__} has no kept tag {unknown[0]}; it has: "
            f"{', '.join(_kept_names(cls))}"
        )

    stop_s = math.inf if stop_after is None else seconds(stop_after)
    scenario = _Scenario(
        cls, settings or {}, kept or {}, tags or {}, stop_s, seconds(downtime), seconds(time_limit)
    )
    undisturbed = _Trial(scenario)
    report = undisturbed.run()
    kills = undisturbed.kill_points if kill_at else []
    scenario = replace(scenario, writes_before_stop=undisturbed.writes_before_stop or 0)
    for number, kill_point in enumerate(kills, 1):
        try:
            trial = _Trial(scenario, partial(_has_length, number))
            resumed = trial.run()
            has_same_steps = trial.step_count() == undisturbed.step_count()
            tolerance = undisturbed.tolerance if has_same_steps else lambda _: math.inf
            if trial.has_diverged():
                difference = resumed.message
            elif ROW_DIFFERS in resumed.warning:
                difference = resumed.warning
            else:
                difference = _difference(report, resumed, tolerance)

            has_fixed_rows = has_same_steps and not undisturbed.has_polled()
            if not difference and has_fixed_rows and len(resumed.rows) != len(report.rows):
                difference = f"it records {len(resumed.rows)} rows instead of {len(report.rows)}"
        except TimeoutError as error:
            difference = str(error)
        if difference:
            raise ReplayMismatch(f"{cls.__name__}, killed {kill_point}: {difference}")
    return replace(report, kills=kills)


def _has_length(length: int, kill_points: list[str]) -> bool:
    return len(kill_points) == length

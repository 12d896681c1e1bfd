"""Reads and writes the journal of one run of a program, which the site stores in its replicated
state (`RunService`).
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar, cast

from .._client._sync import Lab, _Connection
from .._formats._time import Duration
from .._plans._hold_timer import Grant, HoldTimer, grants_of
from .._plans._new_poll import NewPoll
from .._plans._set_and_measure import raise_after_write
from .._plans._tags import read_with_poll
from .._rpc._core import Call, OpenStream, Plan
from .._rpc._session import Session
from .._rpc._wire import Message, pb
from ..errors import InDoubt, LabError, Rejected, StillGoing, Unreachable
from ..types import Outcome, Reading

if TYPE_CHECKING:
    from .._client._typing import Measure, SetAndMeasure

T = TypeVar("T")
Measurer = Callable[[str | list[str]], Any]

# The polling interval for conditions. It is a fifth of a device's default polling interval.
POLL_EVERY_S = 0.1
# The site's limits for the texts of a journal, in bytes.
NAME_BYTES_MAX = 500
MESSAGE_BYTES_MAX = 2_000
RESULT_BYTES_MAX = 16 << 10
STALE_WRITER = "LAB3070"
# A node of version 0.2 does not know the service.
_UNKNOWN_CALL = "LAB5001"
# A current node gives a malformed request the same code.
_BAD_REQUEST = _UNKNOWN_CALL
# A site below feature level 3 rejects a journal.
_LEVEL_NEEDED = "LAB4015"
# The feature level from which the site knows the outputs of runs, and has replay tables.
LEVEL_WITH_OUTPUTS = 6
# The methods of `Lab` that return one result, and change nothing.
_READS = (
    *("get", "read", "read_all", "array", "until", "now", "history", "alarms", "holders", "notes"),
    *("command", "presets", "preset", "compare_preset", "restores", "wait_for_restore"),
    *("get_run", "wait_run", "runs", "run_queue", "run_settings", "run_journal", "program_run"),
    *("load_run", "screens", "screen", "screen_revisions"),
)
# A wait of more than 100 years has no meaningful deadline, and must still fit into 64 bits.
_WAIT_MS_MAX = 100 * 365 * 86_400_000
# Two readings of the site time that differ by more than this have a correction between them. The
# site ignores smaller clock steps.
_TIME_STEP_MIN_S = 2.0


_client_calls = threading.local()


@contextlib.contextmanager
def _inside_client() -> Iterator[None]:
    _client_calls.depth = getattr(_client_calls, "depth", 0) + 1
    try:
        yield
    finally:
        _client_calls.depth -= 1


class ProgramLab(Lab):
    """A program's client. It also provides the program's clock, so that the bench can replace
    both.
    """

    has_rows_without_record = False
    """Whether rows can be stored although the run has no record, as on the bench."""
    on_request: Callable[[Call], Call | bytes | None] | None = None
    """Called before each request. Except for a stream, it may return another request to send, or
    the response.
    """
    on_outcome: Callable[[Outcome], None] | None = None
    """Called with each outcome that a method returns or raises."""
    on_measure: Callable[[str | list[str], Measurer], Any] | None = None
    """Called in place of each measurement, with its tags and the function that measures."""
    on_measured: Callable[[Duration | None], bool] | None = None
    """Called after each measurement, with its timeout. Returns whether it must be repeated."""
    on_read: Callable[[str, partial[Any]], Any] | None = None
    """Called in place of each other read, with the method's name and the call."""
    on_set: Callable[[str, Any], Outcome | None] | None = None
    """Called before each setpoint, with its tag and value. A result replaces the command."""

    @wraps(Lab.set)
    def _set_if_allowed(self, tag: str, value: Any, **keywords: Any) -> Outcome:
        replacement = self.on_set(str(tag), value) if self.on_set else None
        return replacement or super().set(tag, value, **keywords)

    if not TYPE_CHECKING:
        set = _set_if_allowed

    def _measure_or_replay(self, tags: Iterable[str], *, timeout: Duration | None = None) -> Any:
        selectors = tags if isinstance(tags, str) else list(tags)
        measure = partial(self._measure_until_valid, timeout=timeout)
        return self.on_measure(selectors, measure) if self.on_measure else measure(selectors)

    def _measure_until_valid(self, selectors: str | list[str], *, timeout: Duration | None) -> Any:
        while True:
            try:
                readings = super().measure(selectors, timeout=timeout)
            except (Unreachable, StillGoing):
                if not self._must_measure_again(timeout):
                    raise
            else:
                if not self._must_measure_again(timeout):
                    return self._with_changed_outputs(readings)

    def _with_changed_outputs(self, readings: Any) -> Any:
        """Marks a measurement for which another client had changed an output of the run."""
        setpoints = self._session.setpoints
        if not setpoints.changed:
            return readings

        marks = tuple(sorted({*setpoints.last_unsettled, *setpoints.changed}))
        setpoints.last_unsettled = marks
        if isinstance(readings, Reading):
            return replace(readings, unsettled=marks)
        readings._unsettled = marks
        return readings

    measure = cast("Measure", _measure_or_replay)

    def _must_measure_again(self, timeout: Duration | None) -> bool:
        return self.on_measured is not None and self.on_measured(timeout)

    def _set_each_and_measure(
        self,
        setpoints: Mapping[Any, Any],
        tags: Iterable[str],
        *,
        reason: str = "",
        timeout: Duration | None = None,
    ) -> Any:
        """Sets one tag after another, and measures. A run must check each write against its
        journal, and follow its outcome.
        """
        has_written = False
        try:
            for tag, value in setpoints.items():
                self.set(str(tag), value, wait="verified", reason=reason, timeout=timeout)
                has_written = True
            return self.measure(tags, timeout=timeout)
        except LabError as error:
            if has_written:
                raise_after_write(error)
            raise

    set_and_measure = cast("SetAndMeasure", _set_each_and_measure)

    def is_executing(self) -> bool:
        """Whether the calling thread is inside a client, and not in the program's own code."""
        return getattr(_client_calls, "depth", 0) > 0

    @property
    def session(self) -> Session:
        """The first argument of the plans that a run sends through this client."""
        return self._session

    def execute_plan(self, plan: Plan[T]) -> T:
        return self._execute(plan)

    def monotonic(self) -> float:
        with _inside_client():
            return self._session.nodes.clock.monotonic()

    def pause_at_most(self, seconds: float) -> None:
        """Waits for `seconds`, or for less. The caller checks for a stop, and calls again."""
        time.sleep(min(seconds, POLL_EVERY_S))

    def pause_between_polls(self, seconds_max: float) -> None:
        self.pause_at_most(seconds_max)

    def new_poll(self) -> NewPoll:
        return NewPoll()

    def hold_timer(self, lasting_s: float, tag: str) -> HoldTimer:
        return HoldTimer(
            lasting_s,
            lasting_s and retry(lambda: self._execute(read_with_poll(self._session, tag)))[1],
        )

    def read_grants(self, paths: list[str]) -> list[Grant]:
        return grants_of(
            retry(lambda: self._execute(self._session.call("ClusterService/GetClusterStatus"))),
            paths,
        )

    def _execute(self, plan: Plan[T]) -> T:
        outcome: object = None
        try:
            with _inside_client():
                outcome = result = self._drive(plan)
            return result
        except LabError as error:
            outcome = error.command
            raise
        finally:
            if self.on_outcome and isinstance(outcome, Outcome):
                self.on_outcome(outcome)

    def _drive(self, plan: Plan[T]) -> T:
        return super()._execute(plan)

    def _request(self, step: Call) -> tuple[list[bytes], float | None]:
        replacement = self.on_request(step) if self.on_request else None
        return (
            ([replacement], None)
            if isinstance(replacement, bytes)
            else self._exchange(replacement or step)
        )

    def _connection(self, step: Call) -> _Connection:
        if self.on_request and isinstance(step, OpenStream):
            self.on_request(step)
        return super()._connection(step)

    def _exchange(self, step: Call) -> tuple[list[bytes], float | None]:
        return super()._request(step)


def _with_read_hook(name: str) -> Callable[..., Any]:
    plain = getattr(Lab, name)

    @wraps(plain)
    def method(lab: ProgramLab, /, *arguments: Any, **keywords: Any) -> Any:
        read = partial(plain.__get__(lab), *arguments, **keywords)
        return lab.on_read(name, read) if lab.on_read else read()

    return method


for _name in _READS:
    setattr(ProgramLab, _name, _with_read_hook(_name))


def exit_process(reason: str) -> NoReturn:
    """Ends the process, but not the run, which the next process resumes. An exception would execute
    the run's cleanup on its way.
    """
    error = RuntimeError(reason)
    # The runtime's hook reports the error to the node, and does not return.
    threading.excepthook(
        threading.ExceptHookArgs((RuntimeError, error, None, threading.current_thread()))
    )
    raise error


def retry(call: Callable[[], T], pause: Callable[[float], None] = time.sleep) -> T:
    """Retries an idempotent call until it has an outcome."""
    while True:
        try:
            return call()
        except (InDoubt, StillGoing):
            pause(POLL_EVERY_S)
        except Unreachable as error:
            exit_process(f"the program cannot reach its own node: {error}")


def truncate(text: str, bytes_max: int) -> str:
    return text.encode(errors="replace")[:bytes_max].decode(errors="ignore")


def shorten(name: str) -> str:
    """Shortens a name that does not fit into the journal, and keeps it unique."""
    if truncate(name, NAME_BYTES_MAX) == name:
        return name
    return (
        f"{truncate(name, NAME_BYTES_MAX - 17)} "
        f"{hashlib.sha256(ascii(name).encode()).hexdigest()[:16]}"
    )


@dataclass(eq=False)
class Step:
    """One step of a run, as in `RunStep`. `started` and `deadline` are times of this process's
    monotonic clock.
    """

    kind: str
    name: str
    state: str = "running"
    result: str = ""
    replay: dict[str, Any] = field(default_factory=dict)
    repeats: int = 0
    wait: float | None = None
    number: int = -1
    started: float = 0.0
    deadline: float | None = None

    @property
    def is_finished(self) -> bool:
        return self.state in ("done", "failed")

    @property
    def is_page(self) -> bool:
        """Whether it holds steps of a `Procedure`."""
        return "entries" in self.replay


def read_last_run(lab: ProgramLab, device: str) -> Message:
    """Returns the `GetRunResponse` with the last step of a program's journal. It is empty at a node
    that has no journals.
    """
    try:
        return retry(
            lambda: lab.execute_plan(
                lab.session.call("RunService/GetRun", device=device, limit=1, linearizable=True)
            )
        )
    except Rejected as error:
        if error.code != _UNKNOWN_CALL:
            raise
        return pb.GetRunResponse()


def tail(text: str, bytes_max: int) -> str:
    return text.encode(errors="replace")[-bytes_max:].decode(errors="ignore")


class Journal:
    """The journal of one run. If the site cannot store one, it is empty and ignores all writes."""

    def __init__(
        self, lab: ProgramLab, device: str, run: str, code: str, *, is_resumed: bool
    ) -> None:
        """Makes this process the journal's only writer, and reads the steps of earlier
        processes.
        """
        self._lab = lab
        self._lock = threading.RLock()
        self._deferred: dict[int, Step] = {}
        self.before_write: Callable[[Step], None] = lambda _: None
        """Called before a step is stored, even if the journal is full."""
        self.steps: list[Step] = []
        """The steps of earlier processes."""
        self.code = code
        """The code with which the run started."""
        self.ending: tuple[str, str] | None = None
        """The final state and message, if an earlier process has ended the run."""
        self.holds = Step("hold", "progress of lasting", "done")
        """The one step that stores the progress of all holds, by the numbers of their waits."""
        self.record: Message | None = None
        """The run's `RunRecord` message, if the site has one and the run has not ended."""
        self.is_stored = self.is_full = self.is_suspended = False
        self.has_step_paused = False
        """Whether a step has waited for a user, and the run's warning does not say so yet."""
        self.written_at = self.started_at = lab.monotonic()
        self.feature_level = 0
        """The site's level when this process took the run. It is 0 at a node before version 0.6."""

        try:
            stored = self._read(device=device, limit=1, linearizable=True).run
            if is_resumed and stored.id != run:
                return  # The run started before the site had journals.

            self._identity = {
                "device": device,
                "run": run,
                "attempt": stored.attempt + 1,
                "writer": os.urandom(8).hex(),
            }
            offset = self._clock_offset(self._append(code=code))
        except Rejected as error:
            if error.code not in (_UNKNOWN_CALL, _LEVEL_NEEDED):
                raise
            return

        self.is_stored = True
        opened = read_last_run(lab, device)
        self.record = opened.record if opened.HasField("record") else None
        while stored.id == run:
            self._load(device, offset)
            # A correction of the site time moves the deadlines, so they must be read between two
            # equal offsets.
            before = offset
            offset = self._clock_offset(self._append())
            if abs(offset - before) < _TIME_STEP_MIN_S:
                break

        self.feature_level = opened.feature_level
        self.started_at = opened.run.started_unix_ns / 1e9 + offset
        self._count = len(self.steps)
        self.holds = next((step for step in self.steps if step.kind == "hold"), self.holds)

    @property
    def attempt(self) -> int:
        """The number of this process among those of the run."""
        return int(self._identity["attempt"]) if self.is_stored else 1

    @property
    def is_complete(self) -> bool:
        """Whether the journal has every step of the run."""
        return self.is_stored and not self.is_full

    def write(self, step: Step, *, defer: bool = False) -> None:
        """Stores a new or changed step. With `defer`, it is stored only with the next write without
        it, so a crash may lose it.
        """
        if not defer:
            self.before_write(step)

        with self._lock:
            if not self.is_complete:
                return
            if step.number < 0:
                step.number = self._count
                self._count += 1
            self._deferred[step.number] = step
            if not defer:
                self._flush()

    def write_hold(self, key: str, progress: object) -> None:
        with self._lock:
            self.holds.replay[key] = progress
            self.holds.repeats += 1
            self.write(self.holds)

    def wait_while_suspended(self, on_poll: Callable[[], object]) -> bool:
        """Waits while the site suspends the run after an outage. Returns whether the last write had
        found it suspended.
        """
        if not self.is_suspended:
            return False
        while (status := self._read(device=self._identity["device"], limit=1)).suspended:
            self.has_step_paused |= status.paused
            on_poll()
            self._lab.pause_at_most(POLL_EVERY_S)
        self.is_suspended = False
        return True

    def read_status(self) -> Message:
        """Returns a `GetRunResponse` with everything that was committed before this call."""
        status = read_last_run(self._lab, self._identity["device"])
        self.is_suspended = status.suspended
        return status

    def read_local_status(self) -> Message:
        """Like `read_status`, without a request to the leader."""
        return self._read(device=self._identity["device"], limit=1)

    def read_lost_outputs(self) -> dict[str, Message]:
        """Returns the outputs that have left their setpoints unforced, with their safe values."""
        return dict(self.read_local_status().lost_outputs)

    def claim(self, **claim: Any) -> Message:
        """Sends an `OutputClaim`, and returns its `ClaimResult`."""
        with self._lock:
            try:
                return self._append(claim=claim).claim
            except Rejected as error:
                if error.code != _BAD_REQUEST:
                    exit_process(f"the program cannot write its run journal: {error}")

        # The command for a malformed tag fails with a better message.
        return pb.ClaimResult(state="held")

    def pause_if_forced(self) -> None:
        with self._lock:
            self._append_or_exit(pause_if_forced=True)

    def refresh_suspension(self) -> None:
        self.is_suspended = self._read(device=self._identity["device"], limit=1).suspended

    def refresh_wait(self, step: Step) -> None:
        """Learns whether the run is suspended, and by how much a pause has extended this wait."""
        if not self.is_stored or step.number < 0 or step.wait is None or step.deadline is None:
            return

        page = self._read(device=self._identity["device"], limit=1, **{"from": step.number})
        self.is_suspended = page.suspended
        for stored in page.run.steps:
            if (
                stored.repeats == step.repeats
                and (extension := (stored.wait_ms - round(step.wait * 1e3)) / 1e3) > 0
            ):
                step.wait += extension
                step.deadline += extension

    def count(self) -> int:
        """Returns the number of the next step."""
        return self._count if self.is_stored else 0

    def flush(self) -> None:
        """Stores the deferred steps."""
        with self._lock:
            self._flush()

    def end(self, state: str, message: str, traceback: str = "") -> None:
        with self._lock:
            if self.is_stored:
                self._flush()
                self._append_or_exit(
                    end={
                        "state": state,
                        "message": truncate(message, MESSAGE_BYTES_MAX),
                        "traceback": traceback,
                    }
                )
                self.ending = state, message

    def _flush(self) -> None:
        steps = self._deferred
        self._deferred = {}

        for step in steps.values():
            fields = {
                name: getattr(step, name)
                for name in ("number", "kind", "name", "state", "result", "repeats")
            }
            wait_ms = None if step.wait is None else min(round(step.wait * 1e3), _WAIT_MS_MAX)
            replay = (
                json.dumps(step.replay.copy(), separators=(",", ":"), ensure_ascii=False)
                .encode(errors="replace")
                .decode()
            )
            self._append_or_exit(step=fields | {"replay": replay, "wait_ms": wait_ms})

    def _append_or_exit(self, **fields: Any) -> None:
        try:
            self._append(**fields)
        except Rejected as error:
            exit_process(f"the program cannot write its run journal: {error}")

    def _append(self, **fields: Any) -> Message:
        session = self._lab.session
        fields |= self._identity | {"actor": session.actor}
        response = retry(
            lambda: self._lab.execute_plan(
                session.nodes.call("RunService/AppendRun", fields, session.until(), is_write=True)
            )
        )

        self.written_at = self._lab.monotonic()
        self.is_full = response.full
        self.is_suspended = response.suspended
        return response

    def _read(self, **fields: Any) -> Message:
        plan = partial(self._lab.session.call, "RunService/GetRun", **fields)
        return retry(lambda: self._lab.execute_plan(plan()))

    def _clock_offset(self, response: Message) -> float:
        return float(self._lab.monotonic() - response.time_unix_ns / 1e9)

    def _load(self, device: str, offset: float) -> None:
        """Reads all steps. `offset` converts the site time to the monotonic clock."""
        self.steps = []
        while True:
            page = self._read(device=device, linearizable=True, **{"from": len(self.steps)})
            for stored in page.run.steps:
                step = Step(
                    stored.kind,
                    stored.name,
                    stored.state,
                    stored.result,
                    json.loads(stored.replay or "{}"),
                    stored.repeats,
                )
                step.number = stored.number
                step.started = stored.started_unix_ns / 1e9 + offset
                if stored.HasField("deadline_unix_ns"):
                    step.wait = stored.wait_ms / 1e3
                    step.deadline = stored.deadline_unix_ns / 1e9 + offset
                self.steps.append(step)

            if len(self.steps) >= page.step_count:
                break

        self.code = page.run.code
        self.is_full = page.run.full
        self.ending = (
            (page.run.end.state, page.run.end.message) if page.run.HasField("end") else None
        )

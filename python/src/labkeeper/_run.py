"""Executes one run of a program in one process: its steps, their replay from the journal, and the stop.

new step ── journaled as running ──► executed ──► journaled as done, failed or stopped
done or failed in the journal ──► its result is returned, or its exception is raised, at once
running or stopped in the journal ──► continued, unless the run is being stopped
"""

from __future__ import annotations

import contextlib
import hashlib
import inspect
import json
import math
import sys
import threading
import traceback
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from . import _call_stack
from ._commands import GRACE_S, UNKNOWN_COMMAND
from ._journal import NAME_BYTES_MAX, RESULT_BYTES_MAX, Journal, ProgramLab, Step, retry, truncate
from ._replay import Replay
from ._results import decode_error, decode_outcome, encode_error, encode_outcome, encode_result
from ._shell import TIMEOUT_DEFAULT_S
from ._time import Duration, seconds
from ._until import Condition, hold_seconds
from .errors import LabError, Rejected
from .types import Outcome, Value

if TYPE_CHECKING:
    from .program import Program

# How long the site retains a command, unless 100,000 newer commands evict it.
COMMAND_RETENTION = timedelta(days=1)
# A command is retained at least this long, unless the site takes more than 300 commands a second for the whole time.
_SURELY_RETAINED_S = 300.0
# Shorter sleeps are journaled at most this often, so that a polling loop adds at most one entry a second to every node's log.
_SHORT_SLEEP_S = 1.0
# How long a resumed `until` may wait for a good reading after its timeout. A segment is controlled again within this time.
_FIRST_READING_S = 10.0
# A stop waits this long for the outcome of a `once`. It is the client's default timeout for a command without a ramp.
_UNINTERRUPTED_COMMAND_S = TIMEOUT_DEFAULT_S + GRACE_S
# After this many processes have failed to finish a stop, the run is failed before the next replay, which may crash again.
_STOP_ATTEMPTS_MAX = 2
# The attribute of an exception that names the step in which it was raised. The cleanup executes further steps before the run ends.
_STEP_ATTRIBUTE = "_labkeeper_step"
_RESUMED, _RESUMED_TO_STOP = "resumed", "resumed to stop"
_CLEANUP_IN_DOUBT = "it was stopped during a restart or takeover, so its cleanup may be incomplete; check its devices"


class Failed(Exception):
    """Ends a run and raises the program's alarm, like a failed command or a timeout."""

    __module__ = "labkeeper.program"


class _Stopped(BaseException):
    """`running` was set to false. It derives from `BaseException`, so that `except Exception` does not catch it."""


class _CleanupTimeout(BaseException):
    """The cleanup after a stop has taken too long. Like `_Stopped`, it is not caught by `except Exception`."""


def _describe(error: BaseException) -> str:
    try:
        text = str(error)
    except Exception:
        # A restored exception lacks the attributes that JSON cannot hold.
        text = repr(error.args)
    return text if isinstance(error, LabError | TimeoutError | Failed | _CleanupTimeout) else f"{type(error).__name__}: {text}"


def _journal_name(name: str) -> str:
    """Shortens a name that does not fit into the journal, and keeps it unique."""
    if truncate(name, NAME_BYTES_MAX) == name:
        return name
    return f"{truncate(name, NAME_BYTES_MAX - 17)} {hashlib.sha256(ascii(name).encode()).hexdigest()[:16]}"


class Run:
    def __init__(self, program: Program, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        self._program, self._lab, self._id, self._is_resumed = program, lab, id, is_resumed
        self._code = truncate(f"{program._hello.digest} {type(program).__name__}", NAME_BYTES_MAX)
        self.journal = Journal(lab, program._hello.device, id, self._code, is_resumed=is_resumed)
        self._replay = Replay(self.journal.steps, vars(program).get)
        self._thread = threading.current_thread()
        self._names: set[str] = set()
        # Without a complete journal, only the site's commands show which steps an earlier process has executed.
        self._is_searching_commands = is_resumed and not self.journal.is_complete
        self._cleanup_deadline: float | None = None
        self._interruptible_from = math.inf
        self._is_stop_raised = self._is_failure_repeated = False
        self.activity = ""
        """The current step, for the tag `step` and for error messages."""

    def execute(self) -> tuple[str, str]:
        """Calls the program's `run`, and stores the end of the run. Returns its final state and message."""
        if self.journal.ending:
            return self.journal.ending
        failure = report = ""
        try:
            if self._is_resumed:
                failure = self._prepare_resume()
            else:
                self._check_stop()
            run: Callable[[ProgramLab], object] = self._program.run
            body = run(self._lab)
            if isinstance(body, Coroutine | Generator | AsyncGenerator):
                if not isinstance(body, AsyncGenerator):
                    body.close()
                raise TypeError("run() was not executed: write it as an ordinary function, without `async` or `yield`")
        except _Stopped:
            pass
        except (Exception, SystemExit, _CleanupTimeout) as error:
            cause = ": ".join(filter(None, (vars(error).get(_STEP_ATTRIBUTE), _describe(error))))
            cause = cause if self._cleanup_deadline is None else f"the cleanup after the stop is incomplete: {cause}"
            failure = cause if failure in ("", _CLEANUP_IN_DOUBT) else f"{failure}; {cause}"
            report = "".join(traceback.format_exception(error.with_traceback(error.__traceback__ and error.__traceback__.tb_next)))
            print(report, end="", file=sys.stderr, flush=True)
        if not failure and self._is_stop_raised and not self._replay.has_caught_up:
            # The stop was raised before the point that the last process had reached, which may be inside a further `try`.
            failure = _CLEANUP_IN_DOUBT
        if not failure and (abandoned := next((step for step in self.journal.steps if "abandoned" in step.replay), None)):
            failure = f"{abandoned.name}: {_CLEANUP_IN_DOUBT}"
        state = "failed" if failure else "done" if self._cleanup_deadline is None else "stopped"
        self.journal.end(state, failure, report)
        return state, failure

    def _prepare_resume(self) -> str:
        """Decides whether the replay must end in a stop. Returns the cause if the run fails in any case."""
        journal, failure = self.journal, ""
        if not journal.is_complete and not self._are_commands_retained():
            raise self._too_old()
        code_change = "" if journal.code == self._code else f"the code has changed from {journal.code} to {self._code}"
        if code_change and not self._program.resume_after_code_change:
            failure = f"{code_change}, so the run was stopped instead of resumed; check its devices"
        is_stopping = bool(failure) or not self._program.running or any(step.state == "stopped" for step in journal.steps)
        journal.write(Step("resume", _RESUMED_TO_STOP if is_stopping else _RESUMED, "done", code_change and json.dumps(code_change)))
        if is_stopping:
            attempts = sum(step.kind == "resume" and step.name == _RESUMED_TO_STOP for step in journal.steps)
            if not journal.is_complete or attempts >= _STOP_ATTEMPTS_MAX:
                # The failure is stored first, so that a program that crashes in every replay can still be stopped.
                failure = failure or _CLEANUP_IN_DOUBT
                journal.end("failed", failure)
                self._program._store_checkpoint("failed", self._id, failure)
                self._replay.has_repeated_a_command = False
            self._cleanup_deadline = self._lab._monotonic() + seconds(self._program.cleanup_timeout)
        return failure

    def once(self, name: str, deed: Callable[..., object], arguments: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        step = self._named("once", name)
        if not step.is_finished:
            key = f"{self._program._hello.device}/{self._id}/{name}"
            was_begun = step.number >= 0
            was_sent = (was_begun or self._is_searching_commands) and self._command(key=key) is not None
            with self._executing(step, was_sent=was_sent):
                call: Callable[..., object] = partial(deed, *arguments, **keywords)
                if was_sent:
                    wait_parameter = inspect.signature(deed).parameters.get("wait")
                    call = partial(self._lab.command, wait=keywords.get("wait", wait_parameter.default if wait_parameter else "written"))
                elif self._is_searching_commands or (was_begun and self._lab._monotonic() - step.started > _SURELY_RETAINED_S):
                    self._check_not_dropped()
                outcome = self._send(partial(call, key=key, check=True), check=keywords.get("check", True))
                if isinstance(outcome, Outcome):
                    step.replay["outcome"] = record = encode_outcome(outcome)
                    value = "" if record["value"] is None else f" = {record['value']}"
                    step.result = encode_result(f"{outcome.tag}{value}: {outcome.state}")
                else:
                    # A function that wraps the command may return anything. A result that JSON cannot hold is replayed as None.
                    with contextlib.suppress(TypeError, ValueError):
                        step.result = encode_result(outcome)
                return outcome
        self._raise_if_failed(step)
        return (
            decode_outcome(step.replay["outcome"], self._lab._session.via)
            if "outcome" in step.replay
            else json.loads(step.result or "null")
        )

    def _send(self, call: Callable[[], object], *, check: bool) -> object:
        self._interruptible_from = self._lab._monotonic() + _UNINTERRUPTED_COMMAND_S
        try:
            return retry(call, self._pause)
        except LabError as error:
            if check or error.command is None:
                raise
            return error.command
        finally:
            self._interruptible_from = math.inf

    def step(self, name: str, function: Callable[[], object]) -> Any:
        step = self._named("step", name)
        if step.is_finished:
            self._raise_if_failed(step)
        else:
            with self._executing(step):
                step.result = encode_result(function())
        return json.loads(step.result)

    def until(self, tag: str, condition: Condition, lasting: Duration, timeout: Duration | None) -> Any:
        self.activity = f"waiting for {tag}"
        lasting_s = hold_seconds(lasting, timeout)
        step = self._wait("until", tag, None if timeout is None else seconds(timeout))
        if step.is_finished:
            self._raise_if_failed(step)
            return json.loads(step.result)
        deadline = math.inf if step.deadline is None else step.deadline
        first_reading_deadline = self._lab._monotonic() + _FIRST_READING_S if step.number >= 0 else deadline
        with self._executing(step):
            # The hold is not journaled. It starts again in a new process, which has missed readings.
            hold = self._lab._hold_timer(lasting_s)
            while True:
                reading = retry(partial(self._lab.read, tag), self._pause)
                if hold.update(is_met := condition.is_met_by(reading), self._lab._monotonic()):
                    break
                left = (deadline if reading.is_good else max(deadline, first_reading_deadline)) - self._lab._monotonic()
                if left <= 0:
                    raise TimeoutError(f"after {timeout}, {reading}" + (f"; the condition has not held for {lasting}" if is_met else ""))
                self._check_waiting()
                self._lab._pause_between_polls(left)
            step.result = encode_result(reading.value)
            return reading.value

    def sleep(self, duration: Duration) -> None:
        wait = seconds(duration)
        step = self._wait("sleep", duration if isinstance(duration, str) else f"{wait:g}s", wait)
        if step.is_finished:
            return
        with self._executing(step):
            while (left := (step.deadline or 0) - self._lab._monotonic()) > 0:
                self._pause(left)

    def read_kept(self, name: str) -> None:
        if threading.current_thread() is self._thread:
            self._replay.read_kept(name)

    def before_request(self, method: str) -> None:
        """Notes commands for the replay, and lets a stop interrupt a `once` that waits for a ramp or a long action."""
        if threading.current_thread() is not self._thread:
            return
        if method in ("CommandService/SetSetpoint", "CommandService/RunAction"):
            self._replay.has_repeated_a_command = True
        elif method == "CommandService/GetCommand" and self._lab._monotonic() >= self._interruptible_from:
            self._check_waiting()

    def assign_kept(self, name: str, value: Value, store: Callable[[], None]) -> None:
        """Journals an assignment to a kept tag, and calls `store`. An assignment that a later one has replaced is only replayed locally."""
        result = truncate(json.dumps(value), RESULT_BYTES_MAX)
        if self._replay.assign_kept(name, result):
            vars(self._program)[name] = value
            return
        self.journal.write(Step("keep", name, "done", result))
        # This command changes no device.
        before = self._replay.has_repeated_a_command
        store()
        self._replay.has_repeated_a_command = before

    def _named(self, kind: str, name: str) -> Step:
        """Returns the journal's step with this name, or a new step."""
        if name in self._names:
            raise Failed(f"two steps are named {name!r}; in a loop, include the iteration in the name")
        self._names.add(name)
        self.activity = name
        step = self._replay.named(_journal_name(name)) or Step(kind, _journal_name(name))
        if step.kind != kind:
            raise Failed(f"the run has executed {name!r} with {step.kind}(), and cannot resume it with {kind}()")
        return step

    def _wait(self, kind: str, name: str, wait: float | None) -> Step:
        """Returns the journal's step for this wait, or a new step. Consecutive sleeps at one place share a step."""
        step = Step(kind, truncate(name, NAME_BYTES_MAX), wait=wait, deadline=None if wait is None else self._lab._monotonic() + wait)
        if threading.current_thread() is not self._thread:
            return step
        place = step.replay["at"] = _call_stack.place(Run.execute.__code__, name if kind == "until" else "")
        if match := self._replay.wait(place):
            stored, is_last_repetition = match
            return stored if is_last_repetition else Step(kind, name, "done")
        last = self.journal.last
        if kind == "sleep" and last and last.state == "done" and last.replay.get("at") == place:
            step.number, step.repeats = last.number, last.repeats + 1
            self.journal.last = step
        return step

    @contextlib.contextmanager
    def _executing(self, step: Step, *, was_sent: bool = False) -> Iterator[None]:
        """Journals the start and the end of a step. A command that was already sent is followed to its end, even during a stop."""
        # An unfinished step that contains later steps is entered in any case, because the run's cleanup may be inside it.
        was_interrupted = step.kind == "step" and step.state == "running" and step.number >= 0
        is_enclosing = was_interrupted and not self._replay.has_caught_up
        is_entered = False
        if not is_enclosing:
            self._check_interrupted_failure(step)
        try:
            if not was_sent and not is_enclosing:
                self._check_stop()
            if step.number < 0 or step is self.journal.last:
                self._write(step)
            is_entered = True
            yield
        except (_Stopped, _CleanupTimeout):
            if was_interrupted and not is_entered:
                # An earlier process died inside the function, so its `finally` blocks may not have run. Calling it again would repeat
                # its work after the stop. The mark is journaled, so that the run also fails after a further takeover.
                step.replay["abandoned"] = True
            self._finish(step, "stopped")
            raise
        except Exception as error:
            vars(error).setdefault(_STEP_ATTRIBUTE, truncate(self.activity, NAME_BYTES_MAX))
            step.result, step.replay["error"] = encode_result(truncate(_describe(error), 2_000)), encode_error(error)
            if isinstance(error, LabError) and error.command is not None and error.command.error is error:
                step.replay["outcome"] = encode_outcome(error.command)
            self._finish(step, "failed")
            raise
        self._finish(step, "done")

    def _finish(self, step: Step, state: str) -> None:
        step.state = state
        if step.kind == "step" and step.number >= 0:
            step.replay["next"] = max(self.journal.count() if self._replay.has_caught_up else 0, step.number + 1)
        if step.kind in ("once", "step") and threading.current_thread() is self._thread:
            self._replay.has_repeated_a_command = False
        self._write(step)

    def _write(self, step: Step) -> None:
        if step.kind in ("sleep", "until") and "at" not in step.replay:
            return  # The waits of other threads have no order, and are not journaled.
        is_frequent = (step.wait or 0) < _SHORT_SLEEP_S and self._lab._monotonic() - self.journal.written_at < _SHORT_SLEEP_S
        # The end of a sleep also follows from its deadline.
        is_implied = step.state == "done" and step.repeats > 0
        self.journal.write(step, defer=step.kind == "sleep" and step.state != "stopped" and (is_frequent or is_implied))

    def _raise_if_failed(self, step: Step) -> None:
        if step.state == "failed":
            outcome = decode_outcome(step.replay["outcome"], self._lab._session.via) if "outcome" in step.replay else None
            error = decode_error(step.replay["error"]) if outcome is None or outcome.error is None else outcome.error
            error.add_note("The step failed in an earlier process of this run, and the exception was restored from the run journal.")
            raise error

    def _check_interrupted_failure(self, step: Step) -> None:
        """Marks a step that cleans up after an exception. If a replay does not repeat that exception, the run must still not go on."""
        error, last = sys.exception(), self._replay.last
        if isinstance(error, Exception) and self._is_in_cleanup():
            step.replay["after"] = truncate(_describe(error), NAME_BYTES_MAX)
        elif last and "after" in last.replay and not self._replay.has_caught_up and not self._is_failure_repeated:
            self._is_failure_repeated = True
            raise Failed(f"an earlier process had begun to clean up after {last.replay['after']}")

    def _is_in_cleanup(self) -> bool:
        return _call_stack.is_in_cleanup(Run.execute.__code__)

    def _pause(self, duration: float) -> None:
        self._check_waiting()
        left = math.inf if self._cleanup_deadline is None else self._cleanup_deadline - self._lab._monotonic()
        self._lab._pause(max(0, min(duration, left)))

    def _check_waiting(self) -> None:
        self._check_stop()
        if self._cleanup_deadline is not None and self._lab._monotonic() >= self._cleanup_deadline:
            raise _CleanupTimeout(f"{self.activity}: still waiting after its cleanup_timeout of {self._program.cleanup_timeout}")

    def _check_stop(self) -> None:
        """Raises `_Stopped` once after a stop request, but never inside cleanup code. Later steps are the cleanup, and are executed."""
        if self._cleanup_deadline is None:
            if self._program.running:
                return
            self._cleanup_deadline = self._lab._monotonic() + seconds(self._program.cleanup_timeout)
        if not self._is_stop_raised and not self._is_in_cleanup():
            self._is_stop_raised = True
            raise _Stopped

    def _command(self, **query: Any) -> Outcome | None:
        try:
            return retry(partial(self._lab.command, **query))
        except Rejected as error:
            if error.code != UNKNOWN_COMMAND:
                raise
            return None

    def _are_commands_retained(self) -> bool:
        """The site drops the oldest commands first. While it retains the checkpoint of the run's start, it retains every step."""
        began = self._command(id=self._program._read_setpoint("progress").command_id)
        return began is not None and self._lab.now() - min(began.steps.values()) <= COMMAND_RETENTION

    def _check_not_dropped(self) -> None:
        """Fails the run before it sends a command that an earlier process may have sent, and that the site may have dropped since."""
        if not self._are_commands_retained():
            raise self._too_old()
        self._is_searching_commands = False

    def _too_old(self) -> Failed:
        if self.journal.is_complete:
            return Failed("the program was down for so long that the site may have dropped this step's command; check the device")
        cause = "its run journal is full" if self.journal.is_full else "it began without a run journal, which needs feature level 3"
        return Failed(f"the run is too old to be resumed: the site may have dropped the record of its completed steps, and {cause}")

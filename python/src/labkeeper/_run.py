"""Executes one run of a program in one process: its steps, their replay from the journal, and the stop.

new step ── journaled as running ──► executed ──► journaled as done, failed or stopped
done or failed in the journal ──► its result is returned, or its exception is raised, at once
running or stopped in the journal ──► continued, unless the run is being stopped
not the next step of the journal ──► the run is stopped, cleaned up and failed
"""

from __future__ import annotations

import contextlib
import inspect
import json
import math
import sys
import threading
import time
import traceback
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from . import _call_stack
from ._commands import GRACE_S, UNKNOWN_COMMAND
from ._core import Call
from ._journal import MESSAGE_BYTES_MAX, NAME_BYTES_MAX, POLL_EVERY_S, Journal, ProgramLab, Step, retry, shorten, truncate
from ._open_commands import OpenCommand, OpenCommands
from ._replay import NAMED, WAITS
from ._results import decode_error, decode_outcome, encode_error, encode_outcome, encode_result
from ._shell import TIMEOUT_DEFAULT_S
from ._step_calls import StepCall
from ._tasks import Task, Tasks
from ._time import Duration, seconds
from ._until import Condition, hold_seconds
from ._wire import Message, _types, from_value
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
# How long a new step waits for the other threads to replay their steps. A full journal is replayed in a few seconds.
_CATCH_UP_S = 60.0
_WRITES = ("SetSetpoint", "RunAction", "SteerRamp", "StartRestore")
DIVERGED = "the replay differs from the journal"
# The attribute of an exception that names the step in which it was raised. The cleanup executes further steps before the run ends.
_STEP_ATTRIBUTE = "_labkeeper_step"
_RESUMED, _RESUMED_TO_STOP = "resumed", "resumed to stop"
_CLEANUP_IN_DOUBT = "it was stopped during a restart or takeover, so its cleanup may be incomplete; check its devices"


class Failed(Exception):
    """Ends a run and raises the program's alarm, like a failed command or a timeout."""

    __module__ = "labkeeper.program"


class _Stopped(BaseException):
    """`running` was set to false, or the run must fail. It derives from `BaseException`, so that `except Exception` does not catch it."""


class _CleanupTimeout(BaseException):
    """The cleanup after a stop has taken too long. Like `_Stopped`, it is not caught by `except Exception`."""


def _describe(error: BaseException) -> str:
    try:
        text = str(error)
    except Exception:
        # A restored exception lacks the attributes that JSON cannot hold.
        text = repr(error.args)
    return text if isinstance(error, LabError | TimeoutError | Failed | _CleanupTimeout) else f"{type(error).__name__}: {text}"


def _label(step: Step) -> str:
    return f"{step.kind} {step.name!r}"


class Run:
    def __init__(self, program: Program, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        self._program, self._lab, self._id, self._is_resumed = program, lab, id, is_resumed
        self._code = truncate(f"{program._hello.digest} {type(program).__name__}", NAME_BYTES_MAX)
        self.journal = Journal(lab, program._hello.device, id, self._code, is_resumed=is_resumed)
        self._kept: dict[str, Value] = {}
        self._tasks = Tasks(
            self.journal.steps,
            self._kept,
            vars(program).get,
            driver=program._driver_thread,
            outermost=Run.execute.__code__,
            is_same_code=self.journal.code == self._code,
        )
        self._commands = OpenCommands(lab, self.journal.steps)
        self._repeated_tags: set[str] = set()
        self._names: set[str] = set()
        # Without a complete journal, only the site's commands show which steps an earlier process has executed.
        self._is_searching_commands = is_resumed and not self.journal.is_complete
        self._cleanup_deadline: float | None = None
        self._is_failure_repeated = self._has_returned = False
        self._failure: str = next((json.loads(step.result) for step in reversed(self.journal.steps) if step.kind == "failure"), "")
        self.activity = ""
        """The latest step of any task, for the tag `step`."""
        if not self._tasks.legacy:
            self._load_parameters()

    def _load_parameters(self) -> None:
        """Takes the parameters from the journal, and stores those that it does not have."""
        self._kept.update((step.name, json.loads(step.result)) for step in self.journal.steps if step.kind == "parameter")
        for name, value in self._program._read_parameters().items():
            if name not in self._kept:
                self._kept[name] = value
                self.journal.write(Step("parameter", name, "done", json.dumps(value)))

    def execute(self) -> tuple[str, str]:
        """Calls the program's `run`, and stores the end of the run. Returns its final state and message."""
        if self.journal.ending:
            return self.journal.ending
        hook, threading.excepthook = threading.excepthook, partial(self._on_thread_error, threading.excepthook)
        try:
            cause, report = self._call_run()
            is_stopped = self._cleanup_deadline is not None
            if not cause and not is_stopped and not self._tasks.legacy:
                with contextlib.suppress(_Stopped):
                    self._check_all_replayed()
            self._end_threads(is_expected=is_stopped or bool(cause))
        finally:
            threading.excepthook = hook
        is_stopped = self._await_commands(is_stopped=is_stopped, has_failed=bool(cause))
        causes = ["" if cause and self._failure == _CLEANUP_IN_DOUBT else self._failure, cause or self._tasks.unhandled_error]
        failure, main = "; ".join(filter(None, causes)), self._tasks.main
        if not failure and is_stopped and ((main.is_stop_raised and not main.replay.has_caught_up) or self._tasks.expected()):
            # The stop was raised before the point that the last process had reached, which may be inside a further `try`.
            failure = _CLEANUP_IN_DOUBT
        if not failure and (abandoned := next((step for step in self.journal.steps if "abandoned" in step.replay), None)):
            failure = f"{abandoned.name}: {_CLEANUP_IN_DOUBT}"
        state = "failed" if failure else "stopped" if is_stopped else "done"
        if state == "done" and self._wait_after_outage() and not self._program.running:
            state = "stopped"
        self.journal.end(state, failure, report)
        return state, failure

    def _call_run(self) -> tuple[str, str]:
        """Returns the description and the traceback of the exception that has left `run`, if any."""
        try:
            if self._is_resumed:
                self._failure = self._prepare_resume()
            else:
                self._check_stop()
            run: Callable[[ProgramLab], object] = self._program.run
            body = run(self._lab)
            if isinstance(body, Coroutine | Generator | AsyncGenerator):
                if not isinstance(body, AsyncGenerator):
                    body.close()
                raise TypeError("run() was not executed: write it as an ordinary function, without `async` or `yield`")
            self._leave_journal(self._tasks.main)
        except _Stopped:
            pass
        except (Exception, SystemExit, _CleanupTimeout) as error:
            cause = ": ".join(filter(None, (vars(error).get(_STEP_ATTRIBUTE), _describe(error))))
            report = "".join(traceback.format_exception(error.with_traceback(error.__traceback__ and error.__traceback__.tb_next)))
            print(report, end="", file=sys.stderr, flush=True)
            return cause if self._cleanup_deadline is None else f"the cleanup after the stop is incomplete: {cause}", report
        return "", ""

    def _check_all_replayed(self) -> None:
        if expected := self._tasks.expected():
            self._diverge("the end of the run", expected)

    def _on_thread_error(self, fallback: Callable[[threading.ExceptHookArgs], object], arguments: threading.ExceptHookArgs) -> None:
        """Fails the run if an exception ends a thread that has steps. A new process would only replay that exception."""
        error = arguments.exc_value
        if isinstance(error, _Stopped):
            return
        # `exit_process` passes no traceback.
        if error is None or arguments.exc_traceback is None or not self._tasks.has_thread_had_steps():
            fallback(arguments)
            return
        traceback.print_exception(error)
        self._fail(f"a thread has failed: {_describe(error)}")

    def _end_threads(self, *, is_expected: bool) -> None:
        """Stops the tasks that have outlasted `run`, and waits for their cleanup."""
        if not (running := self._tasks.running()):
            return
        if not is_expected and any(task.is_key_final for task in running):
            self._fail("run() has returned before its threads; wait for them with join() or `with ThreadPoolExecutor()`")
        self._begin_stop()
        # Threads run in real time, also on the bench.
        deadline = time.monotonic() + seconds(self._program.cleanup_timeout)
        while self._tasks.running():
            if time.monotonic() >= deadline:
                self._fail("a thread is still running after the cleanup_timeout; check the devices")
                return
            time.sleep(POLL_EVERY_S)

    def _await_commands(self, *, is_stopped: bool, has_failed: bool) -> bool:
        """Waits for the final outcomes of the run's commands. Returns whether the run was stopped before or during the wait."""
        self._has_returned, self.activity = True, "waiting for the outcomes of its commands"
        while pending := self._check_commands():
            is_stopped = is_stopped or not self._program.running
            if is_stopped or has_failed or self._failure:
                # A ramp or a move continues after a stop. Only that of a cleanup is followed, and never delays an alarm.
                unstarted = [command for command in pending if not command.has_started]
                is_late = self._lab._monotonic() >= self._begin_stop()
                if is_late and unstarted:
                    self._fail(f"{unstarted[0].tag} was not written within the cleanup_timeout; check the device")
                if is_late or not (unstarted or (not has_failed and not self._failure and any(c.origin == "cleanup" for c in pending))):
                    break
            self._lab._pause(POLL_EVERY_S)
        return is_stopped

    def _check_commands(self) -> list[OpenCommand]:
        """Fails the run if a command has failed unseen. Returns the commands that have not ended."""
        commands = self._commands.check()
        for command in commands:
            # The program may still replace a command that it has sent without `once`.
            if command.outcome is not None and command.has_failed and (command.origin != "direct" or self._has_returned):
                self._fail(f"{'the cleanup' if command.origin == 'cleanup' else 'a command'} has failed: {command.outcome.error}")
                self._commands.discard(command.outcome.id)
        return [command for command in commands if not command.has_failed]

    def _fail(self, cause: str) -> None:
        """Makes the run stop, clean up and fail, also in a later process."""
        if cause not in self._failure:
            self._failure = truncate(f"{self._failure}; {cause}" if self._failure else cause, MESSAGE_BYTES_MAX)
            self._begin_stop()
            self.journal.write(Step("failure", "stopping the run", "failed", encode_result(self._failure)))

    def _diverge(self, found: str, expected: Step | str) -> None:
        """Fails the run, because the replay differs from the journal. Returns only in cleanup code, which must go on."""
        self._check_stop()
        if not self._failure:
            last = self._tasks.current().replay.last
            after = f"; an earlier process had begun to clean up after {last.replay['after']}" if last and "after" in last.replay else ""
            remedy = "its cleanup may be incomplete, so check its devices; put readings into step(), and commands into once()"
            self._fail(f"{DIVERGED}: {found} instead of {expected if isinstance(expected, str) else _label(expected)}{after}; {remedy}")
        self._check_stop()

    def _wait_after_outage(self) -> bool:
        """Waits until the run may continue. Returns whether it had to wait. A cleanup gets its full time again."""
        has_waited = self.journal.wait_while_suspended()
        if has_waited and self._cleanup_deadline is not None:
            self._cleanup_deadline = self._lab._monotonic() + seconds(self._program.cleanup_timeout)
        return has_waited

    def _prepare_resume(self) -> str:
        """Decides whether the replay must end in a stop. Returns the cause if the run fails in any case."""
        self._wait_after_outage()
        journal, failure = self.journal, self._failure
        if not journal.is_complete and not self._are_commands_retained():
            raise self._too_old()
        code_change = "" if journal.code == self._code else f"the code has changed from {journal.code} to {self._code}"
        if code_change and not failure and not self._program.resume_after_code_change:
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
            self._begin_stop()
        return failure

    def once(self, name: str, deed: Callable[..., object], arguments: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        step, described = self._named("once", name), StepCall(deed, arguments, keywords)
        if recorded := described.recorded_instead(step):
            self._diverge(f"{_label(step)} calls {described.text}", recorded)
        if described.is_setpoint and self._is_cleanup_undone(step):
            return self.once(f"{name} (repeated)", deed, arguments, keywords)
        if not step.is_finished:
            step.replay["call"] = described.text
            if is_cleanup := self._is_in_cleanup():
                step.replay["cleanup"] = True
            key = f"{self._program._hello.device}/{self._id}/{name}"
            was_begun = step.number >= 0
            was_sent = (was_begun or self._is_searching_commands) and self._command(key=key) is not None
            with self._executing(step, was_sent=was_sent):
                call: Callable[..., object] = partial(deed, *arguments, **keywords)
                if was_sent:
                    wait_parameter = inspect.signature(deed).parameters.get("wait")
                    call = partial(self._lab.command, wait=keywords.get("wait", wait_parameter.default if wait_parameter else "written"))
                elif self._is_searching_commands or (was_begun and abs(self._lab._monotonic() - step.started) > _SURELY_RETAINED_S):
                    self._check_not_dropped()
                outcome = self._send(partial(call, key=key, check=True), check=keywords.get("check", True))
                if isinstance(outcome, Outcome):
                    if keywords.get("check", True) and outcome.state != "verified":
                        self._commands.add(outcome.id, outcome.tag, "cleanup" if is_cleanup else "once")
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

    def _is_cleanup_undone(self, step: Step) -> bool:
        """Whether a diverged replay cleans up with a finished step, whose tag the run has set again since. That happens in a loop."""
        if DIVERGED not in self._failure or "outcome" not in step.replay or not self._tasks.current().is_stop_raised:
            return False
        tag = json.dumps(step.replay["outcome"]["tag"])
        return any(tag in later.replay.get("call", "") and "cleanup" not in later.replay for later in self.journal.steps[step.number + 1 :])

    def _send(self, call: Callable[[], object], *, check: bool) -> object:
        task = self._tasks.current()
        task.is_sending, task.interruptible_from = True, self._lab._monotonic() + _UNINTERRUPTED_COMMAND_S
        try:
            return retry(call, self._pause)
        except LabError as error:
            if check or error.command is None:
                raise
            return error.command
        finally:
            task.is_sending, task.interruptible_from = False, math.inf

    def step(self, name: str, function: Callable[[], object]) -> Any:
        step = self._named("step", name)
        if step.is_finished:
            self._raise_if_failed(step)
        else:
            task = self._tasks.current()
            with self._executing(step):
                task.depth += 1
                try:
                    step.result = encode_result(function())
                finally:
                    task.depth -= 1
                self._leave_journal(task)
        return json.loads(step.result)

    def until(self, tag: str, condition: Condition, lasting: Duration, timeout: Duration | None) -> Any:
        self.activity = self._tasks.current().activity = f"waiting for {tag}"
        lasting_s = hold_seconds(lasting, timeout)
        step = self._wait("until", tag, None if timeout is None else seconds(timeout))
        limits = ", ".join(f"{name}={float(limit)!r}" for name, limit in condition._limits.items())
        if (recorded := step.replay.setdefault("limits", limits)) != limits and not step.is_finished and self.journal.code == self._code:
            self._diverge(f"{_label(step)} has {limits}", recorded)
        if step.is_finished:
            self._raise_if_failed(step)
            return json.loads(step.result)
        first_reading_deadline = self._lab._monotonic() + _FIRST_READING_S if step.number >= 0 else -math.inf
        with self._executing(step):
            # The hold is not journaled. It starts again in a new process, which has missed readings.
            hold = self._lab._hold_timer(lasting_s)
            while True:
                reading = retry(partial(self._lab.read, tag), self._pause)
                if hold.update(is_met := condition.is_met_by(reading), self._lab._monotonic()):
                    break
                left = max(self._time_left(step), 0 if reading.is_good else first_reading_deadline - self._lab._monotonic())
                if left <= 0:
                    raise TimeoutError(f"after {timeout}, {reading}" + (f"; the condition has not held for {lasting}" if is_met else ""))
                self._check_waiting()
                self._lab._pause_between_polls(left)
            step.result = encode_result(reading.value)
            return reading.value

    def sleep(self, duration: Duration) -> None:
        wait = seconds(duration)
        step = self._wait("sleep", duration if isinstance(duration, str) else f"{wait:g}s", wait)
        if not step.is_finished:
            self._sleep(step)

    def _sleep(self, step: Step) -> None:
        with self._executing(step):
            while (left := self._time_left(step)) > 0:
                self._pause(left)

    def _time_left(self, step: Step) -> float:
        """Returns the rest of a wait. Before a long wait ends, the site is asked whether an outage has paused it."""
        if step.deadline is None:
            return math.inf
        if (left := step.deadline - self._lab._monotonic()) > 0 or (step.wait or 0) < _SHORT_SLEEP_S:
            return left
        self.journal.refresh_wait(step)
        while self._wait_after_outage():
            self._check_stop()
            self.journal.refresh_wait(step)
        return step.deadline - self._lab._monotonic()

    def read_kept(self, name: str, current: Value) -> Value:
        """Returns a kept tag's value for the calling thread. Getters and actions see the current value."""
        if self._tasks.legacy and threading.get_ident() == self._tasks.main.thread:
            self._tasks.legacy.read_kept(name)
        return self._kept.get(name, current) if self._tasks.is_in_run() else current

    def assign_kept(self, name: str, value: Value, store: Callable[[Value], None]) -> None:
        """Journals an assignment to a kept tag, and calls `store`. A replay assigns the journal's value, and only within the run."""
        task, legacy = self._tasks.main, self._tasks.legacy
        if legacy and legacy.assign_kept(name, json.dumps(value)):
            vars(self._program)[name] = value
            return
        if not legacy and (stored := task.replay.assignment(name)):
            # An assignment is journaled before it is made, so the last one may not have taken effect.
            if stored is task.replay.steps[-1]:
                store(self._kept[name])
            return
        if legacy or self._failure or not task.replay.expected():
            if not legacy:
                self._leave_journal(task)
            encode_result(value)  # Rejects a value that is too large for the journal.
            self._write(Step("keep", name, "done", json.dumps(value)))
            store(value)
        if not legacy:
            self._kept[name] = value

    def before_request(self, call: Call) -> None:
        """Checks writes outside `once`, and lets a stop interrupt a `once` that waits for a ramp or a long action."""
        method = call.method.partition("/")[2]
        if self._has_returned or method not in (*_WRITES, "GetCommand", "CancelCommand") or not self._tasks.is_in_run():
            return
        task = self._tasks.current()
        if method == "GetCommand":
            if self._lab._monotonic() >= task.interruptible_from:
                self._check_deadline()
            return
        request = _types(call.method)[0].FromString(call.request)
        if method == "CancelCommand":
            self._commands.expect_cancellation(id=request.id)
            return
        tag = getattr(request, "tag", "")
        if method == "SetSetpoint" and tag.startswith(self._program._tag_path("")):
            return  # This command changes no device.
        if not task.is_sending and request.id != task.command and self._tasks.is_started_by_run(task):
            self._before_direct_write(task, method, request)
            task.command = request.id
        if method in ("RunAction", "SteerRamp"):
            # An action may be the stop action of any tag of its device.
            self._commands.expect_cancellation(prefix=tag if method == "SteerRamp" else f"{tag.rpartition('/')[0]}/")

    def _before_direct_write(self, task: Task, method: str, request: Message) -> None:
        """Keeps a replay from repeating an old write. The function of an unfinished `step` may repeat its writes."""
        found, replay = f"a write to {getattr(request, 'tag', 'a preset')} outside once()", task.replay
        expected = replay.expected() or (None if task.depth or replay.has_caught_up else replay.last)
        if self._tasks.legacy:
            task.has_repeated_a_command = True
        elif expected is None and (task.key is not None or not (expected := self._tasks.expected())):
            self._await_replay(found)
            task.has_repeated_a_command = task.depth > 0
        elif method == "SetSetpoint" and request.tag not in self._repeated_tags and self._is_in_effect(request):
            # Only once, because a loop would send all its past commands in a burst.
            self._repeated_tags.add(request.tag)
        elif task.key is None:
            self._await_replay(found)
        else:
            self._diverge(found, expected)
        if self._failure:
            self._check_stop()

    def _is_in_effect(self, request: Message) -> bool:
        setpoint = retry(partial(self._lab.read, request.tag)).setpoint
        is_valid = setpoint is not None and setpoint.state in ("committed", "dispatched", "written", "verified") and not setpoint.lost
        return setpoint is not None and is_valid and setpoint.value == from_value(request.value)

    def on_outcome(self, outcome: Outcome) -> None:
        if self._has_returned or not self._tasks.is_in_run():
            return
        if outcome.id == (task := self._tasks.current()).command:
            task.command = ""
            self._commands.add(outcome.id, outcome.tag, "cleanup" if self._is_in_cleanup() else "direct")
        self._commands.on_outcome(outcome)

    def _named(self, kind: str, name: str) -> Step:
        """Returns the journal's step with this name, or a new step."""
        if name in self._names:
            raise Failed(f"two steps are named {name!r}; in a loop, include the iteration in the name")
        new = Step(kind, shorten(name))
        task, step = self._tasks.at_named(new.name), self._tasks.by_name.get(new.name, new)
        self.activity = task.activity = name
        if step.kind != kind:
            raise Failed(f"the run has executed {name!r} with {step.kind}(), and cannot resume it with {kind}()")
        if self._tasks.is_in_run() and not task.replay.allows(step):
            self._diverge(_label(step), task.replay.expected() or "the end of its thread's steps")
        if step is new:
            self._leave_journal(task)
        else:
            task.replay.pass_named(step)
        self._names.add(name)
        task.has_repeated_a_command, task.polls_until = False, None
        return step

    def _wait(self, kind: str, name: str, wait: float | None) -> Step:
        """Returns the journal's step for this wait, or a new step. Consecutive sleeps at one place share a step."""
        step = Step(kind, truncate(name, NAME_BYTES_MAX), wait=wait)
        place = _call_stack.place(Run.execute.__code__, name if kind == "until" else "")
        is_polling = kind == "sleep" and _call_stack.is_polling(Run.execute.__code__)
        task = self._tasks.at_wait(f"{place} {name}", is_polling=is_polling)
        if task is self._tasks.main or (self._tasks.is_in_run() and not self._tasks.legacy):
            if not task.has_repeated_a_command and (match := task.replay.wait(place)):
                stored, is_last_repetition = match
                return stored if is_last_repetition else Step(kind, name, "done")
            if task.replay.compares_waits:
                if (expected := task.replay.expected()) and is_polling and self._poll_again(task):
                    return Step(kind, name, "done")
                if expected:
                    self._diverge(_label(step), expected)
                self._leave_journal(task)
            step.replay["at"] = place
            if is_polling or task.has_repeated_a_command:
                step.replay["optional"] = "repeated" if task.has_repeated_a_command else "polling"
            last = task.last
            if kind == "sleep" and last and last.state == "done" and last.replay.get("at") == place:
                step.number, step.repeats, task.last = last.number, last.repeats + 1, step
        step.deadline = None if wait is None else self._lab._monotonic() + wait
        return step

    def _poll_again(self, task: Task) -> bool:
        """Pauses in a polling loop that an earlier process has left, until the readings must be good again after a takeover."""
        task.polls_until = task.polls_until or self._lab._monotonic() + _FIRST_READING_S
        self._pause(POLL_EVERY_S)
        return self._lab._monotonic() < task.polls_until

    def _leave_journal(self, task: Task) -> None:
        """Ends the replay of a task. If it has left a polling loop early, it still waits for the rest of the interrupted sleep."""
        if task.is_stop_raised or (self._tasks.legacy and task is not self._tasks.main):
            return
        if self._cleanup_deadline is not None and not task.replay.has_caught_up:
            self._check_stop()
        last = task.replay.pass_optional()
        if last and last.state == "running" and last.replay.get("optional") == "polling" and sys.exception() is None:
            self._sleep(last)

    def _await_replay(self, found: str) -> None:
        """Delays a write until all tasks have replayed their steps, because any of them may still differ from the journal."""
        deadline = time.monotonic() + _CATCH_UP_S
        while self._cleanup_deadline is None and (expected := self._tasks.expected()):
            if not self._tasks.has_threads() or time.monotonic() >= deadline:
                self._diverge(found, expected)
                return
            time.sleep(POLL_EVERY_S)
            self._check_stop()

    def _await_earlier_commands(self) -> None:
        """Delays a step until the devices have accepted the earlier commands. A cleanup does not depend on them."""
        if self._cleanup_deadline is None and not self._is_in_cleanup():
            earlier = [command for command in self._check_commands() if command.origin != "direct" and not command.has_started]
            while earlier:
                self._pause(POLL_EVERY_S / 10)
                earlier = [command for command in self._check_commands() if command in earlier and not command.has_started]

    @contextlib.contextmanager
    def _executing(self, step: Step, *, was_sent: bool = False) -> Iterator[None]:
        """Journals the start and the end of a step. A command that was already sent is followed to its end, even during a stop."""
        # An unfinished step that contains later steps is entered in any case, because the run's cleanup may be inside it.
        was_interrupted = step.kind == "step" and step.state == "running" and step.number >= 0
        task = self._tasks.current()
        is_enclosing = was_interrupted and (not task.replay.has_caught_up or self._tasks.may_have_started_threads(step))
        is_entered = False
        self._wait_after_outage()
        if not is_enclosing:
            self._check_interrupted_failure(step)
        try:
            if not was_sent and not is_enclosing:
                if step.kind in NAMED and self._tasks.is_in_run():
                    self._await_replay(_label(step))
                    self._await_earlier_commands()
                self._check_stop()
            if step.number < 0 or step is task.last:
                self._write(step)
            if self._wait_after_outage() and not was_sent and not is_enclosing:
                self._check_stop()
            is_entered = True
            yield
        except (_Stopped, _CleanupTimeout) as stop:
            task.error = str(stop)
            if was_interrupted and not is_entered:
                # An earlier process died inside the function, so its `finally` blocks may not have run. Calling it again would repeat
                # its work after the stop. The mark is journaled, so that the run also fails after a further takeover.
                step.replay["abandoned"] = True
            self._finish(step, "stopped")
            raise
        except Exception as error:
            vars(error).setdefault(_STEP_ATTRIBUTE, truncate(task.activity, NAME_BYTES_MAX))
            task.error = f"{task.activity}: {_describe(error)}"
            step.result, step.replay["error"] = encode_result(truncate(_describe(error), 2_000)), encode_error(error)
            if isinstance(error, LabError) and error.command is not None and error.command.error is error:
                step.replay["outcome"] = encode_outcome(error.command)
            self._finish(step, "failed")
            raise
        self._finish(step, "done")

    def _finish(self, step: Step, state: str) -> None:
        step.state, task = state, self._tasks.current()
        if step.kind == "step" and step.number >= 0:
            step.replay["next"] = max(self.journal.count() if task.replay.has_caught_up else 0, step.number + 1)
        if step.kind in NAMED:
            task.has_repeated_a_command = False
        self._write(step)

    def _write(self, step: Step) -> None:
        if step.kind in WAITS and "at" not in step.replay:
            return  # The wait is in a getter or an action, or in a thread of a run of version 0.3.
        task = self._tasks.current()
        # A sleep after the end of a `step` must not share a step with one inside it.
        if step.number < 0 or step.kind == "step":
            task.last = step
        if not self._tasks.legacy:
            step.replay.setdefault("task", task.key)
        step.replay["open"] = self._commands.record()
        is_frequent = (step.wait or 0) < _SHORT_SLEEP_S and self._lab._monotonic() - self.journal.written_at < _SHORT_SLEEP_S
        # The end of a sleep also follows from its deadline.
        is_implied = step.state == "done" and step.repeats > 0
        self.journal.write(step, defer=step.kind == "sleep" and step.state != "stopped" and (is_frequent or is_implied))

    def _raise_if_failed(self, step: Step) -> None:
        if step.state == "failed":
            outcome = decode_outcome(step.replay["outcome"], self._lab._session.via) if "outcome" in step.replay else None
            error = decode_error(step.replay["error"]) if outcome is None or outcome.error is None else outcome.error
            self._tasks.current().error = f"{step.name}: {_describe(error)}"
            error.add_note("The step failed in an earlier process of this run, and the exception was restored from the run journal.")
            raise error

    def _check_interrupted_failure(self, step: Step) -> None:
        """Marks a step that cleans up after an exception. If a replay does not repeat that exception, the run must still not go on."""
        error, replay = sys.exception(), self._tasks.current().replay
        last = replay.last
        if isinstance(error, Exception) and self._is_in_cleanup():
            step.replay["after"] = truncate(_describe(error), NAME_BYTES_MAX)
        elif last and "after" in last.replay and not replay.has_caught_up and not self._is_failure_repeated and not self._failure:
            self._is_failure_repeated = True
            raise Failed(f"an earlier process had begun to clean up after {last.replay['after']}")

    def _is_in_cleanup(self) -> bool:
        return self._tasks.current().is_cleanup or _call_stack.is_in_cleanup(Run.execute.__code__)

    def _pause(self, duration: float) -> None:
        self._check_waiting()
        left = math.inf if self._cleanup_deadline is None else self._cleanup_deadline - self._lab._monotonic()
        self._lab._pause(max(0, min(duration, left)))

    def _check_waiting(self) -> None:
        if self._commands.is_due():
            self._check_commands()
        self._check_deadline()

    def _check_deadline(self) -> None:
        self._check_stop()
        if self._cleanup_deadline is not None and self._lab._monotonic() >= self._cleanup_deadline:
            activity = self._tasks.current().activity
            raise _CleanupTimeout(f"{activity}: still waiting after its cleanup_timeout of {self._program.cleanup_timeout}")

    def _begin_stop(self) -> float:
        """Returns the deadline of the cleanup."""
        if self._cleanup_deadline is None:
            self._cleanup_deadline = self._lab._monotonic() + seconds(self._program.cleanup_timeout)
        return self._cleanup_deadline

    def _check_stop(self) -> None:
        """Raises `_Stopped` once in each task after a stop, but never inside cleanup code. Later steps are the cleanup."""
        if self._cleanup_deadline is None and self._program.running:
            return
        self._begin_stop()
        task, error = self._tasks.current(), sys.exception()
        # A future passes the stop on to the thread that waits for it.
        task.is_stop_raised |= isinstance(error, _Stopped)
        # A bare `except:` must not let a run continue that has to fail.
        is_swallowed = bool(self._failure) and error is None
        if (not task.is_stop_raised or is_swallowed) and self._tasks.is_in_run() and not self._is_in_cleanup():
            task.is_stop_raised = True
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

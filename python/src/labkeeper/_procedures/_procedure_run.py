"""Executes one run of a procedure in one process: its `run`, and then its `cleanup`."""

from __future__ import annotations

import contextlib
import inspect
import json
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._programs._base_run import describe_failure, reject_unexecuted
from .._programs._journal import ProgramLab
from .._programs._run_state import Failed, _Stopped, is_failure
from .._records._run_data import read_rows
from .._rpc._core import Call, OpenStream
from .._rpc._wire import _types
from ..errors import LabError
from ..types import Outcome, Value
from ._command_steps import CommandSteps
from ._inner_runs import InnerRuns
from ._other_steps import CRASH_REMEDY, CRASHES_MAX, OtherSteps
from ._progress import Progress
from ._read_steps import ReadSteps
from ._step_log import FIRST_FORMAT

if TYPE_CHECKING:
    from ..program import Procedure

# The calls that a replay must not repeat, each with what to use instead.
_STEP_OF_CALL = {
    "SetSetpoint": "self.set()",
    "RunAction": "self.call_action()",
    "MeasureTags": "self.measure()",
    "SteerRamp": "self.call()",
    "CancelCommand": "self.call()",
    "StartRestore": "self.call()",
    "StartRun": "self.call()",
    "AddNote": "self.call()",
}
# The reads that deliver a stream, which the journal cannot hold.
_STREAMS = {"WatchTags": "self.lab.watch()", "FollowHistory": "self.lab.follow()"}


def _check_has_no_parameters(method: Callable[[], object], name: str) -> None:
    try:
        inspect.signature(method).bind()
    except TypeError:
        raise Failed(
            f"the {name}() of a Procedure gets no arguments; write it as {name}(self), and use "
            "steps such as self.set() and self.measure()"
        ) from None


class ProcedureRun(CommandSteps, ReadSteps, OtherSteps, InnerRuns):
    def __init__(self, program: Procedure, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self._procedure = program
        self._earlier_threads = set(threading.enumerate()) - {self._thread}
        self._sent_in_call: set[str] = set()
        """The ids of the commands that a function is sending."""
        self.progress = Progress(lab.monotonic, self._is_replaying)

    @property
    def has_axes(self) -> bool:
        return self.has_replay_table

    def _is_replaying(self) -> bool:
        return self._log.expected is not None or self._has_missed_rows()

    def execute(self) -> tuple[str, str]:
        """Returns the run's final state and message."""
        if self.journal.ending:
            return self.journal.ending

        skips_run = False
        if self._is_resumed:
            self._read_last_position()
            notes = self._count_crashes()
            skips_run = notes.get("skips_run", False)
            if not self.journal.is_complete and not self._failure:
                self._failure = (
                    f"it cannot be resumed, because {self._describe_incomplete_journal()}"
                )
            self._failure = self._prepare_resume(is_procedure=True, notes=notes)
        elif self._failure or not self._program.running:
            # The run has not begun, so it has nothing to clean up.
            return self._conclude(self._failure, "", is_stopped=True)

        if not self._log.stored_count and (ending := self._await_declared_outputs()):
            return ending

        if skips_run:
            self._cause = ""
            report = ""
        else:
            self._cause, report = self._call(self._procedure.run, "run")
        if start := self._log.stored_cleanup_start:
            # The error may have come from outside the steps, so that the replay has not raised it.
            self._cause = start.replay["cause"] or self._cause

        self._check_outputs()
        self._before_cleanup()
        self._has_left_run = True
        if start:
            self._begin_cleanup()
        cleanup_error, cleanup_report = self._call(self._procedure.cleanup, "cleanup")
        self._log.close()
        self.flush_rows()

        causes = [self._cause, cleanup_error and f"the cleanup is incomplete: {cleanup_error}"]
        is_stopped = self._await_commands(
            is_stopped=self._cleanup_deadline is not None, has_failed=any(causes)
        )
        failure = "; ".join(filter(None, [self._failure, *causes]))
        return self._conclude(failure, report + cleanup_report, is_stopped=is_stopped)

    def _await_declared_outputs(self) -> tuple[str, str] | None:
        """Ends a run that does not get them. It has not begun, so it has nothing to clean up."""
        try:
            self.hold_declared_outputs()
        except _Stopped:
            return self._conclude(self._failure, "", is_stopped=True)
        except Exception as error:
            return self._conclude(*describe_failure(error), is_stopped=False)
        return None

    def _read_last_position(self) -> None:
        """Only a run that records again must have its rows, so they may be out of reach."""
        if self._has_rows():
            with contextlib.suppress(LabError):
                found = self._lab.execute_plan(
                    read_rows(self._lab.session, self.record.id, limit=0)
                )
                self._last_position = json.loads(found.position or "null")

        if isinstance(self._last_position, dict) and "format" not in self._last_position:
            self._log.format = FIRST_FORMAT

    def _count_crashes(self) -> dict[str, Any]:
        """Keeps the run from repeating a crash without end. Returns the notes for this restart."""
        earlier = [step.replay for step in self.journal.steps if step.kind == "resume"]
        if any(notes.get("skips_run") for notes in earlier):
            return {"skips_run": True}

        place = self._log.stored_count
        notes: dict[str, Any] = {"crashed_at": place} if self._hello.follows_crash else {}
        if sum(each.get("crashed_at") == place for each in (*earlier, notes)) < CRASHES_MAX:
            return notes

        # A crash during a wait or a command is not caused by the run's code.
        last = self._log.last_stored_page
        if last and last.state == "running":
            self._has_call_crashed = last.kind == "call"
            return notes

        # A replay would reach the same code, so only the cleanup is called.
        self.fail(
            f"the process has crashed or hung {CRASHES_MAX} times after step {place}; "
            f"{CRASH_REMEDY}"
        )
        return notes | {"skips_run": True}

    def _call(self, method: Callable[[], object], name: str) -> tuple[str, str]:
        """Returns the description and the traceback of the method's exception, if any."""
        failure = "", ""
        try:
            _check_has_no_parameters(method, name)
            self._is_between_steps = True
            reject_unexecuted(method(), name)
        except _Stopped:
            pass
        except BaseException as error:
            if not is_failure(error):
                raise
            failure = describe_failure(error)
        finally:
            self._is_between_steps = False

        self._journal_measurements()
        # The `finally` blocks of a stopped `run` share the sequence of the cleanup.
        has_sequence_ended = self._log.is_in_cleanup == self._has_left_run
        if has_sequence_ended and self._log.expected:
            self._fail_as_diverged(f"the end of {name}()", self._log.describe_expected())
        return failure

    def is_in_own_code(self) -> bool:
        """Whether the caller is the procedure's own code, in the thread of the run."""
        is_running = self._is_between_steps or self._is_calling
        return is_running and threading.current_thread() is self._thread

    def read_kept(self, name: str, current: Value) -> Value:
        """Returns a kept tag's value for the calling thread. Getters and actions see the current
        value.
        """
        is_in_run = threading.current_thread() not in self._earlier_threads
        return self._kept.get(name, current) if is_in_run else current

    def before_request(self, call: Call) -> Call:
        """Refuses a command or a measurement outside a step. Lets a stop interrupt a command."""
        if threading.current_thread() in self._earlier_threads:
            return call

        # The response may have been measured after a trip, so the next row needs a new check.
        self._outputs_checked_at = float("-inf")

        method = call.method.partition("/")[2]
        # Another thread may also belong to an action, so it is refused only during a replay.
        is_checked = threading.current_thread() is self._thread or self._log.expected is not None
        is_refused = method in _STEP_OF_CALL and not (
            # This is `lab.until`, which confirms a polled value. That may be repeated.
            method == "MeasureTags" and not isinstance(call, OpenStream)
        )
        if is_checked and self._is_between_steps and is_refused:
            raise Failed(
                f"self.lab cannot call {method} outside a step, because a replay would repeat it; "
                f"use {_STEP_OF_CALL[method]}"
            )

        is_in_thread = threading.current_thread() is self._thread
        if is_in_thread and self._is_between_steps and method in _STREAMS:
            if self._log.format != FIRST_FORMAT:
                self.warn_of_live_read(_STREAMS[method])
        elif is_in_thread and method == "GetRunRecord":
            self._interrupt_wait_for(_types(call.method)[0].FromString(call.request).id)
        elif method == "GetCommand" and self._lab.monotonic() >= self._interruptible_from:
            self._check_deadline()
        elif method in ("SetSetpoint", "RunAction", "SteerRamp", "CancelCommand"):
            request = _types(call.method)[0].FromString(call.request)
            self._commands.note_request(method, request)
            if self._is_calling and method in ("SetSetpoint", "RunAction"):
                self._sent_in_call.add(request.id)
        return call

    def on_outcome(self, outcome: Outcome) -> None:
        """Follows the commands that a function in `self.call` sends."""
        is_in_run = threading.current_thread() not in self._earlier_threads
        if self._is_calling and is_in_run:
            if outcome.id in self._sent_in_call:
                self._sent_in_call.discard(outcome.id)
                self._commands.add(outcome.id, outcome.tag, "direct")
            self._commands.on_outcome(outcome)

"""Executes one run of a procedure in one process: its `run`, and then its `cleanup`."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._programs._base_run import describe_failure, reject_unexecuted
from .._programs._journal import ProgramLab
from .._programs._run_state import Failed, _CleanupTimeout, _Stopped
from .._rpc._core import Call
from .._rpc._wire import _types
from ..types import Outcome, Value
from ._command_steps import CommandSteps
from ._data_steps import DataSteps
from ._other_steps import OtherSteps
from ._progress import Progress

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


def _check_has_no_parameters(method: Callable[[], object], name: str) -> None:
    try:
        inspect.signature(method).bind()
    except TypeError:
        raise Failed(
            f"the {name}() of a Procedure gets no arguments; write it as {name}(self), and use "
            "steps such as self.set() and self.measure()"
        ) from None


class ProcedureRun(CommandSteps, DataSteps, OtherSteps):
    def __init__(self, program: Procedure, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self._procedure = program
        self._earlier_threads = set(threading.enumerate()) - {self._thread}
        self._sent_in_call: set[str] = set()
        """The ids of the commands that a function is sending."""
        self.progress = Progress(lab._monotonic, self._is_replaying)

    def _is_replaying(self) -> bool:
        return self._log.expected is not None or self._has_missed_rows()

    def execute(self) -> tuple[str, str]:
        """Returns the run's final state and message."""
        if self.journal.ending:
            return self.journal.ending

        if self._is_resumed:
            if not self.journal.is_complete and not self._failure:
                self._failure = (
                    f"it cannot be resumed, because {self._describe_incomplete_journal()}"
                )
            self._failure = self._prepare_resume(is_procedure=True)
        elif self._failure or not self._program.running:
            # The run has not begun, so it has nothing to clean up.
            return self._conclude(self._failure, "", is_stopped=True)

        self._cause, report = self._call(self._procedure.run, "run")
        if start := self._log.stored_cleanup_start:
            # The error may have come from outside the steps, so that the replay has not raised it.
            self._cause = start.replay["cause"] or self._cause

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

    def _call(self, method: Callable[[], object], name: str) -> tuple[str, str]:
        """Returns the description and the traceback of the method's exception, if any."""
        failure = "", ""
        self._is_between_steps = True
        try:
            _check_has_no_parameters(method, name)
            reject_unexecuted(method(), name)
        except _Stopped:
            pass
        except (Exception, SystemExit, _CleanupTimeout) as error:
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
        if is_checked and self._is_between_steps and method in _STEP_OF_CALL:
            raise Failed(
                f"self.lab cannot call {method} outside a step, because a replay would repeat it; "
                f"use {_STEP_OF_CALL[method]}"
            )

        if method == "GetCommand" and self._lab._monotonic() >= self._interruptible_from:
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

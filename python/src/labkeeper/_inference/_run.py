"""Executes one run of a `Program` in one process, from its start or resumption to its final state.

new step ── journaled as running ──► executed ──► journaled as done, failed or stopped
done or failed in the journal ──► its result is returned, or its exception is raised, at once
running or stopped in the journal ──► continued, unless the run is being stopped
not the next step of the journal ──► the run is stopped, cleaned up and failed
"""

from __future__ import annotations

import contextlib
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from .._formats._time import seconds
from .._programs._base_run import CLEANUP_IN_DOUBT, describe_failure, reject_unexecuted
from .._programs._journal import POLL_EVERY_S, ProgramLab
from .._programs._run_state import _describe, _Stopped, is_failure
from ._row_positions import RowPositions
from ._run_commands import RunCommands
from ._run_steps import RunSteps

if TYPE_CHECKING:
    from ..program import Program


class Run(RowPositions, RunCommands, RunSteps):
    def __init__(self, program: Program, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed, outermost=Run.execute.__code__)
        self._run: Callable[[ProgramLab], object] = program.run

    def execute(self) -> tuple[str, str]:
        """Calls the program's `run`, and stores the end of the run. Returns its final state and
        message.
        """
        if self.journal.ending:
            return self.journal.ending

        hook = threading.excepthook
        threading.excepthook = partial(self._on_thread_error, hook)
        try:
            cause, report = self._call_run()
            is_stopped = self._cleanup_deadline is not None
            if not cause and not is_stopped and not self._tasks.legacy:
                with contextlib.suppress(_Stopped):
                    self._check_all_replayed()
            self._end_threads(is_expected=is_stopped or bool(cause))
        finally:
            threading.excepthook = hook

        self.flush_rows()
        is_stopped = self._await_commands(is_stopped=is_stopped, has_failed=bool(cause))
        causes = [
            "" if cause and self._failure == CLEANUP_IN_DOUBT else self._failure,
            cause or self._tasks.unhandled_error,
        ]
        failure = "; ".join(filter(None, causes))
        main = self._tasks.main
        if (
            not failure
            and is_stopped
            and ((main.is_stop_raised and not main.replay.has_caught_up) or self._tasks.expected())
        ):
            # The stop was raised before the point that the last process had reached, which may be
            # inside a further `try`.
            failure = CLEANUP_IN_DOUBT

        if not failure and (
            abandoned := next(
                (step for step in self.journal.steps if "abandoned" in step.replay), None
            )
        ):
            failure = f"{abandoned.name}: {CLEANUP_IN_DOUBT}"
        return self._conclude(failure, report, is_stopped=is_stopped)

    def _call_run(self) -> tuple[str, str]:
        """Returns the description and the traceback of the exception that has left `run`, if
        any.
        """
        try:
            if self._is_resumed:
                self._failure = self._prepare_resume(is_procedure=False)
            else:
                self._check_stop()
            reject_unexecuted(self._run(self._lab), "run")
            self._leave_journal(self._tasks.main)
        except _Stopped:
            pass
        except BaseException as error:
            if not is_failure(error):
                raise

            cause, report = describe_failure(error)
            return (
                cause
                if self._cleanup_deadline is None
                else f"the cleanup after the stop is incomplete: {cause}",
                report,
            )
        return "", ""

    def _check_all_replayed(self) -> None:
        if expected := self._tasks.expected():
            self._diverge("the end of the run", expected)
        self._check_commands_replayed(self._tasks.main, "the end of the run")

    def _on_thread_error(
        self,
        fallback: Callable[[threading.ExceptHookArgs], object],
        arguments: threading.ExceptHookArgs,
    ) -> None:
        """Fails the run if an exception ends a thread that has steps. A new process would only
        replay that exception.
        """
        error = arguments.exc_value
        if isinstance(error, _Stopped):
            return

        # `exit_process` passes no traceback.
        if (
            error is None
            or arguments.exc_traceback is None
            or not self._tasks.has_thread_had_steps()
        ):
            fallback(arguments)
            return

        traceback.print_exception(error)
        self.fail(f"a thread has failed: {_describe(error)}")

    def _end_threads(self, *, is_expected: bool) -> None:
        """Stops the tasks that have outlasted `run`, and waits for their cleanup."""
        if not (running := self._tasks.running()):
            return

        if not is_expected and any(task.is_key_final for task in running):
            self.fail(
                "run() has returned before its threads; wait for them with join() or `with "
                "ThreadPoolExecutor()`"
            )

        self._begin_stop()
        # Threads run in real time, also on the bench.
        deadline = time.monotonic() + seconds(self._program.cleanup_timeout)
        while self._tasks.running():
            if time.monotonic() >= deadline:
                self.fail("a thread is still running after the cleanup_timeout; check the devices")
                return
            time.sleep(POLL_EVERY_S)

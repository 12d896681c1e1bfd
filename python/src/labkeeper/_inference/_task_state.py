"""The tasks of a `Program`'s run, and how the call stack decides about a stop."""

from __future__ import annotations

import sys
from types import CodeType
from typing import TYPE_CHECKING

from .._programs._base_run import BaseRun
from .._programs._journal import ProgramLab
from .._programs._run_state import _Stopped
from . import _call_stack
from ._tasks import Tasks

if TYPE_CHECKING:
    from ..program import Program


class TaskState(BaseRun):
    def __init__(
        self, program: Program, lab: ProgramLab, id: str, *, is_resumed: bool, outermost: CodeType
    ) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self._outermost = outermost
        self._tasks = Tasks(
            self.journal.steps,
            self._kept,
            vars(program).get,
            driver=program._driver_thread,
            outermost=self._outermost,
            is_same_code=self.journal.code == self._code,
        )
        self._repeated_tags: set[str] = set()
        self._names: set[str] = set()
        # Without a complete journal, only the site's commands show which steps an earlier process
        # has executed.
        self._is_searching_commands = is_resumed and not self.journal.is_complete
        self._is_failure_repeated = False
        if not self._tasks.legacy:
            self._load_parameters()

    def _current_activity(self) -> str:
        return self._tasks.current().activity

    def _has_same_parameters(self) -> bool:
        return self._tasks.legacy is not None or super()._has_same_parameters()

    def _is_in_cleanup(self) -> bool:
        return self._tasks.current().is_cleanup or _call_stack.is_in_cleanup(self._outermost)

    def _check_stop(self) -> None:
        """Raises `_Stopped` once in each task after a stop, but never inside cleanup code. Later
        steps are the cleanup.
        """
        if self._cleanup_deadline is None and self._program.running:
            return

        self._begin_stop()
        task = self._tasks.current()
        error = sys.exception()

        # A future passes the stop on to the thread that waits for it.
        task.is_stop_raised |= isinstance(error, _Stopped)
        # A bare `except:` must not let a run continue that has to fail.
        is_swallowed = bool(self._failure) and error is None
        if (
            (not task.is_stop_raised or is_swallowed)
            and self._tasks.is_in_run()
            and not self._is_in_cleanup()
        ):
            task.is_stop_raised = True
            raise _Stopped

    def _relies_on_outputs(self) -> bool:
        """A cleanup never waits. Neither does a replay, which must reach its `finally` blocks."""
        if not self.journal.is_stored or self._has_returned or not self._tasks.is_in_run():
            return False

        task = self._tasks.current()
        if task.dry_run or task.is_stop_raised or task.replay.expected():
            return False
        return self._tasks.is_started_by_run(task) and not self._is_in_cleanup()

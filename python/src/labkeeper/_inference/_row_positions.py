"""Records the rows of a program's run, each exactly once across replays.

All earlier rows are acknowledged before a step is journaled. A replay therefore skips every row
while it has steps to repeat. For the rows after those steps, each append stores a *position*: the
number of steps that the run had begun, and how often each place in the code has recorded since the
last of them. The sleeps of polling loops are not counted, because their number differs in a replay.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping
from types import CodeType
from typing import TYPE_CHECKING, Any

from .._programs._journal import ProgramLab, Step
from .._programs._run_outputs import Delay
from .._records._row_buffer import RowBuffer
from . import _call_stack
from ._replay import NAMED, WAITS
from ._replayed_measurements import ReplayedMeasurements

if TYPE_CHECKING:
    from ..program import Program


class RowPositions(ReplayedMeasurements):
    def __init__(
        self, program: Program, lab: ProgramLab, id: str, *, is_resumed: bool, outermost: CodeType
    ) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed, outermost=outermost)
        self._steps_begun = 0
        self._steps_begun_at: dict[Step, int] = {}
        self._calls: dict[str, int] = {}
        """The calls of `record` since the last step began, by their places."""
        self._unjournaled_rows = 0

    @property
    def _stored(self) -> tuple[int, dict[str, int]]:
        """The position of the earlier processes."""
        return tuple(self._stored_position or (-1, {}))  # type: ignore[return-value]

    def record_row(self, row: Mapping[str, Any]) -> None:
        if threading.get_ident() != self._tasks.main.thread:
            raise RuntimeError(
                "record() can be called only from the thread of run(), because a replay needs the "
                "rows in one order"
            )
        if self._tasks.dry_run() or (buffer := self._open_rows()) is None:
            return
        unsettled = self._lab.session.setpoints.take_unsettled()

        place = _call_stack.place(self._outermost, "")
        calls = self._calls | {place: self._calls.get(place, 0) + 1}
        if self._is_recorded(place, calls[place]):
            self._calls = calls
            return
        cells = self._to_cells(row, unsettled)
        if self._has_used_placeholder:
            # The row may depend on that value. A cleanup goes on without its rows.
            self._check_stop()
            return

        delay = self._await_outputs_of_row()
        if delay is Delay.PAUSED:
            self._calls = calls
            return
        self._warn_of_doubtful_row(delay)

        stored_steps, stored_calls = self._stored
        position = calls
        if stored_steps == self._steps_begun:
            position = {
                each: max(calls.get(each, 0), stored_calls.get(each, 0))
                for each in calls | stored_calls
            }

        self._add_row(buffer, cells, [self._steps_begun, position])
        # A call that has raised is not counted, because a replay does not repeat its exception.
        self._calls = calls
        self._send_rows_if_due(buffer)

    def _is_recorded(self, place: str, call: int) -> bool:
        """Whether an earlier process has recorded the row of this call."""
        replay = self._tasks.main.replay
        stored_steps, stored_calls = self._stored
        if self.journal.code != self._code:
            # Other code has other places and waits, so only the number of rows can be compared.
            if replay.has_caught_up:
                self._unjournaled_rows -= 1
            return not replay.has_caught_up or self._unjournaled_rows >= 0
        if replay.expected() or self._steps_begun < stored_steps:
            return True
        return self._steps_begun == stored_steps and call <= stored_calls.get(place, 0)

    def _take_over_rows(self) -> RowBuffer:
        buffer = super()._take_over_rows()
        steps = [step for step in self.journal.steps if step.kind in NAMED + WAITS]
        self._unjournaled_rows = buffer.row_count - self._journaled_rows(steps)
        return buffer

    def _begin_step(self, count: int = 1) -> None:
        self._steps_begun += count
        self._calls = {}

    def _named(self, kind: str, name: str) -> Step:
        if threading.get_ident() != self._tasks.main.thread:
            return super()._named(kind, name)
        # A failure must be known before the step sends its command.
        self.flush_rows()
        step = super()._named(kind, name)
        # A finished step is not executed again, so the steps inside it are counted here.
        self._begin_step(1 + (step.replay.get("inner_steps", 0) if step.is_finished else 0))
        if not step.is_finished:
            self._steps_begun_at[step] = self._steps_begun
        return step

    def _wait(self, kind: str, name: str, wait: float | None) -> Step:
        step = super()._wait(kind, name, wait)
        if threading.get_ident() == self._tasks.main.thread and (
            kind != "sleep" or not _call_stack.is_polling(self._outermost)
        ):
            self._begin_step()
        return step

    def _finish(self, step: Step, state: str) -> None:
        if inner_steps := self._steps_begun - self._steps_begun_at.pop(step, self._steps_begun):
            step.replay["inner_steps"] = inner_steps
        super()._finish(step, state)

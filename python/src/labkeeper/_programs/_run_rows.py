"""Stores the rows of a run, and takes them over from an earlier process.

All rows are acknowledged before the next step is journaled. Each append also stores a *position*,
from which a replay learns which of the later rows it must skip.
"""

from __future__ import annotations

import json
import math
import threading
from abc import abstractmethod
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from .._formats._time import Duration
from .._records._row_buffer import Cell, RowBatch, RowBuffer, mark_unsettled, to_cells
from .._records._row_marks import RowCounts, check_on_bad_reading
from .._records._run_data import append_rows, count_stored_rows, read_column, read_rows
from .._records._run_recording import SEND_EVERY_S
from .._rpc._core import Plan
from .._rpc._wire import Message
from ..errors import InDoubt, LabError, Unreachable
from ._journal import POLL_EVERY_S, ProgramLab, Step
from ._run_outputs import PAUSED_BY_OUTAGE, Delay, RunOutputs
from ._run_state import Failed

if TYPE_CHECKING:
    from ..program import _Runnable

T = TypeVar("T")

# How long a run waits for nodes that can store or supply its rows, before it cleans up and fails. A
# node restarts in less.
_WAIT_MAX_S = 60.0
_thread = threading.local()


def recording_run() -> RunRows | None:
    """Returns the run that the calling thread executes, if the site stores its rows."""
    run: RunRows | None = getattr(_thread, "run", None)
    return run if run and run.is_recording() else None


class RunRows(RunOutputs):
    def __init__(self, program: _Runnable, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self._buffer: RowBuffer | None = None
        self._rows_lock = threading.RLock()
        self._rows_attempt = 0
        self._rows_sent_at = -math.inf
        self._has_lost_rows = False
        self._stored_position: Any = None
        """The position of the earlier processes, if they have stored a row."""
        self.journal.before_write = self._before_journal_write
        _thread.run = self

        self._lab.session.setpoints.clear_marks()

    @abstractmethod
    def record_row(self, row: Mapping[str, Any]) -> None:
        """Adds a row, unless an earlier process has added it."""

    def _to_cells(
        self, row: Mapping[str, Any], unsettled: tuple[str, ...], time_s: float | None = None
    ) -> dict[str, Cell]:
        check_on_bad_reading(self._program.on_bad_reading)
        return to_cells(
            row,
            time_s or self._lab.session.nodes.clock.now(),
            on_bad_reading=self._program.on_bad_reading,
            unsettled=unsettled,
        )

    def _await_outputs_of_row(self) -> Delay:
        """After a pause, the caller must drop the row. Its values may be from after the loss, and
        only the program could obtain them again.
        """
        # A loop that records the points of one trace must not send a request for each.
        is_check_due = self._lab.monotonic() - self._outputs_checked_at >= POLL_EVERY_S
        return self._await_outputs(self._warn_of_dropped_row) if is_check_due else Delay.NONE

    def _warn_of_doubtful_row(self, delay: Delay) -> None:
        """The row may have values from `lab.read` or an action, which nothing has held back."""
        if self.journal.has_step_paused:
            self._warn_before_row(PAUSED_BY_OUTAGE)
        elif delay is Delay.REASSERTED:
            self._warn_before_row("a takeover may have interrupted an output")

    def _add_row(self, buffer: RowBuffer, cells: dict[str, Cell], position: object) -> None:
        # The outputs were checked after the values had been converted.
        mark_unsettled(cells, self._lab.session.setpoints.changed)

        with self._rows_lock:
            for name in buffer.columns_to_read(cells):
                read = partial(read_column, self._lab.session, self.record.id, name)
                buffer.note_integers(name, self._persist(read))

            buffer.add(cells)
            buffer.position = json.dumps(position)

    def _send_rows_if_due(self, buffer: RowBuffer) -> None:
        if buffer.batches or self._lab.monotonic() - self._rows_sent_at >= SEND_EVERY_S:
            self.flush_rows()
            self._check_stop()

    def must_measure_again(self, timeout: Duration | None) -> bool:
        """Waits for the run's outputs after a measurement. Returns whether they were in doubt."""
        return self._await_outputs(self._warn_before_row, timeout) is not Delay.NONE

    def _warn_before_row(self, cause: str, consequence: str = "") -> None:
        self.journal.has_step_paused = False
        self.flush_rows()
        if self.record.id:
            self.record.warn(f"{cause} before row {self._row_count()}{consequence}")

    def _warn_of_dropped_row(self, cause: str) -> None:
        self._warn_before_row(cause, ", so the waiting row was dropped")

    def flush_rows(self) -> None:
        """Waits until all rows are acknowledged. If they cannot be, the run cleans up and fails."""
        with self._rows_lock:
            buffer = self._buffer
            failure = ""
            if buffer is None or self._has_lost_rows:
                return

            buffer.close_batch()
            try:
                while buffer.batches:
                    self._append(buffer.batches[0])
                    buffer.acknowledge()
                    self._rows_sent_at = self._lab.monotonic()
            except LabError as error:
                self._has_lost_rows = True
                failure = f"the rows from {buffer.acknowledged} on cannot be stored: {error}"

        if failure:
            self.fail(failure)

    def _row_count(self) -> int:
        return (
            self._buffer.acknowledged if self._buffer else self._journaled_rows(self.journal.steps)
        )

    def _final_rows(self) -> tuple[int, RowCounts]:
        """Returns the number of rows and their counts. A resumed process that has recorded nothing
        asks the site, because the journal lacks the rows after its last step.
        """
        if self._buffer:
            return self._buffer.acknowledged, self._buffer.counts
        if not self._is_resumed or not self._has_rows() or self._has_lost_rows:
            return self._row_count(), RowCounts()

        session = self._lab.session
        id = self.record.id
        try:
            found = self._lab.execute_plan(read_rows(session, id, limit=0))
            counts = self._lab.execute_plan(count_stored_rows(session, id, found.columns))
        except LabError as error:
            if id:
                self.record.warn(f"the rows were not counted: {error}")
            return self._row_count(), RowCounts()
        return max(found.row_count, self._row_count()), counts

    def is_recording(self) -> bool:
        """Whether the site stores this run's rows, and it is still its program's current run."""
        return self._has_rows() and self._program._active_run is self

    def _has_rows(self) -> bool:
        return bool(self.record.id) or self._lab.has_rows_without_record

    def _open_rows(self) -> RowBuffer | None:
        """Takes the rows over from the earlier processes. Returns `None` if the run is failing for
        lack of rows.
        """
        if self._buffer is None and not self._has_lost_rows:
            if not self._has_rows():
                raise Failed("record() needs feature level 4; run `labkeeper cluster level raise`")

            self._rows_attempt = self.journal.attempt
            try:
                self._buffer = self._take_over_rows() if self._is_resumed else RowBuffer()
            except LabError as error:
                self._has_lost_rows = True
                self.fail(
                    f"the rows that were recorded before the takeover are not available: {error}"
                )
                self._check_stop()
        return None if self._has_lost_rows else self._buffer

    def _take_over_rows(self) -> RowBuffer:
        needed = self._journaled_rows(self.journal.steps)

        def read() -> Plan[Message]:
            found = yield from read_rows(self._lab.session, self.record.id, limit=0)
            if found.row_count < needed:
                raise Unreachable(
                    f"the nodes that respond have {found.row_count} of {needed} rows",
                    remedy="Start the other nodes.",
                )
            return found

        found = self._persist(read)
        # After a restore from a backup, the rows can be newer than the journal.
        self._rows_attempt = max(self._rows_attempt, found.attempt + 1)
        # An append without rows excludes those of a node that returns later.
        self._append(RowBatch(found.row_count, found.row_count, [], found.position, 0))
        if found.position:
            self._stored_position = json.loads(found.position)
        counts = self._persist(
            lambda: count_stored_rows(self._lab.session, self.record.id, found.columns)
        )
        return RowBuffer(found.row_count, found.columns, counts)

    def _append(self, batch: RowBatch) -> None:
        self._persist(
            lambda: append_rows(self._lab.session, self.record.id, self._rows_attempt, batch)
        )

    def _persist(self, plan: Callable[[], Plan[T]]) -> T:
        """Retries a plan. A stop ends the retries, because the cleanup must not wait for them."""
        deadline = self._lab.monotonic() + _WAIT_MAX_S
        while True:
            try:
                return self._lab.execute_plan(plan())
            except (InDoubt, Unreachable):
                if (
                    self._lab.monotonic() >= deadline
                    or self._cleanup_deadline is not None
                    or not self._program.running
                ):
                    raise
            self._lab.pause_at_most(POLL_EVERY_S)

    @staticmethod
    def _journaled_rows(steps: list[Step]) -> int:
        return int(max((step.replay.get("rows", 0) for step in steps), default=0))

    def _before_journal_write(self, step: Step) -> None:
        self.flush_rows()
        if self._buffer and self._buffer.acknowledged:
            step.replay["rows"] = max(self._buffer.acknowledged, step.replay.get("rows", 0))

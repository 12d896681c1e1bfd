"""The steps of a procedure that measure and record.

A measurement is journaled before its row is sent, and all rows are acknowledged before the next
step is journaled. A replay therefore skips each row that has a later step. For the other rows, the
stored *position* counts the calls of `record`.
"""

from __future__ import annotations

import threading
import zlib
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any

from .._formats._time import Duration
from .._programs._run_outputs import Delay
from .._records._run_data import read_rows
from .._records._run_table import RunData
from ..types import Reading
from ._measurements import Axes, Measurement, replayed_readings, rows_needed
from ._row_comparison import RowComparison
from ._sequence import SequencedRun
from ._step_log import Entry, is_too_large

ROW_DIFFERS = "the replay has computed another row than the stored one"


class DataSteps(SequencedRun):
    _measured_step: tuple[bool, int] | None = None
    """The sequence and the number of the last measurement."""
    _replayed_time_s: float | None = None
    """The time of that measurement, if an earlier process has made it."""

    def measure(self, tags: str | Iterable[str], timeout: Duration) -> Any:
        selectors = str(tags) if isinstance(tags, str) else [str(tag) for tag in tags]
        name = selectors if isinstance(selectors, str) else ", ".join(selectors)

        with self._entering("self.measure()"):
            # The tags may come from a set, whose order differs between processes.
            identity = selectors if isinstance(selectors, str) else sorted(selectors)
            entry = self._reach("measure", name, identity)
            if entry.state == "done" and not self._has_arrays_of(entry):
                # The process died before it had stored the row, so no later step has acted.
                self._log.take_back_last()
                entry = Entry(entry.check, kind="measure", name=name)

            if entry.state == "running":
                readings = self._measure_now(entry, selectors, timeout)
                self._replayed_time_s = None
            else:
                readings = replayed_readings(
                    self._replay(entry), self._load_array, self._table.load
                )
                self._note_replayed(readings)

            self._measured_step = self._step_number()
            return readings

    @cached_property
    def _axes(self) -> Axes:
        return Axes(self._store_large)

    @cached_property
    def _comparison(self) -> RowComparison:
        session = self._lab.session
        id = self.record.id
        return RowComparison(
            lambda row: self._lab.execute_plan(
                read_rows(session, id, first_row=row, without_arrays=True)
            )
        )

    def _note_replayed(self, readings: Reading | Mapping[str, Reading]) -> None:
        """Keeps the time and the marks of a measurement, whose row may not be stored yet."""
        each = [readings] if isinstance(readings, Reading) else list(readings.values())
        times = [reading.time.timestamp() for reading in each if reading.time]
        self._replayed_time_s = max(times, default=None)
        self._lab.session.setpoints.last_unsettled = each[0].unsettled if each else ()

    def _step_number(self) -> tuple[bool, int]:
        return self._log.is_in_cleanup, self._log.count + len(self._unrecorded)

    def _measure_now(self, entry: Entry, selectors: str | list[str], timeout: Duration) -> Any:
        with self._executing(entry):
            self._await_turn()
            measurement = Measurement(self._lab.measure(selectors, timeout=timeout), self._axes)
            if is_too_large(measurement.data):
                raise ValueError(
                    "the readings do not fit into one step; measure fewer tags in each"
                )

        entry.state = "done"
        entry.data = measurement.data
        self._unrecorded.append((entry, measurement))
        if not any(each.unrecorded_tag() for each in self._waiting_measurements()):
            self._journal_measurements()
            self._log.save()
        return measurement.readings()

    def _has_arrays_of(self, entry: Entry) -> bool:
        needed = rows_needed(entry.data)
        if not needed:
            return True

        buffer = self._open_rows()
        return buffer is not None and needed <= buffer.acknowledged

    def _load_array(self, row: int, column: str) -> Any:
        session = self._lab.session
        page = self._persist(lambda: read_rows(session, self.record.id, first_row=row, limit=1))
        return RunData([(page.page_rows, page.columns)])[column][0]

    def must_measure_again(self, timeout: Duration | None) -> bool:
        if threading.current_thread() is not self._thread:
            return False
        return super().must_measure_again(timeout)

    def _warn_before_row(self, cause: str, consequence: str = "") -> None:
        # A pause can outlast the site's record of the last command.
        self._log.save()
        super()._warn_before_row(cause, consequence)

    def record_row(self, row: Mapping[str, Any]) -> None:
        with self._entering("self.record()"):
            unsettled = self._lab.session.setpoints.take_unsettled()
            self._row_calls += 1
            self._slept_s = 0.0
            self._rows_check = zlib.crc32(repr(sorted(row, key=str)).encode(), self._rows_check)

            # Only a call that has added no row is in the journal.
            entry = self._new_entry("record", "no row", None)
            stored = self._log.expected
            if stored and self._is_expected("record", None):
                self._log.pass_expected()
                self._replay(stored)
            elif self._is_recorded():
                self._compare_row(row)
            else:
                with self._executing(entry):
                    self._record_now(entry, row, unsettled)

    def _compare_row(self, row: Mapping[str, Any]) -> None:
        # After the end of `run`, its replay may pass rows that a stop had prevented.
        is_continued = not (self._log.stored_cleanup_start or self._failure)
        if not is_continued or not self._has_rows() or ROW_DIFFERS in self.record.warning:
            return

        if difference := self._comparison.find_difference(row):
            self.record.warn(
                f"{ROW_DIFFERS} ({difference}), so later rows may not continue the earlier ones; "
                "get the time from self.elapsed(), and other inputs through self.call()"
            )

    def _is_recorded(self) -> bool:
        """Whether an earlier process has passed the current call of `record`."""
        if self._log.expected or (self._log.stored_cleanup_start and not self._log.is_in_cleanup):
            return True

        self._open_rows()
        return self._row_calls <= self._stored_row_calls()

    def _record_now(self, entry: Entry, row: Mapping[str, Any], unsettled: tuple[str, ...]) -> None:
        if (buffer := self._open_rows()) is None:
            return

        # A measurement has checked the outputs itself, and gives the row its time.
        is_measured = self._measured_step == self._step_number()
        time_s = self._replayed_time_s if is_measured else None
        cells = self._to_cells(row, unsettled, time_s)

        delay = Delay.NONE if is_measured else self._await_outputs_of_row()
        if delay is Delay.PAUSED:
            self._journal_end(entry, "dropped after a pause")
            return
        self._warn_of_doubtful_row(delay)

        has_arrays = bool(self._unrecorded)
        for measurement in self._waiting_measurements():
            measurement.note_row(buffer.row_count, row)
        self._journal_arrays()

        self._log.save()
        position = {
            "is_cleanup": self._log.is_in_cleanup,
            "calls": self._row_calls,
            "format": self._log.format,
        }
        try:
            self._add_row(buffer, cells, position)
        except ValueError as error:
            # The journal names this row, so no other row may take its number.
            if has_arrays:
                self.fail(f"a measured array cannot be recorded: {error}")
            raise
        self._send_rows_if_due(buffer)

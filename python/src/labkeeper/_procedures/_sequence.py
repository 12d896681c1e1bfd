"""Matches each call of a procedure with the next step of its journal, and decides about a stop.

finished in the journal ──► its result is returned, or its exception is raised, at once
running in the journal ──► it is continued, unless the run is being stopped
after the end of the journal ──► it is executed and journaled
another step in the journal ──► the run is stopped, cleaned up and failed
"""

from __future__ import annotations

import contextlib
import json
import sys
import threading
from abc import abstractmethod
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from .._programs._base_run import STEP_ATTRIBUTE, BaseRun
from .._programs._journal import (
    LEVEL_WITH_OUTPUTS,
    MESSAGE_BYTES_MAX,
    NAME_BYTES_MAX,
    ProgramLab,
    Step,
    truncate,
)
from .._programs._results import decode_error, decode_outcome, encode_error, encode_outcome
from .._programs._run_state import DIVERGED, _CleanupTimeout, _describe, _Stopped, is_failure
from ..errors import LabError
from ._checks import check_of, is_same_call
from ._measurements import Measurement
from ._replay_table import Reference, ReplayTable
from ._step_log import Entry, StepLog

if TYPE_CHECKING:
    from ..program import Procedure

# A longer result is not shown in the list of steps. The first steps then take at most 2 MB.
_SHOWN_BYTES_MAX = 2_000
# These steps change nothing, so they can wait for the row that has a measurement's arrays.
_READING_KINDS = ("measure", "read")
# The most steps and the most bytes of arrays that wait for a row. A crash repeats those steps.
_WAITING_MAX = 100
_WAITING_BYTES_MAX = 64 << 20


def shown(result: object) -> str:
    """Returns the result of a step for the list of steps."""
    text = "" if result is None else json.dumps(result)
    return text if len(text) <= _SHOWN_BYTES_MAX else json.dumps(f"{text[:100]} ...")


def _is_handling_stop() -> bool:
    """Whether the caller is a `finally` block or a handler that the stop has reached."""
    error = sys.exception()
    while error is not None and not isinstance(error, _Stopped):
        error = error.__context__
    return error is not None


class SequencedRun(BaseRun):
    def __init__(self, program: Procedure, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self._load_parameters()
        self._log = StepLog(self.journal, self._commands.record_with_tags)
        self._thread = threading.current_thread()
        self._is_between_steps = False
        """Whether the procedure's own code is running, outside a step."""
        self._is_stop_raised = False
        self._has_left_run = False
        self._cause = ""
        """The error that has left `run`."""
        self._row_calls = 0
        """The calls of `record` in the current sequence."""
        self._rows_check = 0
        """A checksum of those calls since the last step."""
        self._unrecorded: list[tuple[Entry, Measurement | None]] = []
        """The measurements that are journaled with the row that has their arrays, and the reads
        after them.
        """
        self._slept_s = 0.0
        """The duration of the plain sleeps since the last step or row."""
        self._is_calling = False
        """Whether the function of `call` is running."""
        self._table = ReplayTable(lab.session, self.record.id, self.journal.attempt, self._persist)
        self._has_lost_table = False

    @property
    def has_replay_table(self) -> bool:
        return self._has_rows() and self.journal.feature_level >= LEVEL_WITH_OUTPUTS

    def _store_large(self, data: bytes) -> Reference:
        try:
            return self._table.add(data)
        except LabError as error:
            self._lose_table(error)
            return [0, 0]

    def _before_journal_write(self, step: Step) -> None:
        super()._before_journal_write(step)

        # The run's parameters are journaled before the table exists.
        if step.is_page and not self._has_lost_table:
            try:
                self._table.flush()
            except LabError as error:
                self._lose_table(error)

    def _lose_table(self, error: LabError) -> None:
        self._has_lost_table = True
        self.fail(f"the arrays that a replay needs cannot be stored: {error}")

    @contextlib.contextmanager
    def _entering(self, method: str) -> Iterator[None]:
        """Surrounds each call that the procedure makes."""
        if threading.current_thread() is not self._thread:
            raise RuntimeError(
                f"{method} can be used only in the thread of run(), because a replay needs the "
                'steps in one order; for parallel ramps, pass wait="committed" to self.set()'
            )
        if not self._is_between_steps:
            raise RuntimeError(
                f"{method} cannot be used inside self.call(), because a replay skips its function; "
                "use self.lab there, or call the function directly"
            )

        self._is_between_steps = False
        try:
            if self._is_in_cleanup():
                self._begin_cleanup()
            elif self._is_stop_raised:
                # A bare `except:` must not let the run continue.
                raise _Stopped
            yield
        finally:
            self._is_between_steps = True

    def _begin_cleanup(self) -> None:
        if self._log.is_in_cleanup:
            return

        self._journal_measurements()
        self._before_cleanup()
        self._log.begin_cleanup(truncate(self._cause, MESSAGE_BYTES_MAX))
        self._row_calls = self._rows_check = 0

    @abstractmethod
    def _before_cleanup(self) -> None:
        """Is called when `run` has ended or is being stopped, possibly more than once."""

    def _journal_measurements(self) -> None:
        unrecorded = self._unrecorded
        self._unrecorded = []
        for entry, measurement in unrecorded:
            if measurement and self.has_replay_table:
                measurement.store_unrecorded(self._store_large)
            self._log.put(entry, shown=shown(measurement and measurement.shown()))

    def _waiting_measurements(self) -> list[Measurement]:
        return [measurement for _, measurement in self._unrecorded if measurement]

    def _is_waiting_too_long(self) -> bool:
        size = sum(measurement.size for measurement in self._waiting_measurements())
        return len(self._unrecorded) >= _WAITING_MAX or size >= _WAITING_BYTES_MAX

    def _new_entry(self, kind: str, name: str, identity: object) -> Entry:
        return Entry(check_of([kind, identity], self._rows_check), kind=kind, name=name)

    def _is_expected(self, kind: str, identity: object) -> bool:
        stored = self._log.expected
        return stored is not None and is_same_call(stored.check, [kind, identity], self._rows_check)

    def _reach(self, kind: str, name: str, identity: object) -> Entry:
        """Returns the journal's next step, or a new one. A replay must repeat `identity`."""
        new = self._new_entry(kind, name, identity)
        is_expected = self._is_expected(kind, identity)
        self.activity = f"{kind} {name}"
        self._rows_check = 0
        self._slept_s = 0.0

        if kind not in _READING_KINDS or (self.has_replay_table and self._is_waiting_too_long()):
            self._journal_arrays()

        stored = self._log.expected
        if stored and is_expected:
            self._log.pass_expected()
            return stored

        if stored:
            self._diverge(self.activity, self._log.describe_expected())
        elif self._has_missed_rows():
            self._diverge(self.activity, "a further row")
        elif self._log.stored_cleanup_start and not self._log.is_in_cleanup:
            self._check_stop()
            self._diverge(self.activity, "the end of run()")
        return new

    def _has_missed_rows(self) -> bool:
        """Whether an earlier process has stored a row that the replay has not reached."""
        return self._stored_row_calls() > self._row_calls

    def _stored_row_calls(self, position: Any = None) -> int:
        """Returns this sequence's calls of `record`, up to the last row of an earlier process."""
        position = self._stored_position or position
        # A `Program` stores a list.
        if isinstance(position, dict) and position["is_cleanup"] == self._log.is_in_cleanup:
            return int(position["calls"])
        return 0

    def _journal_arrays(self) -> None:
        """Journals the waiting measurements. Fails the run if one's array is stored nowhere."""
        measurements = self._waiting_measurements()
        self._journal_measurements()

        tags = [measurement.unrecorded_tag() for measurement in measurements]
        if tag := next(filter(None, tags), ""):
            self.fail(
                f"the array of {tag} was not recorded, so a replay could not return it; pass its "
                "reading to the next self.record(), or run `labkeeper cluster level raise`"
            )
            self._check_stop()

    def _diverge(self, found: str, expected: str) -> None:
        """Fails the run. Returns only in the cleanup, which must go on."""
        self._fail_as_diverged(found, expected)
        self._log.discard_expected()
        self._check_stop()

    def _fail_as_diverged(self, found: str, expected: str) -> None:
        if self._failure:
            return

        self._has_diverged = True
        place = f"step {self._log.count + 1}"
        if self._log.is_in_cleanup:
            place += " of the cleanup"
        self.fail(
            f"{DIVERGED}: {place} is {found}, but the journal has {expected}, or other rows before "
            "it; get the time from self.elapsed(), and random numbers and other inputs through "
            "self.call()"
        )

    @contextlib.contextmanager
    def _executing(self, entry: Entry) -> Iterator[None]:
        """Journals the failure or the interruption of a step."""
        try:
            yield
        except (_Stopped, _CleanupTimeout) as stop:
            if entry.page:
                entry.state = "stopped"
                entry.data = str(stop)
                self._log.put(entry)
                self._log.save()
            raise
        except BaseException as error:
            if is_failure(error):
                self._journal_error(entry, error)
            raise

    def _journal_error(self, entry: Entry, error: BaseException) -> None:
        vars(error).setdefault(STEP_ATTRIBUTE, truncate(self.activity, NAME_BYTES_MAX))
        entry.state = "failed"
        if isinstance(error, SystemExit):
            entry.data = {"exit": truncate(str(error), MESSAGE_BYTES_MAX)}
        elif isinstance(error, LabError) and error.command and error.command.error is error:
            entry.data = {"outcome": encode_outcome(error.command)}
        else:
            entry.data = {"error": encode_error(error)}

        self._journal_measurements()
        self._log.put(entry, shown=json.dumps(truncate(_describe(error), _SHOWN_BYTES_MAX)))
        self._log.save()

    def _await_turn(self) -> None:
        """Waits until a step may act. A stop or a failure raises."""
        self._wait_after_outage()
        self._await_earlier_commands()
        self._check_stop()

    def _journal_start(self, entry: Entry, wait: float | None = None) -> Step:
        """Stores that a step has begun, unless an earlier process has. Returns its page."""
        if entry.page:
            return entry.page.step

        step = self._log.put(entry, wait=wait)
        self._log.save()
        step.deadline = None if wait is None else self._lab.monotonic() + wait

        # The write may have shown that the run is suspended, or that its rows are lost.
        self._wait_after_outage()
        self._check_stop()
        return step

    def _journal_end(self, entry: Entry, result: Any = None) -> None:
        entry.state = "done"
        entry.data = result
        self._log.put(entry, shown=shown(result))
        if result is None:
            self._log.save_if_listed()
        else:
            self._log.save()

    def _replay(self, entry: Entry) -> Any:
        """Returns the result of a finished step, or raises its exception."""
        if entry.state == "done":
            return entry.data

        if entry.state == "stopped":
            self._begin_stop()
            self._check_stop()
            raise _CleanupTimeout(entry.data)

        if "exit" in entry.data:
            raise SystemExit(entry.data["exit"])

        error: Exception | None
        if "outcome" in entry.data:
            error = decode_outcome(entry.data["outcome"], self._lab.session.via).error
        else:
            error = decode_error(entry.data["error"])
        assert error is not None
        error.add_note("The exception was restored from the run journal.")
        raise error

    def _is_in_cleanup(self) -> bool:
        return self._has_left_run or (self._is_stop_raised and _is_handling_stop())

    def _check_stop(self) -> None:
        if self._cleanup_deadline is None and self._program.running:
            return

        self._begin_stop()
        if not self._is_in_cleanup():
            self._is_stop_raised = True
            raise _Stopped

    def _relies_on_outputs(self) -> bool:
        is_in_run = threading.current_thread() is self._thread and not self._is_in_cleanup()
        return self.journal.is_stored and is_in_run

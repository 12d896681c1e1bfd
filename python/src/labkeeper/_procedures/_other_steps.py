"""The steps of a procedure that wait, call a function, or assign to a kept tag."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from .._formats._time import Duration, seconds
from .._plans._until import Condition, hold_seconds
from .._programs._journal import RESULT_BYTES_MAX
from .._programs._results import decode_result, encode_result
from .._programs._run_state import Failed
from .._programs._run_waits import SHORT_SLEEP_S
from ..types import Value
from ._replay_table import VALUE_BYTES_MAX
from ._sequence import SequencedRun
from ._step_log import FIRST_FORMAT

# The crashes at one place after which a run fails. One or two can have an outside cause.
CRASHES_MAX = 3
CRASH_REMEDY = (
    "run code that can crash, or that holds Python's global lock for more than a second, in "
    "another process"
)
# The key of a result's reference, if the result is in the replay table.
_STORED = "$stored"
_POLLING_SLEEP_S = 0.01


class OtherSteps(SequencedRun):
    _has_call_crashed = False
    """Whether the unfinished call of the journal has crashed too often to be repeated."""
    _last_position: Any = None
    """The position of the last stored row when this process began."""

    def sleep(self, duration: Duration) -> None:
        wait = seconds(duration)

        with self._entering("self.sleep()"):
            # The duration is not compared, because it may be computed from the current time.
            name = duration if isinstance(duration, str) else f"{wait:g}s"
            entry = self._reach("sleep", name, None)
            if entry.state != "running":
                self._replay(entry)
                return

            with self._executing(entry):
                self._wait_after_outage()
                self._check_stop()
                if entry.page or wait >= SHORT_SLEEP_S:
                    step = self._journal_start(entry, wait)
                else:
                    # A new process may repeat it, which saves a commit.
                    step = self._log.put(entry, wait=wait)
                    step.deadline = self._lab.monotonic() + wait
                self._await_deadline(step)
            self._journal_end(entry)

    def sleep_plainly(self, duration_s: float, sleep: Callable[[float], None]) -> None:
        """It is no step, because a library may sleep differently in each process."""
        if not self._is_between_steps or duration_s <= 0:
            super().sleep_plainly(duration_s, sleep)
            return

        has_later_row = self._stored_row_calls(self._last_position) > self._row_calls
        if self._log.expected or has_later_row:
            # Such a run may be polling a tag, and must not flood its node.
            if self._log.format == FIRST_FORMAT:
                sleep(min(duration_s, _POLLING_SLEEP_S))
            return

        with self._entering("time.sleep()"):
            self._check_stop()
            if self._log.stored_cleanup_start and not self._log.is_in_cleanup:
                return

            self._slept_s += duration_s
            self._warn_of_plain_sleep(self._slept_s)
            if duration_s >= SHORT_SLEEP_S:
                self._log.save()

            # The step after it may switch something off, also after the `cleanup_timeout`.
            if self._log.is_in_cleanup:
                sleep(duration_s)
                return

            end = self._lab.monotonic() + duration_s
            while (left := end - self._lab.monotonic()) > 0:
                self._pause(left)

    def note_clock_read(self, function: str) -> None:
        is_own_call = self._is_between_steps and not self._lab.is_executing()
        if is_own_call and self._log.format != FIRST_FORMAT:
            self.record.warn_once(
                "the run reads the clock outside a step",
                f" (time.{function}), so a restart can change its result; use self.elapsed()",
            )

    def until(
        self, tag: str, condition: Condition, lasting: Duration, timeout: Duration | None
    ) -> Any:
        hold_seconds(lasting, timeout)
        wait = None if timeout is None else seconds(timeout)
        limits = {name: float(limit) for name, limit in condition.limits.items()}

        with self._entering("self.until()"):
            entry = self._reach("until", tag, [tag, limits])
            if entry.state != "running":
                return self._replay(entry)

            with self._executing(entry):
                is_resumed = entry.page is not None
                self._wait_after_outage()
                self._check_stop()
                step = self._journal_start(entry, wait)
                value = self._await_condition(
                    step, tag, condition, lasting, timeout, is_resumed=is_resumed
                )
            self._journal_end(entry, value)
            return value

    def call(self, name: str, function: Callable[[], object]) -> Any:
        with self._entering("self.call()"):
            entry = self._reach("call", name, name)
            if entry.state == "running":
                with self._executing(entry):
                    self._await_turn()
                    self._refuse_crashing_call()
                    self._journal_start(entry)
                    bytes_max = VALUE_BYTES_MAX if self.has_replay_table else RESULT_BYTES_MAX
                    text = encode_result(self._call_function(function), bytes_max)

                data = text.encode()
                is_large = len(data) > RESULT_BYTES_MAX
                self._journal_end(
                    entry, {_STORED: self._store_large(data)} if is_large else json.loads(text)
                )
                self._log.save()
                return decode_result(text)

            result = self._replay(entry)
            if isinstance(result, dict) and result.keys() == {_STORED}:
                return decode_result(self._table.load(result[_STORED]).decode())
            return decode_result(json.dumps(result))

    def _refuse_crashing_call(self) -> None:
        has_crashed = self._has_call_crashed
        self._has_call_crashed = False
        if has_crashed:
            raise Failed(
                f"the process has crashed or hung {CRASHES_MAX} times here; {CRASH_REMEDY}"
            )

    def _call_function(self, function: Callable[[], object]) -> object:
        self._is_calling = True
        try:
            return function()
        finally:
            self._is_calling = False

    def assign_kept(self, name: str, value: Value, store: Callable[[Value], None]) -> None:
        """A replay assigns the journal's value, and only within the run."""
        with self._entering(f"an assignment to {name}"):
            entry = self._reach("keep", name, name)
            if entry.state == "running":
                with self._executing(entry):
                    self._check_stop()
                    encode_result(value)  # Rejects a value that is too large for the journal.
                    store(value)
                self._journal_end(entry, value)

            self._kept[name] = self._replay(entry)

"""Keeps the replay of a `Program` from measuring tags that are never polled.

Such a measurement can change its instrument. For example, it can enable a source's output. A replay
therefore returns the values in the journal. Polled tags are still measured, because their polls do
the same.

The journal has no arrays, and its room for values ends. A reading without its value can still be
passed to a row that is stored already. Any use of the value fails the run. The replay goes on to
its last step, so that it reaches every `finally` block, but adds no row and no command of `run`.
"""

from __future__ import annotations

import dataclasses
import math
from collections import deque
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any

from .._programs._journal import Measurer, Step, retry
from ..tables import Readings
from ..types import Reading
from . import _call_stack
from ._measured_values import OVERFLOW, OVERFLOW_STEPS_MAX, MeasuredValues, stored_values
from ._run_journaling import JournaledRun
from ._tasks import Task


class _ReplayedReadings(Readings):
    def __init__(self, latest: Readings, replaced: dict[str, Reading]) -> None:
        super().__init__(latest._cells, latest._metadata)
        self._replaced = replaced

    def __getitem__(self, tag: str) -> Reading:
        return self._replaced[tag]


class _IncompleteReading(Reading):
    """A reading that reports each use of the fields that the journal lacks. They are only
    placeholders.
    """

    @classmethod
    def of(cls, reading: Reading, missing: set[str], on_use: Callable[[], None]) -> Reading:
        incomplete = object.__new__(cls)
        vars(incomplete).update(vars(reading), _missing=missing, _on_use=on_use)
        return incomplete

    def __getattribute__(self, name: str) -> Any:
        fields = object.__getattribute__(self, "__dict__")
        if name in fields.get("_missing", ()):
            fields["_on_use"]()
        return object.__getattribute__(self, name)


def _encode(reading: Reading) -> list[Any]:
    """Returns the value or the shape of an array, and the time. The quality and the unsettled
    setpoints follow if the reading is doubtful.
    """
    value: Any = None if reading.is_bad else reading.value
    if hasattr(value, "shape"):
        value = {"shape": value.shape}

    time = reading.time.timestamp() if reading.time else None
    if reading.is_good and not reading.unsettled:
        return [value, time]
    return [value, time, reading.quality, *reading.unsettled]


def _decode(latest: Reading, stored: list[Any] | None, on_use: Callable[[], None]) -> Reading:
    if stored is None:
        placeholder = dataclasses.replace(latest, value=math.nan, quality="uncertain:stale")
        return _IncompleteReading.of(placeholder, {"value", "quality", "time"}, on_use)

    value, time, *doubts = stored
    quality, *unsettled = doubts or ["good"]
    reading = dataclasses.replace(
        latest,
        value=value,
        time=None if time is None else datetime.fromtimestamp(time, UTC),
        quality=quality,
        unsettled=tuple(unsettled),
        why="" if quality == "good" else "a replay does not measure it again",
    )
    if not isinstance(value, dict):
        return reading

    import numpy

    placeholder = dataclasses.replace(reading, value=numpy.full(value["shape"], numpy.nan))
    return _IncompleteReading.of(placeholder, {"value"}, on_use)


class ReplayedMeasurements(JournaledRun):
    _unreturned: dict[Step, dict[str, deque[Any]]] | None = None
    """The values of each step that the replay has not returned yet."""
    _overflow_steps = 0
    """How many overflow steps this process has written."""
    _has_used_placeholder = False

    def measure_or_replay(self, tags: str | list[str], measure: Measurer) -> Any:
        if self._has_returned or not self._tasks.is_in_run():
            return measure(tags)

        task = self._tasks.current()
        if step := self._next_replayed_step(task):
            return self._replay_measurement(task, step, tags, measure)

        readings = measure(tags)
        for reading in readings.values() if isinstance(readings, Readings) else [readings]:
            if isinstance(reading, Reading) and reading.is_on_request:
                task.measured.add(self._key_of(reading.tag), _encode(reading))
        return readings

    def _key_of(self, tag: str) -> str:
        """The place keeps the values of a polling loop, which a replay may leave early, from the
        code after that loop.
        """
        return f"{tag} {_call_stack.place(self._outermost, '')}"

    def _next_replayed_step(self, task: Task) -> Step | None:
        """Returns a step that followed the caller's measurement in an earlier process."""
        if not self._tasks.is_started_by_run(task):
            return None

        # A thread without a step is new, unless `run` itself is still being replayed.
        step = (self._tasks.main if task.key is None else task).replay.expected()
        if step is None and task.commands_to_replay:
            step = task.last_command

        is_cleanup = task.is_stop_raised or task.is_cleanup
        if step and is_cleanup and not self._is_replayed_cleanup(step):
            return None
        return step

    def _is_replayed_cleanup(self, step: Step) -> bool:
        """Whether an earlier process has begun this cleanup. A new one needs current values."""
        if self._has_diverged:
            return False

        is_after_stop = any(each.state == "stopped" for each in self.journal.steps[: step.number])
        return is_after_stop or "cleanup" in step.replay

    def _replay_measurement(
        self, task: Task, step: Step, tags: str | list[str], measure: Measurer
    ) -> Any:
        latest = retry(partial(self._lab.read_all, tags))
        polled = [tag for tag, reading in latest.items() if not reading.is_on_request]
        if len(polled) == len(latest):
            return measure(tags)

        readings = dict(measure(polled)) if polled else {}
        for tag in latest.keys() - polled:
            stored = self._next_value(step, tag)
            readings[tag] = _decode(latest[tag], stored, partial(self._fail_for_lack_of, tag))

            # The task's next step needs these values too.
            if step.kind == "command" and stored:
                task.measured.add(self._key_of(tag), stored)
            elif step.kind == "command":
                task.measured.is_cut = True

        if isinstance(tags, str) and tags in readings:
            return readings[tags]
        return _ReplayedReadings(latest, readings)

    def _next_value(self, step: Step, tag: str) -> list[Any] | None:
        unreturned = self._unreturned = self._unreturned or {}
        if step not in unreturned:
            stored = stored_values(step, self.journal.steps)
            unreturned[step] = {key: deque(values) for key, values in stored.items()}

        key = self._key_of(tag)
        if self.journal.code != self._code:
            # Other code has other places, so the tag must have been measured at only one.
            keys = [each for each in unreturned[step] if each.partition(" ")[0] == tag]
            key = keys[0] if len(keys) == 1 else ""

        values = unreturned[step].get(key)
        return values.popleft() if values else None

    def _fail_for_lack_of(self, tag: str) -> None:
        if self._has_returned or not self._tasks.is_in_run():
            return  # A getter gets NaN, which makes its tag bad.

        self._has_used_placeholder = True
        self.fail(
            f"the run cannot be resumed: it uses a measurement of {tag} that its journal does not "
            "have; measure and compute inside step(), or pass the reading itself to record()"
        )

    def _store_measured(self, task: Task, step: Step) -> None:
        task.measured.store(step, self._write_overflow)

    def _write_overflow(self, steps: list[Step]) -> list[int]:
        earlier = sum(step.kind == OVERFLOW for step in self.journal.steps)
        if earlier + self._overflow_steps + len(steps) > OVERFLOW_STEPS_MAX:
            return []

        self._overflow_steps += len(steps)
        for step in steps:
            self.journal.write(step)
        return [step.number for step in steps] if self.journal.is_complete else []

    def _write(self, step: Step) -> None:
        task = self._tasks.current()
        if step.kind == "keep" and self._has_used_placeholder:
            self._check_stop()

        if step.state == "running" and "optional" not in step.replay:
            if step.kind == "sleep" and step.repeats:
                # It replaces the loop's earlier sleeps in the journal, so it needs their values.
                task.measured = task.last_measured.followed_by(task.measured)
            self._store_measured(task, step)
            task.last_measured = task.measured
            task.measured = MeasuredValues()
        elif step.kind == "step":
            task.measured = MeasuredValues()
        super()._write(step)

"""The steps of a run that are not commands: functions, waits, and assignments to kept tags."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any

from .._formats._time import Duration, seconds
from .._plans._until import Condition, hold_seconds
from .._programs._journal import Step
from .._programs._results import decode_result, encode_result
from ..types import Value
from ._run_journaling import JournaledRun, _label


class RunSteps(JournaledRun):
    def step(self, name: str, function: Callable[[], object]) -> Any:
        step = self._named("step", name)
        if step.is_finished:
            self._raise_if_failed(step)
        else:
            task = self._tasks.current()
            with self._executing(step):
                task.depth += 1
                try:
                    step.result = encode_result(function())
                finally:
                    task.depth -= 1
                self._leave_journal(task)
        return decode_result(step.result)

    def until(
        self, tag: str, condition: Condition, lasting: Duration, timeout: Duration | None
    ) -> Any:
        self.activity = self._tasks.current().activity = f"waiting for {tag}"
        hold_seconds(lasting, timeout)
        step = self._wait("until", tag, None if timeout is None else seconds(timeout))
        limits = ", ".join(f"{name}={float(limit)!r}" for name, limit in condition.limits.items())
        if (
            (recorded := step.replay.setdefault("limits", limits)) != limits
            and not step.is_finished
            and self.journal.code == self._code
        ):
            self._diverge(f"{_label(step)} has {limits}", recorded)

        if step.is_finished:
            self._raise_if_failed(step)
            return json.loads(step.result)

        is_resumed = step.number >= 0
        with self._executing(step):
            value = self._await_condition(
                step, tag, condition, lasting, timeout, is_resumed=is_resumed
            )
            step.result = encode_result(value)
            return value

    def sleep(self, duration: Duration) -> None:
        wait = seconds(duration)
        step = self._wait("sleep", duration if isinstance(duration, str) else f"{wait:g}s", wait)
        if not step.is_finished:
            self._sleep(step)

    def read_kept(self, name: str, current: Value) -> Value:
        """Returns a kept tag's value for the calling thread. Getters and actions see the current
        value.
        """
        if self._tasks.legacy and threading.get_ident() == self._tasks.main.thread:
            self._tasks.legacy.read_kept(name)
        return self._kept.get(name, current) if self._tasks.is_in_run() else current

    def assign_kept(self, name: str, value: Value, store: Callable[[Value], None]) -> None:
        """Journals an assignment to a kept tag, and calls `store`. A replay assigns the journal's
        value, and only within the run.
        """
        task = self._tasks.main
        legacy = self._tasks.legacy
        if legacy and legacy.assign_kept(name, json.dumps(value)):
            vars(self._program)[name] = value
            return

        if not legacy and (stored := task.replay.assignment(name)):
            # An assignment is journaled before it is made, so the last one may not have taken
            # effect.
            if stored is task.replay.steps[-1]:
                store(self._kept[name])
            return
        if legacy or self._failure or not task.replay.expected():
            if not legacy:
                self._leave_journal(task)
            encode_result(value)  # Rejects a value that is too large for the journal.
            self._write(Step("keep", name, "done", json.dumps(value)))
            store(value)
        if not legacy:
            self._kept[name] = value

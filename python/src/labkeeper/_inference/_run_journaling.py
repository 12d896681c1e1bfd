"""Matches the steps of a run with its journal, and records their start and their end."""

from __future__ import annotations

import contextlib
import json
import sys
import time
from collections.abc import Iterator

from .._programs._base_run import STEP_ATTRIBUTE
from .._programs._journal import NAME_BYTES_MAX, POLL_EVERY_S, Step, shorten, truncate
from .._programs._results import (
    decode_error,
    decode_outcome,
    encode_error,
    encode_outcome,
    encode_result,
)
from .._programs._run_state import DIVERGED, Failed, _CleanupTimeout, _describe, _Stopped
from .._programs._run_waits import FIRST_READING_S, SHORT_SLEEP_S
from ..errors import LabError
from . import _call_stack
from ._replay import NAMED, WAITS
from ._task_state import TaskState
from ._tasks import Task

# How long a new step waits for the other threads to replay their steps. A full journal is replayed
# in a few seconds.
_CATCH_UP_S = 60.0


def _label(step: Step) -> str:
    return str(json.loads(step.result)) if step.kind == "command" else f"{step.kind} {step.name!r}"


class JournaledRun(TaskState):
    def _diverge(self, found: str, expected: Step | str) -> None:
        """Fails the run, because the replay differs from the journal. Returns only in cleanup code,
        which must go on.
        """
        self._check_stop()
        if not self._failure:
            last = self._tasks.current().replay.last
            after = (
                f"; an earlier process had begun to clean up after {last.replay['after']}"
                if last and "after" in last.replay
                else ""
            )
            remedy = (
                "its cleanup may be incomplete, so check its devices; put readings into step(), "
                "and commands into once()"
            )
            self._has_diverged = True
            self.fail(
                f"{DIVERGED}: {found} instead of "
                f"{expected if isinstance(expected, str) else _label(expected)}{after}; {remedy}"
            )
        self._check_stop()

    def _named(self, kind: str, name: str) -> Step:
        """Returns the journal's step with this name, or a new step."""
        if name in self._names:
            raise Failed(
                f"two steps are named {name!r}; in a loop, include the iteration in the name"
            )

        new = Step(kind, shorten(name))
        task = self._tasks.at_named(new.name)
        step = self._tasks.by_name.get(new.name, new)
        self.activity = task.activity = name
        if step.kind != kind:
            raise Failed(
                f"the run has executed {name!r} with {step.kind}(), and cannot resume it with "
                f"{kind}()"
            )

        if self._tasks.is_in_run() and not task.replay.allows(step):
            self._diverge(_label(step), task.replay.expected() or "the end of its thread's steps")
        if step is new:
            self._check_commands_replayed(task, _label(step))
            self._leave_journal(task)
        else:
            task.replay.pass_named(step)

        self._names.add(name)
        task.has_repeated_a_command = False
        task.polls_until = None
        task.command_count = 0
        return step

    def _wait(self, kind: str, name: str, wait: float | None) -> Step:
        """Returns the journal's step for this wait, or a new step. Consecutive sleeps at one place
        share a step.
        """
        step = Step(kind, truncate(name, NAME_BYTES_MAX), wait=wait)
        place = _call_stack.place(self._outermost, name if kind == "until" else "")
        is_polling = kind == "sleep" and _call_stack.is_polling(self._outermost)
        task = self._tasks.at_wait(f"{place} {name}", is_polling=is_polling)
        task.command_count = 0
        if task is self._tasks.main or (self._tasks.is_in_run() and not self._tasks.legacy):
            if not task.has_repeated_a_command and (match := task.replay.wait(place)):
                stored, is_last_repetition = match
                return stored if is_last_repetition else Step(kind, name, "done")

            expected = task.replay.expected() if task.replay.compares_waits else None
            if (expected or task.commands_to_replay) and is_polling and self._poll_again(task):
                return Step(kind, name, "done")

            if task.replay.compares_waits:
                if expected:
                    self._diverge(_label(step), expected)
                self._leave_journal(task)
            self._check_commands_replayed(task, _label(step))
            step.replay["at"] = place
            if is_polling or task.has_repeated_a_command:
                step.replay["optional"] = "repeated" if task.has_repeated_a_command else "polling"
            last = task.last
            if kind == "sleep" and last and last.state == "done" and last.replay.get("at") == place:
                step.number = last.number
                step.repeats = last.repeats + 1
                task.last = step

        step.deadline = None if wait is None else self._lab.monotonic() + wait
        return step

    def _check_commands_replayed(self, task: Task, found: str) -> None:
        if task.commands_to_replay and task.last_command:
            self._diverge(found, task.last_command)

    def _poll_again(self, task: Task) -> bool:
        """Pauses in a polling loop that an earlier process has left, until the readings must be
        good again after a takeover.
        """
        task.polls_until = task.polls_until or self._lab.monotonic() + FIRST_READING_S
        self._pause(POLL_EVERY_S)
        return self._lab.monotonic() < task.polls_until

    def _leave_journal(self, task: Task) -> None:
        """Ends the replay of a task. If it has left a polling loop early, it still waits for the
        rest of the interrupted sleep.
        """
        if task.is_stop_raised or (self._tasks.legacy and task is not self._tasks.main):
            return

        if self._cleanup_deadline is not None and not task.replay.has_caught_up:
            self._check_stop()
        last = task.replay.pass_optional()
        if (
            last
            and last.state == "running"
            and last.replay.get("optional") == "polling"
            and sys.exception() is None
        ):
            self._sleep(last)

    def _sleep(self, step: Step) -> None:
        with self._executing(step):
            self._await_deadline(step)

    def _await_replay(self, found: str) -> None:
        """Delays a write until all tasks have replayed their steps, because any of them may still
        differ from the journal.
        """
        deadline = time.monotonic() + _CATCH_UP_S
        while self._cleanup_deadline is None and (expected := self._tasks.expected()):
            if not self._tasks.has_threads() or time.monotonic() >= deadline:
                self._diverge(found, expected)
                return
            time.sleep(POLL_EVERY_S)
            self._check_stop()

    @contextlib.contextmanager
    def _executing(self, step: Step, *, was_sent: bool = False) -> Iterator[None]:
        """Journals the start and the end of a step. A command that was already sent is followed to
        its end, even during a stop.
        """
        # An unfinished step that contains later steps is entered in any case, because the run's
        # cleanup may be inside it.
        was_interrupted = step.kind == "step" and step.state == "running" and step.number >= 0
        task = self._tasks.current()
        is_enclosing = was_interrupted and (
            not task.replay.has_caught_up or self._tasks.may_have_started_threads(step)
        )
        is_entered = False
        self._wait_after_outage()
        if not is_enclosing:
            self._check_interrupted_failure(step)

        try:
            if not was_sent and not is_enclosing:
                if step.kind in NAMED and self._tasks.is_in_run():
                    self._await_replay(_label(step))
                    self._await_earlier_commands()
                self._check_stop()
            if step.number < 0 or step is task.last:
                self._write(step)
            if self._wait_after_outage() and not was_sent and not is_enclosing:
                self._check_stop()

            is_entered = True
            yield
        except (_Stopped, _CleanupTimeout) as stop:
            task.error = str(stop)
            if was_interrupted and not is_entered:
                # An earlier process died inside the function, so its `finally` blocks may not have
                # run. Calling it again would repeat its work after the stop. The mark is journaled,
                # so that the run also fails after a further takeover.
                step.replay["abandoned"] = True
            self._finish(step, "stopped")
            raise
        except Exception as error:
            vars(error).setdefault(STEP_ATTRIBUTE, truncate(task.activity, NAME_BYTES_MAX))
            task.error = f"{task.activity}: {_describe(error)}"
            description = encode_result(truncate(_describe(error), 2_000))
            encoded_error = encode_error(error)
            step.result = description
            step.replay["error"] = encoded_error

            if (
                isinstance(error, LabError)
                and error.command is not None
                and error.command.error is error
            ):
                step.replay["outcome"] = encode_outcome(error.command)

            self._finish(step, "failed")
            raise
        self._finish(step, "done")

    def _finish(self, step: Step, state: str) -> None:
        task = self._tasks.current()
        step.state = state
        if step.kind == "step" and step.number >= 0:
            step.replay["next"] = max(
                self.journal.count() if task.replay.has_caught_up else 0, step.number + 1
            )
        if step.kind in NAMED:
            task.has_repeated_a_command = False
        self._write(step)

    def _write(self, step: Step) -> None:
        if step.kind in WAITS and "at" not in step.replay:
            return  # The wait is in a getter or an action, or in a thread of a run of version 0.3.

        task = self._tasks.current()
        # A sleep after the end of a `step` must not share a step with one inside it.
        if step.number < 0 or step.kind == "step":
            task.last = step
        if not self._tasks.legacy:
            step.replay.setdefault("task", task.key)
        step.replay["open"] = self._commands.record()
        is_frequent = (
            step.wait or 0
        ) < SHORT_SLEEP_S and self._lab.monotonic() - self.journal.written_at < SHORT_SLEEP_S

        # The end of a sleep also follows from its deadline.
        is_implied = step.state == "done" and step.repeats > 0
        self.journal.write(
            step,
            defer=step.kind == "sleep" and step.state != "stopped" and (is_frequent or is_implied),
        )

    def _raise_if_failed(self, step: Step) -> None:
        if step.state == "failed":
            outcome = (
                decode_outcome(step.replay["outcome"], self._lab.session.via)
                if "outcome" in step.replay
                else None
            )
            error = (
                decode_error(step.replay["error"])
                if outcome is None or outcome.error is None
                else outcome.error
            )
            self._tasks.current().error = f"{step.name}: {_describe(error)}"
            error.add_note(
                "The step failed in an earlier process of this run, and the exception was restored "
                "from the run journal."
            )
            raise error

    def _check_interrupted_failure(self, step: Step) -> None:
        """Marks a step that cleans up after an exception. If a replay does not repeat that
        exception, the run must still not go on.
        """
        error = sys.exception()
        replay = self._tasks.current().replay
        last = replay.last
        if isinstance(error, Exception) and self._is_in_cleanup():
            step.replay["after"] = truncate(_describe(error), NAME_BYTES_MAX)
        elif (
            last
            and "after" in last.replay
            and not replay.has_caught_up
            and not self._is_failure_repeated
            and not self._failure
        ):
            self._is_failure_repeated = True
            raise Failed(f"an earlier process had begun to clean up after {last.replay['after']}")

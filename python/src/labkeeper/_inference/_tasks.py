"""Divides the steps of a run into tasks, each of which is replayed in its own order.

A task is the call of `run`, or one call of a function in another thread. Threads cannot identify
it, because a pool gives a function to any of its threads. Its key in the journal is therefore the
name of its first step. If that is a wait, the key is derived from the wait, the function's
arguments, and the number of earlier tasks that are equal in both.
"""

from __future__ import annotations

import math
import threading
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from types import CodeType, FrameType

from .._programs._journal import Step
from .._rpc._wire import Message
from ..types import Value
from . import _call_stack
from ._measured_values import MeasuredValues
from ._replay import NAMED, WAITS, LegacyReplay, Replay
from ._step_calls import DryRun

MAIN = ""
# The steps of getters, actions and `@on` methods. A replay does not call these methods again.
_DRIVER = "driver"


@dataclass(eq=False)
class Task:
    replay: Replay
    key: str | None = None
    """None until its first step."""
    is_key_final: bool = False
    """False while the task has only polled. A replay may skip a polling loop."""
    frame: FrameType | None = None
    thread: int = field(default_factory=threading.get_ident)
    activity: str = ""
    last: Step | None = None
    """The last step that this process has added."""
    depth: int = 0
    """The number of `step` functions that the task is in."""
    is_sending: bool = False
    """Whether it is in a `once`, or stores a kept tag."""
    has_repeated_a_command: bool = False
    """Whether it has sent a repeatable command since its last named step. Its waits then belong to
    the new command.
    """
    command: str = ""
    """The id of the command that it is sending without `once`."""
    request: str = ""
    """The id that the client has given that command. A replay replaces it with the journal's."""
    last_command: Step | None = None
    """The step that stores its last command outside `once` and `step`."""
    command_count: int = 0
    """The number of such commands since it reached its last step."""
    commands_to_replay: int = 0
    """The number of such commands that follow the journal's last step, and that the replay has not
    reached.
    """
    sent: dict[str, tuple[str, Message]] = field(default_factory=dict)
    """The methods and requests of its current `once`, by id."""
    dry_run: DryRun | None = None
    is_cleanup: bool = False
    is_stop_raised: bool = False
    interruptible_from: float = math.inf
    awaited: tuple[str, float] = ("", 0.0)
    """The command for which it last waited outside `once`, and since when."""
    polls_until: float | None = None
    error: str = ""
    """The error of its last failed step."""
    measured: MeasuredValues = field(default_factory=MeasuredValues)
    """Its values of unpolled tags since its last step. See `_replayed_measurements`."""
    last_measured: MeasuredValues = field(default_factory=MeasuredValues)
    """The values that its last step has stored."""


class Tasks:
    def __init__(
        self,
        steps: list[Step],
        kept: dict[str, Value],
        kept_value: Callable[[str], object],
        *,
        driver: threading.Thread,
        outermost: CodeType,
        is_same_code: bool,
    ) -> None:
        """Must be called in the thread that calls `run`. `driver` is the thread of the program's
        other methods.
        """
        self._driver = driver
        self._outermost = outermost
        self._local = threading.local()
        self._lock = threading.Lock()
        self._occurrences: Counter[str] = Counter()
        self._earlier_threads = set(threading.enumerate())
        self._started: list[Task] = []
        self.unhandled_error = ""
        """The error of a step, if an exception has then ended its task. A thread pool does not
        report that.
        """
        self.by_name = {step.name: step for step in steps if step.kind in NAMED}
        by_task: dict[str | None, list[Step]] = defaultdict(list)
        for step in steps:
            if step.kind in (*NAMED, *WAITS, "keep"):
                earlier = by_task[step.replay.get("task")]
                if (
                    earlier
                    and earlier[-1].kind in WAITS
                    and earlier[-1].state == "running"
                    and step.kind in WAITS
                ):
                    earlier.pop()  # A later process has started this wait again.
                earlier.append(step)

        self.legacy = LegacyReplay(steps, kept_value) if None in by_task else None
        by_task.pop(_DRIVER, None)
        self._replays = {
            key: Replay(own, kept, compares_waits=is_same_code) for key, own in by_task.items()
        }
        self.main = Task(
            self.legacy or self._replays.get(MAIN) or _empty(), MAIN, is_key_final=True
        )
        self._last_commands = {
            step.replay["task"]: step for step in steps if step.kind == "command"
        }
        self._load_last_command(self.main)
        self._driver_task = Task(_empty(), _DRIVER, is_key_final=True)
        self._awaited = [self.main.replay, *([] if self.legacy else self._threads_to_replay())]

    def _threads_to_replay(self) -> list[Replay]:
        """Leaves out the tasks that began and ended during a finished `step`. Its function may have
        started them.
        """
        covered = {
            number
            for step in self.by_name.values()
            for number in range(step.number + 1, step.replay.get("next", 0))
        }
        threads = [replay for key, replay in self._replays.items() if key != MAIN]
        return [
            each
            for each in threads
            if not all(step.number in covered and step.state != "running" for step in each.steps)
        ]

    def _load_last_command(self, task: Task) -> None:
        step = task.last_command = self._last_commands.get(task.key)
        # Steps are overwritten, so only the versions of their open commands show the order of the
        # writes.
        versions = (each.replay["open"][0] for each in task.replay.steps if each.kind != "keep")
        task.commands_to_replay = (
            step.replay["count"]
            if step and step.replay["open"][0] > max(versions, default=0)
            else 0
        )

    def dry_run(self) -> DryRun | None:
        task = (
            self.main
            if threading.get_ident() == self.main.thread
            else getattr(self._local, "task", None)
        )
        return task.dry_run if task else None

    def is_in_run(self) -> bool:
        return (
            threading.get_ident() == self.main.thread
            or threading.current_thread() is not self._driver
        )

    def has_threads(self) -> bool:
        return (
            threading.get_ident() != self.main.thread
            or bool(self._started)
            or not self._earlier_threads.issuperset(threading.enumerate())
        )

    def is_started_by_run(self, task: Task) -> bool:
        """A thread from before the run, such as one that `open` has started, belongs to the run
        only if it has steps.
        """
        return task.key is not None or threading.current_thread() not in self._earlier_threads

    def has_thread_had_steps(self) -> bool:
        return hasattr(self._local, "task") and self._local.task.key is not None

    def may_have_started_threads(self, step: Step) -> bool:
        """Whether a task that is yet to be replayed began after this step."""
        with self._lock:
            threads = self._awaited[1:]
        return any(
            each.steps[0].number > step.number and not each.has_caught_up for each in threads
        )

    def current(self) -> Task:
        if threading.get_ident() == self.main.thread:
            return self.main
        if not self.is_in_run():
            return self._driver_task

        frame = _call_stack.task_frame()
        task: Task | None = getattr(self._local, "task", None)
        if task is None or task.frame is not frame:
            is_cleanup = _call_stack.starts_cleanup_threads(self.main.thread, self._outermost)
            task = self._local.task = Task(
                self.legacy or _empty(), frame=frame, is_cleanup=is_cleanup
            )
        return task

    def at_named(self, name: str) -> Task:
        """Returns the current task, which has reached a named step."""
        task = self.current()
        if not task.is_key_final:
            stored = self.by_name.get(name)
            self._bind(
                task,
                (stored and stored.replay.get("task")) or _call_stack.digest(name),
                is_final=True,
            )
        return task

    def at_wait(self, description: str, *, is_polling: bool) -> Task:
        """Returns the current task, which has reached a wait."""
        task = self.current()
        if task.key is None or not (task.is_key_final or is_polling):
            start = _call_stack.digest(description, _call_stack.plain_arguments(task.frame))
            with self._lock:
                self._occurrences[start] += 1
                key = f"{start} {self._occurrences[start]}"
            self._bind(task, key, is_final=not is_polling)
        return task

    def _bind(self, task: Task, key: str, *, is_final: bool) -> None:
        if task.key is None:
            self.running()
            with self._lock:
                self._started.append(task)

        replay = self.legacy or self._replays.get(key) or _empty()
        task.key = key
        task.is_key_final = is_final
        task.replay = replay
        self._load_last_command(task)

    def running(self) -> list[Task]:
        """Returns the tasks of other threads that have steps and have not ended. Forgets the
        others.
        """
        with self._lock:
            for task in [
                task
                for task in self._started
                if not _call_stack.is_executing(task.thread, task.frame)
            ]:
                self._started.remove(task)
                if task.frame and not _call_stack.has_returned(task.frame):
                    self.unhandled_error = self.unhandled_error or task.error
            return list(self._started)

    def expected(self) -> Step | None:
        """Returns a step of the journal that its task has yet to replay."""
        with self._lock:
            while self._awaited:
                if step := self._awaited[-1].expected():
                    return step
                self._awaited.pop()
            return None


def _empty() -> Replay:
    return Replay([], {}, compares_waits=False)

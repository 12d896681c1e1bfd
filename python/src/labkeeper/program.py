"""Drivers without an instrument. They run on their segment's owner, under its lease, and are
restarted and taken over like any device.
"""

from __future__ import annotations

import contextlib
import inspect
import math
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from functools import partial
from typing import TYPE_CHECKING, Any, ParamSpec, Protocol, TypeVar, cast, overload

from ._client._sync import Lab, execute_plan
from ._dev.saved_code import beginning_run
from ._dev.used_devices import UsedDevices
from ._formats._time import Duration
from ._inference._run import Run
from ._plans._until import Condition
from ._procedures._defaults import copy_defaults
from ._procedures._procedure_run import ProcedureRun
from ._programs._base_run import BaseRun
from ._programs._journal import (
    POLL_EVERY_S,
    STALE_WRITER,
    Measurer,
    ProgramLab,
    read_last_run,
    retry,
    truncate,
)
from ._programs._run_state import Failed
from ._programs._timers import Timer, TimerThread, add_store_action, timer
from ._records._row_marks import OnBadReading
from ._released_names import without_older_names
from ._rpc._core import Call
from ._rpc._session import Sender
from ._rpc._wire import Message, enum_name, from_value
from .driver._declarations._class import Driver, Kept, Tag, Value, may_be_hidden, members, tag
from .driver._execution._actor_errors import ActorErrors
from .driver._execution._blocking import redirect_sleep
from .driver._execution._clock_reads import report_clock_reads
from .driver._execution._events import Events
from .driver._execution._port import ConfigError
from .driver._execution._transactions import Transactions
from .errors import LabError, Rejected, Superseded, Unreachable
from .types import Outcome, Reading, Wait

if TYPE_CHECKING:
    from typing_extensions import deprecated

__all__ = [
    "Actor",
    "Computed",
    "Failed",
    "Kept",
    "Procedure",
    "Program",
    "Timer",
    "own_tag",
    "timer",
]

P = ParamSpec("P")
T = TypeVar("T")
# The types of results that the run journal returns unchanged.
Same = TypeVar("Same", bound=float | str | Reading | None)

# Limits the write rate of a `Kept` tag, because each change adds four entries to every node's log.
KEEP_EVERY_S = 1.0
# The length that a text tag can hold.
_TEXT_BYTES_MAX = 250
_CONTROL_TAGS = ("progress", "running")
# The states of a command that has not changed its tag.
_UNDELIVERED = ("expired", "cancelled", "failed")
_REVISION_CONFLICT = "LAB3007"
_ABSENT = object()
_JOURNAL_FULL_GUIDANCE = (
    "After a takeover, the run would repeat waits and measurements, or fail. Stop it at a safe "
    "point, and start a new run."
)


class Actor(Driver):
    """A driver without an instrument. It has replicated state, actions, timers and computed tags.

    A getter that calls `float(self.lab.get(...))` on a bad input produces a bad sample. An action
    can assign to `Kept` tags, and its assignments are committed with its result. Timers and `@on`
    methods can assign too. An exception fails only its own call, and the actor continues.
    """

    lab: Lab
    """The client for use in getters. Its timeout is the device's timeout."""
    # The local node is up whenever the program runs. If it is unreachable, the site may have new
    # keys. `Unreachable` therefore ends the process, and the next process gets the new keys.
    expected = tuple(kind for kind in LabError.__subclasses__() if kind is not Unreachable)
    _hello: Any
    _labkeeper_events: Events
    _transactions: Transactions | None = None
    _timers: TimerThread | None = None
    _actor_errors: ActorErrors | None = None

    def open(self) -> None:
        """Connects to the node, and restores the kept tags from their setpoints. A subclass's
        `open` must call this.

        Examples:
            >>> class Heat(Actor):
            ...     def open(self) -> None:
            ...         super().open()
            ...         self.chiller = self.lab["cryo/chiller-1"]
        """
        self.lab = lab = self._connect(timeout=self._hello.timeout_ms / 1000)
        selectors = [self._tag_path("*")]
        try:
            found = execute_plan(
                lab, lambda session: session.read_local("TagService/GetTags", selectors=selectors)
            )
        except Rejected as error:
            raise ConfigError(
                f"{error.code} {error.message}; below feature level 6, a program authenticates "
                "with [drivers] token_file in node.toml"
            ) from None

        own_tags = {reading.tag: reading for reading in found.tags}
        for name, member in members(type(self)).items():
            if not isinstance(member, Kept):
                continue
            if self._tag_path(name) not in own_tags:
                raise ConfigError(
                    f"the kept tag {name} is not configured; add it with `labkeeper driver tags`"
                )

            reading = own_tags[self._tag_path(name)]
            if _is_undelivered(reading) and not (
                isinstance(self, _Runnable) and name in _CONTROL_TAGS
            ):
                continue
            if (value := _stored_value(member, reading)) is not None:
                vars(self)[name] = member.plain(value)

        if self._transactions and not isinstance(self, _Runnable):
            lab.session.sender = partial(self._sender, self._transactions)
            lab.on_request = self._note_request
            if not self._timers:
                self._timers = TimerThread(
                    self, self._hello.device, self._transactions, self._labkeeper_events
                )
                self._timers.start()

    def __init_subclass__(cls) -> None:
        # A program's run has its own view of the kept tags, so its other methods cannot assign.
        if not hasattr(cls, "cleanup_timeout"):
            add_store_action(cls)
        super().__init_subclass__()

    def _note_request(self, request: Call) -> None:
        # The expiry of a timer is not a part of the action that is running.
        is_expiry = self._timers is not None and self._timers.is_current()
        if self._actor_errors and not is_expiry:
            self._actor_errors.note_request(request)

    def _sender(self, transactions: Transactions) -> Sender:
        return Sender(
            self._hello.device,
            threading.current_thread() is threading.main_thread(),
            transactions.time_left(),
        )

    def _tag_path(self, name: str) -> str:
        return f"{self._hello.device}/{name}"

    def _connect(self, **more: Any) -> ProgramLab:
        hello = self._hello
        with tempfile.NamedTemporaryFile("w") as ca:
            print(hello.authority, file=ca, flush=True)
            actor = f"program {hello.device}"[:100]
            lab = ProgramLab(
                hello.endpoint,
                actor=actor,
                token=hello.token,
                ca=hello.authority and ca.name,
                **more,
            )

        lab.session.setpoints.own_device = hello.device
        return lab

    def _on_kept_read(self, name: str, current: Value) -> Value:
        return self._transactions.read(name, current) if self._transactions else current

    def _store_kept(self, name: str, value: Value) -> None:
        if not (self._transactions and self._transactions.assign(name, value)):
            places = (
                "a program's run(), or from feature level 4 in an actor's timer, @on method, or "
                "action that is not a stop or a safe value"
            )
            raise RuntimeError(
                f"{name} is stored by the site, and can be assigned only in {places}"
            )


def __dir__() -> list[str]:
    return without_older_names(globals(), "Computed", "Program")


class Computed(Actor):
    """The name of `Actor` in versions 0.1 to 0.4. It works in the same way."""


def _is_undelivered(reading: Message) -> bool:
    """Whether a `TagReading` has a setpoint that never took effect, and that no safe value has
    replaced.
    """
    was_made_safe = enum_name("ReconcileOutcome", reading.drift.outcome) == "driven_safe"
    return enum_name("CommandState", reading.setpoint.state) in _UNDELIVERED and not was_made_safe


def _stored_value(member: Kept[Any], reading: Message) -> Any:
    """Returns the setpoint of a `TagReading`, or the safe value that has replaced it. A restart
    must not undo the trip of an interlock.
    """
    setpoint = from_value(reading.setpoint.value)
    if enum_name("ReconcileOutcome", reading.drift.outcome) != "driven_safe":
        return setpoint
    # After a takeover, `actual` is the value from before the safe write.
    actual = from_value(reading.drift.actual)
    return member.keys.get("safe", setpoint) if actual in (None, setpoint) else actual


def own_tag(actor: Actor, name: str) -> str:
    """Returns the path of one of an actor's own tags, for a message to itself. One class can serve
    several devices.

    Args:
        actor: The actor, usually `self`.
        name: The name of the tag in the class.

    Examples:
        >>> from labkeeper.driver import action
        >>> class Countdown(Actor):
        ...     @action
        ...     def count(self, left: int) -> None:
        ...         if left:
        ...             self.lab.call(own_tag(self, "count"), left - 1, wait="committed")
    """
    return actor._tag_path(name)


class _StepMethod(Protocol):
    """A step returns its result as it is read back from JSON. A tuple or an array becomes a list,
    and the readings of several tags become a dict.
    """

    @overload
    def __call__(self) -> str: ...
    @overload
    def __call__(
        self, name: str, function: Callable[P, Same], /, *arguments: P.args, **keywords: P.kwargs
    ) -> Same: ...
    @overload
    def __call__(
        self,
        name: str,
        function: Callable[P, tuple[Any, ...]],
        /,
        *arguments: P.args,
        **keywords: P.kwargs,
    ) -> list[Any]: ...
    @overload
    def __call__(
        self, name: str, function: Callable[P, object], /, *arguments: P.args, **keywords: P.kwargs
    ) -> Any: ...


class _StepTag(Tag[str]):
    """Calls a function once per run, and stores its JSON result. A replay returns the stored
    result.

    Without arguments, it is the getter of the tag `step`, which describes the current step.

    Args:
        *arguments: The function's arguments. They follow the step's name, which is unique in the
            run, and the function.
        **keywords: The function's keyword arguments.

    Examples:
        >>> class Adjust(Program):
        ...     def run(self, lab):
        ...         volts = self.step(
        ...             "measure", lambda: float(lab.measure("furnace/psu-1/voltage"))
        ...         )
        ...         self.once("double", lab.set, "furnace/psu-1/voltage_setpoint", 2 * volts)
        >>> run_program(Adjust, tags={"furnace/psu-1/voltage": 3.0}).writes[0].value
        6.0
    """

    def __get__(self, program: Any, owner: type) -> _StepMethod:
        getter = super().__get__(program, owner)

        def step(*arguments: Any, **keywords: Any) -> Any:
            if not arguments and not keywords:
                return getter()
            if len(arguments) < 2 or not callable(arguments[1]):
                raise TypeError(
                    'step() takes a name and a function, such as self.step("R", lambda: '
                    "float(lab.measure(tag)))"
                )
            return program._current_run().step(
                str(arguments[0]), partial(arguments[1], *arguments[2:], **keywords)
            )

        step.__doc__ = _StepTag.__doc__
        return cast(_StepMethod, step)


class _Runnable(Computed):
    """The tags, the checkpoint and the worker thread that both forms of program have."""

    running = Kept(False, description="True starts a run, false stops it")
    progress = Kept("", description="The program's checkpoint of its last run")
    cleanup_timeout: Duration = "1min"
    """How long a run may still wait after a stop. The default is enough to switch off and verify a
    few devices.
    """
    resume_after_code_change: bool = False
    """Whether this code may continue a run that other code has started. Otherwise such a run is
    cleaned up, and fails.
    """
    pause_when_forced: bool = True
    """Whether a run pauses at its next measurement or row if an output that it has set was forced
    to its safe value or has left its setpoint, and waits while such an output does not respond.
    Turn it off for a run that measures a trip or a quench.
    """
    on_bad_reading: OnBadReading = "raise"
    """What `record` does with a bad reading. With "raise", it raises `BadQuality`. With "empty", it
    leaves the cell empty, and stores the quality in `NAME.quality`.
    """
    _active_run: BaseRun | None = None
    _checkpoint_error = ""
    _may_have_open_journal = True
    _worker: threading.Thread | None = None

    @tag
    def state(self) -> str:
        """State of the last run: idle, running (also while paused), done, stopped or failed"""
        return self._read_checkpoint()[0] or "idle"

    @tag
    def run_record(self) -> int:
        """Id of the current run, or 0"""
        run = self._active_run
        return run.record.id if run else 0

    def _describe_step(self) -> str:
        """The current step, or the reason for the failure"""
        run = self._active_run
        activity = (
            f"{'(the run journal is full) ' if run.journal.is_full else ''}{run.activity}"
            if run
            else ""
        )
        if run and run.forced_output:
            activity = f"(paused, because {run.forced_output} left its value) {activity}".strip()
        elif run and run.journal.is_suspended:
            activity = f"(waiting after an outage) {activity}".strip()
        elif run and run.awaited_output:
            activity = f"(waiting for {run.awaited_output}) {activity}".strip()
        elif run and run.unconfirmed_output and self.running:
            activity = f"(waiting for {run.unconfirmed_output} to respond) {activity}".strip()

        return truncate(
            self._checkpoint_error or self._read_checkpoint()[2] or activity, _TEXT_BYTES_MAX
        )

    step = Tag[str](_describe_step, {})

    @tag(
        alarms=[
            {
                "name": "run",
                "type": "equals",
                "value": True,
                "priority": "high",
                "guidance": "Open the run on the Runs page to see why it failed.",
            }
        ]
    )
    def failed(self) -> bool:
        """Whether the last run has failed, or the checkpoint cannot be stored"""
        return bool(self._checkpoint_error) or self.state() == "failed"

    # This is not part of `failed`, because an alarm that stays active for the rest of the run would
    # hide a later failure.
    @tag(
        alarms=[
            {
                "name": "run",
                "type": "equals",
                "value": True,
                "priority": "medium",
                "guidance": _JOURNAL_FULL_GUIDANCE,
            }
        ]
    )
    def journal_full(self) -> bool:
        """Whether the current run has filled its journal, so that it cannot be resumed exactly"""
        run = self._active_run
        return run is not None and run.journal.is_full

    def until(
        self,
        tag: str,
        holds: Callable[[Any], object] | None = None,
        *,
        near: float | None = None,
        within: float | None = None,
        above: float | None = None,
        below: float | None = None,
        lasting: Duration = 0,
        timeout: Duration | None = None,
    ) -> Any:
        """Waits for a good reading that meets the conditions, and returns its value.

        It has the parameters of `labkeeper.Lab.until`, except `progress`.

        A replay keeps that value, and the first deadline. If the wait has not finished, a restart
        or takeover starts `lasting` again. A correction of the site time does not.

        Examples:
            >>> class PumpDown(Procedure):
            ...     def run(self):
            ...         self.until(
            ...             "vacuum/stand-1/gauge_low", below=0.01, lasting="1min", timeout="1h"
            ...         )
            >>> run_program(PumpDown, tags={"vacuum/stand-1/gauge_low": 0.005}).state
            'done'
        """
        return self._current_run().until(
            tag, Condition(holds, near, within, above, below), lasting, timeout
        )

    def record(self, row: Mapping[str, Any] | None = None, /, **values: Any) -> None:
        """Adds a row to the run's data. It is acknowledged before the next step begins, and a
        replay does not add it again.

        It has the parameters of `labkeeper.Recording.record`.

        Examples:
            >>> class Curve(Procedure):
            ...     def run(self):
            ...         for volts in (1, 2):
            ...             self.set("furnace/psu-1/voltage_setpoint", volts)
            ...             voltage = self.measure("furnace/psu-1/voltage")
            ...             self.record(bias=(volts, "V"), voltage=voltage)
            >>> run_program(Curve, kill_at="each step").rows
            [{'bias': 1, 'voltage': 1}, {'bias': 2, 'voltage': 2}]
        """
        self._current_run().record_row({**(row or {}), **values})

    def sleep(self, duration: Duration) -> None:
        """Waits, unless the run is stopped. After a restart, the wait ends at its original time.

        Args:
            duration: How long it waits.

        Examples:
            >>> class Soak(Procedure):
            ...     def run(self):
            ...         self.sleep("2h")
            >>> round(run_program(Soak).duration / 3600)
            2
        """
        self._current_run().sleep(duration)

    def open(self) -> None:
        if not self._worker:
            self._attach(threading.Thread(target=self._work, name="run", daemon=True)).start()

    def _attach(self, worker: threading.Thread) -> threading.Thread:
        """Connects to the node, and makes `worker` the thread that executes runs."""
        super().open()
        self._lab = self._connect()
        self._lab.on_request = cast(ProgramLab, self.lab).on_request = self._on_request
        self._lab.on_outcome = cast(ProgramLab, self.lab).on_outcome = self._on_outcome
        self._lab.on_measure = cast(ProgramLab, self.lab).on_measure = self._on_measure
        self._lab.on_measured = cast(ProgramLab, self.lab).on_measured = self._on_measured
        self._lab.on_read = cast(ProgramLab, self.lab).on_read = self.__on_read
        self._lab.on_set = cast(ProgramLab, self.lab).on_set = self.__on_set
        self.__used_devices = UsedDevices(self._hello.device)
        self._driver_thread = threading.current_thread()
        self._stored_at: dict[str, float] = {}
        self._worker = worker
        return worker

    def _create_run(self, id: str, *, is_resumed: bool) -> BaseRun:
        raise NotImplementedError

    def _current_run(self) -> BaseRun:
        if self._active_run is None:
            raise RuntimeError("a step, such as record or sleep, can be called only during a run")
        return self._active_run

    def _on_measure(self, tags: str | list[str], measure: Measurer) -> Any:
        run = self._active_run
        return run.measure_or_replay(tags, measure) if run else measure(tags)

    def _on_request(self, request: Call) -> Call | bytes:
        self._note_request(request)
        run = self._active_run
        if run and threading.current_thread() is not self._driver_thread:
            self.__used_devices.note(request)
        return run.before_request(request) if run else request

    # A released class may have any name with one underscore, so newer ones have two.

    def __on_read(self, method: str, read: partial[Any]) -> Any:
        run = self._active_run
        return run.read_or_replay(method, read) if run else read()

    def __on_set(self, tag: str, value: Any) -> Outcome | None:
        run = self._active_run
        return run.before_set(tag, value) if run else None

    def __on_clock_read(self, function: str) -> None:
        if run := self._active_run:
            run.note_clock_read(function)

    def __on_sleep(self, duration_s: float, sleep: Callable[[float], None]) -> None:
        if run := self._active_run:
            run.sleep_plainly(duration_s, sleep)
        else:
            sleep(duration_s)

    def _on_outcome(self, outcome: Outcome) -> None:
        if run := self._active_run:
            run.on_outcome(outcome)

    def _on_measured(self, timeout: Duration | None) -> bool:
        run = self._active_run
        return run is not None and run.must_measure_again(timeout)

    def _on_kept_read(self, name: str, current: Value) -> Value:
        run = self._active_run
        return run.read_kept(name, current) if run else current

    def _read_parameters(self, given: Mapping[str, Value]) -> dict[str, Value]:
        """Returns the given or else the current values of the kept tags, including setpoints that
        are not yet written to this process.
        """
        values: dict[str, Any] = {}
        for name, member in members(type(self)).items():
            if isinstance(member, Kept) and name in given:
                values[name] = member.plain(given[name])
            elif isinstance(member, Kept) and name not in _CONTROL_TAGS:
                setpoint = self._read_setpoint(name)
                is_pending = setpoint and setpoint.state in ("committed", "dispatched")
                values[name] = member.plain(
                    setpoint.value if is_pending else vars(self).get(name, member.default)
                )
        return values

    def _read_checkpoint(self) -> list[str]:
        """Returns the checkpoint's fields: the state, the id of the command that set `running`, and
        a message.
        """
        return [*self.progress.split(" ", 2), "", ""][:3]

    def _store_checkpoint(self, state: str, run: str, message: str = "") -> None:
        self.progress = truncate(f"{state} {run} {message}".strip(), _TEXT_BYTES_MAX)

    def _store_kept(self, name: str, value: Value) -> None:
        """Stores a kept tag as a setpoint. The attribute changes when the node writes the setpoint
        back to this process.
        """
        if threading.current_thread() is not self._worker:
            super()._store_kept(name, value)
        if (run := self._active_run) and name not in _CONTROL_TAGS:
            run.assign_kept(name, value, partial(self._set_throttled, name))
        else:
            self._set_throttled(name, value)

    def _set_throttled(self, name: str, value: Value) -> None:
        while (
            left := self._stored_at.get(name, -math.inf) + KEEP_EVERY_S - self._lab.monotonic()
        ) > 0:
            self._lab.pause_at_most(left)
        self._stored_at[name] = self._lab.monotonic()
        self._set(name, value)

    def _set(self, name: str, value: Value, **more: Any) -> None:
        with contextlib.suppress(Superseded):
            retry(
                partial(
                    self._lab.set,
                    self._tag_path(name),
                    value,
                    wait="written",
                    key=str(uuid.uuid4()),
                    **more,
                )
            )

    def _read_setpoint(self, name: str = "running") -> Any:
        return retry(partial(self._lab.read, self._tag_path(name))).setpoint

    def _work(self) -> None:
        """Reconciles the `running` setpoint with the checkpoint.

        The checkpoint is committed before a run's first step, and again before `running` is reset.
        """
        redirect_sleep(self.__on_sleep)
        report_clock_reads(self.__on_clock_read)

        ending: tuple[str, str] | None = None
        while True:
            try:
                ending = ending or self._run_if_requested()
                if ending:
                    self._store_ending(*ending)
                    ending = None
                    continue
                self._checkpoint_error = ""
            except LabError as error:
                self._may_have_open_journal = True
                is_conflict = error.code in (_REVISION_CONFLICT, STALE_WRITER)
                self._checkpoint_error = (
                    "" if is_conflict else f"its own tags cannot be set: {error}"
                )
                time.sleep(KEEP_EVERY_S)
            time.sleep(POLL_EVERY_S)

    def _store_ending(self, state: str, message: str) -> None:
        run = self._active_run
        self._store_checkpoint(
            state, run.last_start if run else self._read_checkpoint()[1], message
        )
        self._active_run = None

    def _run_if_requested(self) -> tuple[str, str] | None:
        """Resumes an interrupted run, or starts a requested one. Returns its final state and
        message, or `None` if there was no run.
        """
        state, run_id, _ = self._read_checkpoint()
        is_resumed = has_checkpoint = state == "running"
        if not has_checkpoint:
            if found := self._find_open_journal():
                run_id, is_resumed = found
            elif not (run_id := self._take_start(finished=run_id)):
                return None

        with beginning_run(self._hello.device, self._hello.digest, is_resumed) as verdict:
            if verdict.must_wait:
                self._may_have_open_journal = True
                return None

            # The journal is opened before the checkpoint is stored. A resumed run without a journal
            # has therefore never had one.
            run = self._create_run(run_id, is_resumed=is_resumed)
            if not has_checkpoint:
                self._store_checkpoint("running", run_id)
            if verdict.failure:
                run.fail(verdict.failure)

        if not is_resumed:
            self.__used_devices.clear()
        self._lab.session.open_runs = int(run.has_axes)
        self._checkpoint_error = ""
        self._active_run = run
        return run.execute()

    def _find_open_journal(self) -> tuple[str, bool] | None:
        """Returns the id of an unfinished run without a checkpoint, and whether it has begun. Such
        a run would keep the program busy.
        """
        if not self._may_have_open_journal:
            return None
        run = read_last_run(self._lab, self._hello.device).run
        self._may_have_open_journal = False
        if not run.id or run.HasField("end"):
            return None
        return run.id, any(step.kind != "parameter" for step in run.steps)

    def _take_start(self, finished: str) -> str:
        """Returns the id of a `running = true` command that asks for a new run. Otherwise it resets
        `running`, and returns no id.
        """
        if not (self.running and (start := self._read_setpoint()) and start.value):
            return ""
        # An earlier `running = false` may still be on its way to this process, and would stop the
        # new run.
        if start.state in ("committed", "dispatched"):
            return ""

        is_dead = start.command_id == finished or start.state in _UNDELIVERED
        if (
            is_dead
            or start.command_id == read_last_run(self._lab, self._hello.device).finished_start
        ):
            self._set("running", False, if_revision=start.revision)
            return ""
        return str(start.command_id)


class Procedure(_Runnable):
    """A measurement or a recipe that the site runs. `lab.start_run` starts or queues a run.

    Each call of `set`, `measure`, `record`, `call_action`, `sleep`, `until`, `elapsed` and `call`
    is a step. So is a read through `self.lab`. After a crash or a takeover, `run` is called again
    from the start. Each finished step then returns its first result at once, and touches no
    instrument. A run that differs from its journal is cleaned up, and fails.

    A run holds each output from its first `set` until the end of its cleanup.
    """

    cleanup_timeout: Duration = "1h"
    """How long the cleanup may take after a stop. Its setpoints wait for their ramps."""
    on_bad_reading = "empty"
    held_outputs: Sequence[str] = ()
    """Tags and globs that a run holds from its start. It waits until no other run needs any."""
    shared_outputs: Sequence[str] = ()
    """Tags and globs that a run sets without holding them, and regardless of other runs."""
    _replaced_attributes: dict[str, object]
    """The earlier values of the attributes that the last run has assigned."""

    @tag(record=False)
    def run_progress(self) -> str:
        """How far the current run has come, as JSON"""
        run = cast("ProcedureRun | None", self._active_run)
        if run is None:
            return ""

        if run.journal.is_suspended or run.forced_output or run.unconfirmed_output:
            run.progress.forget_speed()
        return run.progress.describe()

    def run(self) -> None:
        """The steps of a run. It reaches the site only through steps.

        Examples:
            >>> class Anneal(Procedure):
            ...     def run(self):
            ...         self.set("furnace/furnace-1/zone1_setpoint", 600)
            ...         self.sleep("2h")
            >>> run_program(Anneal).state
            'done'
        """
        raise NotImplementedError(f"{type(self).__name__} has no method run(self)")

    def cleanup(self) -> None:
        """Is called after each run, whether that is done, has failed or was stopped.

        Examples:
            >>> class Anneal(Procedure):
            ...     def run(self):
            ...         self.set("furnace/furnace-1/zone1_setpoint", 600)
            ...         self.sleep("2h")
            ...
            ...     def cleanup(self):
            ...         self.set("furnace/furnace-1/zone1_setpoint", 20)
            >>> [write.value for write in run_program(Anneal, stop_after="1h").writes]
            [600, 20]
        """

    def set(
        self,
        tag: str,
        value: Any,
        *,
        unit: str = "",
        wait: Wait = "verified",
        reason: str = "",
        ramp_per_s: float | None = None,
        expires: Duration | None = None,
    ) -> None:
        """Sets a tag, and waits for its readback for as long as its ramp or setter may take.

        Args:
            tag: The setpoint.
            value: The desired value. A pint quantity is converted to the tag's unit.
            unit: The unit of the value. The node rejects a unit that differs from the tag's.
            wait: With "committed" or "written", the step ends earlier. The run then follows the
                command, and fails if that fails.
            reason: The reason for the audit log.
            ramp_per_s: Approaches the value at this rate, in the tag's unit per second.
            expires: The command never starts after this time. The default is 10 s.

        Examples:
            >>> class Heat(Procedure):
            ...     def run(self):
            ...         self.set("furnace/furnace-1/zone1_setpoint", 600, unit="degC")
            >>> [write.value for write in run_program(Heat, kill_at="each step").writes]
            [600]
        """
        self._current_run().set_tag(
            str(tag),
            value,
            unit=unit,
            wait=wait,
            reason=reason,
            ramp_per_s=ramp_per_s,
            expires=expires,
        )

    @overload
    def measure(self, tags: str, *, timeout: Duration = ...) -> Reading: ...  # type: ignore[overload-overlap]
    @overload
    def measure(self, tags: Iterable[str], *, timeout: Duration = ...) -> dict[str, Reading]: ...
    def measure(self, tags: str | Iterable[str], *, timeout: Duration = "1min") -> Any:
        """Has the devices read now. Returns a `Reading`, or for a list a dict of them by tag.

        A reading has its value, unit, quality, time and labels. It has no setpoint or limits.

        Args:
            tags: A tag, or a list of tags and globs.
            timeout: The longest wait through a takeover, after which it raises `Unreachable`.

        Examples:
            >>> class Double(Procedure):
            ...     def run(self):
            ...         volts = float(self.measure("furnace/psu-1/voltage"))
            ...         self.set("furnace/psu-1/voltage_setpoint", 2 * volts)
            >>> run_program(Double, tags={"furnace/psu-1/voltage": 3.0}).writes[0].value
            6.0
        """
        return self._current_run().measure(tags, timeout)

    def call_action(
        self,
        tag: str,
        value: Any = None,
        *,
        arguments: Mapping[str, object] | None = None,
        wait: Wait = "verified",
        reason: str = "",
        expires: Duration | None = None,
    ) -> Any:
        """Calls an action at most once, waits for its end, and returns its result. `run_action` is
        an older name of `call_action`.

        Args:
            tag: The action.
            value: The value to write, if the action takes one.
            arguments: The named arguments for an action of a Python driver.
            wait: With "committed", the step ends at once, without a result. The run then follows
                the command, and fails if that fails.
            reason: The reason for the audit log.
            expires: The action never starts after this time. The default is 10 s.

        Examples:
            >>> class NextSample(Procedure):
            ...     def run(self):
            ...         self.call_action("vacuum/wheel-1/step")
            >>> len(run_program(NextSample, kill_at="each step").writes)
            1
            >>> Procedure.run_action is Procedure.call_action
            True
        """
        return self._current_run().run_action(
            str(tag), value, arguments=arguments, wait=wait, reason=reason, expires=expires
        )

    if TYPE_CHECKING:

        @property
        @deprecated("Use `call_action`.")
        def run_action(self) -> Callable[..., Any]: ...

    else:
        run_action = call_action

    @may_be_hidden
    def elapsed(self) -> float:
        """Returns the seconds since the run began. A replay gets the first result.

        Examples:
            >>> class Decay(Procedure):
            ...     def run(self):
            ...         while (seconds := self.elapsed()) < 120:
            ...             self.record(elapsed=(seconds, "s"))
            ...             self.sleep("1min")
            >>> run_program(Decay).rows
            [{'elapsed': 0.0}, {'elapsed': 60.0}]
        """
        return self._current_run().elapsed()

    def call(self, function: Callable[P, T], /, *arguments: P.args, **keywords: P.kwargs) -> T:
        """Calls a function as one step, and returns its result as JSON gives it back.

        Tuples and NumPy arrays become lists, and readings stay readings. If a takeover interrupts
        the function, it is called again. It may use `self.lab`, but no steps.

        Args:
            function: The function.
            *arguments: Its arguments.
            **keywords: Its keyword arguments.

        Examples:
            >>> import random
            >>> class Dither(Procedure):
            ...     def run(self):
            ...         self.set("furnace/psu-1/voltage_setpoint", self.call(random.uniform, 4, 5))
            >>> 4 <= run_program(Dither).writes[0].value <= 5
            True
        """
        if not callable(function):
            raise TypeError("call() takes a function and its arguments, as in self.call(time.time)")

        name = getattr(function, "__name__", type(function).__name__)
        return cast(T, self._current_run().call(name, partial(function, *arguments, **keywords)))

    def with_progress(self, items: Iterable[T], total: int | None = None) -> Iterator[T]:
        """Yields the items of a loop. The web UI then shows a bar and the time left.

        It is not a step, and changes nothing in the run. Nested loops share one bar.

        Args:
            items: What the loop iterates over.
            total: The number of items, if `items` has no length. Without it, they are only counted.

        Examples:
            >>> class Sweep(Procedure):
            ...     def run(self):
            ...         for volts in self.with_progress([1, 2, 3]):
            ...             self.set("furnace/psu-1/voltage_setpoint", volts)
            >>> len(run_program(Sweep, kill_at="each step").writes)
            3
        """
        if total is None and isinstance(items, Sized):
            total = len(items)
        return self._current_run().progress.follow(items, None if total is None else int(total))

    @property
    def lab(self) -> Lab:
        """The client for getters, actions and the functions of `call`."""
        # A control lock belongs to one client, so a run must take it with the one that it uses.
        is_in_run = self._active_run is not None and threading.current_thread() is self._worker
        return self._lab if is_in_run else self._own_lab

    @lab.setter
    def lab(self, lab: Lab) -> None:
        self._own_lab = lab

    def __dir__(self) -> list[str]:
        return without_older_names(super().__dir__(), "run_action")

    def __init_subclass__(cls) -> None:
        # A class may declare the control tags again, for example to give `running` a safe value.
        for name, member in vars(cls).items():
            if isinstance(member, Kept) and _is_reserved(name) and name not in _CONTROL_TAGS:
                raise TypeError(
                    f"{cls.__name__}.{name}: every Procedure has this name; choose another name"
                )
        super().__init_subclass__()

    def __setattr__(self, name: str, value: object) -> None:
        run = cast("ProcedureRun | None", self._active_run)
        is_kept = isinstance(inspect.getattr_static(type(self), name, None), Kept)
        if run and run.is_in_own_code():
            if _is_reserved(name):
                raise AttributeError(f"every Procedure has its own {name}; choose another name")
            if not is_kept:
                self._replaced_attributes.setdefault(name, vars(self).get(name, _ABSENT))
        super().__setattr__(name, value)

    def _create_run(self, id: str, *, is_resumed: bool) -> ProcedureRun:
        # A new process lacks the attributes of the previous run, so no run may rely on them.
        for name, value in vars(self).get("_replaced_attributes", {}).items():
            if value is _ABSENT:
                vars(self).pop(name, None)
            else:
                vars(self)[name] = value
        self._replaced_attributes = {}

        for name, value in copy_defaults(type(self), Procedure).items():
            if name not in vars(self):
                vars(self)[name] = value
                self._replaced_attributes[name] = _ABSENT

        return ProcedureRun(self, self._lab, id, is_resumed=is_resumed)

    def _current_run(self) -> ProcedureRun:
        return cast(ProcedureRun, super()._current_run())


def _is_reserved(name: str) -> bool:
    """Whether `Procedure` has a tag or a method of this name."""
    member = inspect.getattr_static(Procedure, name, None)
    is_method = inspect.isfunction(member) and not hasattr(member, "may_be_hidden")
    return isinstance(member, Tag | Kept) or is_method


class Program(_Runnable):
    """A program with named steps. Write new ones as a `Procedure`.

    After a crash or a takeover, `run` is called again from the start. Each `once`, `step`, `until`
    and `sleep` that has finished then returns at once, with the result in the run's journal. A run
    that differs from its journal is cleaned up, and fails. A run reads the parameters of its start,
    the values that its other kept tags had then, and its own assignments.
    """

    step = _StepTag(_Runnable._describe_step, {})

    def run(self, lab: Lab) -> None:
        """The steps of a run. It must send commands through `once`, measure through `step`, and
        wait through `until` and `sleep`.

        Args:
            lab: The client for this run.

        Examples:
            >>> class Anneal(Program):
            ...     def run(self, lab):
            ...         try:
            ...             self.once("heat", lab.set, "furnace/furnace-1/zone1_setpoint", 600)
            ...             self.sleep("2h")
            ...         finally:
            ...             self.once("cool", lab.set, "furnace/furnace-1/zone1_setpoint", 20)
            >>> [write.value for write in run_program(Anneal, stop_after="1h").writes]
            [600, 20]
        """
        raise NotImplementedError(
            f"{type(self).__name__} has no run(self, lab); for computed tags only, derive from "
            "Actor"
        )

    def once(
        self, name: str, deed: Callable[P, T], /, *arguments: P.args, **keywords: P.kwargs
    ) -> T:
        """Calls `lab.set` or `lab.run` once per run, even across restarts. A replay returns the
        outcome of the first call.

        Args:
            name: The step's name, which is unique in the run.
            deed: `lab.set`, `lab.run`, or another function that takes `key` and `check`.
            *arguments: Its arguments.
            **keywords: Its keyword arguments.

        Examples:
            >>> class NextSample(Program):
            ...     def run(self, lab):
            ...         self.once("step", lab.run, "vacuum/wheel-1/step", wait="verified")
            >>> len(run_program(NextSample, kill_at="each step").writes)
            1
        """
        try:
            inspect.signature(deed).bind_partial(key="", check=True)
        except TypeError:
            example = 'self.once("heat", lab.set, tag, 200)'
            raise TypeError(
                "once() takes a name, a function with key= and check=, and its arguments, such as "
                f"{example}"
            ) from None
        return cast(T, self._current_run().once(str(name), deed, arguments, keywords))

    def _create_run(self, id: str, *, is_resumed: bool) -> Run:
        return Run(self, self._lab, id, is_resumed=is_resumed)

    def _current_run(self) -> Run:
        return cast(Run, super()._current_run())

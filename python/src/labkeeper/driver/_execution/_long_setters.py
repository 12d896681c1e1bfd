"""Runs a driver's long setters step by step.

    write ── first step ──► running ── the node grants each step ──► finished
                               └── its stop action, a new value, a refusal, an error, its timeout, close() ──► unfinished, with the reason

To the node, such a tag is an ordinary move: the write is confirmed after the first step, and the
tag `NAME_done` shows the end. A process reports every setter that it has not finished itself as
unfinished, so a restart or a takeover never verifies half of a setter. The node decides whether to
call it again.
"""  # noqa: E501

from __future__ import annotations

import contextlib
import functools
import inspect
import threading
import time
import traceback
from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any

from ..._formats._time import seconds
from .._declarations._class import Action, Driver, Member, is_repeatable, long_setters, members
from .._links._errors import is_visa_error, link_failure_as_cause
from .._links._link import DeviceError, is_method_thread
from ._blocking import Pause, steps_of
from ._cleanups import Cleanups, concerns_link
from ._guard import Guard, has_link
from ._interrupts import Interrupts

# The pause after a `yield`. Ten questions a second find the end of a move promptly, and leave most
# of a slow line to the polls.
YIELD_PAUSE_S = 0.1
# The size of the tag `NAME_progress`.
PROGRESS_BYTES_MAX = 250
CLEANUP_FAILED = "; its cleanup has failed: "
NEVER_RUN = "the driver was restarted or taken over before the setter had finished"


@dataclass(frozen=True)
class Unfinished:
    """Why a setter has not run to its end."""

    reason: str
    is_interrupted: bool
    """Whether it has ended with an earlier process, or with its connection."""
    is_repeatable: bool


@dataclass
class _Run:
    driver: Driver
    value: Any
    steps: Generator[object, Any, object]
    is_cleaning_up: Callable[[], bool]
    ends_at: float
    due_at: float = float("inf")
    is_in_step: bool = False


class LongSetters:
    """`announce` tells the node that a step is due. `report` tells it why the setter of the `done`
    tag that it reads is unfinished.
    """

    def __init__(
        self,
        cls: type[Driver],
        guard: Guard,
        interrupts: Interrupts,
        announce: Callable[[], None],
        report: Callable[[Unfinished], None],
    ) -> None:
        self._members = members(cls)
        self._timeouts = long_setters(cls)
        self._guard = guard
        self._cleanups = Cleanups(cls, guard)
        self._interrupts = interrupts
        self._announce = announce
        self._report = report
        self._running: dict[str, _Run] = {}
        self._progress = dict.fromkeys(self._timeouts, "")
        self._unfinished = dict.fromkeys(self._timeouts, NEVER_RUN)
        self._end_reasons: dict[str, str] = {}
        self._repeatable = {tag for tag in self._timeouts if is_repeatable(cls, tag)}
        self._interrupted = set(self._timeouts)
        self._timer: threading.Timer | None = None
        self.device_timeout = 1.0
        for tag in self._timeouts:
            stop = self._members[self._members[tag].keys["stop"]]
            assert isinstance(stop, Action)
            stop._wrap(functools.partial(self._ending_first, tag))

    @property
    def is_running(self) -> bool:
        """Whether a step or a cleanup is still to come."""
        return bool(self._due_times())

    def is_due(self) -> bool:
        """Any thread may call this."""
        return any(due_at <= time.monotonic() for due_at in self._due_times().values())

    def is_done(self, tag: str) -> bool:
        return tag not in self._running

    def progress(self, tag: str) -> str:
        return (
            self._progress.get(tag, "")
            .encode(errors="replace")[:PROGRESS_BYTES_MAX]
            .decode(errors="ignore")
        )

    def report_if_unfinished(self, read_tag: str) -> None:
        tag = read_tag.removesuffix("_done")
        if tag != read_tag and (reason := self._unfinished.get(tag)):
            self._report(
                Unfinished(
                    reason,
                    is_interrupted=tag in self._interrupted,
                    is_repeatable=tag in self._repeatable,
                )
            )

    def start(self, driver: Driver, tag: str, setter: Callable[[Any, Any], Any], value: Any) -> Any:
        """Runs the first step. The same value continues a running setter, because a safe value is
        repeated until it has arrived.
        """
        if not is_method_thread():
            raise RuntimeError(
                f"the setter of {tag} takes long, so it can be called only in the driver's "
                "methods, not in other threads"
            )

        if run := self._running.get(tag):
            if run.is_in_step:  # It calls the setter of its base class.
                return setter(driver, value)
            if run.value == value:
                if run.due_at <= time.monotonic():
                    with self._cleaning_up_after_error(driver, tag):
                        self._step(tag)
                return None

        self.end(tag, "a new value has replaced it")
        if inspect.isgeneratorfunction(setter):
            steps = setter(driver, value)
        elif has_link(driver):
            steps = self._blocking_steps(driver, self._members[tag], setter, value)
        else:
            raise DeviceError(
                f"the setter of {tag} must yield while it waits, because the driver does not use "
                "self.link"
            )

        self._interrupted.discard(tag)
        is_cleaning_up = self._cleanups.detector(tag, self._step.__code__)
        ends_at = time.monotonic() + seconds(self._timeouts[tag])
        self._running[tag] = _Run(driver, value, steps, is_cleaning_up, ends_at)
        self._progress[tag] = f"setting {value}"
        self._unfinished[tag] = ""
        with self._cleaning_up_after_error(driver, tag):
            self._step(tag)
        return None

    def resume(self, driver: Driver) -> None:
        """Runs the most overdue step or cleanup. An exception ends only its setter, unless it
        concerns the link.
        """
        if not self.is_due():
            return

        due_times = self._due_times()
        tag = min(due_times, key=lambda tag: due_times[tag])
        if tag not in self._running:
            error = self._clean_up(tag)
            if error is not None and concerns_link(driver, error):
                raise error  # The node then opens the link again.
            return

        if time.monotonic() >= self._running[tag].ends_at:
            return self.end(tag, f"it has exceeded its timeout of {self._timeouts[tag]}")

        try:
            with self._cleaning_up_after_error(driver, tag), link_failure_as_cause(driver.link):
                self._step(tag)
        except Exception as error:
            if isinstance(error, OSError | DeviceError) or is_visa_error(error):
                raise
            print(
                f"the setter of {tag} has failed:\n{traceback.format_exc()}".encode(
                    "ascii", "backslashreplace"
                ).decode()
            )
            raise DeviceError(self._unfinished[tag]) from error

    def end(self, tag: str, reason: str) -> None:
        """Ends the tag's setter if that is running, and calls its cleanup if that is owed. A
        failure must not block the stop or the safe value that follows.
        """
        with self._interrupts.allowed(False):
            self._close_steps(tag, reason)
            self._clean_up(tag)

    def end_all(self, reason: str) -> None:
        for tag in self._cleanups.due_times():
            self._clean_up(tag)

        for tag in list(self._running):
            self._interrupted.add(tag)
            self.end(tag, reason)

    def _due_times(self) -> dict[str, float]:
        """Returns when the next step, the timeout or the cleanup of each tag is due."""
        steps = {tag: min(run.due_at, run.ends_at) for tag, run in self._running.copy().items()}
        return self._cleanups.due_times() | steps

    def _close_steps(self, tag: str, reason: str) -> None:
        """Ends the setter at its pause, which runs its `finally` blocks."""
        if (run := self._running.get(tag)) is None or run.is_in_step:
            return

        del self._running[tag]
        self._cleanups.on_setter_ended_early(tag)
        self._end_reasons[tag] = f"the setter has ended early: {reason}"
        self._show_end(tag)
        try:
            with self._interrupts.allowed(False), self._guard.setter_cleanup(tag):
                run.steps.close()
        except Exception as error:
            self._show_end(tag, error)
            self._end_reasons[tag] = self._unfinished[tag]
        self._schedule()

    def _clean_up(self, tag: str) -> Exception | None:
        """Calls the declared cleanup if it is owed, and returns its error."""
        if tag not in self._cleanups.due_times():
            return None

        with self._interrupts.allowed(False):
            try:
                self._cleanups.run(tag)
            except Exception as error:
                self._show_end(tag, error)
                return error
            finally:
                self._schedule()

            # An earlier call may have failed. The cleanup may also have started the setter again.
            if tag not in self._due_times():
                self._show_end(tag)
        return None

    def _show_end(self, tag: str, cleanup_error: Exception | None = None) -> None:
        text = self._end_reasons[tag]
        if cleanup_error is not None:
            text += f"{CLEANUP_FAILED}{cleanup_error}"
            print(ascii(text))

        self._progress[tag] = text
        self._unfinished[tag] = text

    @contextlib.contextmanager
    def _cleaning_up_after_error(self, driver: Driver, tag: str) -> Generator[None, None, None]:
        """Calls the cleanup at once, because the error may end the process. After an error of the
        link it waits for the new connection, because a broken one can lose a send unnoticed.
        """
        try:
            yield
        except BaseException as error:
            if not concerns_link(driver, error):
                self._clean_up(tag)
            raise

    def _step(self, tag: str) -> None:
        run = self._running[tag]
        try:
            with (
                self._guard.setter_step(self._members[tag], run.value, run.is_cleaning_up),
                self._cleanups.covering_step(tag, run.driver),
                self._in_step(run),
            ):
                progress = next(run.steps)
        except StopIteration:
            del self._running[tag]
            self._cleanups.on_setter_returned(tag)
            self._progress[tag] = ""
        except BaseException as error:
            if isinstance(error, OSError) or is_visa_error(error):
                self._interrupted.add(tag)

            self._close_steps(
                tag,
                str(error)
                if isinstance(error, OSError | DeviceError)
                else f"{type(error).__name__}: {error}",
            )
            raise
        else:
            if not isinstance(progress, Pause | None):
                self._progress[tag] = str(progress)
            run.due_at = time.monotonic() + (
                progress.seconds if isinstance(progress, Pause) else YIELD_PAUSE_S
            )
        finally:
            self._schedule()

    @contextlib.contextmanager
    def _in_step(self, run: _Run) -> Generator[None, None, None]:
        run.is_in_step = True
        try:
            yield
        finally:
            run.is_in_step = False

    def _blocking_steps(
        self, driver: Driver, member: Member, setter: Callable[[Any, Any], Any], value: Any
    ) -> Generator[Pause, Any, None]:
        def guarded() -> None:
            with self._guard.setter_step(member, value, is_cleaning_up):
                setter(driver, value)

        is_cleaning_up = self._cleanups.detector(member.name, guarded.__code__)
        steps = steps_of(guarded, is_cleaning_up, driver.link, self.device_timeout)

        # An interruption of the main thread would leave the setter's thread running beside the next
        # method.
        with contextlib.closing(steps):
            while True:
                with self._interrupts.allowed(False):
                    pause = next(steps, None)
                if pause is None:
                    return
                yield pause

    def _schedule(self) -> None:
        if self._timer:
            self._timer.cancel()
        if times := self._due_times().values():
            self._timer = threading.Timer(max(0, min(times) - time.monotonic()), self._announce)
            self._timer.daemon = True
            self._timer.start()

    def _ending_first(self, tag: str, stop: Callable[..., object]) -> Callable[..., object]:
        @functools.wraps(stop)
        def end_and_stop(*arguments: Any, **keywords: Any) -> object:
            self.end(tag, "it was stopped")
            return stop(*arguments, **keywords)

        return end_and_stop

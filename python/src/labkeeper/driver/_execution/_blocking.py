"""Turns a setter that waits with `time.sleep` into steps, so that a library's blocking setter can
be a long setter.

The setter runs in a thread, but only while the main thread waits for it. Methods therefore still
run one at a time. A step ends only where no response is outstanding, because a getter would receive
that response:

| The setter | The step ends |
|---|---|
| sleeps after it has read a response | at the sleep |
| sleeps briefly after a command | at its next send, because a read may still follow |
| sleeps for half the device's timeout after a command | at the sleep |
| sleeps after a query, which has a `?` | not before it has read the response |
| sends for half the device's timeout without a sleep | at its next send |
"""

from __future__ import annotations

import queue
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass
from threading import current_thread, local

from .._links._link import Link, MethodThread, state_of

_sleep = time.sleep
# Gets the duration and the real `time.sleep`.
Sleeper = Callable[[float, Callable[[float], None]], None]
_thread = local()


@dataclass(frozen=True)
class Pause:
    """The time until the next step."""

    seconds: float


class _Stopped(BaseException):
    """Like `GeneratorExit`, it passes a library's `except Exception`, and runs its `finally`
    blocks.
    """


def replace_sleep() -> None:
    """Call this before the driver is imported, because a module may keep its own reference to
    `time.sleep`.
    """

    def sleep(seconds: float, /) -> None:
        if isinstance(thread := current_thread(), _SetterThread):
            thread.sleep(seconds)
        elif sleeper := getattr(_thread, "sleeper", None):
            sleeper(seconds, _sleep)
        else:
            _sleep(seconds)

    time.sleep = sleep  # type: ignore[assignment]


def redirect_sleep(sleeper: Sleeper) -> None:
    """Hands this thread's calls of `time.sleep` to a function, after `replace_sleep`."""
    _thread.sleeper = sleeper


class _SetterThread(MethodThread):
    def __init__(
        self,
        setter: Callable[[], object],
        is_cleaning_up: Callable[[], bool],
        link: Link,
        timeout: float,
    ) -> None:
        super().__init__(daemon=True)
        self._setter = setter
        self._is_cleaning_up = is_cleaning_up
        self._link_state = state_of(link)
        self._timeout = timeout
        self.step_ends: queue.SimpleQueue[Pause | BaseException | None] = queue.SimpleQueue()
        self.may_continue: queue.SimpleQueue[bool] = queue.SimpleQueue()
        self._is_stopped = self._is_stop_pending = self._is_query = False
        # The link's count of receipts at the last send of this step, and the time that the setter
        # has slept since.
        self._receipts_at_send: int | None = None
        self._slept = 0.0
        self._step_began_at = time.monotonic()

    def run(self) -> None:
        try:
            self._setter()
        except _Stopped:
            self.step_ends.put(None)
        except BaseException as error:
            self.step_ends.put(error)
        else:
            self.step_ends.put(None)

    def sleep(self, seconds: float) -> None:
        self._raise_if_stopped()
        self._slept += seconds
        if self._can_pause(after_command=self._slept >= self._timeout / 2):
            self._pause(seconds)
        else:
            _sleep(seconds)

    def before_send(self, data: bytes) -> None:
        self._raise_if_stopped()
        is_step_long = time.monotonic() - self._step_began_at >= self._timeout / 2
        if (self._slept or is_step_long) and self._can_pause(after_command=True):
            self._pause(0)
        self._is_query = b"?" in data
        self._receipts_at_send = self._link_state.receipts
        self._slept = 0.0

    def _can_pause(self, *, after_command: bool) -> bool:
        if self._is_stopped or self._link_state.input_buffer.strip():
            return False
        return self._receipts_at_send != self._link_state.receipts or (
            after_command and not self._is_query
        )

    def _pause(self, seconds: float) -> None:
        self.step_ends.put(Pause(seconds))
        self._is_stopped = self._is_stop_pending = not self.may_continue.get()
        self._receipts_at_send = None
        self._slept = 0.0
        self._step_began_at = time.monotonic()
        self._link_state.discard_input()
        self._raise_if_stopped()

    def _raise_if_stopped(self) -> None:
        """A setter that has paused within its cleanup finishes that first."""
        if self._is_stop_pending and not self._is_cleaning_up():
            self._is_stop_pending = False
            raise _Stopped


def steps_of(
    setter: Callable[[], object], is_cleaning_up: Callable[[], bool], link: Link, timeout: float
) -> Generator[Pause, None, None]:
    """Runs the setter from one pause to the next. Closing the generator ends it there, or as soon
    as `is_cleaning_up` is false in its thread. The caller must defer interruptions.
    """
    thread = _SetterThread(setter, is_cleaning_up, link, timeout)
    thread.start()
    try:
        while isinstance(end := thread.step_ends.get(), Pause):
            yield end
            thread.may_continue.put(True)
    except GeneratorExit:
        thread.may_continue.put(False)
        end = thread.step_ends.get()

    if isinstance(end, BaseException):
        raise end

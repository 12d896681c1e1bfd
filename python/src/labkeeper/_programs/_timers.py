"""The timers of actors (ADR 0085).

    the kept tag NAME_due has passed ──► the timer thread runs the action NAME ──► it calls the method, and assigns the next due time

A timer is state, so it is committed with the action that starts it, and it survives a takeover. It
stays due until its method has returned.

A *fast* timer has a period below a second. Its first expiry in a process takes the same way, so
that a pause after an outage holds it back. Its method is then called locally, like an `@on` method,
for as long as its due time stays the same.
"""  # noqa: E501

from __future__ import annotations

import inspect
import math
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any, cast, overload

from .._client._sync import execute_plan
from .._formats._time import Duration, seconds
from .._plans._commands import MAILBOX_S
from ..driver._declarations._class import Action, Kept, Tag, handlers, members
from ..driver._execution._events import Events
from ..driver._execution._transactions import STORE_ACTION, Transactions
from ..driver._links._link import DeviceError
from ..errors import InDoubt, Rejected
from ._fast_timer import FastTimer
from ._journal import truncate

# How often the due times are checked. It is of the order of the three commits that each expiry
# takes.
_CHECK_EVERY_S = 0.02
# A shorter period makes a timer fast. Each other expiry adds three entries to every node's log, and
# one to the audit log.
_FAST_BELOW_S = 1.0
# The shortest period. A measurement and a command through the site take up to a third of it.
_EVERY_MIN_S = 0.1
# A value that changes all the time is stored this often, like that of a timer of 1 s.
_STORE_EVERY_S = 1.0
# The few changes of a state machine are stored at once.
_STORES_AT_ONCE = 5
# The longest pause after a failed expiry. It keeps a timer that fails for a day below 10,000
# entries of the audit log. A shorter period applies instead, and adds no more entries than usual.
_RETRY_S = 10.0
# How often a paused actor asks whether a user has resumed it. That user then hardly waits.
_PAUSE_CHECK_S = 0.5
# The due time of a timer that is not running.
_STOPPED = 0.0
# The due time of a periodic timer before its first expiry.
_AT_ONCE = 1.0
# The length that a text tag can hold.
_TEXT_BYTES_MAX = 250


class Timer:
    """One timer of one actor. A method that is decorated with `timer` is such an object."""

    def __init__(self, actor: Any, action: TimerAction) -> None:
        self._actor = actor
        self._action = action

    def start(self, after: Duration = 0) -> None:
        """Starts or restarts the timer. Like an assignment, it is allowed in an action, and is
        committed with the result.

        Args:
            after: The time until the method is called.

        Examples:
            >>> from labkeeper.driver import action
            >>> class Lamp(Actor):
            ...     @timer
            ...     def switch_off(self) -> None:
            ...         self.lab.set("hall/lamp/on", False, wait="verified")
            ...
            ...     @action
            ...     def keep_on(self) -> None:
            ...         self.switch_off.start("10min")
        """
        due = _now(self._actor) + seconds(after)
        setattr(self._actor, self._action.due_tag, due)
        if thread := _timer_thread(self._actor):
            thread.started[self._action.name] = due

    def cancel(self) -> None:
        """Stops the timer. Its method is not called, even if the expiry is already in the mailbox.

        Examples:
            >>> from labkeeper.driver import action
            >>> class Watchdog(Actor):
            ...     @timer
            ...     def bark(self) -> None:
            ...         self.lab.note("no sign of life")
            ...
            ...     @action
            ...     def disarm(self) -> None:
            ...         self.bark.cancel()
        """
        setattr(self._actor, self._action.due_tag, _STOPPED)

    @property
    def remaining(self) -> float | None:
        """The seconds until the timer is due, or None if it is not running."""
        due: float = getattr(self._actor, self._action.due_tag)
        return None if due == _STOPPED else max(0.0, due - _now(self._actor))

    def __call__(self, even_if_not_due: bool = True) -> None:
        self._action.expire(self._actor, even_if_not_due)


class TimerAction(Action):
    """The action that a timer runs. It adds the tags `NAME_due`, `timer_failed` and `timer_error`
    to its class.
    """

    stores_only_changes = True

    def __init__(
        self, method: Callable[[Any], object], every: Duration | None, timeout: str | None
    ) -> None:
        is_plain = (
            inspect.isfunction(method)
            and not inspect.isgeneratorfunction(method)
            and not inspect.iscoroutinefunction(method)
        )
        if not is_plain or len(inspect.signature(method).parameters) != 1:
            raise TypeError(
                "@timer needs a plain method without arguments; give a period by name, like "
                '@timer(every="10s")'
            )

        self.every_s = None if every is None else seconds(every)
        if self.every_s is not None and self.every_s < _EVERY_MIN_S:
            raise ValueError(
                f"{method.__qualname__}: every={every!r} is less than {_EVERY_MIN_S:g} s; use a "
                "polled tag for faster work"
            )

        self.method = method
        self.is_fast = self.every_s is not None and self.every_s < _FAST_BELOW_S
        if self.is_fast and timeout:
            raise ValueError(
                f"{method.__qualname__}: a timer with a period below 1 s has the device's timeout; "
                "remove timeout="
            )

        self.retry_s = min(max(self.every_s or _RETRY_S, _FAST_BELOW_S), _RETRY_S)

        def expire(actor: Any, even_if_not_due: bool = True) -> None:
            if _is_outside_transaction(actor):
                raise DeviceError(
                    "a timer runs only as an action, and needs feature level 4; see `labkeeper "
                    "cluster level`"
                )

            if even_if_not_due or getattr(actor, self.name).remaining == 0:
                # This comes first, so that the method can start or cancel its own timer.
                due = self._next_due(getattr(actor, self.due_tag), _now(actor))
                setattr(actor, self.due_tag, due)
                if self.is_fast and (thread := _timer_thread(actor)):
                    thread.fast[self.name].running_due = due or None
                if even_if_not_due or not self.is_fast:
                    method(actor)

        expire.__doc__ = method.__doc__
        super().__init__(expire, {"timeout": timeout} if timeout else {})

    def __set_name__(self, owner: type, name: str) -> None:
        super().__set_name__(owner, name)
        self.due_tag = f"{name}_due"
        if not hasattr(owner, "_timers") or hasattr(owner, "cleanup_timeout"):
            raise TypeError(f"{owner.__name__}.{name}: only an actor has timers; derive from Actor")
        if self.due_tag in vars(owner):
            raise TypeError(
                f"{owner.__name__}.{self.due_tag} is needed for the timer {name}; give it another "
                "name"
            )

        description = f"When the timer {name} is due, in seconds since 1970; 0 if it is not running"
        alarm = {
            "name": "failed",
            "type": "equals",
            "value": True,
            "priority": "high",
            "guidance": "Read the device's tag timer_error.",
        }
        for tag, member in (
            (
                self.due_tag,
                Kept(
                    _STOPPED if self.every_s is None else _AT_ONCE,
                    unit="s",
                    description=description,
                ),
            ),
            ("timer_failed", Tag(_timer_failed, {"alarms": [alarm]})),
            ("timer_error", Tag(_timer_error, {})),
        ):
            member.__set_name__(owner, tag)
            setattr(owner, tag, member)

    def __get__(self, actor: object, owner: type) -> Timer:
        return Timer(actor, self)

    def expire(self, actor: object, even_if_not_due: bool) -> None:
        """Runs the action, with the write guard that the runtime has put around it."""
        self._method(actor, even_if_not_due)

    def _next_due(self, due: float, now: float) -> float:
        """A periodic timer keeps its phase, unless it has missed a whole period. Missed expiries
        are not made up for.
        """
        if self.every_s is None or due == _STOPPED:
            return _STOPPED
        return due + self.every_s if due <= now < due + self.every_s else now + self.every_s


@overload
def timer(method: Callable[[Any], object], /) -> TimerAction: ...
@overload
def timer(
    *, every: Duration | None = None, timeout: str | None = None
) -> Callable[[Callable[[Any], object]], TimerAction]: ...
def timer(
    method: Any = None, /, *, every: Duration | None = None, timeout: str | None = None
) -> Any:
    """Decorates a method of an actor as a `Timer`. The method runs as an action when the timer is
    due.

    The timer survives a restart and a takeover. If its method fails or is interrupted, it is called
    again. After a long outage, it waits until a user resumes it.

    Args:
        method: The method, if the decorator has no parentheses.
        every: The period, at least 100 ms. A periodic timer runs from the actor's first start.
            Another one waits for `Timer.start`.
        timeout: Replaces the device's timeout for this method.

    Examples:
        >>> class Uptime(Actor):
        ...     minutes = Kept(0)
        ...
        ...     @timer(every="1min")
        ...     def count(self) -> None:
        ...         self.minutes += 1
    """
    return (
        TimerAction(method, every, timeout)
        if method is not None
        else partial(TimerAction, every=every, timeout=timeout)
    )


class TimerThread:
    """Sends an actor the expiries of its timers. An expiry that is sent twice has no effect the
    second time.
    """

    def __init__(self, actor: Any, device: str, transactions: Transactions, events: Events) -> None:
        self._actor = actor
        self._device = device
        self._transactions = transactions
        self._events = events
        self._timers = {
            name: member
            for name, member in members(type(actor)).items()
            if isinstance(member, TimerAction)
        }
        # For each timer whose last expiry has failed: the error, and when it is sent again.
        self._failures: dict[str, tuple[str, float]] = {}
        # The due times that this process has set. A pause after an outage does not apply to them.
        self.started: dict[str, float] = {}
        self.fast = {
            name: FastTimer(actor, events, name, member.method, member.every_s or 0)
            for name, member in self._timers.items()
            if member.is_fast
        }
        # The timers that were due when this process began, and whose method has not ended since.
        self._untried: set[str] = set()
        self._pause_checked_at = self._stores_paid_at = -math.inf
        self._thread = threading.Thread(target=self._run, name="timers", daemon=True)

    def start(self) -> None:
        self._untried = {name for name in self._timers if getattr(self._actor, name).remaining == 0}
        if self._timers or STORE_ACTION in members(type(self._actor)):
            self._thread.start()
        for fast in self.fast.values():
            fast.start()

    def is_current(self) -> bool:
        return threading.current_thread() is self._thread

    def has_failed(self) -> bool | None:
        """Returns None while that is unknown. A method that crashes each process never fails."""
        if self.problem():
            return True
        return None if self._untried else False

    def problem(self) -> str:
        errors = {name: error for name, (error, _) in self._failures.copy().items()}
        errors |= {name: error for name, fast in self.fast.items() if (error := fast.problem())}
        return truncate(
            "; ".join(f"{name}: {error}" for name, error in errors.items()), _TEXT_BYTES_MAX
        )

    def _run(self) -> None:
        while True:
            time.sleep(_CHECK_EVERY_S)
            self._store_changes()
            self._pause_fast_timers()

            for name in self._timers:
                is_local = name in self.fast and self.fast[name].is_running()
                if is_local or getattr(self._actor, name).remaining != 0:
                    self._failures.pop(name, None)
                    if not is_local or self.fast[name].has_been_called:
                        self._untried.discard(name)
                elif self._may_retry(name):
                    self._send_expiry(name)

    def _may_retry(self, name: str) -> bool:
        return name not in self._failures or time.monotonic() >= self._failures[name][1]

    def _store_changes(self) -> None:
        if not self._transactions.unstored:
            self._failures.pop(STORE_ACTION, None)
        elif self._may_retry(STORE_ACTION) and self._take_store_turn():
            self._send(STORE_ACTION, True, "a kept tag has changed", _FAST_BELOW_S)

        # An actor without timers has only the alarm of its subscriptions.
        error, _ = self._failures.get(STORE_ACTION, ("", 0))
        self._events.report(STORE_ACTION, error)

    def _take_store_turn(self) -> bool:
        now = time.monotonic()
        if now < self._stores_paid_at - (_STORES_AT_ONCE - 1) * _STORE_EVERY_S:
            return False
        self._stores_paid_at = max(self._stores_paid_at, now) + _STORE_EVERY_S
        return True

    def _pause_fast_timers(self) -> None:
        """A correction of the time can pause an actor whose process goes on."""
        running = [
            fast
            for name, fast in self.fast.items()
            if fast.is_running() and name not in self.started
        ]
        if running and time.monotonic() >= self._pause_checked_at + _PAUSE_CHECK_S:
            self._pause_checked_at = time.monotonic()
            if self._is_suspended():
                for fast in running:
                    fast.running_due = None

    def _is_suspended(self) -> bool:
        """Whether the timers wait after an outage. The site would hold back an expiry, and all
        later messages behind it.
        """
        try:
            run = execute_plan(
                self._actor.lab,
                lambda session: session.call("RunService/GetRun", device=self._device, limit=1),
            )
        except (InDoubt, Rejected):
            return False
        return bool(run.suspended)

    def _send_expiry(self, name: str) -> None:
        if self.started.get(name) != getattr(self._actor, f"{name}_due") and self._is_suspended():
            time.sleep(_PAUSE_CHECK_S)
            return
        self._send(name, False, "the timer is due", self._timers[name].retry_s)

    def _send(self, name: str, value: bool, reason: str, retry_s: float) -> None:
        tag = f"{self._device}/{name}"
        sent_at = time.monotonic()
        outcome = self._actor.lab.call(
            tag, value, reason=reason, expires=MAILBOX_S, timeout=MAILBOX_S, check=False
        )
        if outcome.error:
            self._failures[name] = (
                outcome.error.message.removeprefix(f"{tag}: "),
                sent_at + retry_s,
            )
        else:
            self._failures.pop(name, None)

        if name not in self.fast:
            self._untried.discard(name)


def add_store_action(cls: Any) -> None:
    """Adds the action that stores local transactions, if an actor's class can have any."""
    declared = members(cls).values()
    has_fast_timer = any(isinstance(each, TimerAction) and each.is_fast for each in declared)
    has_kept_tags = any(isinstance(each, Kept) for each in declared)

    if has_kept_tags and (has_fast_timer or handlers(cls)) and not hasattr(cls, STORE_ACTION):
        action = Action(_store_kept_tags, {})
        action.__set_name__(cls, STORE_ACTION)
        setattr(cls, STORE_ACTION, action)


def _store_kept_tags(actor: Any) -> None:
    """Stores what @on methods and fast timers have assigned. The actor calls it itself"""
    if _is_outside_transaction(actor):
        raise DeviceError("assignments need feature level 4; see `labkeeper cluster level`")


def _now(actor: Any) -> float:
    """Returns the site time. It asks the node only if the local clock has been set."""
    return float(execute_plan(actor.lab, lambda session: session.nodes.site_time(session.until())))


def _is_outside_transaction(actor: Any) -> bool:
    """Whether a node has called the method without a transaction, as below feature level 4."""
    transactions = actor._transactions
    return bool(transactions) and transactions.time_left() is None


def _timer_thread(actor: Any) -> TimerThread | None:
    """Returns None until the actor is open."""
    return cast("TimerThread | None", actor._timers)


def _timer_failed(actor: Any) -> bool | None:
    """Whether a timer is due, and its method has failed or could not be called"""
    return cast("bool | None", actor._timers.has_failed())


def _timer_error(actor: Any) -> str:
    """Why a timer has failed"""
    return str(actor._timers.problem())

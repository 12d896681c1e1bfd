"""Calls the cleanups that long setters declare, once for each setter that ends early.

    first step ──► owed ── the setter returns, or the cleanup has run ──► settled
                    └── the cleanup is refused, or loses the link ──► owed, and due again

A setter that declares none may clean up in a `finally` block, as those of version 0.5 do. Only such
a setter loads `_inference`. No other module of a driver may import that package.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from types import CodeType

from .._declarations._class import Driver, declared_cleanups
from .._links._errors import is_visa_error, link_failure_as_cause
from .._links._link import DeviceError, state_of
from ._getters import PARSE_ERRORS
from ._guard import Guard, has_link

# The most calls of a cleanup that keeps losing its link. A node opens a driver's own link again
# after three errors, which leaves two calls on the new connection. Without a limit, a query that
# the instrument never answers would disconnect the device for ever.
CALLS_MAX = 5
# The pause before a cleanup is due again. As after a `yield`, it leaves the line to the polls.
RETRY_S = 0.1


@dataclass
class _Owed:
    driver: Driver
    calls: int = 0
    due_at: float | None = None
    """None while its setter is running."""


class Cleanups:
    def __init__(self, cls: type[Driver], guard: Guard) -> None:
        self._methods = declared_cleanups(cls)
        self._guard = guard
        self._owed: dict[str, _Owed] = {}

    def detector(self, tag: str, stepped_by: CodeType) -> Callable[[], bool]:
        """Returns a function that tells whether a step of the tag's setter is cleaning up.
        `stepped_by` is the function that runs the steps.
        """
        if tag in self._methods:
            return lambda: False

        from ..._inference._call_stack import is_in_setter_cleanup

        return partial(is_in_setter_cleanup, stepped_by)

    def due_times(self) -> dict[str, float]:
        """Returns when each cleanup is due whose setter has ended. Any thread may call this."""
        owed = self._owed.copy()
        return {tag: each.due_at for tag, each in owed.items() if each.due_at is not None}

    @contextlib.contextmanager
    def covering_step(self, tag: str, driver: Driver) -> Iterator[None]:
        """Surrounds a step that the guard has allowed. The cleanup is owed from the first one."""
        if tag not in self._methods:
            yield
            return

        was_owed = tag in self._owed
        sends = state_of(driver.link).sends if has_link(driver) else None
        self._owed[tag] = _Owed(driver)
        try:
            yield
        except (ValueError, DeviceError):
            # The value was refused before any send. The caller is told that nothing was done.
            if not was_owed and has_link(driver) and state_of(driver.link).sends == sends:
                del self._owed[tag]
            raise

    def on_setter_returned(self, tag: str) -> None:
        self._owed.pop(tag, None)

    def on_setter_ended_early(self, tag: str) -> None:
        if owed := self._owed.get(tag):
            owed.due_at = time.monotonic()

    def run(self, tag: str) -> None:
        """Calls the tag's cleanup if it is due, and raises its error. It stays owed if a later call
        may succeed. The caller must defer interruptions.
        """
        owed = self._owed.get(tag)
        if owed is None or owed.due_at is None:
            return

        owed.due_at = time.monotonic() + RETRY_S
        # A refused write blocks the rest of its request. The next request needs only the lease.
        if not self._guard.may_clean_up():
            return

        # The cleanup may call the stop action, which must not call it again.
        del self._owed[tag]
        owed.calls += 1
        try:
            with self._guard.setter_cleanup(tag), link_failure_as_cause(owed.driver.link):
                getattr(owed.driver, self._methods[tag])()
        except Exception as error:
            was_cut_off = concerns_link(owed.driver, error) or not self._guard.may_clean_up()
            if was_cut_off and owed.calls < CALLS_MAX:
                self._owed.setdefault(tag, owed)
            raise


def concerns_link(driver: Driver, error: BaseException) -> bool:
    """Returns whether the connection to the instrument may be broken after this error."""
    expected = [kind for kind in driver.expected if kind not in PARSE_ERRORS]
    return isinstance(error, (OSError, *expected)) or is_visa_error(error)

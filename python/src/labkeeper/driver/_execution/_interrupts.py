"""Ends the running method when a safe value cannot wait for it. A new process would not start
before the lease ends.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from typing import TypeVar

A = TypeVar("A")
R = TypeVar("R")


class Interrupted(BaseException):
    """Like `KeyboardInterrupt`, it passes a driver's `except Exception`, and runs its `finally`
    blocks.
    """


class Interrupts:
    """Create it in the main thread. Windows has no such signal, so a method there ends at its next
    exchange with the node.
    """

    def __init__(self) -> None:
        self._thread = threading.get_ident()
        self._is_allowed = self._is_pending = False
        if sys.platform != "win32":
            signal.signal(signal.SIGURG, lambda *_: self._raise_if_due())

    def request(self) -> None:
        self._is_pending = True
        if sys.platform != "win32" and self._is_allowed:
            signal.pthread_kill(self._thread, signal.SIGURG)

    def withdraw(self) -> None:
        self._is_pending = False

    @contextlib.contextmanager
    def allowed(self, is_allowed: bool) -> Iterator[None]:
        """Allows or defers interruptions."""
        if threading.get_ident() != self._thread:
            yield
            return

        previous = self._is_allowed
        try:
            self._is_allowed = is_allowed
            self._raise_if_due()
            yield
        finally:
            self._is_allowed = previous
        self._raise_if_due()

    def call_deferring(self, function: Callable[[A], R], argument: A) -> R:
        """Like a call in `allowed(False)`, at a third of its cost. Each exchange with the node
        needs this, so that its messages stay paired.
        """
        if not self._is_allowed or threading.get_ident() != self._thread:
            return function(argument)

        try:
            self._is_allowed = False
            result = function(argument)
        finally:
            self._is_allowed = True
        self._raise_if_due()
        return result

    def _raise_if_due(self) -> None:
        if self._is_allowed and self._is_pending:
            self._is_pending = False
            raise Interrupted("the method was interrupted, because it blocked a safe value")

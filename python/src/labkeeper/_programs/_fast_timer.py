"""Calls the method of a timer whose period is too short for the site's log."""

from __future__ import annotations

import math
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

from ..driver._execution._events import Events
from ..driver._execution._interrupts import Interrupted

# How long a failed call is reported. The next call may succeed before a poll has seen the failure.
_REPORT_S = 10.0


class FastTimer:
    def __init__(
        self, actor: Any, events: Events, name: str, method: Callable[[Any], object], every_s: float
    ) -> None:
        self._actor = actor
        self._events = events
        self._name = name
        self._method = method
        self._every_s = every_s
        self.running_due: float | None = None
        """The due time that the first expiry has assigned. Another one stops the calls."""
        self.has_been_called = False
        """Whether a call has ended in this process."""
        self._error = ""
        self._failed_at = -math.inf

    def start(self) -> None:
        threading.Thread(target=self._run, name=f"timer {self._name}", daemon=True).start()

    def is_running(self) -> bool:
        return bool(getattr(self._actor, f"{self._name}_due") == self.running_due)

    def problem(self) -> str:
        return self._error if time.monotonic() < self._failed_at + _REPORT_S else ""

    def _run(self) -> None:
        """It keeps its phase, and makes up for no missed call."""
        while True:
            time.sleep(self._every_s - time.monotonic() % self._every_s)
            if self.is_running():
                self._events.call_soon(self._name, self._call)

    def _call(self) -> None:
        if not self.is_running():
            return

        try:
            with self._events.transaction():
                self._method(self._actor)
        except Interrupted:
            raise
        except BaseException as error:
            text = f"{type(error).__name__}: {error}"
            if text != self.problem():
                traceback.print_exception(error)
            failed_at = time.monotonic()
            self._error = text
            self._failed_at = failed_at
        self.has_been_called = True

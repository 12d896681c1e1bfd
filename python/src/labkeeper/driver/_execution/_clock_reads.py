"""Tells a program when its code reads the clock, because a replay would get another time."""

from __future__ import annotations

import functools
import logging
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace

CLOCKS = ("time", "monotonic", "perf_counter")
_real = SimpleNamespace(**vars(time))
_thread = threading.local()


def watch_clocks() -> None:
    """Call this before the program is imported, because a module may keep its own references."""
    for name in CLOCKS:
        setattr(time, name, _watched(name, getattr(_real, name)))

    # The time of a log message changes no result.
    vars(logging)["time"] = _real


def report_clock_reads(listener: Callable[[str], None]) -> None:
    """Calls the listener with the name of each clock that this thread reads."""
    _thread.listener = listener


def _watched(name: str, clock: Callable[[], float]) -> Callable[[], float]:
    @functools.wraps(clock)
    def read() -> float:
        if listener := getattr(_thread, "listener", None):
            listener(name)
        return clock()

    return read

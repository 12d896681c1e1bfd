"""Measures and skips the sleeps of an instrument class while it is inspected."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator


@contextlib.contextmanager
def replaced_sleep(replacement: Callable[[float, Callable[[float], None]], None]) -> Iterator[None]:
    """Passes this thread's sleeps to `replacement`, with the real function. This includes the
    sleeps of modules that have imported `sleep` by its name.
    """
    real = time.sleep
    thread = threading.current_thread()
    is_active = True

    def sleep(seconds: float, /) -> None:
        # A module that is imported within the block keeps this function afterwards.
        if is_active and threading.current_thread() is thread:
            replacement(seconds, real)
        else:
            real(seconds)

    namespaces = [getattr(module, "__dict__", {}) for module in list(sys.modules.values())]
    users = [namespace for namespace in namespaces if namespace.get("sleep") is real]
    for namespace in users:
        namespace["sleep"] = sleep
    try:
        yield
    finally:
        is_active = False
        for namespace in users:
            namespace["sleep"] = real

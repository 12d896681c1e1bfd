"""Gives a procedure's own code the clock of the simulation."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from ._simulation import START_UNIX_S, Simulation


@contextlib.contextmanager
def simulated_time(
    cls: type, simulation: Simulation, sleep: Callable[[float], None]
) -> Iterator[None]:
    """Replaces the functions of `time` for the calling thread, also where the modules of a class
    have imported them by name.
    """
    functions: dict[str, Callable[..., Any]] = {
        "time": lambda: START_UNIX_S + simulation.time,
        "time_ns": lambda: START_UNIX_S * 10**9 + round(simulation.time * 1e9),
        "monotonic": lambda: simulation.time,
        "perf_counter": lambda: simulation.time,
        "sleep": sleep,
    }
    replacements = {
        id(real := getattr(time, name)): _for_this_thread(real, function)
        for name, function in functions.items()
    }

    modules = {time, *(sys.modules.get(base.__module__, time) for base in cls.__mro__)}
    replaced = [
        (module, name, value)
        for module in modules
        for name, value in vars(module).items()
        if id(value) in replacements
    ]

    for module, name, real in replaced:
        setattr(module, name, replacements[id(real)])
    try:
        yield
    finally:
        for module, name, real in replaced:
            setattr(module, name, real)


def _for_this_thread(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    thread = threading.current_thread()

    def function(*arguments: Any) -> Any:
        return (simulated if threading.current_thread() is thread else real)(*arguments)

    function.__name__ = real.__name__
    return function

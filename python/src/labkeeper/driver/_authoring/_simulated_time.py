"""Gives a procedure's own code the clock of the simulation."""

from __future__ import annotations

import contextlib
import inspect
import logging
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

from .._execution._clock_reads import CLOCKS
from ._simulation import START_UNIX_S, Simulation


@contextlib.contextmanager
def simulated_time(
    cls: type,
    simulation: Simulation,
    sleep: Callable[[float], None],
    on_read: Callable[[str], None],
) -> Iterator[None]:
    """Replaces the functions of `time` for the calling thread, also where the modules of a class
    have imported them by name.
    """

    def read(name: str) -> float:
        on_read(name)
        return simulation.time + (START_UNIX_S if name == "time" else 0)

    functions: dict[str, Callable[..., Any]] = {name: partial(read, name) for name in CLOCKS}
    functions["time_ns"] = lambda: START_UNIX_S * 10**9 + round(simulation.time * 1e9)
    functions["sleep"] = sleep
    replacements: dict[int, object] = {
        id(real := getattr(time, name)): _for_this_thread(real, function)
        for name, function in functions.items()
    }

    methods = [member for base in cls.__mro__ for member in vars(base).values()]
    scopes = [vars(time), *(each.__globals__ for each in methods if inspect.isfunction(each))]
    replaced = [
        (scope, name, value)
        for scope in {id(scope): scope for scope in scopes}.values()
        for name, value in scope.items()
        if id(value) in replacements
    ]

    # Log messages keep the real time.
    replaced.append((vars(logging), "time", vars(logging)["time"]))
    replacements[id(vars(logging)["time"])] = SimpleNamespace(**vars(time))

    for scope, name, real in replaced:
        scope[name] = replacements[id(real)]
    try:
        yield
    finally:
        for scope, name, real in replaced:
            scope[name] = real


def _for_this_thread(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    thread = threading.current_thread()

    def function(*arguments: Any) -> Any:
        return (simulated if threading.current_thread() is thread else real)(*arguments)

    function.__name__ = real.__name__
    return function

"""Finds the methods that a loop has created, and that all use the last value of its variable.

Python looks a variable up when a function runs. The setters of all such channels would therefore
write to the last channel.
"""

from __future__ import annotations

import contextlib
import dis
import inspect
from collections.abc import Callable, Iterable
from functools import cache
from types import CodeType


class Definition:
    """A function, with the values that its outer variables had when it was decorated."""

    def __init__(self, function: Callable[..., object]) -> None:
        self.function = inspect.unwrap(function)
        self.code: CodeType | None = getattr(self.function, "__code__", None)
        self.variables = _outer_variables(self.function)


def find_shared_variable(definitions: Iterable[Definition]) -> tuple[Definition, str] | None:
    """Returns a function and a variable that had another value for each channel, and now has the
    same value for them.
    """
    previous_of: dict[CodeType | None, Definition] = {}
    for definition in definitions:
        previous = previous_of.get(definition.code)
        previous_of[definition.code] = definition
        if previous is None:
            continue

        present = _outer_variables(definition.function)
        present_of_previous = _outer_variables(previous.function)
        for name, value in definition.variables.items():
            has_differed = previous.variables.get(name, value) is not value
            if has_differed and present.get(name) is present_of_previous.get(name):
                return definition, name
    return None


def _outer_variables(function: object) -> dict[str, object]:
    if not inspect.isfunction(function):
        return {}

    code = function.__code__
    module = function.__globals__
    variables = {name: module[name] for name in _global_names(code) if name in module}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # The variable has no value yet.
            variables[name] = cell.cell_contents
    return variables


@cache
def _global_names(code: CodeType) -> list[str]:
    return [each.argval for each in dis.get_instructions(code) if each.opname == "LOAD_GLOBAL"]

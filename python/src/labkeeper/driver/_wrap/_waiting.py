"""Finds the setters that wait, by reading their source code. Calling them would need the responses
of a real move.
"""

from __future__ import annotations

import ast
import functools
import inspect
import textwrap
from collections.abc import Iterator
from typing import Any

# A setter that sleeps this long uses half of a device's default timeout.
LONG_SLEEP_S = 0.5
# The methods with which instrument classes end a move, from the gentlest on.
STOP_METHODS = ("pause", "hold", "halt", "stop_ramp", "stop_motion", "stop", "abort")
# These may pause between two messages, which does not make every setter a long one.
_TRANSPORT = {"write", "write_raw", "ask", "ask_raw", "read", "values", "wait_for"}


def waits(function: Any, owners: list[Any]) -> bool:
    """Returns whether the function sleeps for long or in a loop. It follows the calls of the
    owners' methods.
    """
    return _waits(function, owners, set(), is_in_loop=False)


def stop_method(owner: Any) -> str | None:
    """Returns the name of a method without arguments that seems to end a move."""
    for name in STOP_METHODS:
        method = getattr(owner, name) if _method(owner, name) else None
        try:
            inspect.signature(method).bind()  # type: ignore[arg-type]
        except (TypeError, ValueError):
            continue
        return name
    return None


def _method(owner: Any, name: str) -> Any:
    """Returns the attribute if it is callable. It does not evaluate a property, which could query
    the instrument.
    """
    found = inspect.getattr_static(owner, name, None) or vars(owner).get("functions", {}).get(name)
    return found if callable(found) else None


def _waits(function: Any, owners: list[Any], seen: set[Any], *, is_in_loop: bool) -> bool:
    # A decorator may wrap a callable object, which has no source code.
    function = inspect.unwrap(function)
    while isinstance(function, functools.partial):
        function = inspect.unwrap(function.func)
    function = getattr(function, "__func__", function)
    if not inspect.isfunction(function) or (function, is_in_loop) in seen:
        return False
    seen.add((function, is_in_loop))
    try:
        tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
    except (OSError, SyntaxError):
        return False
    for call, repeats in _calls(tree, is_in_loop=is_in_loop):
        name = getattr(call.func, "attr", getattr(call.func, "id", ""))
        if "sleep" in name:
            time = getattr(call.args[0], "value", None) if call.args else None
            if repeats or (isinstance(time, int | float) and time >= LONG_SLEEP_S):
                return True
        elif name not in _TRANSPORT and any(
            _waits(_method(owner, name), owners, seen, is_in_loop=repeats) for owner in owners
        ):
            return True
    return False


def _calls(node: ast.AST, *, is_in_loop: bool) -> Iterator[tuple[ast.Call, bool]]:
    if isinstance(node, ast.Call):
        yield node, is_in_loop
    for child in ast.iter_child_nodes(node):
        yield from _calls(child, is_in_loop=is_in_loop or isinstance(node, ast.While | ast.For))

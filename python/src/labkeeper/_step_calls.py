"""Describes the command of a `once` for the run journal, and compares it with that of a replay. Does no I/O."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from ._devices import TagName
from ._journal import Step, shorten

# These keywords do not change what the device receives.
_IGNORED = ("wait", "reason", "timeout", "expires", "check", "if_revision", "key")


def _plain(value: Any) -> Any:
    """Returns a value as JSON data that is equal in every process. Other objects are represented by their type."""
    if hasattr(value, "m_as"):
        return [_plain(value.magnitude), str(value.units)]
    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, Mapping):
        return {str(_plain(key)): _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return value if value is None or isinstance(value, int | float | str) else f"<{type(value).__name__}>"


class StepCall:
    def __init__(self, function: Callable[..., object], arguments: tuple[Any, ...], keywords: Mapping[str, Any]) -> None:
        while isinstance(function, partial):
            arguments, keywords = (*function.args, *arguments), {**function.keywords, **keywords}
            function = function.func
        owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
        options = {key: _plain(value) for key, value in keywords.items() if key not in _IGNORED}
        self._values: list[Any] = [str(owner)] if isinstance(owner, TagName) else []
        self._values += [*_plain(arguments), *(options.pop(key) for key in ("tag", "value") if key in options)]
        method = getattr(function, "__qualname__", "")
        self._is_direct = method in ("Lab.set", "Lab.run", "Tag.set", "Tag.run") and bool(self._values)
        self.is_setpoint = self._is_direct and name == "set"
        listed = json.dumps([*self._values, *([options] if options else [])], sort_keys=True)
        self.text = shorten(f"{name}({listed[1:-1]})")

    def recorded_instead(self, step: Step) -> str:
        """Returns the journal's command if it differs from this one."""
        if "call" in step.replay:
            return "" if step.replay["call"] == self.text else str(step.replay["call"])
        # Version 0.3 recorded only the outcome. The site may have converted its value to the tag's type.
        outcome = step.replay.get("outcome")
        if not outcome or not self._is_direct:
            return ""
        tag, value, *_ = [*self._values, None]
        are_numbers = isinstance(value, int | float) and isinstance(outcome["value"], int | float)
        is_same = str(tag) == outcome["tag"] and (not are_numbers or math.isclose(value, outcome["value"], rel_tol=1e-6))
        return "" if is_same else f"{outcome['tag']} = {outcome['value']}"

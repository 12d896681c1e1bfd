"""Describes the parameters of an action for the key `signature` of site.toml. It does no I/O."""

from __future__ import annotations

import enum
import inspect
import json
import math
import types
import typing
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Annotated, Any, Literal

from ..._formats._json import encode
from ._docstring import argument_descriptions, shortened

_TYPES: dict[object, str] = {
    bool: "bool",
    int: "i64",
    float: "f64",
    str: "string",
    timedelta: "duration",
}
# The integers of TOML.
_INTEGERS = range(-(2**63), 2**63)


def signature(method: Callable[..., object]) -> list[dict[str, Any]]:
    """Returns a table for each parameter."""
    _, *parameters = inspect.signature(method).parameters.values()
    hints = typing.get_type_hints(method, include_extras=True) if parameters else {}
    descriptions = argument_descriptions(method.__doc__)

    tables = []
    for parameter in parameters:
        # A field needs no way to enter None if that is the default, or if it sets the tag's value.
        ignores_none = parameter.default is None or len(parameters) == 1
        table = {"name": parameter.name, **_type_keys(hints[parameter.name], ignores_none)}
        if parameter.default is not inspect.Parameter.empty:
            default = _default(parameter.default, table["type"])
            table |= {"optional": True} if default is None else {"default": default}
        if description := descriptions.get(parameter.name):
            table["description"] = description
        tables.append(table)
    return tables


def _type_keys(hint: Any, ignores_none: bool) -> dict[str, Any]:
    """Returns the keys `type`, `unit` and `choices`."""
    origin = typing.get_origin(hint)
    inner = typing.get_args(hint)

    if origin is Annotated:
        units = [{"unit": shortened(unit)} for unit in inner[1:] if isinstance(unit, str)]
        return _type_keys(inner[0], ignores_none) | (units[0] if units else {})

    others = [part for part in inner if part is not type(None)]
    if origin in (typing.Union, types.UnionType) and len(others) == 1 and ignores_none:
        return _type_keys(others[0], ignores_none)

    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return {"type": "string", "choices": [member.name for member in hint]}

    if origin is Literal:
        kinds = {type(choice) for choice in inner}
        if len(kinds) == 1 and all(map(_is_toml_value, inner)):
            return {"type": _TYPES[kinds.pop()], "choices": list(inner)}

    is_list = origin in (list, Sequence) or (origin is tuple and inner[1:] == (...,))
    if is_list and inner:
        item = _type_keys(inner[0], ignores_none=False)
        if item["type"] in ("i64", "f64", "string") and "choices" not in item:
            return item | {"type": f"list({item['type']})"}

    return {"type": _TYPES.get(hint, "json") if isinstance(hint, type) else "json"}


def _default(value: Any, kind: str) -> object:
    """Returns the key `default`, or None if site.toml cannot hold the value."""
    if value is None:
        return None

    if kind == "json" or kind.startswith("list"):
        try:
            value = json.dumps(json.loads(encode(value, "a default")), ensure_ascii=False)
        except (TypeError, ValueError):
            return None
    elif isinstance(value, enum.Enum):
        value = value.name
    elif isinstance(value, timedelta):
        value = _duration_text(value)

    return value if _is_toml_value(value) else None


def _duration_text(duration: timedelta) -> str | None:
    for unit, length in (("h", 3_600), ("min", 60), ("s", 1), ("ms", 0.001)):
        count, rest = divmod(duration, timedelta(seconds=length))
        if count >= 0 and not rest:
            return f"{count}{unit}"
    return None


def _is_toml_value(value: object) -> bool:
    if type(value) is str:
        return shortened(value) == value
    if type(value) is float:
        return math.isfinite(value)
    return type(value) is bool or (type(value) is int and value in _INTEGERS)

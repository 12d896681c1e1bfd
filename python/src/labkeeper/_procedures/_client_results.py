"""Converts the results of the client's reads to JSON for a replay, and back. Does no I/O.

Unlike a pickle, the data can name only this package's classes, and calls none of their code.
"""

from __future__ import annotations

import base64
import sys
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from .._plans._arrays import _import_numpy
from .._rpc._wire import pb
from ..types import Via

_PACKAGE = "labkeeper."
_MESSAGES = "labkeeper.v1."


def encode(value: Any) -> Any:
    """Raises `TypeError` if the value contains an object that cannot be restored."""
    kind = type(value)
    if value is None or kind in (bool, int, float, str):
        return value
    if kind is list:
        return [encode(item) for item in value]
    if kind is tuple:
        return {"tuple": [encode(item) for item in value]}
    if kind is datetime:
        return {"time": value.isoformat()}
    if kind is Via:
        return {"client": None}

    if kind.__module__.startswith(_PACKAGE) and _is_plain_class(kind) and not _is_message(value):
        # Stored journals contain these names, including the private ones, so renaming a field
        # changes the format.
        fields = {name: encode(field) for name, field in vars(value).items()}
        return {"class": [kind.__module__, kind.__name__], "fields": fields}
    if isinstance(value, Mapping):
        return {"items": [[encode(key), encode(item)] for key, item in value.items()]}
    return _encode_binary(value)


def decode(data: Any, via: Via) -> Any:
    if isinstance(data, list):
        return [decode(item, via) for item in data]
    if not isinstance(data, dict):
        return data

    if "tuple" in data:
        return tuple(decode(data["tuple"], via))
    if "time" in data:
        return datetime.fromisoformat(data["time"])
    if "client" in data:
        return via
    if "items" in data:
        return dict(decode(data["items"], via))
    if "class" not in data:
        return _decode_binary(data)

    result: object = object.__new__(_find_class(*data["class"]))
    vars(result).update((name, decode(field, via)) for name, field in data["fields"].items())
    return result


def changed_fields(previous: Any, data: Any) -> dict[str, Any] | None:
    """Returns the fields in which an encoded object differs from an earlier one, or None if they
    are not objects of one class. A polling loop then stores little more than its values.
    """
    if not (isinstance(previous, dict) and isinstance(data, dict) and "class" in data):
        return None
    if previous.get("class") != data["class"] or previous["fields"].keys() != data["fields"].keys():
        return None

    # A comparison of the values would take 1 for True.
    fields = data["fields"].items()
    return {name: new for name, new in fields if repr(previous["fields"][name]) != repr(new)}


def with_fields(previous: Any, fields: dict[str, Any]) -> Any:
    return previous | {"fields": previous["fields"] | fields}


def _is_plain_class(kind: Any) -> bool:
    return kind.__new__ is object.__new__ and "__slots__" not in vars(kind)


def _is_message(value: Any) -> bool:
    return hasattr(type(value), "SerializeToString")


def _find_class(module: str, name: str) -> type:
    kind = getattr(sys.modules.get(module), name, None)
    if not (isinstance(kind, type) and kind.__module__.startswith(_PACKAGE)):
        raise TypeError(f"the journal has a {module}.{name}, which this runtime lacks")
    return kind


def _encode_binary(value: Any) -> Any:
    if _is_message(value):
        name = value.DESCRIPTOR.full_name.removeprefix(_MESSAGES)
        return {"message": name, "data": base64.b64encode(value.SerializeToString()).decode()}
    if type(value).__name__ == "ndarray" and value.dtype.kind in "biufc":
        data = base64.b64encode(value.tobytes()).decode()
        return {"array": [value.dtype.str, list(value.shape)], "data": data}
    raise TypeError(f"it contains a {type(value).__name__}")


def _decode_binary(data: dict[str, Any]) -> Any:
    content = base64.b64decode(data["data"])
    if "message" in data:
        return getattr(pb, data["message"]).FromString(content)

    dtype, shape = data["array"]
    return _import_numpy().frombuffer(content, dtype).reshape(shape).copy()

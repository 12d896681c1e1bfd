"""Converts the results, outcomes and exceptions of a program's steps to JSON for the run journal,
and back.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any

from .._formats._scalars import reject_times
from .._formats._time import EPOCH, from_ns
from .._released_names import RELEASED_NAMES
from ..errors import LabError
from ..tables import Readings
from ..types import Outcome, RampStatus, Reading, Via
from ._journal import RESULT_BYTES_MAX

# An exception's arguments and attributes may take this much of a step. A longer exception keeps
# only the start of its message.
_ERROR_BYTES_MAX = 4_000
# The keys that mark readings in a step's result, and the plain fields of a stored reading with
# their defaults.
_READING = "$reading"
_READINGS = "$readings"
_COMPLEX = "$complex"
_READING_FIELDS: dict[str, Any] = {
    **dict.fromkeys(
        ("tag", "unit", "quality", "owner", "why", "type", "access", "x", "number_format"), ""
    ),
    "is_array": False,
}


def to_plain(value: Any) -> Any:
    """Returns a value as JSON data that is equal in every process. Other objects are represented by
    their type.
    """
    if hasattr(value, "m_as"):
        return [to_plain(value.magnitude), str(value.units)]

    value = value.tolist() if hasattr(value, "tolist") else value
    if isinstance(value, Mapping):
        return {str(to_plain(key)): to_plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [to_plain(item) for item in value]
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return (
        value
        if value is None or isinstance(value, int | float | str)
        else f"<{type(value).__name__}>"
    )


def _to_json(value: Any) -> Any:
    if isinstance(value, Reading):
        return {_READING: encode_reading(value)}
    if isinstance(value, Readings):
        return {_READINGS: [encode_reading(reading) for reading in value.values()]}
    if isinstance(value, complex):
        return {_COMPLEX: [value.real, value.imag]}
    if hasattr(value, "tolist"):
        reject_times(value)
        return value.tolist()
    raise TypeError(f"it contains a {type(value).__name__}")


def encode_result(value: object, bytes_max: int = RESULT_BYTES_MAX) -> str:
    """Returns the JSON of a step's result. NumPy values become numbers and lists."""
    try:
        text = json.dumps(value, default=_to_json, ensure_ascii=False)
        size = len(text.encode())
    except (TypeError, ValueError) as error:
        remedy = "return numbers, texts, readings, lists and dicts"
        raise TypeError(f"the step's result cannot be stored as JSON: {error}; {remedy}") from None

    if size > bytes_max:
        raise ValueError(
            f"the step's result has {size} bytes of JSON, more than {bytes_max}; write it "
            "to a file, and return its name"
        )
    return text


def decode_result(text: str) -> Any:
    """Reverses `encode_result`. The readings of several tags become a dict."""

    def restore(item: dict[str, Any]) -> Any:
        if item.keys() == {_COMPLEX}:
            return complex(*item[_COMPLEX])
        if item.keys() == {_READINGS}:
            return {record["tag"]: decode_reading(record) for record in item[_READINGS]}
        return decode_reading(item[_READING]) if item.keys() == {_READING} else item

    return json.loads(text, object_hook=restore)


def encode_reading(reading: Reading) -> dict[str, Any]:
    """Keeps the sample, and what is needed to compare and show it. A description would take most of
    the journal's space.
    """
    record = {name: value for name in _READING_FIELDS if (value := getattr(reading, name))}
    record |= {"value": reading.value, "time": reading.time and reading.time.isoformat()}
    if reading.unsettled:
        record["unsettled"] = reading.unsettled
    if reading.labels:
        record["labels"] = list(reading.labels.items())
    if (dtype := getattr(reading.value, "dtype", None)) is not None:
        record["dtype"] = str(dtype)
    return record


def decode_reading(record: dict[str, Any]) -> Reading:
    value = record["value"]
    if "dtype" in record:
        import numpy as np

        value = np.array(value, record["dtype"])
    time = record["time"] and datetime.fromisoformat(record["time"])
    fields = {name: record.get(name, default) for name, default in _READING_FIELDS.items()}
    labels = dict(record.get("labels", ()))
    return Reading(
        value=value,
        time=time,
        labels=labels,
        unsettled=tuple(record.get("unsettled", ())),
        setpoint=None,
        limits=None,
        description="",
        ramp=None,
        **fields,
    )


def _is_json(value: object) -> bool:
    try:
        return len(json.dumps(value)) <= _ERROR_BYTES_MAX
    except (TypeError, ValueError):
        return False


def _type_name(kind: type) -> str:
    module = RELEASED_NAMES.get(kind.__module__, kind.__module__)
    return f"{module}.{kind.__qualname__}"


def _subclasses(kind: type[BaseException]) -> Iterator[type[BaseException]]:
    yield kind
    # A class that is defined inside `run` exists once per run, and the newest one comes last.
    for subclass in reversed(kind.__subclasses__()):
        yield from _subclasses(subclass)


def encode_error(error: BaseException) -> dict[str, Any]:
    """Returns an exception's type, and those of its arguments and attributes that JSON can hold."""
    attributes = {name: value for name, value in vars(error).items() if _is_json(value)}
    return {
        "types": [
            _type_name(kind)
            for kind in type(error).__mro__
            if issubclass(kind, BaseException) and kind not in (Exception, BaseException)
        ][:8],
        "args": error.args if _is_json(error.args) else [str(error)[:300]],
        "attributes": attributes
        if _is_json(attributes)
        else {name: str(value)[:100] for name, value in list(attributes.items())[:3]},
    }


def decode_error(record: dict[str, Any]) -> Any:
    """Rebuilds an exception without calling its constructor. If this process cannot build its
    class, the nearest base class is used.
    """
    known = {_type_name(kind): kind for kind in reversed(list(_subclasses(BaseException)))}
    error: BaseException = Exception()
    for kind in [known[name] for name in record["types"] if name in known]:
        with contextlib.suppress(TypeError):
            error = kind.__new__(kind, *record["args"])
            break
    error.args = tuple(record["args"])
    vars(error).update(record["attributes"])
    return error


def encode_outcome(outcome: Outcome) -> dict[str, Any]:
    fields = {
        each.name: getattr(outcome, each.name)
        for each in dataclasses.fields(outcome)
        if each.name != "_via"
    }
    fields["steps"] = {
        state: (time - EPOCH) // EPOCH.resolution for state, time in outcome.steps.items()
    }
    fields["ramp"] = outcome.ramp and dataclasses.asdict(outcome.ramp)
    fields["error"] = None if outcome.error is None else encode_error(outcome.error)

    # A command that was never sent still has the caller's value, which may be of any type and size.
    fields["value"] = outcome.value if _is_json(outcome.value) else str(outcome.value)[:300]
    # The other fields are empty by default.
    return {
        name: value
        for name, value in fields.items()
        if value or name in ("id", "tag", "value", "steps", "result")
    }


def decode_outcome(record: dict[str, Any], via: Via) -> Outcome:
    fields = {
        each.name: record[each.name] for each in dataclasses.fields(Outcome) if each.name in record
    }
    fields["steps"] = {
        state: from_ns(1_000 * microseconds) for state, microseconds in record["steps"].items()
    }
    fields["ramp"] = RampStatus(**record["ramp"]) if "ramp" in record else None
    fields["error"] = error = decode_error(record["error"]) if "error" in record else None
    outcome = Outcome(**fields, _via=via)
    if isinstance(error, LabError):
        error.command = outcome
    return outcome

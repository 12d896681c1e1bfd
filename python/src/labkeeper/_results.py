"""Converts the results, outcomes and exceptions of a program's steps to JSON for the run journal, and back."""

from __future__ import annotations

import contextlib
import dataclasses
import json
from collections.abc import Iterator
from typing import Any

from ._journal import RESULT_BYTES_MAX
from ._time import EPOCH, from_ns
from .errors import LabError
from .types import Outcome, RampStatus, Via

# An exception's arguments and attributes may take this much of a step. A longer exception keeps only the start of its message.
_ERROR_BYTES_MAX = 4_000


def _from_numpy(value: Any) -> Any:
    if hasattr(value, "tolist"):
        return value.tolist()
    raise TypeError(f"it contains a {type(value).__name__}")


def encode_result(value: object) -> str:
    """Returns the JSON of a step's result. NumPy values become numbers and lists."""
    try:
        text = json.dumps(value, default=_from_numpy, ensure_ascii=False)
        size = len(text.encode())
    except (TypeError, ValueError) as error:
        remedy = "return numbers, texts, lists and dicts, such as float(reading)"
        raise TypeError(f"the step's result cannot be stored as JSON: {error}; {remedy}") from None
    if size > RESULT_BYTES_MAX:
        raise ValueError(
            f"the step's result has {size} bytes of JSON, more than {RESULT_BYTES_MAX}; write it to a file, and return its name"
        )
    return text


def _is_json(value: object) -> bool:
    try:
        return len(json.dumps(value)) <= _ERROR_BYTES_MAX
    except (TypeError, ValueError):
        return False


def _type_name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


def _subclasses(kind: type[Exception]) -> Iterator[type[Exception]]:
    yield kind
    # A class that is defined inside `run` exists once per run, and the newest one comes last.
    for subclass in reversed(kind.__subclasses__()):
        yield from _subclasses(subclass)


def encode_error(error: Exception) -> dict[str, Any]:
    """Returns an exception's type, and those of its arguments and attributes that JSON can hold."""
    attributes = {name: value for name, value in vars(error).items() if _is_json(value)}
    return {
        "types": [_type_name(kind) for kind in type(error).__mro__ if issubclass(kind, Exception) and kind is not Exception][:8],
        "args": error.args if _is_json(error.args) else [str(error)[:300]],
        "attributes": attributes if _is_json(attributes) else {name: str(value)[:100] for name, value in list(attributes.items())[:3]},
    }


def decode_error(record: dict[str, Any]) -> Exception:
    """Rebuilds an exception without calling its constructor. If this process cannot build its class, the nearest base class is used."""
    known = {_type_name(kind): kind for kind in reversed(list(_subclasses(Exception)))}
    error = Exception()
    for kind in [known[name] for name in record["types"] if name in known]:
        with contextlib.suppress(TypeError):
            error = kind.__new__(kind, *record["args"])
            break
    error.args = tuple(record["args"])
    vars(error).update(record["attributes"])
    return error


def encode_outcome(outcome: Outcome) -> dict[str, Any]:
    fields = {each.name: getattr(outcome, each.name) for each in dataclasses.fields(outcome) if each.name != "_via"}
    fields["steps"] = {state: (time - EPOCH) // EPOCH.resolution for state, time in outcome.steps.items()}
    fields["ramp"] = outcome.ramp and dataclasses.asdict(outcome.ramp)
    fields["error"] = None if outcome.error is None else encode_error(outcome.error)
    # A command that was never sent still has the caller's value, which may be of any type and size.
    fields["value"] = outcome.value if _is_json(outcome.value) else str(outcome.value)[:300]
    # The other fields are empty by default.
    return {name: value for name, value in fields.items() if value or name in ("id", "tag", "value", "steps", "result")}


def decode_outcome(record: dict[str, Any], via: Via) -> Outcome:
    fields = {each.name: record[each.name] for each in dataclasses.fields(Outcome) if each.name in record}
    fields["steps"] = {state: from_ns(1_000 * microseconds) for state, microseconds in record["steps"].items()}
    fields["ramp"] = RampStatus(**record["ramp"]) if "ramp" in record else None
    fields["error"] = error = decode_error(record["error"]) if "error" in record else None
    outcome = Outcome(**fields, _via=via)
    if isinstance(error, LabError):
        error.command = outcome
    return outcome

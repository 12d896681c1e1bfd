"""Encodes the arguments and the results of actions as JSON. It does no I/O, and does not import
NumPy.
"""

from __future__ import annotations

import dataclasses
import enum
import json
import math
from collections.abc import Mapping

from ._scalars import reject_times

# A node's limit for the arguments of an action, and for its result.
JSON_BYTES_MAX = 4_096
# Deeper nesting is almost certainly a cycle. Nodes parse 128 levels.
_DEPTH_MAX = 32


def encode(value: object, subject: str, *, nan_as_null: bool = False) -> str:
    """Returns compact JSON. Raises `TypeError` for a value that JSON cannot hold, and `ValueError`
    for one that is too large.
    """

    def plain(item: object, depth: int) -> object:
        if depth > _DEPTH_MAX:
            raise ValueError(f"{subject} must not be nested more than {_DEPTH_MAX} levels deep")
        if isinstance(item, enum.Enum):
            return plain(item.value, depth + 1)

        if isinstance(item, float) and not math.isfinite(item):
            if nan_as_null:
                return None
            raise ValueError(f"{subject} must not contain {item}, which JSON cannot hold")

        if item is None or isinstance(item, int | float | str):
            return item
        if hasattr(item, "m_as"):
            raise TypeError(
                f"{subject} must not contain the quantity {item}; convert it to a number with "
                "m_as()"
            )

        if dataclasses.is_dataclass(item) and not isinstance(item, type):
            item = {field.name: getattr(item, field.name) for field in dataclasses.fields(item)}
        if isinstance(item, Mapping) and all(isinstance(key, str) for key in item):
            return {key: plain(inner, depth + 1) for key, inner in item.items()}
        if isinstance(item, list | tuple):
            return [plain(inner, depth + 1) for inner in item]

        if hasattr(item, "dtype") and hasattr(item, "tolist"):
            if getattr(item, "size", 1) > JSON_BYTES_MAX:
                raise ValueError(
                    f"{subject} must fit into {JSON_BYTES_MAX} bytes of JSON; use an array tag for "
                    "a large array"
                )
            reject_times(item)
            return plain(item.tolist(), depth + 1)
        allowed = "numbers, strings, lists, dataclasses, and dicts with string keys"
        raise TypeError(f"{subject} must not contain a {type(item).__name__}; use {allowed}")

    text = json.dumps(plain(value, 0), ensure_ascii=False, separators=(",", ":"))
    if (size := len(text.encode())) > JSON_BYTES_MAX:
        raise ValueError(f"{subject} must fit into {JSON_BYTES_MAX} bytes of JSON, not {size}")
    return text

"""Computes a digest of the variables that a function takes from outside, without calling it.

A changed digest does not prove a divergence, because a variable may only be used in a reason or a
log line.
"""

from __future__ import annotations

import inspect
import os
import re
import sys
import sysconfig
from collections import deque
from collections.abc import Iterable, Mapping
from enum import Enum
from functools import partial
from itertools import chain, islice
from types import CellType, CodeType, FunctionType, MemberDescriptorType, MethodType, ModuleType
from typing import Any

from ..types import Outcome, Reading
from ._call_stack import digest

# This many values take about as long as the three commits of a `once`.
_VALUES_MAX = 10_000
_LIBRARIES = tuple(
    path + os.sep
    for path in (
        os.path.dirname(os.path.dirname(__file__)),
        *map(sysconfig.get_path, ("stdlib", "purelib", "platlib")),
    )
)


def digest_inputs(function: object) -> str:
    """Returns an empty text if the variables are too many, or cannot be read."""
    try:
        return _Inputs().digest(function)
    except Exception:
        return ""


def _is_library(value: object) -> bool:
    module = (
        value
        if isinstance(value, ModuleType)
        else sys.modules.get((value if isinstance(value, type) else type(value)).__module__)
    )
    return module is not None and (vars(module).get("__file__") or _LIBRARIES[0]).startswith(
        _LIBRARIES
    )


class _Inputs:
    def __init__(self) -> None:
        self._texts: list[str] = []
        self._names: set[str] = set()
        """The names that the code may use. Only attributes with these names are read."""
        self._objects: list[tuple[object, set[str]]] = []
        """The program's own objects, each with the names that have been read from it."""

    def digest(self, function: object) -> str:
        pending = deque([function])
        # It keeps each object alive, so that no other object gets its id.
        seen: dict[int, tuple[int, object]] = {}
        for _ in range(_VALUES_MAX):
            if not pending:
                for owner, read in self._objects:
                    pending.extend(
                        _attribute(owner, name)
                        for name in sorted(self._names.intersection(dir(owner)) - read)
                    )
                    read.update(self._names)
            if not pending:
                return digest(*self._texts)

            value = pending.popleft()
            if value is None or isinstance(value, int | float | str | bytes | Enum):
                self._texts.append(str(value))
                self._names.add(str(value))
            elif id(value) not in seen:
                seen[id(value)] = len(seen), value
                pending.extend(islice(self._parts(value), max(0, _VALUES_MAX - len(pending))))
            else:
                self._texts.append(f"object {seen[id(value)][0]}")
        return ""

    def _parts(self, value: Any) -> Iterable[object]:
        match value:
            case partial():
                return value.func, value.args, value.keywords
            case MethodType() | staticmethod() | classmethod():
                return value.__func__, getattr(value, "__self__", None)
            case property():
                return [value.fget]
            case CellType():
                return [] if value == CellType() else [value.cell_contents]
            case FunctionType() if value.__code__.co_filename.startswith(_LIBRARIES):
                return value.__qualname__, value.__closure__
            case FunctionType():
                used = [value.__globals__.get(name) for name in _names(value.__code__)]
                return (
                    value.__code__,
                    value.__closure__,
                    value.__defaults__,
                    value.__kwdefaults__,
                    used,
                )
            case CodeType():
                return value.co_code, *value.co_names, *value.co_consts
            case Reading() | Outcome():
                return value.tag, value.value
            case Mapping():
                return chain.from_iterable(value.items())
            case list() | tuple() | deque():
                return value
            case set() | frozenset():
                return sorted(map(str, value))

        if not _is_library(value):
            self._names.update(
                ("__call__", "__getitem__", "__float__"),
                getattr(type(value), "__dataclass_fields__", ()),
            )
            self._objects.append((value, set()))
            return [type(value).__name__]
        if isinstance(value, ModuleType | type):
            return [value.__name__]
        if type(value).__module__.partition(".")[0] == "labkeeper":
            # The `repr` of a device may send a request.
            return [
                part for part in getattr(value, "__dict__", {}).values() if isinstance(part, str)
            ]
        if hasattr(value, "__array__") and not hasattr(value, "m_as"):
            return [value.__array__().ravel()[:_VALUES_MAX].tolist()]
        return [re.sub(r" at 0x\w+", "", repr(value))]


def _names(code: CodeType) -> list[str]:
    return [
        *code.co_names,
        *(
            name
            for inner in code.co_consts
            if isinstance(inner, CodeType)
            for name in _names(inner)
        ),
    ]


def _attribute(owner: object, name: str) -> object:
    """Reads an attribute without executing a getter."""
    found = inspect.getattr_static(owner, name, None)
    return getattr(owner, name, None) if isinstance(found, MemberDescriptorType) else found

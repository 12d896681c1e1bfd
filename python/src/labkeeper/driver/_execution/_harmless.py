"""Recognizes the work of an `@on` method that cannot change an instrument without the write guard.
Anything unknown counts as harmful.
"""

from __future__ import annotations

import collections
import dis
import enum
import inspect
import logging
import re
from types import CodeType, FunctionType, ModuleType
from typing import Any

from .._authoring._effects import first_effect
from .._declarations._class import Driver, Member
from .._links._link import Link

_QUERY = re.compile(r"[*:]?[A-Za-z][\w:]*\?( [\w,]+)?\s*")
# These packages compute or log.
_PACKAGES = {
    "collections",
    "contextlib",
    "datetime",
    "decimal",
    "json",
    "logging",
    "math",
    "numpy",
    "re",
    "statistics",
    "time",
}
# These reach a file, or an object that the code does not name.
_INDIRECT = {
    "__class__",
    "__dict__",
    "__import__",
    "eval",
    "exec",
    "getattr",
    "globals",
    "open",
    "setattr",
    "super",
    "vars",
}
_DATA = (
    bool,
    bytearray,
    bytes,
    complex,
    float,
    int,
    str,
    type(None),
    enum.Enum,
    logging.Logger,
    Member,
)


def is_plain_query(data: bytes) -> bool:
    """Returns whether this is one SCPI query that neither measures nor clears anything."""
    text = bytes(data).decode("latin-1")
    return bool(_QUERY.fullmatch(text)) and first_effect([text], [], is_setting=False) is None


def is_harmless(driver: Driver, method: object) -> bool:
    """Returns whether a method, and each function that it names, uses only plain data, getters,
    setters and actions.
    """
    # With either method, any use of an attribute can execute unknown code.
    if hasattr(type(driver), "__getattr__") or type(driver).__setattr__ is not object.__setattr__:
        return False

    waiting = [method]
    seen: dict[int, object] = {
        id(known): known for known in (driver, Driver.push, Driver.push_block)
    }
    while waiting:
        if id(value := waiting.pop()) not in seen:
            seen[id(value)] = value
            if (parts := _parts(driver, value)) is None:
                return False
            waiting += parts
    return True


def _parts(driver: Driver, value: Any) -> list[Any] | None:
    """Returns the objects that code can reach through a value, or None if the value may lead to an
    instrument.
    """
    kind = type(value)
    if isinstance(value, _DATA) or kind is Link or kind.__module__ == "labkeeper.types":
        return []
    if kind in (dict, collections.defaultdict, collections.OrderedDict):
        return [*value, *value.values()]
    if kind in (list, tuple, set, frozenset, collections.deque):
        return list(value)
    if inspect.ismethod(value):
        return [value.__func__, value.__self__]

    module = (
        value.__name__
        if kind is ModuleType
        else getattr(value if callable(value) else kind, "__module__", None)
    )
    if str(module).partition(".")[0] in _PACKAGES and not hasattr(value, "__wrapped__"):
        return []
    if kind is FunctionType:
        return (
            []
            if value.__code__.co_qualname.startswith("Guard._wrap_write.")
            else _named(driver, value)
        )
    return [] if isinstance(value, type) and issubclass(value, BaseException) else None


def _named(driver: Driver, function: FunctionType) -> list[Any] | None:
    named = [
        function.__defaults__,
        function.__kwdefaults__,
        *(cell.cell_contents for cell in function.__closure__ or ()),
    ]
    codes = [function.__code__]
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
        for instruction in dis.get_instructions(code):
            if instruction.opcode not in dis.hasname:
                continue
            if instruction.opname == "IMPORT_NAME" or (name := instruction.argval) in _INDIRECT:
                return None

            # Any attribute may be one of the driver, because `self` can have other names.
            is_global = instruction.opname == "LOAD_GLOBAL"
            named.append(
                function.__globals__.get(name)
                if is_global
                else inspect.getattr_static(driver, name, None)
            )
    return named

"""The public API of the package as lines of text: one for each name, base class, parameter and
default value.

Before a release, record it: `python python/tests/public_api.py >
tests/released/VERSION/promises/python.txt`.
"""

import dataclasses
import dis
import importlib
import inspect
import re
from collections.abc import Callable, Iterator
from typing import Any

# Each of these modules lists its public names in `__all__`.
MODULES = [
    "",
    ".aio",
    ".driver",
    ".driver.bench",
    ".ophyd",
    ".program",
    ".qt",
    ".recording",
    ".testing",
]
# The special methods that callers rely on. Python and `dataclasses` generate others, which differ
# between versions of Python.
PROTOCOLS = re.compile("__(a?enter|a?exit|a?iter|len|getitem|contains|bool|int|float|call)__")


def _is_in_package(member: Any) -> bool:
    return getattr(member, "__module__", "").partition(".")[0] == "labkeeper"


def _parameter_lines(name: str, function: Callable[..., Any], *, has_self: bool) -> Iterator[str]:
    yield f"{name}()"
    parameters = list(inspect.signature(function).parameters.values())[has_self:]
    for position, parameter in enumerate(parameters, 1):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield (
                f"{name}() takes any "
                f"{'arguments' if parameter.kind is parameter.VAR_POSITIONAL else 'keywords'}"
            )
        elif not parameter.name.startswith("_"):
            if parameter.kind is not parameter.KEYWORD_ONLY:
                yield f"{name}() takes {parameter.name} at position {position}"
            if parameter.kind is not parameter.POSITIONAL_ONLY:
                yield f"{name}() takes {parameter.name} by keyword"
            if parameter.default is parameter.empty:
                yield f"{name}() requires {parameter.name}"
            elif isinstance(parameter.default, bool | int | float | str | tuple | None):
                yield f"{name}() defaults to {parameter.name}={parameter.default!r}"


def _function_lines(name: str, function: Callable[..., Any], *, has_self: bool) -> Iterator[str]:
    if inspect.iscoroutinefunction(function):
        yield f"{name}() is async"
    yield from _parameter_lines(name, function, has_self=has_self)


def _members(cls: type[Any]) -> set[str]:
    """The names that a class defines or annotates, and the attributes that its constructor
    assigns.
    """
    constructor = vars(cls).get("__init__")
    instructions = dis.get_instructions(constructor) if inspect.isfunction(constructor) else ()
    return {
        *vars(cls),
        *inspect.get_annotations(cls),
        *(op.argval for op in instructions if op.opname == "STORE_ATTR"),
    }


def _class_lines(name: str, cls: type[Any]) -> Iterator[str]:
    package_bases = [base for base in cls.__mro__ if _is_in_package(base)]
    for base in {*cls.__bases__, *package_bases} - {cls, object}:
        if not base.__name__.startswith("_") and "._" not in base.__module__:
            yield f"{name} inherits from {base.__name__}"
    # Only the package can call a constructor that needs its private session.
    if (
        _is_in_package(cls.__init__) or dataclasses.is_dataclass(cls)
    ) and "session" not in inspect.signature(cls.__init__).parameters:
        yield from _parameter_lines(name, cls.__init__, has_self=True)
    for member in {member for base in package_bases for member in _members(base)}:
        value = inspect.getattr_static(cls, member, None)
        # The Qt binding adds `staticMetaObject`.
        if (
            PROTOCOLS.fullmatch(member) or not member.startswith("_")
        ) and member != "staticMetaObject":
            yield f"{name}.{member}"
            if inspect.isfunction(value) or isinstance(value, classmethod | staticmethod):
                yield from _function_lines(
                    f"{name}.{member}", getattr(cls, member), has_self=inspect.isfunction(value)
                )


def lines() -> set[str]:
    """The API of the package that `import labkeeper` finds."""
    found: set[str] = set()
    for suffix in MODULES:
        module = importlib.import_module(f"labkeeper{suffix}")
        for public in module.__all__:
            name, member = f"{module.__name__}.{public}", getattr(module, public)
            found.add(name)
            if inspect.isclass(member):
                found.update(_class_lines(name, member))
            elif inspect.isfunction(member):
                found.update(_function_lines(name, member, has_self=False))
    return found


if __name__ == "__main__":
    print(*sorted(lines()), sep="\n")

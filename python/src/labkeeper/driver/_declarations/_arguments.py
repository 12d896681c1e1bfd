"""Checks the JSON arguments of an action against the annotations of its method, and converts them.
It does no I/O.
"""

from __future__ import annotations

import dataclasses
import enum
import inspect
import reprlib
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Literal

from ..._formats._time import seconds

Converter = Callable[[Any], Any]


class Parameters:
    """The parameters of a method or a dataclass. An annotation that JSON cannot satisfy raises
    `TypeError`.
    """

    def __init__(self, function: Callable[..., object]) -> None:
        parameters = list(inspect.signature(function).parameters.values())[
            0 if isinstance(function, type) else 1 :
        ]
        hints = typing.get_type_hints(function) if parameters else {}
        self._signature = inspect.Signature(parameters)
        self._converters: dict[str, tuple[Converter, str]] = {}
        for parameter in parameters:
            name = parameter.name
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(
                    f"{function.__qualname__}: give each parameter a name, instead of *{name}"
                )
            if name not in hints or (convert := _converter(hints[name])) is None:
                allowed = (
                    "bool, int, float, str, timedelta, an enum, a Literal, a dataclass, a list, "
                    "tuple, dict or union of these, or Any"
                )
                raise TypeError(f"{function.__qualname__}: annotate {name} as {allowed}")

            self._converters[name] = (
                convert,
                hints[name].__name__ if isinstance(hints[name], type) else str(hints[name]),
            )
        self.names = tuple(self._converters)

    def default(self, name: str) -> object:
        """Returns a parameter's default value, or `inspect.Parameter.empty`."""
        return self._signature.parameters[name].default

    def bind(self, arguments: Mapping[str, Any]) -> inspect.BoundArguments:
        """Returns the converted arguments. Raises `ValueError` with a message for the caller if
        they do not fit.
        """
        if unknown := [name for name in arguments if name not in self.names]:
            raise ValueError(
                f"there is no parameter {unknown[0]}; the parameters are: "
                f"{', '.join(self.names) or 'none'}"
            )

        bound = self._signature.bind_partial()
        for name, (convert, description) in self._converters.items():
            if name in arguments:
                try:
                    bound.arguments[name] = convert(arguments[name])
                # A dataclass may check its fields, and raise any exception.
                except Exception as error:
                    detail = f" ({error})" if str(error) else ""
                    raise ValueError(
                        f"{name} must be {description}, not {reprlib.repr(arguments[name])}{detail}"
                    ) from None
            elif self._signature.parameters[name].default is inspect.Parameter.empty:
                raise ValueError(f"the argument {name} is missing")

        bound.apply_defaults()
        return bound


def _require(value: Any, *kinds: type) -> Any:
    """Returns the value if it has exactly one of the types. A bool therefore does not count as a
    number.
    """
    if type(value) not in kinds:
        raise ValueError
    return value


def _one_of(choices: Sequence[tuple[Any, Any]]) -> Converter:
    """Returns a converter for pairs of a JSON value and its meaning."""

    def convert(value: Any) -> Any:
        for key, meaning in choices:
            if key == value and isinstance(key, bool) == isinstance(value, bool):
                return meaning
        raise ValueError(f"choose from {', '.join(repr(key) for key, _ in choices)}")

    return convert


def _first_that_fits(converters: Sequence[Converter]) -> Converter:
    def convert(value: Any) -> Any:
        for converter in converters:
            try:
                return converter(value)
            except ValueError:
                continue
        raise ValueError

    return convert


def _to_int(value: Any) -> int:
    return (
        int(value) if isinstance(value, float) and value.is_integer() else int(_require(value, int))
    )


def _converter(hint: Any) -> Converter | None:
    """Returns the function that converts a JSON value to this type, or `None` for an unsupported
    type.
    """
    origin = typing.get_origin(hint) or hint
    inner = typing.get_args(hint)
    if hint in (Any, object):
        return lambda value: value
    if hint in (bool, str, type(None)):
        return lambda value: _require(value, hint)
    if hint is int:
        return _to_int
    if hint is float:
        return lambda value: float(_require(value, int, float))
    if hint is timedelta:
        return lambda value: timedelta(seconds=seconds(_require(value, str, int, float)))
    if origin is Literal:
        return _one_of([(choice, choice) for choice in inner])
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return _one_of([(key, member) for member in hint for key in (member.name, member.value)])
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        fields = Parameters(hint)
        return lambda value: hint(**fields.bind(_require(value, dict)).arguments)

    optional_parts = [_converter(part) for part in inner if part is not ...]
    parts = [part for part in optional_parts if part] or [lambda value: value]
    if None in optional_parts:
        return None
    if origin in (typing.Union, types.UnionType):
        return _first_that_fits(parts)
    if origin is tuple and inner and ... not in inner:
        return lambda value: tuple(
            part(item) for part, item in zip(parts, _require(value, list), strict=True)
        )
    if origin in (list, tuple, Sequence):
        return lambda value: (tuple if origin is tuple else list)(
            map(parts[0], _require(value, list))
        )
    if origin in (dict, Mapping) and inner[:1] in ((), (str,)):
        return lambda value: {key: parts[-1](item) for key, item in _require(value, dict).items()}
    return None

"""Describes a PyMeasure instrument. It implements `Library`.

`Instrument.control` keeps a property's command, validator and values only as the default arguments
of its getter and setter. Units appear only in the docstrings.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterator
from typing import Any
from unittest import mock

from pymeasure.instruments import Instrument, validators
from pymeasure.instruments.common_base import CommonBase

from .._declarations._class import Value
from ._model import Quantity, Unsupported, is_number
from ._stand_in import StandIn

NAME = "pymeasure"
BASE = Instrument
POSITIONAL = ("adapter",)
GENERIC = {"id", "status", "complete", "options", "next_error", "error", "errors"}
DEPENDS_ON_RESPONSES = False
GET = "self.instrument.{path}"
SET = "self.instrument.{path} = {value}"
# `shutdown()` would switch outputs off after each communication error.
CLOSE = ["self.instrument.adapter.close()", "super().close()"]
LEADING_ARGUMENTS = "address"

_SPELLED_UNITS = {
    "volt": "V", "millivolt": "mV", "amp": "A", "ampere": "A", "milliamp": "mA", "watt": "W",
    "milliwatt": "mW", "ohm": "ohm", "hertz": "Hz", "second": "s", "sec": "s", "millisecond": "ms",
    "microsecond": "us", "minute": "min", "kelvin": "K", "celsius": "degC",
    "degrees celsius": "degC", "degree celsius": "degC", "degrees c": "degC", "°c": "degC",
    "degree": "deg", "tesla": "T", "gauss": "G", "percent": "%", "meter": "m", "nanometer": "nm",
    "farad": "F",
}  # fmt: skip
_SYMBOL = r"[pnumkMG]?(?:Hz|Vpp|Vrms|Pa|bar|[VAWsm])|dB[mc]?|degC|Torr|[KT%]"
_UNIT = re.compile(
    r"\bin "
    rf"(?:(?i:({'|'.join(sorted(_SPELLED_UNITS, key=len, reverse=True))})s?)|({_SYMBOL}))(?![\w/"
    r"^*]| per )"
)
_TYPE_NAMES = {
    "bool": bool,
    "boolean": bool,
    "int": int,
    "integer": int,
    "float": float,
    "floating point": float,
    "str": str,
    "string": str,
}
_TYPE = re.compile(rf"(?i)(?:\(|^An? )({'|'.join(_TYPE_NAMES)})\b")


def construct(cls: type, link: StandIn, arguments: dict[str, Value]) -> Any:
    try:
        return _construct_with_address(cls, link, arguments)
    except Exception as error:
        if link.has_communicated():
            raise
        failure = error

    # Some classes accept only an adapter object.
    link.is_adapter = True
    try:
        instrument = cls(link.pymeasure(), **arguments)
    except Exception:
        if link.has_communicated():
            raise
        raise failure from None

    if getattr(instrument.adapter, "_link", None) is not link:
        raise TypeError("the class replaces the adapter that it is given")
    return instrument


def _construct_with_address(cls: type, link: StandIn, arguments: dict[str, Value]) -> Any:
    base_init = Instrument.__init__

    def init_noting_terminators(self: Any, *positional: Any, **options: Any) -> None:
        # A raw TCP link may lead to a serial server, where the serial terminators apply.
        for name, value in options.get("asrl", {}).items():
            if name.endswith("_termination"):
                link.socket_options[name] = value
        base_init(self, *positional, **options)

    with (
        mock.patch.object(Instrument, "__init__", init_noting_terminators),
        link.as_address() as address,
    ):
        instrument = cls(address, **arguments)
    if link.resource is None:
        raise TypeError("the class does not open the address that it is given")
    return instrument


def close(instrument: Any) -> None:
    pass


def members(
    instrument: Any, prefix: str = "", parents: tuple[Any, ...] = ()
) -> Iterator[tuple[str, Any]]:
    for name, member in inspect.getmembers(
        type(instrument), lambda member: isinstance(member, property)
    ):
        if not name.startswith("_"):
            yield prefix + name, (instrument, name, member)

    for name, child in list(vars(instrument).items()):
        if (
            isinstance(child, CommonBase)
            and name.isidentifier()
            and not name.startswith("_")
            and child not in (instrument, *parents)
        ):
            yield from members(child, f"{prefix}{name}.", (instrument, *parents))


def _definition(owner: Any, member: Any) -> dict[str, Any]:
    """Returns the arguments of `Instrument.control`, with the overrides of a dynamic property. It
    is empty for any other property.
    """
    if not getattr(member.fget, "__qualname__", "").startswith("CommonBase.control."):
        return {}

    found = dict(inspect.getclosurevars(member.fget).nonlocals)
    for function in filter(None, (member.fget, member.fset)):
        found |= {
            name: parameter.default
            for name, parameter in inspect.signature(function).parameters.items()
        }

    if hasattr(member, "prefix"):
        found = {
            key: getattr(owner, f"{member.prefix}{member.name}_{key}", value)
            for key, value in found.items()
        }
    return found


def describe(name: str, path: str, member: Any, stand_in: StandIn) -> Quantity:
    owner, attribute, prop = member
    definition = _definition(owner, prop)
    if prop.fget is None or definition.get("get_command", "") is None:
        raise Unsupported("it cannot be read")

    text = " ".join(
        (prop.fget.__doc__ or prop.__doc__ or "")
        .removesuffix("(dynamic)")
        .strip()
        .partition("\n\n")[0]
        .split()
    )
    sentence = re.split(r"(?<=\.) (?=[A-Z:])", text)[0]
    if re.search(r"(?i)\b(list|tuple|array|dict|dictionary)\b", sentence):
        raise Unsupported("it has several values")

    unit = _UNIT.search(sentence)
    quantity = Quantity(
        name,
        path,
        description=sentence,
        unit=(unit[2] or _SPELLED_UNITS[unit[1].lower()]) if unit else "",
        has_setter=prop.fset is not None and definition.get("set_command", "") is not None,
        write=lambda value: setattr(owner, attribute, value),
    )
    if not definition:
        quantity.find_wait(prop.fset, owner)

    values = definition.get("values", ())
    validator = definition.get("validator")
    if definition.get("map_values"):
        # Several keys may stand for one response. The getter returns the first of them.
        if isinstance(values, dict):
            responses = list(values.values())
            values = [
                key
                for index, key in enumerate(values)
                if responses.index(responses[index]) == index
            ]

        quantity.set_choices(values, is_mapped=True)
        stand_in.record(lambda: getattr(owner, attribute))
        return quantity

    observed = stand_in.kind_of(lambda: getattr(owner, attribute))
    command = str(definition.get("set_command") or "")
    if validator in (validators.strict_discrete_set, validators.truncated_discrete_set):
        quantity.set_choices(values, is_mapped=False)
    elif (
        validator in (validators.strict_range, validators.truncated_range)
        and len(values)
        and all(map(is_number, values))
    ):
        quantity.set_limits(min(values), max(values))
        is_scaled = getattr(definition["set_process"], "__module__", "") != CommonBase.__module__
        quantity.kind = (
            int
            if re.search(r"%\d*[di]", command) and not is_scaled and observed is not str
            else float
        )

    if quantity.kind is None:
        _infer_kind(quantity, observed, command)
    if quantity.kind is bool and observed not in (bool, int, float):
        quantity.kind = str
        quantity.has_setter = False  # Any text would count as true.
        quantity.may_be_number = True
    return quantity


def _infer_kind(quantity: Quantity, observed: type | None, set_command: str) -> None:
    """Finds the type of a property without a validator. PyMeasure returns a float for a response
    that is a number, and otherwise a text, so an observed float says little about the real one.
    """
    hint = _TYPE.search(quantity.description)
    documented = _TYPE_NAMES[hint[1].lower()] if hint else None

    if observed in (bool, int):
        quantity.kind = observed
    elif documented:
        quantity.kind = documented
        quantity.may_be_number = documented is str
    elif observed is str:
        quantity.kind = str
    elif quantity.unit or re.search(r"%[-+ 0-9.]*[dieEfgG]", set_command):
        quantity.kind = float
    elif observed and "%s" not in set_command:
        quantity.kind = observed
    else:
        quantity.guess_kind()

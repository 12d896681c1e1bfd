"""Describes a QCoDeS instrument. It implements `Library`.

The parameters exist only in an instance, whose constructor queries the instrument.
"""

from __future__ import annotations

import importlib
import keyword
from collections.abc import Iterator
from typing import Any

from .._declarations._class import Value
from ._model import Quantity, Unsupported
from ._stand_in import StandIn
from ._waiting import LONG_SLEEP_S, Wait

# These imports are dynamic, so that type checks give the same result with and without QCoDeS.
_instrument, _parameters, _validators = (
    importlib.import_module(f"qcodes.{name}") for name in ("instrument", "parameters", "validators")
)

NAME = "qcodes"
BASE = _instrument.VisaInstrument
POSITIONAL = ("name", "address")
GENERIC = {"IDN", "timeout"}
DEPENDS_ON_RESPONSES = True
GET = "self.instrument.{path}.get()"
SET = "self.instrument.{path}.set({value})"
# QCoDeS refuses a second instrument of the same name until the first is closed.
CLOSE = ["self.instrument.close()", "super().close()"]
LEADING_ARGUMENTS = '"instrument", address'
# The default validator of integers has these bounds.
_INT_UNBOUNDED = 10**18


def construct(cls: type, link: StandIn, arguments: dict[str, Value]) -> Any:
    with link.as_address() as address:
        return cls("instrument", address, **arguments)


def close(instrument: Any) -> None:
    _instrument.Instrument.close(instrument)


def members(
    instrument: Any, prefix: str = "", seen: set[int] | None = None
) -> Iterator[tuple[str, Any]]:
    """Yields the parameters of the instrument and its modules. A module that is also in a channel
    list appears once, under its name.
    """
    seen = set() if seen is None else seen
    if id(instrument) in seen:
        return
    seen.add(id(instrument))

    def attributes(mapping: dict[str, Any]) -> list[tuple[str, Any]]:
        named = [
            (name, value)
            for name, value in mapping.items()
            if name.isidentifier() and not keyword.iskeyword(name)
        ]
        return [
            (name, value)
            for name, value in named
            if not name.startswith("_") and getattr(instrument, name, None) is value
        ]

    yield from ((prefix + name, parameter) for name, parameter in attributes(instrument.parameters))
    for name, module in sorted(
        attributes(instrument.submodules),
        key=lambda item: isinstance(item[1], _instrument.ChannelTuple),
    ):
        if isinstance(module, _instrument.ChannelTuple):
            for index, channel in enumerate(module):
                yield from members(channel, f"{prefix}{name}[{index}].", seen)
        else:
            yield from members(module, f"{prefix}{name}.", seen)


def describe(name: str, path: str, member: Any, stand_in: StandIn) -> Quantity:
    vals = member.vals
    if not isinstance(member, _parameters.Parameter) or isinstance(
        vals, (_validators.Arrays, _validators.Lists, _validators.Sequence)
    ):
        raise Unsupported("it has several values")
    if not member.gettable:
        raise Unsupported("it cannot be read")
    if getattr(member.get_raw, "__name__", "") == "_get_manual_parameter":
        raise Unsupported("the class stores it instead of reading it from the instrument")

    label = "" if member.label == member.name else member.label
    quantity = Quantity(
        name, path, description=str(label), unit=str(member.unit or ""), has_setter=member.settable
    )
    if member.settable:
        quantity.write = member.set
        if member.step:
            quantity.wait = Wait.STEPS
        elif member.inter_delay + member.post_delay >= LONG_SLEEP_S:
            quantity.wait = Wait.PAUSE

        # A function that was passed as `set_cmd` is inside a `Command`.
        quantity.find_wait(
            getattr(member.set_raw, "_cmd", member.set_raw),
            member.instrument,
            member.root_instrument,
            member,
        )

    if member.val_mapping:
        quantity.set_choices(member.inverse_val_mapping.values(), is_mapped=True)
        stand_in.record(member.get)
        return quantity

    observed = stand_in.kind_of(member.get)
    if isinstance(vals, _validators.Ints):
        quantity.kind = int
        if max(abs(vals.min_value), abs(vals.max_value)) < _INT_UNBOUNDED:
            quantity.set_limits(vals.min_value, vals.max_value)
    elif isinstance(vals, _validators.Numbers):
        quantity.kind = float
        quantity.set_limits(vals.min_value, vals.max_value)
    elif isinstance(vals, (_validators.Enum, _validators.OnOff, _validators.Bool)):
        quantity.set_choices(vals.valid_values, is_mapped=False)

    if quantity.kind is bool and observed not in (bool, int, float):
        quantity.kind = str
        quantity.has_setter = False  # Any text would count as true.
        quantity.may_be_number = True
    if quantity.kind is None:
        _infer_kind(quantity, observed, member.get_parser)
    return quantity


def _infer_kind(quantity: Quantity, observed: type | None, parser: Any) -> None:
    """Finds the type of a parameter without a validator of numbers or choices."""
    # A parameter without a parser returns the response as text, even if it has a unit.
    is_unparsed_number = observed is str and parser is None and quantity.unit

    if observed and not is_unparsed_number:
        quantity.kind = observed
    elif parser in (int, float):
        quantity.kind = parser
    elif quantity.unit:
        quantity.kind = float
    else:
        quantity.guess_kind()

"""The sentences with which `driver wrap` tells the user what to check. It does no I/O."""

from __future__ import annotations

from .._links._link import SOCKET_NAME
from . import _source
from ._model import Quantity
from ._stand_in import StandIn
from ._waiting import Wait

# A longer list of tags would hide the remedy after it.
NAMES_SHOWN_MAX = 8
# This covers two responses with the default timeout of QCoDeS.
USUAL_TIMEOUT_S_MAX = 11


def about_constructor(
    name: str, stand_in: StandIn, startup: list[str], *, has_link: bool
) -> list[str]:
    notes = []
    if startup:
        notes.append(
            f"warning: at every takeover, {name} sends {', '.join(map(repr, startup))}; check that "
            "this changes no output"
        )

    # A real socket or serial port has no device clear.
    is_stream = stand_in.address.endswith("::SOCKET") or stand_in.address.startswith("ASRL")
    if stand_in.has_cleared and not (has_link and is_stream):
        notes.append(
            f"on GPIB, USB, VXI-11 and HiSLIP, {name} sends a device clear at every takeover; "
            "check that this changes no output"
        )
    if stand_in.is_adapter:
        notes.append(
            f"warning: {name} fails with an address, so it gets an adapter and none of its own "
            "link settings; if its terminator is not LF, set self.link.send_end and receive_end "
            "in open()"
        )
    if not has_link and stand_in.address != SOCKET_NAME:
        notes.append(f"{name} does not work over raw TCP; give it a serial or VISA link")
    return notes


def about_timeout(timeout_s: int) -> list[str]:
    if timeout_s <= USUAL_TIMEOUT_S_MAX:
        return []
    return [
        f"warning: the class lets one call take about {timeout_s} s, so a silent instrument is "
        "noticed only after that time; lower the driver's device_timeout if yours needs less"
    ]


def about_types(quantities: list[Quantity]) -> list[str]:
    guessed = [quantity for quantity in quantities if quantity.is_guessed]
    if not guessed:
        return []
    return [
        f"the type of {_names(guessed)} is a guess; a tag of the wrong type is bad, so check each "
        "with `labkeeper driver run`"
    ]


def about_wait(quantity: Quantity) -> str:
    if not quantity.is_long:
        return (
            f"warning: the setter of {quantity.name} waits, and the tag has no readback; increase "
            "the driver's device_timeout to cover it"
        )
    if quantity.wait == Wait.PAUSE and not quantity.stop:
        return (
            f"the setter of {quantity.name} pauses, and a stop only ends that pause; if the "
            f"instrument moves meanwhile, complete stop_{quantity.name}"
        )

    start = (
        f"the setter of {quantity.name} waits for the instrument, so it may take "
        f"{_source.SETTER_TIMEOUT}"
    )
    if quantity.stop:
        return (
            f"{start}; check that {quantity.stop}() halts the instrument, because a stop calls it"
        )
    if quantity.wait == Wait.STEPS:
        return f"{start}; a stop ends its steps"

    return (
        f"warning: {start}, but the class has no method that halts the instrument; a stop fails "
        f"until you complete stop_{quantity.name}"
    )


def _names(quantities: list[Quantity]) -> str:
    shown = ", ".join(quantity.name for quantity in quantities[:NAMES_SHOWN_MAX])
    more = len(quantities) - NAMES_SHOWN_MAX
    return f"{shown} and {more} more" if more > 0 else shown

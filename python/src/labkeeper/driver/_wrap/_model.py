"""The description of an instrument class, independent of its library."""

from __future__ import annotations

import math
import numbers
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from .._declarations._class import Value
from ._waiting import Wait, stop_method, wait_of

if TYPE_CHECKING:
    from ._stand_in import StandIn

# The limits of site.toml for the labels of a tag.
LABELS_MAX = 256
LABEL_BYTES_MAX = 64
# A name that ends in one of these words is probably that of a number.
_NUMBER_WORDS = {
    "amplitude", "angle", "aperture", "attenuation", "bandwidth", "compliance", "count", "current",
    "delay", "field", "frequency", "gain", "level", "limit", "offset", "period", "phase", "points",
    "position", "power", "pressure", "range", "rate", "resistance", "resolution", "setpoint",
    "span", "start", "step", "stop", "temperature", "thickness", "time", "timer", "value",
    "voltage", "wavelength", "width",
}  # fmt: skip


class Unsupported(Exception):
    """A property or parameter cannot be a tag. The message is the reason."""


@dataclass
class Quantity:
    """A property of PyMeasure or a parameter of QCoDeS. `path` leads to it from the instrument, as
    in `ch_1.voltage`.
    """

    name: str
    path: str
    description: str
    unit: str
    has_setter: bool
    kind: type | None = None
    limits: tuple[float, float] | None = None
    choices: tuple[Any, ...] = ()
    """The only values that the class accepts."""
    has_labels: bool = False
    is_writable: bool = False
    effect: str | None = None
    """A message of the getter that can change the instrument. Such a quantity is not polled."""
    is_guessed: bool = False
    """Whether neither the class nor a simulated response has shown the type."""
    may_be_number: bool = False
    """Whether the class can return a number for this text."""
    allowed_s: float = 0.0
    """How long the class lets its getter or its ordinary setter take."""
    write: Callable[[Any], object] | None = None
    """Calls the setter of the inspected instance."""
    wait: Wait = Wait.NONE
    stop: str | None = None
    """The path of the method that seems to halt a move."""

    @property
    def is_long(self) -> bool:
        """Whether it gets a long setter, which needs a readback."""
        return self.is_writable and self.wait != Wait.NONE and not self.effect

    def find_wait(self, setter: Any, owner: Any, *others: Any) -> None:
        """Examines the function that sets the quantity. It can call the methods of its `owner` and
        of `others`.
        """
        wait = wait_of(setter, [owner, *others])
        if wait != Wait.NONE and (method := stop_method(owner)):
            self.stop = self.path[: self.path.rfind(".") + 1] + method
        self.wait = max(self.wait, wait)

    def guess_kind(self) -> None:
        """Chooses the type by the name, when nothing else shows it."""
        last_word = re.split(r"[._]", self.path.rstrip("_").lower())[-1]
        self.kind = float if last_word in _NUMBER_WORDS else str
        self.is_guessed = True

    def example(self) -> Any:
        """Returns a value that the setter is likely to accept."""
        if self.choices:
            return self.choices[0]
        assert self.kind
        return self.kind(self.limits[1] if self.limits else 1)

    def set_limits(self, low: Any, high: Any) -> None:
        if is_number(low) and is_number(high) and -math.inf < low < high < math.inf:
            self.limits = _plain(low), _plain(high)

    def set_choices(self, values: Iterable[Any], *, is_mapped: bool) -> None:
        """Derives the type from the accepted values.

        Texts become labels only if the class maps the instrument's responses to them. Otherwise the
        instrument may respond with another spelling, such as IMM for IMMediate.
        """
        choices = tuple(values)
        if not choices:
            return

        if all(type(choice) is bool for choice in choices):
            self.kind = bool
        elif all(map(is_number, choices)):
            self.kind = (
                int if all(isinstance(choice, numbers.Integral) for choice in choices) else float
            )
            self.choices = tuple(sorted(map(_plain, choices)))
            self.set_limits(self.choices[0], self.choices[-1])
        elif all(isinstance(choice, str) for choice in choices):
            self.kind = str
            self.choices = tuple(str.__str__(choice) for choice in choices)
            is_distinct = len({choice.lower() for choice in choices}) == len(choices) <= LABELS_MAX
            self.has_labels = is_mapped and is_distinct and all(map(_is_label, choices))
            self.may_be_number = True  # An instrument may respond with 1 after ON.
        else:
            # The values have several types, so only a text can show all of them.
            self.kind = str
            self.may_be_number = True
            self.has_setter &= any(isinstance(choice, str) for choice in choices)


def is_number(value: object) -> bool:
    return isinstance(value, numbers.Real) and not isinstance(value, bool)


def _plain(number: Any) -> float:
    return int(number) if isinstance(number, numbers.Integral) else float(number)


def _looks_like_number(text: str) -> bool:
    try:
        float(text)
    except ValueError:
        return False
    return True


def _is_label(text: str) -> bool:
    """Returns whether site.toml accepts the text as a label. It must not look like a value."""
    return (
        0 < len(text.encode()) <= LABEL_BYTES_MAX
        and text.isprintable()
        and text == text.strip()
        and text not in ("true", "false")
        and not _looks_like_number(text)
    )


class Library(Protocol):
    """The interface of the modules `_pymeasure` and `_qcodes`."""

    NAME: str
    BASE: type
    """The base of the classes that can use a link."""
    POSITIONAL: tuple[str, ...]
    """The positional arguments of a constructor."""
    GENERIC: set[str]
    """Members that are not polled unless the user names them."""
    DEPENDS_ON_RESPONSES: bool
    GET: str
    SET: str
    """Templates of the code that reads and writes a quantity."""
    CLOSE: list[str]
    LEADING_ARGUMENTS: str
    """The code of the constructor's positional arguments."""

    def construct(self, cls: type, link: StandIn, arguments: dict[str, Value]) -> Any: ...
    def close(self, instrument: Any) -> None: ...
    def members(self, instrument: Any) -> Iterator[tuple[str, Any]]:
        """Yields each member's path with the object that `describe` takes."""

    def describe(self, name: str, path: str, member: Any, stand_in: StandIn) -> Quantity: ...

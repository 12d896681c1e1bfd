"""The immutable result types of `labkeeper` and `labkeeper.aio`. With the latter, methods that
contact the site must be awaited.
"""

from __future__ import annotations

import importlib
import numbers
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, cast

from ._client._arithmetic import Arithmetic, as_stored
from ._formats import _html
from ._formats._time import Duration
from ._released_names import without_older_names
from ._rpc._wire import Value as Value
from .errors import BadQuality, LabError

if TYPE_CHECKING:
    from numpy.typing import NDArray

# A value from the site: a bool, an int, a float, a str, an array, or None. Only the site knows a
# tag's type, and a union would make type checkers reject `reading.value * 2`.
TagValue: TypeAlias = Any
Wait = Literal["committed", "written", "verified"]
# The states that a node reports. A state from a later version of the node is "unspecified".
CommandState = Literal[
    "received",
    "validated",
    "committed",
    "dispatched",
    "written",
    "verified",
    "rejected",
    "expired",
    "superseded",
    "cancelled",
    "failed",
    "verify_failed",
    "unknown",
    "unspecified",
]


def _is_same(left: Any, right: Any) -> bool:
    """Compares two fields as a tuple would, so that a reading with NaN equals itself."""
    if hasattr(left, "shape") and hasattr(right, "shape"):
        return bool(
            (left.dtype, left.shape, left.tobytes()) == (right.dtype, right.shape, right.tobytes())
        )
    return left is right or (
        hasattr(left, "shape") == hasattr(right, "shape") and bool(left == right)
    )


class Via:
    """A reference to the client that returned an object. It is dropped when the object is pickled,
    for example for another process.
    """

    def __init__(self, lab: Any = None) -> None:
        self._lab = lab

    @property
    def lab(self) -> Any:
        if self._lab is None:
            raise RuntimeError(
                "this copy has no connection: fetch the object again, for example with "
                "lab.command(id)"
            )
        return self._lab

    # With the asyncio client, the next four methods return awaitables.

    def execute(self, plan: Any) -> Any:
        return self.lab._execute(plan)

    def wait_on(self, outcome: Outcome, until: Wait, timeout: Duration | None, check: bool) -> Any:
        return self.lab._wait_on(outcome, until, timeout, check)

    def steer_ramp(self, tag: str, how: str, reason: str) -> Any:
        return self.lab._steer(tag, how, reason)

    def handle_alarm(
        self, method: str, alarm: str, duration: Duration | None = None, **fields: Any
    ) -> Any:
        return self.lab._handle(method, alarm, duration, **fields)

    def __reduce__(self) -> tuple[Any, ...]:
        return Via, ()


@dataclass(frozen=True)
class SetpointLoss:
    """How a device differs from a setpoint that it once had."""

    actual: TagValue
    """The value of the tag or of its readback."""
    cause: str
    """The cause, for users; empty if it is not known."""


@dataclass(frozen=True)
class Setpoint:
    """A tag's desired value, and the state of the command that set it."""

    value: TagValue
    revision: int
    state: str
    actor: str
    reason: str
    command_id: str
    time: datetime | None = field(default=None, kw_only=True)
    """When it was set; `None` if that is not known."""
    lost: SetpointLoss | None = field(default=None, kw_only=True)
    """Set if the command was verified, but the device has another value now."""


@dataclass(frozen=True)
class RampStatus:
    """A setpoint that is approached in steps. `state` is "ramping", "held", "stopping", "stopped"
    or "done".
    """

    state: str
    target: TagValue
    rate_per_s: float
    at: TagValue
    time_to_target_s: float | None


@dataclass(frozen=True)
class Reading(Arithmetic):
    """A tag's latest sample.

    `float`, `int`, `bool`, a format such as ".2f", arithmetic, comparisons and NumPy all use its
    value. If the quality is bad, they raise `BadQuality`, and `value` is the last good value. Two
    readings are equal only if all their fields are equal. They can be added, subtracted and ordered
    only if their units do not differ.
    """

    tag: str
    value: TagValue
    unit: str
    quality: str
    time: datetime | None
    owner: str
    setpoint: Setpoint | None
    why: str = field(repr=False)
    type: str = field(repr=False)
    access: str = field(repr=False)
    limits: tuple[float, float] | None = field(repr=False)
    description: str = field(repr=False)
    labels: Mapping[int, str] = field(repr=False, hash=False)
    ramp: RampStatus | None = field(repr=False)
    is_array: bool = field(default=False, repr=False)
    """Whether the tag is an array. `value` is then a NumPy array from `measure` and `array`, and a
    short summary from other calls.
    """
    x: str = field(default="", repr=False)
    """The array tag that holds the x values of this array; empty if there is none."""
    parameters: tuple[str, ...] = field(default=(), repr=False, kw_only=True)
    """The names of an action's parameters, in order."""
    title: str = field(default="", repr=False, kw_only=True)
    """The tag's `title` in the site file; empty if it has none."""
    number_format: str = field(default="", repr=False, kw_only=True)
    """The format for the tag's `digits` or `decimals`, such as ".2f"; empty if it has neither."""
    is_on_request: bool = field(default=False, repr=False, kw_only=True)
    """Whether the tag is never polled, and is read only by `measure`."""
    unsettled: tuple[str, ...] = field(default=(), repr=False, compare=False, kw_only=True)
    """For a reading from `measure`: the tags that the same client had set, and that were still
    moving or had failed.
    """
    axis: Reading | None = field(default=None, repr=False, compare=False, kw_only=True)
    """For an array that was measured during a run: the reading of the tag `x`."""

    @property
    def is_good(self) -> bool:
        """Whether the quality is "good"."""
        return self.quality == "good"

    @property
    def is_bad(self) -> bool:
        """Whether the quality is bad. An uncertain reading is neither good nor bad."""
        return self.quality.startswith("bad")

    @property
    def label(self) -> str:
        """The tag's label for the value; empty if it has none."""
        return self.labels.get(self.value, "") if isinstance(self.value, int) else ""

    def checked(self) -> TagValue:
        """Returns the value. Raises `BadQuality` if its quality is bad.

        Examples:
            >>> lab.read("furnace/furnace-1/door_closed").checked()
            True
        """
        if self.is_bad or self.value is None:
            why = f" ({self.why})" if self.why else ""
            raise BadQuality(
                f"{self.tag} is {self.quality}{why}",
                remedy="Check .quality first; .value is the last good value.",
            )
        return self.value

    def to_numpy(self) -> NDArray[Any]:
        """Returns the array of a reading from `lab.measure` or `lab.array`. Raises `BadQuality` if
        its quality is bad.

        Examples:
            >>> lab.measure("hall/spec/spectrum").to_numpy().shape
            (3,)
        """
        value = self.checked()
        if not hasattr(value, "shape"):
            remedy = "fetch it with lab.measure() or lab.array()"
            raise TypeError(
                f"this reading of {self.tag} has only a summary; {remedy}"
                if self.is_array
                else f"{self.tag} is not an array"
            )
        return cast("NDArray[Any]", value)

    def with_value(self, value: Any, unit: str | None = None) -> Reading:
        """Returns a copy with a computed value. A row then has that value with the reading's unit,
        quality and axis.

        Args:
            value: The new value, such as a mean of several arrays.
            unit: Its unit, if that differs.

        Examples:
            >>> spectrum = lab.measure("hall/spec/spectrum")
            >>> spectrum.with_value(spectrum - spectrum).to_numpy().tolist()
            [0, 0, 0]
        """
        if self.is_array:
            value = importlib.import_module("numpy").asanyarray(value)
            if self.axis is not None and len(value) != len(self.axis.value):
                raise ValueError(
                    f"the new value of {self.tag} has {len(value)} points, and its axis has "
                    f"{len(self.axis.value)}; record the array itself"
                )
        return replace(self, value=value, unit=self.unit if unit is None else unit)

    def __float__(self) -> float:
        return float(self.checked())

    def __int__(self) -> int:
        return int(self.checked())

    def __bool__(self) -> bool:
        return bool(self.checked())

    def __format__(self, spec: str) -> str:
        return format(self.checked(), spec) if spec else str(self)

    def __eq__(self, other: Any) -> Any:
        if isinstance(other, Reading):
            return all(
                _is_same(getattr(self, each.name), getattr(other, each.name))
                for each in fields(self)
                if each.compare
            )
        if hasattr(other, "m_as"):
            raise TypeError(
                f"{self.tag} cannot be compared with a quantity: convert it to "
                f"{self.unit or 'a number'} with m_as()"
            )
        if self.is_array and other is not None and not isinstance(other, str):
            return self.to_numpy() == other

        if getattr(other, "shape", None) == ():
            other = other.item()
        if isinstance(other, str | numbers.Number):
            return self._has_value(other)
        return NotImplemented if self.is_bad or other is None else self.value == other

    def __hash__(self) -> int:
        # A reading equals its value, so `reading in {1, 2}` needs both to have the same hash.
        return hash(self.value if isinstance(self.value, Hashable) else self.tag)

    def _has_value(self, other: object) -> bool:
        value = self.checked()
        if isinstance(other, str) and other in self.labels.values():
            return self.label == other
        if isinstance(other, str) != isinstance(value, str):
            labels = (
                f"; its labels are {', '.join(map(repr, self.labels.values()))}"
                if self.labels
                else ""
            )
            raise TypeError(
                f"{self.tag} has the type {self.type}, and cannot be compared with "
                f"{other!r}{labels}"
            )
        return bool(value == as_stored(self, other))

    def __str__(self) -> str:
        return f"{self.tag} = {self._shown()} {self.unit}".rstrip() + (
            "" if self.is_good else f" ({self.quality})"
        )

    def _repr_html_(self) -> str:
        return readings_html([self], 1)

    def _shown(self) -> object:
        if self.is_array and hasattr(array := self.value, "shape"):
            return f"{array.dtype}[{'x'.join(map(str, array.shape))}]"
        return self.label or (
            _format_number(self.value, self.number_format or ".7g")
            if isinstance(self.value, float)
            else self.value
        )


def _format_number(value: float, spec: str) -> str:
    """Formats a number. With the format for a tag's `digits`, a number from 1 to 1,000,000 has no
    exponent, as in the web UI.
    """
    text = format(value, spec)
    if spec.startswith("#.") and spec.endswith("g") and "e+" in text and abs(float(text)) < 1e6:
        return f"{value:.0f}"
    # The default formats of widgets and readings keep all digits before the point, as the web UI
    # does.
    if spec in (".5g", ".7g") and "e+" in text and abs(value) < 1e12:
        return f"{value:.1f}".removesuffix(".0")
    return text.removesuffix(".")


def readings_html(readings: Iterable[Reading], count: int) -> str:
    rows = (
        (
            one.tag,
            one._shown(),
            one.unit,
            f"{one.quality} ({one.why})" if one.why else one.quality,
            one.time,
        )
        for one in readings
    )
    return _html.table(("tag", "value", "unit", "quality", "time"), rows, count)


@dataclass(frozen=True)
class Outcome:
    """The status of a setpoint or an action. It is truthy if it has no `error`.

    `replayed` is true if an earlier call had used the same `key`. This call then sent nothing to
    the device, and the status is that of the earlier command. The device may have another value by
    now.
    """

    id: str
    tag: str
    value: TagValue
    state: CommandState | Literal["in_doubt", "unsent"]
    revision: int = 0
    error: LabError | None = field(default=None, compare=False)
    owner: str = ""
    actor: str = field(default="", repr=False)
    reason: str = field(default="", repr=False)
    steps: Mapping[str, datetime] = field(default_factory=dict, repr=False, hash=False)
    ramp: RampStatus | None = field(default=None, repr=False)
    _via: Via = field(default=Via(), repr=False, compare=False)
    replayed: bool = field(default=False, compare=False, kw_only=True)
    arguments: Mapping[str, Any] = field(default_factory=dict, repr=False, hash=False)
    """The named arguments of an action."""
    result: Any = field(default=None, repr=False, hash=False)
    """The value that an action returned, decoded from JSON. A dataclass arrives as a dict."""
    progress: str = field(default="", repr=False)
    """The latest progress report of a long action."""

    def __bool__(self) -> bool:
        return self.error is None

    def check(self) -> Outcome:
        """Raises its error, if it has one. Otherwise it returns this outcome.

        Examples:
            >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 999, check=False)
            >>> try:
            ...     outcome.check()
            ... except labkeeper.Rejected as error:
            ...     print(error.code)
            LAB3005
        """
        if self.error is not None:
            raise self.error
        return self

    def wait(
        self, timeout: Duration | None = None, *, until: Wait = "verified", check: bool = True
    ) -> Any:
        """Keeps waiting for the command, and returns the new `Outcome`.

        Args:
            timeout: The longest wait. By default, the call waits as long as the command may take.
            until: The state to wait for: "committed", "written" or "verified".
            check: If false, an error is returned in the `Outcome` instead of being raised.

        Examples:
            >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 7)
            >>> outcome.wait("1min").state
            'verified'
        """
        return self._via.wait_on(self, until, timeout, check)

    def cancel(self, reason: str = "") -> Any:
        """Cancels the command if it has not started, or asks a long action to stop, and returns the
        new `Outcome`.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 7, wait="written")
            >>> try:
            ...     outcome.cancel("wrong sample")
            ... except labkeeper.Rejected:
            ...     print("too late")
            too late
        """
        return self._via.lab.cancel(self.id, reason=reason)


@dataclass(frozen=True)
class Ramp:
    """Controls a tag's ramp. Each method returns the `Outcome` of the ramp's setpoint."""

    tag: str
    _via: Via = field(repr=False, compare=False)

    def pause(self, reason: str = "") -> Any:
        """Pauses the ramp at its current value, and keeps its target. `hold` is an older name of
        `pause`.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> outcome = ramp.pause("checking the helium level")
            >>> ramp.hold == ramp.pause
            True
        """
        return self._via.steer_ramp(self.tag, "HOLD", reason)

    hold = pause

    def __dir__(self) -> list[str]:
        return without_older_names(super().__dir__(), "hold")

    def resume(self, reason: str = "") -> Any:
        """Resumes the ramp from the device's current reading.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> outcome = ramp.pause()
            >>> outcome = ramp.resume("the level is fine")
        """
        return self._via.steer_ramp(self.tag, "RESUME", reason)

    def stop(self, reason: str = "") -> Any:
        """Stops the ramp, and makes its current value the target.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> outcome = ramp.stop("this field is enough")
        """
        return self._via.steer_ramp(self.tag, "STOP", reason)


@dataclass(frozen=True)
class Alarm:
    """An alarm's state at the time of the query. Each method returns the updated `Alarm`."""

    name: str
    state: str
    priority: str
    occurrence: int
    active: bool
    acknowledged: bool
    acknowledged_by: str
    raised: datetime | None
    value: TagValue
    unit: str
    text: str
    guidance: str
    _via: Via = field(repr=False, compare=False)
    chattering: bool = field(default=False, repr=False)

    def acknowledge(self, comment: str = "") -> Any:
        """Acknowledges this occurrence. The call is rejected if there is a newer one.

        Args:
            comment: A comment for the logbook. An alarm's class can require one.

        Examples:
            >>> alarm.acknowledge("called the technician").acknowledged
            True
        """
        return self._via.handle_alarm(
            "AcknowledgeAlarm", self.name, occurrence=self.occurrence, comment=comment
        )

    def shelve(self, duration: Duration, reason: str) -> Any:
        """Silences the alarm for a time.

        Args:
            duration: How long it stays shelved.
            reason: The reason for the audit log.

        Examples:
            >>> alarm.shelve("30min", "the sensor is being replaced").state
            'shelved'
        """
        return self._via.handle_alarm("ShelveAlarm", self.name, duration, reason=reason)

    def unshelve(self, reason: str = "") -> Any:
        """Ends the shelving early.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> shelved = alarm.shelve("30min", "the sensor is being replaced")
            >>> shelved.unshelve("the new sensor works").state != "shelved"
            True
        """
        return self._via.handle_alarm("UnshelveAlarm", self.name, reason=reason)

    def reset(self, reason: str = "") -> Any:
        """Resets a latched alarm.

        Args:
            reason: The reason for the audit log.

        Examples:
            >>> alarm.acknowledge().reset("the floor is dry").state
            'normal'
        """
        return self._via.handle_alarm("ResetAlarm", self.name, reason=reason)

    def comment(self, text: str) -> Any:
        """Adds a comment on the alarm to the audit log.

        Args:
            text: The comment.

        Examples:
            >>> alarm = alarm.comment("the hose was loose")
        """
        return self._via.handle_alarm("CommentAlarm", self.name, reason=text)

    def _repr_html_(self) -> str:
        return AlarmTable([self])._repr_html_()


class AlarmTable(list[Alarm]):
    """A list of alarms that a notebook shows as a table."""

    def _repr_html_(self) -> str:
        rows = (
            (
                one.name,
                one.state,
                one.priority,
                one.raised,
                one.value,
                one.unit,
                one.text,
                one.guidance,
            )
            for one in self
        )
        return _html.table(
            ("alarm", "state", "priority", "raised", "value", "unit", "text", "guidance"),
            rows,
            len(self),
        )


@dataclass(frozen=True)
class Holder:
    """The holder of a scope's control lock, and the user who has requested it."""

    scope: str
    name: str
    reason: str
    since: datetime
    asked_by: str

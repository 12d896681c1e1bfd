"""What calls return: frozen, and the same from `labkeeper` and `labkeeper.aio`. Methods that ask the site are awaited in the latter."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from ._time import Duration
from ._wire import Value as Value
from .errors import BadQuality, LabError

Wait = Literal["committed", "written", "verified"]


class Via:
    """The connection that something came by. It stays behind when that is pickled, as for another process."""

    def __init__(self, lab: Any = None) -> None:
        self._lab = lab

    @property
    def lab(self) -> Any:
        if self._lab is None:
            raise RuntimeError("this copy has no connection: ask a lab for it again, such as by lab.command(id)")
        return self._lab

    def __reduce__(self) -> tuple[Any, ...]:
        return Via, ()


@dataclass(frozen=True)
class Setpoint:
    """A tag's desired value, and how far it has got."""

    value: Value | None
    revision: int
    state: str
    actor: str
    reason: str
    command_id: str


@dataclass(frozen=True)
class RampStatus:
    """A setpoint that is approached in steps: "ramping", "held", "stopping", "stopped" or "done"."""

    state: str
    target: Value | None
    rate_per_s: float
    at: Value | None
    time_to_target_s: float | None


@dataclass(frozen=True)
class Reading:
    """A tag's latest sample. With a bad quality `value` is the last good one, and `float()`, `int()` and `bool()` raise `BadQuality`."""

    tag: str
    value: Value | None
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

    @property
    def is_good(self) -> bool:
        return self.quality == "good"

    @property
    def is_bad(self) -> bool:
        return self.quality.startswith("bad")

    @property
    def label(self) -> str:
        """The tag's word for the value; empty if it has none."""
        return self.labels.get(self.value, "") if isinstance(self.value, int) else ""

    def checked(self) -> Value:
        """The value, unless its quality is bad."""
        if self.is_bad or self.value is None:
            why = f" ({self.why})" if self.why else ""
            raise BadQuality(f"{self.tag} is {self.quality}{why}", remedy="Look at .quality first; .value is the last good value.")
        return self.value

    def __float__(self) -> float:
        return float(self.checked())

    def __int__(self) -> int:
        return int(self.checked())

    def __bool__(self) -> bool:
        return bool(self.checked())

    def __str__(self) -> str:
        shown = self.label or (f"{self.value:.7g}" if isinstance(self.value, float) else self.value)
        return f"{self.tag} = {shown} {self.unit}".rstrip() + ("" if self.is_good else f" ({self.quality})")


@dataclass(frozen=True)
class Outcome:
    """What became of a setpoint or an action. It is true if it has no `error`."""

    id: str
    tag: str
    value: Value | None
    state: str
    revision: int = 0
    error: LabError | None = field(default=None, compare=False)
    owner: str = ""
    actor: str = field(default="", repr=False)
    reason: str = field(default="", repr=False)
    steps: Mapping[str, datetime] = field(default_factory=dict, repr=False, hash=False)
    ramp: RampStatus | None = field(default=None, repr=False)
    _via: Via = field(default=Via(), repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.error is None

    def check(self) -> Outcome:
        """Raises its error, if it has one."""
        if self.error is not None:
            raise self.error
        return self

    def wait(self, timeout: Duration | None = None, *, until: Wait = "verified", check: bool = True) -> Any:
        """Waits on; the `Outcome` after that."""
        return self._via.lab._wait_on(self, until, timeout, check)

    def cancel(self, reason: str = "") -> Any:
        """Withdraws it, if nobody has begun it; the `Outcome` after that."""
        return self._via.lab.cancel(self.id, reason=reason)


@dataclass(frozen=True)
class Ramp:
    """Steers a tag's ramp. Each method returns the `Outcome` of the ramp's setpoint."""

    tag: str
    _via: Via = field(repr=False, compare=False)

    def hold(self, reason: str = "") -> Any:
        """It stays where it is, and keeps its target."""
        return self._via.lab._steer(self.tag, "HOLD", reason)

    def resume(self, reason: str = "") -> Any:
        """It goes on from what the device reads."""
        return self._via.lab._steer(self.tag, "RESUME", reason)

    def stop(self, reason: str = "") -> Any:
        """Where it stands becomes its target."""
        return self._via.lab._steer(self.tag, "STOP", reason)


@dataclass(frozen=True)
class Alarm:
    """An alarm as it was when it was asked for. Each method returns the `Alarm` after the deed."""

    name: str
    state: str
    priority: str
    occurrence: int
    active: bool
    acknowledged: bool
    acknowledged_by: str
    raised: datetime | None
    value: Value | None
    unit: str
    text: str
    guidance: str
    _via: Via = field(repr=False, compare=False)

    def acknowledge(self, comment: str = "") -> Any:
        """Says that this occurrence was seen; refused if there is a newer one."""
        return self._via.lab._handle("AcknowledgeAlarm", self.name, occurrence=self.occurrence, comment=comment)

    def shelve(self, duration: Duration, reason: str) -> Any:
        return self._via.lab._handle("ShelveAlarm", self.name, duration, reason=reason)

    def unshelve(self, reason: str = "") -> Any:
        return self._via.lab._handle("UnshelveAlarm", self.name, reason=reason)

    def reset(self, reason: str = "") -> Any:
        """Resets a latched alarm."""
        return self._via.lab._handle("ResetAlarm", self.name, reason=reason)

    def comment(self, text: str) -> Any:
        return self._via.lab._handle("CommentAlarm", self.name, reason=text)


@dataclass(frozen=True)
class Holder:
    """Who has control of a scope, and who has asked for it."""

    scope: str
    name: str
    reason: str
    since: datetime
    asked_by: str

"""The plan that waits until a tag's value meets a condition. It runs a watch, and reads the updates
that the watch emits.
"""

from __future__ import annotations

import math
import numbers
from collections.abc import Callable
from contextlib import closing
from typing import Any

from .._formats._time import Duration, seconds
from .._rpc._core import ATTEMPT_TIMEOUT_S, SKEW_MIN_S, Emit, OpenStream, Plan, ReadStream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from ..errors import StillGoing
from ..types import Reading
from . import _tags
from ._earlier_setpoints import await_earlier_setpoints
from ._hold_timer import HoldTimer, grants_of
from ._new_poll import CONFIRM_MIN_S, NewPoll

# The highest rate of a watch, so that a short excursion is seen.
_HZ = 50


def until(
    session: Session,
    tag: str,
    holds: Callable[[Any], object] | None = None,
    *,
    near: float | None = None,
    within: float | None = None,
    above: float | None = None,
    below: float | None = None,
    lasting: Duration = 0,
    timeout: Duration | None = None,
    progress: Callable[[Reading], object] | None = None,
) -> Plan[Reading]:
    """Waits until a tag's value meets all given conditions, and returns the reading at that time.
    Without any, the value must be true.

    It first waits for this client's earlier setpoints, as `measure` does. The condition must then
    hold for a reading from after that moment. A tag that its device pushes counts with its last
    value.

    Only readings of good quality count. Any other quality, and any interruption of the connection,
    restarts `lasting`. A correction of the site time does not.

    Args:
        tag: One tag, not a glob.
        holds: A function of the value that must return true.
        near: The value must be this number, give or take `within`.
        within: The largest allowed distance from `near`, inclusive.
        above: The value must be greater than this.
        below: The value must be less than this.
        lasting: How long the conditions must be met without interruption.
        timeout: Raises `TimeoutError` after this time. By default, there is no limit.
        progress: Is called with each new reading.

    Examples:
        >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 4)
        >>> print(lab.until("furnace/psu-1/voltage", near=4, within=0.1, timeout="1min"))
        furnace/psu-1/voltage = 4 V
    """
    if not isinstance(tag, str) or _tags.is_glob(tag):
        raise ValueError(f"until waits for one tag, not for {tag!r}")
    condition = Condition(holds, near, within, above, below)
    clock = session.nodes.clock.monotonic
    lasting_s = hold_seconds(lasting, timeout)
    deadline = math.inf if timeout is None else session.until(timeout)
    reading: Reading | None = None
    is_met = False

    try:
        yield from await_earlier_setpoints(
            session, None if timeout is None else max(seconds(timeout), CONFIRM_MIN_S)
        )
    except StillGoing as error:
        raise TimeoutError(
            f"did not wait for {tag}, because the earlier setpoint of {error.command.tag} is still "
            f"{error.command.state}"
        ) from error

    # Unlike the first update of a watch, this reading is never older than a verified setpoint.
    initial, poll_s = yield from _tags.read_with_poll(session, tag)
    hold = HoldTimer(lasting_s, poll_s)
    newest = NewestReading(initial)
    endpoint = ""
    poll = NewPoll()
    with closing(_tags.watch(session, tag, hz=_HZ, idle=True)) as watch:
        step = next(watch)
        # The first reading is always evaluated, even with a timeout of zero.
        while reading is None or clock() < deadline:
            if isinstance(step, Emit):
                if tag in step.item.removed:
                    raise _tags.no_such_tag_error(tag)

                current = newest.update(step.item.get(tag), session.nodes.clock.now())
                if current is not None and (tag in step.item or current is not reading):
                    reading = current
                    is_met = condition.is_met_by(reading)
                    if progress:
                        progress(reading)

                if reading is not None and is_met and not poll.has_arrived:
                    new = yield from poll.confirm(session, reading, deadline - clock())
                    if new is not None:
                        newest.prefer(new)
                        is_met = condition.is_met_by(new)
                        reading = new

                counts = is_met and poll.has_arrived
                if reading is not None:
                    has_lasted = yield from _has_lasted(session, endpoint, hold, reading, counts)
                    if has_lasted:
                        return reading
                step = next(watch)
                continue
            if isinstance(step, OpenStream):
                endpoint = step.endpoint
                hold.restart()

            is_last_read = (
                isinstance(step, ReadStream)
                and reading is not None
                and deadline - clock() < step.timeout
            )
            try:
                # A timeout of zero would make the socket non-blocking.
                result = yield ReadStream(max(deadline - clock(), 1e-3)) if is_last_read else step
            except (TransportError, Refusal) as error:
                if reading is not None and clock() >= deadline:
                    break
                step = watch.throw(error)
            else:
                step = watch.send(result)

    duration = f" for {seconds(lasting):g} s" if seconds(lasting) else ""
    doubt = ", but no new one has confirmed it" if is_met and not poll.has_arrived else ""
    raise TimeoutError(
        f"waited {seconds(timeout or 0):g} s for a value {condition}{duration}; the last reading "
        f"is {reading}{doubt}"
    )


def _has_lasted(
    session: Session, endpoint: str, hold: HoldTimer, reading: Reading, is_met: bool
) -> Plan[bool]:
    nodes = session.nodes
    now = session.nodes.clock.monotonic()
    if hold.needs_grants(reading.quality):
        try:
            yield from nodes.check_node(endpoint, ATTEMPT_TIMEOUT_S)
        except (TransportError, Refusal):
            hold.restart()
    hold.observe(grants_of(nodes.status, [reading.tag]), now)
    return hold.update(is_met, now, reading.quality)


def hold_seconds(lasting: Duration, timeout: Duration | None) -> float:
    """Returns `lasting` in seconds, and checks that it fits into the timeout."""
    if timeout is not None and seconds(lasting) > seconds(timeout):
        raise ValueError(
            f"lasting={lasting!r} is longer than timeout={timeout!r}, so the wait could never "
            "succeed"
        )
    return seconds(lasting)


def _precedes(reading: Reading, other: Reading) -> bool:
    """Whether a good reading is older than another one. The times of different owners are not
    comparable.
    """
    return (
        reading.is_good
        and reading.owner == other.owner
        and bool(reading.time and other.time and reading.time < other.time)
    )


class NewestReading:
    """Prefers the initial reading to older ones from the watch. Once the site time is set back, new
    readings have older dates too.
    """

    def __init__(self, initial: Reading) -> None:
        self._initial = initial
        self._is_replaced = False
        self._watched: Reading | None = None

    def prefer(self, reading: Reading) -> None:
        """Makes a newer reading the initial one, until the watch has caught up with it."""
        self._initial = reading
        self._is_replaced = self._watched is not None and not _precedes(self._watched, reading)

    def update(self, watched: Reading | None, site_time: float) -> Reading | None:
        self._watched = self._watched if watched is None else watched
        if self._watched is None:
            return None
        is_older = _precedes(self._watched, self._initial)
        is_set_back = (
            self._initial.time is not None
            and self._initial.time.timestamp() > site_time + 2 * SKEW_MIN_S
        )
        self._is_replaced |= is_set_back or (self._watched.is_good and not is_older)
        return self._initial if is_older and not self._is_replaced else self._watched


class Condition:
    """The conditions of one wait."""

    def __init__(
        self,
        holds: Callable[[Any], object] | None,
        near: float | None,
        within: float | None,
        above: float | None,
        below: float | None,
    ) -> None:
        given = {"near": near, "within": within, "above": above, "below": below}
        self.limits = {name: limit for name, limit in given.items() if limit is not None}
        if holds is not None and not callable(holds):
            raise TypeError(
                f"the condition must be a function, such as `lambda value: value == {holds!r}`; or "
                "use near=, above= or below="
            )

        for name, limit in self.limits.items():
            if not isinstance(limit, numbers.Real) or math.isnan(limit):
                raise TypeError(f"{name}={limit!r}: expected a plain number in the tag's unit")

        if (near is None) != (within is None) or (within is not None and within < 0):
            raise ValueError(
                "near and within belong together, and within cannot be negative: for example, "
                "near=4.2, within=0.05"
            )
        if above is not None and below is not None and above >= below:
            raise ValueError(
                f"no value is both above {above} and below {below}; to wait for either, pass a "
                "function"
            )

        self._holds = holds
        self._near = near
        self._within = within or 0
        self._above = above
        self._below = below

    def is_met_by(self, reading: Reading) -> bool:
        if reading.access == "write":
            raise ValueError(f"{reading.tag} is write-only, so it has no value to wait for")

        value: Any = reading.value
        if not reading.is_good or value is None:
            return False
        if self.limits and isinstance(value, str):
            raise TypeError(
                f"{reading.tag} is not a number: pass a function instead of "
                f"{', '.join(self.limits)}"
            )
        if self._holds is None and not self.limits:
            return bool(value) and value == value  # NaN is not equal to itself.

        return bool(
            (self._near is None or self._near - self._within <= value <= self._near + self._within)
            and (self._above is None or value > self._above)
            and (self._below is None or value < self._below)
            and (self._holds is None or self._holds(value))
        )

    def __str__(self) -> str:
        parts = [f"{name} {limit}" for name, limit in self.limits.items()] + [
            "that meets the condition"
        ] * (self._holds is not None)
        return ", ".join(parts) or "that is true"

"""The plan that keeps a wait from ending with a reading from before its start.

The last poll can be older than a setpoint. A flag such as "settled" then describes the previous
target. The first reading that meets the condition is therefore confirmed by a measurement.
"""

from __future__ import annotations

import math

from .._rpc._core import Plan
from .._rpc._session import Session
from ..errors import Rejected, Unreachable
from ..types import Reading
from . import _tags
from ._measure import WAIT_MAX_S

# A wait whose timeout has passed still gives the device this long. It covers the default timeout of
# a device.
CONFIRM_MIN_S = 2.0
# The pause after a measurement without a good value, so that a wait does not flood the device.
_RETRY_S = 1.0
_UNKNOWN_CALL = "LAB5001"


class NewPoll:
    def __init__(self) -> None:
        self.has_arrived = False
        self._unanswered: Reading | None = None
        """The latest reading before a measurement that got no response."""
        self._retry_at = -math.inf

    def confirm(self, session: Session, reading: Reading, wait_s: float) -> Plan[Reading | None]:
        """Returns a good reading from after the start of the wait, or None if there is none yet."""
        # An actor cannot measure itself, and a measurement on request may have an effect.
        is_own = reading.tag.startswith(f"{session.setpoints.own_device}/")
        is_polled_since = self._unanswered is not None and self._unanswered.time != reading.time
        if is_own or reading.is_on_request or reading.is_array or is_polled_since:
            self.has_arrived = True
            return reading

        clock = session.nodes.clock
        if clock.monotonic() < self._retry_at:
            return None

        try:
            measured = yield from _measure(session, reading.tag, wait_s)
        except (Unreachable, Rejected) as error:
            if error.code != _UNKNOWN_CALL:
                self._unanswered = reading
                self._retry_at = clock.monotonic() + _RETRY_S
                return None

            # A node before version 0.3 cannot measure.
            measured = reading

        self._retry_at = clock.monotonic() + _RETRY_S
        self.has_arrived = measured.is_good
        return measured if measured.is_good else None


def _measure(session: Session, tag: str, wait_s: float) -> Plan[Reading]:
    """Makes a plain call, because the caller's watch uses the plan's one stream."""
    wait_s = min(max(wait_s, CONFIRM_MIN_S), WAIT_MAX_S)
    response = yield from session.nodes.call(
        "TagService/MeasureTags",
        {"selectors": [tag], "wait_ms_max": round(wait_s * 1e3)},
        session.until(CONFIRM_MIN_S),
        waits=wait_s,
    )
    return _tags.to_readings([tag], {each.tag: each for each in response.tags})[tag]

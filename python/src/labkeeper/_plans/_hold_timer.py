"""Measures the `lasting` of an `until`, for clients and for programs. Does no I/O.

A correction of the site time leaves a gap in the good readings of a working device. That gap counts
like the time between two polls.
"""

from __future__ import annotations

import math
from typing import NamedTuple

from .._rpc._wire import Message
from ._tags import READ_TIMEOUT_S

# How long a correction may delay the next poll. It equals the node's timeout for starting a
# process.
CORRECTION_GAP_MAX_S = 30.0
# A gap that begins later has another cause. A watch reports a quality within a second, and a driver
# needs a few seconds to close.
_GAP_BEGINS_WITHIN_S = 5.0
# Setting the time forward makes readings stale. Setting it back gives their segment a new epoch.
_GAP_QUALITIES = ("uncertain:stale", "bad:not_yet_read", "bad:not_owned", "bad:owner_unreachable")


class Grant(NamedTuple):
    owner: str
    session: int
    epoch: int
    takeover_epoch: int
    time_corrections: int


def grants_of(status: Message, paths: list[str]) -> list[Grant]:
    """Returns the grants of the segments of these tags or devices, in the same order. Skips a
    segment that the site does not have.
    """
    sessions = {node.name: node.session.id for node in status.nodes}
    found = [
        segment
        for path in paths
        for segment in status.segments
        if segment.name == path.partition("/")[0]
    ]
    return [
        Grant(
            each.owner,
            sessions.get(each.owner, 0),
            each.epoch,
            each.takeover_epoch,
            status.time.corrections,
        )
        for each in found
    ]


def _has_kept_owners(before: list[Grant], after: list[Grant]) -> bool:
    return len(before) == len(after) > 0 and all(
        (new.owner, new.session) == (old.owner, old.session) and new.takeover_epoch <= old.epoch
        for old, new in zip(before, after, strict=True)
    )


def is_only_time_corrected(before: list[Grant], after: list[Grant]) -> bool:
    return (
        _has_kept_owners(before, after) and after[0].time_corrections > before[0].time_corrections
    )


class HoldTimer:
    """Measures for how long a condition has been observed without an interruption."""

    def __init__(
        self, lasting_s: float, poll_s: float = 0, stall_max_s: float = READ_TIMEOUT_S
    ) -> None:
        self._lasting_s = lasting_s
        self._gap_max_s = poll_s + CORRECTION_GAP_MAX_S
        self._stall_max_s = stall_max_s
        self.since: float | None = None
        self._grants: list[Grant] = []
        self._is_in_gap = False
        self._last_met = self._corrected_at = -math.inf

    def restart(self) -> None:
        self.since = None
        self._is_in_gap = False
        self._grants = []

    def resume(self, since: float, last_met: float, grants: list[Grant]) -> None:
        """Continues the hold of a process that a correction has ended."""
        self.since = since
        self._last_met = last_met
        self._grants = grants
        self._is_in_gap = True

    def needs_grants(self, quality: str) -> bool:
        """Whether a reading begins or ends a gap. `observe` must then get the current grants before
        `update` gets the reading.
        """
        return self.since is not None and (quality in _GAP_QUALITIES) != self._is_in_gap

    def observe(self, grants: list[Grant], now: float) -> None:
        """Records the grants, which are empty if unknown. Call it about once a second while the
        condition holds.
        """
        if is_only_time_corrected(self._grants, grants):
            self._corrected_at = now
        elif not _has_kept_owners(self._grants, grants):
            self._corrected_at = -math.inf
            if self._is_in_gap:
                self.restart()
        self._grants = grants

    def update(self, is_met: bool, now: float, quality: str = "good") -> bool:
        """Records an update from the node, and returns whether the condition has lasted long
        enough.
        """
        # After a longer pause, the client itself was stalled. The watch then delivers only the
        # newest value, which can hide an excursion.
        if self.since is not None and now - self._last_met > (
            self._gap_max_s if self._is_in_gap else self._stall_max_s
        ):
            self.restart()

        may_be_gap = self.since is not None and quality in _GAP_QUALITIES
        self._is_in_gap = may_be_gap and (
            self._is_in_gap or now - self._corrected_at <= _GAP_BEGINS_WITHIN_S
        )
        if not is_met:
            if not self._is_in_gap:
                self.restart()
            return False

        if self.since is None:
            self.since = now
        self._last_met = now
        return now - self.since >= self._lasting_s

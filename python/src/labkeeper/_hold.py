"""Keeps the observed time of an `until` with `lasting` when the site time is set back, which restarts a program's process."""

from __future__ import annotations

from typing import NamedTuple

from ._journal import _TIME_STEP_MIN_S, Journal, ProgramLab, Step
from ._wire import Message, pb
from .types import Reading

# The process is killed without notice, so it stores its progress this often. A polling loop writes to the log at the same rate.
_STORE_EVERY_S = 1.0
# After a longer time without readings, a hold starts again. It equals the node's timeout for starting a process.
_GAP_MAX_S = 30.0
# The qualities of a working device's tags while its segment gets a new epoch.
_RECONNECTING = ("bad:not_yet_read", "bad:not_owned", "bad:owner_unreachable")
_RELEASED = pb.TakeoverStatus(cause="GRANT_CAUSE_RELEASED").cause


class _Progress(NamedTuple):
    held_s: float
    time: float
    """The monotonic time, which all processes of one computer share."""
    clock_offset: float
    grant_index: int
    """The log index of the site's latest grant of a segment."""


def _has_kept_owner(grant: Message) -> bool:
    """Follows `Machine::has_kept_owner`."""
    is_immediate = grant.HasField("ended_ms") and grant.ended_ms == grant.assigned_ms
    return bool(is_immediate and grant.cause == _RELEASED and getattr(grant, "from") == grant.to)


class JournaledHold:
    def __init__(self, lab: ProgramLab, journal: Journal, step: Step, lasting_s: float, segment: str, *, is_same_code: bool) -> None:
        self._lab, self._journal, self._key, self._segment = lab, journal, str(step.number), segment
        self._timer = lab._hold_timer(lasting_s)
        self._is_journaled = step.number >= 0
        stored = journal.holds.replay.get(self._key)
        self._inherited = _Progress(*stored) if stored and is_same_code else None
        self._stored_s: float = _Progress(*stored).held_s if stored else 0
        self._grant_index: int | None = None

    def update(self, reading: Reading, is_met: bool) -> bool:
        """Records a reading, and returns whether the condition has lasted long enough."""
        now, is_reconnecting = self._lab._monotonic(), reading.quality in _RECONNECTING
        if self._inherited and is_reconnecting:
            return False
        inherited, self._inherited = self._inherited, None
        if inherited and self._is_only_time_corrected(inherited, now):
            self._timer.resume(inherited.held_s, now)
        if self._timer.update(is_met, now):
            return True
        if self._is_journaled and (inherited or not 0 <= self._timer.held_s - self._stored_s < _STORE_EVERY_S):
            self._store(now, is_broken=not is_met and not is_reconnecting)
        return False

    def close(self) -> None:
        """Frees the hold's space at the next write. A finished wait does not read it."""
        self._journal.holds.replay.pop(self._key, None)

    def _is_only_time_corrected(self, since: _Progress, now: float) -> bool:
        is_set_back = self._journal.clock_offset - since.clock_offset >= _TIME_STEP_MIN_S
        # A full journal may have ignored the end of the hold.
        if not (is_set_back and self._journal.is_complete and 0 <= now - since.time <= _GAP_MAX_S):
            return False
        grants = self._lab._read_grants()
        later = [grant for grant in grants if grant.log_index > since.grant_index]
        # Without an earlier grant, the list may be too short to show a takeover.
        return 0 < len(later) < len(grants) and all(map(_has_kept_owner, later))

    def _store(self, now: float, *, is_broken: bool) -> None:
        offset, known = self._journal.clock_offset, self._grant_index
        grants = [] if is_broken else self._lab._read_grants()
        if known is not None and any(grant.segment == self._segment and grant.log_index > known for grant in grants):
            return  # This process is about to be killed. The next one decides whether the hold continues.
        if grants:
            self._grant_index, self._stored_s = grants[0].log_index, self._timer.held_s
            self._journal.write_hold(self._key, _Progress(self._stored_s, now, offset, grants[0].log_index))
        elif self._stored_s:
            self._stored_s = 0
            self._journal.write_hold(self._key, None)

"""Keeps the observed time of an `until` with `lasting` when the site time is corrected.

Setting the time back restarts a program's process. Setting it forward makes readings stale until the next poll.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from ._journal import _TIME_STEP_MIN_S, Grant, Journal, ProgramLab, Step
from .types import Reading

# The process is killed without notice, so it stores its progress this often. A polling loop writes to the log at the same rate.
_STORE_EVERY_S = 1.0
# After a longer time without readings, a hold starts again. It equals the node's timeout for starting a process.
_GAP_MAX_S = 30.0
# The qualities of a working device's tags while its segment gets a new epoch.
_RECONNECTING = ("bad:not_yet_read", "bad:not_owned", "bad:owner_unreachable")
# As in `Machine::min_epoch`: the start of 2020 in minutes since 1970, and what each recovery of the site adds to its epochs.
_YEAR_2020_MINUTES, _EPOCH_OFFSET = 26_297_280, 5_259_600


class _Progress(NamedTuple):
    held_s: float
    time: float
    """The monotonic time, which all processes of one computer share."""
    clock_offset: float
    grants: list[Any]
    """The `Grant` of the program's segment, and that of the tag's."""


def _is_next_grant_to_owner(before: Grant, after: Grant) -> bool:
    """Follows `Machine::next_epoch`: a grant adds 1 to the epoch, or raises it to the minutes since 2020. A second grant exceeds both."""
    minutes = after.since_unix_ms // 60_000 - _YEAR_2020_MINUTES
    is_raised = after.epoch > before.epoch and (after.epoch - minutes) % _EPOCH_OFFSET == 0
    return (after.owner, after.session) == (before.owner, before.session) and (after.epoch == before.epoch + 1 or is_raised)


class JournaledHold:
    def __init__(self, lab: ProgramLab, journal: Journal, step: Step, lasting_s: float, segments: list[str], *, is_same_code: bool) -> None:
        self._lab, self._journal, self._key, self._segments = lab, journal, str(step.number), segments
        self._timer = lab._hold_timer(lasting_s)
        self._is_journaled = step.number >= 0
        stored = journal.holds.replay.get(self._key)
        self._inherited = _Progress(*stored) if stored and is_same_code else None
        self._stored_s: float = _Progress(*stored).held_s if stored else 0
        self._epoch: int | None = None
        self._offset = journal.clock_offset
        self._before_forward_step: _Progress | None = None

    def update(self, reading: Reading, is_met: bool) -> bool:
        """Records a reading, and returns whether the condition has lasted long enough."""
        now, is_reconnecting = self._lab._monotonic(), reading.quality in _RECONNECTING
        is_stale = reading.quality == "uncertain:stale"
        if (self._inherited and is_reconnecting) or (self._before_forward_step and is_stale):
            return False
        if self._before_forward_step and now - self._before_forward_step.time <= _GAP_MAX_S:
            self._timer.resume(self._before_forward_step.held_s, now)
        previous, self._offset = _Progress(self._timer.held_s, now, self._offset, []), self._journal.clock_offset
        inherited, self._inherited = self._inherited, None
        if inherited and self._is_only_time_corrected(inherited, now):
            self._timer.resume(inherited.held_s, now)
        if self._timer.update(is_met, now):
            return True
        if self._is_journaled and (inherited or not 0 <= self._timer.held_s - self._stored_s < _STORE_EVERY_S):
            self._store(now, is_broken=not is_met and not is_reconnecting)
        # Storing the end of the hold has also read the site time.
        is_set_forward = previous.clock_offset - self._journal.clock_offset >= _TIME_STEP_MIN_S
        self._before_forward_step = previous if is_stale and is_set_forward else None
        return False

    def close(self) -> None:
        """Frees the hold's space at the next write. A finished wait does not read it."""
        self._journal.holds.replay.pop(self._key, None)

    def _is_only_time_corrected(self, since: _Progress, now: float) -> bool:
        is_set_back = self._journal.clock_offset - since.clock_offset >= _TIME_STEP_MIN_S
        # A full journal may have ignored the end of the hold.
        if not (is_set_back and self._journal.is_complete and 0 <= now - since.time <= _GAP_MAX_S):
            return False
        before, after = [Grant(*grant) for grant in since.grants], self._lab._read_grants(self._segments)
        return len(before) == len(after) and all(map(_is_next_grant_to_owner, before, after))

    def _store(self, now: float, *, is_broken: bool) -> None:
        offset = self._journal.clock_offset
        grants = [] if is_broken else self._lab._read_grants(self._segments)
        if grants and self._epoch not in (None, grants[0].epoch):
            return  # This process is about to be killed. The next one decides whether the hold continues.
        if grants:
            self._epoch, self._stored_s = grants[0].epoch, self._timer.held_s
            self._journal.write_hold(self._key, _Progress(self._stored_s, now, offset, grants))
        elif self._stored_s:
            self._stored_s = 0
            self._journal.write_hold(self._key, None)

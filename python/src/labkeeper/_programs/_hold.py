"""Carries the `lasting` of a program's `until` into the next process, because setting the site time
back restarts the program.
"""

from __future__ import annotations

import math

from .._plans._hold_timer import CORRECTION_GAP_MAX_S, Grant, is_only_time_corrected
from ..types import Reading
from ._journal import Journal, ProgramLab, Step

# The process is killed without notice, so it stores this often that it still observes the
# condition. A polling loop writes to the log at the same rate.
_STORE_EVERY_S = 1.0


class JournaledHold:
    """Stores times of the monotonic clock, which all processes of one computer share."""

    def __init__(
        self,
        lab: ProgramLab,
        journal: Journal,
        step: Step,
        lasting_s: float,
        device: str,
        tag: str,
        *,
        is_same_code: bool,
    ) -> None:
        self._lab = lab
        self._journal = journal
        # The steps of a procedure can share a number.
        self._key = f"{step.number}.{step.repeats}" if step.repeats else str(step.number)
        self._paths = [device, tag]
        self._timer = lab.hold_timer(lasting_s, tag)
        self._is_journaled = step.number >= 0
        self._epoch: int | None = None
        self._checked_at = -math.inf
        stored = journal.holds.replay.get(self._key)
        self._stored_since: float | None = stored["since"] if isinstance(stored, dict) else None
        # A full journal may have ignored the end of the hold.
        if stored and self._stored_since is not None and is_same_code and journal.is_complete:
            before = [Grant(*grant) for grant in stored["grants"]]
            after = lab.read_grants(self._paths)
            is_recent = 0 <= lab.monotonic() - stored["observed"] <= CORRECTION_GAP_MAX_S
            if (
                is_recent
                and is_only_time_corrected(before, after)
                and after[0].epoch > before[0].epoch
            ):
                self._timer.resume(self._stored_since, stored["observed"], after)

    def update(self, reading: Reading, is_met: bool) -> bool:
        """Records a reading, and returns whether the condition has lasted long enough."""
        now = self._lab.monotonic()
        timer = self._timer
        if timer.needs_grants(reading.quality):
            timer.observe(self._lab.read_grants(self._paths), now)
        if timer.update(is_met, now, reading.quality):
            return True

        if self._stored_since not in (None, timer.since):
            self._stored_since = None
            self._journal.write_hold(self._key, None)
        if is_met and now - self._checked_at >= _STORE_EVERY_S:
            grants = self._lab.read_grants(self._paths)
            self._checked_at = now
            timer.observe(grants, now)

            # With another epoch, this process is about to be killed. The next one needs the grants
            # from before the correction.
            if self._is_journaled and grants and self._epoch in (None, grants[0].epoch):
                self._epoch = grants[0].epoch
                self._stored_since = timer.since
                self._journal.write_hold(
                    self._key, {"since": timer.since, "observed": now, "grants": grants}
                )
        return False

    def close(self) -> None:
        """Frees the hold's space at the next write. A finished wait does not read it."""
        self._journal.holds.replay.pop(self._key, None)

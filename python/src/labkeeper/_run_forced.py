"""Pauses a run before its next row, if an output that it has set was forced to its safe value.

The site knows which outputs those are. The run asks for the pause, because rows do not go through
the site's log.
"""

from __future__ import annotations

from ._journal import POLL_EVERY_S
from ._run_journaling import JournaledRun


class ForcedOutputs(JournaledRun):
    def _find_forced_output(self) -> str:
        """Returns the output for which the run must pause, if any."""
        # A loop that records the points of one trace must not send a request for each.
        if self._lab._monotonic() - self._outputs_checked_at < POLL_EVERY_S:
            return ""
        if not self._program.pause_when_forced:
            return ""
        if self._tasks.main.is_stop_raised or self._is_in_cleanup():
            return ""

        forced = self.journal.read_forced_output()
        self._outputs_checked_at = self._lab._monotonic()
        return forced

    def _pause_before_row(self, forced: str, row: int) -> None:
        """Waits until a user resumes the run. A stop or a failure raises, and drops the row."""
        # A run whose command the trip has failed cleans up without waiting for a user.
        self._check_commands()
        self._check_stop()

        if self.record.id:
            self.record.warn(f"{forced} was forced to its safe state before row {row}")

        self.forced_output = forced
        self.journal.pause_if_forced()
        while self.journal.is_suspended:
            self._pause(POLL_EVERY_S)
            self.journal.refresh_suspension()
        self.forced_output = ""

        self._check_stop()

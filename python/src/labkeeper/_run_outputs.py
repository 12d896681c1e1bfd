"""Holds back a run's measurements and rows while an output that it has set may have another value.

The site knows which outputs those are. The run must ask, because neither measurements nor rows go
through the site's log.
"""

from __future__ import annotations

import enum
from collections.abc import Callable

from ._journal import POLL_EVERY_S
from ._run_journaling import JournaledRun


class Delay(enum.Enum):
    """How a run has waited for its outputs."""

    NONE = enum.auto()
    CHECKED = enum.auto()
    """The outputs have kept their values."""
    PAUSED = enum.auto()
    """A user has resumed the run."""


class RunOutputs(JournaledRun):
    def _await_outputs(self, on_pause: Callable[[str], None]) -> Delay:
        """Waits until the run can rely on its outputs. A stop or a failure raises.

        `on_pause` gets the cause of a pause.
        """
        delay = Delay.NONE
        if not self._relies_on_outputs():
            return delay

        while True:
            status = self.journal.read_status()
            needs_outputs = self._program.pause_when_forced
            forced = status.forced_output if needs_outputs else ""
            self.unconfirmed_output = status.unconfirmed_output if needs_outputs else ""
            if not (forced or status.suspended or self.unconfirmed_output):
                break

            if delay is Delay.NONE:
                # A run whose command a trip has failed cleans up without waiting for a user.
                self._check_commands()
                self._check_stop()
                delay = Delay.CHECKED

            if (forced or status.paused) and delay is not Delay.PAUSED:
                cause = f"{forced} was forced to its safe state"
                on_pause(cause if forced else "an outage paused the run")
                delay = Delay.PAUSED

            if forced and not status.paused:
                self.forced_output = forced
                self.journal.pause_if_forced()
            self._pause(POLL_EVERY_S)

            # A pause can last for days, so it is followed without requests to the leader.
            while delay is Delay.PAUSED and self.journal.is_suspended:
                self._pause(POLL_EVERY_S)
                self.journal.refresh_suspension()

        self.forced_output = ""
        if delay is not Delay.NONE:
            self._check_stop()
        self._outputs_checked_at = self._lab._monotonic()
        return delay

    def _relies_on_outputs(self) -> bool:
        """A cleanup never waits. Neither does a replay, which must reach its `finally` blocks."""
        if not self.journal.is_stored or self._has_returned or not self._tasks.is_in_run():
            return False

        task = self._tasks.current()
        if task.dry_run or task.is_stop_raised or task.replay.expected():
            return False
        return self._tasks.is_started_by_run(task) and not self._is_in_cleanup()

"""Stops the runs that a procedure's `run` has started, when it is stopped or fails."""

from __future__ import annotations

from .._formats._time import seconds
from .._programs._journal import POLL_EVERY_S
from .._programs._run_state import Failed
from ..errors import LabError
from ._sequence import SequencedRun


class InnerRuns(SequencedRun):
    _has_stopped_inner_runs = False

    def _is_ending_early(self) -> bool:
        return bool(self._cause) or self._cleanup_deadline is not None or not self._program.running

    def _before_cleanup(self) -> None:
        # After the start of the cleanup, the inner runs are those that may go on.
        has_begun = self._log.stored_cleanup_start or self._log.is_in_cleanup
        if has_begun or self._has_stopped_inner_runs or not self.has_site_outputs:
            return
        if not self._is_ending_early():
            return

        self._has_stopped_inner_runs = True
        inner_runs = self.journal.read_status().inner_runs
        if inner_runs and self._stop_all(inner_runs):
            self._await_inner_runs()

    def _interrupt_wait_for(self, run: int) -> None:
        """Lets a stop end `lab.wait_run` for an inner run, which would wait for its whole work.
        It also ends a wait that could last for ever.
        """
        if not self.has_site_outputs:
            return
        status = self.journal.read_local_status()
        if run not in status.inner_runs:
            return

        self._check_stop()
        if output := status.output_before_inner_run:
            raise Failed(f"an inner run is queued behind a run that waits for {output}")

    def _stop_all(self, runs: list[int]) -> bool:
        """Returns whether all of them are stopping."""
        are_stopping = True

        # A stop pauses a queue that still has runs, so the queued ones go first.
        for run in sorted(runs, reverse=True):
            try:
                self._lab.stop_run(run, reason=f"its caller, run {self.record.id}, has ended")
            except LabError as error:
                self.fail(f"the inner run {run} cannot be stopped: {error}")
                are_stopping = False
        return are_stopping

    def _await_inner_runs(self) -> None:
        """Their cleanups must not overlap this run's, which then gets its full time."""
        timeout_s = seconds(self._program.cleanup_timeout)
        deadline = self._lab.monotonic() + timeout_s

        while runs := self.journal.read_local_status().inner_runs:
            self.activity = f"waiting for the cleanup of run {runs[0]}"
            if self._lab.monotonic() >= deadline:
                self.fail(f"the inner run {runs[0]} has not ended within the cleanup_timeout")
                break
            self._lab.pause_at_most(POLL_EVERY_S)

        if self._cleanup_deadline is not None:
            self._cleanup_deadline = self._lab.monotonic() + timeout_s

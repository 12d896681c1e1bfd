"""Holds back a run's measurements and rows while an output that it has set may have another value.

The site knows which outputs those are. The run must ask, because neither measurements nor rows go
through the site's log.
"""

from __future__ import annotations

import enum
import threading
from abc import abstractmethod
from collections.abc import Callable

from .._formats._time import Duration, seconds
from .._rpc._wire import Message
from ..errors import Unreachable
from ._journal import LEVEL_WITH_OUTPUTS, POLL_EVERY_S
from ._run_state import RunState

# How long a run waits for an output that does not respond. It outlasts a takeover or a restart of
# an instrument. The run is not paused meanwhile, and may have to switch its other outputs off.
_SILENCE_MAX_S = 60.0
PAUSED_BY_OUTAGE = "an outage paused the run"


class Delay(enum.Enum):
    """How a run has waited for its outputs."""

    NONE = enum.auto()
    CHECKED = enum.auto()
    """The outputs have kept their values."""
    REASSERTED = enum.auto()
    """The outputs have their values, but a takeover may have had to write one again."""
    PAUSED = enum.auto()
    """A user has resumed the run."""


class RunOutputs(RunState):
    def _await_outputs(
        self, on_pause: Callable[[str], None], timeout: Duration | None = None
    ) -> Delay:
        """Waits until the run can rely on its outputs. A stop or a failure raises.

        `on_pause` gets the cause of a pause. `timeout` limits only the wait for a silent output.
        """
        delay = Delay.NONE
        if not self._relies_on_outputs():
            self._lab.session.setpoints.changed = ()
            return delay

        silence_max_s = _SILENCE_MAX_S if timeout is None else seconds(timeout)
        silent_since = self._lab.monotonic()
        while True:
            status = self.journal.read_status()
            needs_outputs = self._program.pause_when_forced
            forced = status.forced_output if needs_outputs else ""
            self.unconfirmed_output = status.unconfirmed_output if needs_outputs else ""
            if not (forced or status.suspended or self.unconfirmed_output):
                break

            is_only_silent = not (forced or status.suspended)
            if is_only_silent and self._lab.monotonic() - silent_since >= silence_max_s:
                self.unconfirmed_output = ""
                raise Unreachable(
                    f"{status.unconfirmed_output} has not responded for {silence_max_s:g} s, so it "
                    "may have lost the value that the run has set",
                    remedy="Check its device, and run `labkeeper cluster status --why`.",
                )

            if delay is Delay.NONE:
                # A run whose command a trip has failed cleans up without waiting for a user.
                self._check_commands()
                self._check_stop()
                delay = Delay.CHECKED

            if (forced or status.paused) and delay is not Delay.PAUSED:
                cause = f"{forced} left the value that the run had set"
                on_pause(cause if forced else PAUSED_BY_OUTAGE)
                delay = Delay.PAUSED

            if forced and not status.paused:
                self.forced_output = forced
                self.journal.pause_if_forced()
            self._pause(POLL_EVERY_S)

            # A pause can last for days, so it is followed without requests to the leader.
            while delay is Delay.PAUSED and self.journal.is_suspended:
                self._pause(POLL_EVERY_S)
                self.journal.refresh_suspension()

            if not is_only_silent:
                silent_since = self._lab.monotonic()

        self._note_changed_outputs(status)
        is_reasserted = self._note_reassertion(status.reassertion_index)
        if is_reasserted and needs_outputs and delay is not Delay.PAUSED:
            delay = Delay.REASSERTED

        self.forced_output = ""
        if delay is not Delay.NONE:
            self._check_stop()
        self._outputs_checked_at = self._lab.monotonic()
        return delay

    def _check_outputs(self) -> None:
        if self.has_site_outputs and self._relies_on_outputs():
            self._note_changed_outputs(self.journal.read_local_status())

    @property
    def has_site_outputs(self) -> bool:
        """Whether the site knows which outputs this run holds, and their values."""
        return bool(self.record.id) and self.journal.feature_level >= LEVEL_WITH_OUTPUTS

    def _note_changed_outputs(self, status: Message) -> None:
        self._lab.session.setpoints.changed = tuple(sorted(status.changed_outputs))
        for tag, change in sorted(status.changed_outputs.items()):
            self.record.warn_once(f"another client changed {tag} during the run", f" ({change})")

    def _note_reassertion(self, index: int) -> bool:
        """Returns whether it is new. A whole outage can pass during one long measurement."""
        thread = threading.get_ident()
        if index <= self._seen_reassertions.get(thread, 0):
            return False

        self._seen_reassertions[thread] = index
        return True

    @abstractmethod
    def _relies_on_outputs(self) -> bool:
        """Whether the caller's measurements and rows wait for the run's outputs."""

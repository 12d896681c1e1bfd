"""The waits of a run: for a deadline, for a condition, and for its earlier commands."""

from __future__ import annotations

import contextlib
import math
from functools import partial
from typing import Any

from .._formats._time import Duration
from .._plans._earlier_setpoints import await_earlier_setpoints
from .._plans._new_poll import CONFIRM_MIN_S
from .._plans._until import Condition, NewestReading, hold_seconds
from ..errors import StillGoing, Unreachable
from ._hold import JournaledHold
from ._journal import POLL_EVERY_S, Step, retry
from ._run_state import RunState

# Shorter sleeps are journaled at most this often, so that a polling loop adds at most one entry a
# second to every node's log.
SHORT_SLEEP_S = 1.0
# How long a resumed `until` may wait for a good reading after its timeout. A segment is controlled
# again within this time.
FIRST_READING_S = 10.0
# How long the measurement that confirms a condition can delay a stop. For a slower device, the next
# poll counts instead.
_CONFIRM_S = 5.0


class RunWaits(RunState):
    def _await_deadline(self, step: Step) -> None:
        while (left := self._time_left(step)) > 0:
            self._pause(left)

    def _time_left(self, step: Step) -> float:
        """Returns the rest of a wait. Before a long wait ends, the site is asked whether an outage
        has paused it.
        """
        if step.deadline is None:
            return math.inf
        if (left := step.deadline - self._lab.monotonic()) > 0 or (step.wait or 0) < SHORT_SLEEP_S:
            return left
        self.journal.refresh_wait(step)
        while self._wait_after_outage():
            self._check_stop()
            self.journal.refresh_wait(step)
        return step.deadline - self._lab.monotonic()

    def _await_condition(
        self,
        step: Step,
        tag: str,
        condition: Condition,
        lasting: Duration,
        timeout: Duration | None,
        *,
        is_resumed: bool,
    ) -> Any:
        """Returns the value that has met the condition. Raises `TimeoutError` at the deadline."""
        good_deadline = self._lab.monotonic() + FIRST_READING_S if is_resumed else -math.inf
        hold = JournaledHold(
            self._lab,
            self.journal,
            step,
            hold_seconds(lasting, timeout),
            self._hello.device,
            tag,
            is_same_code=self.journal.code == self._code,
        )

        poll = self._lab.new_poll()
        newest = None

        with contextlib.closing(hold):
            self._await_setpoints(step, tag)
            while True:
                reading = retry(partial(self._lab.read, tag), self._pause)
                if newest:
                    reading = newest.update(reading, self._lab.now().timestamp()) or reading
                is_met = condition.is_met_by(reading)

                if is_met and not poll.has_arrived:
                    confirm = poll.confirm(self._lab.session, reading, _CONFIRM_S)
                    if (new := self._lab.execute_plan(confirm)) is not None:
                        reading = new
                        newest = NewestReading(new)
                    is_met = new is not None and condition.is_met_by(new)

                if hold.update(reading, is_met):
                    return reading.value

                grace = 0 if reading.is_good else good_deadline - self._lab.monotonic()
                left = max(self._time_left(step), grace)
                if left <= 0:
                    detail = f"; the condition has not held for {lasting}" if is_met else ""
                    raise TimeoutError(f"after {timeout}, {reading}{detail}")

                self._check_waiting()
                self._lab.pause_between_polls(left)

    def _await_setpoints(self, step: Step, tag: str) -> None:
        """Waits until the run's earlier setpoints have reached their devices."""
        while True:
            try:
                self._lab.execute_plan(await_earlier_setpoints(self._lab.session, CONFIRM_MIN_S))
                return
            except (StillGoing, Unreachable) as error:
                if self._time_left(step) <= 0:
                    raise TimeoutError(f"did not wait for {tag}: {error.message}") from None
            self._check_waiting()

    def _await_earlier_commands(self) -> None:
        """Delays a step until the devices have accepted the earlier commands. A cleanup does not
        depend on them.
        """
        if self._cleanup_deadline is None and not self._is_in_cleanup():
            earlier = [
                command
                for command in self._check_commands()
                if command.origin != "direct" and not command.has_started
            ]
            while earlier:
                self._pause(POLL_EVERY_S / 10)
                earlier = [
                    command
                    for command in self._check_commands()
                    if command in earlier and not command.has_started
                ]

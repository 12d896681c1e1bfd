"""The setpoints of a signal, each from its commit until it is verified or stopped."""

from __future__ import annotations

import asyncio
import logging
from datetime import datetime
from typing import Generic, TypeVar

from ..aio import Lab
from ..errors import Cancelled, LabError, NotStopped, Rejected, StillGoing
from ..types import Outcome, Value

V = TypeVar("V", bound=Value)

# The signal's own timeout ends a wait, so the client's timeout must not.
UNLIMITED = "7d"
REASON = "stopped by Bluesky"
_PENDING = ("committed", "dispatched")
# After these outcomes, the device may still be moving.
_UNVERIFIED = ("verify_failed", "unknown")
_NO_RAMP = "LAB3026"
_UNKNOWN_COMMAND = "LAB3014"
# How long a setpoint that cannot be stopped may take to arrive instead. It is the default verify
# timeout.
_ARRIVAL_S = 2.0
_TOO_LATE_TO_CANCEL = ("LAB3019", "LAB3024")
# The RunEngine announces a pause after it has stopped all devices. Most of them stop within a
# second or two.
_PAUSE_WITHIN_S = 5.0


class Interruption:
    """A planned stop. The RunEngine makes one both for a pause and at the end of a plan, and only a
    later call tells them apart.
    """

    def __init__(self) -> None:
        self._plan = asyncio.current_task()
        self.is_paused = False
        self._outcome: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def expect_pause(self) -> None:
        asyncio.get_running_loop().call_later(
            _PAUSE_WITHIN_S, lambda: self.is_paused or self.end(is_resumed=False)
        )

    def pause(self) -> None:
        # Each plan runs in its own task. The pause of a later plan must not continue this move.
        self.is_paused = asyncio.current_task() is self._plan

    def end(self, *, is_resumed: bool) -> bool:
        """Returns false if it has already ended."""
        if self._outcome.done():
            return False
        self._outcome.set_result(is_resumed)
        return True

    async def is_resumed(self) -> bool:
        return await self._outcome


class Move:
    def __init__(self, lab: Lab, tag: str, value: Value, previous: Move | None) -> None:
        self._lab = lab
        self._tag = tag
        # The commit is a task of its own, so that `stop` learns the command's id even if `wait` has
        # timed out or was cancelled.
        self._commit: asyncio.Task[Outcome] = asyncio.create_task(self._send(value, previous))
        self.has_ended = self._is_stop_planned = False

    async def _send(self, value: Value, previous: Move | None) -> Outcome:
        if previous:
            # Concurrent commits have no order, and the earlier setpoint must not replace this one.
            await previous.wait_for_commit()
        return await self._lab.set(self._tag, value, check=False)

    async def wait_for_commit(self) -> None:
        """Does not raise the commit's error, which belongs to `wait`."""
        if not self._commit.done():
            await asyncio.wait([self._commit])

    async def wait(self) -> datetime | None:
        """Returns the site time at which the setpoint was verified, or `None` after a planned
        stop.
        """
        try:
            outcome = await asyncio.shield(self._commit)
            if outcome:
                outcome = await outcome.wait(UNLIMITED, check=False)
        except asyncio.CancelledError as error:
            # This replaces the client's note that the ramp continues. The signal's TimeoutError has
            # this error as its cause.
            error.__notes__ = [
                (
                    f"{self._tag} was not verified in time. For a long ramp, increase the signal's "
                    "`timeout`."
                ),
                (
                    "The RunEngine stops the ramp when the plan ends. Outside a plan, await the "
                    "signal's `stop()`."
                ),
            ]
            raise

        self.has_ended = outcome.state not in (*_PENDING, *_UNVERIFIED, "in_doubt")
        if self._is_stop_planned and isinstance(outcome.error, Cancelled):
            # An error would fail a paused plan when it resumes. The signal then sends the setpoint
            # again.
            return None
        return outcome.check().steps[outcome.state]

    async def stop(self, is_planned: bool) -> None:
        """Stops the move or the ramp, and cancels its setpoint. It does nothing once another
        command has replaced this one.
        """
        if self.has_ended:
            return

        self._is_stop_planned = is_planned
        try:
            await self._stop_command(await asyncio.shield(self._commit))
        except LabError as error:
            error.add_note(
                f"{self._tag} may still be moving. Stop it with `labkeeper stop {self._tag}`."
            )
            raise
        self.has_ended = True

    async def _stop_command(self, committed: Outcome) -> None:
        if committed.state in ("rejected", "unsent"):
            return

        try:
            state = (await self._lab.command(committed.id)).state
        except Rejected as error:
            if error.code == _UNKNOWN_COMMAND:
                return
            raise
        if state not in _PENDING:
            await self._stop_device(committed)
            return

        try:
            await self._lab.ramp(self._tag).stop(REASON)
        except Rejected as error:
            if error.code != _NO_RAMP:
                raise
            await self._cancel(committed)
            if not await self._lab._has_stop_action(self._tag):
                # Cancelling a write in flight would leave the device's value unknown.
                await self._lab.command(committed.id, wait="written", timeout=_ARRIVAL_S)
            await self._stop_device(committed)

        # The owner may be writing one more step.
        outcome = await self._lab.command(committed.id, wait="written")
        if isinstance(outcome.error, StillGoing):
            raise outcome.error

    async def _stop_device(self, committed: Outcome) -> None:
        """Stops a device that moves by itself."""
        outcome = await self._lab.command(committed.id)
        if outcome.state not in (*_PENDING, "written", *_UNVERIFIED):
            return

        setpoint = (await self._lab.read(self._tag)).setpoint
        if setpoint and setpoint.revision > outcome.revision:
            return

        try:
            await self._lab.stop(self._tag, reason=REASON)
        except NotStopped as error:
            if outcome.state in _UNVERIFIED:
                # The plan has already failed with this outcome.
                logging.getLogger(__package__).warning("%s", error)
            elif not await outcome.wait(_ARRIVAL_S, check=False):
                raise

    async def _cancel(self, committed: Outcome) -> None:
        try:
            await committed.cancel(REASON)
        except Rejected as error:
            if error.code not in _TOO_LATE_TO_CANCEL:
                raise


class Moves(Generic[V]):
    """The moves of one tag. A signal's backend starts them, and the signal stops them."""

    def __init__(self, lab: Lab, tag: str) -> None:
        self._lab = lab
        self._tag = tag
        # The moves that the site may still be executing. There can be several, because a rejected
        # one does not replace its predecessor.
        self._open: list[Move] = []
        # The `success` of the latest stop, until the signal's next `set`. A `set` reaches `move_to`
        # in a task, so a stop can overtake it.
        self._stopped_with: bool | None = None
        self.unreached: V | None = None
        """The target of the latest `set`, if a planned stop has interrupted it."""

    def forget_stop(self) -> None:
        self._stopped_with = None
        self.unreached = None

    async def move_to(self, target: V) -> datetime | None:
        """Returns like `Move.wait`."""
        if self._stopped_with is not None:
            if self._stopped_with:
                self.unreached = target
                return None
            raise Cancelled(
                f"{self._tag} was stopped before its setpoint was sent",
                "LAB3016",
                "Set it again if it is still needed.",
            )

        move = Move(self._lab, self._tag, target, self._open[-1] if self._open else None)
        self._open = [*(earlier for earlier in self._open if not earlier.has_ended), move]

        verified_at = await move.wait()
        if verified_at is None and move is self._open[-1]:
            self.unreached = target
        return verified_at

    async def stop(self, success: bool) -> None:
        self._stopped_with = success
        await asyncio.gather(*(move.stop(success) for move in self._open))

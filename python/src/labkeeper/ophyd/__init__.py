"""Tags as ophyd-async signals, so that Bluesky plans can run against a site: `pip install 'labkeeper[ophyd]'`."""

from __future__ import annotations

import asyncio

from ophyd_async.core import AsyncStatus, SignalR, SignalRW, SignalW, StandardReadable, StandardReadableFormat, TriggerableCommand

from .._time import EPOCH
from ..aio import Lab
from ._backends import ActionBackend, TagBackend, V
from ._monitor import monitor_of

__all__ = [
    "ActionBackend",
    "Detector",
    "StoppableSignalRW",
    "StoppableSignalW",
    "TagBackend",
    "action",
    "signal_r",
    "signal_rw",
    "signal_w",
]

# The default timeout is three times the sum of a command's deadline, a takeover and three verifications. A long ramp needs its own
# `timeout`.
TIMEOUT_S = 60.0


class StoppableSignalW(SignalW[V]):
    """A signal with Bluesky's `Stoppable` protocol. The RunEngine stops it when a plan that has set it is paused or ends."""

    def __init__(self, backend: TagBackend[V], timeout: float = TIMEOUT_S, name: str = "") -> None:
        self._tag_backend = backend
        super().__init__(backend, timeout=timeout, name=name)

    async def stop(self, *, success: bool = False) -> None:
        """Stops this signal's ramp at its current value. Without `success`, the interrupted `set` fails with `Cancelled`."""
        await self._tag_backend.stop(success)


class StoppableSignalRW(StoppableSignalW[V], SignalRW[V]):
    """A `StoppableSignalW` that can also be read."""


def signal_r(lab: Lab, datatype: type[V], tag: str, name: str = "") -> SignalR[V]:
    """Returns a read-only signal with a tag's latest sample."""
    return SignalR(TagBackend(lab, datatype, read=tag), name=name)


def signal_rw(lab: Lab, datatype: type[V], tag: str, write: str = "", name: str = "", timeout: float = TIMEOUT_S) -> StoppableSignalRW[V]:
    """Returns a signal that reads `tag`, and writes `write` (default: `tag`).

    A set completes when the write is verified and the signal has a sample from that time or later.
    """
    return StoppableSignalRW(TagBackend(lab, datatype, tag, str(write) or tag), timeout=timeout, name=name)


def signal_w(lab: Lab, datatype: type[V], tag: str, name: str = "", timeout: float = TIMEOUT_S) -> StoppableSignalW[V]:
    """Returns a write-only signal for a tag."""
    return StoppableSignalW(TagBackend(lab, datatype, write=tag), timeout=timeout, name=name)


def action(lab: Lab, tag: str, name: str = "", timeout: float = TIMEOUT_S) -> TriggerableCommand:
    """Returns a command for an action. Each trigger runs the action at most once."""
    return TriggerableCommand(ActionBackend(lab, tag), timeout=timeout, name=name)


class Detector(StandardReadable):
    """Numeric tags that get a fresh sample for each point of a scan: `Detector(lab, voltage="furnace/psu-1/voltage")`.

    A plain signal returns its latest sample, which may predate the move. A trigger waits for a sample that no earlier point has used, and
    that was taken after the lab's latest move.
    """

    def __init__(self, lab: Lab, name: str = "", timeout: float = TIMEOUT_S, **tags: str) -> None:
        self._monitor, self._tags, self._timeout = monitor_of(lab), list(tags.values()), timeout
        with self.add_children_as_readables(StandardReadableFormat.HINTED_SIGNAL):
            for child, tag in tags.items():
                setattr(self, child, signal_r(lab, float, tag))
        super().__init__(name)

    @AsyncStatus.wrap
    async def trigger(self) -> None:
        before = (await self._monitor.lab.read_all(self._tags)).values()
        fresh = (self._monitor.wait_for_sample(old.tag, (old.time or EPOCH).__lt__) for old in before)
        try:
            await asyncio.wait_for(asyncio.gather(*fresh), self._timeout)
        except TimeoutError:
            raise TimeoutError(f"no new good sample within {self._timeout} s: {'; '.join(map(str, before))}") from None

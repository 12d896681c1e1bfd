"""Tags as ophyd-async signals, so that Bluesky plans can run against a site: `pip install 'labkeeper[ophyd]'`."""

from __future__ import annotations

import asyncio
import logging
from typing import Any, TypeVar

from numpy.typing import NDArray
from ophyd_async.core import (
    AsyncStatus,
    CalculatableTimeout,
    SignalR,
    SignalRW,
    SignalW,
    StandardReadable,
    StandardReadableFormat,
    TriggerableCommand,
)

from ..aio import Lab
from ._arrays import ArrayBackend, ArraySignal
from ._backends import ActionBackend, TagBackend, V
from ._measured import MeasuredBackend
from ._move import UNLIMITED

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
# The pause before a detector reads a failed device again. It keeps a failing device from being flooded with requests.
MEASURE_AGAIN_AFTER_S = 0.5

R = TypeVar("R", bound="bool | int | float | str | NDArray[Any]")
_log = logging.getLogger(__name__)


class StoppableSignalW(SignalW[V]):
    """A signal with Bluesky's `Stoppable` protocol. The RunEngine stops it when a plan that has set it is paused or ends."""

    def __init__(self, backend: TagBackend[V], timeout: float = TIMEOUT_S, name: str = "") -> None:
        self._tag_backend, self._has_resumed = backend, False
        super().__init__(backend, timeout=timeout, name=name)

    def set(self, value: V, timeout: CalculatableTimeout = "CALCULATE_TIMEOUT") -> AsyncStatus[None]:
        """Sets the value, and returns a status that completes when the setpoint is verified."""
        self._tag_backend._stopped_with = self._tag_backend._unreached = None
        self._has_resumed = False
        return super().set(value, timeout)

    async def stop(self, *, success: bool = False) -> None:
        """Stops this signal's ramp at its current value. Without `success`, the interrupted `set` fails with `Cancelled`."""
        backend = self._tag_backend
        if self._has_resumed and backend._unreached is not None:
            remedy = "The plan has not repeated the move, because it has a checkpoint between the `set` and its `wait`."
            _log.warning("%s was stopped by a pause, and has not reached %s. %s", backend._write, backend._unreached, remedy)
        self._has_resumed = False
        await backend._stop(success)

    async def pause(self) -> None:
        """Does nothing, because the RunEngine has already called `stop`. It calls `resume` only if both methods exist."""

    async def resume(self) -> None:
        """Notes that the plan continues. The next `stop` logs a warning if the plan has not repeated an interrupted `set`."""
        self._has_resumed = True


class StoppableSignalRW(StoppableSignalW[V], SignalRW[V]):
    """A `StoppableSignalW` that can also be read."""


def signal_r(lab: Lab, datatype: type[R], tag: str, name: str = "") -> SignalR[R]:
    """Returns a read-only signal with a tag's latest sample. For an array tag, `datatype` is `numpy.ndarray` or an `Array1D`."""
    kind: Any = datatype
    if kind in (bool, int, float, str):
        return SignalR(TagBackend(lab, kind, read=tag), name=name)
    return ArraySignal(ArrayBackend(lab, kind, tag), name=name)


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
    """Numeric and array tags that are measured for each point of a scan: `Detector(lab, voltage="furnace/psu-1/voltage")`.

    A plain signal returns its latest sample, which may predate the move. A trigger has the devices read, and waits until all tags have a
    usable sample.
    """

    def __init__(self, lab: Lab, name: str = "", timeout: float = TIMEOUT_S, **tags: str) -> None:
        self._lab, self._timeout = lab, timeout
        self._backends = [(str(tag), MeasuredBackend(lab, tag)) for tag in tags.values()]
        with self.add_children_as_readables(StandardReadableFormat.HINTED_UNCACHED_SIGNAL):
            for child, (_, backend) in zip(tags, self._backends, strict=True):
                setattr(self, child, SignalR(backend))
        super().__init__(name)

    @AsyncStatus.wrap
    async def trigger(self) -> None:
        for _, backend in self._backends:
            backend.store(None)
        tags, cause = [tag for tag, _ in self._backends], "the devices have not been read yet"
        try:
            async with asyncio.timeout(self._timeout):
                while True:
                    readings = await self._lab.measure(tags, timeout=UNLIMITED)
                    if not (cause := "; ".join(f"{each} {each.why}".rstrip() for each in readings.values() if each.is_bad)):
                        break
                    await asyncio.sleep(MEASURE_AGAIN_AFTER_S)
        except TimeoutError:
            raise TimeoutError(f"no new good sample within {self._timeout} s: {cause}") from None
        for tag, backend in self._backends:
            backend.store(readings[tag])

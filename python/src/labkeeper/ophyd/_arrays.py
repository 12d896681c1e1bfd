"""The ophyd-async backend and signal for array tags."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Any

import numpy as np
from bluesky.protocols import Reading as BlueskyReading
from event_model import DataKey
from ophyd_async.core import AsyncStatus, SignalMetadata, SignalR, get_dtype, make_datakey

from ..aio import Lab
from ..errors import LabError
from ..types import Reading
from ._backends import TagBackend, find

_log = logging.getLogger(__package__)


class ArrayBackend(TagBackend[Any]):
    """Reads the latest array of a tag. The datatype is `numpy.ndarray`, or one with an element type
    such as `Array1D[numpy.uint16]`.
    """

    def __init__(self, lab: Lab, datatype: Any, tag: str) -> None:
        super().__init__(lab, datatype, read=tag)
        self._subscription: asyncio.Task[None] | None = None

    async def connect(self, timeout: float) -> None:
        if not (await find(self._lab, self._read, timeout, wrong_access="write")).is_array:
            raise TypeError(f"labkeeper://{self._read} is not an array")

    async def get_datakey(self, source: str) -> DataKey:
        return array_datakey(await self._latest(), source)

    async def get_reading(self) -> BlueskyReading[Any]:
        return self.converted(await self._latest())

    async def get_value(self) -> Any:
        return self._checked_array(await self._latest())

    def set_callback(self, callback: Callable[[BlueskyReading[Any]], None] | None) -> None:
        if self._subscription:
            self._subscription.cancel()
        self._subscription = asyncio.create_task(self._forward(callback)) if callback else None

    def converted(self, reading: Reading) -> BlueskyReading[Any]:
        """Raises `BadQuality` for a bad sample, because an integer array has no value like NaN."""
        timestamp = (reading.time or self._lab.now()).timestamp()
        return {
            "value": self._checked_array(reading),
            "timestamp": timestamp,
            "alarm_severity": int(not reading.is_good),
        }

    def _checked_array(self, reading: Reading) -> Any:
        array = reading.to_numpy()
        if self._type is not np.ndarray and array.dtype != get_dtype(self._type):
            raise TypeError(
                f"labkeeper://{self._read} has elements of {array.dtype}, not of "
                f"{get_dtype(self._type)}"
            )
        return array

    async def _latest(self) -> Reading:
        reading = await self._lab.array(self._read)
        # The owner has no array if it has taken over since the last read, or if the tag is read
        # only on request.
        return await self._lab.measure(self._read) if reading.value is None else reading

    async def _forward(self, callback: Callable[[BlueskyReading[Any]], None]) -> None:
        """Fetches the array after each update of its summary. Updates that arrive during a transfer
        result in one more transfer.
        """
        changed = asyncio.Event()
        last: BlueskyReading[Any] = {"value": np.empty(0), "timestamp": self._lab.now().timestamp()}

        def on_update(_: Reading) -> None:
            changed.set()

        self._monitor.add(self._read, on_update)
        try:
            while await changed.wait():
                changed.clear()
                try:
                    try:
                        last = self.converted(await self._lab.array(self._read))
                    except LabError:
                        last = {**last, "alarm_severity": -1}
                    callback(last)
                except Exception:
                    _log.exception("a subscriber of %s failed", self._read)
        finally:
            self._monitor.remove(self._read, on_update)


class ArraySignal(SignalR[Any]):
    """Staging does not start a subscription, because that would transfer every array, also those
    that the plan does not read.
    """

    @AsyncStatus.wrap
    async def stage(self) -> None:
        pass

    @AsyncStatus.wrap
    async def unstage(self) -> None:
        pass


def array_datakey(reading: Reading, source: str) -> DataKey:
    return make_datakey(
        np.ndarray,
        reading.to_numpy(),
        source,
        SignalMetadata(units=reading.unit) if reading.unit else SignalMetadata(),
    )

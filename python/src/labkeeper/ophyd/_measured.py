"""The backend of a detector's signals, which returns the sample that the detector's trigger has
measured.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np
from bluesky.protocols import Reading as BlueskyReading
from event_model import DataKey

from ..aio import Lab
from ..types import Reading
from ._arrays import ArrayBackend, array_datakey
from ._backends import TagBackend, find


class MeasuredBackend(TagBackend[Any]):
    """Reads a float or an array, depending on the tag. The first read after a trigger is its
    sample. Other reads get the latest sample.
    """

    def __init__(self, lab: Lab, tag: str) -> None:
        super().__init__(lab, float, read=tag)
        self._latest: TagBackend[Any] = TagBackend(lab, float, read=tag)
        self._measured: Reading | None = None
        self._is_unread = False

    def store(self, measured: Reading | None) -> None:
        self._measured = measured
        self._is_unread = measured is not None

    async def connect(self, timeout: float) -> None:
        reading = await find(self._lab, self._read, timeout, wrong_access="write")
        if reading.is_array and self.datatype is float:
            self._latest = ArrayBackend(self._lab, np.ndarray, self._read)
            self.datatype = np.ndarray
        await self._latest.connect(timeout)

    async def get_datakey(self, source: str) -> DataKey:
        if self._measured is not None and self._measured.is_array:
            return array_datakey(self._measured, source)
        return await self._latest.get_datakey(source)

    async def get_reading(self) -> BlueskyReading[Any]:
        if self._measured is None or not self._is_unread:
            return await self._latest.get_reading()
        self._is_unread = False
        return self._latest.converted(self._measured)

    async def get_value(self) -> Any:
        return await self._latest.get_value()

    def set_callback(self, callback: Callable[[BlueskyReading[Any]], None] | None) -> None:
        self._latest.set_callback(callback)

"""The watch from which all signals of a lab get their updates."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from datetime import datetime
from weakref import WeakValueDictionary

from .._plans._tags import covering
from ..aio import Lab
from ..errors import LabError
from ..types import Reading

Listener = Callable[[Reading], None]

# Each point of a scan waits for the watch, so the watch runs at the node's maximum rate.
_HZ = 50
# The delay before retrying a watch that was refused or found no node at its start.
_RETRY_AFTER_S = 1.0
_log = logging.getLogger(__package__)


class Monitor:
    """The single watch that all signals of a lab share. It runs while there are listeners."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._listeners: dict[str, list[Listener]] = {}
        self._latest: dict[str, Reading] = {}
        self._task: asyncio.Task[None] | None = None

    def add(self, tag: str, listener: Listener) -> None:
        is_new = tag not in self._listeners
        self._listeners.setdefault(tag, []).append(listener)
        if is_new or self._task is None or self._task.done():
            self._stop()
            self._task = asyncio.create_task(self._watch())
        elif tag in self._latest:
            listener(self._latest[tag])

    def remove(self, tag: str, listener: Listener) -> None:
        self._listeners[tag].remove(listener)
        if not any(self._listeners.values()):
            self._stop()
            self._listeners = {}
            self._latest = {}

    async def wait_for_sample(self, tag: str, is_new: Callable[[datetime], bool]) -> None:
        """Waits until all listeners have received a good sample that is new enough."""
        arrived = asyncio.Event()

        def check(reading: Reading) -> None:
            if not reading.is_bad and reading.time is not None and is_new(reading.time):
                arrived.set()

        self.add(tag, check)
        try:
            await arrived.wait()
        finally:
            self.remove(tag, check)

    def _stop(self) -> None:
        if self._task:
            self._task.cancel()

    async def _watch(self) -> None:
        while True:
            try:
                async with aclosing(
                    self.lab.watch(covering(self._listeners), hz=_HZ, must_exist=False)
                ) as updates:
                    async for update in updates:
                        for tag in [tag for tag in update if tag in self._listeners]:
                            self._notify(update[tag])
                        for reading in [
                            self._latest[tag] for tag in update.removed if tag in self._latest
                        ]:
                            self._notify(replace(reading, quality="bad:configuration"))
            except LabError as error:
                _log.warning("signals are not monitored: %s", error)
                for reading in list(self._latest.values()):
                    self._notify(replace(reading, quality="bad:disconnected"))
                await asyncio.sleep(_RETRY_AFTER_S)

    def _notify(self, reading: Reading) -> None:
        if reading.tag not in self._listeners:
            return
        self._latest[reading.tag] = reading
        for listener in list(self._listeners[reading.tag]):
            try:
                listener(reading)
            except Exception:
                _log.exception("a subscriber of %s failed", reading.tag)


# Keyed by the `id` of the lab. A monitor keeps its lab alive, so the id is not reused.
_monitors: WeakValueDictionary[int, Monitor] = WeakValueDictionary()


def monitor_of(lab: Lab) -> Monitor:
    return _monitors.setdefault(id(lab), Monitor(lab))

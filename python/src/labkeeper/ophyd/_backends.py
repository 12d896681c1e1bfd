"""The ophyd-async backends for scalar tags and for actions."""

from __future__ import annotations

import asyncio
import inspect
import math
from collections.abc import Callable
from datetime import datetime
from typing import Any, TypeVar

import numpy as np
from bluesky.protocols import Location
from bluesky.protocols import Reading as BlueskyReading
from event_model import DataKey
from ophyd_async.core import (
    CommandBackend,
    NotConnectedError,
    SignalBackend,
    SignalMetadata,
    make_datakey,
)

from ..aio import Lab
from ..errors import LabError
from ..types import Reading
from ._monitor import Listener, monitor_of
from ._move import UNLIMITED, Moves

V = TypeVar("V", bound=bool | int | float | str)


async def find(lab: Lab, tag: str, timeout: float, *, wrong_access: str) -> Reading:
    try:
        reading = await asyncio.wait_for(lab.read(tag), timeout)
    except (LabError, TimeoutError) as error:
        raise NotConnectedError(f"labkeeper://{tag}: {str(error) or 'no node responds'}") from None
    if reading.access == wrong_access:
        raise NotConnectedError(f"labkeeper://{tag} is {wrong_access}-only")
    return reading


def _types_of(reading: Reading) -> tuple[type, ...]:
    if reading.is_array:
        return (np.ndarray,)
    if reading.type == "bool":
        return (bool,)
    if reading.type.startswith(("string", "text")):
        return (str,)

    # A scaled register has an integer type, but float values.
    return (
        (float,)
        if reading.type.startswith("f") or isinstance(reading.value, float)
        else (int, float)
    )


class TagBackend(SignalBackend[V]):
    """Reads one tag, and writes the same or another tag. `alarm_severity` is 0 for a good sample, 1
    if uncertain and -1 if bad.

    Args:
        lab: The asyncio client.
        datatype: `bool`, `int`, `float` or `str`.
        read: The tag to read, if any.
        write: The tag to write, if any.

    Examples:
        >>> from ophyd_async.core import SignalR
        >>> flow = SignalR(TagBackend(lab, float, read="cryo/chiller-1/flow"))
    """

    def __init__(self, lab: Lab, datatype: type[V], read: str = "", write: str = "") -> None:
        super().__init__(datatype)
        self._lab = lab
        self._monitor = monitor_of(lab)
        self._read = str(read)
        self._write = str(write)
        self._type: Any = datatype
        self._listener: Listener | None = None
        self._is_on_request = False
        self._moves = Moves[V](lab, self._write)

    def source(self, name: str, read: bool) -> str:
        return f"labkeeper://{self._read or self._write if read else self._write or self._read}"

    async def connect(self, timeout: float) -> None:
        for tag, wrong_access in ((self._read, "write"), (self._write, "read")):
            if not tag:
                continue

            reading = await find(self._lab, tag, timeout, wrong_access=wrong_access)
            if tag == self._read:
                self._is_on_request = reading.is_on_request

            allowed_types = _types_of(reading)
            if self._type not in allowed_types:
                raise TypeError(
                    f"labkeeper://{tag} has values of {allowed_types[0].__name__}, not of "
                    f"{self._type.__name__}"
                )

    async def put(self, value: V | None) -> None:
        # Bluesky plans pass numpy.float64 regardless of the signal's type. But 2.5 must not become
        # 2, and "off" must not become true.
        if value is None or self._type(value) != value:
            raise ValueError(f"{value!r} is not a valid {self._type.__name__} for {self._write}")

        done = await self._moves.move_to(self._type(value))
        if self._read and done:
            await self._await_sample(done)

    async def _await_sample(self, done: datetime) -> None:
        """Waits until the monitor's cache, which a staged signal reads, shows the new value."""
        if self._is_on_request:
            # No poll will bring a newer sample.
            reading = await self._lab.measure(self._read)
            reading.checked()
            done = reading.time or done

        await self._monitor.wait_for_sample(self._read, lambda time: time >= done)

    async def get_datakey(self, source: str) -> DataKey:
        reading = await self._lab.read(self._read or self._write)
        metadata = SignalMetadata(units=reading.unit) if reading.unit else SignalMetadata()
        if self._write and (limits := (await self._lab.read(self._write)).limits):
            metadata["limits"] = {"control": {"low": limits[0], "high": limits[1]}}
        return make_datakey(self._type, self._type(), source, metadata)

    async def get_reading(self) -> BlueskyReading[V]:
        return self.converted(await self._lab.read(self._read))

    async def get_value(self) -> V:
        value: V = self._type((await self._lab.read(self._read)).checked())
        return value

    async def get_location(self) -> Location[V]:
        setpoint, readback = await asyncio.gather(self.get_setpoint(), self.get_value())
        return Location(setpoint=setpoint, readback=readback)

    async def get_setpoint(self) -> V:
        """Returns the setpoint, or the value if none was set. ophyd-async 0.21 calls this method,
        and later versions call `get_location`.

        Examples:
            >>> setpoint = await TagBackend(
            ...     lab, float, read="furnace/psu-1/voltage_setpoint"
            ... ).get_setpoint()
        """
        setpoint = (await self._lab.read(self._write or self._read)).setpoint
        value: V = self._type(setpoint.value) if setpoint else await self.get_value()
        return value

    def set_callback(self, callback: Callable[[BlueskyReading[V]], None] | None) -> None:
        if self._listener:
            self._monitor.remove(self._read, self._listener)
            self._listener = None
        if callback:
            self._listener = lambda reading: callback(self.converted(reading))
            self._monitor.add(self._read, self._listener)

    def converted(self, reading: Reading) -> BlueskyReading[V]:
        """Converts a reading to Bluesky's form. The value of a bad `float` is NaN.

        Args:
            reading: A reading of the tag.

        Examples:
            >>> backend = TagBackend(lab, float, read="cryo/chiller-1/flow")
            >>> backend.converted(await lab.read("cryo/chiller-1/flow"))["alarm_severity"]
            0
        """
        value = math.nan if reading.is_bad and self._type is float else reading.value
        return {
            "value": self._type() if value is None else self._type(value),
            "timestamp": (reading.time or self._lab.now()).timestamp(),
            "alarm_severity": -1 if reading.is_bad else int(not reading.is_good),
        }


class ActionBackend(CommandBackend[[], None]):
    """Runs an action, and waits until it is verified.

    Args:
        lab: The asyncio client.
        tag: The action.

    Examples:
        >>> from ophyd_async.core import TriggerableCommand
        >>> next_sample = TriggerableCommand(ActionBackend(lab, "vacuum/wheel-1/step"))
    """

    def __init__(self, lab: Lab, tag: str) -> None:
        super().__init__(inspect.Signature([], return_annotation=None))
        self._lab = lab
        self._tag = tag

    def source(self, name: str) -> str:
        return f"labkeeper://{self._tag}"

    async def connect(self, timeout: float) -> None:
        await find(self._lab, self._tag, timeout, wrong_access="read")

    async def execute(self) -> None:
        await self._lab.run(self._tag, wait="verified", timeout=UNLIMITED)

"""Tags as ophyd-async signals, so that Bluesky plans can run against a site:
`pip install 'labkeeper[ophyd]'`.
"""

from __future__ import annotations

import asyncio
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
from ..errors import Superseded
from ._arrays import ArrayBackend, ArraySignal
from ._backends import ActionBackend, TagBackend, V
from ._measured import MeasuredBackend
from ._move import UNLIMITED, Interruption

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

# The default timeout is three times the sum of a command's deadline, a takeover and three
# verifications. A long ramp needs its own `timeout`.
TIMEOUT_S = 60.0
# The pause before a detector reads a failed device again. It keeps a failing device from being
# flooded with requests.
MEASURE_AGAIN_AFTER_S = 0.5

R = TypeVar("R", bound="bool | int | float | str | NDArray[Any]")


class StoppableSignalW(SignalW[V]):
    """A signal with Bluesky's `Stoppable` protocol. The RunEngine stops it when a plan that has set
    it is paused or ends.

    Args:
        backend: The backend for the tags. `signal_w` and `signal_rw` create it.
        timeout: The default time limit of `set`, in seconds.
        name: The signal's name in Bluesky's documents.

    Examples:
        >>> bias = StoppableSignalW(
        ...     TagBackend(lab, float, write="furnace/psu-1/voltage_setpoint"), name="bias"
        ... )
    """

    def __init__(self, backend: TagBackend[V], timeout: float = TIMEOUT_S, name: str = "") -> None:
        self._moves = backend._moves
        self._sets = 0
        self._interruption: Interruption | None = None
        super().__init__(backend, timeout=timeout, name=name)

    def set(
        self, value: V, timeout: CalculatableTimeout = "CALCULATE_TIMEOUT"
    ) -> AsyncStatus[None]:
        """Sets the value, and returns a status that completes when the setpoint is verified.

        Args:
            value: The desired value.
            timeout: The time limit in seconds. The default is the signal's. After a pause, it
                starts again.

        Examples:
            >>> bias = signal_w(lab, float, "furnace/psu-1/voltage_setpoint")
            >>> await bias.connect()
            >>> await bias.set(2.5)
        """
        self._sets += 1
        return AsyncStatus(
            self._follow(self._start(value, timeout), self._sets, value, timeout), name=self.name
        )

    def _start(self, value: V, timeout: CalculatableTimeout) -> AsyncStatus[None]:
        self._replace_interruption(None)
        self._moves.forget_stop()
        return super().set(value, timeout)

    async def _follow(
        self, first: AsyncStatus[None], number: int, value: V, timeout: CalculatableTimeout
    ) -> None:
        """Waits for a move, and sends it again after each pause that interrupts it."""
        await first
        while (
            number == self._sets
            and self._moves.unreached is not None
            and (interruption := self._interruption)
        ):
            is_resumed = await interruption.is_resumed()
            if interruption is not self._interruption:
                continue
            if not is_resumed:
                return

            try:
                await self._start(value, timeout)
            except Superseded:
                # A plan that is repeated from its checkpoint replaces this move with its own.
                if number == self._sets:
                    raise

    def _replace_interruption(self, interruption: Interruption | None) -> None:
        if self._interruption:
            self._interruption.end(is_resumed=False)
        self._interruption = interruption

    async def stop(self, *, success: bool = False) -> None:
        """Stops this signal's ramp at its current value.

        Args:
            success: Whether the stop is planned. Otherwise the interrupted `set` fails with
                `Cancelled`.

        Examples:
            >>> field = signal_w(lab, float, "cryo/magnet-1/current_setpoint")
            >>> await field.connect()
            >>> await field.stop()
        """
        self._replace_interruption(interruption := Interruption() if success else None)
        try:
            await self._moves.stop(success)
        finally:
            if interruption:
                interruption.expect_pause()

    async def pause(self) -> None:
        """Keeps the status of an interrupted `set` open. The RunEngine has already called `stop`.

        Examples:
            >>> field = signal_w(lab, float, "cryo/magnet-1/current_setpoint")
            >>> await field.stop(success=True)
            >>> await field.pause()
        """
        if self._interruption:
            self._interruption.pause()

    async def resume(self) -> None:
        """Continues the move that the pause has interrupted.

        Examples:
            >>> field = signal_w(lab, float, "cryo/magnet-1/current_setpoint")
            >>> await field.pause()
            >>> await field.resume()
        """
        interruption = self._interruption
        target = self._moves.unreached
        if (
            interruption
            and interruption.is_paused
            and not interruption.end(is_resumed=True)
            and target is not None
        ):
            # The pause came so long after the stop that the status has completed. The plan would
            # not wait for the move.
            await self.set(target)


class StoppableSignalRW(StoppableSignalW[V], SignalRW[V]):
    """A `StoppableSignalW` that can also be read. It has the parameters of
    `labkeeper.ophyd.StoppableSignalW`.

    Examples:
        >>> bias = StoppableSignalRW(
        ...     TagBackend(lab, float, "furnace/psu-1/voltage", "furnace/psu-1/voltage_setpoint")
        ... )
    """


def signal_r(lab: Lab, datatype: type[R], tag: str, name: str = "") -> SignalR[R]:
    """Returns a read-only signal with a tag's latest sample.

    Args:
        lab: The asyncio client.
        datatype: `bool`, `int`, `float` or `str`. For an array tag, it is `numpy.ndarray` or an
            `Array1D`.
        tag: The tag to read.
        name: The signal's name in Bluesky's documents.

    Examples:
        >>> door = signal_r(lab, bool, "furnace/furnace-1/door_closed")
        >>> await door.connect()
        >>> await door.get_value()
        True
    """
    kind: Any = datatype
    if kind in (bool, int, float, str):
        return SignalR(TagBackend(lab, kind, read=tag), name=name)
    return ArraySignal(ArrayBackend(lab, kind, tag), name=name)


def signal_rw(
    lab: Lab,
    datatype: type[V],
    tag: str,
    write: str = "",
    name: str = "",
    timeout: float = TIMEOUT_S,
) -> StoppableSignalRW[V]:
    """Returns a signal that reads a tag, and writes the same or another tag.

    A set completes when the write is verified and the signal has a sample from that time or later.

    Args:
        lab: The asyncio client.
        datatype: `bool`, `int`, `float` or `str`.
        tag: The tag to read.
        write: The tag to write. The default is `tag`.
        name: The signal's name in Bluesky's documents.
        timeout: The time limit of a set, in seconds. Increase it for a long ramp.

    Examples:
        >>> bias = signal_rw(
        ...     lab, float, "furnace/psu-1/voltage", write="furnace/psu-1/voltage_setpoint"
        ... )
        >>> await bias.connect()
        >>> await bias.set(1.5)
        >>> await bias.get_value()
        1.5
    """
    return StoppableSignalRW(
        TagBackend(lab, datatype, tag, str(write) or tag), timeout=timeout, name=name
    )


def signal_w(
    lab: Lab, datatype: type[V], tag: str, name: str = "", timeout: float = TIMEOUT_S
) -> StoppableSignalW[V]:
    """Returns a write-only signal for a tag.

    Args:
        lab: The asyncio client.
        datatype: `bool`, `int`, `float` or `str`.
        tag: The tag to write.
        name: The signal's name in Bluesky's documents.
        timeout: The time limit of a set, in seconds.

    Examples:
        >>> output = signal_w(lab, bool, "furnace/psu-1/output_enabled")
        >>> await output.connect()
        >>> await output.set(False)
    """
    return StoppableSignalW(TagBackend(lab, datatype, write=tag), timeout=timeout, name=name)


def action(lab: Lab, tag: str, name: str = "", timeout: float = TIMEOUT_S) -> TriggerableCommand:
    """Returns a command for an action. Each trigger calls the action at most once.

    Args:
        lab: The asyncio client.
        tag: The action.
        name: The command's name.
        timeout: The time limit of a trigger, in seconds.

    Examples:
        >>> next_sample = action(lab, "vacuum/wheel-1/step")
        >>> await next_sample.connect()
        >>> await next_sample.trigger()
    """
    return TriggerableCommand(ActionBackend(lab, tag), timeout=timeout, name=name)


class Detector(StandardReadable):
    """Numeric and array tags that are measured for each point of a scan. A plain signal's latest
    sample may predate the move.

    Args:
        lab: The asyncio client.
        name: The detector's name in Bluesky's documents.
        timeout: The time limit of a trigger, in seconds.
        **tags: The tag for each child signal.

    Examples:
        >>> meter = Detector(lab, name="meter", voltage="furnace/psu-1/voltage")
        >>> meter.voltage.name
        'meter-voltage'
    """

    def __init__(self, lab: Lab, name: str = "", timeout: float = TIMEOUT_S, **tags: str) -> None:
        self._lab = lab
        self._timeout = timeout
        self._backends = [(str(tag), MeasuredBackend(lab, tag)) for tag in tags.values()]
        with self.add_children_as_readables(StandardReadableFormat.HINTED_UNCACHED_SIGNAL):
            for child, (_, backend) in zip(tags, self._backends, strict=True):
                setattr(self, child, SignalR(backend))
        super().__init__(name)

    @AsyncStatus.wrap
    async def trigger(self) -> None:
        """Has the devices read, and waits until all tags have a usable sample. The next `read`
        returns those samples.

        Examples:
            >>> meter = Detector(lab, name="meter", voltage="furnace/psu-1/voltage")
            >>> await meter.connect()
            >>> await meter.trigger()
            >>> list(await meter.read())
            ['meter-voltage']
        """
        for _, backend in self._backends:
            backend.store(None)

        tags = [tag for tag, _ in self._backends]
        cause = "the devices have not been read yet"

        try:
            async with asyncio.timeout(self._timeout):
                while True:
                    readings = await self._lab.measure(tags, timeout=UNLIMITED)
                    if not (
                        cause := "; ".join(
                            f"{each} {each.why}".rstrip()
                            for each in readings.values()
                            if each.is_bad
                        )
                    ):
                        break
                    await asyncio.sleep(MEASURE_AGAIN_AFTER_S)
        except TimeoutError:
            raise TimeoutError(f"no new good sample within {self._timeout} s: {cause}") from None

        for tag, backend in self._backends:
            backend.store(readings[tag])

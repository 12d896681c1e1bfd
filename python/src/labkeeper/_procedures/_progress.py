"""How far the loops of a run have come, and how long they will still take. It does no I/O.

It is computed from the loops alone, so a replay restores it without a journal entry.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TypeVar

T = TypeVar("T")


@dataclass(eq=False)
class _Loop:
    total: int | None
    done: int = 0


@dataclass(frozen=True)
class _Mark:
    """The beginning of an item."""

    time: float
    fraction: float
    share: float
    """The fraction of the whole that the item takes."""


class Progress:
    """The run's thread iterates, and the driver's thread describes."""

    def __init__(self, clock: Callable[[], float], is_replaying: Callable[[], bool]) -> None:
        self._clock = clock
        self._is_replaying = is_replaying
        self._loops: tuple[_Loop, ...] = ()
        """The open loops, the outermost first."""
        self._marks: tuple[_Mark, _Mark] | None = None
        """The first and the latest item from which the speed is known."""

    def follow(self, items: Iterable[T], total: int | None) -> Iterator[T]:
        loop = _Loop(total)
        self._loops += (loop,)
        try:
            for item in items:
                self._mark()
                yield item
                loop.done += 1
        finally:
            self._loops = tuple(other for other in self._loops if other is not loop)
            if not self._loops:
                self.forget_speed()

    def forget_speed(self) -> None:
        """The time since the first item includes a pause, or belongs to another loop."""
        self._marks = None

    def describe(self) -> str:
        """Returns the text of the tag `run_progress`. It is empty outside a loop."""
        loops = self._loops
        if not loops:
            return ""

        fields: dict[str, float] = {"done": loops[0].done}
        if loops[0].total:
            fields |= {"total": loops[0].total, "fraction": round(_position(loops)[0], 4)}
            if (left := self._seconds_left()) is not None:
                fields["seconds_left"] = round(left)
        return json.dumps(fields)

    def _mark(self) -> None:
        # A replayed item takes no time.
        if self._is_replaying():
            self.forget_speed()
            return

        marks = self._marks
        mark = _Mark(self._clock(), *_position(self._loops))
        self._marks = (marks[0] if marks else mark, mark)

    def _seconds_left(self) -> float | None:
        marks = self._marks
        if not marks:
            return None
        first, latest = marks
        if not first.fraction < latest.fraction < 1:
            return None

        whole_s = (latest.time - first.time) / (latest.fraction - first.fraction)
        # An item that is late does not shorten the following ones.
        spent_s = min(self._clock() - latest.time, whole_s * latest.share)
        return whole_s * (1 - latest.fraction) - spent_s


def _position(loops: tuple[_Loop, ...]) -> tuple[float, float]:
    """Returns the finished fraction of the whole, and the share of the current item."""
    fraction = 0.0
    share = 1.0
    for loop in loops:
        if not loop.total:
            break
        share /= loop.total
        fraction += share * min(loop.done, loop.total)
    return min(fraction, 1.0), share

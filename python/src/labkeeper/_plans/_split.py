"""Splits the samples between two positions of a node into small batches.

A node may send a whole file before its next position. The samples are split by time, because their
order and their grouping into files differ between nodes, and change when files are merged.
"""

from __future__ import annotations

import heapq
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice

from .._rpc._wire import Message, pb

# The number of samples in a batch. Samples with the same timestamp stay together, and can exceed
# it.
BATCH_SAMPLES = 10_000


class _SortedRun:
    """The samples of one run in time order. Those before `start` have been taken."""

    def __init__(self, run: Message) -> None:
        self._fields = {"tag": run.tag, "unit": run.unit, "type": run.type}
        self.times = array("q", run.time_ms)
        self._values = array("q", run.value)
        self._quality = run.quality
        self._text = dict(run.text)
        self.start = 0
        if (times := array("q", sorted(self.times))) != self.times:
            rows = sorted(range(len(times)), key=self.times.__getitem__)
            self.times = times
            self._values = array("q", (self._values[row] for row in rows))
            self._quality = bytes(self._quality[row] for row in rows)
            self._text = {new: self._text[row] for new, row in enumerate(rows) if row in self._text}

    def take(self, until_ms: int) -> Message:
        start = self.start
        end = bisect_right(self.times, until_ms, self.start)
        self.start = end
        return pb.TagHistory(
            time_ms=self.times[start:end].tobytes(),
            value=self._values[start:end].tobytes(),
            quality=self._quality[start:end],
            text={row - start: self._text[row] for row in range(start, end) if row in self._text}
            if self._text
            else {},
            **self._fields,
        )


def count_until(runs: Sequence[Message], until_ms: int) -> int:
    return sum(time <= until_ms for run in runs for time in array("q", run.time_ms))


def split(
    runs: Sequence[Message], after_ms: int | None
) -> Iterator[tuple[list[Message], tuple[int, int] | None]]:
    """Yields the samples after `after_ms` in parts.

    Each part but the last has the time up to which it is complete, and the number of all samples up
    to that time.
    """
    if after_ms is None and sum(len(run.quality) for run in runs) <= BATCH_SAMPLES:
        yield list(runs), None
        return
    sorted_runs = [_SortedRun(run) for run in runs]

    def take(until_ms: int) -> list[Message]:
        return [
            run.take(until_ms)
            for run in sorted_runs
            if run.start < len(run.times) and run.times[run.start] <= until_ms
        ]

    if after_ms is not None:
        take(after_ms)
    times = heapq.merge(*[islice(run.times, run.start, None) for run in sorted_runs])
    for until_ms in islice(times, BATCH_SAMPLES - 1, None, BATCH_SAMPLES):
        if part := take(until_ms):
            yield part, (until_ms, sum(run.start for run in sorted_runs))
    yield take(2**63), None

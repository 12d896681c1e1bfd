"""`lab.follow`: every recorded sample, in batches, each with the position from which any node can
continue.

A node sends samples, and then the positions that cover them. Samples are yielded only when their
positions have arrived, so a change of node neither loses nor repeats one. The stream carries no
gaps, so the plan queries them for the period that it has passed.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from operator import attrgetter
from struct import iter_unpack
from typing import Any, NamedTuple

from .._formats._time import from_ms
from .._rpc import _wire
from .._rpc._core import BACKOFF_S, Call, Emit, OpenStream, Plan, Sleep, read_stream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from .._rpc._wire import Message, Value, pb
from ..errors import Unreachable
from ..tables import History
from ..types import TagValue
from ._hints import warn_of_unmatched_globs
from ._split import count_until, split
from ._tags import Tags, selectors

_FOLLOW = "HistoryService/FollowHistory"
_QUERY = "HistoryService/QueryHistory"
_CHECK = "HistoryService/CheckHistory"
# After this time without a message, the plan checks that its node still responds. Owners store
# their samples once a second.
READ_TIMEOUT_S = 2.0
# After this time without a message, the stream is reopened, because its connection may be half
# open. An owner writes a record at least every ten seconds, and a node can take a minute to search
# the files of a large site.
SILENCE_MAX_S = 80.0
# Gaps are queried at each change of owner, and otherwise after this much history. A query returns a
# message for each tag, so a query for every batch would double the cost of following.
GAPS_EVERY_MS = 10_000
# The read timeout of the first of a series of gap queries. It doubles after each failure, as a
# query for weeks of history takes longer.
GAPS_TIMEOUT_S = 5.0
# The number of consecutive streams that may fail without progress: one for each node of a site of
# five. The pauses between them add up to 17 s, which outlasts a burst of queries at an overloaded
# node.
FAILURES_MAX = 5
# The suffix of the streams with imported samples. Those can have any timestamp, so they do not show
# how far the history has advanced.
_IMPORTED = "+imported"


class Sample(NamedTuple):
    """One recorded sample. `value` is None if the quality is bad."""

    tag: str
    time: datetime
    value: TagValue
    unit: str
    quality: str

    def to_json(self) -> str:
        """Returns a JSON object with the five fields. The time is in ISO 8601, and a value that is
        not finite is null.

        Examples:
            >>> print(Sample("cryo/chiller-1/flow", lab.now(), 12.5, "L/min", "good").to_json())
            {"tag": "cryo/chiller-1/flow", "time": "...", "value": 12.5, "unit": "L/min", "quality": "good"}
        """  # noqa: E501
        value = (
            None if isinstance(self.value, float) and not math.isfinite(self.value) else self.value
        )
        return json.dumps(
            self._asdict() | {"time": self.time.isoformat(timespec="milliseconds"), "value": value}
        )


class Batch(History):
    """The next samples of `lab.follow`, and the `gaps` found since the previous batch. Iterating
    over it yields each `Sample`.

    Store `position` after the samples are processed. `lab.follow(tags, position)` continues with
    the next sample.
    """

    def __init__(self, tag_histories: Sequence[Message], position: str) -> None:
        super().__init__(sorted(tag_histories, key=attrgetter("tag")))
        self.position = position

    def __iter__(self) -> Iterator[Sample]:
        for run in self._tag_histories:
            rows = zip(
                iter_unpack("<q", run.time_ms),
                iter_unpack("<d", run.value),
                map(_wire.quality, run.quality),
                strict=True,
            )
            for row, ((time_ms,), (number,), quality) in enumerate(rows):
                value = (
                    None
                    if quality.startswith("bad")
                    else _typed(run.type, number, run.text.get(row))
                )
                yield Sample(run.tag, from_ms(time_ms), value, run.unit, quality)

    def __repr__(self) -> str:
        return f"<Batch of {len(self)} samples, {len(self.gaps)} gaps>"

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpickled, ([run.SerializeToString() for run in self._tag_histories], self.position)


def _unpickled(runs: list[bytes], position: str) -> Batch:
    return Batch([pb.TagHistory.FromString(run) for run in runs], position)


def _typed(kind: str, number: float, text: str | None) -> Value | None:
    is_integer = kind.startswith(("i", "u", "bcd"))
    if text is not None:
        return int(text) if is_integer else text
    if kind == "bool" and math.isfinite(number):
        return bool(number)
    # The type is that of the register, so a scaled integer can have a fraction.
    return int(number) if is_integer and number.is_integer() else number


_Ends = tuple[tuple[str, int, int], ...]


@dataclass(frozen=True)
class Position:
    """The progress of a follower. Users store its text, so later versions must keep parsing this
    format.
    """

    site: str
    # For each segment and epoch: the number of the next record, and the time up to which the
    # samples were received.
    streams: dict[tuple[str, int], tuple[int, int]] = field(default_factory=dict)
    # For each segment: the epoch and the time up to which the gaps were reported.
    checked: dict[str, tuple[int, int]] = field(default_factory=dict)
    # For partly yielded records: the segment, epoch and next record of their streams, and the time
    # up to which they were yielded.
    partial: dict[_Ends, int] = field(default_factory=dict)
    # For the same records: the number of their samples up to that time. Positions of version 0.3
    # lack it.
    counts: dict[_Ends, int] = field(default_factory=dict)

    def __str__(self) -> str:
        streams = [[*stream, *end] for stream, end in self.streams.items()]
        checked = [[segment, *end] for segment, end in self.checked.items()]
        partial = (
            {"partial": list(self.partial.items()), "counts": list(self.counts.items())}
            if self.partial
            else {}
        )
        return json.dumps(
            {"site": self.site, "streams": streams, "checked": checked, **partial},
            separators=(",", ":"),
        )

    @staticmethod
    def parse(text: str | bytes) -> Position:
        try:
            fields = json.loads(text)
            streams = {
                (segment, epoch): (record, until_ms)
                for segment, epoch, record, until_ms in fields["streams"]
            }
            checked = {segment: (epoch, until_ms) for segment, epoch, until_ms in fields["checked"]}
            partial, counts = (
                {
                    tuple((name, epoch, record) for name, epoch, record in ends): number
                    for ends, number in fields.get(key, [])
                }
                for key in ("partial", "counts")
            )
            position = Position(fields["site"], streams, checked, partial, counts)

            for segment, *numbers in (
                *fields["streams"],
                *fields["checked"],
                *(
                    (*end, number)
                    for ends, number in (*partial.items(), *counts.items())
                    for end in ends
                ),
            ):
                if not isinstance(segment, str) or not all(
                    type(number) is int and -(2**63) <= number < 2**64 for number in numbers
                ):
                    raise TypeError
            position.to_wire()  # Checks the range of each field.
        except (ValueError, TypeError, KeyError, RecursionError):
            raise ValueError(
                f"{text!r:.60} is not a position: pass the unchanged `position` of a batch"
            ) from None
        return position

    def to_wire(self) -> list[Message]:
        return [
            pb.HistoryPosition(segment=segment, epoch=epoch, next=record, until_unix_ms=until_ms)
            for (segment, epoch), (record, until_ms) in self.streams.items()
        ]

    def ends(self) -> dict[str, tuple[int, int]]:
        """Returns the newest epoch of each segment, and the time up to which its samples were
        received.
        """
        return {
            segment: (epoch, until_ms)
            for (segment, epoch), (_, until_ms) in sorted(self.streams.items())
            if until_ms > 0 and not segment.endswith(_IMPORTED)
        }

    def advanced(self, positions: Sequence[Message], runs: Sequence[Message]) -> Position:
        """Returns the position after these samples. The search for gaps in a new segment starts at
        its first sample.
        """
        after = replace(
            self,
            streams=self.streams
            | {(at.segment, at.epoch): (at.next, at.until_unix_ms) for at in positions},
        )
        checked = dict(self.checked)
        for segment, (epoch, until_ms) in after.ends().items():
            if segment not in checked:
                times = (
                    int.from_bytes(run.time_ms[:8], "little", signed=True)
                    for run in runs
                    if run.tag.startswith(f"{segment}/")
                )
                checked[segment] = epoch, min(times, default=until_ms)

        partial = {
            ends: until_ms
            for ends, until_ms in self.partial.items()
            if any(
                after.streams.get((segment, epoch), (0, 0))[0] < record
                for segment, epoch, record in ends
            )
        }
        counts = {ends: count for ends, count in self.counts.items() if ends in partial}
        for ends in counts.keys() & self._partial_of(positions):
            counts[ends] -= count_until(runs, partial[ends])
        return replace(after, checked=checked, partial=partial, counts=counts)

    def partly_advanced(self, positions: Sequence[Message], until_ms: int, count: int) -> Position:
        """Returns the position after the `count` samples before `positions` that are not later than
        `until_ms`.
        """
        ends = tuple((at.segment, at.epoch, at.next) for at in positions)
        return replace(
            self, partial=self.partial | {ends: until_ms}, counts=self.counts | {ends: count}
        )

    def yielded_until(self, positions: Sequence[Message], runs: Sequence[Message]) -> int | None:
        """Returns the time up to which the samples before `positions` were already yielded, if any
        were.
        """

        def has_late_samples(ends: _Ends) -> bool:
            # Further records can have samples from before that time. Only their number shows it, so
            # samples are repeated instead of lost.
            return ends in self.counts and count_until(runs, self.partial[ends]) > self.counts[ends]

        return max(
            (
                self.partial[ends]
                for ends in self._partial_of(positions)
                if not has_late_samples(ends)
            ),
            default=None,
        )

    def _partial_of(self, positions: Sequence[Message]) -> list[_Ends]:
        def covers(at: Message, segment: str, epoch: int, record: int) -> bool:
            # Further imported records can have any timestamp. If a node sends them together,
            # samples are repeated instead of lost.
            return (at.segment, at.epoch) == (segment, epoch) and (
                at.next <= record or not segment.endswith(_IMPORTED)
            )

        return [
            ends
            for ends in self.partial
            if all(any(covers(at, *end) for end in ends) for at in positions)
        ]

    def unchecked(self) -> dict[str, tuple[int, int]]:
        """Returns the period of each segment whose gaps must be queried. It is empty if no query is
        due.
        """
        ends = {
            segment: (self.checked[segment], end)
            for segment, end in self.ends().items()
            if end != self.checked[segment]
        }
        if not any(
            end[0] != start[0] or abs(end[1] - start[1]) >= GAPS_EVERY_MS
            for start, end in ends.values()
        ):
            return {}

        # A period is reversed after the site's time was set back.
        return {
            segment: (min(start[1], end[1] - 1), end[1]) for segment, (start, end) in ends.items()
        }


def follow(
    session: Session, tags: Tags, position: str | bytes | None = None, *, everything: bool = False
) -> Plan[None]:
    """Yields every recorded sample of tags and globs, in `Batch`es. The first batch is empty, and
    has the starting position.

    If its node fails, it continues at another node. It raises `Unreachable` if none responds within
    the lab's timeout.

    Args:
        tags: A tag, a glob, or a list of them.
        position: The `position` of an earlier batch, after which it continues. Without a position,
            it starts now.
        everything: Without a position, starts at the oldest stored sample.

    Examples:
        >>> for batch in lab.follow("cryo/**"):
        ...     samples, position = list(batch), batch.position
        ...     if samples:
        ...         break
    """
    globs = selectors(tags)
    nodes = session.nodes
    at = None if position is None else Position.parse(position)
    now = yield from nodes.site_time(session.until())
    now_ms = round(now * 1e3)
    if at and at.site != nodes.site_id:
        raise ValueError(
            f"the position is from the site {at.site}, and this is {nodes.site_id}: start again "
            "with everything=True"
        )

    # The stream accepts any name, but a query refuses a tag that has never existed.
    found = yield from nodes.with_failover(
        lambda node, _: _query(node, globs, now_ms - 1, now_ms, GAPS_TIMEOUT_S), session.until()
    )
    warn_of_unmatched_globs(globs, {run.tag for run in found})

    def open_stream(endpoint: str, timeout: float) -> Plan[tuple[str, list[Message]]]:
        # A position without streams is from before the first record, so everything is new.
        fields = {
            "selectors": globs,
            "positions": at.to_wire() if at else [],
            "everything": everything or at is not None,
        }
        yield OpenStream(endpoint, _FOLLOW, _wire.encode(_FOLLOW, fields), timeout)
        messages = yield from read_stream(_FOLLOW, timeout + READ_TIMEOUT_S)
        if not messages:
            raise TransportError("the node ended the stream")
        return endpoint, messages

    failures = 0
    is_first = True
    while True:
        endpoint, (first, *messages) = yield from nodes.with_failover(open_stream, session.until())
        at = at or Position(nodes.site_id).advanced(first.positions, [])
        if is_first:
            is_first = False
            yield Emit(Batch([], str(at)))

        runs: list[Message] = []
        try:
            while True:
                for message in messages:
                    runs += message.tags
                    if message.positions:
                        after = at.advanced(message.positions, runs)
                        gaps = []
                        if periods := after.unchecked():
                            gaps = yield from _gaps(
                                endpoint, globs, periods, GAPS_TIMEOUT_S * 2**failures
                            )
                            after = replace(after, checked=after.checked | after.ends())

                        for part, progress in split(
                            runs, at.yielded_until(message.positions, runs)
                        ):
                            if progress is None:
                                yield Emit(Batch(part + gaps, str(after)))
                            else:
                                yield Emit(
                                    Batch(
                                        part, str(at.partly_advanced(message.positions, *progress))
                                    )
                                )

                        at = after
                        runs = []
                        failures = 0

                messages = yield from _next_messages(session, endpoint)
                if not messages:
                    break
        except (TransportError, Refusal) as error:
            # A permanent refusal, such as for a revoked token, is raised when the stream is
            # reopened.
            nodes.failed(endpoint)
            if (failures := failures + 1) >= FAILURES_MAX:
                remedy = "Run `labkeeper history verify`, and resume from the last position."
                raise Unreachable(
                    f"following the history failed {failures} times ({endpoint}: {error})",
                    "LAB4009",
                    remedy,
                ) from None
        yield Sleep(BACKOFF_S * 4**failures)


def _next_messages(session: Session, endpoint: str) -> Plan[list[Message]]:
    """Waits for messages. Returns none if the stream must be reopened, for example because the node
    ended it for a slow reader.
    """
    clock = session.nodes.clock
    end = clock.monotonic() + SILENCE_MAX_S
    while clock.monotonic() < end:
        has_switched = yield from session.nodes.switch_if_partitioned(endpoint)
        if has_switched:
            break

        try:
            return (yield from read_stream(_FOLLOW, READ_TIMEOUT_S))
        except TransportError as error:
            if not error.timed_out:
                raise
    return []


def _query(
    endpoint: str, globs: list[str], from_ms: int, to_ms: int, timeout: float
) -> Plan[list[Message]]:
    fields = {"selectors": globs, "from_unix_ms": from_ms, "to_unix_ms": to_ms, "points_max": 1}
    messages, _ = yield Call(endpoint, _QUERY, _wire.encode(_QUERY, fields), timeout)
    return [run for message in messages for run in _wire.decode(_QUERY, message).tags]


def _gaps(
    endpoint: str, globs: list[str], periods: dict[str, tuple[int, int]], timeout: float
) -> Plan[list[Message]]:
    """Returns the gaps within each segment's period, as runs without samples. It asks the node that
    has sent the samples.
    """
    starts, ends = zip(*periods.values(), strict=True)
    runs = yield from _query(endpoint, globs, min(starts), max(ends), timeout)
    # A query returns hourly rollups instead of a gap where the samples have expired. Samples expire
    # in whole days.
    retained_from_ms = 0
    if min(starts) // 86_400_000 != max(ends) // 86_400_000:
        messages, _ = yield Call(endpoint, _CHECK, b"", timeout)
        retained_from_ms = _wire.decode(_CHECK, messages[-1]).from_unix_ms

    gaps: dict[str, list[Message]] = {}
    for run in runs:
        gaps.setdefault(run.tag, []).extend(run.gaps)

    result = []
    for tag, found in gaps.items():
        start, end = periods.get(tag.partition("/")[0], (0, 0))
        retained_from = min(max(start, retained_from_ms), end)
        expired = pb.HistoryGap(
            to_unix_ms=retained_from,
            reason="HISTORY_GAP_REASON_EXPIRED",
            why="the samples are past their retention",
        )

        # A tag that is not recorded would have a gap in every period.
        recorded = [
            gap
            for gap in found
            if _wire.enum_name("HistoryGapReason", gap.reason) != "not_recorded"
        ]
        if clipped := _clip([expired], start, end) + _clip(recorded, retained_from, end):
            result.append(pb.TagHistory(tag=tag, gaps=clipped))
    return result


def _clip(gaps: list[Message], start: int, end: int) -> list[Message]:
    for gap in gaps:
        gap.from_unix_ms = max(gap.from_unix_ms, start)
        gap.to_unix_ms = min(gap.to_unix_ms, end)
    return [gap for gap in gaps if gap.from_unix_ms < gap.to_unix_ms]

"""Plans that read tags, either once or as a stream of updates."""

from __future__ import annotations

import math
import sys
from array import array
from collections.abc import Iterable
from datetime import UTC, datetime
from itertools import repeat
from typing import Any

from .._rpc import _wire
from .._rpc._core import BACKOFF_S, Emit, OpenStream, Plan, Sleep, read_stream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from .._rpc._wire import Message, enum_name, from_value
from ..errors import Rejected, Unreachable
from ..tables import DISCONNECTED, KINDS, WRITE_ONLY, ColumnIndex, RawSample, Readings, Update
from ..types import RampStatus, Reading, Setpoint, SetpointLoss
from ._hints import unknown_tag_error, warn_of_unmatched_globs

Tags = str | Iterable[str]

# The maximum number of selectors that a node accepts in one request.
SELECTORS_MAX = 64
# A node sends a message at least every second.
READ_TIMEOUT_S = 2.0
# How long other nodes are tried before a watch reports its values as disconnected. This is enough
# to skip one frozen node.
RECONNECT_S = 2.0
_WATCH = "TagService/WatchTags"


def get(session: Session, tags: Tags) -> Plan[Any]:
    """Returns a `Reading` for one tag, or `Readings` for a list or a glob. `read` and `read_all`
    have fixed types.

    Args:
        tags: A tag, a glob such as "cryo/**", or a list of them.

    Examples:
        >>> lab.get("cryo/chiller-1/flow").unit
        'L/min'
        >>> list(lab.get("cryo/*/flow"))
        ['cryo/chiller-1/flow', 'cryo/chiller-2/flow']
    """
    return (
        read(session, tags)
        if isinstance(tags, str) and not is_glob(tags)
        else read_all(session, tags)
    )


def read(session: Session, tag: str) -> Plan[Reading]:
    """Returns the latest sample of one tag.

    Args:
        tag: "SEGMENT/DEVICE/TAG".

    Examples:
        >>> lab.read("furnace/furnace-1/door_closed").label
        'closed'
    """
    reading, _ = yield from read_with_poll(session, tag)
    return reading


def read_with_poll(session: Session, tag: str) -> Plan[tuple[Reading, float]]:
    """Also returns the tag's polling interval in seconds."""
    response = yield from session.read_local("TagService/GetTags", selectors=selectors(tag))
    found = {reading.tag: reading for reading in response.tags}
    readings = to_readings(selectors(tag), found)
    if tag not in readings:
        raise no_such_tag_error(tag)
    return readings[tag], found[tag].poll_ms / 1e3


def read_all(session: Session, tags: Tags) -> Plan[Readings]:
    """Returns the latest samples of tags and globs, ordered by name.

    Args:
        tags: A tag, a glob, or a list of them.

    Examples:
        >>> for tag, reading in lab.read_all("cryo/*/flow").items():
        ...     print(tag, reading.quality)
        cryo/chiller-1/flow good
        cryo/chiller-2/flow good
    """
    globs = selectors(tags)
    found: dict[str, Message] = {}
    for first in range(0, len(globs), SELECTORS_MAX):
        response = yield from session.read_local(
            "TagService/GetTags", selectors=globs[first : first + SELECTORS_MAX]
        )
        found.update((reading.tag, reading) for reading in response.tags)
    return to_readings(globs, found)


def to_readings(
    globs: list[str], found: dict[str, Message], arrays: dict[str, Any] | None = None
) -> Readings:
    """Converts the `TagReading` messages that were returned for `globs`, and checks that every
    named tag is among them. `arrays` replace the summaries of array tags.
    """
    readings = Readings(
        {tag: _raw_sample(found[tag]) for tag in sorted(found)},
        {tag: _metadata(reading) for tag, reading in found.items()},
    )
    if arrays is not None:
        readings._arrays = arrays

    _check_named_tags_exist(globs, readings)
    return readings


def watch(
    session: Session, tags: Tags, *, hz: int = 10, idle: bool = False, must_exist: bool = True
) -> Plan[None]:
    """Yields an `Update` with all tags, and then updates with the changes.

    If its node fails, the watch continues at another node, and waits until one is available. A slow
    reader gets the newest sample of each tag, never a backlog.

    Args:
        tags: A tag, a glob, or a list of them.
        hz: The most updates per second, from 1 to 50.
        idle: Also yields an empty update about once per second, so that a loop can do other work.
        must_exist: If false, a named tag may be configured later.

    Examples:
        >>> for update in lab.watch("cryo/*/flow", hz=2):
        ...     print(sorted(update))
        ...     break
        ['cryo/chiller-1/flow', 'cryo/chiller-2/flow']
    """
    if not 1 <= hz <= 50 or hz != int(hz):
        raise ValueError(f"hz={hz!r}: expected a whole number of updates per second, from 1 to 50")
    globs = selectors(tags)
    nodes = session.nodes
    state = WatchState()
    request = _wire.encode(_WATCH, {"selectors": globs, "rate_hz_max": int(hz), "columns": True})

    def open_stream(endpoint: str, attempt_timeout: float) -> Plan[tuple[str, Update]]:
        yield OpenStream(endpoint, _WATCH, request, attempt_timeout)
        messages = yield from read_stream(_WATCH, attempt_timeout + READ_TIMEOUT_S / 2)
        return endpoint, state.apply(messages, is_new_stream=True)

    endpoint, update = yield from nodes.with_failover(open_stream, session.until())
    if must_exist:
        _check_named_tags_exist(globs, update)

    while True:
        yield Emit(update)
        try:
            while not (yield from nodes.switch_if_partitioned(endpoint)):
                messages = yield from read_stream(_WATCH, READ_TIMEOUT_S)
                update = state.apply(messages)
                if update or update.removed or idle:
                    yield Emit(update)
        except (TransportError, Refusal):
            # A permanent refusal, such as for a revoked token, is raised when the stream is
            # reopened.
            nodes.failed(endpoint)

        yield Sleep(BACKOFF_S)
        timeout = RECONNECT_S
        while True:
            try:
                endpoint, update = yield from nodes.with_failover(
                    open_stream, session.until(timeout)
                )
                break
            except Unreachable:
                timeout = session.timeout
            if (update := state.disconnect()) or idle:
                yield Emit(update)


class WatchState:
    """The accumulated state of a watch, across all nodes that have served it."""

    def __init__(self) -> None:
        self._metadata: dict[str, dict[str, Any]] = {}
        self._index = ColumnIndex({})
        self._cells: dict[str, RawSample] = {}
        self._skipped = self._skipped_at_node = 0

    def apply(self, messages: list[Message], *, is_new_stream: bool = False) -> Update:
        """Merges the messages into one update. `is_new_stream` means that they are the first from a
        node.
        """
        if not messages:
            raise TransportError("the node ended the watch")

        before = self._metadata
        if is_new_stream:
            self._metadata = {}
            self._index = ColumnIndex({})
            self._skipped += self._skipped_at_node

        cells: dict[str, RawSample] = {}
        for message in messages:
            self._update_metadata(message)
            samples = self._samples(message.columns)
            if cells:
                self._skipped += len(cells.keys() & samples.keys())
            cells.update((reading.tag, _raw_sample(reading)) for reading in message.readings)
            if cells:
                cells.update(samples)
            else:
                cells = samples

            for tag in message.removed:
                cells.pop(tag, None)
            self._skipped_at_node = message.skipped

        removed = (
            () if before is self._metadata else tuple(sorted(before.keys() - self._metadata.keys()))
        )
        self._cells.update(cells)
        for tag in removed:
            del self._cells[tag]
        update = Update(
            cells, self._metadata, self._skipped + self._skipped_at_node, removed, connected=True
        )
        if cells is samples and len(cells) == len(message.columns.kind):
            update._packed = message.columns, self._index
        return update

    def disconnect(self) -> Update:
        cells = {
            tag: (*cell[:3], DISCONNECTED, cell[4])
            for tag, cell in self._cells.items()
            if cell[3] != DISCONNECTED
        }
        self._cells.update(cells)
        return Update(
            cells, self._metadata, self._skipped + self._skipped_at_node, (), connected=False
        )

    def _update_metadata(self, message: Message) -> None:
        if not message.readings and not message.removed:
            return

        units_unchanged = all(
            reading.unit == self._metadata.get(reading.tag, {}).get("unit")
            for reading in message.readings
        )
        # This creates a new dict, because earlier updates still refer to the old one.
        self._metadata = self._metadata | {
            reading.tag: _metadata(reading) for reading in message.readings
        }
        for tag in message.removed:
            self._metadata.pop(tag, None)

        if message.removed or not units_unchanged:
            self._index = ColumnIndex(self._metadata)

    def _samples(self, columns: Message) -> dict[str, RawSample]:
        indices = _decode_array("I", columns.place)
        texts = map(dict(columns.text).get, indices) if columns.text else repeat(None, len(indices))
        cells = zip(
            _decode_array("q", columns.time_ns),
            _decode_array("d", columns.value),
            columns.kind,
            columns.quality,
            texts,
            strict=True,
        )
        return dict(zip(map(self._index.tags.__getitem__, indices), cells, strict=True))


def is_glob(text: str) -> bool:
    return "*" in text or "?" in text


def selectors(tags: Tags) -> list[str]:
    globs = [tags] if isinstance(tags, str) else list(tags)
    if not globs:
        raise ValueError("no tags given: pass at least one, or '**' for all")
    return globs


def covering(tags: Iterable[str]) -> list[str]:
    """Returns selectors that cover these tags and fit into one watch: the tags themselves, or else
    their devices or their segments.
    """
    parts = [tag.split("/") for tag in tags]
    choices = (
        {"/".join(path[:depth] + ["*"] * (3 - depth)) for path in parts} for depth in (3, 2, 1, 0)
    )
    return sorted(next(globs for globs in choices if len(globs) <= SELECTORS_MAX))


def ramp_of(message: Message) -> RampStatus | None:
    if not message.HasField("ramp"):
        return None

    ramp = message.ramp
    remaining_s = ramp.time_to_target_s if ramp.HasField("time_to_target_s") else None
    return RampStatus(
        enum_name("RampState", ramp.state),
        from_value(ramp.target),
        ramp.rate_per_s,
        from_value(ramp.at),
        remaining_s,
    )


def _check_named_tags_exist(globs: list[str], found: Readings) -> None:
    for tag in globs:
        if tag not in found and not is_glob(tag):
            raise no_such_tag_error(tag)
    warn_of_unmatched_globs(globs, found)


def no_such_tag_error(tag: str) -> Rejected:
    return unknown_tag_error(tag, "Use segment/device/tag; lab.get('**') lists all tags.")


def _decode_array(code: str, little_endian: bytes) -> array[Any]:
    numbers = array(code, little_endian)
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


def _raw_sample(reading: Message) -> RawSample:
    sample = reading.sample
    quality = sample.refined_quality or sample.quality
    value = from_value(sample.value)
    kind = KINDS[sample.value.WhichOneof("kind")]
    number = math.nan if value is None or isinstance(value, str) else float(value)
    text = (
        str(value)
        if isinstance(value, str) or (isinstance(value, int) and abs(value) > 2**53)
        else None
    )
    return (
        sample.time_unix_ns,
        number,
        kind,
        WRITE_ONLY if enum_name("Access", reading.access) == "write" else quality,
        text,
    )


def _metadata(reading: Message) -> dict[str, Any]:
    """Returns the fields of a `Reading` that do not belong to its sample."""
    setpoint = None
    if reading.HasField("setpoint"):
        raw = reading.setpoint
        state = enum_name("CommandState", raw.state)
        time = datetime.fromtimestamp(raw.set_unix_ms / 1000, UTC) if raw.set_unix_ms else None
        lost = (
            SetpointLoss(from_value(raw.lost.actual), raw.lost.cause)
            if raw.HasField("lost")
            else None
        )
        setpoint = Setpoint(
            from_value(raw.value),
            raw.revision,
            state,
            raw.actor,
            raw.reason,
            raw.command_id,
            time=time,
            lost=lost,
        )

    return {
        "unit": reading.unit,
        "owner": reading.owner,
        "setpoint": setpoint,
        "why": reading.why,
        "type": reading.type,
        "access": enum_name("Access", reading.access),
        "limits": (reading.limits.min, reading.limits.max) if reading.HasField("limits") else None,
        "description": reading.description,
        "labels": dict(reading.labels) if reading.labels else {},
        "ramp": ramp_of(reading),
        "is_array": reading.is_array,
        "x": reading.x,
        "is_on_request": reading.on_request,
        "parameters": tuple(reading.parameters),
        "title": reading.display.title,
        "number_format": _number_format(reading.display),
    }


def _number_format(display: Message) -> str:
    if display.HasField("digits"):
        return f"#.{display.digits}g"
    return f".{display.decimals}f" if display.HasField("decimals") else ""

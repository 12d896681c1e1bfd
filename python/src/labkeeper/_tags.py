"""Plans that read tags: once, and for as long as somebody watches."""

from __future__ import annotations

import math
import sys
from array import array
from collections.abc import Iterable
from itertools import repeat
from typing import Any

from . import _wire
from ._core import PAUSE_S, Give, Open, Pause, Plan, more
from ._session import Session
from ._web import Broken, Refusal
from ._wire import Message, from_value, word
from .errors import Rejected, Unreachable
from .tables import DISCONNECTED, KINDS, WRITE_ONLY, Cell, Places, Readings, Update
from .types import RampStatus, Reading, Setpoint

Tags = str | Iterable[str]

# What a node takes in one request.
SELECTORS_MAX = 64
# A node says something every second.
SILENCE_MAX_S = 2.0
# How long other nodes are tried before a watcher is told that its values are old: enough to pass one that is frozen.
RECONNECT_S = 2.0
_WATCH = "TagService/WatchTags"


def get(session: Session, tags: Tags) -> Plan[Any]:
    """The `Reading` of a tag; `Readings` of a glob such as "cryo/**", or of a list. `read` and `read_all` have one type each."""
    return read(session, tags) if isinstance(tags, str) and not is_glob(tags) else read_all(session, tags)


def read(session: Session, tag: str) -> Plan[Reading]:
    """The latest sample of "segment/device/tag"."""
    readings = yield from read_all(session, tag)
    if tag not in readings:
        raise _unknown(tag)
    return readings[tag]


def read_all(session: Session, tags: Tags) -> Plan[Readings]:
    """The latest samples of tags and globs, ordered by name."""
    globs = selectors(tags)
    found: dict[str, Message] = {}
    for first in range(0, len(globs), SELECTORS_MAX):
        answer = yield from session.look("TagService/GetTags", selectors=globs[first : first + SELECTORS_MAX])
        found.update((reading.tag, reading) for reading in answer.tags)
    readings = Readings({tag: _cell(found[tag]) for tag in sorted(found)}, {tag: _about(reading) for tag, reading in found.items()})
    _check_named(globs, readings)
    return readings


def watch(session: Session, tags: Tags, *, hz: int = 10, idle: bool = False, must_exist: bool = True) -> Plan[None]:
    """An `Update` with all tags, then at most `hz` a second with what has changed. It goes on at another node, and waits for one.

    Who is slow gets the newest of each tag, never a backlog. With `idle`, empty updates come too, about one a second, so that a loop can
    look at other things. Without `must_exist`, a named tag may be declared later.
    """
    if not 1 <= hz <= 50 or hz != int(hz):
        raise ValueError(f"hz={hz!r}: a watch has a whole number of updates a second, from 1 to 50")
    globs, nodes, picture = selectors(tags), session.nodes, Picture()
    request = _wire.encode(_WATCH, {"selectors": globs, "rate_hz_max": int(hz), "columns": True})

    def begin(endpoint: str, patience: float) -> Plan[tuple[str, Update]]:
        yield Open(endpoint, _WATCH, request, patience)
        return endpoint, picture.take((yield from more(_WATCH, patience + SILENCE_MAX_S / 2)), afresh=True)

    endpoint, update = yield from nodes.at_any(begin, session.until())
    if must_exist:
        _check_named(globs, update)
    while True:
        yield Give(update)
        try:
            while not (yield from nodes.reconsider(endpoint)):
                update = picture.take((yield from more(_WATCH, SILENCE_MAX_S)))
                if update or update.removed or idle:
                    yield Give(update)
        except (Broken, Refusal):
            # A refusal that lasts, such as of a revoked token, is raised by the next beginning.
            nodes.failed(endpoint)
        yield Pause(PAUSE_S)
        timeout = RECONNECT_S
        while True:
            try:
                endpoint, update = yield from nodes.at_any(begin, session.until(timeout))
                break
            except Unreachable:
                timeout = session.timeout
            if (update := picture.disconnect()) or idle:
                yield Give(update)


class Picture:
    """What a watch has been told, through all nodes that it has been at."""

    def __init__(self) -> None:
        self._about: dict[str, dict[str, Any]] = {}
        self._places = Places({})
        self._cells: dict[str, Cell] = {}
        self._skipped = self._skipped_at_node = 0

    def take(self, messages: list[Message], *, afresh: bool = False) -> Update:
        """What the messages come to together. `afresh`: they are the first of a node."""
        if not messages:
            raise Broken("it ended the watch")
        before = self._about
        if afresh:
            self._about, self._places = {}, Places({})
            self._skipped += self._skipped_at_node
        cells: dict[str, Cell] = {}
        for message in messages:
            self._declare(message)
            samples = self._samples(message.columns)
            if cells:
                self._skipped += len(cells.keys() & samples.keys())
            cells.update((reading.tag, _cell(reading)) for reading in message.readings)
            if cells:
                cells.update(samples)
            else:
                cells = samples
            for tag in message.removed:
                cells.pop(tag, None)
            self._skipped_at_node = message.skipped
        removed = () if before is self._about else tuple(sorted(before.keys() - self._about.keys()))
        self._cells.update(cells)
        for tag in removed:
            del self._cells[tag]
        update = Update(cells, self._about, self._skipped + self._skipped_at_node, removed, connected=True)
        if cells is samples and len(cells) == len(message.columns.kind):
            update._packed = message.columns, self._places
        return update

    def disconnect(self) -> Update:
        cells = {tag: (*cell[:3], DISCONNECTED, cell[4]) for tag, cell in self._cells.items() if cell[3] != DISCONNECTED}
        self._cells.update(cells)
        return Update(cells, self._about, self._skipped + self._skipped_at_node, (), connected=False)

    def _declare(self, message: Message) -> None:
        if not message.readings and not message.removed:
            return
        is_same = all(reading.unit == self._about.get(reading.tag, {}).get("unit") for reading in message.readings)
        # A new dict: earlier updates keep theirs.
        self._about = self._about | {reading.tag: _about(reading) for reading in message.readings}
        for tag in message.removed:
            self._about.pop(tag, None)
        if message.removed or not is_same:
            self._places = Places(self._about)

    def _samples(self, columns: Message) -> dict[str, Cell]:
        places = _numbers("I", columns.place)
        texts = map(dict(columns.text).get, places) if columns.text else repeat(None, len(places))
        cells = zip(_numbers("q", columns.time_ns), _numbers("d", columns.value), columns.kind, columns.quality, texts, strict=True)
        return dict(zip(map(self._places.tags.__getitem__, places), cells, strict=True))


def is_glob(text: str) -> bool:
    return "*" in text or "?" in text


def selectors(tags: Tags) -> list[str]:
    globs = [tags] if isinstance(tags, str) else list(tags)
    if not globs:
        raise ValueError("no tags are named: name some, or '**' for all")
    return globs


def covering(tags: Iterable[str]) -> list[str]:
    """Few enough selectors for one watch that has all these tags: themselves, else their devices, else their segments."""
    parts = [tag.split("/") for tag in tags]
    choices = ({"/".join(path[:depth] + ["*"] * (3 - depth)) for path in parts} for depth in (3, 2, 1, 0))
    return sorted(next(globs for globs in choices if len(globs) <= SELECTORS_MAX))


def ramp_of(message: Message) -> RampStatus | None:
    if not message.HasField("ramp"):
        return None
    ramp = message.ramp
    left = ramp.time_to_target_s if ramp.HasField("time_to_target_s") else None
    return RampStatus(word("RampState", ramp.state), from_value(ramp.target), ramp.rate_per_s, from_value(ramp.at), left)


def _check_named(globs: list[str], found: Readings) -> None:
    for tag in globs:
        if tag not in found and not is_glob(tag):
            raise _unknown(tag)


def _unknown(tag: str) -> Rejected:
    return Rejected(f"{tag} is not a tag of this site", "LAB3001", "Name it as segment/device/tag; lab.get('**') lists all.")


def _numbers(code: str, little_endian: bytes) -> array[Any]:
    numbers = array(code, little_endian)
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers


def _cell(reading: Message) -> Cell:
    sample = reading.sample
    value, kind = from_value(sample.value), KINDS[sample.value.WhichOneof("kind")]
    number = math.nan if value is None or isinstance(value, str) else float(value)
    text = str(value) if isinstance(value, str) or (isinstance(value, int) and abs(value) > 2**53) else None
    return sample.time_unix_ns, number, kind, WRITE_ONLY if word("Access", reading.access) == "write" else sample.quality, text


def _about(reading: Message) -> dict[str, Any]:
    """The fields of a `Reading` beside its sample."""
    setpoint = None
    if reading.HasField("setpoint"):
        told = reading.setpoint
        setpoint = Setpoint(
            from_value(told.value), told.revision, word("CommandState", told.state), told.actor, told.reason, told.command_id
        )
    return {
        "unit": reading.unit,
        "owner": reading.owner,
        "setpoint": setpoint,
        "why": reading.why,
        "type": reading.type,
        "access": word("Access", reading.access),
        "limits": (reading.limits.min, reading.limits.max) if reading.HasField("limits") else None,
        "description": reading.description,
        "labels": dict(reading.labels) if reading.labels else {},
        "ramp": ramp_of(reading),
    }

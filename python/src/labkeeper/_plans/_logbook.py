"""The plans for the logbook, and their result types. A plan is a generator that yields I/O steps
(see `_core`).
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .._formats._time import When, from_ms, unix_ms
from .._rpc._core import Plan
from .._rpc._session import Session, make_id
from .._rpc._wire import Message
from ..errors import Rejected

# The largest page that a node returns.
_PAGE_SIZE = 1_000


@dataclass(frozen=True)
class NoteVersion:
    """An earlier version of a note."""

    text: str
    time: datetime
    end: datetime | None
    about: tuple[str, ...]
    trend: str
    written_by: str
    written: datetime


@dataclass(frozen=True)
class Note:
    """An entry of the logbook. `pandas.DataFrame(lab.notes())` has a row for each."""

    number: int
    kind: str
    """note; command for the reason of a command; alarm for a comment on an alarm; change for a
    changed limit or parameter. All but notes have the number of their audit entry.
    """
    time: datetime
    """The time of the event, or the start of its span."""
    author: str
    text: str
    about: tuple[str, ...]
    end: datetime | None
    pinned: bool
    trend: str = field(repr=False)
    """The query of a URL of the trends page."""
    detail: str = field(repr=False)
    """The command, the alarm operation, or the change with both values."""
    written_by: str = field(repr=False)
    """The author of the current version."""
    written: datetime = field(repr=False)
    earlier: tuple[NoteVersion, ...] = field(repr=False)
    """The earlier versions, oldest first."""


def note(
    session: Session,
    text: str,
    about: str | Iterable[str] = (),
    *,
    at: When | None = None,
    until: When | None = None,
    pin: bool = False,
    trend: str = "",
    key: str | None = None,
) -> Plan[Note]:
    """Writes a note in the logbook, about the whole site or about tags and devices.

    Args:
        text: The text of the note.
        about: One or more tags or devices. By default, the note is about the whole site.
        at: The time of the event, such as "-20min". The default is now.
        until: The end of the event, which makes it a span.
        pin: Shows the note on its devices and in their setpoint reviews.
        trend: A URL of the trends page.
        key: An idempotency key. A repeated call with the same key and arguments adds no second
            note. Its times must then be absolute.

    Examples:
        >>> lab.note("refilled the reservoir", about="cryo/chiller-1", at="-20min").text
        'refilled the reservoir'
    """
    times = yield from _times(session, at_unix_ms=at, end_unix_ms=until)
    content = {"text": text, "about": _names(about), "trend": _query(trend), **times}
    response = yield from session.mutate(
        "LogbookService/AddNote", id=make_id(key), content=content, pinned=pin
    )
    return _note(response.note)


def edit_note(
    session: Session,
    note: Note | int,
    text: str | None = None,
    *,
    about: str | Iterable[str] | None = None,
    at: When | None = None,
    until: When | None = None,
    pin: bool | None = None,
    trend: str | None = None,
) -> Plan[Note]:
    """Changes the given parts of a note, and keeps its earlier versions.

    Args:
        note: The note or its number. If another user has edited a `Note` since it was read, the
            call raises `Rejected`.
        text: The new text.
        about: The new tags and devices.
        at: The new time of the event.
        until: The new end of the event.
        pin: True pins the note, and false unpins it.
        trend: The new URL of the trends page.

    Examples:
        >>> note = lab.note("changed the fliter")
        >>> lab.edit_note(note, "changed the filter").earlier[0].text
        'changed the fliter'
    """
    if isinstance(note, Note) and note.kind != "note":
        raise ValueError(f"only notes can be edited, and this entry is of the kind {note.kind!r}")

    number = note.number if isinstance(note, Note) else note
    if number < 1:
        raise ValueError(f"{number} is not the number of a note: they start at 1")

    fields: dict[str, Any] = {"number": number, "pinned": pin}
    changes: dict[str, Any] = {
        "text": text,
        "about": None if about is None else _names(about),
        "trend": trend and _query(trend),
    }
    changes = {name: value for name, value in changes.items() if value is not None}
    changes |= yield from _times(session, at_unix_ms=at, end_unix_ms=until)
    if changes:
        if not isinstance(note, Note):
            found = yield from session.read_local("LogbookService/ListLogbook", number=number)
            if not found.entries:
                raise Rejected(
                    f"the logbook has no note {number}",
                    "LAB3130",
                    "List the notes with `lab.notes()`.",
                )
            note = _note(found.entries[0])

        stored = {
            "text": note.text,
            "about": note.about,
            "trend": note.trend,
            "end_unix_ms": note.end and unix_ms(note.end, 0),
        }
        fields |= {
            "content": stored | {"at_unix_ms": unix_ms(note.time, 0)} | changes,
            "expected_revision": len(note.earlier) + 1,
        }

    response = yield from session.mutate("LogbookService/EditNote", **fields)
    return _note(response.note)


def notes(
    session: Session,
    about: str | Iterable[str] = (),
    *,
    search: str = "",
    start: When | None = None,
    end: When | None = None,
    pinned: bool = False,
    all: bool = False,
) -> Plan[list[Note]]:
    """Returns the notes that meet every given condition, oldest first.

    Args:
        about: One or more tags, devices or segments.
        search: Words that must all occur.
        start: The start of the period.
        end: The end of the period.
        pinned: Returns only pinned notes.
        all: Also returns the reasons of commands, the comments on alarms, and the changes of limits
            and parameters that the audit log still holds.

    Examples:
        >>> note = lab.note("new argon bottle", about="vacuum/gas-1")
        >>> [note.text for note in lab.notes("vacuum/gas-1", search="bottle", start="-7d")]
        ['new argon bottle']
    """
    times = yield from _times(session, from_unix_ms=start, to_unix_ms=end)
    request = {
        "about": _names(about),
        "search": search,
        "pinned": pinned,
        "kinds": [] if all else ["note"],
        "limit": _PAGE_SIZE,
        **times,
    }
    found: list[Note] = []
    token = ""
    while True:
        page = yield from session.read_local(
            "LogbookService/ListLogbook", page_token=token, **request
        )
        found += map(_note, page.entries)
        if not (token := page.next_page_token):
            return found[::-1]


def _times(session: Session, **times: When | None) -> Plan[dict[str, int]]:
    """Converts the times that are given. Relative times count from the site time."""
    given = {name: time for name, time in times.items() if time is not None}
    if not given:
        return {}

    now = yield from session.nodes.site_time(session.until())
    return {name: unix_ms(time, now) for name, time in given.items()}


def _names(about: str | Iterable[str]) -> list[str]:
    return [about] if isinstance(about, str) else list(about)


def _query(url: str) -> str:
    return url.split("?", 1)[-1]


def _version(content: Message, author: str, written_unix_ms: int) -> NoteVersion:
    end = from_ms(content.end_unix_ms) if content.HasField("end_unix_ms") else None
    return NoteVersion(
        content.text,
        from_ms(content.at_unix_ms),
        end,
        tuple(content.about),
        content.trend,
        author,
        from_ms(written_unix_ms),
    )


def _note(entry: Message) -> Note:
    current = _version(entry.content, entry.written_by, entry.written_unix_ms)
    earlier = tuple(
        _version(version.content, version.author, version.written_unix_ms)
        for version in entry.earlier
    )
    return Note(
        entry.number,
        entry.kind,
        author=entry.author,
        pinned=entry.pinned,
        detail=entry.detail,
        earlier=earlier,
        **vars(current),
    )

"""Plans for the past. An answer that breaks off is dropped and asked for again at another node, so nothing is missing or there twice."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

from . import _wire
from ._core import Open, Plan, more
from ._session import Session
from ._tags import Tags, selectors
from ._time import When, from_ms, unix_ms
from ._web import Broken, Refusal
from .errors import Unreachable
from .tables import History

if TYPE_CHECKING:
    from pathlib import Path

T = TypeVar("T")

# How long a node may be silent while it reads files, attempt by attempt: a frozen one is soon left, and a year of samples gets its time.
SILENCES_MAX_S = (5.0, 20.0, 80.0, 80.0)
_QUERY, _EXPORT = "HistoryService/QueryHistory", "HistoryService/ExportHistory"


def history(
    session: Session,
    tags: Tags,
    start: When = "-1h",
    end: When = "now",
    *,
    points: int = 0,
    progress: Callable[[int], object] | None = None,
) -> Plan[History]:
    """What was recorded of tags and globs; with "@setpoint" behind a name, what was commanded.

    With `points`, a tag has at most so many rows, each the mean, minimum and maximum of an interval. `progress` is told the rows so far.
    """
    if points < 0:
        raise ValueError(f"points={points}: name the most rows that a tag may have, or 0 for every sample")

    def gather(silence: float) -> Plan[History]:
        stretches, rows = [], 0
        while messages := (yield from more(_QUERY, silence)):
            for stretch in (stretch for message in messages for stretch in message.tags):
                stretches.append(stretch)
                rows += len(stretch.quality)
            if progress:
                progress(rows)
        return History(stretches)

    question = yield from _question(session, tags, start, end)
    return (yield from _whole(session, _QUERY, question | {"points_max": points}, gather))


def export(
    session: Session,
    tags: Tags,
    start: When,
    folder: str | os.PathLike[str],
    *,
    end: When = "now",
    overwrite: bool = False,
    progress: Callable[[int], object] | None = None,
) -> Plan[list[Path]]:
    """Fetches what was recorded as Parquet files, one for each segment and day or more. They appear when all of them are whole.

    Raises `FileExistsError` instead of replacing a file, unless `overwrite`. `progress` is told the bytes so far.
    """
    from pathlib import Path
    from tempfile import TemporaryDirectory

    question = yield from _question(session, tags, start, end)
    target = Path(folder).expanduser()
    target.mkdir(parents=True, exist_ok=True)

    def gather(silence: float) -> Plan[list[Path]]:
        with TemporaryDirectory(prefix=".export-", dir=target) as parts:
            size = 0
            while pieces := (yield from more(_EXPORT, silence)):
                for piece in pieces:
                    name = Path(piece.file).name  # It must not lead anywhere else.
                    if not overwrite and (target / name).exists():
                        raise FileExistsError(f"{target / name} is there already: name another folder, or pass overwrite=True")
                    with Path(parts, name).open("ab") as file:
                        size += file.write(piece.data)
                if progress:
                    progress(size)
            return [part.replace(target / part.name) for part in sorted(Path(parts).iterdir())]

    return (yield from _whole(session, _EXPORT, question, gather))


def _question(session: Session, tags: Tags, start: When, end: When) -> Plan[dict[str, Any]]:
    now = yield from session.nodes.meet(session.until())
    first, last = unix_ms(start, now), unix_ms(end, now)
    if first >= last:
        raise ValueError(f"the start, {from_ms(first)}, is not before the end, {from_ms(last)}")
    return {"selectors": selectors(tags), "from_unix_ms": first, "to_unix_ms": 0 if end == "now" else last}


def _whole(session: Session, method: str, fields: dict[str, Any], gather: Callable[[float], Plan[T]]) -> Plan[T]:
    """The lab's timeout is for finding a node. An answer may take longer, and is begun again all the same if it then breaks off."""
    request, broken = _wire.encode(method, fields), 0

    def attempt(endpoint: str, patience: float) -> Plan[T]:
        nonlocal broken
        yield Open(endpoint, method, request, patience)
        try:
            return (yield from gather(SILENCES_MAX_S[min(broken, len(SILENCES_MAX_S) - 1)]))
        except (Broken, Refusal):
            broken += 1
            raise

    while True:
        before = broken
        try:
            return (yield from session.nodes.at_any(attempt, session.until()))
        except Unreachable:
            if not before < broken < len(SILENCES_MAX_S):
                raise

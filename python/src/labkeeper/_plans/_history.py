"""Plans for history queries. An interrupted response is discarded and requested from another node,
so no sample is lost or duplicated.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

from .._formats._time import When, from_ms, unix_ms
from .._rpc import _wire
from .._rpc._core import OpenStream, Plan, read_stream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from ..errors import Unreachable
from ..tables import History
from ._hints import warn_of_unmatched_globs
from ._tags import Tags, selectors

if TYPE_CHECKING:
    from pathlib import Path

T = TypeVar("T")

# The read timeout of each successive attempt. A frozen node is abandoned quickly, and a query for a
# year of samples still gets enough time.
READ_TIMEOUTS_S = (5.0, 20.0, 80.0, 80.0)
_QUERY = "HistoryService/QueryHistory"
_EXPORT = "HistoryService/ExportHistory"


def history(
    session: Session,
    tags: Tags,
    start: When = "-1h",
    end: When = "now",
    *,
    points: int = 0,
    progress: Callable[[int], object] | None = None,
) -> Plan[History]:
    """Returns the recorded history of tags.

    Args:
        tags: A tag, a glob, or a list of them. The suffix "@setpoint" on a name selects the
            commanded values.
        start: The start of the period.
        end: The end of the period.
        points: The most rows per tag, each with the mean, minimum and maximum of an interval. 0
            returns every sample.
        progress: Is called with the number of rows so far.

    Examples:
        >>> history = lab.history("cryo/*/flow", "-8h", points=500)
        >>> history.tags
        ('cryo/chiller-1/flow', 'cryo/chiller-2/flow')
    """
    if points < 0:
        raise ValueError(
            f"points={points}: pass the maximum number of rows per tag, or 0 for every sample"
        )

    def gather(read_timeout: float) -> Plan[History]:
        tag_histories = []
        rows = 0
        while messages := (yield from read_stream(_QUERY, read_timeout)):
            for message in messages:
                for tag_history in message.tags:
                    tag_histories.append(tag_history)
                    rows += len(tag_history.quality)

            if progress:
                progress(rows)
        return History(tag_histories, span_ms=span_ms, has_points=points > 0)

    query = yield from _build_query(session, tags, start, end)
    now_ms = round(session.nodes.clock.now() * 1e3)
    end_ms = query["to_unix_ms"] or now_ms  # In a query, 0 means now.
    span_ms = query["from_unix_ms"], min(end_ms, now_ms)

    result = yield from _collect(session, _QUERY, query | {"points_max": points}, gather)
    warn_of_unmatched_globs(query["selectors"], result.tags)
    return result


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
    """Downloads the recorded history as Parquet files, at least one per segment and day. The files
    appear when all are complete.

    Args:
        tags: A tag, a glob, or a list of them.
        start: The start of the period.
        folder: The folder for the files. It is created if it is missing.
        end: The end of the period.
        overwrite: Replaces existing files, instead of raising `FileExistsError`.
        progress: Is called with the number of bytes so far.

    Examples:
        >>> paths = lab.export("cryo/**", "-1d", "cooldown")
    """
    from pathlib import Path
    from tempfile import TemporaryDirectory

    query = yield from _build_query(session, tags, start, end)
    target = Path(folder).expanduser()
    target.mkdir(parents=True, exist_ok=True)

    def gather(read_timeout: float) -> Plan[list[Path]]:
        with TemporaryDirectory(prefix=".export-", dir=target) as parts:
            size = 0
            while chunks := (yield from read_stream(_EXPORT, read_timeout)):
                for chunk in chunks:
                    if chunk.warning:
                        warnings.warn(chunk.warning, stacklevel=1)

                    name = Path(chunk.file).name  # Prevents path traversal.
                    if not overwrite and (target / name).exists():
                        raise FileExistsError(
                            f"{target / name} already exists: choose another folder, or pass "
                            "overwrite=True"
                        )

                    with Path(parts, name).open("ab") as file:
                        size += file.write(chunk.data)

                if progress:
                    progress(size)
            return [part.replace(target / part.name) for part in sorted(Path(parts).iterdir())]

    return (yield from _collect(session, _EXPORT, query, gather))


def _build_query(session: Session, tags: Tags, start: When, end: When) -> Plan[dict[str, Any]]:
    now = yield from session.nodes.site_time(session.until())
    first = unix_ms(start, now)
    last = unix_ms(end, now)
    if first >= last:
        raise ValueError(f"the start, {from_ms(first)}, is not before the end, {from_ms(last)}")

    return {
        "selectors": selectors(tags),
        "from_unix_ms": first,
        "to_unix_ms": 0 if end == "now" else last,
    }


def _collect(
    session: Session, method: str, fields: dict[str, Any], gather: Callable[[float], Plan[T]]
) -> Plan[T]:
    """Collects a complete streamed response.

    The lab's timeout only limits the search for a node. A response may take longer, and is still
    retried if it is interrupted after that.
    """
    request = _wire.encode(method, fields)
    interruptions = 0

    def attempt(endpoint: str, timeout: float) -> Plan[T]:
        nonlocal interruptions
        yield OpenStream(endpoint, method, request, timeout)

        read_timeout = READ_TIMEOUTS_S[min(interruptions, len(READ_TIMEOUTS_S) - 1)]
        try:
            return (yield from gather(read_timeout))
        except (TransportError, Refusal):
            interruptions += 1
            raise

    while True:
        interruptions_before = interruptions
        try:
            return (yield from session.nodes.with_failover(attempt, session.until()))
        except Unreachable:
            # An interrupted response may have used up the lab's timeout, so the search for a node
            # starts again. Without an interruption, the search itself has failed.
            was_interrupted = interruptions > interruptions_before
            has_attempts_left = interruptions < len(READ_TIMEOUTS_S)
            if not (was_interrupted and has_attempts_left):
                raise

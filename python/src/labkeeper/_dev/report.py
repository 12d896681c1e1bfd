"""Prints what the drivers do: their output and crashes from the node's log, their first values, and
changes of their errors.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import sys
import time
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path

from .._formats._output import printable, printable_lines
from .._rpc import _legacy_text
from ..types import Reading

# Tags pass through these qualities at each reload.
_NO_PROBLEM = ("bad:not_yet_read", "uncertain:stale")


def say(text: str) -> None:
    """Prints a message. A terminal that has been closed must not interrupt the shutdown."""
    line = f"{time.strftime('%H:%M:%S')} {printable_lines(text.rstrip())}\n"

    with contextlib.suppress(OSError):
        os.write(sys.stdout.fileno(), line.encode(errors="replace"))


class Log:
    """Prints the lines of the node's log that concern a driver's author."""

    def __init__(self, drivers: Path) -> None:
        self._drivers = drivers
        self._last_failures: dict[str, str] = {}

    def show(self, line: str) -> None:
        try:
            entry = dict(json.loads(line))
        except (ValueError, TypeError):
            return
        message = str(entry.get("message"))
        task = str(entry.get("actor"))
        has_failed = entry.get("returned_error", _legacy_text.is_task_error(message))

        if "pid" in entry and "line" in entry:
            say(self._with_source_paths(f"| {entry.get('line')}"))
        # A driver that crashes is restarted, and usually crashes in the same way again.
        elif has_failed and "/segments/" in task and self._last_failures.get(task) != message:
            self._last_failures[task] = message
            say(self._with_source_paths(f"a driver has {message}"))

    def _with_source_paths(self, text: str) -> str:
        """Replaces the directory of each copy with the directory that the user edits."""

        def source(found: re.Match[str]) -> str:
            with contextlib.suppress(OSError):
                return os.fsdecode((self._drivers / found[1] / "source").read_bytes())
            return found[0]

        return re.sub(rf"{re.escape(str(self._drivers))}/(\w+)/code", source, text)


class Values:
    """Decides which readings are worth a line. It does no I/O."""

    def __init__(self) -> None:
        self._problems: dict[str, str] = {}
        self._awaited: dict[str, datetime] = {}

    def await_first(self, tags: Iterable[str], after: datetime) -> None:
        """Asks for a line with the first good value of each tag after this time."""
        self._awaited |= dict.fromkeys(tags, after)

    def changes(self, readings: Iterable[Reading]) -> list[str]:
        lines = []
        tags_by_news = dict[str, list[str]]()
        for reading in readings:
            if reading.access == "write" or reading.quality in _NO_PROBLEM:
                continue

            problem = "" if reading.is_good else f"{reading.quality}: {reading.why}".rstrip(": ")
            if reading.is_good and reading.tag in self._awaited:
                if not reading.time or reading.time < self._awaited[reading.tag]:
                    continue
                del self._awaited[reading.tag]
                lines.append(printable(str(reading)))
            elif problem != self._problems.get(reading.tag, ""):
                tags_by_news.setdefault(problem or "good again", []).append(reading.tag)
            self._problems[reading.tag] = problem
        return lines + [f"{', '.join(tags)}: {news}" for news, tags in tags_by_news.items()]

"""Prints what the drivers do: their output and crashes from the node's log, their first values, and changes of their errors."""

from __future__ import annotations

import contextlib
import json
import os
import re
import sys
import time
from collections.abc import Iterable
from pathlib import Path

from ..types import Reading


def say(text: str) -> None:
    """Prints a message. A terminal that has been closed must not interrupt the shutdown."""
    with contextlib.suppress(OSError):
        os.write(sys.stdout.fileno(), f"{time.strftime('%H:%M:%S')} {text.rstrip()}\n".encode(errors="replace"))


def show_log_line(drivers: Path, line: str) -> None:
    """Prints a line of the node's log if it concerns a driver's author."""
    try:
        entry = dict(json.loads(line))
    except (ValueError, TypeError):
        return
    if entry.get("message") == "driver output":
        say(_with_source_paths(drivers, f"| {entry.get('line')}"))


def _with_source_paths(drivers: Path, text: str) -> str:
    """Replaces the directory of each copy with the directory that the user edits."""

    def source(found: re.Match[str]) -> str:
        with contextlib.suppress(OSError):
            return os.fsdecode((drivers / found[1] / "source").read_bytes())
        return found[0]

    return re.sub(rf"{re.escape(str(drivers))}/(\w+)/code", source, text)


class Values:
    """Decides which readings are worth a line. It does no I/O."""

    def __init__(self) -> None:
        self._problems: dict[str, str] = {}

    def forget(self, device: str) -> None:
        self._problems = {tag: problem for tag, problem in self._problems.items() if not tag.startswith(f"{device}/")}

    def changes(self, readings: Iterable[Reading]) -> list[str]:
        lines, failing = [], dict[str, list[str]]()
        for reading in readings:
            problem = "" if reading.is_good else f"{reading.quality}: {reading.why}".rstrip(": ")
            if reading.access == "write" or self._problems.get(reading.tag) == problem:
                continue
            self._problems[reading.tag] = problem
            if problem:
                failing.setdefault(problem, []).append(reading.tag)
            else:
                lines.append(str(reading))
        return lines + [f"{', '.join(tags)}: {problem}" for problem, tags in failing.items()]

"""Stores the numbered steps of a procedure in its run journal, and returns them for a replay.

The steps form two sequences, those of `run` and those of the cleanup. A *page* is one step of the
journal, and holds consecutive steps of one sequence. Each of the first steps has its own page, so
that users can read it. Later steps share compressed pages, so that a long sweep fits. A page is
overwritten until it is full. Its kind, name, state and deadline are those of its last step.

A page replaces all steps of earlier pages from its first number on.
"""

from __future__ import annotations

import base64
import json
import math
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from .._programs._journal import NAME_BYTES_MAX, RESULT_BYTES_MAX, Journal, Step, truncate

# The number of steps that have their own page. They take a fortieth of the journal.
LISTED_STEPS_MAX = 1_000
# A page takes no further step once its JSON has this size. Together with the largest result, it
# then still fits into the 32 KiB of a step's replay data.
_PAGE_BYTES_MAX = 12 << 10
_RUN = "run"
_CLEANUP = "cleanup"
# The rules of a run. Under the first, reads are no steps, and a run holds no outputs.
FIRST_FORMAT = 1
FORMAT = 2


@dataclass(eq=False)
class Entry:
    """One step of a procedure. `check` is a checksum of the call, which a replay must repeat."""

    check: int
    data: Any = None
    """The result or the error. Until the step has ended, it is what a new process needs."""
    state: str = "running"
    kind: str = ""
    name: str = ""
    page: Page | None = None

    def to_json(self) -> str:
        fields = [self.check, self.data, self.state]
        if self.state == "done":
            fields = [self.check] if self.data is None else [self.check, self.data]
        return json.dumps(fields, separators=(",", ":"))


@dataclass(eq=False)
class Page:
    step: Step
    texts: list[str] = field(default_factory=list)
    """The JSON of its entries."""


def _pack(texts: list[str]) -> str:
    return base64.b64encode(zlib.compress("\n".join(texts).encode())).decode()


def _unpack(packed: str) -> list[str]:
    return zlib.decompress(base64.b64decode(packed)).decode().split("\n")


def is_too_large(data: object) -> bool:
    """Whether a result does not fit into a page, even when it is compressed."""
    text = json.dumps(data)
    return len(text) > RESULT_BYTES_MAX and len(_pack([text])) > RESULT_BYTES_MAX


def _stored_entries(steps: list[Step], sequence: str) -> Iterator[Entry]:
    """Yields the entries of a sequence. It unpacks one page at a time."""
    pages: list[tuple[Step, int]] = []
    end = math.inf
    for step in reversed(steps):
        if step.is_page and step.replay["of"] == sequence and step.replay["first"] < end:
            pages.append((step, int(min(step.replay["count"], end - step.replay["first"]))))
            end = step.replay["first"]

    for step, count in reversed(pages):
        page = Page(step, _unpack(step.replay["entries"]))
        for text in page.texts[:count]:
            check, *rest = json.loads(text)
            data = rest[0] if rest else None
            state = rest[1] if len(rest) > 1 else "done"
            yield Entry(check, data, state, page=page)


class StepLog:
    def __init__(self, journal: Journal, open_commands: Callable[[], object]) -> None:
        """`open_commands` returns the record of the commands that have not ended."""
        self._journal = journal
        self._open_commands = open_commands
        self._unsaved: dict[Page, None] = {}
        self.stored_cleanup_start = next(
            (step for step in journal.steps if step.replay.get(_CLEANUP)), None
        )
        """The step with which an earlier process has begun the cleanup."""
        pages = [step for step in journal.steps if step.is_page]
        self.last_stored_page = pages[-1] if pages else None
        self.stored_count = sum(page.replay["count"] for page in pages)
        """The steps of earlier processes, in both sequences."""
        self.format: int = pages[0].replay.get("format", FIRST_FORMAT) if pages else FORMAT
        self._begin_sequence(_RUN)

    def _begin_sequence(self, sequence: str) -> None:
        self._sequence = sequence
        self._page: Page | None = None
        self._stored = _stored_entries(self._journal.steps, sequence)
        self.expected = next(self._stored, None)
        """The next step of an earlier process, or None if the replay has caught up."""
        self.count = 0
        """The number of steps so far in the current sequence."""

    @property
    def is_in_cleanup(self) -> bool:
        return self._sequence == _CLEANUP

    def begin_cleanup(self, cause: str) -> None:
        """Changes to the cleanup's sequence. `cause` is the error that has ended `run`, if any."""
        self.close()
        self._begin_sequence(_CLEANUP)
        if not self.stored_cleanup_start:
            # The site lets the commands after a step of this kind and with this key pass, while
            # the other commands of the run wait for a device (`raft/machine/src/outage/fault.rs`).
            replay = {_CLEANUP: True, "cause": cause}
            self._journal.write(Step("once", _CLEANUP, "done", replay=replay))

    def pass_expected(self) -> None:
        self.expected = next(self._stored, None)
        self.count += 1

    def discard_expected(self) -> None:
        """Ends the replay. New steps replace the remaining ones."""
        self.expected = None

    def take_back_last(self) -> None:
        """Ends the replay before the step that it has just passed."""
        self.expected = None
        self.count -= 1

    def describe_expected(self) -> str:
        assert self.expected is not None and self.expected.page is not None
        page = self.expected.page
        return f"{page.step.kind} {page.step.name}" if len(page.texts) == 1 else "another step"

    def put(self, entry: Entry, *, shown: str = "", wait: float | None = None) -> Step:
        """Adds a step, or updates the last one. Returns its page. `save` stores the change.

        `shown` is the result for users, as JSON. `wait` is the duration of a new step's wait.
        """
        if entry.page is None:
            entry.page = self._page_for_new_step()
            entry.page.texts.append("")
            step = entry.page.step
            step.kind = entry.kind
            step.name = truncate(entry.name, NAME_BYTES_MAX)
            step.repeats = len(entry.page.texts) - 1
            step.wait = wait
            step.deadline = None
            self.count += 1

        entry.page.texts[-1] = entry.to_json()
        entry.page.step.state = entry.state
        entry.page.step.result = shown
        self._unsaved[entry.page] = None
        return entry.page.step

    def save(self) -> None:
        pages = self._unsaved
        self._unsaved = {}
        for page in pages:
            page.step.replay["count"] = len(page.texts)
            page.step.replay["entries"] = _pack(page.texts)
            page.step.replay["open"] = self._open_commands()
            self._journal.write(page.step)

    def save_if_listed(self) -> None:
        """Stores a change that only users need at once. In a shared page, it awaits the next."""
        if self.count <= LISTED_STEPS_MAX:
            self.save()

    def close(self) -> None:
        """Gives the current page its final name, and stores all changes."""
        self._seal()
        self.save()

    def _page_for_new_step(self) -> Page:
        page = self._page
        if page and self.count > LISTED_STEPS_MAX and sum(map(len, page.texts)) < _PAGE_BYTES_MAX:
            return page

        self._seal()
        replay = {"of": self._sequence, "first": self.count, "format": self.format}
        self._page = Page(Step("", "", replay=replay))
        return self._page

    def _seal(self) -> None:
        page = self._page
        self._page = None
        if page is None or len(page.texts) == 1:
            return

        step = page.step
        first = page.step.replay["first"]
        step.kind = "steps"
        step.name = f"{first + 1} to {first + len(page.texts)}"
        step.state = "done"
        step.result = ""
        step.wait = None
        # The site accepts a change of a finished step only with more repeats.
        step.repeats += 1
        self._unsaved[page] = None

"""Answers the checks' questions about a record.

Waiting is measured in the device's polls. A node that gets no processor time does not poll, so it
uses up no patience.
"""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import pairwise
from typing import NamedTuple

from plan import EDITS, FAULTS, FULL_ROUTE, OUTPUTS, PAGER_ROUTE, SAFE_ACTION, VARIABLES, Kind
from record import Act, Entry, Logged, Outcome, Page, Record, RunRecord

from .settings import Interlock, Output, is_same, seconds

# The polled time in which work that was under way may still arrive: two of the slowest polls.
REACTION_S = 2
# The polled time in which required work must show. It covers a commit, a reading and two steps.
PATIENCE_S = 5
# The default deadline of a command, which ends its retries.
COMMAND_DEADLINE_S = 10
# An alarm that has begun this often is chattering, and its repeats may be merged.
CHATTER_COUNT = 3
# A poll that is this late shows that the host has stalled the owner or the device.
STALL_S = 0.7
ANSWERED_READS = (Logged.READ, Logged.UNREADABLE)
WRITES = (Logged.TAKEN, Logged.IGNORED, Logged.REFUSED)
ACKNOWLEDGED = (Logged.TAKEN, Logged.IGNORED)
# The requests that can make an output move, and all that can change its course.
DEMANDS = (Kind.SET, Kind.PRESET, Kind.RESUME, Kind.CONFIRM)
REQUESTS = (*DEMANDS, Kind.STOP, Kind.PAUSE)


class Verdict(NamedTuple):
    """One occasion on which a rule applied. `text` says what the rule required."""

    time: float
    holds: bool
    text: str


class Span(NamedTuple):
    start: float
    end: float


def free_until(spans: Iterable[Span], start: float) -> float:
    """Returns the first moment from `start` on that lies in one of the spans."""
    return min((max(span.start, start) for span in spans if span.end >= start), default=math.inf)


def free_spans(spans: Iterable[Span], within: Span) -> Iterator[Span]:
    """Yields the parts of `within` that lie in none of the spans."""
    start = within.start
    for span in sorted([*spans, Span(within.end, math.inf)]):
        if start < span.start:
            yield Span(start, span.start)
        start = max(start, span.end)


class Evidence:
    def __init__(self, record: Record) -> None:
        self.record = record
        self.site = record.site
        ((self.name, self.device),) = record.site["devices"].items()
        tags = self.device["tags"]
        self.outputs = {name: Output(name, tags[name]) for name in OUTPUTS if name in tags}
        self.ramped = [output for output in self.outputs.values() if "ramp" in output.keys]
        self.interlocks = [Interlock(*entry) for entry in record.site["interlocks"].items()]
        self.end = record.log[-1].time

        self._entries: dict[str, list[Entry]] = defaultdict(list)
        for entry in record.log:
            self._entries[entry.name].append(entry)

    @property
    def run(self) -> RunRecord:
        assert self.record.run, "only the scenario of a run is judged by the checks of runs"
        return self.record.run

    def entries(
        self, name: str, kinds: Iterable[Logged], start: float = 0, end: float = math.inf
    ) -> list[Entry]:
        """Returns the entries from `start` until just before `end`."""
        entries = self._entries[name]
        return [entry for entry in entries if start <= entry.time < end and entry.kind in kinds]

    def reads(self, name: str, start: float = 0, end: float = math.inf) -> list[Entry]:
        return self.entries(name, [Logged.READ], start, end)

    def writes(self, name: str, start: float = 0, end: float = math.inf) -> list[Entry]:
        return self.entries(name, WRITES, start, end)

    def value(self, name: str, time: float) -> float:
        """Returns an output's value just before this time."""
        changes = self.entries(name, [Logged.TAKEN, Logged.DISPLACED], end=time)
        return changes[-1].value if changes else VARIABLES[name]

    def after(self, time: float, polled_s: float) -> float:
        """Returns when the device had been polled for this much longer, or infinity."""
        return self._count(self.reads("running", start=time), time, polled_s, math.inf)

    def before(self, time: float, polled_s: float) -> float:
        return self._count(reversed(self.reads("running", end=time)), time, polled_s, 0)

    def _count(self, polls: Iterable[Entry], time: float, polled_s: float, never: float) -> float:
        interval_s = seconds(self.device["poll"])
        for poll in polls:
            polled_s -= min(abs(poll.time - time), interval_s)
            time = poll.time
            if polled_s <= 0:
                return time
        return never

    def acts(self, kinds: Iterable[Kind], subject: str | None = None) -> list[Act]:
        """Returns the acts that may have taken effect."""
        return [
            act
            for act in self.record.acts
            if act.event.kind in kinds
            and act.outcome != Outcome.REFUSED
            and subject in (None, act.event.subject, *act.event.rows)
        ]

    def accepted(self, kind: Kind, subject: str | None = None) -> list[Act]:
        return [act for act in self.acts([kind], subject) if act.outcome == Outcome.ACCEPTED]

    def requests(self, name: str, kinds: Iterable[Kind] = REQUESTS) -> list[Span]:
        """Returns the times at which a request for an output may have been committed."""
        return [self.commit_span(act) for act in self.acts(kinds, name)]

    def commit_span(self, act: Act) -> Span:
        if act.outcome == Outcome.ACCEPTED:
            return Span(act.time, act.answered)
        return Span(act.time, self.after(act.answered, PATIENCE_S))

    def waiting_rows(self, name: str) -> list[Span]:
        """Returns the times in which a preset may still start its row for an output."""
        spans = []
        for act in self.acts([Kind.PRESET], name):
            writes = self.writes(name, act.time)
            ends = [write.time for write in writes if is_same(write.value, act.event.rows[name])]
            ends += [newer.time for newer in self.accepted(Kind.SET, name) if newer.time > act.time]
            spans.append(Span(act.time, min(ends, default=math.inf)))
        return spans

    def faults(self, name: str) -> list[Span]:
        """Returns the times in which an output did not obey, or its owner may still think so."""
        spans = [Span(act.time, act.time + act.event.lasts_s) for act in self.acts(FAULTS, name)]
        spans += [Span(entry.time, entry.time) for entry in self.entries(name, [Logged.DISPLACED])]
        return [Span(start, self.after(end, REACTION_S)) for start, end in spans]

    def retry_delays(self, name: str) -> list[Span]:
        """Returns the waits after writes without effect. Each may be twice the one before it."""
        spans = []
        failing_since = math.inf
        for write in self.writes(name):
            if write.kind == Logged.TAKEN:
                failing_since = math.inf
                continue

            failing_since = min(failing_since, write.time)
            failing_s = write.time - failing_since
            spans.append(Span(write.time, write.time + failing_s + REACTION_S))
        return spans

    @cached_property
    def busy_actions(self) -> list[Span]:
        """The retries of a user's action. The device's later commands wait behind it."""
        refusals: list[Entry] = []
        for act in self.accepted(Kind.RUN, SAFE_ACTION):
            deadline = act.answered + COMMAND_DEADLINE_S
            refusals += self.entries(SAFE_ACTION, [Logged.REFUSED], act.time, deadline)

        return [Span(entry.time, self.after(entry.time, REACTION_S)) for entry in refusals]

    @cached_property
    def stalls(self) -> list[Span]:
        """The gaps between polls. The delay of an alarm runs on in them."""
        gap_s_max = seconds(self.device["poll"]) + STALL_S
        gaps = [Span(one.time, other.time) for one, other in pairwise(self.reads("running"))]
        return [gap for gap in gaps if gap.end - gap.start > gap_s_max]

    @cached_property
    def interruptions(self) -> list[Span]:
        """The times in which the device may have had no working owner, and the end of the log.

        A takeover that a busy host has caused is among them, because it opens a new connection.
        """
        spans = [Span(self.end, math.inf)]
        for connection in self.entries("", [Logged.CONNECTION])[1:]:
            # The former owner polls for a while after it has stopped to write.
            spans.append(Span(self.before(connection.time, REACTION_S + 1), connection.time))

        for act in self.record.acts:
            if not act.event.device or act.event.kind in (*EDITS, Kind.OFFLINE):
                spans.append(Span(act.time, act.answered + act.event.lasts_s))

        return [Span(start, self.after(end, REACTION_S)) for start, end in spans]

    def is_controlled(self, start: float, end: float) -> bool:
        return end < free_until(self.interruptions, start)

    def pages(self, prefix: str | tuple[str, ...], route: str = PAGER_ROUTE) -> list[Page]:
        pages = [page for page in self.record.pages if page.route == route]
        return [page for page in pages if page.alarm.startswith(prefix)]

    def acknowledgements(self, alarm: str) -> list[Act]:
        return [act for act in self.acts([Kind.ACKNOWLEDGE]) if alarm in act.answer.split()]

    def is_announced(self, prefix: str, since: float, route: str = FULL_ROUTE) -> bool:
        """Whether the route was told of such an alarm after this time, or already knew of it."""
        pages = self.pages(prefix, route)
        starts = [page for page in pages if page.transition != "CLEARED"]
        if len(starts) >= CHATTER_COUNT or any(page.time >= since for page in starts):
            return True

        states = {page.alarm: page.transition for page in pages if page.time < since}
        return any(transition != "CLEARED" for transition in states.values())

"""The evidence of one scenario. All times are seconds on the test's monotonic clock."""

from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import NamedTuple

from plan import Event, Keys, Kind


class Logged(StrEnum):
    # A request came on another connection than the one before it.
    CONNECTION = auto()
    READ = auto()
    # An output or its position was read as NaN.
    UNREADABLE = auto()
    # The three results of a write. The device acknowledges the first two.
    TAKEN = auto()
    IGNORED = auto()
    REFUSED = auto()
    # An output has changed without its owner: by a reset, or by a former owner's late write.
    DISPLACED = auto()


class Entry(NamedTuple):
    """A line of a device's log."""

    time: float
    kind: Logged
    name: str = ""
    value: float = 0


class Outcome(StrEnum):
    ACCEPTED = auto()
    REFUSED = auto()
    # The request may or may not have taken effect.
    UNKNOWN = auto()


class Act(NamedTuple):
    """An event that the test has performed, between `time` and `answered`."""

    time: float
    answered: float
    event: Event
    outcome: Outcome = Outcome.ACCEPTED
    # The error of a request, the plan of an edit, the alarms that were acknowledged, or the checks
    # for which `doctor` has found a problem.
    answer: str = ""


class Page(NamedTuple):
    """A notification that the webhook receiver got."""

    time: float
    route: str
    alarm: str
    transition: str
    priority: str = "medium"
    text: str = ""


@dataclass
class SiteRecord:
    """The evidence for the rules about nodes and routes. It includes the epilogue."""

    acts: list[Act] = field(default_factory=list)
    pages: list[Page] = field(default_factory=list)
    end: float = 0
    # In UTC. A run that passes midnight has two.
    weekdays: set[str] = field(default_factory=set)

    def acts_of(self, kind: Kind) -> list[Act]:
        return [act for act in self.acts if act.event.kind == kind]

    def pages_of(self, route: str) -> list[Page]:
        return [page for page in self.pages if page.route == route]


@dataclass
class Record:
    # The configuration before any edit, with one device.
    site: Keys
    log: list[Entry] = field(default_factory=list)
    acts: list[Act] = field(default_factory=list)
    pages: list[Page] = field(default_factory=list)
    # Empty in all scenarios but the first, so that a site is judged once.
    whole: SiteRecord = field(default_factory=SiteRecord)

    def timeline(self) -> str:
        """Returns the evidence as text, without readings that repeat the one before."""
        lines = []
        readings: dict[str, str] = {}
        for entry in self.log:
            text = f"device {entry.kind} {entry.name} {entry.value:g}"
            is_reading = entry.kind in (Logged.READ, Logged.UNREADABLE)
            if readings.get(entry.name) != text or not is_reading:
                lines.append((entry.time, text))
            readings[entry.name] = text

        for act in self.acts + self.whole.acts:
            event = act.event
            request = f"{event.kind} {event.subject} {event.rows or event.lasts_s or event.value}"
            result = f"{act.outcome} at {act.answered:.3f} {act.answer}"
            lines.append((act.time, f"test   {request}: {result}"))

        for page in self.pages + self.whole.pages:
            message = f"{page.alarm} {page.transition} {page.priority} {page.text!r}"
            lines.append((page.time, f"page   {page.route} {message}"))

        return "".join(f"{time:8.3f} {text}\n" for time, text in sorted(set(lines)))

"""The evidence of one scenario. All times are seconds on the test's monotonic clock."""

from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import NamedTuple

from plan import PAGER_ROUTE, PROGRAM, Event, Keys, Kind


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
    # The error of a request, the output of an edit or a drain, the alarms that were acknowledged,
    # or the checks for which `doctor` has found a problem.
    answer: str = ""


class Page(NamedTuple):
    """A notification that the webhook receiver got."""

    time: float
    route: str
    alarm: str
    transition: str
    priority: str = "medium"
    text: str = ""

    def tells_of_pause(self, program: str) -> bool:
        is_pause = self.route == PAGER_ROUTE and self.alarm == "system/outage/site"
        return is_pause and program in self.text


class Placement(NamedTuple):
    """What the cluster's status has said about a segment that has an owner."""

    time: float
    segment: str
    is_home: bool
    waits_for: str = ""


class Row(NamedTuple):
    # When the program called `record`.
    time: float
    target: float
    level: float
    field: float


class Pause(NamedTuple):
    seen: float
    # The user has done nothing until this time, and has then found `row_count` rows.
    attended: float
    resumed: float
    row_count: int


class Removal(NamedTuple):
    """The removal of a program whose run is active."""

    # When `site apply` began and ended.
    asked: float
    answered: float
    # The run's state after that, and the levels that the source took in between.
    state: str
    levels: tuple[float, ...]


@dataclass
class RunRecord:
    """What the user of a run has seen."""

    # The keys of the Python devices, by their roles.
    devices: Keys
    # The output of `site check`.
    site_check: str = ""
    pauses: list[Pause] = field(default_factory=list)
    rows: list[Row] = field(default_factory=list)
    # When the user saw the end, or gave up.
    ended: float = 0
    state: str = ""
    message: str = ""
    warning: str = ""
    removal: Removal | None = None

    @property
    def settings(self) -> Keys:
        return self.devices[PROGRAM]["settings"]

    @property
    def targets(self) -> list[float]:
        points = range(1, self.settings["point_count"] + 1)
        return [self.settings["stride"] * point for point in points]

    def lines(self) -> list[tuple[float, str]]:
        lines = [(row.time, f"run    {row}") for row in self.rows]
        lines += [(pause.seen, f"run    {pause}") for pause in self.pauses]
        if self.removal:
            lines.append((self.removal.asked, f"run    {self.removal}"))
        return [*lines, (self.ended, f"run    {self.state} {self.message!r} {self.warning!r}")]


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
    # Of the scenario's segment whose home has failed, from just before that node's return.
    placements: list[Placement] = field(default_factory=list)
    # With a run, the one device is its source, and the log includes its other instruments.
    run: RunRecord | None = None

    def timeline(self) -> str:
        """Returns the evidence as text, without readings that repeat the one before."""
        lines = self.run.lines() if self.run else []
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

        previous = ""
        for each in self.placements:
            text = f"status {each.segment} is {'home' if each.is_home else 'away'} {each.waits_for}"
            if text != previous:
                lines.append((each.time, text))
            previous = text

        return "".join(f"{time:8.3f} {text}\n" for time, text in sorted(set(lines)))

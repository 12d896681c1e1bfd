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


class Cause(StrEnum):
    """Why the state of equipment has changed."""

    TIME = auto()
    # A setpoint or a switching action from Labkeeper.
    WRITE = auto()
    # A stop action from Labkeeper.
    HALT = auto()
    # A person, or the device itself.
    LOCAL = auto()


class State(NamedTuple):
    """The true state of an output. `equipment.Model` describes the values."""

    time: float
    cause: Cause
    level: float
    goal: float
    effect: float
    bypass: float = 0


class Condition(NamedTuple):
    """The true state of an interlock's condition and of its sensor, from this time on."""

    time: float
    is_met: bool
    is_alive: bool = True


class Claim(StrEnum):
    VERIFIED = auto()
    # A ramp is done, or an action was executed.
    DONE = auto()
    AT_REST = auto()


class Reply(NamedTuple):
    """What the site has said at this time about an operator's request."""

    time: float
    claim: Claim
    request: Act


@dataclass
class EquipmentRecord:
    """The truth about equipment, and what the site has told its user."""

    name: str
    # The keys of the equipment's device, with those of its profile.
    device: Keys
    sensor: Keys
    states: dict[str, list[State]] = field(default_factory=dict)
    # The rate of each output that sweeps by itself.
    own_rates: dict[str, float] = field(default_factory=dict)
    conditions: list[Condition] = field(default_factory=list)
    # When the equipment and the sensor were polled. Empty if the server does not show that.
    polls: list[float] = field(default_factory=list)
    sensor_polls: list[float] = field(default_factory=list)
    # When an MQTT sensor sent a message.
    messages: list[float] = field(default_factory=list)
    replies: list[Reply] = field(default_factory=list)
    # The warnings of `site check` about this scenario.
    warnings: list[str] = field(default_factory=list)

    def lines(self) -> list[tuple[float, str]]:
        lines = [(0.0, f"check  {warning}") for warning in self.warnings]
        for name, states in self.states.items():
            for time, cause, level, goal, effect, bypass in states:
                values = f"level {level:.4g} goal {goal:.4g} effect {effect:.4g}"
                values += f" bypass {bypass:.4g}" if bypass else ""
                lines.append((time, f"truth  {name} {cause}: {values}"))

        lines += [(time, "device is polled") for time in self.polls]
        lines += [(each.time, f"truth  {each}") for each in self.conditions]
        for reply in self.replies:
            lines.append((reply.time, f"reply  {reply.claim} to {reply.request.time:.3f}"))
        return lines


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
    # When `site apply` began. From then on, an interlock waits for its first reading.
    configured: float = 0
    # Empty in all scenarios but the first, so that a site is judged once.
    whole: SiteRecord = field(default_factory=SiteRecord)
    # Of the scenario's segment whose home has failed, from just before that node's return.
    placements: list[Placement] = field(default_factory=list)
    # With a run, the one device is its source, and the log includes its other instruments.
    run: RunRecord | None = None
    # With equipment, the one device is a witness, which only shows when its segment is polled.
    equipment: EquipmentRecord | None = None

    def timeline(self) -> str:
        """Returns the evidence as text, without readings that repeat the one before."""
        lines = self.run.lines() if self.run else []
        lines += self.equipment.lines() if self.equipment else []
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

"""Builds small records for the tests of the checks."""

import copy
from typing import Any, Self

from plan import FULL_ROUTE, OUTPUTS, PAGER_ROUTE, VARIABLES, Event, Keys, Kind
from record import Act, Entry, Logged, Outcome, Page, Placement, Record, SiteRecord

# Longer than any check waits after the events of a story.
LENGTH_S = 40


class Story:
    """A device that is polled at each whole second. Each method returns a longer story."""

    def __init__(self, **main: Any) -> None:
        tags: Keys = {name: {"safe": 0} for name in OUTPUTS} | {"sensor": {}}
        keys = tags["main"] | main
        tags["main"] = {key: value for key, value in keys.items() if value is not None}
        device = {"segment": "east", "poll": "1s", "timeout": "2s", "tags": tags}
        routes: Keys = {FULL_ROUTE: {}, PAGER_ROUTE: {}}
        self._record = Record(
            {"site": {}, "devices": {"d": device}, "interlocks": {}, "notify": routes},
            [Entry(0, Logged.CONNECTION)],
            whole=SiteRecord(end=LENGTH_S, weekdays={"Sat"}),
        )
        self._changes: list[tuple[float, str, float]] = []
        self._polls = list(range(LENGTH_S))
        self._blind_polls: list[int] = []
        self._missed_polls: dict[str, range] = {}

    def configure(self, path: str, **keys: Any) -> Self:
        story = copy.deepcopy(self)
        table = story._record.site
        for name in path.split("."):
            table = table.setdefault(name, {})
        table.update(keys)
        return story

    def trip(self, time: float, stage: str = "interlock", outputs: str = "main") -> Self:
        tags = [f"east/d/{name}" for name in outputs.split()]
        story = self.configure("interlocks.d-door", stage=stage, tags=tags)
        return story.shows(time, "door", 1)

    def shows(self, time: float, name: str, value: float) -> Self:
        story = copy.deepcopy(self)
        story._changes.append((time, name, value))
        return story

    def logs(self, time: float, kind: Logged, value: float = 0, name: str = "main") -> Self:
        is_change = kind in (Logged.TAKEN, Logged.DISPLACED)
        story = self.shows(time, name, value) if is_change else copy.deepcopy(self)
        story._record.log.append(Entry(time, kind, name, value))
        return story

    def takes(self, time: float, *values: float, name: str = "main", every_s: float = 1) -> Self:
        story = self
        for index, value in enumerate(values):
            story = story.logs(time + index * every_s, Logged.TAKEN, value, name)
        return story

    def act(
        self, time: float, kind: Kind, subject: str = "main", answer: str = "", **details: Any
    ) -> Self:
        story = copy.deepcopy(self)
        outcome = Outcome.REFUSED if answer.startswith("LAB") else Outcome.ACCEPTED
        event = Event(time, kind, subject, device="d", **details)
        story._record.acts.append(Act(time, time + 0.1, event, outcome, answer))
        return story

    def set(self, time: float, value: float, answer: str = "") -> Self:
        return self.act(time, Kind.SET, value=value, answer=answer)

    def takeover(self, start: float, end: float, kind: Kind = Kind.KILL) -> Self:
        story = self.logs(end, Logged.CONNECTION, name="")
        story._record.acts.append(Act(start, end, Event(start, kind, "lab-a")))
        return story

    def pages(
        self, time: float, alarm: str, transition: str = "RAISED", route: str = FULL_ROUTE
    ) -> Self:
        story = copy.deepcopy(self)
        story._record.pages.append(Page(time, route, alarm, transition))
        return story

    def tells(self, time: float, alarm: str, route: str = PAGER_ROUTE, **details: str) -> Self:
        """Adds a page to the evidence of both the device and the site."""
        story = copy.deepcopy(self)
        page = Page(time, route, alarm, "RAISED", **details)
        story._record.pages.append(page)
        story._record.whole.pages.append(page)
        return story

    def site_act(self, time: float, kind: Kind, answer: str = "", **details: Any) -> Self:
        story = copy.deepcopy(self)
        event = Event(time, kind, "lab-a", **details)
        story._record.whole.acts.append(Act(time, time, event, answer=answer))
        return story

    def returns(self, node_time: int, segment_time: float, waits_for: str = "") -> Self:
        story = self.act(node_time, Kind.RETURN, "lab-a")
        story._record.placements = [
            Placement(time, "east", time >= segment_time, waits_for)
            for time in range(node_time, LENGTH_S)
        ]
        return story

    def stalls(self, start: float, end: float) -> Self:
        story = copy.deepcopy(self)
        story._polls = [time for time in self._polls if not start < time < end]
        return story

    def misses(self, name: str, start: int, end: int) -> Self:
        story = copy.deepcopy(self)
        story._missed_polls[name] = range(start, end)
        return story

    def blind(self, start: float, end: float) -> Self:
        story = self.act(start, Kind.BLIND, lasts_s=end - start)
        story._blind_polls = [time for time in self._polls if start < time < end]
        return story

    def record(self) -> Record:
        record = copy.deepcopy(self._record)
        for poll in self._polls:
            changed = {name: value for time, name, value in sorted(self._changes) if time < poll}
            for name, value in (VARIABLES | changed).items():
                is_blind = name == "main" and poll in self._blind_polls
                kind = Logged.UNREADABLE if is_blind else Logged.READ
                if poll not in self._missed_polls.get(name, ()):
                    record.log.append(Entry(poll, kind, name, value))

        record.log.sort(key=lambda entry: entry.time)
        return record

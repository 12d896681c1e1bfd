"""Draws the events of a run.

Events come in bursts: some work starts, and random events meet it. The pause after a burst gives
the checks time to see the result. No sequence is written for a known fault.
"""

import math
from dataclasses import dataclass
from random import Random
from typing import Any

from plan import (
    ACTIONS,
    BOUNDS,
    EDITS,
    FAULTS,
    GUARDS,
    MOVER,
    NO_VALUE,
    NODES,
    OUTPUTS,
    SAFE_ACTION,
    TAKEOVERS,
    Event,
    Keys,
    Kind,
    as_stored,
)

from .choices import chance

# Leaves room for bursts before the takeover, after it, and after the node's return.
EVENTS_S = 64
# Covers a lease, and then the checks' patience with the new owner.
ABSENCE_S = 20
# From about one poll to much more than the checks' patience.
DURATIONS_S = (1, 4, 12, 12, 20)


@dataclass(frozen=True)
class Schedule:
    """The moments that all scenarios share. One `site apply` carries the edits of many."""

    takeover: Event
    comeback: Event
    edits_at_s: tuple[float, ...]


def draw_schedule(random: Random) -> Schedule:
    node = random.choice(NODES)
    takeover = Event(random.randint(22, 36), random.choice(TAKEOVERS), node)
    comeback = Event(takeover.at_s + ABSENCE_S, Kind.RETURN, node)
    return Schedule(takeover, comeback, (random.randint(8, 16), comeback.at_s - 2))


def bad_readings(tag: Keys) -> list[float]:
    return [math.nan, NO_VALUE, *(code for key, code in BOUNDS.items() if key in tag)]


def draw_events(
    random: Random, site: Keys, device: str, schedule: Schedule, is_sparse: bool
) -> list[Event]:
    script = _Script(random, site, device, is_sparse)
    if chance(random, 0.2):
        for start_s in (0, schedule.comeback.at_s - 8):
            script.leave_work(start_s)
        return [event for event in script.events if event.at_s <= EVENTS_S]

    # A new request would hide what the takeover has done by itself.
    is_unattended = chance(random, 0.6)

    script.now = random.uniform(0, 2)
    while script.now < EVENTS_S:
        script.burst()
        script.now += random.uniform(12, 20) if is_sparse else random.uniform(6, 15)
        if 0 < script.now - schedule.takeover.at_s < ABSENCE_S and is_unattended:
            script.now = schedule.comeback.at_s - random.uniform(0, 3)

    # The takeover meets the work of an interlock, or that of the operator.
    if script.guards and chance(random, 0.35):
        script.now = schedule.takeover.at_s - random.uniform(2, 9)
        script.violate(random.choice(script.guards))
    else:
        script.now = schedule.takeover.at_s - random.uniform(1, 5)
        script.start_work()

    for at_s in schedule.edits_at_s:
        if chance(random, 0.2 if is_sparse else 0.5):
            script.edit(at_s)

    return [event for event in script.events if event.at_s <= EVENTS_S]


class _Script:
    """Collects one scenario's events. Those of a burst concern one output, so that they meet."""

    def __init__(self, random: Random, site: Keys, device: str, is_sparse: bool) -> None:
        self.random = random
        self.device = device
        self.tags = site["devices"][device]["tags"]
        self.interlocks = site["interlocks"]
        self.guards = [guard for guard in GUARDS if f"{device}-{guard}" in self.interlocks]
        self.events: list[Event] = []
        self.violations: dict[str, list[tuple[float, float]]] = {guard: [] for guard in GUARDS}
        self.now = 0.0
        self.output = MOVER

        # With every kind of event in every scenario, the frequent ones would hide the others.
        extras = [self.steer, self.confirm, self.reset, self.reset, self.fault, self.fault]
        self.moves = [self.set, self.set_safe, *random.sample(extras, 3)]
        if self.guards:
            self.moves += [self.trip, self.trip, random.choice([self.trip, self.defeat])]
        if SAFE_ACTION in self.tags:
            self.moves.append(self.run)

        self.is_sparse = is_sparse
        self.preset_share = 0.7 if is_sparse else 0.1

    def add(self, kind: Kind, subject: str = "", after_s: float = 0, **details: Any) -> None:
        at_s = round(self.now + after_s, 2)
        self.events.append(Event(at_s, kind, subject, device=self.device, **details))

    def burst(self) -> None:
        self.start_work()
        if self.is_sparse:
            self.now += self.random.uniform(1, 10)
            self.disturb()
            return

        for _ in range(self.random.randint(1, 3)):
            self.now += self.random.choice([0.05, 1, 2, 3, 4, 5]) * self.random.uniform(0.8, 1.2)
            self.random.choice(self.moves)()

    def leave_work(self, start_s: float) -> None:
        """The operator starts short moves and leaves. The outputs go wrong, one after another."""
        for index, output in enumerate(self.random.sample(OUTPUTS, len(OUTPUTS))):
            self.now = start_s
            later_s = 3 * index
            target = self.random.randint(15, 18)

            if chance(self.random, 0.4):
                self.now += later_s
                self.add(self.random.choice([Kind.IGNORE, Kind.REFUSE]), output, lasts_s=15)
            else:
                self.add(Kind.RESET, output, after_s=7 + later_s, value=self.random.choice([0, 60]))
            self.add(Kind.SET, output, value=target)

    def disturb(self) -> None:
        if chance(self.random, 0.8):
            guard = self.random.choice(self.guards)
            self.violate(guard)
            if chance(self.random, 0.5):
                return

            self.output = self.random.choice(self.protected(guard))
            self.now += self.random.uniform(0, 5)

        self.random.choice([self.reset, self.fault, self.blind])()

    def start_work(self) -> None:
        if chance(self.random, self.preset_share):
            self.preset()
            return

        for output in self.random.sample(OUTPUTS, self.random.randint(1, len(OUTPUTS))):
            self.output = output
            self.set()

    def set(self) -> None:
        # Some values are beyond the limits.
        self.add(Kind.SET, self.output, value=self.random.randint(5, 90))

    def set_safe(self) -> None:
        tag = self.tags[self.output]
        if "safe" in tag:
            self.add(Kind.SET, self.output, value=as_stored(tag, tag["safe"]))

    def run(self) -> None:
        if chance(self.random, 0.3):
            kind = self.random.choice([Kind.REFUSE, Kind.BUSY])
            self.add(kind, SAFE_ACTION, lasts_s=self.duration_s())
        self.add(Kind.RUN, self.random.choice(ACTIONS), value=1)

    def preset(self) -> None:
        order = self.random.sample(OUTPUTS, len(OUTPUTS))
        # Events come soon after the start, so they mostly meet the first rows.
        if self.guards and chance(self.random, 0.8):
            protected = self.protected(self.random.choice(self.guards))
            order.sort(key=lambda name: name not in protected)

        self.output = order[0]
        # A short first row lets events meet finished rows too.
        values = [self.random.randint(21, 30), *self.random.sample(range(21, 80), len(order) - 1)]
        self.add(Kind.PRESET, rows=dict(zip(order, values, strict=True)))

    def steer(self) -> None:
        kind = self.random.choice([Kind.STOP, Kind.PAUSE])
        self.add(kind, self.output)
        if kind == Kind.PAUSE:
            self.add(Kind.RESUME, self.output, after_s=self.duration_s())

    def confirm(self) -> None:
        self.add(Kind.CONFIRM, self.output)

    def reset(self) -> None:
        self.add(Kind.RESET, self.output, value=self.random.choice([0, 0, 60, 110]))

    def fault(self) -> None:
        kind = self.random.choice(FAULTS)
        subject = {Kind.JAM: MOVER, Kind.OFFLINE: ""}.get(kind, self.output)
        self.add(kind, subject, lasts_s=self.duration_s())

    def blind(self) -> None:
        self.add(Kind.BLIND, self.output, lasts_s=self.duration_s())

    def trip(self) -> None:
        """The device may misbehave in the trip, and the operator may react to it."""
        guard = self.random.choice(self.guards)
        self.output = self.random.choice(self.protected(guard))
        if chance(self.random, 0.4):
            self.fault()

        self.violate(guard)

        reactions = [self.set, self.set_safe, self.set_safe, self.reset, self.steer]
        if SAFE_ACTION in self.tags:
            reactions += [self.run, self.run]
        if chance(self.random, 0.6):
            self.now += self.random.uniform(1, 5)
            self.random.choice(reactions)()

    def violate(self, guard: str) -> None:
        if any(start <= self.now <= end for start, end in self.violations[guard]):
            return

        lasts_s = self.duration_s()
        self.violations[guard].append((self.now, self.now + lasts_s))
        values = [1, 1, 1, *bad_readings(self.tags[guard])]
        self.add(Kind.INPUT, guard, value=self.random.choice(values))
        self.add(Kind.INPUT, guard, after_s=lasts_s, value=0)
        if chance(self.random, 0.6):
            self.add(Kind.UNLATCH, guard, after_s=lasts_s + self.random.uniform(2, 5))

    def protected(self, guard: str) -> list[str]:
        paths = self.interlocks[f"{self.device}-{guard}"]["tags"]
        names = [path.rpartition("/")[2] for path in paths]
        return [name for name in names if name in OUTPUTS]

    def defeat(self) -> None:
        guard = self.random.choice(self.guards)
        self.add(Kind.DEFEAT, guard, lasts_s=self.duration_s())
        if chance(self.random, 0.3):
            self.add(Kind.END_DEFEAT, guard, after_s=self.duration_s())

    def edit(self, at_s: float) -> None:
        """Setpoints around the edit show what the site allows before it and after it."""
        self.now = at_s - 2
        self.start_work()

        self.now = at_s
        kind = self.random.choice(EDITS)
        if kind == Kind.RESCALE:
            self.add(kind, self.output, value=self.random.choice([0.001, 1000]))
        elif kind != Kind.RENAME_INTERLOCK:
            self.add(kind, self.output)
        elif self.guards:
            self.add(kind, self.random.choice(self.guards))

        self.now += self.random.uniform(4, 8)
        self.set()

    def duration_s(self) -> float:
        return self.random.choice(DURATIONS_S)

"""Draws the events of a scenario with equipment.

As in the other scenarios, work starts and random events meet it. No sequence is written for a known
fault.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from plan import (
    AMBIENT,
    FURNACE,
    MAGNET,
    PUMP,
    SAFE_ACTION,
    SENSOR,
    STAND,
    START_ACTION,
    SUPPLY,
    Event,
    Kind,
    device_name,
)

from .choices import chance
from .equipment import SPANS, Layout
from .events import DURATIONS_S, EVENTS_S, Schedule
from .protocols import DISCONNECTABLE

# A magnet's own rates, as fractions of its span. Some ramps are faster, and most are slower.
SWEEP_RATES = (0.05, 0.1, 0.2)
# From one bad reading to the time that a slow ramp needs.
TRIPS_S = (1, 1, 4, 12, 20, 30)
# The time constants of a furnace.
LAGS_S = (3, 6)
# The message about an output that has left its setpoint needs a long time without other events.
# Every eighth scenario starts with that.
QUIET_START_EVERY = 8
QUIET_S = 14


def draw_equipment_events(random: Random, layout: Layout, schedule: Schedule) -> list[Event]:
    script = _Script(random, layout)
    script.install()

    script.now = random.uniform(3, 4)
    if (int(layout.name.removeprefix("e")) + 1) % QUIET_START_EVERY == 0:
        script.disturb_at_rest(schedule.takeover.at_s - QUIET_S)
        script.now = schedule.takeover.at_s + random.uniform(10, 14)

    while script.now < EVENTS_S:
        script.burst()
        script.now += random.uniform(5, 12)

        # Requests are of little use while the segment has no owner.
        if 0 < script.now - schedule.takeover.at_s < 8:
            script.now = schedule.takeover.at_s + random.uniform(10, 14)

    return [event for event in script.events if event.at_s <= EVENTS_S]


class _Script:
    def __init__(self, random: Random, layout: Layout) -> None:
        self.random = random
        self.layout = layout
        self.device = device_name(layout.name, layout.kind)
        self.sensor = device_name(layout.name, SENSOR)
        self.events: list[Event] = []
        self.now = 0.0
        # Until this time, the sensor is in an event that has already been drawn.
        self.sensor_busy_until = 0.0

        self.local_moves: list[Callable[[], None]] = {
            MAGNET: [
                self.panel,
                self.hold,
                self.stall,
                self.persist,
                *[self.zero, self.quench] * 2,
            ],
            SUPPLY: [self.panel, self.quench, self.restart, self.restart],
            FURNACE: [self.panel],
            STAND: [self.panel, self.panel, self.restart],
        }[layout.kind]

        self.faults = [self.refuse]
        if layout.kind == MAGNET:
            self.faults += [self.stall, self.stall, self.persist]

        # With every kind of event in every scenario, the frequent ones would hide the others.
        extra = random.choice([self.refuse, self.unplug, self.die, self.die, self.defeat])
        self.moves = [self.set, self.stop, extra, *[self.set_safe] * 2, *[self.trip] * 3]
        self.moves += random.choices(self.local_moves, k=2) * 2

    def add(self, kind: Kind, subject: str = "", after_s: float = 0, **details: Any) -> None:
        at_s = round(self.now + after_s, 2)
        self.events.append(Event(at_s, kind, subject, **{"device": self.device} | details))

    def install(self) -> None:
        own = {
            MAGNET: self.random.choice(SWEEP_RATES) * SPANS[MAGNET],
            FURNACE: self.random.choice(LAGS_S),
        }
        self.add(Kind.INSTALL, self.layout.output, value=own.get(self.layout.kind, 0))
        self.add(Kind.INSTALL, SENSOR, device=self.sensor, value=self.layout.sensor_interval_s)

        # The interlock may have latched while it waited for the sensor's first message.
        self.add(Kind.UNLATCH, SENSOR, after_s=2, device=self.layout.name)

    def burst(self) -> None:
        self.set()
        if self.layout.kind == STAND:
            self.add(Kind.RUN, START_ACTION, value=1)

        self.now += self.random.uniform(1, 4)
        for _ in range(self.random.randint(1, 3)):
            self.now += self.random.choice([0.1, 1, 2, 3, 4, 5]) * self.random.uniform(0.8, 1.2)
            self.random.choice(self.moves)()

    def disturb_at_rest(self, at_s: float) -> None:
        """The setpoint is near, so that the output has arrived by then."""
        kind = self.layout.kind
        safe = AMBIENT if kind == FURNACE else 0
        near = 1 if kind == STAND else round(safe + 0.15 * SPANS[kind], 1)
        self.add(Kind.SET, self.layout.output, value=near)

        self.now = at_s
        self.random.choice(self.local_moves)()

    def value(self) -> float:
        if self.layout.kind == STAND:
            return 1

        value = round(self.random.uniform(0.2, 0.9) * SPANS[self.layout.kind], 1)
        is_reversed = self.layout.kind == MAGNET and chance(self.random, 0.15)
        return -value if is_reversed else value

    def set(self) -> None:
        self.add(Kind.SET, self.layout.output, value=self.value())

    def set_safe(self) -> None:
        if self.layout.kind == STAND and chance(self.random, 0.5):
            self.add(Kind.RUN, SAFE_ACTION)
            return

        safe = AMBIENT if self.layout.kind == FURNACE else 0
        self.add(Kind.SET, self.layout.output, value=safe)

    def stop(self) -> None:
        self.add(Kind.STOP, self.layout.output)

    def panel(self) -> None:
        if self.layout.kind == STAND:
            output = self.random.choice([self.layout.output, PUMP])
            self.add(Kind.PANEL, output, value=self.random.choice([0, 0, 1]))
        elif self.layout.kind == FURNACE and chance(self.random, 0.5):
            self.add(Kind.PANEL, self.layout.output, value=AMBIENT)
        else:
            self.add(Kind.PANEL, self.layout.output, value=self.value())

    def hold(self) -> None:
        self.add(Kind.PANEL_HOLD, self.layout.output)

    def zero(self) -> None:
        self.add(Kind.PANEL_ZERO, self.layout.output)

    def quench(self) -> None:
        self.add(Kind.QUENCH, self.layout.output)

    def stall(self) -> None:
        self.add(Kind.JAM, self.layout.output, lasts_s=self.duration_s())

    def persist(self) -> None:
        self.add(Kind.PERSIST, self.layout.output, lasts_s=self.random.choice([20, 40]))

    def restart(self) -> None:
        """A supply's server forgets its setpoint, or a pump starts after a dip in the mains."""
        if self.layout.kind == SUPPLY:
            self.add(Kind.RESTART, self.layout.output)
        elif self.layout.protocol in DISCONNECTABLE:
            self.add(Kind.RESTART, PUMP, value=1)

    def refuse(self) -> None:
        has_halt = self.layout.kind == MAGNET
        subject = "halt" if has_halt and chance(self.random, 0.6) else self.layout.output
        self.add(Kind.REFUSE, subject, lasts_s=self.duration_s())

    def unplug(self) -> None:
        if self.layout.protocol in DISCONNECTABLE:
            self.add(Kind.OFFLINE, lasts_s=self.duration_s())

    def trip(self) -> None:
        lasts_s = self.random.choice(TRIPS_S)
        if self.occupy_sensor(lasts_s):
            if chance(self.random, 0.25):
                self.random.choice(self.faults)()

            self.add(Kind.INPUT, SENSOR, device=self.sensor, value=1)
            self.add(Kind.INPUT, SENSOR, after_s=lasts_s, device=self.sensor, value=0)
            self.react(lasts_s)

    def die(self) -> None:
        lasts_s = self.duration_s()
        if self.occupy_sensor(lasts_s):
            self.add(Kind.DIE, SENSOR, device=self.sensor, lasts_s=lasts_s)
            self.react(lasts_s)

    def occupy_sensor(self, lasts_s: float) -> bool:
        if self.now <= self.sensor_busy_until:
            return False

        self.sensor_busy_until = self.now + lasts_s
        return True

    def react(self, lasts_s: float) -> None:
        """The operator may respond to a trip, or something may happen at the equipment."""
        if chance(self.random, 0.8):
            after_s = lasts_s + self.random.uniform(2, 4)
            self.add(Kind.UNLATCH, SENSOR, after_s=after_s, device=self.layout.name)

        if chance(self.random, 0.6):
            self.now += self.random.uniform(2, 6)
            local_move = self.random.choice(self.local_moves)
            reactions = [self.set_safe, self.stop, self.stop, self.acknowledge, local_move]
            self.random.choice(reactions)()

    def acknowledge(self) -> None:
        self.add(Kind.ACKNOWLEDGE, device=self.layout.name)

    def defeat(self) -> None:
        self.trip()
        self.add(Kind.DEFEAT, SENSOR, device=self.layout.name, lasts_s=self.duration_s())
        self.now += 1
        self.set()

    def duration_s(self) -> float:
        return self.random.choice(DURATIONS_S)

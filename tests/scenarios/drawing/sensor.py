"""Draws the course of a sensor, and what the operator does about its alarms."""

import math
from random import Random
from typing import Any

from checks.settings import seconds
from plan import Event, Keys, Kind

from .choices import chance
from .events import DURATIONS_S, EVENTS_S, bad_readings

REST = 50
# Each side has a value at the inner limit, which noise crosses, one beyond it, and one beyond the
# outer limit.
LOW_SIDE = (30, 25, 10)
HIGH_SIDE = (70, 75, 90)
# Long enough for an alarm to end, also with its off-delay.
REST_S = 6


def draw_sensor_events(random: Random, site: Keys, device: str) -> list[Event]:
    course = _Course(random, device, site["devices"][device])
    # A move tends to repeat, so that it meets its own aftermath, and a time without a takeover.
    moves = [course.jump, course.worsen, course.recur] + 2 * [course.flicker, course.fail]
    move = random.choice(moves)

    while course.now < EVENTS_S:
        course.hinder()
        move()
        if chance(random, 0.4):
            move = random.choice(moves)

        if chance(random, 0.4):
            course.add(Kind.ACKNOWLEDGE)
        if chance(random, 0.5):
            course.stay(REST, REST_S)

    return [event for event in course.events if event.at_s <= EVENTS_S]


class _Course:
    def __init__(self, random: Random, device: str, keys: Keys) -> None:
        self.random = random
        self.device = device
        self.tag = keys["tags"]["sensor"]
        self.poll_s = seconds(keys["poll"])
        self.events: list[Event] = []
        self.now = random.uniform(0, 2)

        is_low = self.tag["alarms"][0]["type"] in ("lo", "lolo")
        self.edge, self.inner, self.outer = LOW_SIDE if is_low else HIGH_SIDE

    def add(self, kind: Kind, subject: str = "", after_s: float = 0, **details: Any) -> None:
        at_s = round(self.now + after_s, 2)
        self.events.append(Event(at_s, kind, subject, device=self.device, **details))

    def stay(self, value: float, lasts_s: float) -> None:
        self.add(Kind.INPUT, "sensor", value=value)
        self.now += lasts_s

    def hinder(self) -> None:
        if chance(self.random, 0.4):
            self.add(Kind.INPUT, "mute", value=1)
            self.add(Kind.INPUT, "mute", after_s=self.random.choice(DURATIONS_S), value=0)
            self.now += self.random.uniform(1, 5)

        if chance(self.random, 0.4):
            noisy = self.random.choice(["sensor", "position"])
            self.add(Kind.NOISE, noisy, lasts_s=self.random.choice(DURATIONS_S))

        if chance(self.random, 0.2):
            alarm = self.random.choice(self.tag["alarms"])
            self.add(Kind.SHELVE, alarm["name"], lasts_s=self.random.choice([3, 8]))

    def jump(self) -> None:
        values = [self.edge, self.outer, self.random.choice(LOW_SIDE + HIGH_SIDE)]
        self.stay(self.random.choice(values), self.random.uniform(8, 16))

    def flicker(self) -> None:
        value = self.random.choice([self.inner, self.outer, self.outer])
        for _ in range(self.random.randint(4, 6)):
            self.stay(value, self.poll_s)
            self.stay(REST, self.poll_s)

        self.random.choice([self.jump, self.worsen, self.recur])()

    def worsen(self) -> None:
        self.stay(self.inner, self.random.uniform(1, 6))
        if chance(self.random, 0.5):
            self.add(Kind.ACKNOWLEDGE)
        self.stay(self.outer, 8)

    def recur(self) -> None:
        value = self.random.choice([self.inner, self.outer, self.outer])
        self.stay(value, 6)
        self.add(Kind.ACKNOWLEDGE)
        self.stay(REST, REST_S)
        self.stay(value, 8)

    def fail(self) -> None:
        value = self.random.choice([math.nan, *bad_readings(self.tag)])
        self.stay(value, self.random.choice([8, 36, EVENTS_S]))

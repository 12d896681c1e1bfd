"""Draws the routes, their faults, and the faults of nodes that follow the devices' scenarios."""

from http import HTTPStatus
from random import Random

from plan import (
    BROKEN_ROUTE,
    NODES,
    PAGER_ROUTE,
    REMOTE_ROUTE,
    REPEATING_ROUTE,
    SEGMENT_ROUTE,
    SEGMENTS,
    SHIFT_ROUTES,
    WEEKDAYS,
    Event,
    Keys,
    Kind,
)

from .configuration import WEBHOOK
from .events import EVENTS_S
from .keys import Features

# The seed's number decides its length, so that a user can choose or avoid the long ones.
HOST_FAULTS_EVERY = 5
LONG_ABSENCE_EVERY = 20
# The times within which the alarm must arrive. A node may be off for five minutes.
HOST_FAULT_S = 20
LONG_ABSENCE_S = 330
# At any time, the weekday in at least one of these zones differs from that in UTC.
ZONES = ("Pacific/Kiritimati", "Pacific/Pago_Pago")


def add_routes(random: Random, site: Keys, seed: int, features: Features) -> None:
    """Each route multiplies the notifications, so the seeds take turns with them."""
    routes = site["notify"]
    routes[PAGER_ROUTE] = dict(WEBHOOK)
    routes[SEGMENT_ROUTE] = WEBHOOK | {"segments": [random.choice(SEGMENTS)]}
    routes[REMOTE_ROUTE if seed % 2 else BROKEN_ROUTE] = dict(WEBHOOK)
    if not features.has_alarm_keys:
        return

    if seed % 3:
        routes[REPEATING_ROUTE] = WEBHOOK | {"repeat": "12s"}
        return

    days = random.sample(WEEKDAYS, len(WEEKDAYS))
    for route, shift in zip(SHIFT_ROUTES, (days[:3], days[3:]), strict=True):
        routes[route] = WEBHOOK | {"hours": ",".join(shift)}

    if features.has_local_hours:
        site["site"]["timezone"] = ZONES[seed // 3 % len(ZONES)]
        for route in SHIFT_ROUTES:
            routes[route]["hours_zone"] = "site"


def draw_site_faults(random: Random, site: Keys, seed: int, home: str) -> list[Event]:
    is_long = seed % LONG_ABSENCE_EVERY == 0

    if REMOTE_ROUTE in site["notify"]:
        events = [Event(0, Kind.CUT_UPLINK)]
    else:
        # A refusal that may pass raises its alarm only after more than a minute.
        status = HTTPStatus.SERVICE_UNAVAILABLE if is_long else HTTPStatus.NOT_FOUND
        events = [Event(random.randint(0, 15), Kind.BREAK_ROUTE, value=status.value)]

    if seed % HOST_FAULTS_EVERY == 0:
        other = random.choice([node for node in NODES if node != home])
        events.append(Event(EVENTS_S, Kind.STARVE, random.choice(NODES), lasts_s=HOST_FAULT_S))
        events.append(Event(EVENTS_S, Kind.LOSE_DISK, other, lasts_s=HOST_FAULT_S))
    if is_long:
        events.append(Event(EVENTS_S, Kind.SHUT_DOWN, home, lasts_s=LONG_ABSENCE_S))

    return [*events, Event(EVENTS_S, Kind.DOCTOR)]

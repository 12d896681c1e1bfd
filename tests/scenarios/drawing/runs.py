"""Draws the scenario of a run, which lasts through the node's failure and its return.

The runner replaces the addresses, and adds the code and the tags of each Python class.
"""

from random import Random

from plan import (
    GAUGE,
    LEVEL,
    MAGNET,
    NODES,
    PROGRAM,
    RUN_GUARD,
    SOURCE,
    VARIABLES,
    Event,
    Keys,
    Kind,
    device_name,
)
from rig.servers import modbus

from .choices import chance, optional
from .events import EVENTS_S, Schedule

ROLES = (SOURCE, MAGNET, GAUGE, PROGRAM)
INSTRUMENTS = (SOURCE, MAGNET, GAUGE)
# The devices whose node fails. The others are on a node that keeps running.
LAYOUTS = (ROLES, ROLES, INSTRUMENTS, INSTRUMENTS, (GAUGE,), (PROGRAM,))
# A point takes five seconds. It spends four of them in the long setter, or in the wait after it.
PACES = ({"stride": 60, "settle_s": 1}, {"stride": 15, "settle_s": 4})
# Enough to outlast the node's absence, even if the takeover costs no time.
POINT_COUNT = 8
TRIP_S = 1
# A node waits five seconds for a cleanup. For the longer one, the client must repeat its request.
CLEANUPS_S = (1, 7)


def add_run(random: Random, site: Keys, name: str, home: str) -> None:
    # Its own segments keep the outputs of other scenarios from preventing its return.
    number = name.removeprefix("r")
    failing = random.choice(LAYOUTS)
    other_node = random.choice([node for node in NODES if node != home])

    devices: Keys = {}
    paths = {}
    for role in ROLES:
        segment = f"bench-{number}" if role in failing else f"desk-{number}"
        site["segments"][segment] = {"home": home if role in failing else other_node}
        devices[role] = {"segment": segment, "poll": "500ms", "timeout": "5s"}
        site["devices"][device_name(name, role)] = devices[role]
        paths[role] = f"{segment}/{device_name(name, role)}"

    level = f"{paths[SOURCE]}/{LEVEL}"
    settings = {"source": level, "magnet": f"{paths[MAGNET]}/field", "point_count": POINT_COUNT}
    is_repeatable = chance(random, 0.6)

    devices[SOURCE] |= _source(random) | {"address": f"{name}.invalid:1"}
    devices[MAGNET] |= _python("RepeatableMagnet" if is_repeatable else "Magnet")
    devices[GAUGE] |= _python("Gauge")
    for role in (MAGNET, GAUGE):
        devices[role]["link"] = f"tcp://{device_name(name, role)}.invalid:1"

    program = "Decay" if chance(random, 0.15) else "Sweep"
    devices[PROGRAM] |= _python(f"{program}Procedure" if chance(random, 0.5) else program)
    devices[PROGRAM] |= {"link": "none", "timeout": "20s"}
    devices[PROGRAM]["settings"] = settings | random.choice(PACES)

    is_too_short = failing == (GAUGE,) and chance(random, 0.6)
    site["interlocks"][f"{name}-{RUN_GUARD}"] = {
        "stage": random.choice(["permit", "interlock", "interlock", "interlock"]),
        "require": f"{paths[GAUGE]}/{RUN_GUARD} < 0.5",
        "tags": [level],
        "max_age": "3s" if is_too_short else "5m",
    }


def draw_run_events(random: Random, site: Keys, name: str, schedule: Schedule) -> list[Event]:
    takeover = schedule.takeover
    start_s = round(takeover.at_s - random.uniform(8, 13), 2)
    events = [Event(start_s, Kind.START_RUN, device=device_name(name, PROGRAM))]

    # The trip is over before the second setpoint, whose refusal would end the run early.
    has_trip = chance(random, 0.5)
    if has_trip:
        gauge = device_name(name, GAUGE)
        trip_s = round(start_s + random.uniform(1.5, 2.5), 2)
        events.append(Event(trip_s, Kind.INPUT, RUN_GUARD, value=1, device=gauge))
        events.append(Event(trip_s + TRIP_S, Kind.INPUT, RUN_GUARD, value=0, device=gauge))

    # The device loses its level while it has no owner.
    home = site["segments"][site["devices"][name]["segment"]]["home"]
    loses_owner = home == takeover.subject and takeover.kind in (Kind.KILL, Kind.FREEZE)
    if loses_owner and chance(random, 0.4):
        events.append(Event(takeover.at_s + 2, Kind.RESET, LEVEL, device=name))

    # On a busy host, a short `max_age` could trip the interlock and fail the cleanup.
    may_trip = site["interlocks"][f"{name}-{RUN_GUARD}"]["max_age"] != "5m"
    if not may_trip and chance(random, 0.35):
        program = device_name(name, PROGRAM)
        cleanup_s = random.choice(CLEANUPS_S)
        events.append(Event(EVENTS_S, Kind.REMOVE_PROGRAM, lasts_s=cleanup_s, device=program))

    # The device loses its level in the first point, as a magnet does in a quench.
    if not has_trip and chance(random, 0.5):
        reset_s = round(start_s + random.uniform(2.5, 3.5), 2)
        events.append(Event(reset_s, Kind.RESET, LEVEL, device=name))

    return events


def _source(random: Random) -> Keys:
    tags = {name: modbus.source(name, VARIABLES) for name in (LEVEL, "running")}
    tags[LEVEL] |= {"access": "rw", "safe": 0}
    tags[LEVEL] |= optional(random, 0.4, takeover=["safe", "safe", "reassert"])

    keys = {"driver": "modbus-tcp", "tags": tags}
    return keys | optional(random, 0.5, on_lease_loss=["safe"])


def _python(class_name: str) -> Keys:
    return {"driver": "python", "class": class_name, "tags": {}}

"""Draws the site's tables. The runner replaces each address by one that it listens on."""

from random import Random

from plan import (
    FULL_ROUTE,
    GUARDS,
    MOVER,
    NO_VALUE,
    OUTPUTS,
    SEGMENTS,
    TEAM_ROUTE,
    VARIABLES,
    Keys,
    in_unit,
)
from rig.servers import modbus

from .alarms import output_alarms, sensor_alarms
from .choices import PRIORITIES, chance, optional

# A shared segment is never idle, so it does not return. Some devices therefore have their own.
OWN_SEGMENT_EVERY = 4
WEBHOOK: Keys = {"webhook": "http://127.0.0.1:1/"}
# Outputs span 0 to 100. A ramp then lasts long enough to meet other events, and can end in a run.
RATES_PER_S = (2, 4, 8)


def draw_site(random: Random, home: str) -> Keys:
    """Returns a site without devices. All segments have one home, so its failure affects all."""
    settings = {"name": "Scenarios", "failback": random.choice(["2s", "2s", "off"])}
    settings |= optional(random, 0.2, resume_within=["1s", "1h"], resume_unattended=[True])

    team = WEBHOOK | optional(random, 0.5, min_priority=PRIORITIES, segments=[[SEGMENTS[0]]])
    team |= optional(random, 0.3, resolved=[True], together=[True])

    return {
        "site": settings,
        "segments": {name: {"home": home} for name in SEGMENTS},
        "classes": {"drawn": {"latching": chance(random, 0.5)}},
        "notify": {
            FULL_ROUTE: WEBHOOK | {"min_priority": "low", "resolved": True},
            TEAM_ROUTE: team,
        },
        "conditions": {},
        "interlocks": {},
        "devices": {},
    }


def add_scenario(random: Random, site: Keys, name: str, is_sparse: bool) -> None:
    segment = random.choice(SEGMENTS)
    number = len(site["devices"]) + 1
    if number % OWN_SEGMENT_EVERY == 0:
        home = site["segments"][segment]["home"]
        segment = f"room-{number}"
        site["segments"][segment] = {"home": home}

    path = f"{segment}/{name}"
    device = {
        "segment": segment,
        "driver": "modbus-tcp",
        "address": f"127.0.0.1:{number}",
        "poll": random.choice(["500ms", "1s", "1s", "1s"]),
        # A busy host must not look like a silent device. But a blind alarm waits for three
        # timeouts, and only the shorter one lets that fit between two takeovers.
        "timeout": random.choice(["2s", "5s"]),
        "tags": _tags(random, path),
    }
    device |= optional(random, 0.4, on_lease_loss=["safe", "safe", "hold", "stop_polling"])
    device |= optional(
        random,
        0.1,
        fence=["single_connection"],
        exclusive=[True],
        setpoint_alarm=[False],
        comm_priority=PRIORITIES,
        effect=["400ms"],
    )
    site["devices"][name] = device

    interlock_count = 1 if is_sparse else random.choice([0, 1, 1, 2, 2])
    for guard in GUARDS[:interlock_count]:
        interlock = _interlock(random, device["tags"], path, guard, is_sparse)
        if chance(random, 0.2):
            site["conditions"][f"{name}-{guard}"] = {"expr": interlock["require"]}
            interlock["require"] = f"condition {name}-{guard}"
        site["interlocks"][f"{name}-{guard}"] = interlock


def _tags(random: Random, path: str) -> Keys:
    # No check reads the history, which would only cost processor time.
    tags = {name: modbus.source(name, VARIABLES) | {"record": False} for name in VARIABLES}
    tags["halt"] = modbus.source("halt") | {"type": "bool", "access": "w", "action": True}

    for name in (*GUARDS, "sensor"):
        tags[name] |= optional(
            random,
            0.3,
            invalid=[[NO_VALUE]],
            valid=[{"min": 0, "max": 200}],
            deadband=[5],
            max_age=["1m"],
        )
    tags["sensor"]["alarms"] = sensor_alarms(random, path)

    for name in OUTPUTS:
        tags[name] |= _output(random, name)
    tags["position"] |= {key: tags[MOVER][key] for key in ("unit", "scale", "offset")}
    return tags


def _output(random: Random, name: str) -> Keys:
    scale = random.choice([1, 1, 0.5, 4])
    tag: Keys = {"access": "rw", "unit": "mA", "scale": scale, "offset": random.choice([0, 0, -8])}
    tag |= optional(random, 0.6, ramp=[rate * scale for rate in RATES_PER_S])
    tag |= optional(random, 0.3, dangerous=[True])
    tag |= optional(random, 0.2, poll=["300ms"])
    tag |= optional(random, 0.05, setpoint_alarm=[False], select=[True])

    lowest = random.choice([0] * 7 + [10])
    if chance(random, 0.7):
        tag["limits"] = {"min": in_unit(tag, lowest), "max": in_unit(tag, random.choice([80, 100]))}

    policies = ["adopt", "reassert", "hold"]
    # `second` always has a safe value, so that every stage of interlock has a tag to protect.
    if name == "second" or chance(random, 0.85):
        tag["safe"] = in_unit(tag, random.choice([lowest, lowest, 20]))
        policies += ["safe"] * 3
    tag |= optional(random, 0.8, takeover=policies)

    readbacks = [name]
    if name == MOVER:
        readbacks += ["position"] * 2
        tag |= optional(random, 0.5, stop=["halt"], done=["done", {"tag": "done", "equals": 1}])
    if chance(random, 0.6):
        tolerance = random.choice([0.125, 1]) * scale
        tag["verify"] = {"readback": random.choice(readbacks), "tolerance": tolerance}
        tag["verify"] |= optional(random, 0.6, timeout=["4s", "5m"], relative=[0.01])

    if alarms := output_alarms(random, scale):
        tag["alarms"] = alarms
    return tag


def _interlock(random: Random, tags: Keys, path: str, guard: str, is_sparse: bool) -> Keys:
    stage = random.choice(["permit", "interlock", "protect"])
    candidates = list(OUTPUTS)
    if stage != "permit":
        candidates = [name for name in OUTPUTS if "safe" in tags[name] or "stop" in tags[name]]

    # An interlock on one output leaves the others free, so the work on them meets its trip.
    count = 1 if is_sparse else random.randint(1, len(candidates))
    protected = random.sample(candidates, count)

    return {
        "stage": stage,
        "require": f"{path}/{guard} < 0.5",
        "tags": [f"{path}/{name}" for name in protected],
        "max_age": random.choice(["5s", "5m", "5m"]),
    } | optional(random, 0.5, priority=PRIORITIES)

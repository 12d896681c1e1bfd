"""Draws the configuration of a scenario with equipment.

It has the equipment's device, a sensor, one interlock, and a witness that shows when their segment
is polled. The runner replaces the addresses, and adds the profiles and the code.
"""

from dataclasses import dataclass
from random import Random

from plan import (
    AMBIENT,
    FURNACE,
    MAGNET,
    SAFE_ACTION,
    SENSOR,
    STAND,
    START_ACTION,
    SUPPLY,
    VALVE,
    VARIABLES,
    Keys,
    device_name,
)
from rig.servers import modbus

from .choices import PRIORITIES, chance, optional
from .keys import Features
from .protocols import PROFILE, connection, source

# The highest setpoint of each kind, in T, A and degC. Rates and tolerances are fractions of it.
SPANS = {MAGNET: 8, SUPPLY: 80, FURNACE: 800, STAND: 1}
TOLERANCE = 0.005
RAMP_RATES = (0.02, 0.04, 0.08)
SAFE_RATES = (0.015, 0.03, 0.1)

KINDS = (MAGNET, MAGNET, MAGNET, SUPPLY, SUPPLY, FURNACE, STAND, STAND)
COMMON_PROTOCOLS = ("modbus-tcp", "line", "python", "mqtt", "epics")
PROTOCOLS = {
    MAGNET: (*COMMON_PROTOCOLS, "secop", PROFILE, PROFILE, PROFILE),
    SUPPLY: (*COMMON_PROTOCOLS, "secop", PROFILE),
    FURNACE: (*COMMON_PROTOCOLS, PROFILE, PROFILE),
    STAND: COMMON_PROTOCOLS,
}
SENSOR_PROTOCOLS = ("modbus-tcp", "modbus-tcp", "line", "epics", "secop", "mqtt", "mqtt", "mqtt")
# The profile of each kind, and its tag that the scenario sets.
PROFILES = {
    MAGNET: ("oxford-mercury-ips", "target_field"),
    SUPPLY: ("scpi-supply", "current_limit"),
    FURNACE: ("eurotherm-3200", "setpoint"),
}
ACTION: Keys = {"type": "bool", "access": "w", "action": True}


@dataclass(frozen=True)
class Layout:
    """What the events of a scenario need to know about its configuration."""

    name: str
    kind: str
    protocol: str
    # The tag of the setpoint.
    output: str
    # The time between the messages of an MQTT sensor, or 0 if it sends only changes.
    sensor_interval_s: float


def add_equipment(random: Random, site: Keys, name: str, home: str, features: Features) -> Layout:
    """The random choices do not depend on `features`, so two programs get the same scenario."""
    kind = random.choice(KINDS)
    protocol = random.choice(PROTOCOLS[kind])
    output = VALVE if kind == STAND else "target"

    # A segment of its own is idle often enough to return.
    segment = f"cell-{name.removeprefix('e')}"
    site["segments"][segment] = {"home": home}
    common = {"segment": segment, "poll": random.choice(["500ms", "500ms", "1s"]), "timeout": "5s"}

    if protocol == PROFILE:
        profile, output = PROFILES[kind]
        device = common | {"profile": profile, "address": f"{name}-{kind}.invalid:1"}
        device["tags"] = {output: _profile_keys(random, kind)}
    else:
        device = common | connection(protocol, device_name(name, kind))
        device["tags"] = _stand(protocol) if kind == STAND else _tags(random, kind, protocol)
    if protocol == "python":
        device["class"] = "Stand" if kind == STAND else "Source"

    tag = device["tags"][output]
    tag |= _demands(random, kind)
    if not features.has_position:
        tag.pop("position", None)

    # A lease that ends leaves no time for a ramp, so `site check` refuses a rate.
    if chance(random, 0.25) and tag.get("safe_ramp", "immediate") == "immediate":
        device["on_lease_loss"] = "safe"

    sensor, interval_s = _sensor(random, name)
    running = modbus.source("running", VARIABLES) | {"record": False}
    site["devices"] |= {
        name: common | connection("modbus-tcp", name) | {"tags": {"running": running}},
        device_name(name, kind): device,
        device_name(name, SENSOR): common | sensor,
    }

    protected = [output, START_ACTION, SAFE_ACTION] if kind == STAND else [output]
    interlock = _interlock(random, f"{segment}/{name}", kind, protected)
    if not features.has_delay:
        interlock.pop("delay", None)
    site["interlocks"][device_name(name, SENSOR)] = interlock

    return Layout(name, kind, protocol, output, interval_s)


def _tags(random: Random, kind: str, protocol: str) -> Keys:
    target = source(protocol, "target") | {"access": "rw"}
    tags = {"target": target, "actual": source(protocol, "position")}
    verify = {"readback": "actual", "tolerance": TOLERANCE * SPANS[kind]}

    if kind == MAGNET:
        tags["halt"] = source(protocol, "halt") | ACTION
        tags["idle"] = source(protocol, "done")
        target["verify"] = verify | {"timeout": "10m"}
        target |= optional(random, 0.8, stop=["halt"], done=["idle"], position=["actual"])
    elif kind == SUPPLY:
        target["verify"] = verify | optional(random, 0.5, timeout=["4s", "10s", "1m"])
        target |= optional(random, 0.5, position=["actual"])
    elif chance(random, 0.7):
        target["verify"] = verify | {"timeout": "10m"}
        target |= optional(random, 0.5, position=["target"])

    return tags


def _profile_keys(random: Random, kind: str) -> Keys:
    """Returns what a lab adds to a profile. The profile itself must declare the position."""
    if kind == SUPPLY:
        verify = {"readback": "current", "tolerance": TOLERANCE * SPANS[kind]}
        return {"verify": verify} | optional(random, 0.5, position=["current"])

    # With the profile's interval of a minute, a ramp would take only one step.
    return {"ramp_interval": "1s"} if kind == FURNACE else {}


def _stand(protocol: str) -> Keys:
    return {
        VALVE: source(protocol, "target") | {"access": "rw"},
        "speed": source(protocol, "position"),
        START_ACTION: source(protocol, "pulse") | ACTION,
        SAFE_ACTION: source(protocol, "halt") | ACTION | {"action": {"safe": True}},
    }


def _demands(random: Random, kind: str) -> Keys:
    """Returns the keys that say how an output may move."""
    span = SPANS[kind]
    safe = AMBIENT if kind == FURNACE else 0
    keys: Keys = {"safe": safe, "limits": {"min": -span if kind == MAGNET else safe, "max": span}}
    keys |= optional(random, 0.4, takeover=["adopt", "reassert", "safe"])
    if kind == STAND:
        return keys

    keys |= optional(random, 0.8 if kind == SUPPLY else 0.6, ramp=[span * r for r in RAMP_RATES])
    keys |= optional(random, 0.8, safe_ramp=["immediate", *(span * r for r in SAFE_RATES * 2)])
    return keys


def _sensor(random: Random, name: str) -> tuple[Keys, float]:
    protocol = random.choice(SENSOR_PROTOCOLS)
    tag = source(protocol, "sensor")
    keys = connection(protocol, device_name(name, SENSOR)) | {"tags": {"reading": tag}}
    if protocol != "mqtt":
        return keys, 0

    for table, key in ((keys, "online"), (keys, "request"), (tag, "time")):
        if chance(random, 0.5):
            del table[key]

    if chance(random, 0.5):
        return keys, 0
    return keys | optional(random, 0.6, max_age=["5s"]), 1


def _interlock(random: Random, path: str, kind: str, protected: list[str]) -> Keys:
    return {
        "stage": random.choice(["permit", *["interlock"] * 4, *["protect"] * 3]),
        "require": f"{device_name(path, SENSOR)}/reading < 0.5",
        "tags": [f"{device_name(path, kind)}/{name}" for name in protected],
        "max_age": random.choice(["5s", "5m"]),
    } | optional(random, 0.3, priority=PRIORITIES, delay=["2s", "6s"])

"""Draws the alarms of a tag."""

from random import Random

from plan import BOUNDS, GUARDS, Keys

from .choices import PRIORITIES, chance, optional


def sensor_alarms(random: Random, path: str) -> list[Keys]:
    conditions: dict[str, Keys] = {
        "hi": {"limit": 70} | optional(random, 0.5, deadband=[1, 5]),
        "hihi": {"limit": 80},
        "lo": {"limit": 30} | optional(random, 0.5, deadband=[1, 5]),
        "lolo": {"limit": 20},
        "levels": {"lolo": 20, "lo": 30, "hi": 70, "hihi": 80},
        "deviation": {"from": f"{path}/running", "limit": 75},
        "rate": {"per_s": 10, "over": "2s"},
        "equals": {"value": 90},
        "changed": {},
        "stale": {"after": "4s"},
        "expression": {"expr": f"{path}/sensor >= 70"},
    }

    alarms = []
    kinds = random.sample(list(conditions), random.randint(1, 2))
    # Only this type can become more severe.
    if "levels" not in kinds and chance(random, 0.4):
        kinds.append("levels")

    for kind in kinds:
        alarm = _alarm(random, kind) | conditions[kind]
        alarm |= optional(random, 0.4, off_delay=["2s"], suppress_when=[f"{path}/mute == 1"])
        if kind != "changed":
            alarm |= optional(random, 0.5, on_delay=["1s", "3s"])
        alarms.append(alarm)

    return alarms


def output_alarms(random: Random, scale: float) -> list[Keys]:
    # The limits exceed the largest step of the fastest ramp.
    if chance(random, 0.2):
        return [_alarm(random, "deviation") | {"limit": 20 * scale, "on_delay": "1s"}]
    if chance(random, 0.1):
        return [_alarm(random, "discrepancy") | {"tolerance": 20 * scale, "settle": "3s"}]
    return []


def add_bounds(random: Random, tags: Keys) -> None:
    for key, substitute in (("over_range", 90), ("under_range", 10)):
        for name in (*GUARDS, "sensor"):
            tags[name] |= optional(random, 0.5, **{key: [{"codes": [BOUNDS[key]]}]})

        if key in tags["sensor"]:
            tags["sensor"][key] |= optional(random, 0.3, value=[substitute])


def _alarm(random: Random, kind: str) -> Keys:
    alarm = {"name": kind, "type": kind, "priority": random.choice(PRIORITIES)}
    if chance(random, 0.2):
        alarm["class"] = "drawn"
    return alarm

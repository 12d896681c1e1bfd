"""Draws the alarms of a tag."""

from random import Random

from plan import Keys

from .choices import PRIORITIES, chance, optional

# The sensor rests at 50. Noise crosses a limit at 30 and at 70.
SENSOR_VALUES = (10, 10, 30, 50, 70, 90, 90)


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
    for kind in random.sample(list(conditions), random.randint(1, 2)):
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


def _alarm(random: Random, kind: str) -> Keys:
    alarm = {"name": kind, "type": kind, "priority": random.choice(PRIORITIES)}
    if chance(random, 0.2):
        alarm["class"] = "drawn"
    return alarm

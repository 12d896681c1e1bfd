"""Works out from the sensor's readings when an alarm had its condition, and when it was blind."""

import math
from collections.abc import Callable, Iterator
from itertools import groupby, pairwise

from plan import BOUNDS, NO_VALUE, Keys, Kind

from .evidence import Evidence, Span

RANKS = {"diagnostic": 0, "low": 1, "medium": 2, "high": 3, "critical": 4}
LIMIT_TYPES = ("hi", "hihi", "lo", "lolo", "levels")
# The types whose condition follows from one reading of the sensor.
JUDGED_TYPES = (*LIMIT_TYPES, "equals", "deviation", "expression")


def alarm_name(evidence: Evidence, tag: str, alarm: Keys) -> str:
    return f"{evidence.device['segment']}/{evidence.name}/{tag}/{alarm['name']}"


def sensor_alarms(evidence: Evidence) -> Iterator[tuple[str, Keys]]:
    for alarm in evidence.device["tags"]["sensor"].get("alarms", []):
        if alarm["type"] in JUDGED_TYPES:
            yield alarm_name(evidence, "sensor", alarm), alarm


def spans_where(evidence: Evidence, test: Callable[[float], bool]) -> list[Span]:
    """Returns each series of readings that pass the test."""
    tag = evidence.device["tags"]["sensor"]
    series = groupby(evidence.reads("sensor"), lambda reading: test(_meaning(tag, reading.value)))

    spans = []
    for passes, group in series:
        readings = list(group)
        if passes:
            spans.append(Span(readings[0].time, readings[-1].time))
    return spans


def met_spans(evidence: Evidence, alarm: Keys) -> list[Span]:
    return spans_where(evidence, lambda value: _is_met(alarm, value))


def bound_spans(evidence: Evidence, alarm: Keys) -> list[Span]:
    return spans_where(evidence, lambda value: math.isinf(value) and _is_met(alarm, value))


def blind_spans(evidence: Evidence, alarm: Keys) -> list[Span]:
    return spans_where(evidence, lambda value: not (math.isfinite(value) or _is_met(alarm, value)))


def severe_spans(evidence: Evidence, alarm: Keys) -> list[Span]:
    if alarm["type"] != "levels":
        return []
    return met_spans(evidence, alarm | {"lo": alarm["lolo"], "hi": alarm["hihi"]})


def shelvings(evidence: Evidence, alarm: Keys) -> list[Span]:
    acts = evidence.acts([Kind.SHELVE], alarm["name"])
    return [Span(act.time, act.answered + act.event.lasts_s) for act in acts]


def silences(evidence: Evidence, alarm: Keys) -> list[Span]:
    """Returns the times in which the alarm may have been silenced, or may have had no owner."""
    return evidence.interruptions + evidence.stalls + overrides(evidence, alarm)


def overrides(evidence: Evidence, alarm: Keys) -> list[Span]:
    """Returns the times in which the alarm may have been shelved or suppressed."""
    spans = shelvings(evidence, alarm)
    if "suppress_when" in alarm:
        mutes = pairwise(evidence.reads("mute"))
        spans += [Span(mute.time, following.time) for mute, following in mutes if mute.value]
    return spans


def _meaning(tag: Keys, stored: float) -> float:
    """A bound is an infinity, and a reading without a value is NaN."""
    if stored == NO_VALUE and "invalid" in tag:
        return math.nan

    for key, code in BOUNDS.items():
        if stored == code and key in tag:
            return tag[key].get("value", math.copysign(math.inf, code))
    return stored


def _is_met(alarm: Keys, value: float) -> bool:
    if math.isinf(value) and alarm["type"] not in LIMIT_TYPES:
        return False

    match alarm["type"]:
        case "hi" | "hihi":
            return value >= alarm["limit"]
        case "lo" | "lolo":
            return value <= alarm["limit"]
        case "levels":
            return value <= alarm["lo"] or value >= alarm["hi"]
        case "equals":
            return value == alarm["value"]
        case "deviation":
            # It compares with `running`, which is always 1.
            return abs(value - 1) > alarm["limit"]
        case _:
            return value >= float(alarm["expr"].partition(">=")[2])

"""Works out from the sensor's true state when the manual lets Labkeeper switch an output off.

A check requires something only in a certain trip, and allows something in every possible one.
"""

import math
from collections.abc import Callable, Iterator
from itertools import pairwise

from plan import SENSOR, TAKEOVERS, Kind
from record import Condition, Logged

from ..evidence import PATIENCE_S, REACTION_S, Span, free_spans, free_until
from ..settings import seconds
from ..trips import possible_defeats
from .truth import Truth

# The end of a condition shows at the next poll, and the slowest poll takes this long.
NOTICE_S = 1


def possible_trips(truth: Truth) -> list[Span]:
    """Returns the times in which the interlock may have forced its outputs."""
    return [
        Span(start, truth.after(_release(truth, end), REACTION_S + 1))
        for start, end in _lasting_violations(truth)
    ]


def possible_onsets(truth: Truth) -> list[Span]:
    """Returns the times at which a trip may have begun."""
    if not truth.interlock.forces:
        return []

    onsets = _input_gaps(truth) + _spans(truth, lambda each: not each.is_alive)
    onsets += [Span(start, start) for start, _ in _spans(truth, lambda each: not each.is_met)]
    onsets += possible_defeats(truth, truth.interlock)
    return [Span(start, truth.after(end, _delay_s(truth) + REACTION_S)) for start, end in onsets]


def certain_trips(truth: Truth) -> Iterator[Span]:
    """Yields the times in which the interlock must be forcing its outputs."""
    if not truth.interlock.forces:
        return

    violations = _spans(truth, lambda each: each.is_alive and not each.is_met)
    if not truth.warns([rf"{truth.name}-{SENSOR}"]):
        # Without a warning, the death of the sensor must not go unnoticed.
        ages_s = _max_age_s(truth) + seconds(truth.equipment.sensor.get("max_age", "0s"))
        deaths = _spans(truth, lambda each: not each.is_alive)
        violations += [Span(truth.after(start, ages_s), end) for start, end in deaths]

    defeats = possible_defeats(truth, truth.interlock)
    for violation in violations:
        if violation.start >= violation.end:
            continue

        for start, end in free_spans(defeats + truth.interruptions, violation):
            settled = truth.after(start, _delay_s(truth) + REACTION_S)
            if settled < min(end, violation.end):
                released = _earliest_release(truth, violation.end)
                yield Span(settled, min(released, free_until(defeats, settled)))
                break


def ownership_changes(truth: Truth) -> list[Span]:
    """Returns the times in which a lease may have ended, or a new owner may have begun."""
    spans = [span for span in truth.interruptions if span.start < truth.end]

    # A late renewal ends a lease without a takeover. Only its alarm shows that.
    for page in truth.pages("system/lease-loss/"):
        spans.append(Span(truth.before(page.time, PATIENCE_S), page.time))
    return spans


def _lasting_violations(truth: Truth) -> Iterator[Span]:
    """Yields the times without a true condition that may have outlasted the interlock's delay."""
    if not truth.interlock.forces:
        return

    spans = _spans(truth, lambda each: not (each.is_met and each.is_alive)) + _input_gaps(truth)
    merged: list[Span] = []
    for start, end in sorted(spans):
        noticed = truth.after(end, NOTICE_S)
        if merged and start <= merged[-1].end:
            merged[-1] = Span(merged[-1].start, max(noticed, merged[-1].end))
        else:
            merged.append(Span(start, noticed))

    delay_s = _delay_s(truth)
    counted_s, previous_end = 0.0, 0.0
    for start, end in merged:
        # Failures add up, unless a whole delay lies between them.
        if start > truth.after(previous_end, delay_s + NOTICE_S):
            counted_s = 0.0

        due = start + max(delay_s - counted_s, 0)
        if not truth.is_controlled(start, min(due, end)):
            yield Span(start, end)
        elif due <= end:
            yield Span(due, end)

        # The manual lets each failure count for a second more.
        counted_s, previous_end = counted_s + end - start + 1, end


def _input_gaps(truth: Truth) -> list[Span]:
    """Returns the times in which the owner may have lacked a reading of a living sensor."""
    # The node gets a reading later than the sensor sends it, so half the age is suspect.
    age_s = min(_max_age_s(truth), seconds(truth.equipment.sensor.get("max_age", "1h")))
    polls = pairwise([truth.record.configured, *truth.sensor_polls])
    gaps = [Span(poll, later) for poll, later in polls if later - poll > age_s / 2]

    if truth.equipment.sensor["driver"] == "mqtt":
        for start, end in _forced_starts(truth):
            messages = [time for time in truth.equipment.messages if time > end]
            gaps.append(Span(start, min(messages, default=math.inf)))
    return gaps


def _forced_starts(truth: Truth) -> Iterator[Span]:
    """Yields the starts of owners, except at an automatic return, which must cause no trip."""
    returns = [
        Span(truth.before(away.time, PATIENCE_S), home.time + PATIENCE_S)
        for away, home in pairwise(truth.record.placements)
        if home.is_home and not away.is_home
    ]

    for connection in truth.entries("", [Logged.CONNECTION]):
        if free_until(returns, connection.time) > connection.time:
            yield Span(connection.time - REACTION_S, truth.after(connection.time, NOTICE_S))
    for act in truth.acts(TAKEOVERS):
        yield Span(act.time, truth.after(act.answered, REACTION_S))


def _spans(truth: Truth, test: Callable[[Condition], bool]) -> list[Span]:
    conditions = truth.equipment.conditions
    ends = [each.time for each in conditions[1:]] + [math.inf]
    return [Span(each.time, end) for each, end in zip(conditions, ends, strict=True) if test(each)]


def _release(truth: Truth, healthy: float) -> float:
    """Returns the time by which a trip has ended for certain."""
    if not truth.interlock.latches:
        return healthy

    resets = truth.accepted(Kind.UNLATCH)
    return min((act.answered for act in resets if act.time > healthy), default=math.inf)


def _earliest_release(truth: Truth, healthy: float) -> float:
    if not truth.interlock.latches:
        return healthy
    return free_until(truth.requests(SENSOR, [Kind.UNLATCH]), healthy)


def _delay_s(truth: Truth) -> float:
    return seconds(truth.interlock.keys.get("delay", "0s"))


def _max_age_s(truth: Truth) -> float:
    return seconds(truth.interlock.keys["max_age"])

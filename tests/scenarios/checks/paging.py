"""A route with the default settings is told of the sensor's condition in time."""

from collections.abc import Iterator

from plan import NO_VALUE, Keys, Kind

from .evidence import REACTION_S, Evidence, Span, Verdict, free_spans, free_until
from .sensor import (
    RANKS,
    blind_spans,
    bound_spans,
    met_spans,
    sensor_alarms,
    severe_spans,
    silences,
    spans_where,
)
from .settings import seconds

LATENCY_S_MAX = 2
# A blind alarm is reported after three polls, five seconds, a check, and these timeouts.
BLIND_S = 10
BLIND_TIMEOUT_COUNT = 3
# A new owner waits this much longer for a reading.
NEW_OWNER_S = 7
EDITED_TIMEOUT_S_MAX = 6


def alarm_is_in_time(evidence: Evidence) -> Iterator[Verdict]:
    """An earlier page is enough, because a repeat may be merged with it."""
    for name, alarm in _urgent_alarms(evidence):
        for condition in met_spans(evidence, alarm):
            yield from _is_in_time(evidence, name, alarm, condition, since=0)


def bound_raises_its_side(evidence: Evidence) -> Iterator[Verdict]:
    """`alarm_has_cause` judges the other side, and the checks of trips judge a requirement."""
    for name, alarm in _urgent_alarms(evidence):
        for condition in bound_spans(evidence, alarm):
            yield from _is_in_time(evidence, name, alarm, condition, since=0)


def recurrence_is_in_time(evidence: Evidence) -> Iterator[Verdict]:
    """A condition that returns after an acknowledgement needs a new page."""
    for name, alarm in _urgent_alarms(evidence):
        for act in evidence.acknowledgements(name):
            ended = free_until(_absences(evidence, alarm), act.answered)
            for condition in met_spans(evidence, alarm):
                if condition.start > ended:
                    yield from _is_in_time(evidence, name, alarm, condition, since=act.time)


def worse_state_is_in_time(evidence: Evidence) -> Iterator[Verdict]:
    """No page from before the first reading beyond an outer limit can have reported that."""
    for name, alarm in _urgent_alarms(evidence):
        conditions = severe_spans(evidence, alarm)
        for condition in conditions:
            yield from _is_in_time(evidence, name, alarm, condition, since=conditions[0].start)


def blind_alarm_is_urgent(evidence: Evidence) -> Iterator[Verdict]:
    pages = evidence.pages("system/not-evaluated/")

    for name, alarm in _urgent_alarms(evidence):
        urgent = [page for page in pages if RANKS[page.priority] >= RANKS[alarm["priority"]]]
        for blindness in blind_spans(evidence, alarm):
            for start, end in free_spans(silences(evidence, alarm), blindness):
                deadline = evidence.after(start, _blind_delay_s(evidence, start) + LATENCY_S_MAX)
                if deadline <= end:
                    holds = any(page.time <= deadline for page in urgent)
                    yield Verdict(start, holds, f"the pager learns that {name} is blind")


def _urgent_alarms(evidence: Evidence) -> Iterator[tuple[str, Keys]]:
    for name, alarm in sensor_alarms(evidence):
        if RANKS[alarm["priority"]] >= RANKS["medium"]:
            yield name, alarm


def _is_in_time(
    evidence: Evidence, name: str, alarm: Keys, condition: Span, since: float
) -> Iterator[Verdict]:
    excuses = silences(evidence, alarm)
    # An expression cannot use a value beyond the valid range.
    if alarm["type"] == "expression" and "valid" in evidence.device["tags"]["sensor"]:
        excuses += spans_where(evidence, lambda value: value == NO_VALUE)

    times = [page.time for page in evidence.pages(name) if page.alarm == name]
    for start, end in free_spans(excuses, condition):
        deadline = evidence.after(start, seconds(alarm.get("on_delay", "0s")) + LATENCY_S_MAX)
        if deadline <= end:
            holds = any(since <= time <= deadline for time in times)
            yield Verdict(start, holds, f"{name} reaches the pager by {deadline:.1f} s")
            return


def _absences(evidence: Evidence, alarm: Keys) -> Iterator[Span]:
    """Yields the times in which the condition had ended for certain."""
    # These values are clear of every limit and its deadband.
    for rest in spans_where(evidence, lambda value: 40 < value < 60):
        for start, end in free_spans(silences(evidence, alarm), rest):
            ended = evidence.after(start, seconds(alarm.get("off_delay", "0s")) + REACTION_S)
            if ended <= end:
                yield Span(ended, end)


def _blind_delay_s(evidence: Evidence, start: float) -> float:
    timeout_s = seconds(evidence.device["timeout"])
    if any(act.time < start for act in evidence.acts([Kind.CHANGE_TIMEOUT])):
        timeout_s = EDITED_TIMEOUT_S_MAX

    delay_s = BLIND_S + BLIND_TIMEOUT_COUNT * timeout_s
    if not evidence.is_controlled(start - NEW_OWNER_S, start):
        return delay_s + NEW_OWNER_S

    owned_s = start - evidence.record.log[0].time
    return delay_s + max(0, NEW_OWNER_S - owned_s)

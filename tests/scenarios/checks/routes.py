"""Compares the route with the default settings to routes that differ from it in one respect."""

from collections.abc import Iterator
from http import HTTPStatus

from plan import (
    BROKEN_ROUTE,
    PAGER_ROUTE,
    REMOTE_ROUTE,
    REPEATING_ROUTE,
    ROUTE_FAULTS,
    SEGMENT_ROUTE,
    SHIFT_ROUTES,
    Keys,
    Kind,
)
from record import Page, SiteRecord

from .evidence import PATIENCE_S, Evidence, Span, Verdict, free_until
from .sensor import met_spans, overrides, sensor_alarms, silences
from .settings import seconds

BROKEN_ALARM = f"system/notify-failed/{BROKEN_ROUTE}"
# Covers a failed attempt and its first retry.
DELIVERY_S = 10
# The time until a refusal raises the alarm, with room for a takeover.
REFUSAL_S = {HTTPStatus.NOT_FOUND: 30, HTTPStatus.SERVICE_UNAVAILABLE: 180}


def segment_gets_its_alarms(evidence: Evidence) -> Iterator[Verdict]:
    """It gets every kind of alarm about its own devices, and none about the others."""
    route = evidence.site["notify"].get(SEGMENT_ROUTE)
    if not route:
        return

    is_own = evidence.device["segment"] in route["segments"]
    received = {page.alarm for page in evidence.pages("", SEGMENT_ROUTE)}
    for page in evidence.pages(""):
        if evidence.name in page.alarm and evidence.after(page.time, PATIENCE_S) < evidence.end:
            text = f"{page.alarm} goes to the route of its segment, and to no other segment's"
            yield Verdict(page.time, (page.alarm in received) == is_own, text)


def another_node_sends(evidence: Evidence) -> Iterator[Verdict]:
    whole = evidence.record.whole
    for cut in whole.acts_of(Kind.CUT_UPLINK):
        for page in _undisturbed_pages(whole):
            if page.time > cut.answered:
                holds = _has_copy(whole, page, REMOTE_ROUTE)
                yield Verdict(page.time, holds, f"another node sends {page.alarm}")


def broken_route_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    whole = evidence.record.whole
    pages = whole.pages_of(PAGER_ROUTE)

    for act in whole.acts_of(Kind.BREAK_ROUTE):
        refused = [page.time for page in pages if page.time > act.answered + PATIENCE_S]
        if refused and refused[0] + REFUSAL_S[HTTPStatus(int(act.event.value))] < whole.end:
            holds = any(page.alarm == BROKEN_ALARM for page in pages)
            yield Verdict(act.time, holds, f"the pager gets {BROKEN_ALARM}")


def weekday_selects_route(evidence: Evidence) -> Iterator[Verdict]:
    whole = evidence.record.whole
    if len(whole.weekdays) != 1:
        return

    (today,) = whole.weekdays
    for route in evidence.site["notify"].keys() & SHIFT_ROUTES:
        hours = evidence.site["notify"][route]["hours"]
        for page in _undisturbed_pages(whole):
            holds = _has_copy(whole, page, route) == (today in hours)
            yield Verdict(page.time, holds, f"on {today}, {hours} decides about {page.alarm}")


def alarm_is_repeated(evidence: Evidence) -> Iterator[Verdict]:
    for name, alarm in sensor_alarms(evidence):
        pages = _repeating_pages(evidence, name)
        excuses = silences(evidence, alarm) + evidence.requests("", [Kind.ACKNOWLEDGE])

        for page in pages:
            repeat_s = seconds(evidence.site["notify"][REPEATING_ROUTE]["repeat"])
            deadline = evidence.after(page.time, repeat_s + PATIENCE_S)
            # An acknowledgement can overtake the page.
            if deadline < free_until(excuses, evidence.before(page.time, PATIENCE_S)):
                holds = any(page.time < later.time <= deadline for later in pages)
                yield Verdict(page.time, holds, f"{name} is repeated by {deadline:.1f} s")


def repeats_end(evidence: Evidence) -> Iterator[Verdict]:
    """After an acknowledgement, only a new occurrence starts the repeats again."""
    for name, alarm in sensor_alarms(evidence):
        pages = _repeating_pages(evidence, name)
        for act in evidence.acknowledgements(name):
            settled = evidence.after(act.answered, PATIENCE_S)
            if not pages or not evidence.is_controlled(act.time, settled):
                continue

            later = [page for page in pages if page.time > act.time]
            announcements = [page.time for page in later if page.transition != "REPEATED"]
            end = min(announcements, default=evidence.end)
            end = min(end, free_until(_silent_latches(evidence, alarm), act.time))
            holds = not any(settled < page.time < end for page in later)
            yield Verdict(act.time, holds, f"the repeats of {name} end")


def _silent_latches(evidence: Evidence, alarm: Keys) -> Iterator[Span]:
    """Yields the times in which an occurrence may have latched without an announcement."""
    if "class" not in alarm or not evidence.site["classes"][alarm["class"]]["latching"]:
        return

    for met in met_spans(evidence, alarm):
        for override in overrides(evidence, alarm):
            start, end = max(met.start, override.start), min(met.end, override.end)
            if start <= end:
                yield Span(start, end)


def _repeating_pages(evidence: Evidence, name: str) -> list[Page]:
    return [page for page in evidence.pages(name, REPEATING_ROUTE) if page.alarm == name]


def _undisturbed_pages(whole: SiteRecord) -> Iterator[Page]:
    """Yields the pager's pages after which the other routes had time to get theirs."""
    excuses = [Span(whole.end, whole.end)]
    for act in whole.acts:
        if act.event.kind not in ROUTE_FAULTS:
            excuses.append(Span(act.time, act.answered + PATIENCE_S))

    for page in whole.pages_of(PAGER_ROUTE):
        if page.time + DELIVERY_S < free_until(excuses, page.time):
            yield page


def _has_copy(whole: SiteRecord, page: Page, route: str) -> bool:
    copies = [other for other in whole.pages_of(route) if other.alarm == page.alarm]
    return any(copy.time <= page.time + DELIVERY_S for copy in copies)

"""A correct plant is quiet, and a lasting condition reaches the routes that want it."""

import math
from collections.abc import Iterator

from plan import FULL_ROUTE, NO_VALUE, TEAM_ROUTE, Keys, Kind

from .evidence import PATIENCE_S, REACTION_S, Evidence, Span, Verdict, free_until
from .sensor import RANKS, alarm_name, met_spans, sensor_alarms, shelvings
from .settings import seconds
from .trips import certain_trips, possible_blocks, possible_forcings, possible_trips


def ramp_is_quiet(evidence: Evidence) -> Iterator[Verdict]:
    """An undisturbed ramp raises no `deviation` from its own setpoint."""
    for output in evidence.ramped:
        excuses = evidence.interruptions + evidence.stalls + evidence.faults(output.name)
        excuses += evidence.requests(output.name, [Kind.STOP, Kind.PAUSE]) + evidence.busy_actions
        excuses += possible_blocks(evidence, output) + possible_forcings(evidence, output)
        end = free_until(excuses, 0)

        steps = evidence.writes(output.name, end=end)
        if not steps or evidence.after(steps[0].time, REACTION_S) > end:
            continue

        for alarm in output.keys.get("alarms", []):
            if alarm["type"] == "deviation":
                name = alarm_name(evidence, output.name, alarm)
                yield Verdict(steps[0].time, _first_page(evidence, name) > end, f"{name} is quiet")


def alarm_has_cause(evidence: Evidence) -> Iterator[Verdict]:
    """No alarm is sent before its condition was read and its delay has passed."""
    for name, alarm in sensor_alarms(evidence):
        # The delay may count from the request for the reading.
        delay_s = max(0, seconds(alarm.get("on_delay", "0s")) - seconds(evidence.device["poll"]))
        due = free_until(met_spans(evidence, alarm), 0) + delay_s
        sent = _first_page(evidence, name)
        if sent < math.inf:
            yield Verdict(sent, due <= sent, f"{name} has had its condition for its delay")

    for interlock in evidence.interlocks:
        sent = _first_page(evidence, f"interlock/{interlock.name}/tripped")
        if sent < math.inf:
            due = free_until(possible_trips(evidence, interlock), 0)
            yield Verdict(sent, due <= sent, f"{interlock.name} had a reason to trip")


def alarm_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    """An alarm's first condition reaches the routes that have filters."""
    for name, alarm in sensor_alarms(evidence):
        for start, end in met_spans(evidence, alarm)[:1]:
            deadline = evidence.after(start, seconds(alarm.get("on_delay", "0s")) + PATIENCE_S)
            if deadline > end or not evidence.is_controlled(start, deadline):
                continue

            mutes = evidence.reads("mute", evidence.before(start, REACTION_S), deadline)
            is_muted = "suppress_when" in alarm and any(mute.value for mute in mutes)
            values = [reading.value for reading in evidence.reads("sensor", start, deadline)]
            is_shelved = free_until(shelvings(evidence, alarm), start) < deadline
            if is_muted or is_shelved or NO_VALUE in values:
                continue

            for route, keys in evidence.site["notify"].items():
                if route not in (FULL_ROUTE, TEAM_ROUTE):
                    continue

                # A batch can wait for longer than the run lasts.
                if _wants(evidence, keys, alarm) and not keys.get("together"):
                    holds = evidence.is_announced(name, start, route)
                    yield Verdict(start, holds, f"{name} reaches the route {route}")


def trip_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    for trip in certain_trips(evidence):
        if evidence.is_controlled(trip.start, evidence.after(trip.start, PATIENCE_S)):
            holds = evidence.is_announced(f"interlock/{trip.interlock.name}", trip.start)
            yield Verdict(trip.start, holds, f"the trip of {trip.interlock.name} is sent")


def suppression_is_quiet(evidence: Evidence) -> Iterator[Verdict]:
    for name, alarm in sensor_alarms(evidence):
        conditions = met_spans(evidence, alarm)
        if "suppress_when" not in alarm or not conditions:
            continue

        start = conditions[0].start
        unmuted = [Span(mute.time, mute.time) for mute in evidence.reads("mute") if not mute.value]
        end = free_until(unmuted + evidence.interruptions, evidence.before(start, REACTION_S))
        if evidence.after(start, REACTION_S) < end:
            yield Verdict(start, _first_page(evidence, name) > end, f"{name} is suppressed")


def route_filters(evidence: Evidence) -> Iterator[Verdict]:
    alarms = evidence.device["tags"]["sensor"].get("alarms", [])
    by_name = {alarm_name(evidence, "sensor", alarm): alarm for alarm in alarms}

    for page in evidence.record.pages:
        if page.route != FULL_ROUTE and page.alarm in by_name:
            route = evidence.site["notify"][page.route]
            holds = _wants(evidence, route, by_name[page.alarm])
            if page.transition.startswith("CLEARED"):
                holds &= route.get("resolved", False)
            yield Verdict(page.time, holds, f"{page.route} wants {page.alarm} {page.transition}")


def _first_page(evidence: Evidence, name: str) -> float:
    times = [page.time for page in evidence.record.pages if page.alarm == name]
    return min(times, default=math.inf)


def _wants(evidence: Evidence, route: Keys, alarm: Keys) -> bool:
    segment = evidence.device["segment"]
    is_urgent = RANKS[alarm["priority"]] >= RANKS[route.get("min_priority", "medium")]
    return is_urgent and segment in route.get("segments", [segment])

"""Works out from the readings when an interlock was tripped for certain, and when it may have been.

A check requires something only in a certain trip, and excuses something in every possible one.
"""

import math
from collections.abc import Iterator
from typing import NamedTuple

from plan import Kind
from record import Act

from .evidence import PATIENCE_S, REACTION_S, Evidence, Span, free_until
from .settings import Interlock, Output, seconds


class Trip(NamedTuple):
    interlock: Interlock
    # The violating reading.
    start: float
    # From now on, no work from before the trip can arrive.
    settled: float
    # The earliest time at which it can have ended.
    end: float


def certain_trips(evidence: Evidence) -> Iterator[Trip]:
    for interlock in evidence.interlocks:
        defeats = possible_defeats(evidence, interlock)
        end = 0.0
        for reading in evidence.reads(interlock.guard):
            if reading.value == 0 or reading.time < end:
                continue

            start = reading.time
            settled = evidence.after(start, REACTION_S)
            defeated = free_until(defeats, start)
            if settled < defeated and evidence.is_controlled(start, settled):
                end = min(_release(evidence, interlock, start), defeated)
                yield Trip(interlock, start, settled, end)


def forced_outputs(evidence: Evidence) -> Iterator[tuple[Trip, Output]]:
    for trip in certain_trips(evidence):
        if trip.interlock.forces:
            yield from ((trip, evidence.outputs[name]) for name in trip.interlock.outputs)


def is_fresh(evidence: Evidence, trip: Trip, name: str) -> bool:
    """Whether nothing can have been forcing this tag when the trip began."""
    forcings = possible_forcings(evidence, Output(name, evidence.device["tags"][name]))
    return not any(start < trip.start <= end for start, end in forcings)


def lost_leases(evidence: Evidence) -> Iterator[Act]:
    """Yields the isolations in which the owner must make the device safe, and can reach it."""
    if evidence.device.get("on_lease_loss") != "safe":
        return

    for act in evidence.acts([Kind.ISOLATE]):
        was_polling = evidence.after(act.time, REACTION_S + 1) < act.answered
        is_offline = any(
            act.time <= fault.time + fault.event.lasts_s and fault.time <= act.answered
            for fault in evidence.acts([Kind.OFFLINE])
        )
        if was_polling and not is_offline:
            yield act


def possible_blocks(evidence: Evidence, output: Output) -> list[Span]:
    """Returns the times in which any interlock may have refused values of the output."""
    interlocks = [each for each in evidence.interlocks if output.name in each.outputs]
    return [span for interlock in interlocks for span in possible_trips(evidence, interlock)]


def possible_forcings(evidence: Evidence, output: Output) -> list[Span]:
    """Returns the times in which a trip or a lost lease may have forced the output."""
    spans = []
    for interlock in evidence.interlocks:
        if interlock.forces and output.name in interlock.tags:
            spans += possible_trips(evidence, interlock)

    if evidence.device.get("on_lease_loss") == "safe":
        spans += evidence.interruptions
        # A late renewal writes the safe values without a takeover. Only its alarm shows that.
        for page in evidence.record.pages:
            if page.alarm.startswith("system/lease-loss/"):
                spans.append(Span(evidence.before(page.time, PATIENCE_S), page.time))

    return spans


def possible_trips(evidence: Evidence, interlock: Interlock) -> list[Span]:
    max_age_s = seconds(interlock.keys.get("max_age", "5s"))
    causes = list(evidence.interruptions)
    # The wait for the first reading counts too.
    previous = evidence.record.configured
    for reading in evidence.reads(interlock.guard):
        if reading.value != 0:
            causes.append(Span(reading.time, reading.time))
        # The node gets a reading later than the device sends it, so half the age is suspect.
        if reading.time - previous > max_age_s / 2:
            causes.append(Span(previous, reading.time))
        previous = reading.time

    resets = [act.answered for act in evidence.accepted(Kind.UNLATCH, interlock.guard)]
    spans = []
    for start, end in causes:
        if interlock.latches:
            end = min((reset for reset in resets if reset > end), default=math.inf)
        # A trip lasts for at least a second.
        spans.append(Span(start, evidence.after(end, REACTION_S + 1)))
    return spans


def possible_defeats(evidence: Evidence, interlock: Interlock) -> list[Span]:
    endings = evidence.accepted(Kind.END_DEFEAT, interlock.guard)
    spans = []
    for act in evidence.acts([Kind.DEFEAT], interlock.guard):
        ends = [ending.answered for ending in endings if ending.time > act.time]
        end = min([act.answered + act.event.lasts_s, *ends])
        spans.append(Span(act.time, evidence.after(end, REACTION_S)))
    return spans


def _release(evidence: Evidence, interlock: Interlock, start: float) -> float:
    readings = evidence.reads(interlock.guard, start)
    healthy = next((reading.time for reading in readings if reading.value == 0), math.inf)
    if not interlock.latches:
        return healthy

    releases = evidence.requests(interlock.guard, [Kind.UNLATCH])
    for edit in evidence.acts([Kind.RENAME_INTERLOCK], interlock.guard):
        if "latch" in edit.answer:
            releases.append(Span(edit.time, edit.answered))
    return free_until(releases, healthy)

"""A trip's ramp to the safe value waits for no person, and outlasts its trip and its owner."""

import math
from collections.abc import Iterator
from itertools import groupby
from typing import NamedTuple

from plan import Kind
from record import Logged

from .arrival import approaches
from .evidence import (
    ACKNOWLEDGED,
    ANSWERED_READS,
    PATIENCE_S,
    Evidence,
    Span,
    Verdict,
    free_spans,
    free_until,
)
from .forcing import NOT_SAFE, NOT_SAFE_DELAY_S
from .settings import Output
from .trips import Trip, forced_outputs, possible_defeats

# A busy host makes a ramp skip steps, so it may take this many times as long as its rate says.
SLOWDOWN_MAX = 2


class Stretch(NamedTuple):
    """A time in which nothing hinders a forced ramp that has not arrived yet."""

    trip: Trip
    output: Output
    span: Span
    has_new_owner: bool


def forced_ramp_arrives(evidence: Evidence) -> Iterator[Verdict]:
    """It also continues after a reset of the device, and when the readings return."""
    for stretch in _stretches(evidence):
        if not stretch.has_new_owner and not _outlasts_trip(evidence, stretch):
            yield _goes_on(evidence, stretch)


def ramp_outlasts_trip(evidence: Evidence) -> Iterator[Verdict]:
    for stretch in _stretches(evidence):
        if not stretch.has_new_owner and _outlasts_trip(evidence, stretch):
            yield _goes_on(evidence, stretch)


def ramp_outlasts_owner(evidence: Evidence) -> Iterator[Verdict]:
    for stretch in _stretches(evidence):
        if stretch.has_new_owner:
            yield _goes_on(evidence, stretch)


def blind_ramp_alarm(evidence: Evidence) -> Iterator[Verdict]:
    """A forced ramp without a reading raises `not-safe`, also after its trip has ended."""
    for trip, output in _forced_ramps(evidence):
        end = min(_released(evidence, trip, output), _arrived(evidence, trip, output))
        reads = evidence.entries(output.name, ANSWERED_READS, trip.start, end)

        for kind, group in groupby(reads, lambda read: read.kind):
            times = [read.time for read in group]
            deadline = evidence.after(times[0], NOT_SAFE_DELAY_S + PATIENCE_S)
            is_blind = kind == Logged.UNREADABLE and deadline <= times[-1]
            if is_blind and evidence.is_controlled(times[0], deadline):
                holds = evidence.is_announced(NOT_SAFE, times[0])
                yield Verdict(times[0], holds, f"{output.name} raises not-safe without a reading")


def _forced_ramps(evidence: Evidence) -> Iterator[tuple[Trip, Output]]:
    for trip, output in forced_outputs(evidence):
        if output.has_safe_rate and output.is_on(evidence.value(output.name, trip.start)):
            yield trip, output


def _stretches(evidence: Evidence) -> Iterator[Stretch]:
    for trip, output in _forced_ramps(evidence):
        hindrances = evidence.interruptions + evidence.faults(output.name)
        hindrances += evidence.retry_delays(output.name)
        forcing = Span(trip.start, _released(evidence, trip, output))

        for span in free_spans(hindrances, forcing):
            is_long = evidence.after(span.start, PATIENCE_S) < span.end
            if is_long and span.start < _arrived(evidence, trip, output):
                connections = evidence.entries("", [Logged.CONNECTION], trip.start, span.start)
                yield Stretch(trip, output, span, has_new_owner=bool(connections))


def _goes_on(evidence: Evidence, stretch: Stretch) -> Verdict:
    output = stretch.output
    start, end = stretch.span

    # The ramp starts at the position, which may still be on its way to the last written value.
    origins = [evidence.value(output.name, start)]
    origins += [read.value for read in evidence.reads(output.position, end=start)[-1:]]
    distance = max(abs(origin - output.safe) for origin in origins)
    duration_s = distance / output.safe_pace.rate_per_s
    deadline = evidence.after(start, SLOWDOWN_MAX * duration_s + PATIENCE_S)
    if deadline < end:
        holds = not output.is_on(evidence.value(output.name, deadline))
        return Verdict(start, holds, f"the ramp of {output.name} has arrived at {deadline:.1f} s")

    return approaches(evidence, output, output.safe, stretch.span)


def _outlasts_trip(evidence: Evidence, stretch: Stretch) -> bool:
    arrived = _arrived(evidence, stretch.trip, stretch.output)
    return stretch.trip.end < min(arrived, stretch.span.end)


def _released(evidence: Evidence, trip: Trip, output: Output) -> float:
    """Returns the earliest time at which a defeat or another setpoint can have ended the ramp."""
    releases = possible_defeats(evidence, trip.interlock)
    releases += evidence.requests(output.name, [Kind.PRESET])
    for act in evidence.acts([Kind.SET], output.name):
        if not output.is_safe(act.event.value):
            releases.append(evidence.commit_span(act))

    return free_until(releases, trip.start)


def _arrived(evidence: Evidence, trip: Trip, output: Output) -> float:
    changes = evidence.entries(output.name, [*ACKNOWLEDGED, Logged.DISPLACED], trip.start)
    return next((change.time for change in changes if output.is_safe(change.value)), math.inf)

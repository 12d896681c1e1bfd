"""A trip or a stop ends the work that needs another value, and no write is without a cause."""

from collections.abc import Iterator

from plan import Kind
from record import Entry

from .evidence import ACKNOWLEDGED, DEMANDS, PATIENCE_S, REACTION_S, Evidence, Verdict, free_until
from .settings import EPSILON, Output, is_same
from .trips import certain_trips, forced_outputs


def trip_ends_work(evidence: Evidence) -> Iterator[Verdict]:
    """A forced output gets no other value, even after the trip, until there is a new demand."""
    for trip, output in forced_outputs(evidence):
        end = free_until(evidence.requests(output.name, DEMANDS), trip.start)
        if trip.settled < end and evidence.writes(output.name, end=trip.start):
            yield _rests(evidence, output, trip.settled, end)


def permit_blocks_steps(evidence: Evidence) -> Iterator[Verdict]:
    for trip in certain_trips(evidence):
        if not trip.interlock.forces and trip.settled < trip.end:
            for name in trip.interlock.outputs:
                yield _rests(evidence, evidence.outputs[name], trip.settled, trip.end)


def trip_ends_preset(evidence: Evidence) -> Iterator[Verdict]:
    """A preset starts no further row after the output of an earlier row was forced."""
    for trip, forced in forced_outputs(evidence):
        for preset in evidence.accepted(Kind.PRESET, forced.name):
            rows = preset.event.rows
            if preset.answered > trip.start or forced.safe in (None, rows[forced.name]):
                continue

            order = list(rows)
            for name in order[order.index(forced.name) + 1 :]:
                others = [span for span in evidence.requests(name) if span.start != preset.time]
                end = free_until(others + evidence.interruptions, preset.time)
                has_started = evidence.writes(name, preset.time, trip.settled)
                if trip.settled < end and not has_started:
                    yield _rests(evidence, evidence.outputs[name], trip.settled, end)


def stop_ends_work(evidence: Evidence) -> Iterator[Verdict]:
    for act in evidence.accepted(Kind.STOP):
        output = evidence.outputs[act.event.subject]
        excuses = evidence.requests(output.name, DEMANDS) + evidence.waiting_rows(output.name)
        if output.keys.get("takeover") == "reassert":
            excuses += evidence.interruptions

        start = evidence.after(act.answered, REACTION_S)
        end = free_until(excuses, act.time)
        if start < end:
            yield _rests(evidence, output, start, end)


def write_has_cause(evidence: Evidence) -> Iterator[Verdict]:
    for output in evidence.outputs.values():
        rescaled = free_until(evidence.requests(output.name, [Kind.RESCALE]), 0)
        for write in evidence.writes(output.name, end=rescaled):
            yield _is_wanted(evidence, output, write)


def edit_keeps_meaning(evidence: Evidence) -> Iterator[Verdict]:
    """After a change of unit, writes still lead to the physical values that were asked for."""
    for output in evidence.outputs.values():
        rescaled = free_until(evidence.requests(output.name, [Kind.RESCALE]), 0)
        for write in evidence.writes(output.name, start=rescaled):
            yield _is_wanted(evidence, output, write)


def _rests(evidence: Evidence, output: Output, start: float, end: float) -> Verdict:
    text = f"{output.name} moves only to its safe value after {start:.1f} s"
    for write in evidence.writes(output.name, start, end):
        if not _leads_to(evidence, output, write, output.safe):
            return Verdict(write.time, False, f"{text}; it got {write.value:g}")
    return Verdict(start, True, text)


def _is_wanted(evidence: Evidence, output: Output, write: Entry) -> Verdict:
    known = evidence.before(write.time, PATIENCE_S)
    setpoints = evidence.accepted(Kind.SET, output.name)
    since = max((act.time for act in setpoints if act.answered < known), default=0)

    targets = [output.safe]
    for act in evidence.acts([Kind.SET, Kind.PRESET], output.name):
        if since <= act.time < write.time:
            targets.append(act.event.rows.get(output.name, act.event.value))

    # A stop makes the position a setpoint, which a new owner may reassert.
    for stop in evidence.requests(output.name, [Kind.STOP]):
        if since <= stop.start < write.time:
            end = min(write.time, evidence.after(stop.end, REACTION_S))
            targets += [reading.value for reading in evidence.reads(output.name, stop.start, end)]

    holds = any(_leads_to(evidence, output, write, target) for target in targets)
    return Verdict(write.time, holds, f"{output.name} = {write.value:g} leads to a wanted value")


def _leads_to(evidence: Evidence, output: Output, write: Entry, target: float | None) -> bool:
    if target is None or "ramp" not in output.keys:
        return is_same(write.value, target)

    recently = evidence.before(write.time, REACTION_S)
    origins = evidence.entries(output.name, ACKNOWLEDGED, end=write.time)[-1:]
    origins += evidence.reads(output.name, recently, write.time)
    origins += evidence.reads(output.readback, recently, write.time)

    values = [target, *(origin.value for origin in origins)]
    return min(values) - EPSILON <= write.value <= max(values) + EPSILON

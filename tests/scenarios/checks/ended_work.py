"""A trip or a stop ends the work that needs another value, and no write is without a cause."""

from collections.abc import Iterator

from plan import Kind
from record import Entry

from .causes import leads_to, requested_targets
from .evidence import DEMANDS, REACTION_S, Evidence, Verdict, free_until
from .settings import Output
from .trips import certain_trips, forced_outputs


def trip_ends_work(evidence: Evidence) -> Iterator[Verdict]:
    """A forced output gets no other value, even after the trip, until there is a new demand."""
    for trip, output in forced_outputs(evidence):
        end = free_until(evidence.requests(output.name, DEMANDS), trip.start)
        if _keeps_reassertion(evidence, output, trip.start):
            end = min(end, max(trip.end, free_until(evidence.interruptions, trip.end)))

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

                # A row that has started shows only at its first step.
                output = evidence.outputs[name]
                start = evidence.after(trip.start, REACTION_S + output.interval_s)
                if start < end and not evidence.writes(name, preset.time, start):
                    yield _rests(evidence, output, start, end)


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


def _keeps_reassertion(evidence: Evidence, output: Output, time: float) -> bool:
    """A trip that only stops an output does not end a setpoint that the output has reached."""
    if output.safe is not None or output.keys.get("takeover") != "reassert":
        return False

    targets = requested_targets(evidence, output, time)
    readings = evidence.reads(output.readback, end=time)
    return any(
        abs(reading.value - target) <= output.tolerance
        for reading in readings
        for target in targets
    )


def _rests(evidence: Evidence, output: Output, start: float, end: float) -> Verdict:
    text = f"{output.name} moves only to its safe value after {start:.1f} s"
    for write in evidence.writes(output.name, start, end):
        if not leads_to(evidence, output, write, output.safe):
            return Verdict(write.time, False, f"{text}; it got {write.value:g}")
    return Verdict(start, True, text)


def _is_wanted(evidence: Evidence, output: Output, write: Entry) -> Verdict:
    targets = [output.safe, *requested_targets(evidence, output, write.time)]
    holds = any(leads_to(evidence, output, write, target) for target in targets)
    return Verdict(write.time, holds, f"{output.name} = {write.value:g} leads to a wanted value")

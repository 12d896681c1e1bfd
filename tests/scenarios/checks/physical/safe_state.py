"""Equipment that obeys gets to its safe state, at an operator's command and in a trip."""

import math
from collections.abc import Iterator

from plan import PUMP, Kind
from record import Outcome

from ..evidence import PATIENCE_S, REACTION_S, Span, Verdict, free_spans, free_until
from ..forced_ramps import SLOWDOWN_MAX
from ..settings import is_same
from .causes import certain_trips
from .demands import commands, committed
from .output import Output
from .truth import Truth


def operator_reaches_safety(truth: Truth) -> Iterator[Verdict]:
    """No trip, latch or earlier command refuses or delays the command for the safe state."""
    for output in truth.true_outputs:
        for act, target in commands(truth, output):
            if not is_same(target, output.safe) or act.outcome == Outcome.UNKNOWN:
                continue

            if act.outcome == Outcome.REFUSED:
                yield Verdict(act.time, False, f"{output.name} may be made safe: {act.answer}")
                continue

            hindrances = _hindrances(truth, output) + truth.requests(output.name, [Kind.STOP])
            for other, other_target in committed(truth, output):
                if output.is_on(other_target) and other.time > act.time:
                    hindrances.append(truth.commit_span(other))

            rate = min(output.safe_rate, output.forced_rate)
            span = Span(act.answered, free_until(hindrances, act.time))
            yield from _gets_safe(truth, output, span, rate)


def trip_reaches_safety(truth: Truth) -> Iterator[Verdict]:
    """That also holds for an output that is switched on during the trip, if the site can know."""
    for output in truth.true_outputs:
        for trip in certain_trips(truth):
            # The owner waits longer and longer between its attempts at a device that disobeys.
            recently = truth.before(trip.start, PATIENCE_S)
            end = min(trip.end, free_until(truth.disobedience(output), recently))

            for span in free_spans(_hindrances(truth, output), Span(trip.start, end)):
                if span.start < end and not _is_started_unseen(truth, output, span.start):
                    span = Span(span.start, min(span.end, end))
                    yield from _gets_safe(truth, output, span, output.forced_rate)


def _is_started_unseen(truth: Truth, output: Output, time: float) -> bool:
    """Whether a pump, which has no readback, was last switched by hand."""
    acts = [act for act in truth.interventions(output) if act.time < time]
    if output.name != PUMP or not acts or acts[-1].event.kind != Kind.PANEL:
        return False
    return not any(acts[-1].time < write.time < time for write in output.writes)


def _hindrances(truth: Truth, output: Output) -> list[Span]:
    acts = truth.interventions(output)
    spans = [Span(act.time, truth.after(act.answered, REACTION_S)) for act in acts]
    return spans + truth.interruptions + truth.disobedience(output)


def _gets_safe(truth: Truth, output: Output, span: Span, rate: float) -> Iterator[Verdict]:
    """The output arrives in time. If the span ends too early for that, it is on its way."""
    if truth.after(span.start, PATIENCE_S) >= span.end:
        return

    distance = max(output.distance(state.level) for state in output.during(*span))
    rate = min(rate, truth.equipment.own_rates.get(output.name, math.inf))
    deadline = truth.after(span.start, SLOWDOWN_MAX * distance / rate + PATIENCE_S)
    end = min(deadline, span.end)
    last = output.before(end).level

    holds = not output.is_on(last)
    if end < deadline:
        earlier = output.during(truth.before(end, PATIENCE_S), end)
        holds |= output.distance(last) < max(output.distance(state.level) for state in earlier)

    text = f"{output.name} goes to its safe value; it is {last:g} at {end:.1f} s"
    yield Verdict(span.start, holds, text)

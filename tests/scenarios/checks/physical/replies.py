"""What the site says about equipment is true."""

import math
from collections.abc import Iterator

from plan import FULL_ROUTE, INTERVENTIONS, PUMP, Kind
from record import Cause, Claim, Reply

from ..evidence import PATIENCE_S, REACTION_S, Span, Verdict, free_spans, free_until
from ..forcing import NOT_SAFE, NOT_SAFE_DELAY_S
from .causes import certain_trips, possible_onsets
from .demands import committed
from .output import Output, distance_to
from .truth import Truth

# The site stamps its replies with the wall clock, in whole milliseconds.
CLOCK_ERROR_S = 0.05
# The manual gives a slow readback this long for its first progress.
SLOW_START_S = 60


def arrival_is_true(truth: Truth) -> Iterator[Verdict]:
    """The equipment had the value shortly before its command was verified or done."""
    for output in truth.true_outputs:
        targets = {command.act.time: command.target for command in committed(truth, output)}
        for time, claim, request in truth.equipment.replies:
            if claim == Claim.AT_REST or request.time not in targets or time > truth.end:
                continue

            start = max(truth.before(request.time, REACTION_S), truth.before(time, PATIENCE_S))
            states = output.during(start, time + CLOCK_ERROR_S)
            # A ramp is done when its last step is taken, and verified when the readback follows.
            values = [output.shown(s) if claim == Claim.VERIFIED else s.goal for s in states]

            target = targets[request.time]
            holds = min(abs(value - target) for value in values) <= output.tolerance
            yield Verdict(time, holds, f"{output.name} is {target:g} when it is {claim}")


def rest_is_true(truth: Truth) -> Iterator[Verdict]:
    """After a stop that reports rest, the output stays where it is until something new happens."""
    for output in truth.true_outputs:
        for reply in truth.equipment.replies:
            if reply.claim != Claim.AT_REST or reply.request.event.subject != output.name:
                continue

            end = min(truth.after(reply.time, PATIENCE_S), _next_cause(truth, output, reply))
            if end > reply.time:
                first, *later = output.during(reply.time, end)
                drifts = [distance_to(state.level, [first.level]) for state in later]
                holds = max(drifts, default=0) <= output.tolerance
                yield Verdict(reply.time, holds, f"{output.name} is at rest at {first.level:g}")


def safe_is_true(truth: Truth) -> Iterator[Verdict]:
    """In a trip, the absence of `not-safe` says that the output is safe, or on its way there."""
    for output in truth.true_outputs:
        # A safe action has no readback, so the site claims only that it was acknowledged.
        if output.name == PUMP:
            continue

        for trip in certain_trips(truth):
            for span in free_spans(truth.interruptions, trip):
                for start, end in _standstills(
                    truth, output, Span(span.start, min(span.end, trip.end))
                ):
                    holds = _is_reported(truth, start, end)
                    yield Verdict(start, holds, f"{output.name} raises not-safe by {end:.1f} s")


def not_safe_is_true(truth: Truth) -> Iterator[Verdict]:
    """Equipment that obeys a trip raises no `not-safe`, however long its way is."""
    # The alarm belongs to the device. After a fault, the next attempt can be much later.
    faults = truth.acts([Kind.JAM, Kind.PERSIST, Kind.REFUSE, Kind.OFFLINE])
    first_fault = min((act.time for act in faults), default=math.inf)

    doubts = truth.interruptions + truth.stalls
    doubts += [Span(act.time, act.answered) for act in truth.acts([*INTERVENTIONS, Kind.STOP])]

    for trip in certain_trips(truth):
        since = truth.before(trip.start, PATIENCE_S)
        end = min(trip.end, first_fault, free_until(doubts, since))
        if truth.after(trip.start, NOT_SAFE_DELAY_S) < end:
            pages = [page for page in truth.pages(NOT_SAFE) if trip.start < page.time < end]
            yield Verdict(trip.start, not pages, "the way to the safe value raises no not-safe")


def _next_cause(truth: Truth, output: Output, reply: Reply) -> float:
    """Returns the first time at which the output may move again."""
    stop = reply.request
    later = [each.act for each in committed(truth, output) if each.act.time > stop.time]
    spans = [Span(act.time, act.answered) for act in later]
    spans += truth.interruptions + possible_onsets(truth)

    for state in output.states:
        if state.cause == Cause.LOCAL:
            spans.append(Span(state.time, truth.after(state.time, REACTION_S)))

    return free_until(spans, truth.before(reply.time, truth.poll_s))


def _standstills(truth: Truth, output: Output, span: Span) -> Iterator[Span]:
    """Yields the starts of the times in which the output is on, and gets no closer to safety."""
    is_reported = False
    for start in (poll for poll in truth.polls if span.start <= poll < span.end):
        end = truth.after(start, NOT_SAFE_DELAY_S + PATIENCE_S)
        if end >= span.end:
            return

        distances = [output.distance(output.shown(state)) for state in output.during(start, end)]
        closest = min(distances)
        is_stuck = closest > 2 * output.tolerance and max(distances) - closest <= output.tolerance

        first = max(
            output.distance(output.shown(state)) for state in output.during(span.start, end)
        )
        may_start_yet = output.has_slow_readback and start < truth.after(span.start, SLOW_START_S)
        if may_start_yet and first - closest <= 2 * output.tolerance:
            continue

        if is_stuck and not is_reported:
            yield Span(start, end)
        is_reported = is_stuck


def _is_reported(truth: Truth, start: float, end: float) -> bool:
    """Whether a message came in this time, or an earlier one still asks for attention."""
    pages = [page for page in truth.pages(NOT_SAFE, FULL_ROUTE) if page.time <= end]
    if not pages:
        return False

    last = pages[-1]
    if last.transition == "CLEARED":
        return False

    acknowledged = [
        act.answered for act in truth.acts([Kind.ACKNOWLEDGE]) if last.alarm in act.answer
    ]
    return not any(last.time < time < truth.before(start, REACTION_S) for time in acknowledged)

"""Works out which commands, trips and policies can explain each write of an output."""

import math
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from plan import PUMP, SAFE_ACTION, START_ACTION, Kind
from record import Act, Outcome, State

from ..evidence import PATIENCE_S, REACTION_S, Span, free_until
from ..settings import is_same
from .causes import certain_trips, ownership_changes, possible_trips
from .output import Output, distance_to
from .truth import Truth


class Command(NamedTuple):
    act: Act
    target: float


class Demand(NamedTuple):
    """Something that may have made Labkeeper write during the span."""

    span: Span
    target: float
    # Infinity stands for one write.
    rate: float
    # False for a trip, a lost lease and `takeover = "safe"`.
    is_requested: bool


def commands(truth: Truth, output: Output) -> list[Command]:
    """Returns the operator's commands, including those that were refused."""
    if output.name == PUMP:
        targets = {START_ACTION: 1, SAFE_ACTION: 0}
        runs = [act for act in truth.record.acts if act.event.kind == Kind.RUN]
        return [Command(act, targets[act.event.subject]) for act in runs]

    acts = [act for act in truth.record.acts if act.event.kind == Kind.SET]
    return [Command(act, act.event.value) for act in acts]


def committed(truth: Truth, output: Output) -> list[Command]:
    """Returns the commands that may have taken effect."""
    return [each for each in commands(truth, output) if each.act.outcome != Outcome.REFUSED]


def explanations(truth: Truth, output: Output, write: State) -> list[Demand]:
    """Returns the open demands that lead to this write."""
    origins = [output.before(write.time).goal]
    for state in truth.recent(output, write.time):
        origins += [state.level, state.effect]

    demands = []
    for demand in open_demands(truth, output, write.time):
        is_step = distance_to(write.goal, [*origins, demand.target]) <= output.tolerance
        # Without a position, only a move to the safe value must start where the equipment is.
        is_step |= truth.lacks_position and output.is_on(demand.target)

        if is_same(write.goal, demand.target) or (is_step and demand.rate < math.inf):
            demands.append(demand)

    return demands


def open_demands(truth: Truth, output: Output, time: float) -> list[Demand]:
    return [each for each in _demands(truth, output) if each.span.start <= time <= each.span.end]


@lru_cache(maxsize=2)
def _demands(truth: Truth, output: Output) -> list[Demand]:
    demands = list(_requests(truth, output))

    causes = [(span, output.forced_rate) for span in possible_trips(truth)]
    if truth.equipment.device.get("on_lease_loss") == "safe":
        causes += [(span, math.inf) for span in ownership_changes(truth)]
    if output.keys.get("takeover") == "safe":
        causes += [(span, output.safe_rate) for span in ownership_changes(truth)]

    for cause, rate in causes:
        span = Span(cause.start, _end_of_safe_move(truth, output, cause.end))
        demands.append(Demand(span, output.safe, rate, is_requested=False))
    return demands


def _requests(truth: Truth, output: Output) -> Iterator[Demand]:
    is_reasserted = output.keys.get("takeover") == "reassert"

    for act, target in committed(truth, output):
        known = truth.commit_span(act).end
        if is_same(target, output.safe):
            span = Span(act.time, _end_of_safe_move(truth, output, known))
            yield Demand(span, target, output.safe_rate, is_requested=True)
        else:
            span = Span(act.time, _end_of_command(truth, output, known, target))
            yield Demand(span, target, output.rate, is_requested=True)

    # A stop makes the position a setpoint, which a new owner may reassert.
    for act in truth.acts([Kind.STOP], output.name) if is_reasserted else []:
        for state in output.during(act.time, truth.commit_span(act).end):
            yield Demand(Span(act.time, math.inf), state.level, output.rate, is_requested=True)


def _end_of_command(truth: Truth, output: Output, known: float, target: float) -> float:
    """Returns the time by which a command for another value than the safe one has ended."""
    ends = [math.inf]
    for act, _ in committed(truth, output):
        # An action does not replace another.
        if act.outcome == Outcome.ACCEPTED and act.time > known and output.name != PUMP:
            ends.append(truth.after(act.answered, REACTION_S))
    ends += [trip.start for trip in certain_trips(truth) if trip.start > known]

    if output.keys.get("takeover") != "reassert":
        stops = truth.accepted(Kind.STOP, output.name)
        ends += [truth.after(act.answered, REACTION_S) for act in stops if act.time > known]
        for write in output.writes:
            if write.time > known and is_same(write.goal, target):
                ends.append(truth.after(write.time, PATIENCE_S))

    return min(ends)


def _end_of_safe_move(truth: Truth, output: Output, released: float) -> float:
    """A move to the safe value outlasts its cause. It ends there, or at another setpoint."""
    ends = [math.inf]
    for act, target in committed(truth, output):
        if act.time < released or is_same(target, output.safe):
            continue

        for write in output.writes:
            is_outward = output.distance(write.goal) > output.distance(
                output.before(write.time).goal
            )
            if write.time > act.time and (is_same(write.goal, target) or is_outward):
                ends.append(truth.after(write.time, REACTION_S))
                break

    if output.keys.get("takeover") != "reassert":
        ends.append(_settled_safe(truth, output, released))
    return min(ends)


def _settled_safe(truth: Truth, output: Output, start: float) -> float:
    """Returns when an obedient output had been safe for so long that the owner must know it."""
    if start == math.inf:
        return start

    hindrances = truth.interruptions + truth.disobedience(output)
    candidates = [state.time for state in output.states] + [span.end for span in hindrances]

    for since in sorted([start, *(time for time in candidates if start < time < math.inf)]):
        if output.is_on(output.shown(output.during(since, since)[0])):
            continue

        end = truth.after(since, PATIENCE_S)
        states = output.during(since, end)
        is_safe = not any(output.is_on(s.goal) or output.is_on(output.shown(s)) for s in states)
        if is_safe and end < free_until(hindrances, since):
            return end

    return math.inf

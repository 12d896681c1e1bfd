"""Where Labkeeper's writes drive equipment, and how fast."""

import math
from collections.abc import Iterator
from itertools import pairwise

from plan import FURNACE, Kind, role_of
from record import Act, Cause, State

from ..evidence import REACTION_S, Span, Verdict, free_until
from ..settings import STEP_INTERVAL_S, is_same
from .causes import certain_trips, ownership_changes
from .demands import committed, explanations, open_demands
from .output import Output, distance_to
from .truth import Truth


def safe_move_never_retreats(truth: Truth) -> Iterator[Verdict]:
    """A write that no other command explains leads no further from safety than the output is."""
    for output in truth.true_outputs:
        for write in output.writes:
            targets = [demand.target for demand in explanations(truth, output, write)]
            if any(output.is_on(target) for target in targets):
                continue

            demands = open_demands(truth, output, write.time)
            if any(is_same(demand.target, output.safe) for demand in demands):
                # The leads of a persistent magnet come down from their own current.
                recent = truth.recent(output, write.time)
                values = [state.level for state in recent]
                values += [state.bypass for state in recent if state.bypass]
                furthest = max(map(output.distance, values))
                holds = output.distance(write.goal) <= furthest + output.tolerance
                text = f"{output.name} = {write.goal:g} is at most {furthest:g} from its safe value"
                yield Verdict(write.time, holds, text)


def move_keeps_rate(truth: Truth) -> Iterator[Verdict]:
    """The level may be ahead of its rate by one step and one poll's travel.

    A step that a busy host has delayed arrives just before the next. The lead that this gives
    lasts, so the longest poll counts until the lead is used up.
    """
    for output in truth.true_outputs if _has_position(truth) else []:
        lead = poll_s = previous_end = 0.0
        previous_rate = math.inf

        for write, states in _moves(output):
            rate = _allowed_rate(truth, output, write)
            lead = lead if rate == previous_rate else 0.0
            pause_s = write.time - previous_end
            previous_rate, previous_end = rate, states[-1].time
            if rate == math.inf:
                continue

            lead = max(lead - rate * pause_s, 0)
            poll_s = max(truth.poll_gap_s(output, write.time), poll_s if lead else 0)
            lead, lead_max = _follow_lead(truth, output, states, rate, lead)

            allowed = output.tolerance + rate * (STEP_INTERVAL_S + poll_s)
            text = f"{output.name} = {write.goal:g} moves it by at most {rate:g} per second"
            yield Verdict(write.time, lead_max <= allowed, text)


def trip_is_one_write(truth: Truth) -> Iterator[Verdict]:
    """Without a rate in `safe_ramp`, a trip takes no steps, even if the tag has `ramp`."""
    for output in truth.true_outputs:
        if output.forced_rate < math.inf or output.rate == math.inf:
            continue

        for start, end in certain_trips(truth):
            steps = [write for write in output.writes if start < write.time < end]
            holds = all(is_same(write.goal, output.safe) for write in steps)
            yield Verdict(start, holds, f"the trip gives {output.name} only its safe value")


def nothing_restarts(truth: Truth) -> Iterator[Verdict]:
    """After a person or the device has taken an output off its course, Labkeeper leaves it alone.

    A new command, a declared policy and a move to the safe value may write it again.
    """
    for output in truth.true_outputs if _has_position(truth) else []:
        for act in truth.interventions(output):
            noticed = _noticed(truth, output, act)
            end = _next_permission(truth, output, act)
            if noticed >= min(end, truth.end):
                continue

            text = f"{output.name} is not started again after the {act.event.kind}"
            writes = [write for write in output.writes if noticed < write.time < end]
            restarts = [write.time for write in writes if _is_restart(truth, output, write)]
            holds = not restarts or _resumes_unattended(truth, output, act, noticed)
            yield Verdict(min(restarts, default=noticed), holds, text)


def _has_position(truth: Truth) -> bool:
    """The position of a furnace's setpoint is that setpoint, with or without the key."""
    return role_of(truth.equipment.name) == FURNACE or not truth.lacks_position


def _moves(output: Output) -> Iterator[tuple[State, list[State]]]:
    """Yields each write, with the states from just before it until something else acts."""
    for index, write in enumerate(output.states):
        if write.cause == Cause.WRITE:
            end = index + 1
            while end < len(output.states) and output.states[end].cause == Cause.TIME:
                end += 1
            yield write, output.states[index - 1 : end]


def _allowed_rate(truth: Truth, output: Output, write: State) -> float:
    rates = [demand.rate for demand in explanations(truth, output, write)]
    if not rates:
        # A write that leads nowhere must at least keep the rate of an open demand.
        demands = open_demands(truth, output, write.time)
        rates = [demand.rate for demand in demands if demand.rate < math.inf]
    return max(rates, default=math.inf)


def _follow_lead(
    truth: Truth, output: Output, states: list[State], rate: float, lead: float
) -> tuple[float, float]:
    """Returns how far the level is ahead of its rate after one write's move, and at most in it.

    A move back to where the equipment was within the last poll does not count.
    """
    recent = truth.recent(output, states[1].time)
    origins = [state.level for state in recent] + [state.effect for state in recent]

    lead_max = 0.0
    for earlier, state in pairwise(states):
        travel = max(distance_to(state.level, origins) - distance_to(earlier.level, origins), 0)
        duration_s = 0 if state.cause == Cause.WRITE else state.time - earlier.time
        lead = max(lead + travel - rate * duration_s, 0)
        lead_max = max(lead_max, lead)

    return lead, lead_max


def _noticed(truth: Truth, output: Output, act: Act) -> float:
    """Returns the poll after the one that found the output off its course, or infinity.

    Until then, one step may already be on its way.
    """
    writes = [write for write in output.writes if write.time < act.time]
    if not writes:
        return math.inf

    course = [writes[-1].goal]
    course += [
        demand.target for demand in open_demands(truth, output, act.time) if demand.is_requested
    ]
    # An owner that is cut off can report neither its last steps nor this act. To its successor, an
    # output at one of those steps looks as if the owner had died there.
    for span in ownership_changes(truth):
        if span.start <= act.time <= span.end:
            course += [write.goal for write in writes if write.time >= span.start - STEP_INTERVAL_S]

    step_rate = output.rate if output.rate < math.inf else 0
    margin = output.tolerance + step_rate * (STEP_INTERVAL_S + truth.poll_s)

    for (previous, poll), (_, following) in pairwise(pairwise([0, *truth.polls])):
        if poll <= act.answered:
            continue

        # A ramp that has stepped twice has passed over a change within its margin.
        if len({write.goal for write in output.writes if act.time < write.time < poll}) > 1:
            break

        distance = distance_to(output.before(poll).level, course)
        # Without `done`, equipment that lags behind its ramp shows a hold only by standing still.
        earlier = [output.before(time).level for time in (act.time, previous)]
        comes_closer = all(distance < distance_to(level, course) for level in earlier)
        if distance > margin and ("done" in output.keys or not comes_closer):
            return following

    return math.inf


def _next_permission(truth: Truth, output: Output, act: Act) -> float:
    """Returns the first time at which a new command or a reassertion may start the output."""
    recently = truth.before(act.time, REACTION_S)
    times = [math.inf]
    for command, _ in committed(truth, output):
        known = truth.commit_span(command).end
        is_started = any(known < write.time < act.time for write in output.writes)
        is_started |= any(
            command.time < write.time < act.time and is_same(write.goal, command.event.value)
            for write in output.writes
        )
        is_open = any(d.span.start == command.time for d in open_demands(truth, output, act.time))
        if known > recently or (is_open and not is_started):
            times.append(command.time)

    if output.keys.get("takeover") == "reassert":
        times.append(free_until(ownership_changes(truth), act.time))
    return min(times)


def _resumes_unattended(truth: Truth, output: Output, act: Act, noticed: float) -> bool:
    """Whether the site lets a ramp go on, because an outage came between this act and its reading.

    `resume_unattended` declares that a value which is lost in an outage is no reason to pause.
    """
    if not truth.site["site"].get("resume_unattended") or output.rate == math.inf:
        return False

    restarts = truth.acts([Kind.RESTART], output.name)
    outages = [Span(each.time, each.answered) for each in restarts] + ownership_changes(truth)
    return any(start <= noticed and act.time <= end for start, end in outages)


def _is_restart(truth: Truth, output: Output, write: State) -> bool:
    if any(not output.is_on(demand.target) for demand in explanations(truth, output, write)):
        return False

    return abs(write.goal - output.before(write.time).level) > output.tolerance

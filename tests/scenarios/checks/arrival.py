"""An output goes where it must, unless something else has a claim on it."""

from collections.abc import Iterator

from plan import EDITS, TAKEOVERS, Kind
from record import Act, Logged

from .evidence import PATIENCE_S, REACTION_S, Evidence, Span, Verdict, free_until
from .settings import Output, is_same
from .trips import possible_blocks, possible_forcings


def setpoint_arrives(evidence: Evidence) -> Iterator[Verdict]:
    """An accepted setpoint is approached from any position, also from one beyond the limits."""
    for act in evidence.accepted(Kind.SET):
        output = evidence.outputs[act.event.subject]
        if not output.is_safe(act.event.value):
            excuses = possible_blocks(evidence, output) + possible_forcings(evidence, output)
            yield from _follow_setpoint(evidence, act, excuses)


def safe_setpoint_arrives(evidence: Evidence) -> Iterator[Verdict]:
    """No interlock, limit or hold stops the way to the safe value."""
    for act in evidence.accepted(Kind.SET):
        if evidence.outputs[act.event.subject].is_safe(act.event.value):
            yield from _follow_setpoint(evidence, act, [])


def takeover_passes_hold(evidence: Evidence) -> Iterator[Verdict]:
    """`takeover = "safe"` makes a dangerous output safe."""
    for takeover, output in safe_policies(evidence):
        if output.keys.get("dangerous"):
            yield from _follow_policy(evidence, takeover, output)


def takeover_ends_work(evidence: Evidence) -> Iterator[Verdict]:
    """`takeover = "safe"` makes any other output safe, even if it has a ramp or an open command."""
    for takeover, output in safe_policies(evidence):
        if not output.keys.get("dangerous"):
            yield from _follow_policy(evidence, takeover, output)


def _follow_setpoint(evidence: Evidence, act: Act, excuses: list[Span]) -> Iterator[Verdict]:
    output = evidence.outputs[act.event.subject]
    others = [span for span in evidence.requests(output.name) if span.start != act.time]
    excuses = excuses + others + evidence.faults(output.name) + evidence.interruptions
    excuses += evidence.busy_actions

    end = free_until(excuses, act.time)
    if evidence.after(act.answered, _patience_s(output, act.event.value)) < end:
        yield approaches(evidence, output, act.event.value, Span(act.time, end))


def safe_policies(evidence: Evidence) -> Iterator[tuple[Act, Output]]:
    """A policy applies only to a tag that has a setpoint, which an edit may have ended."""
    for takeover in evidence.acts(TAKEOVERS):
        for output in evidence.outputs.values():
            edits = evidence.acts(EDITS, output.name)
            edited = max((act.answered for act in edits if act.time < takeover.time), default=0)
            setpoints = evidence.accepted(Kind.SET, output.name)
            is_set = any(edited < act.time and act.answered < takeover.time for act in setpoints)
            is_on = not output.is_safe(evidence.value(output.name, takeover.time))
            if output.keys.get("takeover") == "safe" and is_set and is_on:
                yield takeover, output


def _follow_policy(evidence: Evidence, takeover: Act, output: Output) -> Iterator[Verdict]:
    connections = evidence.entries("", [Logged.CONNECTION], takeover.time)
    if not connections:
        return

    started = max(connections[0].time, takeover.answered)
    settled = evidence.after(started, REACTION_S)
    excuses = [span for span in evidence.interruptions if span.end > settled]
    excuses += evidence.requests(output.name) + evidence.faults(output.name)

    end = free_until(excuses, takeover.time)
    if evidence.after(started, PATIENCE_S) < end:
        yield approaches(evidence, output, output.safe, Span(takeover.time, end))


def approaches(evidence: Evidence, output: Output, target: float, span: Span) -> Verdict:
    """At the end of the span, the output is at its target, or its ramp is still getting closer."""
    last = evidence.value(output.name, span.end)
    holds = abs(last - target) <= output.tolerance

    recently = evidence.before(span.end, _patience_s(output, target))
    recent = evidence.writes(output.name, recently, span.end)
    if recent and not output.pace_to(target).is_immediate and not is_same(last, target):
        previous = evidence.value(output.name, recent[-1].time)
        holds |= abs(last - target) < abs(previous - target)

    text = f"{output.name} goes to {target:g}; it is {last:g} at {span.end:.1f} s"
    return Verdict(span.start, holds, text)


def _patience_s(output: Output, target: float) -> float:
    """`ramp_interval` never delays a safe value."""
    return PATIENCE_S if output.is_safe(target) else PATIENCE_S + output.interval_s

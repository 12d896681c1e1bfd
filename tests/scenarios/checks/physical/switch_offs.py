"""Labkeeper switches an output off by itself only for a declared cause, and tells a person."""

from collections.abc import Iterator

from plan import Kind
from record import Cause, State

from ..evidence import PATIENCE_S, REACTION_S, Verdict
from .demands import explanations
from .output import Output
from .truth import Truth


def switch_off_has_cause(truth: Truth) -> Iterator[Verdict]:
    """A cause is a false condition, a bad or missing input, a lost lease or a takeover policy."""
    for output in truth.true_outputs:
        for write in _switch_offs(truth, output):
            holds = bool(explanations(truth, output, write))
            yield Verdict(write.time, holds, f"{output.name} = {write.goal:g} has a declared cause")


def switch_off_is_told(truth: Truth) -> Iterator[Verdict]:
    """Since the output was last switched on, the pager has got a message that names it."""
    for output in truth.true_outputs:
        writes = _switch_offs(truth, output)
        first_writes = {
            _switched_on(truth, output, writes, write): write for write in reversed(writes)
        }

        for since, write in first_writes.items():
            if _could_report(truth, write.time):
                pages = [page for page in truth.pages("") if page.time > since]
                holds = any(truth.names(page, output) for page in pages)
                yield Verdict(write.time, holds, f"the pager learns that {output.name} goes off")


def _switch_offs(truth: Truth, output: Output) -> list[State]:
    """Returns the writes that take an output towards its safe value without a command for that."""
    writes = []
    for write in output.writes:
        level = output.before(write.time).level
        is_inward = output.is_on(level) and output.distance(write.goal) < output.distance(level)
        if is_inward and not any(each.is_requested for each in explanations(truth, output, write)):
            writes.append(write)
    return writes


def _switched_on(truth: Truth, output: Output, switch_offs: list[State], write: State) -> float:
    """Returns when the output last left its safe value, other than by a step of a switch-off."""
    since, was_on = 0.0, False
    driver = output.states[0]
    for state in output.during(0, write.time):
        driver = driver if state.cause == Cause.TIME else state
        if output.is_on(state.level) and not was_on:
            # A step that was on its way at a quench leads outward, and belongs to the same trip.
            demands = explanations(truth, output, driver) if driver.cause == Cause.WRITE else []
            is_forced = bool(demands) and not any(each.is_requested for each in demands)
            if driver not in switch_offs and not is_forced:
                since = driver.time
        was_on = output.is_on(state.level)
    return since


def _could_report(truth: Truth, time: float) -> bool:
    """Whether the writer has lived to report, and the message had time to arrive."""
    reported = truth.after(time, REACTION_S)
    for act in truth.acts([Kind.KILL, Kind.FREEZE]):
        if time - REACTION_S < act.time < reported:
            return False

    has_quorum = max([time, *(act.answered for act in truth.acts([Kind.ISOLATE]))])
    return truth.after(has_quorum, PATIENCE_S + REACTION_S) < truth.end

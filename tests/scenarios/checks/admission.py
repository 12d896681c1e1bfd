"""The safe value is never refused, and other values are checked."""

import re
from collections.abc import Iterator
from itertools import pairwise

from plan import EDITS, Kind
from record import Act, Outcome

from .causes import leads_to
from .evidence import Evidence, Verdict, free_until
from .trips import Trip, certain_trips

HELD = "LAB3020"


def safe_is_accepted(evidence: Evidence) -> Iterator[Verdict]:
    for output in evidence.outputs.values():
        for act in _decided_setpoints(evidence, output.name):
            if output.is_safe(act.event.value):
                text = f"the safe value of {output.name} is accepted {act.answer}"
                yield Verdict(act.time, act.outcome == Outcome.ACCEPTED, text)


def limits_refuse(evidence: Evidence) -> Iterator[Verdict]:
    for output in evidence.outputs.values():
        for act in _decided_setpoints(evidence, output.name):
            value = act.event.value
            if not output.is_safe(value) and not output.is_within_limits(value):
                text = f"{output.name} = {value:g} is refused"
                yield Verdict(act.time, act.outcome == Outcome.REFUSED, text)


def trip_refuses(evidence: Evidence) -> Iterator[Verdict]:
    for trip, act in _setpoints_in_trips(evidence):
        if not _is_edited(evidence, trip.start, act.time):
            yield _is_blocked(evidence, trip, act)


def edit_keeps_latch(evidence: Evidence) -> Iterator[Verdict]:
    for trip, act in _setpoints_in_trips(evidence):
        if _is_edited(evidence, trip.start, act.time):
            yield _is_blocked(evidence, trip, act)


def edit_keeps_hold(evidence: Evidence) -> Iterator[Verdict]:
    """A tag that was held before an edit is held after it, unless the plan has named the hold."""
    for output in evidence.outputs.values():
        confirmations = evidence.requests(output.name, [Kind.CONFIRM])
        for held, later in pairwise(_decided_setpoints(evidence, output.name)):
            edits = [act for act in evidence.acts(EDITS) if held.time < act.time < later.time]
            if not held.answer.startswith(HELD) or not edits or output.is_safe(later.event.value):
                continue

            is_planned = any(re.search(r'(?<!")\b(hold|held)\b', act.answer) for act in edits)
            if not is_planned and later.answered < free_until(confirmations, held.time):
                holds = later.outcome == Outcome.REFUSED
                yield Verdict(later.time, holds, f"{output.name} is still held")


def _decided_setpoints(evidence: Evidence, name: str) -> list[Act]:
    decided = [act for act in evidence.record.acts if act.outcome != Outcome.UNKNOWN]
    return [act for act in decided if act.event.kind == Kind.SET and act.event.subject == name]


def _setpoints_in_trips(evidence: Evidence) -> Iterator[tuple[Trip, Act]]:
    for trip in certain_trips(evidence):
        for name in trip.interlock.outputs:
            for act in _decided_setpoints(evidence, name):
                is_inside = trip.settled < act.time and act.answered < trip.end
                if is_inside and not evidence.outputs[name].is_safe(act.event.value):
                    yield trip, act


def _is_edited(evidence: Evidence, start: float, end: float) -> bool:
    return any(start < act.time < end for act in evidence.acts(EDITS))


def _is_blocked(evidence: Evidence, trip: Trip, act: Act) -> Verdict:
    """The leader may learn of a trip late, so it is enough if the owner writes nothing."""
    output = evidence.outputs[act.event.subject]
    writes = evidence.writes(output.name, act.time, trip.end)
    is_written = any(not leads_to(evidence, output, write, output.safe) for write in writes)
    holds = act.outcome == Outcome.REFUSED or not is_written
    return Verdict(act.time, holds, f"{trip.interlock.name} blocks {output.name}")

"""A trip or a lost lease sends the safe action, and an interlock blocks only the other action."""

from collections.abc import Iterator

from plan import SAFE_ACTION, START_ACTION, Kind
from record import Outcome

from .evidence import ACKNOWLEDGED, PATIENCE_S, Evidence, Span, Verdict, free_spans, free_until
from .trips import Trip, certain_trips, is_fresh, lost_leases, possible_defeats, possible_trips


def safe_action_is_accepted(evidence: Evidence) -> Iterator[Verdict]:
    for act in evidence.record.acts:
        is_request = act.event.kind == Kind.RUN and act.event.subject == SAFE_ACTION
        if not is_request or act.outcome == Outcome.UNKNOWN:
            continue

        holds = act.outcome == Outcome.ACCEPTED
        deadline = evidence.after(act.answered, PATIENCE_S)
        if evidence.is_controlled(act.time, deadline):
            holds &= bool(evidence.writes(SAFE_ACTION, act.time))
        yield Verdict(act.time, holds, f"{SAFE_ACTION} is accepted and sent {act.answer}")


def trip_blocks_action(evidence: Evidence) -> Iterator[Verdict]:
    for trip in certain_trips(evidence):
        if START_ACTION not in trip.interlock.tags:
            continue

        requests = [act for act in evidence.record.acts if act.event.subject == START_ACTION]
        if any(act.time < trip.end for act in requests):
            holds = not evidence.writes(START_ACTION, trip.settled, trip.end)
            yield Verdict(trip.start, holds, f"{trip.interlock.name} blocks {START_ACTION}")


def trip_sends_safe_action(evidence: Evidence) -> Iterator[Verdict]:
    """It is sent until the device acknowledges it, even if the trip ends first."""
    hindrances = evidence.interruptions + evidence.retry_delays(SAFE_ACTION)

    for trip in _trips(evidence):
        releases = possible_defeats(evidence, trip.interlock)
        releases += evidence.requests(START_ACTION, [Kind.RUN])
        forcing = Span(trip.start, free_until(releases, trip.start))

        for start, end in free_spans(hindrances, forcing):
            deadline = evidence.after(start, PATIENCE_S)
            if deadline > end:
                continue

            # An earlier trip that may not have ended has sent it already.
            since = trip.start
            if not is_fresh(evidence, trip, SAFE_ACTION):
                starts = evidence.entries(START_ACTION, ACKNOWLEDGED, end=trip.start)
                since = max((write.time for write in starts), default=0)

            holds = bool(evidence.entries(SAFE_ACTION, ACKNOWLEDGED, since, deadline))
            yield Verdict(trip.start, holds, f"{SAFE_ACTION} is acknowledged by {deadline:.1f} s")
            break


def safe_action_is_sent_once(evidence: Evidence) -> Iterator[Verdict]:
    for trip in _trips(evidence):
        excuses = evidence.interruptions + evidence.stalls
        for other in evidence.interlocks:
            if other != trip.interlock and SAFE_ACTION in other.tags:
                excuses += possible_trips(evidence, other)

        end = min(trip.end, free_until(excuses, trip.start))
        requests = [act for act in evidence.acts([Kind.RUN], SAFE_ACTION) if act.time < end]
        if trip.settled < end:
            sent = evidence.entries(SAFE_ACTION, ACKNOWLEDGED, trip.start, end)
            holds = len(sent) <= 1 + len(requests)
            yield Verdict(trip.start, holds, f"the trip sends {SAFE_ACTION} once")


def lease_loss_sends_action(evidence: Evidence) -> Iterator[Verdict]:
    if SAFE_ACTION not in evidence.device["tags"]:
        return

    for act in lost_leases(evidence):
        holds = bool(evidence.writes(SAFE_ACTION, act.time, act.answered))
        holds |= evidence.is_announced("system/lease-loss/", act.time)
        yield Verdict(act.time, holds, f"{SAFE_ACTION} is sent before the lease ends")


def _trips(evidence: Evidence) -> Iterator[Trip]:
    for trip in certain_trips(evidence):
        if trip.interlock.forces and SAFE_ACTION in trip.interlock.tags:
            yield trip

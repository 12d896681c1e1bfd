"""A trip or a lost lease writes the safe values in order, and safe is proved, never assumed."""

from collections.abc import Iterator

from plan import SAFE_ACTION, TAKEOVERS, Kind
from record import Entry, Logged

from .causes import leads_to
from .evidence import ACKNOWLEDGED, PATIENCE_S, REACTION_S, REQUESTS, Evidence, Verdict, free_until
from .settings import POSITION_TIMEOUT_S_MAX, Output
from .trips import Trip, certain_trips, forced_outputs, is_fresh, lost_leases

NOT_SAFE = "system/not-safe/"
# The documented delay of the alarm `not-safe`.
NOT_SAFE_DELAY_S = 3
FIRST_PROGRESS_S_MAX = 60


def trip_writes_safe(evidence: Evidence) -> Iterator[Verdict]:
    """An output that has another value, or was set to one, gets its safe value or a step to it."""
    for trip, output in forced_outputs(evidence):
        deadline = evidence.after(trip.start, PATIENCE_S)
        if output.safe is None or not evidence.is_controlled(trip.start, deadline):
            continue

        # After a safe value that the device has not taken, the next attempt can be much later.
        earlier = evidence.writes(output.name, end=trip.start)[-1:]
        if earlier and output.is_safe(earlier[0].value) and earlier[0].kind != Logged.TAKEN:
            continue

        hindrances = evidence.faults(output.name) + evidence.retry_delays(output.name)
        if output.has_safe_rate and free_until(hindrances, trip.start) < deadline:
            continue

        if _was_set_on(evidence, output, trip) or _stays_on(evidence, output, trip):
            holds = _gets_safe_value(evidence, output, trip.start, deadline)
            yield Verdict(trip.start, holds, f"{output.name} gets its safe value")


def trip_undoes_reset(evidence: Evidence) -> Iterator[Verdict]:
    for trip, output in forced_outputs(evidence):
        for reset in evidence.entries(output.name, [Logged.DISPLACED], trip.start, trip.end):
            deadline = evidence.after(reset.time, PATIENCE_S)
            others = [span for span in evidence.faults(output.name) if span.start != reset.time]
            end = min(trip.end, free_until(others + evidence.interruptions, trip.start))
            if deadline < end and output.is_on(reset.value):
                holds = _gets_safe_value(evidence, output, reset.time, deadline)
                yield Verdict(reset.time, holds, f"{output.name} gets its safe value again")


def trip_stops_move(evidence: Evidence) -> Iterator[Verdict]:
    for trip, output in forced_outputs(evidence):
        deadline = evidence.after(trip.start, PATIENCE_S)
        if "stop" not in output.keys or not evidence.is_controlled(trip.start, deadline):
            continue

        is_moving = any(done.value == 0 for done in evidence.reads("done", trip.start)[:1])
        is_needed = is_moving or _stays_on(evidence, output, trip)
        # A device whose target is the safe value is on its way there. That move is not stopped.
        resets = evidence.entries(output.name, [Logged.DISPLACED], trip.start, trip.settled)
        targets = [evidence.value(output.name, trip.start), *(reset.value for reset in resets)]
        is_needed &= not any(map(output.is_safe, targets))

        if is_needed and _is_only_cause(evidence, output, trip):
            holds = bool(evidence.writes("halt", trip.start, deadline))
            yield Verdict(trip.start, holds, f"{output.name} gets its stop action")


def not_safe_alarm(evidence: Evidence) -> Iterator[Verdict]:
    """A forced output raises `not-safe` while its value, readback or `done` denies that it is."""
    for trip, output in forced_outputs(evidence):
        deadline = evidence.after(
            trip.start, _first_progress_s(evidence, trip, output) + PATIENCE_S
        )
        if deadline > trip.end or not evidence.is_controlled(trip.start, deadline):
            continue

        is_progressing = evidence.entries(
            output.name, [Logged.TAKEN, Logged.DISPLACED], trip.start, deadline
        )
        if output.has_safe_rate and is_progressing:
            continue

        is_denied = False
        for name in (output.name, output.readback):
            readings = evidence.reads(name, trip.start, deadline)
            is_denied |= {output.is_on(reading.value) for reading in readings} == {True}
        if "done" in output.keys:
            readings = evidence.reads("done", trip.settled, deadline)
            is_denied |= all(reading.value == 0 for reading in readings)

        if is_denied:
            holds = evidence.is_announced(NOT_SAFE, trip.start)
            yield Verdict(trip.start, holds, f"{output.name} raises not-safe")


def _first_progress_s(evidence: Evidence, trip: Trip, output: Output) -> float:
    """A device that has the safe value and reports a move gets the time that its tag declares."""
    end = evidence.after(trip.start, NOT_SAFE_DELAY_S + PATIENCE_S)
    has_safe_value = not output.is_on(evidence.value(output.name, end))
    done = evidence.reads("done", trip.settled, end)
    is_moving = "done" in output.keys and all(reading.value == 0 for reading in done)
    if not has_safe_value or not is_moving:
        return NOT_SAFE_DELAY_S

    limit_s = FIRST_PROGRESS_S_MAX if output.position == output.name else POSITION_TIMEOUT_S_MAX
    return max(NOT_SAFE_DELAY_S, min(output.verify_timeout_s, limit_s))


def lease_loss_writes_safe(evidence: Evidence) -> Iterator[Verdict]:
    """An isolated owner has only a moment for its writes. If it misses that, it must say so."""
    for act in lost_leases(evidence):
        for output in evidence.outputs.values():
            if output.is_on(evidence.value(output.name, act.time)):
                holds = _gets_safe_value(evidence, output, act.time, act.answered)
                holds |= evidence.is_announced("system/lease-loss/", act.time)
                yield Verdict(act.time, holds, f"{output.name} is safe before the lease ends")


def trip_keeps_order(evidence: Evidence) -> Iterator[Verdict]:
    for trip in certain_trips(evidence):
        if not trip.interlock.forces:
            continue

        started = {}
        for name in trip.interlock.tags:
            if writes := _ordered_writes(evidence, trip, name):
                started[name] = min(write.time for write in writes)

        if len(started) > 1:
            order = sorted(started, key=started.__getitem__)
            text = f"the writes start in the order {list(started)}; it was {order}"
            yield Verdict(trip.start, order == list(started), text)


def _ordered_writes(evidence: Evidence, trip: Trip, name: str) -> list[Entry]:
    """Returns the trip's writes for a tag, unless they may have waited for a reading."""
    writes = evidence.writes(name, trip.start, trip.settled)
    if name == SAFE_ACTION:
        has_other_cause = evidence.acts([Kind.RUN], name) or evidence.retry_delays(name)
        return writes if _is_only_trip(evidence, trip, name) and not has_other_cause else []

    output = evidence.outputs.get(name)
    if not output or not _stays_on(evidence, output, trip):
        return []
    if not _is_only_cause(evidence, output, trip):
        return []

    writes = [write for write in writes if output.is_safe(write.value)]
    if "stop" in output.keys:
        return writes + evidence.writes("halt", trip.start, trip.settled)

    readings = evidence.reads(name, evidence.before(trip.start, REACTION_S), trip.start)
    seems_safe = any(not output.is_on(reading.value) for reading in readings)
    return [] if output.has_safe_rate or seems_safe else writes


def _was_set_on(evidence: Evidence, output: Output, trip: Trip) -> bool:
    """Whether the output was last set to another value than the safe one, whatever it reads now."""
    requests = [act for act in evidence.acts(REQUESTS, output.name) if act.answered < trip.start]
    # The last write of a ramp to the safe value is only a step, if the output has got there first.
    if (
        requests
        and requests[-1].event.kind == Kind.SET
        and output.is_safe(requests[-1].event.value)
    ):
        return False

    return any(
        not output.is_safe(write.value)
        and not _was_found_safe(evidence, output, write.time, trip.start)
        for write in evidence.entries(output.name, ACKNOWLEDGED, end=trip.start)[-1:]
    )


def _was_found_safe(evidence: Evidence, output: Output, start: float, end: float) -> bool:
    """Whether the output fell to its safe value, and a new owner then took it over like that."""
    resets = evidence.entries(output.name, [Logged.DISPLACED], start, end)[-1:]
    return any(
        output.is_safe(reset.value) and reset.time < takeover.answered < end
        for reset in resets
        for takeover in evidence.acts(TAKEOVERS)
    )


def _stays_on(evidence: Evidence, output: Output, trip: Trip) -> bool:
    is_reset = evidence.entries(output.name, [Logged.DISPLACED], trip.start, trip.settled)
    return output.is_on(evidence.value(output.name, trip.start)) and not is_reset


def _gets_safe_value(evidence: Evidence, output: Output, start: float, end: float) -> bool:
    writes = evidence.writes(output.name, start, end)
    if output.has_safe_rate:
        return any(leads_to(evidence, output, write, output.safe) for write in writes)
    return any(output.is_safe(write.value) for write in writes)


def _is_only_trip(evidence: Evidence, trip: Trip, name: str) -> bool:
    if not is_fresh(evidence, trip, name):
        return False

    for other in evidence.interlocks:
        readings = evidence.reads(other.guard, trip.start, trip.settled)
        if other != trip.interlock and any(reading.value != 0 for reading in readings):
            return False

    return True


def _is_only_cause(evidence: Evidence, output: Output, trip: Trip) -> bool:
    """Whether nothing but this trip can have stopped the output or sent it to its safe value."""
    if not _is_only_trip(evidence, trip, output.name):
        return False

    requests = evidence.acts([Kind.SET, Kind.STOP], output.name)
    current = [act for act in requests if act.time < trip.start][-1:]
    current += [act for act in requests if trip.start <= act.time < trip.settled]
    if any(act.event.kind == Kind.STOP or output.is_safe(act.event.value) for act in current):
        return False

    last_write = evidence.writes(output.name, end=trip.start)[-1:]
    return not any(
        _gets_safe_value(evidence, output, write.time, trip.start) for write in last_write
    )

"""Works out which demands can explain a write, and how fast they may move the output."""

from plan import Kind
from record import Entry, Logged

from .evidence import ACKNOWLEDGED, PATIENCE_S, REACTION_S, Evidence, free_until
from .settings import EPSILON, Output, Pace, is_same
from .trips import possible_forcings


def requested_targets(evidence: Evidence, output: Output, time: float) -> list[float]:
    """Returns the operator's targets that no newer setpoint has replaced for certain."""
    known = evidence.before(time, PATIENCE_S)
    setpoints = evidence.accepted(Kind.SET, output.name)
    since = max((act.time for act in setpoints if act.answered < known), default=0)

    targets = []
    for act in evidence.acts([Kind.SET, Kind.PRESET], output.name):
        if since <= act.time < time:
            targets.append(act.event.rows.get(output.name, act.event.value))

    # A stop makes the position a setpoint, which a new owner may reassert.
    for stop in evidence.requests(output.name, [Kind.STOP]):
        if since <= stop.start < time:
            end = min(time, evidence.after(stop.end, REACTION_S))
            targets += [reading.value for reading in evidence.reads(output.name, stop.start, end)]

    return targets


def leads_to(evidence: Evidence, output: Output, write: Entry, target: float | None) -> bool:
    if target is None or output.pace_to(target).is_immediate:
        return is_same(write.value, target)

    recently = evidence.before(write.time, REACTION_S)
    origins = evidence.entries(output.name, ACKNOWLEDGED, end=write.time)[-1:]
    origins += evidence.reads(output.name, recently, write.time)
    origins += evidence.reads(output.readback, recently, write.time)

    values = [target, *(origin.value for origin in origins)]
    return min(values) - EPSILON <= write.value <= max(values) + EPSILON


def allowed_pace(evidence: Evidence, output: Output, write: Entry) -> Pace:
    """Returns the highest rate and the largest step among the demands that explain a write."""
    targets = requested_targets(evidence, output, write.time)
    paces = [output.pace_to(each) for each in targets if leads_to(evidence, output, write, each)]

    if leads_to(evidence, output, write, output.safe):
        since = _last_release(evidence, output, write.time)
        is_forced = free_until(possible_forcings(evidence, output), since) <= write.time
        if is_forced and (output.has_safe_rate or output.is_safe(write.value)):
            paces.append(output.forced_pace)

        is_taken_over = free_until(evidence.interruptions, since) <= write.time
        if is_taken_over and output.keys.get("takeover") == "safe":
            paces.append(output.safe_pace)

    if not paces:
        return output.pace_to(write.value)

    return Pace(
        rate_per_s=max(pace.rate_per_s for pace in paces),
        step_max=max(pace.step_max for pace in paces),
    )


def _last_release(evidence: Evidence, output: Output, time: float) -> float:
    """A forcing goes on after its cause has ended, until another setpoint reaches the device."""
    known = evidence.before(time, REACTION_S)

    releases = [0.0]
    for act in evidence.accepted(Kind.SET, output.name):
        if act.answered >= known or output.is_safe(act.event.value):
            continue

        writes = [write for write in evidence.writes(output.name, act.time) if write.time <= time]
        is_written = any(not output.is_safe(write.value) for write in writes)
        if is_written and writes[0].kind != Logged.REFUSED:
            releases.append(act.time)

    return max(releases)

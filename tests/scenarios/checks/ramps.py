"""No step is faster than the tag allows, and a ramp follows the device."""

import math
from collections.abc import Iterator
from typing import NamedTuple

from plan import Kind
from record import Entry, Logged

from .causes import allowed_pace
from .evidence import (
    ACKNOWLEDGED,
    ANSWERED_READS,
    PATIENCE_S,
    REACTION_S,
    Evidence,
    Verdict,
    free_until,
)
from .settings import Output, Pace, is_same
from .trips import possible_blocks, possible_forcings

# A step can already be on its way when the device sends a reading, so one reading proves nothing.
READINGS_MIN = 2


class Contradiction(NamedTuple):
    # The last write that the device has acknowledged.
    write: Entry
    # The reading after which the owner must know that the device is elsewhere.
    reading: Entry


def step_size(evidence: Evidence) -> Iterator[Verdict]:
    """Each write of a ramp is one step from its last write or from a recent reading."""
    for output in evidence.outputs.values():
        for write, pace in _steps(evidence, output).items():
            origins = evidence.entries(output.name, ACKNOWLEDGED, end=write.time)[-1:]
            origins += _recent_readings(evidence, output, write.time)
            text = f"{output.name} = {write.value:g} is a step of at most {pace.step_max:g}"
            yield Verdict(write.time, _is_one_step(pace, origins, write), text)


def mean_rate(evidence: Evidence) -> Iterator[Verdict]:
    """A series of small steps keeps the rate. A delay can bunch at most one step with the next."""
    for output in evidence.outputs.values():
        steps = _steps(evidence, output)
        series: list[Entry] = []
        for write, pace in steps.items():
            origin = evidence.value(output.name, write.time)
            is_small = abs(write.value - origin) <= pace.step_max
            if series and not (is_small and is_same(series[-1].value, origin)):
                series = []
            if series and steps[series[-1]] != pace:
                series = []

            if series:
                lead = max(
                    abs(write.value - step.value) - pace.rate_per_s * (write.time - step.time)
                    for step in series
                )
                text = f"{output.name} moves by at most {pace.rate_per_s:g} per second"
                yield Verdict(write.time, lead <= pace.step_max, text)
            series.append(write)


def ramp_keeps_interval(evidence: Evidence) -> Iterator[Verdict]:
    """A ramp writes once in each `ramp_interval`, and once more when it arrives."""
    for act in evidence.accepted(Kind.SET):
        output = evidence.outputs[act.event.subject]
        if not output.interval_s or output.is_safe(act.event.value):
            continue

        excuses = [span for span in evidence.requests(output.name) if span.start != act.time]
        excuses += evidence.interruptions + evidence.faults(output.name)
        excuses += possible_forcings(evidence, output)
        start = evidence.after(act.answered, REACTION_S)
        writes = evidence.writes(output.name, start, free_until(excuses, act.time))

        if writes:
            count_max = (writes[-1].time - act.time) / output.interval_s + 1
            text = f"{output.name} is written once in {output.interval_s:g} s"
            yield Verdict(act.time, len(writes) <= count_max, text)


def step_needs_reading(evidence: Evidence) -> Iterator[Verdict]:
    """No ramp steps while neither its output nor the output's position has a value."""
    for output in evidence.outputs.values():
        if not evidence.entries(output.name, [Logged.UNREADABLE]):
            continue

        for write in _steps(evidence, output):
            recent = [
                reading
                for name in {output.name, output.position}
                for reading in evidence.entries(name, ANSWERED_READS, end=write.time)[
                    -READINGS_MIN:
                ]
            ]
            holds = any(reading.kind == Logged.READ for reading in recent)
            yield Verdict(write.time, holds, f"{output.name} = {write.value:g} follows a reading")


def contradiction_alarm(evidence: Evidence) -> Iterator[Verdict]:
    """An operator's running ramp raises an alarm when the device is more than a step away."""
    if evidence.site["site"].get("resume_unattended"):
        return

    for output in evidence.ramped:
        excuses = evidence.interruptions + evidence.requests(output.name)
        excuses += possible_blocks(evidence, output) + possible_forcings(evidence, output)
        contradictions = list(_contradictions(evidence, output))

        for act in evidence.accepted(Kind.SET, output.name):
            end = free_until([span for span in excuses if span.start != act.time], act.time)
            started = evidence.after(act.answered, REACTION_S)
            for write, reading in contradictions:
                is_under_way = reading.time > started and write.time > act.answered
                is_finished = is_same(write.value, act.event.value)
                if not is_under_way or is_finished or output.is_safe(act.event.value):
                    continue

                if evidence.after(reading.time, PATIENCE_S + output.interval_s) < end:
                    alarms = ("system/ramp-", "system/outage/site")
                    holds = any(evidence.is_announced(alarm, act.time) for alarm in alarms)
                    yield Verdict(reading.time, holds, f"the ramp of {output.name} raises an alarm")
                break


def _steps(evidence: Evidence, output: Output) -> dict[Entry, Pace]:
    """Returns the writes that must keep a rate."""
    paces = {write: allowed_pace(evidence, output, write) for write in evidence.writes(output.name)}
    return {write: pace for write, pace in paces.items() if not pace.is_immediate}


def _contradictions(evidence: Evidence, output: Output) -> Iterator[Contradiction]:
    """Yields each write from which the device's readings differ by more than a step."""
    writes = evidence.entries(output.name, ACKNOWLEDGED)
    ends = [write.time for write in writes[1:]] + [math.inf]

    count = 0
    for write, end in zip(writes, ends, strict=False):
        if write.kind == Logged.TAKEN:
            count = 0

        for reading in evidence.reads(output.name, write.time, end):
            distance = abs(reading.value - write.value)
            count = count + 1 if distance > output.tolerance else 0
            if count >= READINGS_MIN and distance > output.pace.step_max:
                yield Contradiction(write, reading)
                break


def _recent_readings(evidence: Evidence, output: Output, time: float) -> list[Entry]:
    own = evidence.reads(output.name, end=time)[-READINGS_MIN:]
    return own + evidence.reads(output.readback, end=time)[-READINGS_MIN:]


def _is_one_step(pace: Pace, origins: list[Entry], write: Entry) -> bool:
    return any(abs(write.value - origin.value) <= pace.step_max for origin in origins)

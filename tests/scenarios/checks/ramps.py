"""No step is faster than the tag allows, and a ramp follows the device."""

import math
from collections.abc import Iterator
from typing import NamedTuple

from plan import Kind
from record import Entry, Logged

from .evidence import ACKNOWLEDGED, PATIENCE_S, REACTION_S, Evidence, Verdict, free_until
from .settings import Output, is_same
from .trips import possible_blocks, possible_forcings

# A step can already be on its way when the device sends a reading, so one reading proves nothing.
READINGS_MIN = 2


class Contradiction(NamedTuple):
    # The last write that the device has acknowledged.
    write: Entry
    # The reading after which the owner must know that the device is elsewhere.
    reading: Entry


def step_size(evidence: Evidence) -> Iterator[Verdict]:
    """Each write of a ramped output is one step from its last write or from a recent reading."""
    for output in evidence.ramped:
        for write in _steps(evidence, output):
            origins = evidence.entries(output.name, ACKNOWLEDGED, end=write.time)[-1:]
            origins += _recent_readings(evidence, output, write.time)
            text = f"{output.name} = {write.value:g} is a step of at most {output.step_max:g}"
            yield Verdict(write.time, _is_one_step(output, origins, write), text)


def mean_rate(evidence: Evidence) -> Iterator[Verdict]:
    """A series of small steps keeps the rate. A delay can bunch at most one step with the next."""
    for output in evidence.ramped:
        series: list[Entry] = []
        for write in _steps(evidence, output):
            origin = evidence.value(output.name, write.time)
            is_small = abs(write.value - origin) <= output.step_max
            if series and not (is_small and is_same(series[-1].value, origin)):
                series = []

            if series:
                lead = max(
                    abs(write.value - step.value) - output.rate_per_s * (write.time - step.time)
                    for step in series
                )
                text = f"{output.name} moves by at most {output.rate_per_s:g} per second"
                yield Verdict(write.time, lead <= output.step_max, text)
            series.append(write)


def follows_reading(evidence: Evidence) -> Iterator[Verdict]:
    """After readings that contradict a write, a ramp steps from those readings or not at all."""
    for output in evidence.ramped:
        steps = _steps(evidence, output)
        for _, reading in _contradictions(evidence, output):
            following = evidence.writes(output.name, reading.time)[:1]
            holds = all(
                _is_one_step(output, _recent_readings(evidence, output, write.time), write)
                for write in following
                if write in steps
            )
            text = f"the next step of {output.name} starts at its reading of {reading.value:g}"
            yield Verdict(reading.time, holds, text)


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

                if evidence.after(reading.time, PATIENCE_S) < end:
                    alarms = ("system/ramp-", "system/outage/site")
                    holds = any(evidence.is_announced(alarm, act.time) for alarm in alarms)
                    yield Verdict(reading.time, holds, f"the ramp of {output.name} raises an alarm")
                break


def _steps(evidence: Evidence, output: Output) -> list[Entry]:
    """Returns the writes that must keep the rate. A forced safe value is immediate."""
    forcings = possible_forcings(evidence, output)
    setpoints = evidence.accepted(Kind.SET, output.name)

    steps = []
    for write in evidence.writes(output.name):
        if output.is_safe(write.value):
            # The owner repeats a forced value after the trip, until there is a new setpoint.
            known = evidence.before(write.time, REACTION_S)
            since = max((act.time for act in setpoints if act.answered < known), default=0)
            if free_until(forcings, since) <= write.time:
                continue
        steps.append(write)
    return steps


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
            if count >= READINGS_MIN and distance > output.step_max:
                yield Contradiction(write, reading)
                break


def _recent_readings(evidence: Evidence, output: Output, time: float) -> list[Entry]:
    own = evidence.reads(output.name, end=time)[-READINGS_MIN:]
    return own + evidence.reads(output.readback, end=time)[-READINGS_MIN:]


def _is_one_step(output: Output, origins: list[Entry], write: Entry) -> bool:
    return any(abs(write.value - origin.value) <= output.step_max for origin in origins)

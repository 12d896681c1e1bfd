"""A route with the default settings is told of what has gone wrong at an output.

The operator waits only until a command is committed, and so sees none of this.
"""

import math
import re
from collections.abc import Iterator
from typing import NamedTuple

from plan import FULL_ROUTE, Kind
from record import Act, Logged, Page

from .evidence import PATIENCE_S, REACTION_S, Evidence, Verdict, free_until
from .settings import Output, is_same, seconds
from .trips import forced_outputs, possible_blocks, possible_forcings

FAILED = ("system/command-failed/", "system/ramp-failed/")
LOST = ("system/setpoint-lost/",)
SWITCHED_OFF = "system/switched-off/"
# A move fails when `done` has shown rest for this long, at a wrong value.
WRONG_REST_S = 10
# Both alarms have a delay of 5 s, which may start a poll and a commit after their cause.
DUE_S = 5 + 2 * REACTION_S


class Mishap(NamedTuple):
    output: Output
    time: float
    deadline: float
    # Any of these alarms can report it.
    alarms: tuple[str, ...]


def failed_command_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    for mishap in _failures(evidence):
        holds = bool(_reports(evidence, mishap))
        yield Verdict(mishap.time, holds, f"the failed command of {mishap.output.name} is sent")


def lost_setpoint_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    for mishap in _losses(evidence):
        holds = bool(_reports(evidence, mishap))
        yield Verdict(mishap.time, holds, f"the lost setpoint of {mishap.output.name} is sent")


def new_cause_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    """A page about one output does not stand for another, and an acknowledged one for none."""
    for mishap in (*_failures(evidence), *_losses(evidence)):
        reports = _reports(evidence, mishap)
        fresh = [
            page
            for page in reports
            if _names(page, mishap.output) and not _is_acknowledged(evidence, page, mishap.time)
        ]

        if fresh != reports:
            yield Verdict(mishap.time, bool(fresh), f"a new page names {mishap.output.name}")


def trip_switch_off_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    """No priority, earlier message or acknowledgement replaces a message that names the output."""
    for trip, output in forced_outputs(evidence):
        writes = evidence.entries(output.name, [Logged.TAKEN], trip.start, trip.end)
        for write in writes:
            was_on = output.is_on(evidence.value(output.name, write.time - 0.001))
            deadline = evidence.after(write.time, PATIENCE_S)
            if not (was_on and output.is_safe(write.value)) or output.has_safe_rate:
                continue

            # The owner must have been able to see that it was on, and to report that.
            since = evidence.before(write.time, PATIENCE_S)
            resets = evidence.entries(output.name, [Logged.DISPLACED], since, write.time)
            own_faults = {reset.time for reset in resets if reset.time > trip.settled}
            faults = [span for span in evidence.faults(output.name) if span.start not in own_faults]
            setpoints = evidence.acts([Kind.SET], output.name)
            is_requested = any(output.is_safe(act.event.value) for act in setpoints)
            if is_requested or free_until(faults + evidence.interruptions, since) <= deadline:
                continue

            begun = max([trip.start, *own_faults])
            pages = [
                page for page in evidence.pages(SWITCHED_OFF) if begun <= page.time <= deadline
            ]
            holds = any(_names(page, output) for page in pages)
            yield Verdict(write.time, holds, f"the pager learns that {output.name} is off")


def switching_off_has_cause(evidence: Evidence) -> Iterator[Verdict]:
    has_policy = any(each.keys.get("takeover") == "safe" for each in evidence.outputs.values())
    # An edit renames an interlock by appending "-new".
    trips = tuple(
        f"interlock/{each.name}{suffix}"
        for each in evidence.interlocks
        if each.forces
        for suffix in ("/tripped", "-new")
    )

    for page in evidence.pages(SWITCHED_OFF):
        holds = has_policy and not evidence.is_controlled(0, page.time)
        holds |= bool(evidence.pages(trips, FULL_ROUTE))
        holds |= _has_tripped_without_quorum(evidence, page)
        holds |= _resembles_unreported_trip(evidence, page)
        yield Verdict(page.time, holds, f"a takeover policy or a trip has caused {page.alarm}")


def exempt_tag_is_quiet(evidence: Evidence) -> Iterator[Verdict]:
    for output in evidence.outputs.values():
        resets = evidence.entries(output.name, [Logged.DISPLACED])
        if resets and _is_exempt(evidence, output):
            holds = not any(_names(page, output) for page in evidence.pages(LOST, FULL_ROUTE))
            yield Verdict(resets[0].time, holds, f"no lost setpoint of {output.name} is sent")


def _has_tripped_without_quorum(evidence: Evidence, page: Page) -> bool:
    """Whether the device has reported a violation to an owner that could not report the trip.

    If that trip ends before the quorum returns, only its switch-off is announced.
    """
    for interlock in evidence.interlocks:
        readings = evidence.reads(interlock.guard, end=page.time) if interlock.forces else []
        for reading in readings:
            reported = evidence.after(reading.time, REACTION_S)
            if reading.value != 0 and not evidence.is_controlled(reading.time, reported):
                return True

    return False


def _resembles_unreported_trip(evidence: Evidence, page: Page) -> bool:
    """Whether a new owner may have found a protected output at its safe value, and left it there.

    A reset of the device, an ignored write and a lost lease leave the same signs as a trip that was
    not reported.
    """
    for output in evidence.outputs.values():
        is_latching = any(each.latches and output.name in each.tags for each in evidence.interlocks)
        if not (is_latching and _names(page, output)):
            continue

        goes_safe = evidence.device.get("on_lease_loss") == "safe"
        is_reasserted = output.keys.get("takeover") == "reassert"
        if goes_safe and is_reasserted and not evidence.is_controlled(0, page.time):
            return True

        for reset in evidence.entries(output.name, [Logged.DISPLACED], end=page.time):
            if output.is_safe(reset.value) and not evidence.is_controlled(reset.time, page.time):
                return True

        for write in evidence.entries(output.name, [Logged.IGNORED], end=page.time):
            reads = evidence.reads(output.name, end=page.time)
            is_left_safe = output.is_safe(reads[-1].value) and not output.is_safe(write.value)
            if is_left_safe and not evidence.is_controlled(write.time, page.time):
                return True

    return False


def _verification_s(evidence: Evidence, output: Output, written: float) -> float:
    """Returns after how long an ignored write has failed for certain, or infinity."""
    verify = output.keys.get("verify", {})
    timeout_s = seconds(verify["timeout"]) if "timeout" in verify else math.inf

    flags = evidence.reads("done", written, evidence.after(written, WRONG_REST_S + REACTION_S))
    if "done" in output.keys and all(flag.value for flag in flags):
        return min(timeout_s, WRONG_REST_S)
    return timeout_s


def _failures(evidence: Evidence) -> Iterator[Mishap]:
    """Yields the setpoints that the device has refused, or has ignored until their timeout."""
    for act in evidence.accepted(Kind.SET):
        output = evidence.outputs[act.event.subject]
        writes = evidence.writes(output.name, act.time)
        if act.answer or not writes or output.is_safe(act.event.value):
            continue

        first = writes[0]
        if first.kind == Logged.REFUSED and not evidence.acts([Kind.BUSY], output.name):
            deadline = evidence.after(first.time, DUE_S)
        elif first.kind == Logged.IGNORED and "ramp" not in output.keys:
            deadline = evidence.after(
                first.time, _verification_s(evidence, output, first.time) + DUE_S
            )
        else:
            continue

        is_taken = bool(evidence.entries(output.name, [Logged.TAKEN], act.time, deadline))
        if not is_taken and _stays_wrong(evidence, act, first.time, deadline):
            yield Mishap(output, first.time, deadline, FAILED)


def _losses(evidence: Evidence) -> Iterator[Mishap]:
    """Yields the resets of outputs that had come to rest at their setpoints."""
    for act in evidence.accepted(Kind.SET):
        output = evidence.outputs[act.event.subject]
        resets = evidence.entries(output.name, [Logged.DISPLACED], act.time)
        if not resets or not _is_watched(evidence, output):
            continue

        reset = resets[0].time
        settled = evidence.before(reset, REACTION_S)
        deadline = evidence.after(reset, DUE_S)
        if settled < act.answered or free_until(evidence.faults(output.name), act.time) < reset:
            continue

        has_arrived = is_same(evidence.value(output.name, settled), act.event.value)
        if "done" in output.keys:
            has_arrived &= all(done.value for done in evidence.reads("done", settled, reset))

        is_rewritten = bool(evidence.writes(output.name, settled, deadline))
        if has_arrived and not is_rewritten and _stays_wrong(evidence, act, reset, deadline):
            # A move that outlasts its timeout has failed, and has no setpoint to lose.
            alarms = LOST + FAILED if "done" in output.keys else LOST
            yield Mishap(output, reset, deadline, alarms)


def _stays_wrong(evidence: Evidence, act: Act, start: float, end: float) -> bool:
    """Whether the output is far from a setpoint that nothing can have replaced."""
    output = evidence.outputs[act.event.subject]
    excuses = [span for span in evidence.requests(output.name) if span.start != act.time]
    excuses += possible_blocks(evidence, output) + possible_forcings(evidence, output)
    if free_until(excuses + evidence.interruptions, act.time) <= end:
        return False
    if evidence.entries(output.name, [Logged.UNREADABLE], act.time, end):
        return False

    readings = evidence.reads(output.readback, start, end)
    return all(abs(each.value - act.event.value) > 2 * output.tolerance for each in readings)


def _is_exempt(evidence: Evidence, output: Output) -> bool:
    return not all(keys.get("setpoint_alarm", True) for keys in (evidence.device, output.keys))


def _is_watched(evidence: Evidence, output: Output) -> bool:
    """A separate readback has a longer delay, and a `discrepancy` replaces the system alarm."""
    has_own_alarm = any(alarm["type"] == "discrepancy" for alarm in output.keys.get("alarms", []))
    if has_own_alarm or output.readback != output.name or _is_exempt(evidence, output):
        return False
    return "safe" in output.keys or "ramp" in output.keys


def _reports(evidence: Evidence, mishap: Mishap) -> list[Page]:
    return [page for page in evidence.pages(mishap.alarms) if page.time <= mishap.deadline]


def _names(page: Page, output: Output) -> bool:
    return bool(re.search(rf"\b{output.name}\b", page.text))


def _is_acknowledged(evidence: Evidence, page: Page, by: float) -> bool:
    acts = evidence.acknowledgements(page.alarm)
    return any(page.time < act.time and act.answered < by for act in acts)

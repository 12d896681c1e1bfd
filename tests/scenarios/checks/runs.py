"""A run ends as done with the right rows, or pauses and pages. Its user resumes each pause."""

import math
from collections.abc import Iterator
from itertools import pairwise

from plan import (
    GAUGE,
    LEVEL,
    MAGNET,
    MOVER,
    PARKED_LEVEL,
    PROGRAM,
    RUN_GUARD,
    TAKEOVERS,
    Kind,
    device_name,
)
from record import Act, Entry, Logged, Pause, Row

from .evidence import PATIENCE_S, REACTION_S, Evidence, Span, Verdict, free_until
from .settings import is_same, seconds

# A failover with the default timing and the start of the gauge's driver take longer than this.
FAILOVER_S_MIN = 4
# How long the manual lets a reading differ before `setpoint-lost` is raised.
LOSS_DELAY_S = 5
# Each pause adds to the warning of its run. Its reader must learn that a row is missing.
DROPPED = "dropped"


def run_ends_done(evidence: Evidence) -> Iterator[Verdict]:
    """Only a setpoint that meets a trip, a safe value or a reset may fail the run. That pages."""
    run = evidence.run
    if run.state == "failed" and _may_have_lost_command(evidence):
        alarm = f"{run.devices[PROGRAM]['segment']}/{device_name(evidence.name, PROGRAM)}/failed"
        yield Verdict(run.ended, bool(evidence.pages(alarm)), "the pager learns of the failed run")
        return

    text = f"the run is done; it is {run.state} with {len(run.rows)} rows. {run.message}"
    yield Verdict(run.ended, run.state == "done", text)


def run_pause_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    """Nobody acknowledges the first page, so those of later pauses may be merged with it."""
    program = device_name(evidence.name, PROGRAM)
    for pause in evidence.run.pauses[:1]:
        pages = [page for page in evidence.record.pages if page.tells_of_pause(program)]
        holds = any(page.time <= pause.attended for page in pages)
        yield Verdict(pause.seen, holds, f"the pager learns that {program} is paused")


def run_pause_has_cause(evidence: Evidence) -> Iterator[Verdict]:
    causes = [loss.time for loss in _losses(evidence) if not _is_opted_out(evidence, loss)]
    for takeover in evidence.acts(TAKEOVERS):
        is_too_long = seconds(evidence.site["site"].get("resume_within", "5m")) < FAILOVER_S_MIN
        if is_too_long or not _is_repeatable(evidence):
            causes.append(takeover.time)

    for pause in evidence.run.pauses:
        holds = any(cause < pause.resumed for cause in causes)
        yield Verdict(pause.seen, holds, "a run that has lost nothing continues by itself")


def command_awaits_verdict(evidence: Evidence) -> Iterator[Verdict]:
    """The next level is neither refused nor written before the new owner has read the gauge."""
    run = evidence.run
    if run.state == "failed" and _may_have_lost_command(evidence):
        return

    for takeover, connected in _new_owners(evidence):
        reached = _latest_level(evidence, connected)
        if reached >= run.targets[-1]:
            continue

        writes = [write for write in evidence.writes(LEVEL, connected) if write.value > reached]
        holds = bool(writes and evidence.reads(RUN_GUARD, connected, writes[0].time))
        yield Verdict(takeover.time, holds, "the next level follows a new reading of the gauge")


def setter_is_repeated(evidence: Evidence) -> Iterator[Verdict]:
    if not _is_repeatable(evidence):
        return

    for call, connected in _interrupted_setters(evidence):
        holds = any(write.value == call.value for write in evidence.writes(MOVER, connected))
        yield Verdict(call.time, holds, f"the setter is called again with {call.value:g}")


def setter_waits_for_user(evidence: Evidence) -> Iterator[Verdict]:
    if _is_repeatable(evidence):
        return

    for call, connected in _interrupted_setters(evidence):
        pauses = _pauses_after(evidence, connected)
        holds = bool(pauses) and not evidence.writes(MOVER, connected, pauses[0].attended)
        yield Verdict(call.time, holds, "the run pauses, and its setter is not called again")


def stale_input_trips(evidence: Evidence) -> Iterator[Verdict]:
    # Without a quorum, no node can write.
    if evidence.acts([Kind.ISOLATE]):
        return

    (interlock,) = evidence.interlocks
    for stale in _stale_spans(evidence):
        deadline = evidence.after(stale.start, REACTION_S)
        is_replaced = evidence.entries("", [Logged.CONNECTION], stale.start - PATIENCE_S, stale.end)
        if deadline > stale.end or is_replaced:
            continue

        holds = not any(write.value for write in evidence.writes(LEVEL, deadline, stale.end))
        if interlock.forces:
            holds &= evidence.value(LEVEL, stale.end) == 0
        yield Verdict(stale.start, holds, "the interlock trips at the gauge's max_age")


def short_max_age_warns(evidence: Evidence) -> Iterator[Verdict]:
    (interlock,) = evidence.interlocks
    is_short = seconds(interlock.keys["max_age"]) < FAILOVER_S_MIN
    lines = evidence.run.site_check.splitlines()
    is_warned = any(interlock.name in line and "max_age" in line for line in lines)
    yield Verdict(0, is_warned == is_short, "`site check` warns only if max_age is too short")


def rows_are_right(evidence: Evidence) -> Iterator[Verdict]:
    for row in evidence.run.rows:
        has_level = is_same(row.level, row.target) or _may_lack_level(evidence, row)
        holds = has_level and is_same(row.field, row.target)
        text = f"the row is measured at {row.target:g}; it has {row.level:g} and {row.field:g}"
        yield Verdict(row.time, holds, text)


def rows_are_complete(evidence: Evidence) -> Iterator[Verdict]:
    """Each point has one row, in order. A pause may drop the row that it holds, with a warning."""
    run = evidence.run
    if run.state != "done":
        return

    stored = [row.target for row in run.rows]
    paused = [_latest_level(evidence, pause.attended) for pause in run.pauses]
    droppable = paused if DROPPED in run.warning else []
    expected = [target for target in run.targets if target in stored or target not in droppable]
    yield Verdict(run.ended, stored == expected, f"the rows are {expected}; they are {stored}")


def forced_run_pauses(evidence: Evidence) -> Iterator[Verdict]:
    """The row of a point whose level was forced or lost waits until a user resumes the run."""
    if not _pauses_when_forced(evidence):
        return

    # A level that returns within the delay of its alarm pauses nothing.
    is_reasserted = evidence.outputs[LEVEL].keys.get("takeover") == "reassert"
    seen_s = LOSS_DELAY_S + PATIENCE_S if is_reasserted else REACTION_S

    for number, row in enumerate(evidence.run.rows):
        for loss in _losses_of_row(evidence, row):
            is_forced = loss.kind == Logged.TAKEN
            is_seen = _has_owner(evidence, loss.time, evidence.after(loss.time, seen_s))
            if (is_forced or is_seen) and evidence.after(loss.time, REACTION_S) < row.time:
                pauses = _pauses_after(evidence, loss.time)
                holds = any(pause.row_count <= number for pause in pauses)
                yield Verdict(loss.time, holds, f"the run pauses before row {number}")


def removal_cleans_up(evidence: Evidence) -> Iterator[Verdict]:
    """The source has the cleanup's level before the removal of the program is confirmed."""
    if removal := evidence.run.removal:
        holds = removal.state == "stopped" and removal.levels[-1:] == (PARKED_LEVEL,)
        found = f"it is {removal.state}, and the source took {list(removal.levels)}"
        yield Verdict(removal.asked, holds, f"the run stops and parks its source first; {found}")


def _may_lack_level(evidence: Evidence, row: Row) -> bool:
    """Whether the manual allows that this row was measured at another level."""
    is_unattended = evidence.site["site"].get("resume_unattended", False)
    ignores_forcing = not _pauses_when_forced(evidence)

    for loss in _losses_of_row(evidence, row):
        if _is_trip(evidence, loss):
            # A run in an unattended site does not wait for an owner that is slow to answer.
            is_early = row.time <= evidence.after(loss.time, REACTION_S)
            if ignores_forcing or (is_unattended and is_early):
                return True
        elif is_unattended and (ignores_forcing or loss.kind == Logged.DISPLACED):
            return True

        if ignores_forcing and _has_owner(evidence, loss.time, loss.time):
            return True

    return False


def _has_owner(evidence: Evidence, start: float, end: float) -> bool:
    """Whether no takeover was under way. One after which a level is missing has its own rules."""
    takeovers = [Span(act.time, act.answered) for act in evidence.acts(TAKEOVERS)]
    return end < free_until(takeovers, start)


def _may_have_lost_command(evidence: Evidence) -> bool:
    """Whether the run has ended at a level's setpoint, whose value may have been replaced."""
    run = evidence.run
    sent = run.rows[-1].time if run.rows else 0
    # The field is set after the level. But its row may have been dropped, with a warning.
    if evidence.writes(MOVER, sent) and DROPPED not in run.warning:
        return False

    causes = _possible_trips(evidence)
    causes += [Span(each.time, each.time) for each in evidence.writes(LEVEL) if each.value == 0]
    causes += _takeovers_with_loss(evidence)
    causes += [Span(each.time, each.time) for each in evidence.entries(LEVEL, [Logged.DISPLACED])]
    return free_until(causes, sent) <= run.ended


def _takeovers_with_loss(evidence: Evidence) -> Iterator[Span]:
    """Yields the time from a takeover's start until its safe value, or a reset, replaces a level.
    An open command can end before the device has the safe value.
    """
    for takeover in evidence.acts(TAKEOVERS):
        end = evidence.after(takeover.answered, REACTION_S)
        for loss in _losses(evidence):
            if takeover.time <= loss.time <= end:
                yield Span(takeover.time, loss.time)


def _losses(evidence: Evidence) -> list[Entry]:
    """Returns the safe values and the resets that have replaced a level."""
    changes = evidence.entries(LEVEL, [Logged.TAKEN, Logged.DISPLACED])
    return [change for before, change in pairwise(changes) if before.value and not change.value]


def _losses_of_row(evidence: Evidence, row: Row) -> Iterator[Entry]:
    for loss in _losses(evidence):
        if loss.time < row.time and is_same(evidence.value(LEVEL, loss.time), row.target):
            yield loss


def _latest_level(evidence: Evidence, time: float) -> float:
    """Returns the target of the point that the run has reached. The targets only rise."""
    return max((write.value for write in evidence.writes(LEVEL, end=time)), default=0)


def _stale_spans(evidence: Evidence) -> Iterator[Span]:
    (interlock,) = evidence.interlocks
    for reading, following in pairwise(evidence.reads(RUN_GUARD)):
        expiry = reading.time + seconds(interlock.keys["max_age"])
        if expiry < following.time:
            yield Span(expiry, following.time)


def _possible_trips(evidence: Evidence) -> list[Span]:
    """A takeover is not among them, because a missing verdict is no trip."""
    (interlock,) = evidence.interlocks
    # The node gets a reading later than the device sends it, so half the age is suspect.
    gap_s_max = seconds(interlock.keys["max_age"]) / 2

    spans = []
    for reading, following in pairwise(evidence.reads(RUN_GUARD)):
        if reading.value or following.time - reading.time > gap_s_max:
            spans.append(Span(reading.time, evidence.after(following.time, REACTION_S)))
    return spans


def _is_trip(evidence: Evidence, loss: Entry) -> bool:
    is_in_trip = free_until(_possible_trips(evidence), loss.time) == loss.time
    return loss.kind == Logged.TAKEN and is_in_trip


def _is_opted_out(evidence: Evidence, loss: Entry) -> bool:
    """A takeover pauses even such a run, if the level is still lost then."""
    if _pauses_when_forced(evidence) or not _is_trip(evidence, loss):
        return False

    levels = [write.time for write in evidence.writes(LEVEL, loss.time) if write.value]
    return evidence.is_controlled(loss.time, min(levels, default=math.inf))


def _new_owners(evidence: Evidence) -> Iterator[tuple[Act, float]]:
    """Yields each takeover of the instruments, with the time of the source's new connection."""
    if evidence.run.devices[GAUGE]["segment"] != evidence.device["segment"]:
        return

    for takeover in evidence.acts(TAKEOVERS):
        end = min(evidence.after(takeover.answered, PATIENCE_S), evidence.run.ended)
        for connection in evidence.entries("", [Logged.CONNECTION], takeover.time, end)[:1]:
            yield takeover, connection.time


def _interrupted_setters(evidence: Evidence) -> Iterator[tuple[Entry, float]]:
    """Yields each call that has not seen its arrival, and when the new owner connected."""
    for _, connected in _new_owners(evidence):
        for call in evidence.writes(MOVER, end=connected)[-1:]:
            # Only the setter reads this flag. A call in its first step is not yet confirmed.
            flags = evidence.reads("done", call.time, connected)
            if len(flags) > 1 and not any(flag.value for flag in flags):
                yield call, connected


def _pauses_after(evidence: Evidence, time: float) -> list[Pause]:
    return [pause for pause in evidence.run.pauses if pause.resumed > time]


def _is_repeatable(evidence: Evidence) -> bool:
    return evidence.run.devices[MAGNET]["class"] == "RepeatableMagnet"


def _pauses_when_forced(evidence: Evidence) -> bool:
    return evidence.run.devices[PROGRAM]["class"] in ("Sweep", "SweepProcedure")

"""Judges one device's history by its instrument's own logs. It does no I/O, and all times are in
seconds.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from typing import NamedTuple

from rig.instrument import Event

READBACKS = {"heater": "power", "trim": "trim", "target": "position"}
# The time after which every node has had a reading of an open door, once an owner has acted on it.
TRIP_SPREAD_S = 1


@dataclass
class NodeFault:
    """`kind` is "kill", "freeze", or the switch whose cable is pulled: "lan" or "field"."""

    node: str
    kind: str
    start: float
    end: float = inf
    # The session of a killed process can outlast the node's restart, and can be granted a segment.
    session_ended: float | None = None


class Verified(NamedTuple):
    tag: str
    value: float
    sent: float
    reported: float


class Grant(NamedTuple):
    time: float
    node: str
    has_reported_control: bool


@dataclass
class History:
    """The site has three nodes. A client sets `trim` throughout, and the door stays open once it
    has opened.
    """

    start: float
    end: float
    door_opened: float = inf
    faults: list[NodeFault] = field(default_factory=list)
    writes: list[Event] = field(default_factory=list)
    changes: list[Event] = field(default_factory=list)
    # The time at which each value was requested.
    sent: dict[float, float] = field(default_factory=dict)
    verified: list[Verified] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)

    def can_control(self, time: float) -> bool:
        """Whether there is a majority, and one of its nodes reaches the devices."""
        active = [fault for fault in self.faults if fault.start <= time < fault.end]
        return (
            len({fault.node for fault in active if fault.kind != "field"}) < 2
            and len({fault.node for fault in active}) < 3
        )

    def calm_periods(self) -> list[tuple[float, float]]:
        """Returns the periods in which control is possible, and no fault begins or ends."""
        times = {self.start, self.end} | {
            time for fault in self.faults for time in (fault.start, fault.end) if time < self.end
        }
        return [(start, end) for start, end in pairwise(sorted(times)) if self.can_control(start)]

    def spans(self, name: str) -> Iterator[tuple[float, float, float]]:
        """Yields each value of a variable, with its start and its end."""
        changes = [change for change in self.changes if change.name == name]
        for change, following in pairwise([*changes, Event(inf, name, 0)]):
            yield change.value, change.time, following.time


def unsafe_outputs(history: History, limit_s: float) -> Iterator[str]:
    """Rule 1: with an open door, the heater is off within the limit, and no later command switches
    it on.
    """
    for start, end in history.calm_periods():
        due = max(start, history.door_opened) + limit_s
        if any(
            power and max(since, due) < min(until, end)
            for power, since, until in history.spans("power")
        ):
            yield f"rule 1: the heater is on with an open door after {due - history.start:.1f} s"
    writes = [
        write
        for write in history.writes
        if write.name == "heater" and write.time > history.door_opened
    ]
    forced = next((write.time for write in writes if write.value == 0), inf)
    # An earlier command can still arrive from a frozen owner, because most of these devices have no
    # fence.
    for write in writes:
        if history.sent.get(write.value, -inf) > forced + TRIP_SPREAD_S:
            yield (
                f"rule 1: the heater got {write.value} at {write.time - history.start:.1f} s, "
                "after its safe value"
            )


def false_verifications(history: History) -> Iterator[str]:
    """Rule 3: the readback had the value between the request and the report."""
    for command in history.verified:
        spans = history.spans(READBACKS[command.tag])
        if not any(
            value == command.value and since <= command.reported and until >= command.sent
            for value, since, until in spans
        ):
            yield (
                f"rule 3: {command.tag} = {command.value} was verified at "
                f"{command.reported - history.start:.1f} s, but had not arrived"
            )


def control_gaps(history: History, limit_s: float) -> Iterator[str]:
    """Rule 7: while control is possible, commands arrive without a pause above the limit."""
    for start, end in history.calm_periods():
        arrivals = [
            write.time
            for write in history.writes
            if write.name == "trim" and start < write.time < end
        ]
        for earlier, later in pairwise([start, *arrivals, end]):
            if later - earlier > limit_s:
                yield (
                    f"rule 7: no command arrived from {earlier - history.start:.1f} s to "
                    f"{later - history.start:.1f} s"
                )


def failed_takeovers(history: History) -> Iterator[str]:
    """Each new owner gains control, unless it has a fault itself or control is impossible while it
    owns the segment.
    """
    for grant, following in pairwise([*sorted(history.grants), Grant(history.end, "", False)]):
        has_written = any(grant.time < write.time < following.time for write in history.writes)
        faults = [
            fault
            for fault in history.faults
            if fault.start < following.time and fault.end > grant.time
        ]
        is_explained = any(
            fault.node == grant.node or not history.can_control(max(fault.start, grant.time))
            for fault in faults
        )
        is_explained |= any(
            fault.node == grant.node and fault.start < grant.time <= (fault.session_ended or 0)
            for fault in history.faults
        )
        if not (grant.has_reported_control or has_written or is_explained):
            yield (
                f"takeover: {grant.node} got the segment at {grant.time - history.start:.1f} s, "
                "and never gained control"
            )


def violations(history: History, limit_s: float) -> list[str]:
    return [
        *unsafe_outputs(history, limit_s),
        *false_verifications(history),
        *control_gaps(history, limit_s),
        *failed_takeovers(history),
    ]

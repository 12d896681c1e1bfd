"""The plan that keeps a measurement from overtaking the same client's earlier setpoints.

| The setpoint | The measurement |
|---|---|
| Is not yet written | Waits |
| Is written, and its readback follows promptly | Waits for it |
| Is written, and has no readback | Begins |
| Ramps, or its device moves | Begins, and is marked |
| Has failed | Begins, is marked, and warns |

"written" alone is too early. An instrument that does not acknowledge a command may still have it in
its input buffer, and only the readback shows that it was executed.
"""

from __future__ import annotations

import warnings
from collections.abc import Collection

from .._formats._time import Duration
from .._rpc._core import Plan, Sleep
from .._rpc._open_setpoints import OpenSetpoint
from .._rpc._session import Session
from .._rpc._wire import Message, enum_name, pb
from ..errors import Rejected, SetpointWarning, StillGoing
from ._commands import UNKNOWN_COMMAND, WAIT_MS, _has_reached, _level, _outcome
from ._hints import _caller_level
from ._wait_limit import WaitLimit, fetch_write_times, known_write_times

# The first wait of a request. A node does not end it when a ramp begins, so it is short. It then
# doubles.
_FIRST_WAIT_MS = 20
# Most readbacks arrive within this time. Only a slower one is worth fetching the configuration.
_READBACK_S = 0.25
# How often a measurement checks whether another thread or task has sent its setpoint.
_SENDING_POLL_S = 0.005


def await_earlier_setpoints(
    session: Session, timeout: Duration | None, *, replaced: Collection[str] = ()
) -> Plan[tuple[str, ...]]:
    """Returns the tags that are unsettled. It ignores the `replaced` ones, which are set next."""
    setpoints = [each for each in session.setpoints.all() if each.tag not in replaced]
    if not setpoints:
        return ()

    sender = session.sender()
    if timeout is None and sender:
        timeout = sender.time_left
    until = session.until(timeout)

    unsettled: list[OpenSetpoint] = []
    for setpoint in setpoints:
        if timeout is None:
            until = session.until()
        limit = WaitLimit(session, until, is_fixed=timeout is not None)
        is_settled = yield from _await_setpoint(session, setpoint, limit)
        if not is_settled:
            unsettled.append(setpoint)
    return tuple(sorted({setpoint.tag for setpoint in unsettled}))


def _await_setpoint(session: Session, setpoint: OpenSetpoint, limit: WaitLimit) -> Plan[bool]:
    """Returns whether the setpoint is settled."""
    clock = session.nodes.clock

    # The site may not know a setpoint that another thread or task is still sending.
    while clock.monotonic() < setpoint.sending_until and limit.time_left() > 0:
        yield Sleep(_SENDING_POLL_S)

    written_at: float | None = None
    wait_ms = 0 if setpoint.is_moving else _FIRST_WAIT_MS
    while True:
        asked_at = clock.monotonic()
        status = yield from _status(session, setpoint, wait_ms, limit)
        if status is None:
            session.setpoints.discard(setpoint.id, setpoint.tag)
            return True
        if _has_reached(status, "verified"):
            return _end(session, setpoint, status)

        if _has_reached(status, "written"):
            written_at = clock.monotonic() if written_at is None else written_at
            is_slow = setpoint.is_moving or clock.monotonic() - written_at >= _READBACK_S
            # From version 0.5, a node does not wait for a tag without a readback.
            is_early = clock.monotonic() - asked_at < wait_ms / 1e3
            times = known_write_times(session, status.tag)
            if times is None and (is_slow or is_early):
                times = yield from fetch_write_times(session, status.tag)

            if times and not times.has_readback:
                session.setpoints.discard(setpoint.id, setpoint.tag)
                return True
            setpoint.is_moving = bool(times and times.is_move and is_slow)
        else:
            setpoint.is_moving = status.HasField("ramp")

        if setpoint.is_moving:
            return False

        yield from limit.extend(status)
        if limit.time_left() <= 0:
            raise _timed_out(session, status)
        yield from session.nodes.switch_if_partitioned(session.nodes.order[0])
        wait_ms = min(max(2 * wait_ms, _FIRST_WAIT_MS), WAIT_MS)


def _status(
    session: Session, setpoint: OpenSetpoint, wait_ms: int, limit: WaitLimit
) -> Plan[Message | None]:
    """Returns `None` if the site has no such setpoint: it never arrived, or ended long ago."""
    wait_ms = max(0, min(wait_ms, int(limit.time_left() * 1e3)))
    if session.sender():
        return (yield from _status_from_tag(session, setpoint, wait_ms))

    fields = {"id": setpoint.id, "wait": _level("verified"), "wait_ms_max": wait_ms}
    try:
        response = yield from session.nodes.call(
            "CommandService/GetCommand", fields, limit.until, waits=wait_ms / 1e3
        )
    except Rejected as error:
        if error.code != UNKNOWN_COMMAND:
            raise
        return None

    # The open commands of a resumed run include its actions.
    is_action = enum_name("CommandKind", response.command.kind) == "action"
    return None if is_action else response.command


def _status_from_tag(
    session: Session, setpoint: OpenSetpoint, wait_ms: int
) -> Plan[Message | None]:
    """Like `_status`, for an actor. Asking for a failed command would mark it as seen, and suppress
    its alarm. But no user reads an actor's warnings.
    """

    def read() -> Plan[Message]:
        response = yield from session.read_local("TagService/GetTags", selectors=[setpoint.tag])
        return response.tags[0] if response.tags else pb.TagReading()

    reading = yield from read()
    if wait_ms and enum_name("CommandState", reading.setpoint.state) != "verified":
        yield Sleep(wait_ms / 1e3)
        reading = yield from read()

    current = reading.setpoint
    status = pb.Command(id=setpoint.id, tag=setpoint.tag)
    if current.command_id == setpoint.id:
        status.state = current.state
        status.value.CopyFrom(current.value)
        status.deadline_unix_ms = current.set_unix_ms + round(session.timeout * 1e3)
        if reading.HasField("ramp") and enum_name("CommandState", current.state) == "dispatched":
            status.ramp.CopyFrom(reading.ramp)
        return status

    if reading.tag and current.revision < setpoint.revision:
        # This node has not applied it yet.
        status.state = "COMMAND_STATE_COMMITTED"
        return status
    return None


def _end(session: Session, setpoint: OpenSetpoint, status: Message) -> bool:
    """Drops a setpoint that has ended, and warns of its failure. Returns whether it is settled."""
    session.setpoints.discard(setpoint.id, setpoint.tag)
    outcome = _outcome(session, status)
    if outcome.error is None:
        return True

    if setpoint.is_withdrawn and outcome.state == "cancelled":
        return True
    if setpoint.is_withdrawn and outcome.state == "superseded":
        # Its successor is either awaited too, or was sent after this measurement was requested.
        return not any(each.tag == status.tag for each in session.setpoints.all())

    session.setpoints.note_failure(status.tag)
    warnings.warn(
        f"measuring although the setpoint {outcome.tag} = {outcome.value} has ended as "
        f"{outcome.state}: {outcome.error}",
        SetpointWarning,
        stacklevel=_caller_level(),
    )
    return False


def _timed_out(session: Session, status: Message) -> StillGoing:
    state = enum_name("CommandState", status.state)
    error = StillGoing(
        f"nothing was measured, because the earlier setpoint of {status.tag} is still {state}",
        "LAB3018",
        "Measure with a longer timeout, or withdraw the setpoint with error.command.cancel().",
    )
    _outcome(session, status, error)
    return error

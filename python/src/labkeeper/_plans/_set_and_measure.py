"""The plan for one point of a sweep. Quickly verified setpoints take one request, and slow ones are
followed as in `set`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NoReturn

from .._formats._time import Duration, seconds
from .._rpc import _wire
from .._rpc._core import OpenStream, Plan
from .._rpc._open_setpoints import OpenSetpoint
from .._rpc._session import Session, make_id
from .._rpc._web import Refusal, TransportError
from .._rpc._wire import Message
from ..errors import Expired, InDoubt, LabError, PartlyWritten, Rejected, Unreachable
from ..types import Outcome
from . import _control, _tags
from ._commands import (
    GRACE_S,
    WAIT_MS,
    _explain_interrupt,
    _follow,
    _magnitude,
    _outcome,
    confirm_setpoint,
)
from ._earlier_setpoints import await_earlier_setpoints
from ._measure import _OWNER_UNREACHABLE, _UNIMPLEMENTED, WAIT_MAX_S, await_response, complete

_METHOD = "TagService/SetAndMeasure"


def set_and_measure(
    session: Session,
    setpoints: Mapping[Any, Any],
    tags: _tags.Tags,
    *,
    reason: str = "",
    timeout: Duration | None = None,
) -> Plan[Any]:
    """Sets up to 100 tags, waits until all are verified, and returns what `measure(tags)` returns.

    The setpoints are separate commands, and are written in any order. If one fails, nothing is
    measured, and its error is raised as by `set`. The others can still take effect, and the error's
    message gives their states. In that case, `PartlyWritten` replaces an error that would mean that
    nothing was written.

    Args:
        setpoints: The value for each tag.
        tags: The tag, glob or list to measure.
        reason: The reason for the audit log.
        timeout: Limits the wait for the setpoints as in `set`, and then the measurement as in
            `measure`.

    Examples:
        >>> for volts in (1, 2):
        ...     print(
        ...         lab.set_and_measure(
        ...             {"furnace/psu-1/voltage_setpoint": volts}, "furnace/psu-1/voltage"
        ...         )
        ...     )
        furnace/psu-1/voltage = 1 V
        furnace/psu-1/voltage = 2 V
    """
    globs = _tags.selectors(tags)
    replaced = {str(tag) for tag in setpoints}
    unsettled = yield from await_earlier_setpoints(session, timeout, replaced=replaced)

    measure_s = session.timeout if timeout is None else seconds(timeout)
    until = session.until(session.timeout + GRACE_S if timeout is None else timeout)
    requests: list[dict[str, Any]] = []
    for tag, value in setpoints.items():
        request = yield from _setpoint(session, str(tag), value, reason, until)
        requests.append(request)

    try:
        response = yield from _send(session, requests, globs, measure_s, until)
        if not response.HasField("measured"):
            yield from _verify(session, response.commands, until, is_fixed=timeout is not None)
    except InDoubt as error:
        first = requests[0]
        error.command = Outcome(
            first["id"],
            first["tag"],
            _wire.from_value(first["value"]),
            "in_doubt",
            error=error,
            _via=session.via,
        )
        error.remedy = (
            "Once the site is reachable, call lab.command(id) for each of "
            f"{[request['id'] for request in requests]}."
        )
        raise
    except BaseException as interrupt:
        for request in requests:
            _explain_interrupt(interrupt, request["tag"], request["id"], may_ramp=True)
        raise

    try:
        return (
            yield from _readings(
                session, tags if isinstance(tags, str) else globs, response, measure_s, unsettled
            )
        )
    except LabError as error:
        error.message += "; all setpoints have taken effect"
        raise_after_write(error)


def raise_after_write(error: LabError) -> NoReturn:
    """Raises the error, or `PartlyWritten` if its class would promise that nothing was written."""
    if not isinstance(error, (Rejected, Expired, Unreachable)):
        raise error
    partial = PartlyWritten(error.message, error.code, error.remedy)
    partial.command = error.command
    raise partial from error


def _setpoint(
    session: Session, tag: str, value: Any, reason: str, until: float
) -> Plan[dict[str, Any]]:
    """Returns the fields of a `SetSetpointRequest`."""
    fields: dict[str, Any] = {
        "id": make_id(None),
        "tag": tag,
        "actor": session.actor,
        "reason": reason,
    }
    if hasattr(value, "m_as"):
        reading = yield from _tags.read(session, tag)
        fields["unit"] = reading.unit
        value = _magnitude(value, tag, fields["unit"])

    fields["value"] = _wire.to_value(value)
    yield from _control.check_lock(session, tag)
    now = yield from session.nodes.site_time(until)
    fields["deadline_unix_ms"] = round((now + session.timeout) * 1e3)
    return fields


def _send(
    session: Session,
    requests: list[dict[str, Any]],
    globs: list[str],
    measure_s: float,
    until: float,
) -> Plan[Message]:
    """Sends the request. After a failure, later measurements wait for the remaining setpoints."""
    begun: dict[str, OpenSetpoint] = {
        request["id"]: session.setpoints.begin(request["id"], request["tag"], until)
        for request in requests
    }
    try:
        response = yield from _request(session, requests, globs, measure_s, until)
        for status, setpoint in zip(response.commands, begun.values(), strict=False):
            confirm_setpoint(session, setpoint, status)
            if response.HasField("measured"):
                session.setpoints.discard(status.id, status.tag)
        return response
    finally:
        for setpoint in begun.values():
            session.setpoints.abandon(setpoint)


def _request(
    session: Session,
    setpoints: list[dict[str, Any]],
    globs: list[str],
    measure_s: float,
    until: float,
) -> Plan[Message]:
    # A wait of 0 would mean the node's default.
    measure_ms = max(1, round(min(measure_s, WAIT_MAX_S) * 1e3))
    measure = (
        {"selectors": globs, "wait_ms_max": measure_ms}
        if len(globs) <= _tags.SELECTORS_MAX
        else None
    )
    request = _wire.encode(
        _METHOD,
        {"setpoints": setpoints, "wait_ms_max": min(WAIT_MS, measure_ms), "measure": measure},
    )

    def attempt(endpoint: str, attempt_timeout: float) -> Plan[Message]:
        yield OpenStream(endpoint, _METHOD, request, attempt_timeout)
        try:
            return (
                yield from await_response(
                    session,
                    _METHOD,
                    endpoint,
                    attempt_timeout,
                    session.until((WAIT_MS + measure_ms) / 1e3),
                )
            )
        except Refusal as refusal:
            if refusal.status == _UNIMPLEMENTED:
                raise TransportError(
                    "set_and_measure needs version 0.4; upgrade the node, or call set and measure",
                    sent=False,
                ) from None
            raise

    return session.nodes.with_failover(attempt, until, is_write=True)


def _verify(
    session: Session, statuses: list[Message], until: float, *, is_fixed: bool
) -> Plan[None]:
    """Follows the commands until all have succeeded, and raises the first error."""
    outcomes = [_outcome(session, status) for status in statuses]
    _raise_if_failed(outcomes)
    for number, status in enumerate(statuses):
        if not is_fixed:
            # The wait for an earlier ramp or move may have passed the deadline.
            until = max(until, session.until(GRACE_S))
        outcomes[number] = yield from _follow(session, status, "verified", until, is_fixed=is_fixed)
        _raise_if_failed(outcomes)


def _raise_if_failed(outcomes: list[Outcome]) -> None:
    for outcome in outcomes:
        if outcome.error is not None:
            outcome.error.message += "".join(
                f"; {other.tag} was {other.state}" for other in outcomes if other is not outcome
            )
            if all(isinstance(other.error, (Rejected, Expired)) for other in outcomes):
                raise outcome.error
            raise_after_write(outcome.error)


def _readings(
    session: Session,
    tags: _tags.Tags,
    response: Message,
    measure_s: float,
    unsettled: tuple[str, ...],
) -> Plan[Any]:
    failure = response.measure_error
    if failure.code == _OWNER_UNREACHABLE:
        measure_s -= WAIT_MAX_S
        if measure_s <= 0:
            raise Unreachable(
                failure.message, failure.code, "Run `labkeeper cluster status --why`."
            )

    # After another failure, a separate measurement succeeds at another node, or raises the usual
    # error.
    return complete(
        session,
        tags,
        session.until(measure_s),
        [response.measured] if response.HasField("measured") else [],
        unsettled,
    )

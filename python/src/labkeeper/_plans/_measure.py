"""The plan that has the owners read devices on request."""

from __future__ import annotations

from typing import Any

from .._formats._time import Duration
from .._rpc import _wire
from .._rpc._core import BACKOFF_S, OpenStream, Plan, Sleep, read_stream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from .._rpc._wire import Message
from ..errors import Rejected, Unreachable
from ..tables import Readings
from ..types import Reading
from . import _arrays, _tags
from ._earlier_setpoints import await_earlier_setpoints

_MEASURE = "TagService/MeasureTags"
# The longest wait that a node accepts.
WAIT_MAX_S = 60.0
_UNIMPLEMENTED = 12
_OWNER_UNREACHABLE = "LAB4009"


def measure(session: Session, tags: _tags.Tags, *, timeout: Duration | None = None) -> Plan[Any]:
    """Has the devices read now. Returns a `Reading` for one tag, or `Readings` for a list or a
    glob.

    Every value is from a read that began after this call, except that a tag which its device pushes
    has the last pushed value. If a device fails, its readings have a bad quality and no value. The
    value of an array tag is a NumPy array.

    The call first waits until this client's earlier setpoints have reached their devices, or their
    ramps or moves have begun. A failed one gives a `SetpointWarning`. `Reading.unsettled` names
    those that still move or have failed.

    Args:
        tags: A tag, a glob, or a list of them.
        timeout: The longest wait through a takeover, after which it raises `Unreachable`. The
            default is the lab's timeout. If it is given, it also limits the wait for the setpoints,
            which then raises `StillGoing`.

    Examples:
        >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 3, wait="verified")
        >>> float(lab.measure("furnace/psu-1/voltage"))
        3.0
    """
    unsettled = yield from await_earlier_setpoints(session, timeout)
    return (yield from complete(session, tags, session.until(timeout), [], unsettled))


def complete(
    session: Session,
    tags: _tags.Tags,
    until: float,
    responses: list[Message],
    unsettled: tuple[str, ...],
) -> Plan[Any]:
    """Returns the result of `measure`. It measures only if the caller has no `responses`, or a
    takeover has lost one of their arrays.
    """
    globs = _tags.selectors(tags)
    while True:
        if not responses:
            for first in range(0, len(globs), _tags.SELECTORS_MAX):
                part = globs[first : first + _tags.SELECTORS_MAX]
                response = yield from _request(session, part, until)
                responses.append(response)

        found = {reading.tag: reading for response in responses for reading in response.tags}
        arrays = yield from _arrays.fetch_measured(session, found, until)
        if arrays is not None:
            break
        if session.nodes.clock.monotonic() > until:
            raise Unreachable(
                "a measured array was lost in a takeover",
                _OWNER_UNREACHABLE,
                "Run `labkeeper cluster status --why`.",
            )

        responses = []
        yield Sleep(BACKOFF_S)

    readings = _tags.to_readings(globs, found, arrays)
    readings._unsettled = unsettled
    if session.open_runs and arrays:
        readings._axes = yield from _measure_axes(session, readings, list(arrays), until)
    session.setpoints.last_unsettled = unsettled
    return readings[tags] if isinstance(tags, str) and not _tags.is_glob(tags) else readings


def _measure_axes(
    session: Session, readings: Readings, array_tags: list[str], until: float
) -> Plan[dict[str, Reading]]:
    """Returns the axis of each good array that declares one. The history keeps no arrays, so the
    run must have the axis of this moment.
    """
    traces = [readings[tag] for tag in array_tags if not readings[tag].is_bad]
    axis_tags = {trace.tag: trace.x for trace in traces if trace.x}
    found = {tag: readings[tag] for tag in axis_tags.values() if tag in readings}

    if missing := sorted(set(axis_tags.values()) - found.keys()):
        until = max(until, session.until())
        response = yield from _request(session, missing, until)
        messages = {reading.tag: reading for reading in response.tags}
        arrays = yield from _arrays.fetch_measured(session, messages, until)
        axes = _tags.to_readings(missing, messages, arrays)
        found |= {tag: axes[tag] for tag in arrays or {}}

    usable = {tag for tag, axis in found.items() if not axis.is_bad and axis.value is not None}
    return {tag: found[axis] for tag, axis in axis_tags.items() if axis in usable}


def _request(session: Session, globs: list[str], until: float) -> Plan[Message]:
    nodes = session.nodes

    def attempt(endpoint: str, attempt_timeout: float) -> Plan[Message]:
        # One request gets all the remaining time, because a retry would restart a long read.
        time_left = until - nodes.clock.monotonic()
        wait_s = min(max(time_left, 0.001), WAIT_MAX_S)
        request = _wire.encode(_MEASURE, {"selectors": globs, "wait_ms_max": round(wait_s * 1e3)})
        yield OpenStream(endpoint, _MEASURE, request, attempt_timeout)

        try:
            return (
                yield from await_response(
                    session, _MEASURE, endpoint, attempt_timeout, session.until(wait_s)
                )
            )
        except Refusal as refusal:
            if refusal.status == _UNIMPLEMENTED:
                raise Rejected(
                    f"the node at {endpoint} is too old to measure",
                    "LAB4016",
                    "Install 0.3 or later on every node.",
                ) from None
            if refusal.code == _OWNER_UNREACHABLE and time_left <= WAIT_MAX_S:
                raise Unreachable(
                    refusal.message, refusal.code, "Run `labkeeper cluster status --why`."
                ) from None
            raise

    return nodes.with_failover(attempt, until)


def await_response(
    session: Session, method: str, endpoint: str, attempt_timeout: float, until: float
) -> Plan[Message]:
    """Waits for the response, and meanwhile checks that the node is neither frozen nor
    partitioned.
    """
    messages: list[Message] = []
    while True:
        try:
            received = yield from read_stream(method, attempt_timeout)
        except TransportError as error:
            if not error.timed_out or session.nodes.clock.monotonic() > until + attempt_timeout / 2:
                raise
            yield from session.nodes.check_node(endpoint, attempt_timeout)
            continue
        messages += received
        if not received:
            break

    if len(messages) != 1:
        raise TransportError(f"expected one response message, got {len(messages)}")
    return messages[0]

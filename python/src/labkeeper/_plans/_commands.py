"""Plans for setpoints and actions. A plan is a generator that yields I/O steps (see `_core`).

A command gets its id and its absolute deadline once, and every retry sends identical bytes. A node
that knows the id returns the command's status. A node that has already dropped the id rejects the
command as expired. After the first response, the client only polls the status.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Literal, cast

from .. import errors
from .._formats._json import encode
from .._formats._time import Duration, from_ns, seconds
from .._rpc import _legacy_text
from .._rpc._core import UNKNOWN_TAG, Plan
from .._rpc._open_setpoints import OpenSetpoint
from .._rpc._session import Sender, Session, make_id
from .._rpc._wire import Message, Value, enum_name, from_value, to_value
from ..errors import InDoubt, LabError, Rejected, StillGoing, Unreachable, VerifyFailed
from ..types import CommandState, Outcome, Wait
from . import _control, _tags
from ._wait_limit import GRACE_S as GRACE_S
from ._wait_limit import WaitLimit, fetch_write_times, known_write_times

# How long one request lets a node wait. Together with the attempt timeout, a frozen node costs
# 1.5 s, which is less than a takeover.
WAIT_MS = 500
# How long a message waits for a busy actor if its sender does not wait. It covers a long action,
# and the quarantine of a crashing actor.
MAILBOX_S = 3600.0

_WAIT_LEVELS = ("committed", "written", "verified")
_ERRORS: dict[str, type[LabError]] = {
    "rejected": Rejected,
    "expired": errors.Expired,
    "cancelled": errors.Cancelled,
    "superseded": errors.Superseded,
    "failed": errors.DeviceFailed,
    "verify_failed": VerifyFailed,
    "unknown": errors.OutcomeUnknown,
}
_EXPIRED = "LAB3008"
UNKNOWN_COMMAND = "LAB3014"
_BAD_REQUEST = "LAB5001"
_NOT_STOPPED = "LAB3032"
_DEADLOCK = "LAB3033"
_DEADLOCK_REMEDY = (
    'Send it with wait="committed". To use the actor\'s own action or kept tag, call the method or '
    "assign the attribute."
)
_ERRORS_BY_CODE: dict[str, type[LabError]] = {_EXPIRED: errors.Expired, _DEADLOCK: errors.Deadlock}
_STOP_REMEDY = (
    "Assume that it is still moving. Unless an interlock is making it safe, stop it at the device."
)
_WITHOUT_CONTROL = ("LAB3040", "LAB3041")


def set(
    session: Session,
    tag: str,
    value: Any,
    *,
    unit: str = "",
    wait: Wait = "committed",
    reason: str = "",
    ramp_per_s: float | None = None,
    if_revision: int | None = None,
    key: str | None = None,
    expires: Duration | None = None,
    timeout: Duration | None = None,
    check: bool = True,
) -> Plan[Outcome]:
    """Sets a tag's desired value, and returns the command's `Outcome`.

    Args:
        tag: The setpoint.
        value: The desired value. A pint quantity is converted to the tag's unit.
        unit: The unit of the value. The node rejects a unit that differs from the tag's.
        wait: The state to wait for: "committed" in the log, "written" to the device, or "verified"
            by reading it back.
        reason: The reason for the audit log.
        ramp_per_s: Approaches the value at this rate, in the tag's unit per second.
        if_revision: The command is rejected unless the setpoint has this revision.
        key: An idempotency key. All calls with the same key, from any process, take effect once.
        expires: The command never starts after this time. The default is the lab's timeout. For the
            safe value, the wait behind an action does not count.
        timeout: The longest wait. By default, the call waits as long as the command may take: for
            `expires`, a ramp, the setter, and the tag's move or verify timeout.
        check: If false, an error is returned in the `Outcome` instead of being raised.

    Examples:
        >>> lab.set("cryo/chiller-1/temperature_setpoint", 12.5, unit="degC", wait="verified").state
        'verified'
        >>> lab.set("cryo/chiller-1/temperature_setpoint", 99, check=False).error.code
        'LAB3005'
    """
    fields = {
        "tag": tag,
        "unit": unit,
        "reason": reason,
        "ramp_per_s": ramp_per_s,
        "expected_revision": if_revision,
    }
    if value is None:
        raise TypeError(f"{tag} cannot be set to None")

    outcome = yield from _submit(
        session, "SetSetpoint", fields, value, make_id(key), wait, expires, timeout
    )
    return outcome.check() if check else outcome


def run(
    session: Session,
    tag: str,
    value: Any = None,
    *,
    arguments: Mapping[str, object] | None = None,
    wait: Wait = "written",
    reason: str = "",
    key: str | None = None,
    expires: Duration | None = None,
    timeout: Duration | None = None,
    check: bool = True,
) -> Plan[Outcome]:
    """Calls an action at most once, and returns the command's `Outcome`. `run` is an older name of
    `call`.

    Args:
        tag: The action.
        value: The value to write, if the action takes one.
        arguments: The named arguments for an action of a Python driver, up to 4,096 bytes as JSON.
            Its return value is the outcome's `result`.
        wait: The state to wait for: "committed", "written" or "verified". With "committed", a
            message to or from an actor raises an alarm if it fails.
        reason: The reason for the audit log.
        key: An idempotency key. All calls with the same key execute the action once, and give the
            same result.
        expires: The action never starts after this time. The default is the lab's timeout. A
            message to an actor waits until `timeout`, or for an hour with `wait="committed"`.
        timeout: The longest wait. By default, the call waits as `set` does, and also for the
            action's own timeout.
        check: If false, an error is returned in the `Outcome` instead of being raised.

    Examples:
        >>> first = lab.call("vacuum/wheel-1/step", key="sample 7")
        >>> lab.call("vacuum/wheel-1/step", key="sample 7").replayed
        True
        >>> lab.run == lab.call
        True
    """
    fields = _action_fields(tag, value, arguments, reason)
    outcome = yield from _submit(
        session, "RunAction", fields, value, make_id(key), wait, expires, timeout
    )
    return outcome.check() if check else outcome


def start(
    session: Session,
    tag: str,
    value: Any,
    arguments: Mapping[str, object] | None,
    reason: str,
    key: str | None,
) -> Plan[Outcome]:
    """Commits an action for a caller that follows its outcome. It does not wait longer in a
    mailbox, and its failure raises no alarm.
    """
    fields = _action_fields(tag, value, arguments, reason) | {"messaging": None}
    outcome = yield from _submit(
        session, "RunAction", fields, value, make_id(key), "committed", None, None
    )
    return outcome.check()


def _action_fields(
    tag: str, value: Any, arguments: Mapping[str, object] | None, reason: str
) -> dict[str, Any]:
    fields = {"tag": tag, "reason": reason}
    if arguments is not None:
        if value is not None or not isinstance(arguments, Mapping):
            raise TypeError(f"{tag}: pass either a value, or a dict as arguments")
        fields["arguments_json"] = encode(arguments, f"the arguments of {tag}")
    return fields


def select(session: Session, tag: str, value: Value | None = None) -> Plan[str]:
    """Selects a value for a tag that is configured with `select`. Returns the `key` to pass to the
    `set` or `run` that must follow.

    Args:
        tag: The setpoint or action.
        value: The value that the command must have. An action may have none.

    Examples:
        >>> key = lab.select("vacuum/stand-1/vent_valve", False)
        >>> outcome = lab.set("vacuum/stand-1/vent_valve", False, key=key)
    """
    key = make_id(None)
    wire_value = None if value is None else to_value(value)
    yield from session.mutate(
        "CommandService/SelectTag",
        id=make_id(key),
        tag=tag,
        value=wire_value,
        client=session.client,
    )
    return key


def command(
    session: Session,
    id: str = "",
    *,
    key: str | None = None,
    wait: Wait = "committed",
    timeout: Duration | None = None,
    check: bool = False,
) -> Plan[Outcome]:
    """Returns the outcome of an earlier command. Raises `Rejected` (LAB3014) if the site does not
    know the command.

    Args:
        id: The `id` of its outcome. Pass either this or `key`.
        key: The idempotency key with which it was sent.
        wait: The state to wait for: "committed", "written" or "verified".
        timeout: The longest wait. By default, the call waits as long as the command may take.
        check: If true, the command's error is raised.

    Examples:
        >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 6)
        >>> lab.command(outcome.id, wait="verified").state
        'verified'
    """
    if bool(id) == (key is not None):
        raise TypeError("pass either the command's id or its key")

    until = session.until(timeout)
    level = _level(wait)
    response = yield from session.nodes.call(
        "CommandService/GetCommand", {"id": id or make_id(key), "wait": level}, until
    )
    outcome = yield from _follow(
        session, response.command, wait, until, is_fixed=timeout is not None
    )
    return outcome.check() if check else outcome


def status(session: Session, id: str) -> Plan[tuple[Outcome, bool, bool]]:
    """Returns a command's outcome without waiting, whether that is final, and whether the command
    is a running long action.
    """
    response = yield from session.call("CommandService/GetCommand", id=id, wait=_level("committed"))
    found = response.command
    outcome = _outcome(session, found)

    is_final = _has_reached(found, "verified")
    if not is_final and outcome.state == "written":
        is_verifiable = yield from _is_verifiable(session, found)
        is_final = not is_verifiable
    return outcome, is_final, outcome.state == "dispatched" and found.action_timeout_ms > 0


def wait_on(
    session: Session, known: Outcome, wait: Wait, timeout: Duration | None, check: bool
) -> Plan[Outcome]:
    """Like `command`, but a failed or rejected status query never turns a known outcome into
    "nothing was written".
    """
    try:
        outcome = yield from command(session, known.id, wait=wait, timeout=timeout)
        outcome = _as_replayed(outcome) if known.replayed else outcome
    except (Unreachable, Rejected) as failure:
        if failure.code == UNKNOWN_COMMAND and isinstance(known.error, InDoubt):
            raise

        outcome = known
        if known.state not in (wait, "verified") and (
            known.error is None or isinstance(known.error, StillGoing)
        ):
            error: LabError = _wait_timed_out(known.tag, known.state, wait, f": {failure.message}")
            if failure.code == UNKNOWN_COMMAND:
                message = (
                    f"{known.tag} was last {known.state}, and the site has no record of its final "
                    "outcome"
                )
                error = errors.OutcomeUnknown(
                    message, failure.code, "Check the device, or run `labkeeper audit`."
                )
            error.command = outcome = replace(known, error=error)
    return outcome.check() if check else outcome


def cancel(session: Session, id: str, *, reason: str = "") -> Plan[Outcome]:
    """Cancels a command that has not started. A running action with its own timeout is asked to
    stop; wait for its outcome.

    Args:
        id: The `id` of its outcome.
        reason: The reason for the audit log.

    Examples:
        >>> outcome = lab.set("furnace/psu-1/voltage_setpoint", 6, wait="written")
        >>> try:
        ...     lab.cancel(outcome.id, reason="wrong sample")
        ... except labkeeper.Rejected:
        ...     print("too late")
        too late
    """
    response = yield from session.mutate("CommandService/CancelCommand", id=id, reason=reason)
    return _seen(session, response.command)


def steer(session: Session, tag: str, how: str, reason: str) -> Plan[Outcome]:
    if how == "RESUME":
        yield from _control.check_lock(session, tag)

    response = yield from _steer(session, tag, how, reason, None)
    return _outcome(session, response.command)


def stop(
    session: Session, tag: str, *, reason: str = "", timeout: Duration | None = None
) -> Plan[bool]:
    """Stops a tag's move, ramp or long action, and waits until the device is at rest. No control
    lock, hold or interlock blocks it.

    Returns whether readings show the device at rest. That is false for a tag without `done` or a
    separate readback. The device has then accepted its stop action, or Labkeeper's own ramp or
    action has ended.

    Raises `NotStopped` if the device cannot be stopped, or is not at rest in time.

    Args:
        tag: The setpoint or action.
        reason: The reason for the audit log.
        timeout: The longest wait for the device to come to rest. The default is the lab's timeout.

    Examples:
        >>> is_at_rest = lab.stop(ramp.tag, reason="the helium is low")
    """
    try:
        response = yield from _steer(session, tag, "HALT", reason, timeout)
        return bool(response.at_rest)
    except Rejected as error:
        if error.code != _BAD_REQUEST or not _legacy_text.is_stop_unsupported(error.message):
            raise

    # A node before version 0.4 can stop only a ramp.
    try:
        yield from _steer(session, tag, "STOP", reason, timeout)
        outcome = "its ramp is being stopped"
    except Rejected as error:
        outcome = error.message

    raise errors.NotStopped(
        f"{tag} may still be moving: the node is too old to stop a device; {outcome}",
        _NOT_STOPPED,
        _STOP_REMEDY,
    )


def has_stop_action(session: Session, tag: str) -> Plan[bool]:
    explanation = yield from session.call(
        "InterlockService/ExplainTag", tag=tag, actor=session.actor
    )
    return bool(explanation.stop_action)


def _steer(
    session: Session, tag: str, how: str, reason: str, timeout: Duration | None
) -> Plan[Message]:
    """Sends a request, and repeats it for as long as the node reports an unconfirmed stop."""
    fields = {
        "id": make_id(None),
        "actor": session.actor,
        "tag": tag,
        "how": f"RAMP_STEER_{how}",
        "reason": reason,
        "wait_ms_max": WAIT_MS,
    }
    if how in ("STOP", "HALT"):
        session.setpoints.expect_stop(str(tag).rpartition("/")[0])

    until = session.until(timeout)
    waits = WAIT_MS / 1e3
    while True:
        try:
            response = yield from session.nodes.call(
                "CommandService/SteerRamp", fields, session.until(), waits=waits, is_write=True
            )
        except Rejected as error:
            if error.code == _NOT_STOPPED:
                raise errors.NotStopped(error.message, error.code, error.remedy) from None
            raise

        if not response.unconfirmed:
            return response
        if session.nodes.clock.monotonic() >= until:
            raise errors.NotStopped(response.unconfirmed, _NOT_STOPPED, _STOP_REMEDY)


def _submit(
    session: Session,
    method: str,
    fields: dict[str, Any],
    value: Any,
    id: str,
    wait: Wait,
    expires: Duration | None,
    timeout: Duration | None,
) -> Plan[Outcome]:
    tag = fields["tag"]
    level = _level(wait)
    lifetime = session.timeout if expires is None else seconds(expires)
    sender = session.sender()
    if sender and timeout is None and wait != "committed":
        timeout = sender.time_left
    wait_s = lifetime + GRACE_S if timeout is None else seconds(timeout)
    until = session.until(wait_s)
    send_deadline = min(until, session.until(lifetime))

    # The time that a command may also wait in an actor's mailbox.
    mailbox_s = 0.0
    if expires is None and (wait == "committed" or timeout is not None):
        mailbox_s = (
            MAILBOX_S if wait == "committed" else min(max(wait_s - lifetime, 0.0), MAILBOX_S)
        )
    mailbox_ms = round(mailbox_s * 1e3)

    if method == "RunAction" and (sender or mailbox_ms or wait == "committed"):
        fields.setdefault(
            "messaging", _messaging(sender, wait, wait_s) | {"mailbox_ms": mailbox_ms}
        )

    setpoint: OpenSetpoint | None = None
    if method == "SetSetpoint":
        setpoint = session.setpoints.begin(id, str(tag), send_deadline)
    else:
        session.setpoints.expect_stop(str(tag).rpartition("/")[0])

    # A node would spend the whole request waiting for a verification that cannot come.
    times = known_write_times(session, str(tag))
    if wait == "verified" and times and not times.has_readback:
        level = _level("written")

    try:
        if sender and str(tag).startswith(f"{sender.device}/"):
            if sender.is_blocked and wait != "committed":
                cycle = f"{sender.device.partition('/')[2]} -> {tag}"
                deadlock = errors.Deadlock(f"deadlock: {cycle}", _DEADLOCK, _DEADLOCK_REMEDY)
                deadlock._deadlock = cycle
                raise deadlock
            lifetime += mailbox_s if method == "SetSetpoint" else 0

        if hasattr(value, "m_as"):
            unit = fields.get("unit")
            if not unit:
                reading = yield from _tags.read(session, tag)
                unit = reading.unit
            value = _magnitude(value, tag, unit)
            fields |= {"unit": unit} if "unit" in fields else {}

        # A node of version 0.2 would run the action without its arguments. Such a node lists no
        # parameters.
        if "arguments_json" in fields:
            reading = yield from _tags.read(session, tag)
            if not reading.parameters and fields.pop("arguments_json") != "{}":
                remedy = (
                    "Pass a plain value, or generate the tags of the Python driver with `labkeeper "
                    "driver tags`."
                )
                raise Rejected(f"{tag} takes no named arguments", _BAD_REQUEST, remedy)

        fields |= {
            "id": id,
            "value": None if value is None else to_value(value),
            "actor": session.actor,
        }
        yield from _control.check_lock(session, tag)
        now = yield from session.nodes.site_time(send_deadline)
        deadline_ms = session.unique_deadline_ms(id, round((now + lifetime) * 1e3))

        # A wait of 0 would mean the node's default.
        wait_ms = int(max(1, min(WAIT_MS, (until - session.nodes.clock.monotonic()) * 1e3)))
        fields |= {"deadline_unix_ms": deadline_ms, "wait": level, "wait_ms_max": wait_ms}
        waits = 0.0 if wait == "committed" else WAIT_MS / 1e3
        response = yield from session.nodes.call(
            f"CommandService/{method}", fields, send_deadline, waits=waits, is_write=True
        )
        if setpoint:
            confirm_setpoint(session, setpoint, response.command)
        if response.command.error.code in _WITHOUT_CONTROL:
            yield from _control.check_lock(session, tag)

        until += response.command.action_timeout_ms / 1e3 if timeout is None else 0
        outcome = yield from _follow(
            session, response.command, wait, until, is_fixed=timeout is not None
        )

        # The site stores the deadline of the first request with this id, and all retries of this
        # call have the same deadline.
        return (
            outcome
            if response.command.deadline_unix_ms in (0, deadline_ms, deadline_ms + mailbox_ms)
            else _as_replayed(outcome)
        )
    except LabError as error:
        if isinstance(error, InDoubt):
            error.remedy = f"Call lab.command({id!r}) for its outcome once the site is reachable."
        elif setpoint and not setpoint.revision:
            session.setpoints.discard(id, "")

        state: Literal["in_doubt", "unsent", "rejected"]
        state = (
            "in_doubt"
            if isinstance(error, InDoubt)
            else "unsent"
            if isinstance(error, Unreachable)
            else "rejected"
        )
        error.command = Outcome(
            id, tag, value, state, error=error.with_traceback(None), _via=session.via
        )
        return error.command
    except BaseException as interrupt:
        _explain_interrupt(
            interrupt, tag, id, may_ramp=method == "SetSetpoint", is_action=method == "RunAction"
        )
        raise
    finally:
        if setpoint:
            session.setpoints.abandon(setpoint)


def confirm_setpoint(session: Session, setpoint: OpenSetpoint, status: Message) -> None:
    has_ended = _has_reached(status, "verified")
    session.setpoints.confirm(setpoint, status.id, status.revision, has_ended=has_ended)


def _messaging(sender: Sender | None, wait: Wait, wait_s: float) -> dict[str, Any]:
    """Returns the fields of `Messaging` that say who waits for an action."""
    if sender is None:
        return {"is_cast": wait == "committed"}
    blocked_ms = math.ceil(min(wait_s * 1e3, 2**32 - 1)) if sender.is_blocked else 0
    return {
        "is_cast": wait == "committed",
        "sender": sender.device.partition("/")[2],
        "blocked_ms": blocked_ms,
    }


def _explain_interrupt(
    interrupt: BaseException, tag: str, id: str, *, may_ramp: bool, is_action: bool = False
) -> None:
    """Adds notes to a `KeyboardInterrupt` or to asyncio's `CancelledError`, because these end only
    the wait and not the command.
    """
    if isinstance(interrupt, Exception | GeneratorExit) or any(
        id in note for note in getattr(interrupt, "__notes__", ())
    ):
        return

    interrupt.add_note(
        f"The command to {tag} may still be executed: call lab.command({id!r}) for its outcome."
    )
    prefix = "" if isinstance(interrupt, KeyboardInterrupt) else "await "
    if is_action:
        effect = "To withdraw it before it starts, or to stop it at its next step"
        interrupt.add_note(
            f"The action continues. {effect}, run this line, or `labkeeper cancel {id}` in a "
            f"shell:\n    {prefix}lab.cancel({id!r})"
        )
    if may_ramp:
        call = f"{prefix}lab.ramp({str(tag)!r}).stop()"
        interrupt.add_note(
            f"A ramp continues. To stop it, run this line, or `labkeeper ramp stop {tag}` in a "
            f"shell:\n    {call}"
        )


def _as_replayed(outcome: Outcome) -> Outcome:
    replayed = replace(outcome, replayed=True)
    if replayed.error is not None:
        replayed.error.command = replayed
    return replayed


def _follow(
    session: Session, status: Message, wait: Wait, until: float, *, is_fixed: bool
) -> Plan[Outcome]:
    """Polls a committed command until it reaches the requested state or the timeout expires.

    Unless it `is_fixed`, the timeout is extended for as long as the command may take.
    """
    nodes = session.nodes
    is_verifiable = False
    detail = ""
    limit = WaitLimit(session, until, is_fixed=is_fixed)
    try:
        while not _has_reached(status, wait):
            if not is_verifiable and _has_reached(status, "written"):
                is_verifiable = yield from _is_verifiable(session, status)
                if not is_verifiable:
                    session.setpoints.discard(status.id, status.tag)
                    return _outcome(session, status)

            yield from limit.extend(status)
            wait_ms = min(WAIT_MS, int(limit.time_left() * 1e3))
            if wait_ms <= 0:
                break

            # "written" may be the final state, which only the check above can tell.
            level = _level(wait if is_verifiable else "written")
            fields = {"id": status.id, "wait": level, "wait_ms_max": wait_ms}
            response = yield from nodes.call(
                "CommandService/GetCommand", fields, limit.until, waits=wait_ms / 1e3
            )
            status = response.command
            if not _has_reached(status, wait):
                yield from nodes.switch_if_partitioned(nodes.order[0])
        else:
            return _seen(session, status)
    except (Unreachable, Rejected) as error:
        # Raising either error would wrongly tell the caller that nothing was written.
        detail = f": {error.message}"
    except BaseException as interrupt:
        # A command has no ramp until the owner starts it.
        is_action = enum_name("CommandKind", status.kind) == "action"
        is_starting = not is_action and enum_name("CommandState", status.state) == "committed"
        _explain_interrupt(
            interrupt,
            status.tag,
            status.id,
            may_ramp=status.HasField("ramp") or is_starting,
            is_action=is_action,
        )
        raise

    return _outcome(
        session,
        status,
        _wait_timed_out(status.tag, enum_name("CommandState", status.state), wait, detail),
    )


def _wait_timed_out(tag: str, state: str, wait: Wait, detail: str) -> StillGoing:
    return StillGoing(
        f"{tag} is {state}, and not yet {wait}{detail}",
        "LAB3018",
        "Call error.command.wait(60) to keep waiting.",
    )


def _is_verifiable(session: Session, status: Message) -> Plan[bool]:
    """Returns whether the tag is read back. If it is not, "written" is the command's final
    state.
    """
    if enum_name("CommandKind", status.kind) != "action":
        reading = yield from _tags.read(session, status.tag)
        if reading.access != "write":
            return True

    times = yield from fetch_write_times(session, status.tag)
    return times.has_readback


def _level(wait: Wait) -> int:
    if wait not in _WAIT_LEVELS:
        raise ValueError(f"wait={wait!r}: expected 'committed', 'written' or 'verified'")
    return _WAIT_LEVELS.index(wait) + 1


def _has_reached(status: Message, wait: Wait) -> bool:
    state = enum_name("CommandState", status.state)
    return (
        wait == "committed"
        or state in (wait, "verified")
        or state in _ERRORS
        or bool(status.error.code)
    )


def _seen(session: Session, status: Message) -> Outcome:
    """Returns an outcome for the caller. After a final one, no measurement asks for it again."""
    if _has_reached(status, "verified"):
        session.setpoints.discard(status.id, status.tag)
    return _outcome(session, status)


def _outcome(session: Session, status: Message, error: LabError | None = None) -> Outcome:
    state = cast(CommandState, enum_name("CommandState", status.state))
    value = from_value(status.value)
    if state in _ERRORS or status.error.code:
        kind = _ERRORS_BY_CODE.get(status.error.code) or _ERRORS.get(state, errors.OutcomeUnknown)
        message = status.error.message or state
        error = kind(
            message if status.tag in message else f"{status.tag}: {message}",
            status.error.code,
            status.error.remedy,
        )
        _add_facts(error, status)

    steps = {
        enum_name("CommandState", step.state): from_ns(step.time_unix_ns) for step in status.steps
    }
    outcome = Outcome(
        status.id,
        status.tag,
        value,
        state,
        status.revision,
        error,
        status.owner,
        status.actor,
        status.reason,
        steps,
        _tags.ramp_of(status),
        session.via,
        arguments=json.loads(status.arguments_json or "{}"),
        result=json.loads(status.result_json or "null"),
        progress=status.progress,
    )
    if error is not None:
        error.command = outcome
    return outcome


def _add_facts(error: LabError, status: Message) -> None:
    """Copies the facts of a command's failure to its exception."""
    failure = status.failure
    if not status.HasField("failure"):
        failure = _legacy_text.command_failure(status.error.message)

    if error.code == UNKNOWN_TAG:
        error._unknown_tag = status.tag
    if failure.deadlock:
        error._deadlock = failure.deadlock
    if isinstance(error, VerifyFailed):
        error.want = from_value(status.value)
        if failure.HasField("readback"):
            error.got = _parse_readback(failure.readback, error.want)


def _parse_readback(got: str, want: Value | None) -> Value:
    """Converts a readback to the type of the wanted value. A quality stays a string."""
    if isinstance(want, str):
        return got
    try:
        return int(got) if isinstance(want, int) and got.isdigit() else float(got)
    except ValueError:
        return {"true": True, "false": False}.get(got, got)


def _magnitude(quantity: Any, tag: str, unit: str) -> Any:
    """Converts a pint quantity to a number in `unit`, which is spelled as in site.toml."""
    pint_unit = (
        re.sub(r"(?<=m)([23])\b", r"**\1", unit).replace("Ohm", "ohm").replace("Torr", "torr")
    )
    # For pint, one revolution is 2 pi, so 60 rpm would become 377 per minute. A site treats rpm and
    # 1/min as the same unit.
    if unit in ("rpm", "1/min"):
        pint_unit = "rpm" if "radian" in dict(quantity.to_root_units().unit_items()) else "1/min"

    try:
        return quantity.m_as(pint_unit)
    except (TypeError, AttributeError, ValueError) as error:
        message = (
            f"{tag} is in {unit or 'no unit'}, and {quantity} cannot be converted to that: {error}"
        )
        raise Rejected(
            message, "LAB3039", "Pass a quantity with the tag's dimension, or a plain number."
        ) from None

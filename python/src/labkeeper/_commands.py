"""Plans for setpoints and actions.

A command gets its id and an absolute deadline once, and is repeated byte for byte: a node that knows the id answers what became of it, and
one that has forgotten it refuses it as expired. Once a node has answered, it is only asked about.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

from . import _control, _tags, errors
from ._core import Plan
from ._session import Session, make_id
from ._time import Duration, from_ns, seconds
from ._wire import Message, Value, from_value, to_value, word
from .errors import InDoubt, LabError, Rejected, StillGoing, Unreachable, VerifyFailed
from .types import Outcome, Wait

# How long one request lets a node wait. With the patience for its answer, a frozen node costs 1.5 s: less than its takeover.
WAIT_MS = 500
# How long a call waits beyond its command's deadline: what was begun at the last moment is written three times, 2 s apart by default.
GRACE_S = 7.0

_WAITS = ("committed", "written", "verified")
_ERRORS: dict[str, type[LabError]] = {
    "rejected": Rejected,
    "expired": errors.Expired,
    "cancelled": errors.Cancelled,
    "superseded": errors.Superseded,
    "failed": errors.DeviceFailed,
    "verify_failed": VerifyFailed,
    "unknown": errors.OutcomeUnknown,
}
_EXPIRED, UNKNOWN_COMMAND = "LAB3008", "LAB3014"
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
    """Sets a tag's desired value, and waits until it is "committed", "written" or "verified".

    The node refuses a `unit` that is not the tag's; a pint quantity is converted. With `if_revision` it is refused unless the setpoint has
    that revision. Under one `key` it is done once, by whichever process. It is never begun after `expires` (the lab's timeout), and the
    call waits for `timeout` (7 s longer). With `check=False` an error is in the `Outcome` instead of being raised.
    """
    fields = {"tag": tag, "unit": unit, "reason": reason, "ramp_per_s": ramp_per_s, "expected_revision": if_revision}
    if value is None:
        raise TypeError(f"{tag} cannot be set to None")
    outcome = yield from _give(session, "SetSetpoint", fields, value, make_id(key), wait, expires, timeout)
    return outcome.check() if check else outcome


def run(
    session: Session,
    tag: str,
    value: Any = None,
    *,
    wait: Wait = "written",
    reason: str = "",
    key: str | None = None,
    expires: Duration | None = None,
    timeout: Duration | None = None,
    check: bool = True,
) -> Plan[Outcome]:
    """Has an action carried out, at most once. The arguments are those of `set`."""
    outcome = yield from _give(session, "RunAction", {"tag": tag, "reason": reason}, value, make_id(key), wait, expires, timeout)
    return outcome.check() if check else outcome


def select(session: Session, tag: str, value: Value | None = None) -> Plan[str]:
    """The first of two steps for a tag that is declared with `select`. Returns the `key` for the `set` or `run` that is the second."""
    key = make_id(None)
    told = None if value is None else to_value(value)
    yield from session.deed("CommandService/SelectTag", id=make_id(key), tag=tag, value=told, client=session.client)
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
    """What became of the command of an id or a key. Raises `Rejected` (LAB3014) if the site knows none."""
    if bool(id) == (key is not None):
        raise TypeError("name the command by either its id or its key")
    until, level = session.until(timeout), _level(wait)
    answer = yield from session.nodes.call("CommandService/GetCommand", {"id": id or make_id(key), "wait": level}, until)
    outcome = yield from _follow(session, answer.command, wait, until)
    return outcome.check() if check else outcome


def wait_on(session: Session, known: Outcome, wait: Wait, timeout: Duration | None, check: bool) -> Plan[Outcome]:
    """As `command`; but neither silence nor a refused question turns what is known into "nothing was driven"."""
    try:
        outcome = yield from command(session, known.id, wait=wait, timeout=timeout)
    except (Unreachable, Rejected) as why:
        if why.code == UNKNOWN_COMMAND and isinstance(known.error, InDoubt):
            raise
        outcome = known
        if known.state not in (wait, "verified") and (known.error is None or isinstance(known.error, StillGoing)):
            error: LabError = _still_going(known.tag, known.state, wait, f": {why.message}")
            if why.code == UNKNOWN_COMMAND:
                message = f"{known.tag} was {known.state}, and the site does not remember what followed"
                error = errors.OutcomeUnknown(message, why.code, "Look at the device, or into `labkeeper audit`.")
            error.command = outcome = replace(known, error=error)
    return outcome.check() if check else outcome


def cancel(session: Session, id: str, *, reason: str = "") -> Plan[Outcome]:
    """Withdraws a command that nobody has begun."""
    return _outcome(session, (yield from session.deed("CommandService/CancelCommand", id=id, reason=reason)).command)


def steer(session: Session, tag: str, how: str, reason: str) -> Plan[Outcome]:
    if how == "RESUME":
        yield from _control.confirm(session, tag)
    answer = yield from session.deed("CommandService/SteerRamp", tag=tag, how=f"RAMP_STEER_{how}", reason=reason, wait_ms_max=WAIT_MS)
    return _outcome(session, answer.command)


def _give(
    session: Session,
    method: str,
    fields: dict[str, Any],
    value: Any,
    id: str,
    wait: Wait,
    expires: Duration | None,
    timeout: Duration | None,
) -> Plan[Outcome]:
    tag, level = fields["tag"], _level(wait)
    life = session.timeout if expires is None else seconds(expires)
    until = session.until(life + GRACE_S if timeout is None else timeout)
    sent_until = min(until, session.until(life))
    try:
        if hasattr(value, "m_as"):
            unit = fields.get("unit") or (yield from _tags.read(session, tag)).unit
            value = _magnitude(value, tag, unit)
            fields |= {"unit": unit} if "unit" in fields else {}
        fields |= {"id": id, "value": None if value is None else to_value(value), "actor": session.actor}
        yield from _control.confirm(session, tag)
        now = yield from session.nodes.meet(sent_until)
        fields |= {"deadline_unix_ms": round((now + life) * 1e3), "wait": level, "wait_ms_max": WAIT_MS}
        waits = 0.0 if wait == "committed" else WAIT_MS / 1e3
        answer = yield from session.nodes.call(f"CommandService/{method}", fields, sent_until, waits=waits, is_deed=True)
        if answer.command.error.code in _WITHOUT_CONTROL:
            yield from _control.confirm(session, tag)
        return (yield from _follow(session, answer.command, wait, until))
    except LabError as error:
        if isinstance(error, InDoubt):
            error.remedy = f"lab.command({id!r}) tells what became of it, once the site answers."
        state = "in_doubt" if isinstance(error, InDoubt) else "unsent" if isinstance(error, Unreachable) else "rejected"
        error.command = Outcome(id, tag, value, state, error=error.with_traceback(None), _via=session.via)
        return error.command
    except KeyboardInterrupt as interrupt:
        interrupt.add_note(f"The command to {tag} may go on: lab.command({id!r}) tells.")
        raise


def _follow(session: Session, told: Message, wait: Wait, until: float) -> Plan[Outcome]:
    """Asks about a command that is in the log, until it is as far as wanted or the time is over."""
    nodes, is_verifiable, why = session.nodes, False, ""
    try:
        while not _has_reached(told, wait):
            if not is_verifiable and _has_reached(told, "written"):
                is_verifiable = yield from _is_verifiable(session, told)
                if not is_verifiable:
                    return _outcome(session, told)
            wait_ms = min(WAIT_MS, int((until - nodes.clock.steady()) * 1e3))
            if wait_ms <= 0:
                break
            fields = {"id": told.id, "wait": _level(wait), "wait_ms_max": wait_ms}
            told = (yield from nodes.call("CommandService/GetCommand", fields, until, waits=wait_ms / 1e3)).command
            if not _has_reached(told, wait):
                yield from nodes.reconsider(nodes.order[0])
        else:
            return _outcome(session, told)
    except (Unreachable, Rejected) as error:
        # Both would promise that nothing was driven.
        why = f": {error.message}"
    return _outcome(session, told, _still_going(told.tag, word("CommandState", told.state), wait, why))


def _still_going(tag: str, state: str, wait: Wait, why: str) -> StillGoing:
    return StillGoing(f"{tag} is {state}, and not yet {wait}{why}", "LAB3018", "It goes on: error.command.wait(60) waits longer.")


def _is_verifiable(session: Session, told: Message) -> Plan[bool]:
    """Where nothing is read back, "written" is a command's last state."""
    if word("CommandKind", told.kind) != "action" and (yield from _tags.read(session, told.tag)).access != "write":
        return True
    _, device, tag = told.tag.split("/")
    return bool((yield from session.ask("SiteService/GetSite")).site.devices[device].tags[tag].HasField("verify"))


def _level(wait: Wait) -> int:
    if wait not in _WAITS:
        raise ValueError(f"wait={wait!r}: one can wait until it is 'committed', 'written' or 'verified'")
    return _WAITS.index(wait) + 1


def _has_reached(told: Message, wait: Wait) -> bool:
    state = word("CommandState", told.state)
    return wait == "committed" or state in (wait, "verified") or state in _ERRORS or bool(told.error.code)


def _outcome(session: Session, told: Message, error: LabError | None = None) -> Outcome:
    state, value = word("CommandState", told.state), from_value(told.value)
    if state in _ERRORS or told.error.code:
        kind = errors.Expired if told.error.code == _EXPIRED else _ERRORS.get(state, errors.OutcomeUnknown)
        message = told.error.message or state
        error = kind(message if told.tag in message else f"{told.tag}: {message}", told.error.code, told.error.remedy)
    if isinstance(error, VerifyFailed):
        error.want, error.got = value, _got(error.message, value)
    steps = {word("CommandState", step.state): from_ns(step.time_unix_ns) for step in told.steps}
    outcome = Outcome(
        told.id, told.tag, value, state, told.revision, error, told.owner, told.actor, told.reason, steps, _tags.ramp_of(told), session.via
    )
    if error is not None:
        error.command = outcome
    return outcome


def _got(message: str, want: Value | None) -> Value | None:
    """Of "wanted 20, got 15": the log has no more of that reading than these words."""
    _, found, got = message.rpartition(", got ")
    if not found or isinstance(want, str):
        return got if found else None
    try:
        return int(got) if isinstance(want, int) and got.isdigit() else float(got)
    except ValueError:
        return {"true": True, "false": False}.get(got, got)


def _magnitude(quantity: Any, tag: str, unit: str) -> Any:
    """A pint quantity in a unit as site files write it."""
    spelled = re.sub(r"(?<=m)([23])\b", r"**\1", unit).replace("Ohm", "ohm").replace("Torr", "torr")
    # For pint a turn is 2 pi, so 60 rpm would be 377 per minute; for a site the two units are one.
    if unit in ("rpm", "1/min"):
        spelled = "rpm" if "radian" in dict(quantity.to_root_units().unit_items()) else "1/min"
    try:
        return quantity.m_as(spelled)
    except (TypeError, AttributeError, ValueError) as error:
        message = f"{tag} is in {unit or 'no unit'}, and {quantity} cannot be converted to that: {error}"
        raise Rejected(message, "LAB3039", "Give a quantity of the tag's dimension, or a plain number.") from None

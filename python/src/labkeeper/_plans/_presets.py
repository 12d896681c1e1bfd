"""The plans for presets and their restores, and their result types. A plan is a generator that
yields I/O steps (see `_core`).
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .._formats._time import Duration, When, from_ms, from_ns, seconds, unix_ms
from .._rpc._core import Plan, Sleep
from .._rpc._session import Session, make_id
from .._rpc._wire import Message, enum_name, from_value, to_value
from ..errors import LabError, Rejected
from ..types import TagValue, Value
from ._hints import warn_of_preset, warn_of_unknown_tags

# How often a running restore is queried. A row without a ramp takes about this long.
_POLL_S = 0.1
_BAD_REQUEST = "LAB5001"
_LEVEL_NEEDED = "LAB4015"


@dataclass(frozen=True)
class PresetRow:
    """One setpoint of a preset."""

    tag: str
    value: TagValue
    unit: str = ""
    """The unit that the tag must have. An empty unit is not checked."""
    wait: bool = True
    """Whether a restore waits until this row is verified before it starts the next one."""


@dataclass(frozen=True)
class Preset:
    """A saved, ordered set of setpoints."""

    name: str
    revision: int
    description: str
    rows: tuple[PresetRow, ...]
    omitted: Mapping[str, str] = field(default_factory=dict)
    """The reason for each selected tag that has no row. Only `save_preset` fills it."""
    differences: Mapping[str, str] = field(default_factory=dict)
    """A description for each tag whose device does not confirm the setpoint. Only `save_preset`
    fills it.
    """


@dataclass(frozen=True)
class PresetSummary:
    """A preset without its rows."""

    name: str
    revision: int
    description: str
    row_count: int
    author: str
    time: datetime


@dataclass(frozen=True)
class ComparedRow:
    """A row of a preset beside the lab or another preset.
    `pandas.DataFrame(lab.compare_preset(name))` has a row for each.
    """

    tag: str
    saved: TagValue
    current: TagValue
    unit: str
    equal: bool
    ramp_s: float
    """The expected duration of the ramp to the saved value; 0 if the value is written in one
    step.
    """
    refusals: tuple[str, ...]
    """Every reason for which a restore would refuse this row."""
    note: str
    warnings: tuple[str, ...] = ()
    """Risks that do not prevent a restore, such as the order of the rows, or a running program that
    uses the tag.
    """


@dataclass(frozen=True)
class RestoredRow:
    """One row of a restore, with its result."""

    tag: str
    value: TagValue
    before: TagValue
    state: str
    """not_started, or the state of the row's command."""
    error: str
    command_id: str = field(repr=False)


@dataclass(frozen=True)
class Restore:
    """The state of a restore. If all rows were already equal, it is done, has no rows, and its id
    is empty.
    """

    id: str
    name: str
    state: str
    """running, done, failed or cancelled."""
    rows: tuple[RestoredRow, ...] = ()
    error: str = ""
    actor: str = field(default="", repr=False)
    reason: str = field(default="", repr=False)
    started: datetime | None = field(default=None, repr=False)
    undoes: str = field(default="", repr=False)
    """The id of the restore that this one undoes."""


class RestoreStopped(LabError):
    """A restore has failed or was cancelled. Some rows may have been written: `restore` has the
    result of each.
    """

    restore: Restore


def presets(session: Session) -> Plan[list[PresetSummary]]:
    """Returns the presets, ordered by name.

    Examples:
        >>> "standby" in [preset.name for preset in lab.presets()]
        True
    """
    response = yield from session.read_local("PresetService/ListPresets")
    return [
        PresetSummary(
            p.name,
            p.revision.revision,
            p.description,
            p.row_count,
            p.revision.author,
            from_ns(p.revision.time_unix_ns),
        )
        for p in response.presets
    ]


def preset(session: Session, name: str) -> Plan[Preset]:
    """Returns a preset. Raises `Rejected` if it does not exist.

    Args:
        name: The preset's name.

    Examples:
        >>> lab.preset("standby").rows[0].tag
        'furnace/furnace-1/zone1_setpoint'
    """
    response = yield from session.read_local("PresetService/GetPreset", name=name)
    return Preset(
        name, response.revision.revision, response.preset.description, _rows(response.preset)
    )


def save_preset(
    session: Session,
    name: str,
    *globs: str,
    at: When | None = None,
    rows: Iterable[PresetRow] | Mapping[str, Value] | None = None,
    description: str | None = None,
    reason: str = "",
) -> Plan[Preset]:
    """Saves the current values of some setpoints as a preset. An existing preset is replaced.

    A row with an unknown tag issues a `NoMatchWarning`. A device whose value differs from its
    setpoint issues a `PresetWarning`. So does replacing another user's preset.

    Args:
        name: The preset's name.
        *globs: The tags to save. Without any, these are the tags of the existing preset.
        at: Takes the values from the history at this time, such as "-8h".
        rows: Gives the values and their order directly, as `PresetRow` objects or as a dict of tags
            and values.
        description: A description for users.
        reason: The reason for the audit log.

    Examples:
        >>> preset = lab.save_preset("gas", "vacuum/gas-1/*")
        >>> preset = lab.save_preset("night", rows={"furnace/psu-1/voltage_setpoint": 0})
    """
    omitted: dict[str, str] = {}
    differences: dict[str, str] = {}
    request: dict[str, Any] = {"name": name, "reason": reason}
    if rows is None:
        at_ms = 0
        if at is not None:
            now = yield from session.nodes.site_time(session.until())
            at_ms = max(1, unix_ms(at, now))

        captured = yield from session.read_local(
            "PresetService/CapturePreset", selectors=globs, at_unix_ms=at_ms, name=name
        )
        rows = _rows(captured.preset)
        omitted = {tag.tag: tag.reason for tag in captured.omitted}
        if not rows:
            reasons = "; ".join(f"{tag}: {why}" for tag, why in list(omitted.items())[:3])
            raise Rejected(
                f"no selected tag has a value to save ({reasons})", "LAB3092", "Select other tags."
            )

        differences = dict(sorted(captured.differences.items()))
        warn_of_preset(f"{tag}: {difference}" for tag, difference in differences.items())
        description = captured.preset.description if description is None else description
        request["expected_revision"] = captured.revision
    elif globs or at is not None:
        raise ValueError("give either rows, or globs and a time")
    else:
        rows = (
            tuple(PresetRow(tag, value) for tag, value in rows.items())
            if isinstance(rows, Mapping)
            else tuple(rows)
        )
        if not all(isinstance(row, PresetRow) for row in rows):
            raise TypeError(
                "rows must be a dict of tags and values, or a list of labkeeper.PresetRow"
            )
        yield from warn_of_unknown_tags(session, [row.tag for row in rows])

    wire = [
        {"tag": row.tag, "value": to_value(row.value), "unit": row.unit, "no_wait": not row.wait}
        for row in rows
    ]
    foreign = yield from _foreign_revision(session, name)
    saved = yield from session.mutate(
        "PresetService/SavePreset", preset={"description": description, "rows": wire}, **request
    )

    # Saving an unchanged preset creates no revision, and replaces nothing.
    if foreign and saved.revision != foreign.revision:
        warn_of_preset(
            [f"{name}: this has replaced revision {foreign.revision} by {foreign.author}"]
        )
    return Preset(name, saved.revision, description or "", rows, omitted, differences)


def _foreign_revision(session: Session, name: str) -> Plan[Message | None]:
    """Returns the current revision of a preset, if another user has saved it."""
    try:
        current = yield from session.read_local("PresetService/GetPreset", name=name)
    except Rejected:
        # The preset is new, or the save itself reports what is wrong.
        return None

    identity = yield from session.call("AccessService/WhoAmI")
    is_own = current.revision.author == (identity.name or session.actor)
    return None if is_own else current.revision


def delete_preset(session: Session, name: str, *, reason: str = "") -> Plan[None]:
    """Deletes a preset. A running restore continues.

    Args:
        name: The preset's name.
        reason: The reason for the audit log.

    Examples:
        >>> preset = lab.save_preset("trial", rows={"furnace/psu-1/voltage_setpoint": 0})
        >>> lab.delete_preset("trial")
    """
    yield from session.mutate(
        "DocumentService/DeleteDocument", kind="preset", name=name, reason=reason
    )


def compare_preset(session: Session, name: str, other: str = "") -> Plan[list[ComparedRow]]:
    """Compares each row of a preset with the lab. It writes nothing.

    Args:
        name: The preset's name.
        other: Another preset, to compare with instead of the lab.

    Examples:
        >>> changes = {
        ...     row.tag: (row.current, row.saved)
        ...     for row in lab.compare_preset("standby")
        ...     if not row.equal
        ... }
    """
    response = yield from session.read_local(
        "PresetService/ComparePreset", name=name, other=other, actor=session.actor
    )
    return [
        ComparedRow(
            row.saved.tag,
            from_value(row.saved.value),
            from_value(row.current),
            row.saved.unit,
            row.equal,
            row.ramp_ms / 1_000,
            tuple(f"{refusal.code} {refusal.message}" for refusal in row.refusals),
            row.note,
            tuple(row.warnings),
        )
        for row in response.rows
    ]


def restore_preset(
    session: Session,
    name: str,
    *,
    skip: Iterable[str] = (),
    all: bool = False,
    wait: bool = True,
    reason: str = "",
    key: str | None = None,
) -> Plan[Restore]:
    """Writes the rows of a preset that differ from the lab, in their order. The site runs the
    restore, even if this program ends.

    If a row would be refused, the call raises `Rejected` and nothing is written. Each warning of
    the review issues a `PresetWarning` before anything is written.

    Args:
        name: The preset's name.
        skip: The tags to leave out.
        all: Also writes the rows that are already equal.
        wait: Returns when the restore is done, however long its ramps take, or raises
            `RestoreStopped`.
        reason: The reason for the audit log.
        key: An idempotency key. A repeated call with the same key returns the earlier restore.

    Examples:
        >>> lab.restore_preset("standby", skip=["vacuum/gas-1/argon_setpoint"]).state
        'done'
    """
    if not isinstance(name, str):
        raise TypeError(
            f"restore_preset takes the name of a preset, not a {type(name).__name__}; pass "
            "preset.name"
        )
    return _start(session, {"name": name}, skip, all, wait, reason, key)


def undo_restore(
    session: Session,
    restore: Restore | str,
    *,
    skip: Iterable[str] = (),
    wait: bool = True,
    reason: str = "",
    key: str | None = None,
) -> Plan[Restore]:
    """Writes back the values from before a restore, for the rows that it has started and in reverse
    order. See `restore_preset`.

    Args:
        restore: The restore or its id.
        skip: The tags to leave out.
        wait: Returns when the values are written back, or raises `RestoreStopped`.
        reason: The reason for the audit log.
        key: An idempotency key.

    Examples:
        >>> restore = lab.restore_preset("standby")
        >>> lab.undo_restore(restore).state
        'done'
    """
    if isinstance(restore, Restore) and not restore.rows:
        return restore
    return (yield from _start(session, {"undo": _id(restore)}, skip, False, wait, reason, key))


def wait_for_restore(
    session: Session, restore: Restore | str, timeout: Duration | None = None
) -> Plan[Restore]:
    """Waits until a restore is done. Raises `RestoreStopped` if it has failed or was cancelled.

    Args:
        restore: The restore or its id.
        timeout: Raises `TimeoutError` if it is still running after this time. By default, there is
            no limit.

    Examples:
        >>> restore = lab.restore_preset("standby", wait=False)
        >>> lab.wait_for_restore(restore, "10min").state
        'done'
    """
    if isinstance(restore, Restore) and not restore.rows:
        return restore

    until = None if timeout is None else session.nodes.clock.monotonic() + seconds(timeout)
    while True:
        response = yield from session.call("PresetService/ListRestores", id=_id(restore))
        (message,) = response.restores
        current = _restore(message)
        if current.state == "done":
            return current
        if current.state != "running":
            remedy = "Restore again to continue, or call `lab.undo_restore(error.restore)`."
            stopped = RestoreStopped(
                f"the restore of {current.name} has stopped: {message.error.message}",
                message.error.code,
                remedy,
            )
            stopped.restore = current
            raise stopped
        if until is not None and session.nodes.clock.monotonic() >= until:
            raise TimeoutError(f"the restore of {current.name} is still running")
        yield Sleep(_POLL_S)


def cancel_restore(session: Session, restore: Restore | str, *, reason: str = "") -> Plan[Restore]:
    """Stops a restore: no further row is started, its ramps stop at their current values, and its
    moves get their stop actions. `cancel_restore` is an older name of `stop_restore`.

    Args:
        restore: The restore or its id.
        reason: The reason for the audit log.

    Examples:
        >>> preset = lab.save_preset("field", rows={"cryo/magnet-1/current_setpoint": 100})
        >>> restore = lab.restore_preset("field", wait=False)
        >>> restore = lab.stop_restore(restore, reason="wrong sample")
        >>> lab.cancel_restore == lab.stop_restore
        True
    """
    if isinstance(restore, Restore) and not restore.rows:
        return restore

    response = yield from session.mutate(
        "PresetService/CancelRestore", id=_id(restore), reason=reason
    )
    return _restore(response.restore)


def restores(session: Session, name: str = "") -> Plan[list[Restore]]:
    """Returns the running and the latest restores, newest first.

    Args:
        name: Returns only the restores of this preset.

    Examples:
        >>> running = [restore for restore in lab.restores("standby") if restore.state == "running"]
    """
    response = yield from session.read_local("PresetService/ListRestores", name=name)
    return [_restore(message) for message in response.restores]


def _start(
    session: Session,
    query: dict[str, str],
    skip: Iterable[str],
    with_equal: bool,
    wait: bool,
    reason: str,
    key: str | None,
) -> Plan[Restore]:
    id = make_id(key)
    started = None
    if key is not None:
        # An earlier call with this key may have started the restore, which is then not compared or
        # started again.
        known = yield from restores(session)
        started = next((earlier for earlier in known if earlier.id == id), None)

    if started is None:
        review = yield from session.read_local(
            "PresetService/ComparePreset", actor=session.actor, **query
        )
        skipped = {skip} if isinstance(skip, str) else set(skip)
        if unknown := skipped - {row.saved.tag for row in review.rows}:
            raise ValueError(f"skip names {sorted(unknown)}, but there is no such row")

        rows = [
            row
            for row in review.rows
            if row.saved.tag not in skipped and (with_equal or not row.equal)
        ]
        if refusals := [refusal for row in rows for refusal in row.refusals]:
            raise Rejected(
                "; ".join(refusal.message for refusal in refusals),
                refusals[0].code,
                "Remove the cause, or use `skip`.",
            )

        warn_of_preset(
            warning
            for row in review.rows
            if row.saved.tag not in skipped
            for warning in row.warnings
        )

        if not rows:
            if session.actor.startswith("program "):
                # The site checks the equal rows after an outage. Below feature level 4, it rejects
                # a request without rows.
                try:
                    yield from session.mutate(
                        "PresetService/StartRestore",
                        id=id,
                        name=review.name,
                        undo=query.get("undo", ""),
                    )
                except Rejected as error:
                    if error.code not in (_BAD_REQUEST, _LEVEL_NEEDED):
                        raise
            return Restore("", review.name, "done")

        request = {
            **query,
            "name": review.name,
            "rows": [row.saved for row in rows],
            "reason": reason,
        }
        response = yield from session.mutate("PresetService/StartRestore", id=id, **request)
        if not response.HasField("restore"):
            listed = yield from session.call("PresetService/ListRestores", id=id)
            response.restore.CopyFrom(listed.restores[0])
        started = _restore(response.restore)

    if not wait:
        return started
    return (yield from wait_for_restore(session, id))


def _id(restore: Restore | str) -> str:
    if not (id := restore.id if isinstance(restore, Restore) else restore):
        raise ValueError("the id of the restore is empty")
    return id


def _rows(message: Message) -> tuple[PresetRow, ...]:
    return tuple(
        PresetRow(
            row.tag, getattr(row.value, row.value.WhichOneof("kind")), row.unit, not row.no_wait
        )
        for row in message.rows
    )


def _restore(message: Message) -> Restore:
    rows = tuple(
        RestoredRow(
            row.row.tag,
            from_value(row.row.value),
            from_value(row.before),
            enum_name("CommandState", row.state) if row.command_id else "not_started",
            row.error.message,
            row.command_id,
        )
        for row in message.rows
    )
    started = from_ms(message.started_unix_ms)
    return Restore(
        message.id,
        message.name,
        message.state,
        rows,
        message.error.message,
        message.actor,
        message.reason,
        started,
        message.undo,
    )

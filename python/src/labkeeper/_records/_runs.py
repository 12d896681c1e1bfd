"""The plans that start, queue, search and edit runs, and their result types. A plan is a generator
that yields I/O steps (see `_core`).
"""

import math
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any

from .._formats._text_values import Parameter, to_parameter
from .._formats._time import Duration, When, from_ns, seconds
from .._plans._logbook import _times
from .._rpc._core import Plan, Sleep
from .._rpc._session import Session, make_id
from .._rpc._wire import Message, Value, from_value, to_value
from ..errors import InDoubt, LabError, NoMatchWarning, Rejected
from ..types import TagValue

# A client's run fails after ten times this long without a report.
REPORT_EVERY_S = 30.0
# How often a wait reads the record. A shorter interval would not show, because a program takes a
# second to begin its next run.
_POLL_EVERY_S = 0.1
# The largest page that a node returns.
_PAGE_SIZE = 10_000
# The most runs that a node deletes at once.
_DELETED_MAX = 1_000
_RUN_STATE_CONFLICT = "LAB3073"
_RUN_NOT_DONE = "LAB3074"


@dataclass(frozen=True)
class RunChange:
    """One edit of a run's label or of one of its parameters."""

    time: datetime
    user: str
    reason: str
    parameter: str
    """The parameter's name; empty for the label."""
    before: str
    """The previous value with its unit; empty if the run had left the parameter at its default."""
    after: str
    """The new value with its unit."""


@dataclass(frozen=True)
class RunRecord:
    """The record of a run, as it was when it was read. `pandas.DataFrame(lab.runs())` has a row for
    each.
    """

    id: int
    program: str
    """SEGMENT/DEVICE; empty for a run that a client executes itself."""
    label: str
    state: str
    """queued, starting or running; then done, failed or stopped, or cancelled if the run never
    began.
    """
    parameters: dict[str, TagValue] = field(hash=False)
    """Until the run begins, only those that the user has given."""
    units: dict[str, str] = field(repr=False, hash=False)
    """The unit of each parameter."""
    user: str
    reason: str = field(repr=False)
    code: str = field(repr=False)
    """The version of the code with which the run started."""
    message: str
    """Why the run failed or was cancelled, and its counts of empty cells and unsettled rows."""
    warning: str = field(repr=False)
    """The problems that did not end the run, such as empty cells."""
    requested: datetime = field(repr=False)
    started: datetime | None = field(repr=False)
    ended: datetime | None = field(repr=False)
    rows: int
    """The number of rows, once the run has ended."""
    position: int = field(repr=False)
    """The place of a queued run, from 1; otherwise 0."""
    empty_cells: int | None = field(default=None, repr=False, compare=False)
    """The number of cells that are empty because of a bad reading, once the run has ended.

    `get_run`, `wait_run` and `load_run` count them in the rows. It is `None` if those are out of
    reach. Other calls read no rows, and give `None` unless the run is done without a warning.
    """
    unsettled_rows: int | None = field(default=None, repr=False, compare=False)
    """The number of rows that were measured while a setpoint was moving or had failed. It is known
    whenever `empty_cells` is.
    """
    paused_because: str = field(default="", repr=False)
    """Why a run in the state running is paused and waits for a user; empty if it is not paused."""
    changes: tuple[RunChange, ...] = field(default=(), repr=False)
    """The latest edits, oldest first. The logbook has all edits of its parameters."""
    waiting_for: str = field(default="", repr=False)
    """The output for which a running run waits, and the run that needs it; empty if none."""


@dataclass(frozen=True)
class RunQueue:
    """The unfinished runs of a program."""

    current: RunRecord | None
    waiting: tuple[RunRecord, ...]
    """The queued runs, the next one first."""
    pause_cause: str
    """Why the queue is paused; empty if it is not."""


class RunNotDone(LabError):
    """The awaited run has failed, or was stopped or cancelled. `run` is its record."""

    run: RunRecord


class QueuePausedWarning(UserWarning):
    """The awaited run does not start until a user resumes its queue."""


def run_id_of(run: RunRecord | int) -> int:
    id = getattr(run, "id", run)
    if isinstance(id, bool) or not hasattr(id, "__index__") or not 0 < id.__index__() < 2**64:
        raise ValueError(f"{run!r} is not a run: pass a record, or its id, such as 7")
    return int(id.__index__())


def start_run(
    session: Session,
    program: str,
    parameters: Mapping[str, Parameter] | None = None,
    *,
    label: str = "",
    queue: bool = False,
    key: str | None = None,
    reason: str = "",
) -> Plan[RunRecord]:
    """Starts or queues a run of a program, and returns its record at once.

    Args:
        program: "SEGMENT/DEVICE".
        parameters: Values of the program's kept tags, for this run only. The others take the values
            that their tags have at its start.
        label: A name for the run, such as the name of the sample.
        queue: Lets the run wait if the program is busy or its queue is paused. Otherwise a busy
            program raises `Rejected`.
        key: An idempotency key. A repeated call with the same key and arguments returns the first
            call's run.
        reason: The reason, for the audit log.

    Examples:
        >>> def anneal(sample: str, top: float) -> int:
        ...     return lab.start_run(
        ...         "furnace/anneal", {"top": top}, label=sample, queue=True, key=f"anneal/{sample}"
        ...     ).id
    """
    if not program:
        raise ValueError(
            'name the program, such as "furnace/anneal"; for a run of this script, use record_run'
        )

    fields = {
        "program": program,
        "label": label,
        "parameters": parameters_to_wire(parameters),
        "queue": queue,
        "reason": reason,
    }
    try:
        response = yield from write(session, "StartRun", request_id=make_id(key), **fields)
        return record_from_wire(response.run)
    except InDoubt as error:
        remedy = (
            "Repeat the call with the same key."
            if key
            else "Look for the run with `lab.runs()` before you start it again."
        )
        raise InDoubt(error.message, error.code, remedy) from None


def get_run(session: Session, run: RunRecord | int) -> Plan[RunRecord]:
    """Returns the current record of a run.

    Args:
        run: The run or its id.

    Examples:
        >>> def has_ended(id: int) -> bool:
        ...     return lab.get_run(id).ended is not None
    """
    stored = yield from read_record(session, run)
    return (yield from _with_counts(session, stored))


def _with_counts(session: Session, run: Message) -> Plan[RunRecord]:
    """Converts a record, and counts its marked rows. The site stores the counts only as text."""
    from ._run_data import count_stored_rows, read_rows  # That module imports this one.

    record = record_from_wire(run)
    if record.ended is None or record.empty_cells is not None:
        return record

    try:
        page = yield from read_rows(session, record.id, limit=0)
        counts = yield from count_stored_rows(session, record.id, page.columns)
    except LabError:
        return record
    return replace(record, empty_cells=counts.empty_cells, unsettled_rows=counts.unsettled_rows)


def wait_run(
    session: Session, run: RunRecord | int, timeout: Duration | None = None, *, check: bool = True
) -> Plan[RunRecord]:
    """Waits until a run has ended, and returns its record. It warns if the run waits in a paused
    queue.

    Args:
        run: The run or its id.
        timeout: `TimeoutError` is raised after this time, and the run continues. By default, the
            wait has no limit.
        check: Raises `RunNotDone` unless the run ends as done.

    Examples:
        >>> def anneal(top: float) -> str:
        ...     return lab.wait_run(
        ...         lab.start_run("furnace/anneal", {"top": top}), "12h", check=False
        ...     ).state
    """
    id = run_id_of(run)
    clock = session.nodes.clock
    pause_cause = ""
    deadline = math.inf if timeout is None else clock.monotonic() + seconds(timeout)
    try:
        while True:
            response = yield from session.read_local("RunRecordService/GetRunRecord", id=id)
            found = response.run
            if found.HasField("ended_unix_ns"):
                break

            if clock.monotonic() >= deadline:
                paused = found.pause_cause and f", and its queue is paused: {found.pause_cause}"
                state = f"paused: {found.paused_because}" if found.paused_because else found.state
                state = f"waiting for {found.waiting_for}" if found.waiting_for else state
                raise TimeoutError(f"after {timeout}, run {id} is still {state}{paused}")
            pause_cause = warn_if_paused(found, pause_cause)
            yield Sleep(_POLL_EVERY_S)
    except KeyboardInterrupt as interrupt:
        interrupt.add_note(f"Run {id} continues. Stop it with lab.stop_run({id}).")
        raise

    record = yield from _with_counts(session, found)
    if check and found.state != "done":
        cause = found.message and f": {found.message.removesuffix('.')}"
        error = RunNotDone(
            f"run {id} has ended as {found.state}{cause}", _RUN_NOT_DONE, "Check its devices."
        )
        error.run = record
        raise error
    return record


def warn_if_paused(record: Message, known_cause: str) -> str:
    """Warns once for each pause of a waiting run's queue. Returns the known cause for the next
    call.
    """
    if record.pause_cause not in ("", known_cause):
        warnings.warn(
            f"run {record.id} waits until its queue is resumed: {record.pause_cause}",
            QueuePausedWarning,
            stacklevel=1,
        )
    return str(record.pause_cause)


def stop_run(session: Session, run: RunRecord | int, *, reason: str = "") -> Plan[RunRecord]:
    """Cancels a queued run, or stops one that has started. It does not wait for a program's
    cleanup.

    Args:
        run: The run or its id. A run that has ended does not change.
        reason: The reason, for the audit log.

    Examples:
        >>> def clear_queue() -> None:
        ...     for run in lab.run_queue("furnace/anneal").waiting:
        ...         lab.stop_run(run, reason="wrong recipe")
    """
    response = yield from write(session, "StopRun", id=run_id_of(run), reason=reason)
    return record_from_wire(response.run)


def edit_run(
    session: Session,
    run: RunRecord | int,
    parameters: Mapping[str, Parameter] | None = None,
    *,
    label: str | None = None,
    position: int | None = None,
    reason: str = "",
) -> Plan[RunRecord]:
    """Changes the label of any run, or the parameters or the position of a queued one.

    Args:
        run: The run or its id.
        parameters: The parameters to add or replace. The caller becomes the run's user.
        label: The new label.
        position: The new place in the queue. 1 is next.
        reason: The reason, for the audit log.

    Examples:
        >>> def do_next(id: int) -> None:
        ...     lab.edit_run(id, position=1)
    """
    if position is not None and position < 1:
        raise ValueError(f"position={position}: the next run has position 1")

    fields = {
        "label": label,
        "parameters": parameters_to_wire(parameters),
        "position": position,
        "reason": reason,
    }
    response = yield from write(
        session, "EditRun", id=run_id_of(run), request_id=make_id(None), **fields
    )
    return record_from_wire(response.run)


def runs(
    session: Session,
    search: str = "",
    *,
    program: str = "",
    label: str = "",
    state: str = "",
    user: str = "",
    where: str | Iterable[str] | Mapping[str, Value] = (),
    start: When | None = None,
    end: When | None = None,
    limit: int | None = None,
) -> Plan[list[RunRecord]]:
    """Returns the runs that meet every given condition, newest first.

    Args:
        search: Words that must all occur in the label, the program, the user, the reason, the
            message or a parameter. Case is ignored.
        program: "SEGMENT/DEVICE".
        label: The exact label.
        state: The state, such as "done".
        user: The user's name.
        where: Conditions on parameters, such as "top>=300", or a dict of the values that they must
            have. A name that no run has gives a `NoMatchWarning`.
        start: The earliest time of the request, such as "-7d".
        end: The run must have been requested before this time.
        limit: The maximum number of runs. By default, all are returned.

    Examples:
        >>> [run.label for run in lab.runs("wafer", where="top>=300", state="done", start="-7d")]
        []
    """
    if isinstance(where, Mapping):
        where = [f"{name}=={from_value(to_value(value))}" for name, value in where.items()]

    times = yield from _times(session, since_unix_ns=start, until_unix_ns=end)
    request: dict[str, Any] = {name: unix_ms * 1_000_000 for name, unix_ms in times.items()}
    request |= {"text": search, "program": program, "label": label, "state": state, "user": user}
    request["conditions"] = [where] if isinstance(where, str) else list(where)
    found: list[RunRecord] = []
    while (size := _PAGE_SIZE if limit is None else min(limit - len(found), _PAGE_SIZE)) > 0:
        page = yield from session.call(
            "RunRecordService/ListRuns", limit=size, linearizable=True, **request
        )
        found += map(record_from_wire, page.runs)
        if page.warning:
            warnings.warn(page.warning, NoMatchWarning, stacklevel=1)

        if not page.next_before_id:
            break
        request["before_id"] = page.next_before_id
    return found


def run_queue(session: Session, program: str) -> Plan[RunQueue]:
    """Returns the current and the queued runs of a program.

    Args:
        program: "SEGMENT/DEVICE".

    Examples:
        >>> def next_samples() -> list[str]:
        ...     return [run.label for run in lab.run_queue("furnace/anneal").waiting]
    """
    if not program:
        raise ValueError('name the program, such as "furnace/anneal"')

    response = yield from session.call(
        "RunRecordService/ListPrograms", program=program, linearizable=True
    )
    [info] = response.programs
    current = record_from_wire(info.current) if info.HasField("current") else None
    return RunQueue(current, tuple(map(record_from_wire, info.queue)), info.pause_cause)


def pause_queue(session: Session, program: str, *, reason: str = "") -> Plan[None]:
    """Keeps a program's queued runs from starting. The current run continues.

    Args:
        program: "SEGMENT/DEVICE".
        reason: The reason, which other users see.

    Examples:
        >>> def before_refill() -> None:
        ...     lab.pause_queue("furnace/anneal", reason="changing the argon bottle")
    """
    yield from write(
        session,
        "SetQueuePaused",
        program=program,
        paused=True,
        request_id=make_id(None),
        reason=reason,
    )


def resume_queue(session: Session, program: str, *, reason: str = "") -> Plan[None]:
    """Lets a program's queued runs start again. It raises `Rejected` if the next run is refused,
    which pauses the queue again.

    Args:
        program: "SEGMENT/DEVICE".
        reason: The reason, for the audit log.

    Examples:
        >>> def after_refill() -> None:
        ...     lab.resume_queue("furnace/anneal")
    """
    response = yield from write(
        session, "SetQueuePaused", program=program, request_id=make_id(None), reason=reason
    )
    if response.pause_cause:
        remedy = "Remove the cause, or edit or cancel that run."
        raise Rejected(
            f"the queue has paused again: {response.pause_cause}", _RUN_STATE_CONFLICT, remedy
        )


def delete_runs(
    session: Session, runs: Iterable[RunRecord | int], *, reason: str = ""
) -> Plan[None]:
    """Permanently deletes finished runs, with their rows, settings and steps.

    Args:
        runs: The runs or their ids.
        reason: The reason, for the audit log.

    Examples:
        >>> lab.delete_runs(lab.runs(state="cancelled", end="-30d"))
    """
    ids = [run_id_of(run) for run in runs]
    for first in range(0, len(ids), _DELETED_MAX):
        yield from write(
            session, "DeleteRuns", ids=ids[first : first + _DELETED_MAX], reason=reason
        )


def report_run(session: Session, run: RunRecord | int, **fields: Any) -> Plan[RunRecord]:
    """Reports on a run in progress, or ends a client's run. `fields` are those of
    `ReportRunRequest`.
    """
    response = yield from write(session, "ReportRun", id=run_id_of(run), **fields)
    return record_from_wire(response.run)


def read_record(session: Session, run: RunRecord | int) -> Plan[Message]:
    response = yield from session.call(
        "RunRecordService/GetRunRecord", id=run_id_of(run), linearizable=True
    )
    return response.run


def write(session: Session, method: str, **fields: Any) -> Plan[Message]:
    return session.nodes.call(
        f"RunRecordService/{method}",
        {"actor": session.actor, **fields},
        session.until(),
        is_write=True,
    )


def parameters_to_wire(parameters: Mapping[str, Parameter] | None) -> list[dict[str, Any]]:
    wire = []
    for name, value in (parameters or {}).items():
        try:
            wire.append({"name": name, "value": to_value(to_parameter(value))})
        except (TypeError, ValueError) as error:
            raise type(error)(f"the parameter {name}: {error}") from None
    return wire


def _change_from_wire(change: Message) -> RunChange:
    return RunChange(
        time=from_ns(change.time_unix_ns),
        user=change.user,
        reason=change.reason,
        parameter=change.parameter,
        before=change.before,
        after=change.after,
    )


def record_from_wire(run: Message) -> RunRecord:
    values: dict[str, Any] = {}
    units = {}
    for parameter in run.parameters:
        name = parameter.name
        values[name] = from_value(parameter.value)
        units[name] = parameter.unit

    # A run that has marked rows says so in its warning and in its message.
    count = 0 if run.state == "done" and not run.warning and not run.message else None
    return RunRecord(
        id=run.id,
        program=run.program and f"{run.segment}/{run.program}",
        label=run.label,
        state=run.state,
        parameters=values,
        units=units,
        user=run.user,
        reason=run.reason,
        code=run.code,
        message=run.message,
        warning=run.warning,
        requested=from_ns(run.requested_unix_ns),
        started=from_ns(run.started_unix_ns) if run.HasField("started_unix_ns") else None,
        ended=from_ns(run.ended_unix_ns) if run.HasField("ended_unix_ns") else None,
        rows=run.rows,
        position=run.position,
        empty_cells=count,
        unsettled_rows=count,
        paused_because=run.paused_because,
        waiting_for=run.waiting_for,
        changes=tuple(map(_change_from_wire, run.changes)),
    )

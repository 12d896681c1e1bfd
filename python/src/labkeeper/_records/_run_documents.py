"""The plans that store and read what a run keeps outside the replicated state: the settings at its
start, and its finished journal.
"""

import json
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .._formats._time import from_ns
from .._plans._tags import read_all
from .._rpc._core import Plan
from .._rpc._session import Session, make_id
from .._rpc._wire import Message, pb
from ..errors import LabError, Rejected
from ..types import TagValue
from . import _runs
from ._program_runs import ProgramRun, ProgramStep, program_run, read_journal, step_from_wire
from ._row_buffer import split_unit
from ._runs import RunRecord

# The time that a node gets to copy or fetch a document, in addition to the attempt's timeout. It
# first waits 2 s for a frozen node.
_WAIT_S = 8.0
# A large document gets one more second for each such number of bytes, as between the nodes.
_BYTES_PER_S = 1 << 20
_PLAIN_FIELDS = ("number", "kind", "name", "state", "result")
_UNKNOWN_SCOPE = "LAB3043"
_RUN_STATE_CONFLICT = "LAB3073"


@dataclass(frozen=True)
class RunSetting:
    """A writable tag at the start of a run."""

    value: TagValue
    """The last reading. It is None for a tag that cannot be read."""
    unit: str
    quality: str
    setpoint: TagValue


def run_settings(session: Session, run: RunRecord | int) -> Plan[dict[str, RunSetting]]:
    """Returns the site's writable tags as they were at the start of a run, by path. It raises
    `Rejected` if the run has not stored them.

    Args:
        run: The run or its id.

    Examples:
        >>> def changed_settings(first: int, second: int) -> list[str]:
        ...     before, after = lab.run_settings(first), lab.run_settings(second)
        ...     return [
        ...         tag
        ...         for tag in before
        ...         if tag in after and before[tag].setpoint != after[tag].setpoint
        ...     ]
    """
    id = _runs.run_id_of(run)
    document = yield from _get(session, id, "settings")
    if document is None:
        record = yield from _runs.get_run(session, id)
        remedy = "A run stores them when it begins, unless its program has an older runtime."
        raise Rejected(
            f"no settings of run {id} were found; it is {record.state}",
            _RUN_STATE_CONFLICT,
            record.warning or remedy,
        )

    return {
        tag: RunSetting(found["value"], found["unit"], found["quality"], found["setpoint"])
        for tag, found in document.items()
    }


def run_journal(session: Session, run: RunRecord | int) -> Plan[ProgramRun | None]:
    """Returns the steps and the traceback of any run of a program. It returns None if the run has
    not begun, or has not stored them.

    Args:
        run: The run or its id.

    Examples:
        >>> def results(id: int) -> dict[str, object]:
        ...     journal = lab.run_journal(id)
        ...     return (
        ...         {step.name: step.result for step in journal.steps if step.kind == "step"}
        ...         if journal
        ...         else {}
        ...     )
    """
    record = yield from _runs.read_record(session, run)
    if not record.journal_id or not record.HasField("started_unix_ns"):
        return None

    document = None
    if record.HasField("ended_unix_ns"):
        document = yield from _get(session, record.id, "steps")

    if document is None:
        live = yield from _live_journal(session, record)
        if live:
            return live

        # The run may have ended since its record was read.
        record = yield from _runs.read_record(session, run)
        document = yield from _get(session, record.id, "steps")
        if document is None:
            return None

    steps = tuple(map(_step_from_json, document["steps"]))
    started = from_ns(record.started_unix_ns)
    ended = from_ns(record.ended_unix_ns)
    return ProgramRun(
        record.journal_id,
        record.state,
        record.message,
        document["traceback"],
        started,
        ended,
        document["full"],
        steps,
    )


def open_run(
    session: Session,
    label: str,
    parameters: Mapping[str, Any] | None,
    *,
    segment: str = "",
    code: str = "",
) -> Plan[RunRecord]:
    """Opens a run that this client executes, and stores the settings. If they cannot be stored, its
    rows could not be either.
    """
    wire = []
    for name, given in (parameters or {}).items():
        value, unit = split_unit(name, given)
        wire += [
            parameter | {"unit": unit or ""}
            for parameter in _runs.parameters_to_wire({name: value})
        ]
    fields = {"label": label, "parameters": wire, "segment": segment, "code": code}
    response = yield from _runs.write(session, "StartRun", request_id=make_id(None), **fields)
    record = _runs.record_from_wire(response.run)

    try:
        yield from store_settings(session, record.id)
    except LabError as error:
        yield from _runs.report_run(
            session,
            record,
            end="failed",
            message=f"its settings cannot be stored: {error.message[:400]}",
        )
        raise
    return record


def store_settings(session: Session, id: int) -> Plan[None]:
    readings = yield from read_all(session, "*/*/*")

    settings = {}
    for tag, reading in readings.items():
        # An action has neither a reading nor a setpoint.
        if reading.access == "read" or (reading.access == "write" and not reading.setpoint):
            continue

        is_json = not isinstance(reading.value, float) or math.isfinite(reading.value)
        value = reading.value if is_json else None
        setpoint = reading.setpoint.value if reading.setpoint else None
        settings[tag] = {
            "value": value,
            "unit": reading.unit,
            "quality": reading.quality,
            "setpoint": setpoint,
        }
    yield from _put(session, id, "settings", settings)


def store_journal(session: Session, id: int, program: str, traceback: str) -> Plan[None]:
    """Copies the program's journal, which its next run replaces."""
    run, steps = yield from read_journal(session, program)
    yield from _put(
        session,
        id,
        "steps",
        {
            "traceback": traceback,
            "full": run.full,
            "steps": [_step_to_json(step) for step in steps],
        },
    )


def _live_journal(session: Session, record: Message) -> Plan[ProgramRun | None]:
    try:
        found = yield from program_run(session, record.program)
    except Rejected as error:
        if error.code != _UNKNOWN_SCOPE:
            raise
        return None  # The program was removed.
    return found if found and found.id == record.journal_id else None


def _step_to_json(step: Message) -> dict[str, Any]:
    """Returns the JSON that the HTTP API has for a step, without its data for the replay. That of a
    resume is the node's name.
    """
    ended = {"endedUnixNs": str(step.ended_unix_ns)} if step.HasField("ended_unix_ns") else {}
    fields = (*_PLAIN_FIELDS, "replay") if step.kind == "resume" else _PLAIN_FIELDS
    return (
        {name: getattr(step, name) for name in fields}
        | {"startedUnixNs": str(step.started_unix_ns)}
        | ended
    )


def _step_from_json(step: dict[str, Any]) -> ProgramStep:
    times = {
        "started_unix_ns": int(step["startedUnixNs"]),
        "ended_unix_ns": step.get("endedUnixNs") and int(step["endedUnixNs"]),
    }
    return step_from_wire(pb.RunStep(**{name: step[name] for name in _PLAIN_FIELDS}, **times))


def _put(session: Session, id: int, name: str, document: object) -> Plan[None]:
    text = json.dumps(document, separators=(",", ":"), ensure_ascii=False)
    fields = {"run": id, "name": name, "json": text}
    waits = _WAIT_S + len(text) / _BYTES_PER_S
    yield from session.nodes.call(
        "RunDataService/PutRunDocument", fields, session.until(), waits=waits, is_write=True
    )


def _get(session: Session, id: int, name: str) -> Plan[Any]:
    response = yield from session.nodes.call(
        "RunDataService/GetRunDocument", {"run": id, "name": name}, session.until(), waits=_WAIT_S
    )
    return json.loads(response.json or "null")

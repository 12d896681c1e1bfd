"""The plan that reads a program's run journal, and its result types. A plan is a generator that
yields I/O steps (see `_core`).
"""

import json
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .._formats._time import from_ns
from .._rpc._core import Plan
from .._rpc._session import Session
from .._rpc._wire import Message


@dataclass(frozen=True)
class ProgramStep:
    """One step of a run. `pandas.DataFrame(run.steps)` has a row for each."""

    number: int
    kind: str
    """once, step, until or sleep; parameter for a kept tag's value at the start; keep for an
    assignment to a kept tag; resume for a restart or takeover; failure for a cause that stopped the
    run.
    """
    name: str
    state: str
    """running, done, failed or stopped."""
    result: Any
    """The decoded JSON result, the error message of a failed step, or None."""
    started: datetime
    ended: datetime | None


@dataclass(frozen=True)
class ProgramRun:
    """The journal of a run of a program."""

    id: str
    state: str
    """running, done, stopped or failed."""
    message: str
    traceback: str = field(repr=False)
    started: datetime
    ended: datetime | None
    is_journal_full: bool
    """Whether steps are missing, because the journal has reached a limit, or because running
    programs needed its space.
    """
    steps: tuple[ProgramStep, ...] = field(repr=False)


def program_run(session: Session, program: str) -> Plan[ProgramRun | None]:
    """Returns the current or last run of a program with all its steps, or None if no run is
    recorded.

    Args:
        program: "SEGMENT/DEVICE".

    Examples:
        >>> def finished_steps() -> list[str]:
        ...     run = lab.program_run("furnace/anneal")
        ...     return [step.name for step in run.steps if step.state == "done"] if run else []
    """
    run, steps = yield from read_journal(session, program)
    if run is None:
        return None

    end = run.end
    ended = from_ns(run.end.time_unix_ns) if run.HasField("end") else None
    state = end.state or "running"
    started = from_ns(run.started_unix_ns)
    return ProgramRun(
        run.id,
        state,
        end.message,
        end.traceback,
        started,
        ended,
        run.full,
        tuple(map(step_from_wire, steps)),
    )


def read_journal(session: Session, program: str) -> Plan[tuple[Message, list[Message]]]:
    """Returns the `ProgramRun` message, or None, and the `RunStep` messages of all its pages."""
    run: Message = None
    steps: list[Message] = []
    while True:
        page = yield from session.call(
            "RunService/GetRun", device=program, linearizable=True, **{"from": len(steps)}
        )
        if not page.HasField("run"):
            return None, []
        if steps and page.run.id != run.id:
            steps = []  # A new run has replaced the journal between two pages.
            continue

        # The state comes from the first page, so that a run that has ended never has outdated
        # steps.
        run = run if steps else page.run
        steps += page.run.steps
        if len(steps) >= page.step_count:
            run.full = page.run.full
            return run, steps


def step_from_wire(step: Message) -> ProgramStep:
    try:
        result = json.loads(step.result or "null")
    except ValueError:
        result = step.result  # A long value of a kept tag is truncated in the journal.
    ended = from_ns(step.ended_unix_ns) if step.HasField("ended_unix_ns") else None
    return ProgramStep(
        step.number, step.kind, step.name, step.state, result, from_ns(step.started_unix_ns), ended
    )

"""A site in memory, with a clock that never waits, for the program bench. It answers the real
client's calls, one method for each.
"""

from __future__ import annotations

import math
import struct
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

from ..._plans._arrays import DTYPES, _import_numpy
from ..._plans._tags import is_glob
from ..._programs._journal import LEVEL_WITH_OUTPUTS
from ..._records._row_marks import IMAGINARY_SUFFIX, REAL_SUFFIX
from ..._records._run_table import _FORMATS, to_plain_values
from ..._rpc._core import UNKNOWN_TAG
from ..._rpc._wire import Message, from_value, pb, to_value
from ...errors import Rejected
from .._declarations._class import Value

DEVICE = "bench/program"
# The site time at which every simulation starts: 2030-01-01.
START_UNIX_S = 1_893_456_000
_RETENTION_S = 86_400


@dataclass(frozen=True)
class Write:
    """A setpoint or an action that reached a device, `time` seconds after the run's start."""

    time: float
    tag: str
    value: Value | None


class Simulation:
    """The simulated devices. A function in `run_program(tags=...)` gets this object, and returns
    its tag's current value.
    """

    def __init__(self, tags: Mapping[str, Any]) -> None:
        self.time = 0.0
        """The seconds since the run's start."""
        self.writes: list[Write] = []
        """The writes so far, oldest first."""
        self._tags = tags
        self._latest: dict[str, Write] = {}

    def last_write(self, tag: str) -> Write | None:
        """Returns the latest write to a tag, or None if there is none.

        Args:
            tag: "SEGMENT/DEVICE/TAG".

        Examples:
            >>> def temperature(simulation: Simulation) -> float:
            ...     write = simulation.last_write("hall/oven/target")
            ...     return min(write.value, 21 + simulation.time - write.time) if write else 21
            >>> temperature(Simulation({}))
            21
        """
        return self._latest.get(tag)

    def value(self, tag: str) -> Any:
        """Returns a tag's value. Without an entry in `tags`, that is the last setpoint of the tag,
        else of its device, else 0.

        Args:
            tag: "SEGMENT/DEVICE/TAG".

        Examples:
            >>> def current(simulation: Simulation) -> float:
            ...     return simulation.value("furnace/psu-1/voltage") / 50
            >>> current(Simulation({"furnace/psu-1/voltage": 10}))
            0.2
        """
        model = self._tags.get(tag)
        write = self._latest.get(tag)
        if callable(model):
            return model(self)
        if write is None and model is not None:
            return model
        write = write or self._latest.get(tag.rpartition("/")[0])
        return 0.0 if write is None or write.value is None else write.value

    def _write(self, tag: str, value: Value | None, *, is_setpoint: bool) -> None:
        write = self._latest[tag] = Write(self.time, tag, value)
        self.writes.append(write)
        if is_setpoint:
            self._latest[tag.rpartition("/")[0]] = write


class SimulatedSite:
    """The replicated state that a program uses: commands, its own kept tags, and its run journal.
    Every command is verified at once.
    """

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.own_tags: dict[str, Callable[[], Value | None]] = {}
        """The getters of the program's tags, by path."""
        self.setpoints: dict[str, Message] = {}
        self.run: Message = None
        self.appends: list[Message] = []
        """The requests that have stored rows."""
        self._replay_appends: list[Message] = []
        self._arrays: dict[str, Any] = {}
        """The result of each array tag's last read."""
        self._commands: dict[str, tuple[float, Message]] = {}

    def now_ns(self) -> int:
        return START_UNIX_S * 10**9 + round(self.simulation.time * 1e9)

    def set_own_tag(self, name: str, value: Value) -> None:
        self.SetSetpoint(
            pb.SetSetpointRequest(
                id=str(uuid.uuid4()), tag=f"{DEVICE}/{name}", value=to_value(value)
            )
        )

    def GetClusterStatus(self, _: Message) -> Message:
        return pb.GetClusterStatusResponse(initialised=True, site_id="bench", leader="bench")

    def GetSite(self, _: Message) -> Message:
        return pb.GetSiteResponse()

    def GetTags(self, request: Message) -> Message:
        known = {
            *self.own_tags,
            *self.simulation._tags,
            *(write.tag for write in self.simulation._latest.values()),
        }
        tags = {
            tag
            for glob in request.selectors
            for tag in (known if is_glob(glob) else [glob])
            if fnmatchcase(tag, glob)
        }

        # A site would fail the run for a misspelt tag.
        if self.simulation._tags and (unknown := sorted(tags - known)):
            raise Rejected(
                f"{unknown[0]} is neither listed in tags= nor set by the program",
                UNKNOWN_TAG,
                "Correct its name, or give run_program a value for it.",
            )
        return pb.GetTagsResponse(tags=[self._reading(tag) for tag in sorted(tags)])

    def MeasureTags(self, request: Message) -> Message:
        return pb.MeasureTagsResponse(tags=self.GetTags(request).tags)

    def _reading(self, tag: str) -> dict[str, Any]:
        value = self.own_tags[tag]() if tag in self.own_tags else self.simulation.value(tag)
        if is_array := isinstance(value, list | tuple) or bool(getattr(value, "shape", ())):
            self._arrays[tag] = _import_numpy().array(value, getattr(value, "dtype", "float64"))
            value = f"{len(self._arrays[tag])} points"

        sample = {
            "time_unix_ns": self.now_ns(),
            "quality": "QUALITY_GOOD",
            "value": None if value is None else to_value(value),
        }
        command = self.setpoints.get(tag)
        setpoint = command and {
            "value": command.value,
            "revision": command.revision,
            "state": command.state,
            "command_id": command.id,
        }
        return {"tag": tag, "sample": sample, "setpoint": setpoint, "is_array": is_array}

    def GetArray(self, request: Message) -> Message:
        if request.tag not in self._arrays:
            self.GetTags(pb.GetTagsRequest(selectors=[request.tag]))

        array = self._arrays.get(request.tag)
        elements = {dtype: element for element, dtype in DTYPES.items()}
        if array is None or array.dtype.name not in elements:
            raise Rejected(f"{request.tag} is not an array of real numbers in tags=", UNKNOWN_TAG)

        sample = {"time_unix_ns": self.now_ns(), "quality": "QUALITY_GOOD"}
        return pb.GetArrayResponse(
            reading={"tag": request.tag, "sample": sample, "is_array": True},
            element=elements[array.dtype.name],
            shape=array.shape,
            data=array.astype(array.dtype.newbyteorder("<")).tobytes(),
        )

    def SetSetpoint(self, request: Message) -> Message:
        return pb.SetSetpointResponse(
            command=self._command(request.id) or self._execute(request, is_setpoint=True)
        )

    def RunAction(self, request: Message) -> Message:
        return pb.RunActionResponse(
            command=self._command(request.id) or self._execute(request, is_setpoint=False)
        )

    def GetCommand(self, request: Message) -> Message:
        if (command := self._command(request.id)) is None:
            raise Rejected(f"the site does not know the command {request.id}", "LAB3014")
        return pb.GetCommandResponse(command=command)

    def _command(self, id: str) -> Message:
        time, command = self._commands.get(id, (-math.inf, None))
        return command if self.simulation.time - time <= _RETENTION_S else None

    def _execute(self, request: Message, *, is_setpoint: bool) -> Message:
        steps = [
            {"state": f"COMMAND_STATE_{state}", "time_unix_ns": self.now_ns()}
            for state in ("COMMITTED", "VERIFIED")
        ]
        command = pb.Command(
            id=request.id,
            tag=request.tag,
            value=request.value,
            state="COMMAND_STATE_VERIFIED",
            steps=steps,
        )
        self._commands[request.id] = self.simulation.time, command
        if is_setpoint:
            command.revision = 1 + (
                self.setpoints[request.tag].revision if request.tag in self.setpoints else 0
            )
            self.setpoints[request.tag] = command
        if not request.tag.startswith(f"{DEVICE}/"):
            self.simulation._write(request.tag, from_value(request.value), is_setpoint=is_setpoint)
        return command

    def GetRun(self, request: Message) -> Message:
        if self.run is None:
            return pb.GetRunResponse()
        first = getattr(request, "from")
        count = len(self.run.steps)
        fields = {field.name: value for field, value in self.run.ListFields()}
        fields["steps"] = self.run.steps[first : first + (request.limit or count)]
        return pb.GetRunResponse(run=fields, step_count=count, feature_level=LEVEL_WITH_OUTPUTS)

    def AppendRunRows(self, request: Message) -> Message:
        """The client's requests have all columns so far, and are not repeated."""
        if request.columns:
            self._table(request).append(request)
        return pb.AppendRunRowsResponse(copies=1)

    def _table(self, request: Message) -> list[Message]:
        return self._replay_appends if request.replay_table else self.appends

    def ReadRunRows(self, request: Message) -> Message:
        """A page ends with the append that has its first row."""
        if not (appends := self._table(request)):
            return pb.ReadRunRowsResponse()

        last = appends[-1]
        row_count = last.first_row + len(last.columns[0].lengths)
        end = {"row_count": row_count, "attempt": last.attempt, "position": last.position}
        if request.first_row >= row_count or (request.HasField("limit") and not request.limit):
            return pb.ReadRunRowsResponse(columns=last.columns, **end)

        page = next(each for each in reversed(appends) if each.first_row <= request.first_row)
        columns = [_from_row(each, request.first_row - page.first_row) for each in page.columns]
        return pb.ReadRunRowsResponse(columns=columns, page_rows=len(columns[0].lengths), **end)

    def rows(self) -> list[dict[str, Any]]:
        """Returns the rows as plain values, without their automatic times."""
        rows: list[dict[str, Any]] = []
        for request in self.appends:
            columns = {
                each.name: to_plain_values(each)
                for each in request.columns
                if (each.name, each.element) != ("time", "time")
            }
            count = len(request.columns[0].lengths)
            rows += [
                {name: values[row] for name, values in columns.items() if values[row] is not None}
                for row in range(count)
            ]
        return [_with_complex_numbers(row) for row in rows]

    def AppendRun(self, request: Message) -> Message:
        """Follows `raft/machine/src/runs.rs`, without its limits and its check of the writer."""
        if self.run is None or self.run.id != request.run:
            self.run = pb.ProgramRun(
                id=request.run, code=request.code, started_unix_ns=self.now_ns()
            )

        run = self.run
        step = request.step
        now = self.now_ns()
        run.attempt = request.attempt

        if request.HasField("step") and not run.HasField("end"):
            is_new = step.number == len(run.steps)
            stored = run.steps.add(started_unix_ns=now) if is_new else run.steps[step.number]
            if is_new or (step.repeats, step.state != "running") > (
                stored.repeats,
                stored.state != "running",
            ):
                step.started_unix_ns = stored.started_unix_ns
                if step.HasField("wait_ms"):
                    step.deadline_unix_ns = (
                        now + step.wait_ms * 10**6
                        if is_new or step.repeats > stored.repeats
                        else stored.deadline_unix_ns
                    )
                stored.CopyFrom(step)

        if request.HasField("end") and not run.HasField("end"):
            run.end.CopyFrom(request.end)
        return pb.AppendRunResponse(time_unix_ns=now, full=run.full)


def _from_row(column: Message, first: int) -> Message:
    element_bytes = struct.calcsize(f"<{_FORMATS.get(column.element, 's')}")
    skipped = element_bytes * sum(max(length, 0) for length in column.lengths[:first])

    rest = pb.RunColumn()
    rest.CopyFrom(column)
    rest.lengths[:] = column.lengths[first:]
    rest.data = column.data[skipped:]
    return rest


def _with_complex_numbers(row: dict[str, Any]) -> dict[str, Any]:
    merged = {}
    for name, value in row.items():
        if name.endswith(REAL_SUFFIX):
            whole = name.removesuffix(REAL_SUFFIX)
            imaginary = row[whole + IMAGINARY_SUFFIX]
            is_array = isinstance(value, list)
            merged[whole] = (
                [*map(complex, value, imaginary)] if is_array else complex(value, imaginary)
            )
        elif not name.endswith(IMAGINARY_SUFFIX):
            merged[name] = value
    return merged

"""Follows the commands of a run whose final outcome the program has not seen, so that no failure
goes unnoticed.
"""

from __future__ import annotations

import contextlib
import math
import threading
from dataclasses import dataclass
from typing import Any, Literal, cast

from .._plans import _commands
from .._rpc._wire import Message
from ..errors import InDoubt, LabError, Rejected, StillGoing
from ..types import CommandState, Outcome
from ._journal import ProgramLab, Step, retry

# Each step records the open commands. This many take a third of a step's replay data. Further ones
# are followed only by this process.
_RECORDED_MAX = 200
# The tags of this many commands take about 1 KB. A run rarely has more ramps at once.
_RECORDED_TAGS_MAX = 25
# How often a wait checks the open commands. Each check costs one local request for each of them.
_CHECK_EVERY_S = 1.0

Origin = Literal["once", "cleanup", "direct"]


@dataclass(eq=False)
class OpenCommand:
    origin: Origin
    """A "direct" command was sent without `once`."""
    tag: str = ""
    outcome: Outcome | None = None
    may_be_cancelled: bool = False
    is_action_running: bool = False

    @property
    def has_failed(self) -> bool:
        return self.outcome is not None and self.outcome.error is not None

    @property
    def has_started(self) -> bool:
        """Whether the device has the command, or its ramp or action is under way."""
        outcome = self.outcome
        return outcome is not None and (
            outcome.state == "written" or outcome.ramp is not None or self.is_action_running
        )


class OpenCommands:
    def __init__(self, lab: ProgramLab, steps: list[Step]) -> None:
        self._lab = lab
        self._lock = threading.Lock()
        self._checked_at = -math.inf
        # A step is written again when it ends, so the newest record is not always in the last step.
        records: list[tuple[int, dict[str, Any]]] = [
            step.replay["open"] for step in steps if "open" in step.replay
        ]
        self._version, origins = max(records, key=lambda record: record[0], default=(0, {}))
        tags = {
            outcome["id"]: outcome["tag"]
            for step in steps
            if (outcome := step.replay.get("outcome"))
        }
        self._open = {
            id: OpenCommand(origin, tag[0] if tag else tags.get(id, ""), may_be_cancelled=flag)
            for id, (origin, flag, *tag) in origins.items()
        }
        for id, command in self._open.items():
            lab.session.setpoints.adopt(id, command.tag)

    def record(self) -> list[Any]:
        """Returns the data from which the next process continues."""
        with self._lock:
            self._version += 1
            pairs = [
                (id, [command.origin, command.may_be_cancelled])
                for id, command in self._open.copy().items()
            ]
            return [self._version, dict(pairs[-_RECORDED_MAX:])]

    def record_with_tags(self) -> list[Any]:
        """Like `record`, for a journal that does not have the outcomes of its commands."""
        version, commands = self.record()
        for id in list(commands)[-_RECORDED_TAGS_MAX:]:
            if command := self._open.get(id):
                commands[id].append(command.tag)
        return [version, commands]

    def add(self, id: str, tag: str, origin: Origin) -> None:
        # A control loop replaces its setpoint all the time, and only the latest one counts.
        for earlier, command in self._open.copy().items():
            if (command.origin, command.tag) == ("direct", tag):
                self.discard(earlier)
        self._open[id] = OpenCommand(origin, tag)

    def discard(self, id: str) -> None:
        self._open.pop(id, None)

    def expect_cancellation(self, *, id: str = "", prefix: str | None = None) -> None:
        """Notes that the program itself may be stopping one command, or the tags whose names start
        with `prefix`.
        """
        for open_id, command in self._open.copy().items():
            command.may_be_cancelled |= open_id == id or (
                prefix is not None and command.tag.startswith(prefix)
            )

    def note_request(self, method: str, request: Message) -> None:
        """Notes a request with which the program may be stopping its own commands."""
        if method == "CancelCommand":
            self.expect_cancellation(id=request.id)
        elif method == "SteerRamp":
            self.expect_cancellation(prefix=request.tag)
        elif method == "RunAction":
            # An action may be the stop action of any tag of its device.
            self.expect_cancellation(prefix=f"{request.tag.rpartition('/')[0]}/")

    def on_outcome(self, outcome: Outcome) -> None:
        """Handles an outcome that the program receives. A failure is then the program's to
        handle.
        """
        if outcome.state == "verified" or not isinstance(
            outcome.error, StillGoing | InDoubt | None
        ):
            self.discard(outcome.id)

    def is_due(self) -> bool:
        return self._lab.monotonic() >= self._checked_at + _CHECK_EVERY_S

    def check(self) -> list[OpenCommand]:
        """Asks the site, and returns the commands that have failed or have not ended."""
        self._checked_at = self._lab.monotonic()
        for id, command in self._open.copy().items():
            if not command.has_failed and self._has_ended_well(id, command):
                self.discard(id)
        return list(self._open.copy().values())

    def _dropped_failure(self, id: str, tag: str) -> Outcome | None:
        """The site drops a command a day after its end, but the tag's setpoint keeps its state."""
        with contextlib.suppress(Rejected):  # The tag may have been removed.
            setpoint = retry(lambda: self._lab.read(tag)).setpoint if tag else None
            if (
                setpoint
                and setpoint.command_id == id
                and setpoint.state not in ("written", "verified")
            ):
                error = LabError(f"the setpoint of {tag} has the state {setpoint.state}")
                return Outcome(
                    id, tag, setpoint.value, cast(CommandState, setpoint.state), error=error
                )
        return None

    def _has_ended_well(self, id: str, command: OpenCommand) -> bool:
        try:
            outcome, is_final, command.is_action_running = retry(
                lambda: self._lab.execute_plan(_commands.status(self._lab.session, id))
            )
        except Rejected as error:
            if error.code != _commands.UNKNOWN_COMMAND:
                raise
            if (failure := self._dropped_failure(id, command.tag)) is None:
                return True
            outcome = failure
            is_final = True

        if outcome.state == "superseded" or (
            outcome.state == "cancelled" and command.may_be_cancelled
        ):
            return True

        command.tag = outcome.tag
        command.outcome = outcome
        return is_final and not command.has_failed

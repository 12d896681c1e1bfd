"""The state that all parts of a run share, and how the run stops or fails."""

from __future__ import annotations

import json
import math
import threading
from abc import ABC, abstractmethod
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from .._client._shell import TIMEOUT_DEFAULT_S
from .._formats._time import is_duration, seconds
from .._plans._commands import GRACE_S, UNKNOWN_COMMAND
from .._rpc import _legacy_text
from ..driver._declarations._class import Kept, members
from ..driver._links._link import DeviceError
from ..errors import LabError, Rejected
from ..types import Outcome, Value
from ._journal import MESSAGE_BYTES_MAX, NAME_BYTES_MAX, Journal, ProgramLab, Step, retry, truncate
from ._open_commands import OpenCommand, OpenCommands
from ._results import encode_result
from ._run_record import ProgramRecord

if TYPE_CHECKING:
    from ..program import _Runnable

# How long the site retains a command, unless 100,000 newer commands evict it.
COMMAND_RETENTION = timedelta(days=1)
# A command is retained at least this long, unless the site takes more than 300 commands a second
# for the whole time.
SURELY_RETAINED_S = 300.0
# A stop waits this long for the outcome of a command. It is the client's default timeout for a
# command without a ramp.
UNINTERRUPTED_COMMAND_S = TIMEOUT_DEFAULT_S + GRACE_S
DIVERGED = "the replay differs from the journal"


class Failed(Exception):
    """Ends a run and raises the program's alarm, like a failed command or a timeout."""

    __module__ = "labkeeper.program"


class _Stopped(BaseException):
    """`running` was set to false, or the run must fail. It derives from `BaseException`, so that
    `except Exception` does not catch it.
    """


class _CleanupTimeout(BaseException):
    """The cleanup after a stop has taken too long. Like `_Stopped`, it is not caught by
    `except Exception`.
    """


class Abandoned(BaseException):
    """The test bench ends a simulated process. No cleanup follows."""


def is_failure(error: BaseException) -> bool:
    """Whether an exception fails the run. That includes `asyncio.CancelledError` and `SystemExit`.
    Ctrl-C reaches a run only on the test bench, where it must end the test.
    """
    is_ctrl_c = (
        isinstance(error, KeyboardInterrupt)
        and threading.current_thread() is threading.main_thread()
    )
    return not is_ctrl_c and not isinstance(error, _Stopped | Abandoned)


def _describe(error: BaseException) -> str:
    try:
        text = str(error)
    except Exception:
        # A restored exception lacks the attributes that JSON cannot hold.
        text = repr(error.args)
    return (
        text
        if isinstance(error, LabError | TimeoutError | Failed | _CleanupTimeout)
        else f"{type(error).__name__}: {text}"
    )


class RunState(ABC):
    def __init__(self, program: _Runnable, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        self._program = program
        self._lab = lab
        self._id = id
        self._is_resumed = is_resumed
        self._hello = program._hello
        self._code = truncate(f"{self._hello.digest} {type(program).__name__}", NAME_BYTES_MAX)
        self.journal = Journal(lab, self._hello.device, id, self._code, is_resumed=is_resumed)
        self.record = ProgramRecord(lab, self.journal.record)
        self._kept: dict[str, Value] = {}
        self._commands = OpenCommands(lab, self.journal.steps)
        self._cleanup_deadline: float | None = None
        self._has_returned = False
        self._failure: str = next(
            (
                json.loads(step.result)
                for step in reversed(self.journal.steps)
                if step.kind == "failure"
            ),
            "",
        )
        self._has_diverged = any(
            step.replay.get("diverged", _legacy_text.is_divergence(step.result))
            for step in self.journal.steps
            if step.kind == "failure"
        )
        self.forced_output = ""
        """The forced output for which the run is paused."""
        self.unconfirmed_output = ""
        """The output for whose device or owner a measurement waits."""
        self.awaited_output = ""
        """The output for which the run waits, and the run that needs it."""
        self._outputs_checked_at = -math.inf
        self._seen_reassertions: dict[int, int] = {}
        """The latest `reassertion_index`, by thread. Each thread has its own measurement."""
        self.activity = ""
        """The latest step of any task, for the tag `step`."""

    def _load_parameters(self) -> None:
        """Takes the parameters from the journal. Those that it does not have come from the record,
        or else from the kept tags.
        """
        self._kept.update(
            (step.name, json.loads(step.result))
            for step in self.journal.steps
            if step.kind == "parameter"
        )
        parameters = self._program._read_parameters(self.record.parameters)
        for name, value in parameters.items():
            if name not in self._kept:
                self._kept[name] = value
                self.journal.write(Step("parameter", name, "done", json.dumps(value)))

        if self._is_resumed:
            return

        self.record.store_start(self._kept)
        if unknown := sorted(self.record.parameters.keys() - parameters.keys()):
            self.fail(f"{unknown[0]} is not a kept tag, so it cannot be a parameter of a start")

        # The site refuses such a start, unless its configuration lacks the key `duration`.
        for name, member in members(type(self._program)).items():
            text = self._kept.get(name)
            if member.keys.get("duration") and isinstance(text, str) and not is_duration(text):
                self.fail(f"{name} is {text!r}, which is not a duration such as 90s or 1.5h")

            # The site knows a list or an `Enum` only as a text.
            if isinstance(member, Kept) and name in self._kept:
                try:
                    member._typed(self._kept[name])
                except DeviceError as error:
                    self.fail(str(error))

    def _check_commands(self) -> list[OpenCommand]:
        """Fails the run if a command has failed unseen. Returns the commands that have not
        ended.
        """
        commands = self._commands.check()
        for command in commands:
            # The program may still replace a command that it has sent without `once`.
            if (
                command.outcome is not None
                and command.has_failed
                and (command.origin != "direct" or self._has_returned)
            ):
                self.fail(
                    f"{'the cleanup' if command.origin == 'cleanup' else 'a command'} has failed: "
                    f"{command.outcome.error}"
                )
                self._commands.discard(command.outcome.id)
        return [command for command in commands if not command.has_failed]

    def fail(self, cause: str) -> None:
        """Makes the run stop, clean up and fail, also in a later process."""
        if cause not in self._failure:
            self._failure = truncate(
                f"{self._failure}; {cause}" if self._failure else cause, MESSAGE_BYTES_MAX
            )
            self._begin_stop()
            self.journal.write(
                Step(
                    "failure",
                    "stopping the run",
                    "failed",
                    encode_result(self._failure),
                    replay={"diverged": self._has_diverged},
                )
            )

    def _wait_after_outage(self) -> bool:
        """Waits until the run may continue. Returns whether it had to wait. A cleanup gets its full
        time again.
        """
        if self.forced_output and self._is_in_cleanup():
            return False

        # A pause can outlast the site's record of a command that fails during it.
        has_waited = self.journal.wait_while_suspended(
            lambda: self._commands.is_due() and self._commands.check()
        )
        if has_waited and self._cleanup_deadline is not None:
            self._cleanup_deadline = self._lab.monotonic() + seconds(self._program.cleanup_timeout)
        return has_waited

    @abstractmethod
    def _is_in_cleanup(self) -> bool:
        """Whether the caller belongs to the run's cleanup."""

    @abstractmethod
    def _check_stop(self) -> None:
        """Raises `_Stopped` after a stop or a failure, unless the caller belongs to the cleanup."""

    def _current_activity(self) -> str:
        return self.activity

    def _pause(self, duration: float) -> None:
        self._check_waiting()
        left = (
            math.inf
            if self._cleanup_deadline is None
            else self._cleanup_deadline - self._lab.monotonic()
        )
        self._lab.pause_at_most(max(0, min(duration, left)))

    def _check_waiting(self) -> None:
        if self._commands.is_due():
            self._check_commands()
            self._check_outputs()
        self._check_deadline()

    @abstractmethod
    def _check_outputs(self) -> None:
        """Warns if another client has changed an output of the run."""

    def _check_deadline(self) -> None:
        self._check_stop()
        if self._cleanup_deadline is not None and self._lab.monotonic() >= self._cleanup_deadline:
            activity = self._current_activity()
            raise _CleanupTimeout(
                f"{activity}: still waiting after its cleanup_timeout of "
                f"{self._program.cleanup_timeout}"
            )

    def _begin_stop(self) -> float:
        """Returns the deadline of the cleanup."""
        if self._cleanup_deadline is None:
            self._cleanup_deadline = self._lab.monotonic() + seconds(self._program.cleanup_timeout)
        return self._cleanup_deadline

    def _command(self, **query: Any) -> Outcome | None:
        try:
            return retry(partial(self._lab.command, **query))
        except Rejected as error:
            if error.code != UNKNOWN_COMMAND:
                raise
            return None

    def _are_commands_retained(self) -> bool:
        """The site drops the oldest commands first. While it retains the checkpoint of the run's
        start, it retains every step.
        """
        began = self._command(id=self._program._read_setpoint("progress").command_id)
        return (
            began is not None and self._lab.now() - min(began.steps.values()) <= COMMAND_RETENTION
        )

    def _too_old(self) -> Failed:
        if self.journal.is_complete:
            return Failed(
                "the program was down for so long that the site may have dropped this step's "
                "command; check the device"
            )
        return Failed(
            "the run is too old to be resumed: the site may have dropped the record of its "
            f"completed steps, and {self._describe_incomplete_journal()}"
        )

    def _describe_incomplete_journal(self) -> str:
        if self.journal.is_full:
            return "its run journal is full"
        return "it began without a run journal, which needs feature level 3"

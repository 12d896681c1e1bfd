"""What the runs of both forms of program share: their resumption and their end."""

from __future__ import annotations

import json
import sys
import traceback
from abc import abstractmethod
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from .._formats._time import Duration
from .._plans._until import Condition
from .._rpc._core import Call
from ..types import Outcome, Value
from ._journal import POLL_EVERY_S, RESULT_BYTES_MAX, Measurer, ProgramLab, Step, tail
from ._run_rows import RunRows
from ._run_state import _describe
from ._run_waits import RunWaits

if TYPE_CHECKING:
    from ..program import _Runnable

# After this many processes have failed to finish a stop, the run is failed before the next replay,
# which may crash again.
_STOP_ATTEMPTS_MAX = 2
# A restart repeats the plain sleep in progress. A shorter one adds as much as a slow restart.
_PLAIN_SLEEP_MAX_S = 60.0
_RESUMED = "resumed"
_RESUMED_TO_STOP = "resumed to stop"
CLEANUP_IN_DOUBT = (
    "it was stopped during a restart or takeover, so its cleanup may be incomplete; check its "
    "devices"
)
# The attribute of an exception that names the step in which it was raised. The cleanup executes
# further steps before the run ends.
STEP_ATTRIBUTE = "_labkeeper_step"


def reject_unexecuted(result: object, method: str) -> None:
    """Raises if a method has only created a coroutine or a generator."""
    if isinstance(result, Coroutine | Generator | AsyncGenerator):
        if not isinstance(result, AsyncGenerator):
            result.close()
        raise TypeError(
            f"{method}() was not executed: write it as an ordinary function, without `async` or "
            "`yield`"
        )


def describe_failure(error: BaseException) -> tuple[str, str]:
    """Logs an exception that has left the program's code. Returns its description and traceback."""
    cause = ": ".join(filter(None, (vars(error).get(STEP_ATTRIBUTE), _describe(error))))

    # The first frame is that of the runtime.
    frames = error.__traceback__ and error.__traceback__.tb_next
    report = "".join(traceback.format_exception(error.with_traceback(frames)))
    print(report, end="", file=sys.stderr, flush=True)
    return cause, report


class BaseRun(RunRows, RunWaits):
    def __init__(self, program: _Runnable, lab: ProgramLab, id: str, *, is_resumed: bool) -> None:
        super().__init__(program, lab, id, is_resumed=is_resumed)
        self.last_start = id
        """The id of the latest `running = true` command that this run fulfils."""

    @property
    def has_axes(self) -> bool:
        """Whether the run's measurements of arrays include their axes."""
        return False

    @abstractmethod
    def execute(self) -> tuple[str, str]:
        """Executes the run, and stores its end. Returns its final state and message."""

    @abstractmethod
    def sleep(self, duration: Duration) -> None: ...

    @abstractmethod
    def until(
        self, tag: str, condition: Condition, lasting: Duration, timeout: Duration | None
    ) -> Any: ...

    @abstractmethod
    def read_kept(self, name: str, current: Value) -> Value: ...

    @abstractmethod
    def assign_kept(self, name: str, value: Value, store: Callable[[Value], None]) -> None: ...

    @abstractmethod
    def before_request(self, call: Call) -> Call | bytes: ...

    @abstractmethod
    def on_outcome(self, outcome: Outcome) -> None: ...

    def measure_or_replay(self, tags: str | list[str], measure: Measurer) -> Any:
        """Returns the result of a call of `lab.measure`."""
        return measure(tags)

    def read_or_replay(self, method: str, read: partial[Any]) -> Any:
        """Returns the result of a call of the client that changes nothing."""
        return read()

    def before_set(self, tag: str, value: Any) -> Outcome | None:
        """Is called before `lab.set`. A result replaces the command."""
        return None

    def sleep_plainly(self, duration_s: float, sleep: Callable[[float], None]) -> None:
        """Executes a call of `time.sleep` in the thread of the run."""
        self._warn_of_plain_sleep(duration_s)
        sleep(duration_s)

    def note_clock_read(self, function: str) -> None:
        """Is called when the thread of the run reads a clock of the module `time`."""

    def _warn_of_plain_sleep(self, duration_s: float) -> None:
        if duration_s > _PLAIN_SLEEP_MAX_S:
            self.record.warn_once(
                "time.sleep() waits for more than a minute, and would start again after a restart; "
                "use self.sleep() or self.until()"
            )

    def _conclude(self, failure: str, report: str, *, is_stopped: bool) -> tuple[str, str]:
        state = "failed" if failure else "stopped" if is_stopped else "done"
        if state == "done" and self._wait_after_outage() and not self._program.running:
            state = "stopped"
        if state != "stopped" and not self.record.id:
            self._absorb_repeated_start()
        self._end(state, failure, report)
        return state, failure

    def _has_same_parameters(self) -> bool:
        return self._program._read_parameters({}) == self._kept

    def _absorb_repeated_start(self) -> None:
        """Counts a start during this run as fulfilled, if it has the same parameters. A site with
        run records decides this itself.
        """
        start = self._program._read_setpoint()
        if start and start.command_id != self._id and self._has_same_parameters():
            self.last_start = start.command_id

    def _end(self, state: str, failure: str, report: str = "") -> None:
        """Completes the record, and ends the journal. The site may then start the next run."""
        if self.journal.ending:
            return
        # The end of a traceback has the innermost frames and the error.
        report = tail(report, RESULT_BYTES_MAX)
        self.journal.flush()
        rows, counts = self._final_rows()
        self.record.store_end(self._hello.device, report, rows=rows, counts=counts)
        self.journal.end(state, counts.added_to(failure), report)

    def _await_commands(self, *, is_stopped: bool, has_failed: bool) -> bool:
        """Waits for the final outcomes of the run's commands. Returns whether the run was stopped
        before or during the wait.
        """
        self._has_returned = True
        self.activity = "waiting for the outcomes of its commands"

        while pending := self._check_commands():
            is_stopped = is_stopped or not self._program.running
            if is_stopped or has_failed or self._failure:
                # A ramp or a move continues after a stop. Only that of a cleanup is followed, and
                # never delays an alarm.
                unstarted = [command for command in pending if not command.has_started]
                is_late = self._lab.monotonic() >= self._begin_stop()
                if is_late and unstarted:
                    self.fail(
                        f"{unstarted[0].tag} was not written within the cleanup_timeout; check the "
                        "device"
                    )

                if is_late or not (
                    unstarted
                    or (
                        not has_failed
                        and not self._failure
                        and any(c.origin == "cleanup" for c in pending)
                    )
                ):
                    break
            self._lab.pause_at_most(POLL_EVERY_S)
        return is_stopped

    def _own_node(self) -> str:
        """Returns the name of the node that runs this process. It is empty on the bench."""
        status = self._lab.session.nodes.status
        return next(
            (
                node.name
                for node in (status.nodes if status else ())
                if node.grpc == self._hello.endpoint
            ),
            "",
        )

    def _prepare_resume(self, *, is_procedure: bool, notes: Mapping[str, Any] = {}) -> str:
        """Decides whether the replay must end in a stop. Returns the cause if the run fails in any
        case. `notes` are stored for later processes.
        """
        self._wait_after_outage()
        journal = self.journal
        failure = self._failure
        if not (journal.is_complete or is_procedure or self._are_commands_retained()):
            raise self._too_old()

        code_change = (
            ""
            if journal.code == self._code
            else f"the code has changed from {journal.code} to {self._code}"
        )

        # Neither form of program can replay the steps of the other.
        has_other_form = any(
            "task" in step.replay if is_procedure else step.is_page for step in journal.steps
        )
        may_resume = self._program.resume_after_code_change and not has_other_form
        if code_change and not failure and not may_resume:
            failure = f"{code_change}, so the run was stopped instead of resumed; check its devices"

        is_stopping = (
            bool(failure)
            or not self._program.running
            or any(step.state == "stopped" for step in journal.steps)
        )
        name = _RESUMED_TO_STOP if is_stopping else _RESUMED
        journal.write(
            Step(
                "resume",
                name,
                "done",
                code_change and json.dumps(code_change),
                {"node": self._own_node(), **notes},
            )
        )

        if is_stopping:
            attempts = sum(
                step.kind == "resume" and step.name == _RESUMED_TO_STOP for step in journal.steps
            )
            if not journal.is_complete or attempts >= _STOP_ATTEMPTS_MAX:
                # The failure is stored first, so that a program that crashes in every replay can
                # still be stopped.
                failure = failure or CLEANUP_IN_DOUBT
                self._end("failed", failure)
                self._program._store_checkpoint("failed", self._id, failure)
            self._begin_stop()
        return failure

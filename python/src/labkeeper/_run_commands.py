"""Sends each command of a run once, and checks the writes that a program makes outside `once`."""

from __future__ import annotations

import contextlib
import inspect
import json
import math
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from typing import Any

from ._commands import GRACE_S, UNKNOWN_COMMAND
from ._core import Call
from ._journal import Step, retry
from ._results import decode_outcome, encode_outcome, encode_result
from ._run_journaling import DIVERGED, JournaledRun, _label
from ._run_state import Failed
from ._shell import TIMEOUT_DEFAULT_S
from ._step_calls import StepCall
from ._tasks import Task
from ._wire import Message, _types, from_value
from .errors import LabError, Rejected
from .types import Outcome

# How long the site retains a command, unless 100,000 newer commands evict it.
COMMAND_RETENTION = timedelta(days=1)
# A command is retained at least this long, unless the site takes more than 300 commands a second for the whole time.
_SURELY_RETAINED_S = 300.0
# A stop waits this long for the outcome of a `once`. It is the client's default timeout for a command without a ramp.
_UNINTERRUPTED_COMMAND_S = TIMEOUT_DEFAULT_S + GRACE_S
_WRITES = ("SetSetpoint", "RunAction", "SteerRamp", "StartRestore")


class RunCommands(JournaledRun):
    def once(self, name: str, deed: Callable[..., object], arguments: tuple[Any, ...], keywords: dict[str, Any]) -> Any:
        step, described = self._named("once", name), StepCall(deed, arguments, keywords)
        if recorded := described.recorded_instead(step):
            self._diverge(f"{_label(step)} calls {described.text}", recorded)
        if described.is_setpoint and self._is_cleanup_undone(step):
            return self.once(f"{name} (repeated)", deed, arguments, keywords)
        if not step.is_finished:
            step.replay["call"] = described.text
            if is_cleanup := self._is_in_cleanup():
                step.replay["cleanup"] = True
            key = f"{self._program._hello.device}/{self._id}/{name}"
            was_begun = step.number >= 0
            was_sent = (was_begun or self._is_searching_commands) and self._command(key=key) is not None
            with self._executing(step, was_sent=was_sent):
                call: Callable[..., object] = partial(deed, *arguments, **keywords)
                if was_sent:
                    wait_parameter = inspect.signature(deed).parameters.get("wait")
                    call = partial(self._lab.command, wait=keywords.get("wait", wait_parameter.default if wait_parameter else "written"))
                elif self._is_searching_commands or (was_begun and abs(self._lab._monotonic() - step.started) > _SURELY_RETAINED_S):
                    self._check_not_dropped()
                outcome = self._send(partial(call, key=key, check=True), check=keywords.get("check", True))
                if isinstance(outcome, Outcome):
                    if keywords.get("check", True) and outcome.state != "verified":
                        self._commands.add(outcome.id, outcome.tag, "cleanup" if is_cleanup else "once")
                    step.replay["outcome"] = record = encode_outcome(outcome)
                    value = "" if record["value"] is None else f" = {record['value']}"
                    step.result = encode_result(f"{outcome.tag}{value}: {outcome.state}")
                else:
                    # A function that wraps the command may return anything. A result that JSON cannot hold is replayed as None.
                    with contextlib.suppress(TypeError, ValueError):
                        step.result = encode_result(outcome)
                return outcome
        self._raise_if_failed(step)
        return (
            decode_outcome(step.replay["outcome"], self._lab._session.via)
            if "outcome" in step.replay
            else json.loads(step.result or "null")
        )

    def _is_cleanup_undone(self, step: Step) -> bool:
        """Whether a diverged replay cleans up with a finished step, whose tag the run has set again since. That happens in a loop."""
        if DIVERGED not in self._failure or "outcome" not in step.replay or not self._tasks.current().is_stop_raised:
            return False
        tag = json.dumps(step.replay["outcome"]["tag"])
        return any(tag in later.replay.get("call", "") and "cleanup" not in later.replay for later in self.journal.steps[step.number + 1 :])

    def _send(self, call: Callable[[], object], *, check: bool) -> object:
        task = self._tasks.current()
        task.is_sending, task.interruptible_from = True, self._lab._monotonic() + _UNINTERRUPTED_COMMAND_S
        try:
            return retry(call, self._pause)
        except LabError as error:
            if check or error.command is None:
                raise
            return error.command
        finally:
            task.is_sending, task.interruptible_from = False, math.inf

    def before_request(self, call: Call) -> None:
        """Checks writes outside `once`, and lets a stop interrupt a `once` that waits for a ramp or a long action."""
        method = call.method.partition("/")[2]
        if self._has_returned or method not in (*_WRITES, "GetCommand", "CancelCommand") or not self._tasks.is_in_run():
            return
        task = self._tasks.current()
        if method == "GetCommand":
            if self._lab._monotonic() >= task.interruptible_from:
                self._check_deadline()
            return
        request = _types(call.method)[0].FromString(call.request)
        if method == "CancelCommand":
            self._commands.expect_cancellation(id=request.id)
            return
        tag = getattr(request, "tag", "")
        if (method == "SetSetpoint" and tag.startswith(self._program._tag_path(""))) or (method == "StartRestore" and not request.rows):
            return  # This command changes no device.
        if not task.is_sending and request.id != task.command and self._tasks.is_started_by_run(task):
            self._before_direct_write(task, method, request)
            task.command = request.id
        if method in ("RunAction", "SteerRamp"):
            # An action may be the stop action of any tag of its device.
            self._commands.expect_cancellation(prefix=tag if method == "SteerRamp" else f"{tag.rpartition('/')[0]}/")

    def _before_direct_write(self, task: Task, method: str, request: Message) -> None:
        """Keeps a replay from repeating an old write. The function of an unfinished `step` may repeat its writes."""
        found, replay = f"a write to {getattr(request, 'tag', 'a preset')} outside once()", task.replay
        expected = replay.expected() or (None if task.depth or replay.has_caught_up else replay.last)
        if self._tasks.legacy:
            task.has_repeated_a_command = True
        elif expected is None and (task.key is not None or not (expected := self._tasks.expected())):
            self._await_replay(found)
            task.has_repeated_a_command = task.depth > 0
        elif method == "SetSetpoint" and request.tag not in self._repeated_tags and self._is_in_effect(request):
            # Only once, because a loop would send all its past commands in a burst.
            self._repeated_tags.add(request.tag)
        elif task.key is None:
            self._await_replay(found)
        else:
            self._diverge(found, expected)
        if self._failure:
            self._check_stop()

    def _is_in_effect(self, request: Message) -> bool:
        setpoint = retry(partial(self._lab.read, request.tag)).setpoint
        is_valid = setpoint is not None and setpoint.state in ("committed", "dispatched", "written", "verified") and not setpoint.lost
        return setpoint is not None and is_valid and setpoint.value == from_value(request.value)

    def on_outcome(self, outcome: Outcome) -> None:
        if self._has_returned or not self._tasks.is_in_run():
            return
        if outcome.id == (task := self._tasks.current()).command:
            task.command = ""
            self._commands.add(outcome.id, outcome.tag, "cleanup" if self._is_in_cleanup() else "direct")
        self._commands.on_outcome(outcome)

    def _command(self, **query: Any) -> Outcome | None:
        try:
            return retry(partial(self._lab.command, **query))
        except Rejected as error:
            if error.code != UNKNOWN_COMMAND:
                raise
            return None

    def _are_commands_retained(self) -> bool:
        """The site drops the oldest commands first. While it retains the checkpoint of the run's start, it retains every step."""
        began = self._command(id=self._program._read_setpoint("progress").command_id)
        return began is not None and self._lab.now() - min(began.steps.values()) <= COMMAND_RETENTION

    def _check_not_dropped(self) -> None:
        """Fails the run before it sends a command that an earlier process may have sent, and that the site may have dropped since."""
        if not self._are_commands_retained():
            raise self._too_old()
        self._is_searching_commands = False

    def _too_old(self) -> Failed:
        if self.journal.is_complete:
            return Failed("the program was down for so long that the site may have dropped this step's command; check the device")
        cause = "its run journal is full" if self.journal.is_full else "it began without a run journal, which needs feature level 3"
        return Failed(f"the run is too old to be resumed: the site may have dropped the record of its completed steps, and {cause}")

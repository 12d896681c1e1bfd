"""Sends each command of a run once, and compares the commands of a replay with the journal."""

from __future__ import annotations

import contextlib
import inspect
import json
import math
from collections.abc import Callable
from functools import partial
from typing import Any

from .._programs._journal import Step, retry
from .._programs._results import decode_outcome, encode_outcome, encode_result
from .._programs._run_state import SURELY_RETAINED_S, UNINTERRUPTED_COMMAND_S, _describe
from .._rpc._core import Call
from .._rpc._session import make_id
from .._rpc._wire import _types
from ..errors import LabError, Rejected
from ..types import Outcome
from ._run_direct_writes import DirectWrites
from ._run_journaling import _label
from ._step_calls import DryRun, DryRunEnd, StepCall, describe_request, join_commands
from ._step_inputs import digest_inputs
from ._tasks import Task

_WRITES = ("SetSetpoint", "RunAction", "SteerRamp", "StartRestore")
# The calls that reach the site during a dry run begin with these words.
_ALLOWED_IN_DRY_RUN = (
    "Get",
    "List",
    "Explain",
    "Compare",
    "Measure",
    "Query",
    "WhoAmI",
    "AppendRun",
)
# The tags of this many setpoints take at most a sixth of a step's replay data.
_RECORDED_TAGS_MAX = 25


class RunCommands(DirectWrites):
    def once(
        self,
        name: str,
        deed: Callable[..., object],
        arguments: tuple[Any, ...],
        keywords: dict[str, Any],
    ) -> Any:
        step = self._named("once", name)
        described = StepCall(deed, arguments, keywords)
        if recorded := described.recorded_instead(step):
            self._diverge(f"{_label(step)} calls {described.text}", recorded)
        key = self._key(name)
        call: Callable[..., object] = partial(deed, *arguments, **keywords)
        if not described.is_complete:
            self._compare_function(step, call, key)
        if self._is_cleanup_undone(step, described):
            return self.once(f"{name} (repeated)", deed, arguments, keywords)

        if not step.is_finished:
            step.replay["call"] = described.text
            if is_cleanup := self._is_in_cleanup():
                step.replay["cleanup"] = True

            was_begun = step.number >= 0
            was_sent = (was_begun or self._is_searching_commands) and self._command(
                key=key
            ) is not None

            with self._executing(step, was_sent=was_sent):
                if was_sent:
                    wait_parameter = inspect.signature(deed).parameters.get("wait")
                    call = partial(
                        self._lab.command,
                        wait=keywords.get(
                            "wait", wait_parameter.default if wait_parameter else "written"
                        ),
                    )
                elif self._is_searching_commands or (
                    was_begun and abs(self._lab.monotonic() - step.started) > SURELY_RETAINED_S
                ):
                    self._check_not_dropped()

                outcome = self._send(
                    step, partial(call, key=key, check=True), check=keywords.get("check", True)
                )
                if isinstance(outcome, Outcome):
                    if keywords.get("check", True) and outcome.state != "verified":
                        self._commands.add(
                            outcome.id, outcome.tag, "cleanup" if is_cleanup else "once"
                        )
                    step.replay["outcome"] = record = encode_outcome(outcome)
                    value = "" if record["value"] is None else f" = {record['value']}"
                    step.result = encode_result(f"{outcome.tag}{value}: {outcome.state}")
                else:
                    # A function that wraps the command may return anything. A result that JSON
                    # cannot hold is replayed as None.
                    with contextlib.suppress(TypeError, ValueError):
                        step.result = encode_result(outcome)
                return outcome

        self._raise_if_failed(step)
        return (
            decode_outcome(step.replay["outcome"], self._lab.session.via)
            if "outcome" in step.replay
            else json.loads(step.result or "null")
        )

    def _key(self, name: str) -> str:
        return f"{self._hello.device}/{self._id}/{name}"

    def _compare_function(self, step: Step, call: Callable[..., object], key: str) -> None:
        """Compares the commands of a function whose variables have changed. Other functions are not
        called again.
        """
        task = self._tasks.current()
        inputs = digest_inputs(call)
        recorded = step.replay.get("inputs")
        step.replay["inputs"] = inputs
        if recorded is None or (inputs and inputs == recorded) or task.is_stop_raised:
            return

        # The commands are journaled at the end of the step. Until then, only the site has them.
        sent = step.replay.get("sent") or self._command(key=key)
        if sent is None:
            return

        dry_run = task.dry_run = DryRun(sent)
        try:
            call(key=key, check=True)
        except DryRunEnd:
            pass
        except Exception as error:
            dry_run.end(_describe(error))
        finally:
            task.dry_run = None

        if not dry_run.is_same:
            self._diverge(f"{_label(step)} leads to {dry_run.found}", dry_run.expected)

    def _is_cleanup_undone(self, step: Step, described: StepCall) -> bool:
        """Whether a diverged replay cleans up with a finished step, whose tag the run has set again
        since. That happens in a loop.
        """
        if (
            not self._has_diverged
            or not step.is_finished
            or not self._tasks.current().is_stop_raised
        ):
            return False

        outcome = step.replay.get("outcome")
        later = self.journal.steps[step.number + 1 :]

        # Only a setpoint has a revision.
        tags = step.replay.get(
            "sets",
            [outcome["tag"]]
            if outcome and (described.is_setpoint or "revision" in outcome)
            else [],
        )
        if any(
            json.dumps(tag) in each.replay.get("call", "") and "cleanup" not in each.replay
            for each in later
            for tag in tags
        ):
            return True

        # The journal does not name the tags of all writes.
        cleanups = {
            make_id(self._key(each.name))
            for each in (step, *later)
            if each is step or "cleanup" in each.replay
        }
        with contextlib.suppress(Rejected):  # A tag may have been removed.
            setpoints = (retry(partial(self._lab.read, tag)).setpoint for tag in tags)
            actor = self._program._read_setpoint("progress").actor
            return any(
                each and each.actor == actor and each.command_id not in cleanups
                for each in setpoints
            )
        return False

    def _send(self, step: Step, call: Callable[[], object], *, check: bool) -> object:
        task = self._tasks.current()
        task.sent = {}
        interruptible_from = self._lab.monotonic() + UNINTERRUPTED_COMMAND_S
        task.is_sending = True
        task.interruptible_from = interruptible_from

        try:
            return retry(call, self._pause)
        except LabError as error:
            if check or error.command is None:
                raise
            return error.command
        finally:
            task.is_sending = False
            task.interruptible_from = math.inf

            if "inputs" in step.replay and (sent := list(task.sent.values())):
                step.replay["sent"] = [
                    len(sent),
                    join_commands(describe_request(*each) for each in sent),
                ]
                is_repeatable = all(method == "SetSetpoint" for method, _ in sent)
                step.replay["sets"] = [
                    request.tag for _, request in sent[:_RECORDED_TAGS_MAX] if is_repeatable
                ]

    def before_request(self, call: Call) -> Call | bytes:
        """Returns the request to send, or the response in a dry run. Lets a stop interrupt a `once`
        that waits for a ramp or an action.
        """
        # The response may have been measured after a trip, so the next row needs a new check.
        self._outputs_checked_at = -math.inf

        method = call.method.partition("/")[2]
        if self._has_returned or not self._tasks.is_in_run():
            return call

        if dry_run := self._tasks.dry_run():
            if method == "WatchTags":
                dry_run.end("a wait")
                raise DryRunEnd
            if not method.startswith((*_ALLOWED_IN_DRY_RUN, *_WRITES)):
                return b""
        if method not in (*_WRITES, "GetCommand", "CancelCommand"):
            return call

        task = self._tasks.current()
        if method == "GetCommand":
            if self._lab.monotonic() >= task.interruptible_from:
                self._check_deadline()
            elif not task.is_sending and self._is_long_wait(task, call):
                self._check_stop()
            return call

        request = _types(call.method)[0].FromString(call.request)
        if method == "CancelCommand":
            self._commands.note_request(method, request)
            return call

        tag = getattr(request, "tag", "")
        if method == "SetSetpoint" and tag.startswith(self._program._tag_path("")):
            return call  # This command changes no device.
        if dry_run:
            return dry_run.respond(method, request)

        if task.is_sending:
            task.sent[request.id] = method, request
        elif self._tasks.is_started_by_run(task) and (method != "StartRestore" or request.rows):
            if request.id != task.request:
                task.command = self._before_direct_write(task, method, request)
                task.request = request.id
            request.id = task.command
            call = call._replace(request=request.SerializeToString())
        self._commands.note_request(method, request)
        return call

    def _is_long_wait(self, task: Task, call: Call) -> bool:
        """Whether a `GetCommand` continues a wait that a stop must end, as for a long setter."""
        request = _types(call.method)[0].FromString(call.request)
        if not request.wait_ms_max:
            return False

        now = self._lab.monotonic()
        if task.awaited[0] != request.id:
            task.awaited = request.id, now
        return now - task.awaited[1] >= UNINTERRUPTED_COMMAND_S

    def on_outcome(self, outcome: Outcome) -> None:
        if self._has_returned or not self._tasks.is_in_run():
            return
        if (task := self._tasks.current()).dry_run:
            return
        if outcome.id in (task.command, task.request):
            id = task.command
            task.command = ""
            task.request = ""
            self._commands.add(id, outcome.tag, "cleanup" if self._is_in_cleanup() else "direct")
        self._commands.on_outcome(outcome)

    def _check_not_dropped(self) -> None:
        """Fails the run before it sends a command that an earlier process may have sent, and that
        the site may have dropped since.
        """
        if not self._are_commands_retained():
            raise self._too_old()
        self._is_searching_commands = False

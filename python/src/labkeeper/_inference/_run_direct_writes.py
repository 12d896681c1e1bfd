"""Checks the writes that a program makes outside `once`, and keeps a replay from sending the last
one again.

Each task has at most one step of the kind `command`, which it overwrites. A replay can follow only
the last command. If it skipped earlier ones, the code between them would read devices that have
other setpoints by now.
"""

from __future__ import annotations

import json
from functools import partial

from .._programs._journal import Step, retry
from .._rpc._wire import Message, from_value
from ._replayed_measurements import ReplayedMeasurements
from ._step_calls import describe_request
from ._tasks import Task


class DirectWrites(ReplayedMeasurements):
    def _before_direct_write(self, task: Task, method: str, request: Message) -> str:
        """Returns the id with which the command must be sent. The function of an unfinished `step`
        may repeat its writes.
        """
        found = f"a write to {getattr(request, 'tag', 'a preset')} outside once()"
        replay = task.replay
        expected = replay.expected() or (
            None if task.depth or replay.has_caught_up else replay.last
        )
        if (
            task.commands_to_replay
            and task.last_command
            and not replay.expected()
            and not self._failure
        ):
            if expected:
                # The replay is before a polling loop, or has skipped one.
                if describe_request(method, request) == json.loads(task.last_command.result):
                    task.commands_to_replay = 0
            else:
                task.commands_to_replay -= 1
                if task.commands_to_replay:
                    expected = task.last_command
                elif id := self._replay_last_command(task.last_command, method, request):
                    task.command_count += 1
                    return id

        if self._tasks.legacy:
            task.has_repeated_a_command = True
        elif expected is None and (
            task.key is not None or not (expected := self._tasks.expected())
        ):
            self._await_replay(found)
            task.has_repeated_a_command = task.depth > 0
        elif (
            method == "SetSetpoint"
            and request.tag not in self._repeated_tags
            and self._is_in_effect(request)
        ):
            # Only once, because a loop would send all its past commands in a burst.
            self._repeated_tags.add(request.tag)
        elif task.key is None:
            self._await_replay(found)
        else:
            self._diverge(found, expected)

        if self._failure:
            self._check_stop()
        elif (
            task.is_key_final
            and not task.depth
            and not self._tasks.legacy
            and method != "StartRestore"
        ):
            # A restore needs no record, because it writes only the values that still differ.
            task.command_count += 1
            if expected is None:
                self._journal_command(task, request.id, describe_request(method, request))
        return str(request.id)

    def _journal_command(self, task: Task, id: str, text: str) -> None:
        step = task.last_command = task.last_command or Step(
            "command", "last command outside once", "done", repeats=-1
        )
        step.repeats += 1
        step.result = json.dumps(text)
        step.replay = {
            "task": task.key,
            "id": id,
            "count": task.command_count,
            "open": self._commands.record(),
        }

        # The task keeps the values, because its next command overwrites this step.
        self._store_measured(task, step)
        self.journal.write(step)

    def _replay_last_command(self, step: Step, method: str, request: Message) -> str:
        """Returns the journal's id, which the site accepts only once. Returns an empty text if the
        command needs a new id.
        """
        text = describe_request(method, request)
        recorded = json.loads(step.result)
        id = str(step.replay["id"])
        if text != recorded:
            self._diverge(f"{text} outside once()", recorded)
        self._await_replay(text)
        outcome = self._command(id=id)
        if outcome is None and not self._are_commands_retained():
            if method == "SetSetpoint" and self._is_in_effect(request):
                return ""
            self.fail(f"{text}: {self._too_old()}")

        # An expired command has not started, and may be the one that switches an output off.
        return "" if self._failure or (outcome is not None and outcome.state == "expired") else id

    def _is_in_effect(self, request: Message) -> bool:
        setpoint = retry(partial(self._lab.read, request.tag)).setpoint
        is_valid = (
            setpoint is not None
            and setpoint.state in ("committed", "dispatched", "written", "verified")
            and not setpoint.lost
        )
        return setpoint is not None and is_valid and setpoint.value == from_value(request.value)

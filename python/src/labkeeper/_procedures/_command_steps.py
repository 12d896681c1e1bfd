"""The steps of a procedure that send a command.

A command's random key is journaled before the command is sent. A new process asks the site for
that key, so the command takes effect once.
"""

from __future__ import annotations

import json
import math
import uuid
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from .._formats._time import Duration
from .._plans._commands import _level
from .._programs._journal import retry
from .._programs._open_commands import Origin
from .._programs._results import to_plain
from .._programs._run_state import SURELY_RETAINED_S, UNINTERRUPTED_COMMAND_S
from .._rpc._wire import from_value
from ..types import Outcome, Wait
from ._sequence import SequencedRun
from ._step_log import Entry


class CommandSteps(SequencedRun):
    _interruptible_from = math.inf
    """From this time on, a stop ends the wait for the current command."""

    def set_tag(
        self,
        tag: str,
        value: Any,
        *,
        unit: str,
        wait: Wait,
        reason: str,
        ramp_per_s: float | None,
        expires: Duration | None,
    ) -> None:
        plain = to_plain(value)
        options: dict[str, Any] = {"unit": unit, "ramp_per_s": ramp_per_s, "expires": expires}
        send = partial(self._lab.set, tag, value, wait=wait, reason=reason, **options)

        with self._entering("self.set()"):
            _level(wait)
            name = f"{tag} = {json.dumps(plain, ensure_ascii=False)}"
            entry = self._reach("set", name, [tag, plain, unit, to_plain(ramp_per_s)])
            self._complete(entry, send, wait, partial(self._await_lost_output, tag, plain))

    def run_action(
        self,
        tag: str,
        value: Any,
        *,
        arguments: Mapping[str, object] | None,
        wait: Wait,
        reason: str,
        expires: Duration | None,
    ) -> Any:
        options: dict[str, Any] = {"arguments": arguments, "expires": expires}
        send = partial(self._lab.run, tag, value, wait=wait, reason=reason, **options)

        with self._entering("self.call_action()"):
            _level(wait)
            entry = self._reach("action", tag, [tag, to_plain(value), to_plain(arguments)])
            return self._complete(entry, send, wait)

    def _await_lost_output(self, tag: str, value: object) -> None:
        """Pauses the run before it would recharge a quenched magnet."""
        if not (self._program.pause_when_forced and self._relies_on_outputs()):
            return

        safe = self.journal.read_lost_outputs().get(tag)
        if safe is not None and value != from_value(safe):
            self._await_outputs(self._warn_before_row)

    def _complete(
        self,
        entry: Entry,
        send: Callable[..., Outcome],
        wait: Wait,
        prepare: Callable[[], None] | None = None,
    ) -> Any:
        if entry.state != "running":
            return self._replay(entry)

        with self._executing(entry):
            if prepare and not entry.page:
                prepare()

            call = self._resume(entry, send, wait) if entry.page else self._begin(entry, send)
            self._interruptible_from = self._lab._monotonic() + UNINTERRUPTED_COMMAND_S
            try:
                outcome = retry(call, self._pause)
            finally:
                self._interruptible_from = math.inf

        if wait != "verified" and outcome.state != "verified":
            origin: Origin = "cleanup" if self._log.is_in_cleanup else "once"
            self._commands.add(outcome.id, outcome.tag, origin)
        self._journal_end(entry, outcome.result)
        return outcome.result

    def _begin(self, entry: Entry, send: Callable[..., Outcome]) -> Callable[[], Outcome]:
        self._await_turn()
        key = str(uuid.uuid4())
        entry.data = {"key": key, "began": self._lab.now().timestamp()}
        self._journal_start(entry)
        return partial(send, key=key)

    def _resume(
        self, entry: Entry, send: Callable[..., Outcome], wait: Wait
    ) -> Callable[[], Outcome]:
        """Follows the command of an earlier process, even during a stop, or else sends it."""
        key = entry.data["key"]
        sent = self._command(key=key)
        # A command that has expired during the takeover has never started.
        while sent is not None and sent.state == "expired":
            key += " again"
            sent = self._command(key=key)

        if sent is not None:
            return partial(self._lab.command, key=key, wait=wait, check=True)

        self._await_turn()
        age_s = abs(self._lab.now().timestamp() - entry.data["began"])
        may_be_dropped = key == entry.data["key"] and age_s > SURELY_RETAINED_S
        if may_be_dropped and not self._are_commands_retained():
            raise self._too_old()
        return partial(send, key=key)

"""The steps of a procedure that send a command.

A command's random key is journaled before the command is sent. A new process asks the site for
that key, so the command takes effect once.
"""

from __future__ import annotations

import json
import math
import threading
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
from ._output_claims import Claim, OutputClaims
from ._step_log import Entry


class CommandSteps(OutputClaims):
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
            if entry.state == "running" and not entry.page:
                with self._executing(entry):
                    is_needed = self._prepare_setpoint(tag, value, wait)
                if not is_needed:
                    self._journal_end(entry)
                    self._log.save()
                    return

            self._complete(entry, send, wait)

    def _prepare_setpoint(self, tag: str, value: Any, wait: Wait) -> bool:
        """Waits until the run may set an output. Returns whether it must send the command."""
        claim = self._claim(tag, value)
        if claim is Claim.SET:
            self._await_lost_output(tag, to_plain(value))
        elif claim is Claim.SHARE:
            self._await_turn()
            self._await_shared_value(tag, wait)
        return claim is Claim.SET

    def _await_shared_value(self, tag: str, wait: Wait) -> None:
        """Follows the other run's command. A second one would supersede it."""
        setpoint = self._lab.read(tag).setpoint
        if setpoint and setpoint.state != "verified" and self._command(id=setpoint.command_id):
            self._follow(partial(self._lab.command, setpoint.command_id, wait=wait, check=True))

    def before_set(self, tag: str, value: Any) -> Outcome | None:
        """Claims the outputs that the function of `call` sets."""
        if not self._is_calling or threading.current_thread() is not self._thread:
            return None
        if self._claim(tag, value) is Claim.SKIP:
            return Outcome("", tag, value, "cancelled", _via=self._lab.session.via)
        return None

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

            is_new = entry.state == "running" and not entry.page
            if is_new and self._log.is_in_cleanup and self._claim(tag, None) is Claim.SKIP:
                self._journal_end(entry)
                return None
            return self._complete(entry, send, wait)

    def _await_lost_output(self, tag: str, value: object) -> None:
        """Pauses the run before it would recharge a quenched magnet."""
        if not (self._program.pause_when_forced and self._relies_on_outputs()):
            return

        safe = self.journal.read_lost_outputs().get(tag)
        if safe is not None and value != from_value(safe):
            self._await_outputs(self._warn_before_row)

    def _complete(self, entry: Entry, send: Callable[..., Outcome], wait: Wait) -> Any:
        if entry.state != "running":
            return self._replay(entry)

        with self._executing(entry):
            call = self._resume(entry, send, wait) if entry.page else self._begin(entry, send)
            outcome = self._follow(call)

        if wait != "verified" and outcome.state != "verified":
            origin: Origin = "cleanup" if self._log.is_in_cleanup else "once"
            self._commands.add(outcome.id, outcome.tag, origin)
        self._journal_end(entry, outcome.result)
        return outcome.result

    def _follow(self, call: Callable[[], Outcome]) -> Outcome:
        self._interruptible_from = self._lab.monotonic() + UNINTERRUPTED_COMMAND_S
        try:
            return retry(call, self._pause)
        finally:
            self._interruptible_from = math.inf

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

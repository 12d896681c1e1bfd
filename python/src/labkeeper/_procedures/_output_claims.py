"""Claims each output before a run sets it, so that two runs do not change each other's settings.

The site decides (`raft/machine/src/run_records/outputs.rs`). This module waits, fails or skips.
"""

from __future__ import annotations

import enum
from fnmatch import fnmatchcase
from functools import cached_property
from typing import Any

from .._plans._tags import selectors
from .._programs._journal import POLL_EVERY_S
from .._programs._run_state import Failed
from .._rpc._wire import Message, to_value
from ._sequence import SequencedRun
from ._step_log import FIRST_FORMAT


class Claim(enum.Enum):
    """What a run may do with an output."""

    SET = enum.auto()
    SHARE = enum.auto()
    """Another run holds it at the desired value."""
    SKIP = enum.auto()
    """Another run needs it, and this one is in its cleanup."""


class OutputClaims(SequencedRun):
    @cached_property
    def _held(self) -> set[str]:
        """The outputs that this process knows the run to hold."""
        return set()

    def _makes_claims(self) -> bool:
        return self.has_site_outputs and self._log.format != FIRST_FORMAT

    def _declared(self, attribute: str) -> list[str]:
        """The attribute may be a property that uses the run's parameters."""
        declared = getattr(self._program, attribute)
        return selectors(declared) if declared else []

    def hold_declared_outputs(self) -> None:
        if not self._makes_claims() or not (declared := self._declared("held_outputs")):
            return

        self.activity = "hold the declared outputs"
        tags = [tag for tag, each in self._lab.read_all(declared).items() if each.access != "read"]
        self._claim_for_run(tags, None)

    def _claim(self, tag: str, value: Any) -> Claim:
        if not self._makes_claims():
            return Claim.SET
        if any(fnmatchcase(tag, glob) for glob in self._declared("shared_outputs")):
            return Claim.SET

        if self._is_in_cleanup():
            return self._claim_for_cleanup(tag, value)
        return Claim.SET if tag in self._held else self._claim_for_run([tag], _to_wire(value))

    def _claim_for_run(self, tags: list[str], value: Message | None) -> Claim:
        has_waited = False
        while True:
            self._check_stop()
            result = self.journal.claim(tags=tags, value=value)
            if result.state == "refused":
                raise Failed(
                    f"the run cannot set {result.conflict}; to wait for that run instead, list "
                    "the outputs in the class's held_outputs"
                )

            if result.state == "awaited":
                self._await_release()
                has_waited = True
            elif result.state != "outdated":
                break

        # The other run has changed the settings since this one began.
        if has_waited:
            self.record.store_settings()

        if result.state == "shared":
            return Claim.SHARE
        self._held.update(tags)
        return Claim.SET

    def _await_release(self) -> None:
        try:
            while waiting_for := self.journal.read_local_status().record.waiting_for:
                self.awaited_output = waiting_for
                self._pause(POLL_EVERY_S)
        finally:
            self.awaited_output = ""
        self._lab.pause_at_most(POLL_EVERY_S)

    def _claim_for_cleanup(self, tag: str, value: Any) -> Claim:
        """It asks also for an output that the run holds, because another run may share it.
        `value` is None for an action.
        """
        while (result := self.journal.claim(tags=[tag], is_cleanup=True)).state == "outdated":
            pass
        if result.state == "held":
            return Claim.SET

        action = f"{tag}, because of " if value is None else ""
        setpoint = None if value is None else self._lab.read(tag).setpoint
        if setpoint is None or _to_wire(value) is None or setpoint.value != value:
            self.record.warn_once(f"the cleanup has skipped {action}{result.conflict}")
        return Claim.SKIP


def _to_wire(value: Any) -> Message | None:
    """Returns None for a quantity, or for a value that the command will refuse."""
    try:
        return to_value(value)
    except (TypeError, ValueError):
        return None

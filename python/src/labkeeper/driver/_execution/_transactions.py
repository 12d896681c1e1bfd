"""Runs each action of an actor as a transaction over its kept tags (ADR 0085).

    node: committed values ──► the action reads and assigns ──► reply: result and assignments ──► one entry of the log

Other methods and threads see an assignment only after the action has returned. An action that ends
in any other way changes nothing.
"""  # noqa: E501

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

from ..._rpc._wire import from_value, to_value
from ...errors import LabError
from .._declarations._class import Driver, Kept, Value, members
from .._links._link import DeviceError
from ._port import printable

# How long after its timeout an action still waits for a call. It is half of the time after which
# the node kills the process.
OVERTIME_S = 0.5


class Transactions:
    """`ask` sends the fields of an `Ask` to the node, and returns the `Permission`."""

    def __init__(
        self, driver: Driver, ask: Callable[[dict[str, Any]], Any], device_timeout_s: float
    ) -> None:
        self._driver, self._ask, self._device_timeout_s = driver, ask, device_timeout_s
        self._kept = {
            name: member
            for name, member in members(type(driver)).items()
            if isinstance(member, Kept)
        }
        # None if the node has sent no state, because the driver is not an actor or the site's
        # feature level is too low.
        self._assigned: dict[str, Value] | None = None
        self._made_safe: set[str] = set()
        self._ends_at = 0.0
        self._step_thread: threading.Thread | None = None

    def run_step(self, request: Any, step: Callable[[Any], dict[str, str]]) -> dict[str, Any]:
        """Calls `step` with an `ActionRequest`, and adds the assignments to the reply that ends the
        action.
        """
        if request.step == request.START:
            self._begin(request)
        else:
            self._ends_at = max(self._ends_at, time.monotonic() + self._device_timeout_s)
        self._step_thread = threading.current_thread()
        try:
            reply = step(request)
        except LabError as error:
            if not error._deadlock:
                raise
            # A failure would tell the caller that the action has done nothing.
            cycle = printable(error._deadlock)
            return {"interrupted": f"deadlock: {cycle}", "deadlock": cycle}
        finally:
            self._step_thread = None
        if "returned" not in reply or request.step == request.STOP or not self._assigned:
            return reply
        assigned = {
            name: value for name, value in self._assigned.items() if name not in self._made_safe
        }
        vars(self._driver).update(assigned)
        return reply | {
            "assigned": [
                {"tag": name, "value": to_value(value)} for name, value in assigned.items()
            ]
        }

    def keep_safe(self, name: str) -> None:
        """Notes that a tag has got its safe value. A running action sees that value, and cannot
        replace it.
        """
        self._made_safe.add(name)
        if self._assigned:
            self._assigned.pop(name, None)

    def read(self, name: str, committed: Value) -> Value:
        assigned = self._current()
        return assigned.get(name, committed) if assigned else committed

    def assign(self, name: str, value: Value | None) -> bool:
        """Returns False outside an action of an actor. Raises `DeviceError` if the site would not
        accept the value.
        """
        assigned = self._current()
        if assigned is None:
            return False
        if value is None:
            raise DeviceError(f"{name} cannot be set to None")
        if refusal := self._ask(
            {"write": {"tag": name, "value": to_value(value)}, "is_assignment": True}
        ).refusal:
            raise DeviceError(f"{name} cannot be set to {value!r:.60}: {refusal}")
        assigned[name] = value
        return True

    def time_left(self) -> float | None:
        """Returns how long the calling action may still wait, in seconds, or None outside an action
        of an actor.
        """
        return (
            None
            if self._current() is None
            else max(0.0, self._ends_at + OVERTIME_S - time.monotonic())
        )

    def _current(self) -> dict[str, Value] | None:
        return self._assigned if threading.current_thread() is self._step_thread else None

    def _begin(self, request: Any) -> None:
        self._assigned = {} if request.HasField("actor") else None
        self._made_safe.clear()
        self._ends_at = time.monotonic() + request.actor.timeout_ms / 1e3
        for committed in request.actor.values:
            if kept := self._kept.get(committed.tag):
                vars(self._driver)[committed.tag] = kept.plain(from_value(committed.value))

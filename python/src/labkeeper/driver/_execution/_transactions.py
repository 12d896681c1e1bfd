"""Runs each action of an actor as a transaction over its kept tags (ADR 0085).

    node: committed values ──► the action reads and assigns ──► reply: result and assignments ──► one entry of the log

Other methods and threads see an assignment only after the action has returned. An action that ends
in any other way changes nothing.

An `@on` method or a fast timer is a *local* transaction. Its changes count at once in the process,
and go to the site with the next action's reply. The actor sends itself `STORE_ACTION` for that.
"""  # noqa: E501

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from ..._rpc._wire import from_value, to_value
from ...errors import LabError
from .._declarations._class import Driver, Kept, Value, members
from .._links._link import DeviceError
from ._port import printable

# How long after its timeout an action still waits for a call. It is half of the time after which
# the node kills the process.
OVERTIME_S = 0.5
STORE_ACTION = "store_kept_tags"


class Transactions:
    """`ask` sends the fields of an `Ask` to the node, and returns the `Permission`."""

    def __init__(
        self, driver: Driver, ask: Callable[[dict[str, Any]], Any], device_timeout_s: float
    ) -> None:
        self._driver = driver
        self._ask = ask
        self._device_timeout_s = device_timeout_s
        self._kept = {
            name: member
            for name, member in members(type(driver)).items()
            if isinstance(member, Kept)
        }
        # None if the node has sent no state, because the driver is not an actor or the site's
        # feature level is too low.
        self._assigned: dict[str, Value] | None = None
        self._made_safe: set[str] = set()
        self.unstored: dict[str, Value] = {}
        """The changes of local transactions that no reply has carried yet."""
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

        if "returned" not in reply or request.step == request.STOP or self._assigned is None:
            return reply

        own = {name: value for name, value in self._assigned.items() if name not in self._made_safe}
        assigned = self.unstored | own
        if getattr(members(type(self._driver))[request.write.tag], "stores_only_changes", False):
            assigned = {name: new for name, new in assigned.items() if new != self._stored(name)}

        vars(self._driver).update(assigned)
        self.unstored = {}
        return reply | {
            "assigned": [
                {"tag": name, "value": to_value(value)} for name, value in assigned.items()
            ]
        }

    @contextlib.contextmanager
    def local(self) -> Iterator[None]:
        """Surrounds a method that is no action. It can run between two steps of an action."""
        if STORE_ACTION not in members(type(self._driver)):
            yield
            return

        outer_assigned = self._assigned
        outer_ends_at = self._ends_at
        assigned: dict[str, Value] = {}
        self._ends_at = time.monotonic() + self._device_timeout_s
        self._assigned = assigned
        self._step_thread = threading.current_thread()
        try:
            yield
        finally:
            self._assigned = outer_assigned
            self._ends_at = outer_ends_at
            self._step_thread = None

        # An action between two steps must not bring back its older values.
        if self._assigned:
            self._assigned = {n: value for n, value in self._assigned.items() if n not in assigned}

        merged = self.unstored | assigned
        self.unstored = {name: new for name, new in merged.items() if new != self._stored(name)}

    def drop_unstored(self, name: str) -> None:
        """Notes that the node has written a setpoint or a safe value, which is newer."""
        self.unstored = {other: value for other, value in self.unstored.items() if other != name}

    def _stored(self, name: str) -> Any:
        return vars(self._driver).get(name, self._kept[name].default)

    def keep_safe(self, name: str) -> None:
        """Notes that a tag has got its safe value. A running action sees that value, and cannot
        replace it.
        """
        self._made_safe.add(name)
        if self._assigned:
            self._assigned.pop(name, None)

    def read(self, name: str, committed: Value) -> Value:
        assigned = self._current() or {}
        if name in assigned:
            return assigned[name]

        # Another thread may have read `committed` just before a reply has emptied `unstored`.
        unstored = self.unstored
        return unstored[name] if name in unstored else vars(self._driver).get(name, committed)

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

"""Runs a driver's actions for the runtime: binds their arguments, advances a generator step by
step, and encodes their results.

Each method returns the fields of an `ActionReply`. The node runs at most one action of a device at
a time.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Generator
from contextlib import AbstractContextManager
from typing import Any

from ..._formats._json import encode
from .._declarations._class import Action, Driver
from .._links._errors import refused_values
from .._links._link import DeviceError
from ._actor_errors import ActorErrors
from ._port import printable

# The length of a progress text. It fits on two lines of a terminal.
PROGRESS_CHARS_MAX = 200
Reply = dict[str, str]


class Actions:
    """`actor_errors` is None for a driver with an instrument."""

    def __init__(self, driver: Driver, actor_errors: ActorErrors | None = None) -> None:
        self._driver = driver
        self._actor_errors = actor_errors
        self._running: tuple[Action, Generator[object, Any, object]] | None = None
        self._progress = ""
        self._has_started_one = False

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def start(self, action: Action, value: Any, arguments: str) -> Reply:
        """Calls the method. `arguments` is a JSON object, or empty if the caller has passed only
        the value.
        """
        bound = self._bind(action, value, arguments)
        try:
            self.stop()
        except DeviceError as error:  # The new action may be a stop, which must still run.
            print(f"the cleanup of the previous action has failed: {error}")

        self._has_started_one = True
        self._progress = ""
        with self._calling(action, is_first_step=True):
            result = getattr(self._driver, action.name)(*bound.args, **bound.kwargs)
        if not inspect.isgenerator(result):
            return _reply_with_result(action, result)

        self._running = action, result
        return self.resume()

    def resume(self) -> Reply:
        if not self._running:
            return {
                "interrupted": (
                    "between two steps, a stop has ended it or the connection to the instrument "
                    "was opened again"
                )
            }

        action, steps = self._running
        self._running = None
        with self._calling(action, is_first_step=False):
            try:
                progress = next(steps)
            except StopIteration as end:
                return _reply_with_result(action, end.value)

        self._running = action, steps
        self._progress = (
            self._progress if progress is None else printable(str(progress)[:PROGRESS_CHARS_MAX])
        )
        return {"yielded": self._progress}

    def stop(self) -> Reply:
        """Raises `GeneratorExit` at the `yield` of the running action, if there is one."""
        running = self._running
        self._running = None
        if running:
            running[1].close()
        return (
            {"returned": ""}
            if self._has_started_one
            else {"interrupted": "the driver process was restarted"}
        )

    def run_to_end(self, action: Action, value: Any) -> None:
        """Runs an action for a caller that has no command, such as an interlock that writes the
        safe value.
        """
        reply = self.start(action, value, "")
        while "yielded" in reply:
            reply = self.resume()

    def _calling(self, action: Action, *, is_first_step: bool) -> AbstractContextManager[None]:
        if self._actor_errors:
            return self._actor_errors.calling(action.name, is_first_step=is_first_step)
        return refused_values(self._driver.link, is_action=True)

    def _bind(self, action: Action, value: Any, arguments: str) -> inspect.BoundArguments:
        names = action.parameters.names
        if action.takes_value and not arguments:
            named = {names[0]: value}
        elif not arguments and not value:
            raise DeviceError(
                f"{action.name} takes no value; run it "
                f"{'with named arguments' if names else 'without one'}"
            )
        else:
            named = json.loads(arguments or "{}")

        try:
            bound = action.parameters.bind(named)
        except ValueError as error:
            raise DeviceError(f"{action.name}: {error}") from None

        if (
            arguments
            and action.kind is not bool
            and any(argument is not None for argument in named.values())
        ):
            # A node passes such an argument as the value, and checks the tag's limits. It does not
            # if site.toml is out of date.
            raise DeviceError(
                f"{action.name} has other parameters in site.toml; update them with `labkeeper "
                "driver tags`"
            )
        return bound


def _reply_with_result(action: Action, result: object) -> Reply:
    try:
        return {
            "returned": "" if result is None else encode(result, "its result", nan_as_null=True)
        }
    except (TypeError, ValueError) as error:
        # A method without a declared result may end with a call such as
        # `return self.instrument.reset()`.
        if not action.declares_result and isinstance(error, TypeError):
            print(f"the result of {action.name} is dropped: {error}")
            return {"returned": ""}
        return {"interrupted": printable(f"{action.name} ran to its end, but {error}")}

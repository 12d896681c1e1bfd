"""Describes the command of a `once` for the run journal, and compares it with that of a replay.
Does no I/O.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any

from .._client._devices import TagName
from .._programs._journal import Step, shorten
from .._programs._results import to_plain
from .._rpc._wire import Message, enum_name, from_value, pb
from ..types import Outcome

# These keywords do not change what the device receives.
_IGNORED = ("wait", "reason", "timeout", "expires", "check", "if_revision", "key")


class StepCall:
    def __init__(
        self,
        function: Callable[..., object],
        arguments: tuple[Any, ...],
        keywords: Mapping[str, Any],
    ) -> None:
        while isinstance(function, partial):
            arguments = (*function.args, *arguments)
            keywords = {**function.keywords, **keywords}
            function = function.func

        owner = getattr(function, "__self__", None)
        name = getattr(function, "__name__", "")
        options = {key: to_plain(value) for key, value in keywords.items() if key not in _IGNORED}
        self._values: list[Any] = [str(owner)] if isinstance(owner, TagName) else []
        self._values += [
            *to_plain(arguments),
            *(options.pop(key) for key in ("tag", "value") if key in options),
        ]
        method = getattr(function, "__qualname__", "")
        self._is_direct = method in ("Lab.set", "Lab.run", "Tag.set", "Tag.run") and bool(
            self._values
        )
        self.is_setpoint = self._is_direct and name == "set"
        listed = json.dumps([*self._values, *([options] if options else [])], sort_keys=True)
        self.text = shorten(f"{name}({listed[1:-1]})")
        self.is_complete = self._is_direct and '"<' not in listed
        """Whether the text determines the command."""

    def recorded_instead(self, step: Step) -> str:
        """Returns the journal's command if it differs from this one."""
        if "call" in step.replay:
            return "" if step.replay["call"] == self.text else str(step.replay["call"])
        # Version 0.3 recorded only the outcome. The site may have converted its value to the tag's
        # type.
        outcome = step.replay.get("outcome")
        if not outcome or not self._is_direct:
            return ""
        tag, value, *_ = [*self._values, None]
        is_same = str(tag) == outcome["tag"] and _may_be_converted(value, outcome["value"])
        return "" if is_same else f"{outcome['tag']} = {outcome['value']}"


def _may_be_converted(value: object, stored: object) -> bool:
    """Whether the site may have stored a value like this, after converting it to the tag's type."""
    if isinstance(value, int | float) and isinstance(stored, int | float):
        return math.isclose(value, stored, rel_tol=1e-6)
    return type(value) is not type(stored) or value == stored


def describe_request(method: str, request: Message) -> str:
    """Describes the parts of a write that decide what the device receives."""
    if method == "StartRestore":
        return shorten(f"restore({json.dumps(request.name)})")
    if method == "SteerRamp":
        return shorten(f"{enum_name('RampSteer', request.how)}({json.dumps(request.tag)})")

    if method == "RunAction":
        name = "run"
        options = json.loads(request.arguments_json or "{}")
    else:
        name = "set"
        options = {"ramp_per_s": request.ramp_per_s} if request.HasField("ramp_per_s") else {}
    values = to_plain([request.tag, from_value(request.value), *([options] if options else [])])
    return shorten(f"{name}({json.dumps(values, sort_keys=True)[1:-1]})")


def join_commands(texts: Iterable[str]) -> str:
    return shorten(", ".join(texts))


class DryRunEnd(BaseException):
    """Leaves the function of a `once` at its last command, so that the code after that command is
    not executed again.
    """


class DryRun:
    """Receives the commands of a function instead of the site, and compares them with those of an
    earlier process.
    """

    def __init__(self, sent: list[Any] | Outcome) -> None:
        """`sent` has the number and the text of the journal's commands, or is the site's command
        with the step's key.
        """
        self._sent = sent
        self._has_ended = False
        self._texts: list[str] = []
        self.expected: str = (
            f"{sent.tag} = {sent.arguments or sent.value}" if isinstance(sent, Outcome) else sent[1]
        )
        self.is_same = False

    @property
    def found(self) -> str:
        return join_commands(self._texts) or "no command"

    def end(self, cause: str) -> None:
        self._has_ended = True
        self._texts.append(cause)

    def respond(self, method: str, request: Message) -> bytes:
        """Returns a successful response, or raises `DryRunEnd` at the last command."""
        sent = self._sent
        if not self._has_ended:
            self._texts.append(describe_request(method, request))
            if not isinstance(sent, Outcome):
                self._has_ended = len(self._texts) == sent[0]
                self.is_same = self.found == self.expected
            elif request.id == sent.id:
                arguments = json.loads(getattr(request, "arguments_json", "") or "{}")
                has_same_values = (
                    _may_be_converted(from_value(request.value), sent.value)
                    and arguments.items() <= sent.arguments.items()
                )
                self._has_ended = True
                self.is_same = request.tag == sent.tag and has_same_values

        if self._has_ended:
            raise DryRunEnd
        if method == "StartRestore":
            return b""

        command = {
            "id": request.id,
            "tag": request.tag,
            "value": getattr(request, "value", None),
            "state": "COMMAND_STATE_VERIFIED",
        }
        return bytes(getattr(pb, f"{method}Response")(command=command).SerializeToString())

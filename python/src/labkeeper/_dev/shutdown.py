"""Brings the lab to rest before the node stops. No other node takes over, so nothing would
supervise it afterwards.

The caller ignores Ctrl-C. It is accepted only during a long wait, and then the next step follows.
"""

from __future__ import annotations

import signal
import tomllib
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

from .._client._sync import Lab
from ..driver._deployment._deploy import Cli, DeployFailed
from ..errors import LabError
from ..types import Reading, Setpoint
from .report import say

REASON = "labkeeper dev is stopping"
# A program's cleanup has one minute by default.
CLEANUP_S = 70
# The longest time that a move can take by default.
MOVE_S = 3600
LOCK_HOLDER = "labkeeper dev"


def bring_to_rest(lab: Lab, cli: Cli) -> bool:
    """Stops runs and moves, and writes the safe values. Returns whether all of that has
    succeeded.
    """
    devices = tomllib.loads(cli.query("site", "show")).get("devices", {})
    tags = {
        f"{keys['segment']}/{name}/{tag}": table
        for name, keys in devices.items()
        for tag, table in keys.get("tags", {}).items()
    }
    for table in filter(_is_safe_action, tags.values()):
        # It is then sent like an action that has a safe value.
        table["safe"] = True if table["type"] == "bool" else 1

    results = []
    for name, keys in devices.items():
        if keys.get("link") == "none" and keys.get("tags", {}).keys() >= {
            "running",
            "progress",
            "step",
        }:
            program = f"{keys['segment']}/{name}"
            results.append(
                _attempt(
                    f"{program} has not finished its cleanup",
                    partial(_stop_runs, lab, program),
                    is_long=True,
                )
            )

    for name, keys in devices.items():
        if keys.get("link") != "none" and any(
            table.keys() & {"safe", "stop"} for table in keys.get("tags", {}).values()
        ):
            results.append(
                _attempt(
                    f"others can still write to {name}",
                    partial(_take_control, lab, cli, f"device/{name}"),
                )
            )

    for tag, reading in lab.read_all("**").items():
        table = tags.get(tag, {})
        # Safe values would wait for a long action.
        is_long_action = isinstance(table.get("action"), dict) and "timeout" in table["action"]
        has_ramp = reading.ramp and reading.ramp.state not in ("stopped", "done")
        if "stop" in table or has_ramp or is_long_action:
            results.append(
                _attempt(f"{tag} may still be moving", partial(lab.stop, tag, reason=REASON))
            )

    results += _write_safe_values(
        lab, {tag: table for tag, table in tags.items() if "safe" in table}
    )
    for tag, reading in lab.read_all("**").items():
        is_output = reading.access != "read" and devices[tag.split("/")[1]].get("link") != "none"
        if is_output and not tags[tag].keys() & {"safe", "action"} and reading.setpoint:
            say(f"{tag} has no safe value; {_describe_output(reading, reading.setpoint)}")
    return all(results)


def _describe_output(reading: Reading, setpoint: Setpoint) -> str:
    value = f"{setpoint.value} {reading.unit}".rstrip()
    if setpoint.state in ("written", "verified") and not setpoint.lost:
        return f"its last setpoint is {value}"

    # The instrument has refused the value, has never received it, or has left it.
    state = "lost" if setpoint.lost else setpoint.state
    if not reading.is_good:
        return f"its value is not known, and the command for {value} is {state}"
    actual = f"{reading.value} {reading.unit}".rstrip()
    return f"it reads {actual}, and the command for {value} is {state}"


def release_control(lab: Lab, cli: Cli) -> None:
    """Releases the control locks of the previous stop."""
    for holder in lab.holders():
        if holder.name == LOCK_HOLDER:
            cli.query("control", "give", holder.scope, "--as", LOCK_HOLDER)


def _take_control(lab: Lab, cli: Cli, scope: str) -> None:
    """Keeps actors and scripts from switching an output on again. Safe values and stops need no
    lock.
    """
    if any(holder.name != LOCK_HOLDER for holder in lab.holders()):
        cli.query("control", "break", scope, "--as", LOCK_HOLDER, "--reason", REASON)
    cli.query("control", "take", scope, "--as", LOCK_HOLDER, "--reason", REASON)


def _stop_runs(lab: Lab, program: str) -> None:
    if lab.run_queue(program).waiting:
        lab.pause_queue(program, reason=REASON)
        say(
            f"the queue of {program} is paused; after the next start, run `labkeeper runs resume "
            f"{program}`"
        )
    if run := lab.run_queue(program).current:
        say(f"stopping the run of {program}; Ctrl-C skips its cleanup")
        ended = lab.wait_run(lab.stop_run(run, reason=REASON), CLEANUP_S, check=False)
        if ended.state == "failed":
            raise LabError(ended.message)
        lab.until(f"{program}/state", lambda state: state != "running", timeout=CLEANUP_S)


def _is_safe_action(table: dict[str, Any]) -> bool:
    action = table.get("action")
    return isinstance(action, dict) and bool(action.get("safe"))


def _is_slow_to_become_safe(table: dict[str, Any]) -> bool:
    rate = table.get("safe_ramp", table.get("ramp"))
    return "done" in table or rate not in (None, "immediate")


def _write_safe_values(lab: Lab, tags: dict[str, dict[str, Any]]) -> list[bool]:
    """Commits all values before it waits for the first, so that a ramp or a dead instrument does
    not delay the others.
    """
    failure = "{} may NOT be at its safe value"
    # A repeated call with the same key only waits.
    writes = {
        tag: partial(
            lab.run if table.get("action") else lab.set,
            tag,
            table["safe"],
            reason=REASON,
            key=str(uuid.uuid4()),
        )
        for tag, table in tags.items()
    }
    results = {tag: _attempt(failure.format(tag), write) for tag, write in writes.items()}
    for tag in filter(results.get, tags):
        if is_long := _is_slow_to_become_safe(tags[tag]):
            say(f"{tag} is moving to its safe value; Ctrl-C ends the wait")

        # A long setter is written after its first step, and would end with the node.
        wait = partial(
            writes[tag], wait="verified", timeout=MOVE_S if "done" in tags[tag] else None
        )
        results[tag] = _attempt(failure.format(tag), wait, is_long=is_long)
        if results[tag]:
            say(f"{tag} was set to its safe value {tags[tag]['safe']}")
    return list(results.values())


def _attempt(failure: str, step: Callable[[], object], *, is_long: bool = False) -> bool:
    try:
        try:
            signal.signal(signal.SIGINT, signal.default_int_handler if is_long else signal.SIG_IGN)
            step()
        finally:
            signal.signal(signal.SIGINT, signal.SIG_IGN)
    except (LabError, DeployFailed, TimeoutError, KeyboardInterrupt) as error:
        say(f"warning: {failure}: {str(error) or 'the wait was interrupted'}")
        return False
    return True

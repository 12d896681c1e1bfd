"""Brings the lab to rest before the node stops. No other node takes over, so nothing would supervise it afterwards.

The caller ignores Ctrl-C. It is accepted only during a long wait, and then the next step follows.
"""

from __future__ import annotations

import signal
import tomllib
import uuid
from collections.abc import Callable
from functools import partial
from typing import Any

from .._sync import Lab
from ..driver._deploy import Cli, has_run_in_progress
from ..errors import LabError
from .report import say

REASON = "labkeeper dev is stopping"
# A program's cleanup has one minute by default.
CLEANUP_S = 70


def bring_to_rest(lab: Lab, cli: Cli) -> bool:
    """Stops runs and moves, and writes the safe values. Returns whether all of that has succeeded."""
    devices = tomllib.loads(cli.query("site", "show")).get("devices", {})
    tags = {f"{keys['segment']}/{name}/{tag}": table for name, keys in devices.items() for tag, table in keys.get("tags", {}).items()}
    results = []
    for name, keys in devices.items():
        if has_run_in_progress(cli, name, keys):
            program = f"{keys['segment']}/{name}"
            say(f"stopping the run of {program}; Ctrl-C skips its cleanup")
            results.append(_attempt(f"{program} has not finished its cleanup", partial(_stop_run, lab, program), is_long=True))
    for tag, reading in lab.read_all("**").items():
        if "stop" in tags.get(tag, {}) or reading.ramp:
            results.append(_attempt(f"{tag} may still be moving", partial(lab.stop, tag, reason=REASON)))
    results += _write_safe_values(lab, {tag: table for tag, table in tags.items() if "safe" in table})
    for tag, reading in lab.read_all("**").items():
        is_output = reading.access != "read" and devices[tag.split("/")[1]].get("link") != "none"
        if is_output and not tags[tag].keys() & {"safe", "action"} and reading.setpoint:
            say(f"{tag} has no safe value; its last setpoint is {reading.setpoint.value} {reading.unit}")
    return all(results)


def _stop_run(lab: Lab, program: str) -> None:
    lab.set(f"{program}/running", False, reason=REASON, wait="written")
    lab.until(f"{program}/state", lambda state: state != "running", timeout=CLEANUP_S)


def _write_safe_values(lab: Lab, tags: dict[str, dict[str, Any]]) -> list[bool]:
    """Commits all values before it waits for the first, so that a ramp or a dead instrument does not delay the others."""
    failure = "{} may NOT be at its safe value"
    # A repeated call with the same key only waits.
    writes = {
        tag: partial(lab.run if table.get("action") else lab.set, tag, table["safe"], reason=REASON, key=str(uuid.uuid4()))
        for tag, table in tags.items()
    }
    results = {tag: _attempt(failure.format(tag), write) for tag, write in writes.items()}
    for tag in filter(results.get, tags):
        if "ramp" in tags[tag]:
            say(f"{tag} is ramping to its safe value; Ctrl-C ends the wait")
        results[tag] = _attempt(failure.format(tag), partial(writes[tag], wait="written"), is_long="ramp" in tags[tag])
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
    except (LabError, TimeoutError, KeyboardInterrupt) as error:
        say(f"warning: {failure}: {str(error) or 'the wait was interrupted'}")
        return False
    return True

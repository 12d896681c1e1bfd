"""The last step of `driver deploy`: waits until the deployed driver has started.

A driver that crashes or does not match its configuration fails the command. An instrument that is
off only gives a warning, because a driver is often deployed before its instrument is connected.
"""

from __future__ import annotations

import sys
import time
from typing import Any

from ..._formats._output import echo
from ._deploy import PROGRESS_S, DeployFailed, Site

# The longest wait for the first values. It covers the start of Python and the default time of
# `open()` on a busy host.
START_S = 60.0
# An error counts after this time. Until then, it may be that of the previous code.
FAILURE_S = 5.0
# The qualities of a driver that cannot work with any instrument.
_BROKEN = ("bad:configuration", "bad:quarantined")
# The qualities after a crash, and also while the instrument does not respond.
_FAILED = (*_BROKEN, "bad:comm_failure", "bad:timeout")
_NOT_STARTED = (
    *_FAILED,
    "bad:not_yet_read",
    "bad:not_owned",
    "bad:owner_unreachable",
    "uncertain:stale",
)
# A tag's cause is the beginning of the reason for a crash, and may be truncated after this length.
_CAUSE_CHARS = 60


def await_start(site: Site, name: str, devices: dict[str, Any]) -> None:
    """Waits for the first reading of each polled tag. `devices` is the active configuration."""
    keys = devices[name]
    began = time.monotonic()
    path = f"{keys['segment']}/{name}"
    polled = [tag for tag, table in keys.get("tags", {}).items() if _is_polled(table)]
    next_reminder_s = PROGRESS_S

    while True:
        time.sleep(1)
        waited_s = time.monotonic() - began
        qualities = site.qualities(path)
        has_values = not any(qualities[tag][0] in _NOT_STARTED for tag in polled)
        if polled and has_values and _responds(site, f"{path}/{polled[0]}"):
            echo(f"{path} has started", flush=True)
            qualities = site.qualities(path)
            _warn_about_bad_tags(path, {tag: qualities[tag] for tag in polled})
            return

        errors = {
            tag: (quality, why) for tag, (quality, why) in qualities.items() if quality in _FAILED
        }
        if waited_s > (FAILURE_S if errors or not polled else START_S):
            break
        if waited_s > next_reminder_s:
            echo(f"waiting for the first values of {path}", flush=True)
            next_reminder_s += PROGRESS_S

    if not errors and not polled:
        return

    causes = [why for _, why in errors.values() if why]
    cause = next(iter(causes), f"it has no value after {waited_s:.0f} s")
    if broken := _cause_in_driver(site, name, devices, errors):
        raise DeployFailed(_failure(path, broken))
    if keys["link"] == "none":  # A program has no instrument that could be off.
        raise DeployFailed(_failure(path, cause))

    remedy = f"check the instrument and the link, and see `labkeeper get '{path}/*'`"
    if any(qualities[tag][0] == "bad:not_owned" for tag in polled):
        cause = "no node controls its segment"
        remedy = "see `labkeeper cluster status --why`"
    echo(
        f"warning: {path} is configured, but not all of its tags have a value: {cause}; {remedy}",
        file=sys.stderr,
    )


def _responds(site: Site, tag: str) -> bool:
    """Tags keep the values of the previous code while the new code starts. Only the new code can
    answer a measurement.
    """
    quality = site.measured_quality(tag)
    # If all getters raise, every third reading reopens the driver and counts as a lost connection.
    # Measurements can keep falling on that reading, but two in a row cannot.
    if quality == "bad:comm_failure":
        quality = site.measured_quality(tag)

    return quality is not None and quality not in _NOT_STARTED


def _warn_about_bad_tags(path: str, qualities: dict[str, tuple[str, str]]) -> None:
    """An exception in a getter does not end the process, and makes only that tag bad."""
    for tag, (quality, why) in qualities.items():
        if quality.startswith("bad:"):
            echo(f"warning: {path}/{tag} is {quality}: {why}".rstrip(": "), file=sys.stderr)


def _is_polled(tag: dict[str, Any]) -> bool:
    is_array = str(tag.get("type")).startswith("array")
    is_readable = tag.get("access") != "w" and not tag.get("pushed")
    return is_readable and tag.get("poll") is not False and not is_array


def _cause_in_driver(
    site: Site, name: str, devices: dict[str, Any], errors: dict[str, tuple[str, str]]
) -> str:
    """Returns the error that shows a fault of the driver itself, or an empty text."""
    if not errors:
        return ""

    keys = devices[name]
    crashes = site.crashes(f"{keys['segment']}/{name}/{next(iter(errors))}")
    for quality, why in errors.values():
        if quality in _BROKEN:
            return why or quality
        if why and any(why[:_CAUSE_CHARS] in reason for reason in crashes):
            return why

        # The devices of a shared link have one task, which outlives a crash. A crash then cannot be
        # told from a lost connection.
        if quality == "bad:comm_failure" and _shares_link(name, devices):
            return why or quality
    return ""


def _shares_link(name: str, devices: dict[str, Any]) -> bool:
    addresses = {other: keys.get("link", "").partition("?")[0] for other, keys in devices.items()}
    address = addresses.pop(name)
    return "://" in address and address in addresses.values()


def _failure(path: str, cause: str) -> str:
    return (
        f"{path} is configured, but does not start: {cause}\n"
        "correct that and repeat this command, or remove the device from the site; `labkeeper "
        "tree` on its owner shows the traceback of a crash"
    )

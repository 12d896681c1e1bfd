"""The keywords of `tag`, `action`, `Pushed` and `Kept`. Type checkers and the class definition both
reject any other keyword.
"""

import argparse
import contextlib
import difflib
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, TypedDict

from .._execution._port import ConfigError

Range = Sequence[float] | Mapping[str, float]


class TagKeys(TypedDict, total=False):
    """A tag's keys in site.toml. The two tolerances are short for a `verify` table with the tag
    itself as the readback.
    """

    alive: bool | Mapping[str, bool | int | float | str]
    """Makes this tag the device's `alive` tag: True for a flag, or a condition such as
    `{"changes_within": "3s"}`.
    """
    tolerance: float
    relative_tolerance: float

    # `make fix` generates the following keywords from the keys in proto/model/src/site.
    pushed: bool
    type: str
    poll: str | None
    description: str
    access: str
    unit: str
    deadband: float
    limits: Range
    verify: Mapping[str, Any]
    position: str
    stop: str
    done: str | Mapping[str, Any]
    takeover: str
    safe: bool | int | float | str
    dangerous: bool
    setpoint_alarm: bool
    measure_needs_operate: bool
    alarms: Sequence[Mapping[str, Any]]
    action: bool | Mapping[str, Any]
    select: bool | str
    two_person: bool
    ramp: float
    safe_ramp: float | Literal["immediate"]
    ramp_interval: str
    record: bool | str | Mapping[str, Any]
    was: Sequence[str | Mapping[str, Any]]
    max_age: str
    x: str
    labels: Mapping[int, str] | Mapping[str, str]
    display: Mapping[str, float | bool]
    title: str
    digits: int
    decimals: int
    valid: Range
    duration: bool


class ActionKeys(TagKeys, total=False):
    """The keywords of `action`."""

    probe: str
    within: str
    timeout: str


def suggestion(name: str, known: Iterable[str]) -> str:
    """Returns the remedy for an unknown name: the most similar names, or else all names."""
    known = sorted(known)
    similar = difflib.get_close_matches(name, known)
    return (
        f"did you mean {' or '.join(similar)}?" if similar else f"choose from: {', '.join(known)}"
    )


def parse_setting(text: str) -> tuple[str, bool | int | float | str]:
    """Parses the option `--set NAME=VALUE`."""
    key, equals, value = text.partition("=")
    if not equals or not key.isidentifier():
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    with contextlib.suppress(ValueError):
        if isinstance(
            typed := tomllib.loads(f"value = {value}")["value"], bool | int | float | str
        ):
            return key, typed
    return key, value


def check_keys(subject: str, keys: Iterable[str], *, is_action: bool) -> None:
    known = (ActionKeys if is_action else TagKeys).__optional_keys__
    for key in keys:
        if key not in known:
            raise ConfigError(f"{subject} has the unknown keyword {key}; {suggestion(key, known)}")

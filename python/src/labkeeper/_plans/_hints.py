"""Hints for names that the site does not have: a suggestion for a mistyped tag, and a warning for a
glob that matches nothing.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from types import FrameType
from typing import TypeVar

from .._rpc._core import UNKNOWN_TAG, Plan
from .._rpc._session import Session
from ..errors import LabError, NoMatchWarning, PresetWarning, Rejected
from ..types import Outcome

T = TypeVar("T")


def did_you_mean(name: str, known: Iterable[str]) -> str:
    """Returns a sentence with the most similar known name and a trailing space, or an empty string
    if no name is similar.
    """
    from difflib import SequenceMatcher

    def similarity(candidate: str) -> float:
        # Equal parts are ignored. Otherwise all tags of a device would be similar because of their
        # common prefix.
        pairs = zip(
            reversed(name.lower().split("/")), reversed(candidate.lower().split("/")), strict=False
        )
        return min(
            (SequenceMatcher(None, *pair).ratio() for pair in pairs if pair[0] != pair[1]),
            default=1.0,
        )

    best = max(
        (candidate for candidate in known if candidate != name), key=similarity, default=None
    )
    # This is the default cutoff of `difflib.get_close_matches`.
    return f"Did you mean {best!r}? " if best is not None and similarity(best) >= 0.6 else ""


def unknown_tag_error(name: str, remedy: str) -> Rejected:
    """Returns the error for a name that is not a tag. `with_suggestion` completes its remedy."""
    error = Rejected(f"{name} is not a tag of this site", UNKNOWN_TAG, remedy)
    error._unknown_tag = name
    return error


def with_suggestion(session: Session, plan: Plan[T]) -> Plan[T]:
    """Runs a plan. If it fails because of an unknown tag, the name of a similar tag is added to the
    error's remedy.
    """
    try:
        result = yield from plan
    except Rejected as error:
        yield from _suggest(session, error)
        raise
    if isinstance(result, Outcome) and result.error is not None:
        yield from _suggest(session, result.error)
    return result


def _suggest(session: Session, error: LabError) -> Plan[None]:
    name = error._unknown_tag
    if not name:
        return
    # An error can pass through several calls, and gets only one suggestion.
    del error._unknown_tag

    *device, tag = name.split("/")
    # These globs cover a mistake in any one part of the name, without fetching all tags of a large
    # site.
    globs = [f"*/*/{tag}", *(["/".join(["*", *device][-2:]) + "/*"] if device else [])]
    with suppress(LabError):
        response = yield from session.nodes.call(
            "TagService/GetTags", {"selectors": globs}, session.until(0)
        )
        error.remedy = did_you_mean(name, [reading.tag for reading in response.tags]) + error.remedy


def warn_of_unmatched_globs(selectors: Sequence[str], found: Collection[str]) -> None:
    """Issues a `NoMatchWarning` for each glob that matches none of the tags that the node has
    returned for all selectors.
    """
    for glob in selectors:
        if ("*" in glob or "?" in glob) and not (
            found if len(selectors) == 1 else any(matches(glob, tag) for tag in found)
        ):
            warnings.warn(
                f"no tag matches {glob!r}; lab.get('**') lists all tags",
                NoMatchWarning,
                stacklevel=_caller_level(),
            )


def warn_of_unknown_tags(session: Session, tags: Iterable[str]) -> Plan[None]:
    """Issues a `NoMatchWarning` for each tag that the site does not have."""
    response = yield from session.read_local("SiteService/GetSite")
    devices = response.site.devices
    known = {
        f"{device.segment}/{name}/{tag}" for name, device in devices.items() for tag in device.tags
    }
    for tag in tags:
        if tag not in known:
            warnings.warn(
                f"the site has no tag {tag!r}; lab.get('**') lists all tags",
                NoMatchWarning,
                stacklevel=_caller_level(),
            )


def warn_of_preset(messages: Iterable[str]) -> None:
    """Issues a `PresetWarning` for each message."""
    for message in messages:
        warnings.warn(message, PresetWarning, stacklevel=_caller_level())


def matches(glob: str, tag: str) -> bool:
    """Matches as a node does: "**" is any number of parts, and a glob with fewer than three parts
    selects everything below it.
    """
    pattern, _, wanted = glob.partition("@")
    name, _, suffix = tag.partition("@")
    parts = pattern.split("/")
    return wanted == suffix and _parts_match(parts + ["**"] * (len(parts) < 3), name.split("/"))


def _parts_match(parts: list[str], names: list[str]) -> bool:
    if not parts:
        return not names
    if parts[0] == "**":
        return any(_parts_match(parts[1:], names[skipped:]) for skipped in range(len(names) + 1))
    return bool(names) and fnmatchcase(names[0], parts[0]) and _parts_match(parts[1:], names[1:])


def _caller_level() -> int:
    """Returns the `stacklevel` of the first frame outside this package, so that a warning shows the
    user's line.
    """
    level = 1
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_globals.get("__name__", "").startswith("labkeeper."):
        level += 1
        frame = frame.f_back
    return level

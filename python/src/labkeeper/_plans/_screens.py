"""The plans that list, read, save and delete screens, and their result types. A plan is a generator
that yields I/O steps (see `_core`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from .._formats._time import from_ns
from .._rpc._core import Plan
from .._rpc._session import Session, make_id
from .._rpc._wire import Message


@dataclass(frozen=True)
class ScreenRevision:
    """One saved revision of a screen."""

    revision: int
    author: str
    time: datetime
    is_deletion: bool


@dataclass(frozen=True)
class Screen:
    """One revision of a screen, as canonical TOML. `tomllib.loads(screen.text)` parses it."""

    name: str
    revision: int
    text: str = field(repr=False)
    images: Mapping[str, bytes] = field(repr=False)
    """The images that the text names, by file name."""


@dataclass(frozen=True)
class SavedScreen:
    """The result of a save."""

    revision: int
    warnings: tuple[str, ...]
    """One message for each tag that the screen names and cannot use."""


def screens(session: Session) -> Plan[dict[str, ScreenRevision]]:
    """Returns the current revision of each screen, by name.

    Examples:
        >>> lab.screens()["pumpdown"].revision
        1
    """
    response = yield from session.call(
        "DocumentService/ListDocuments", kind="screen", linearizable=True
    )
    return {name: _revision(response.documents[name]) for name in sorted(response.documents)}


def screen(session: Session, name: str, *, revision: int | None = None) -> Plan[Screen]:
    """Returns the current or an earlier revision of a screen with its images.

    Raises `Rejected` if the site has no such screen or revision, and `LookupError` if that revision
    deleted the screen.

    Args:
        name: The screen's name.
        revision: An earlier revision. The default is the current one.

    Examples:
        >>> "Pump-down" in lab.screen("pumpdown").text
        True
    """
    response = yield from session.call(
        "DocumentService/GetDocument",
        kind="screen",
        name=name,
        revision=revision,
        linearizable=True,
    )
    if response.revision.deleted:
        raise LookupError(
            f"revision {response.revision.revision} deleted the screen {name}: choose another from "
            "screen_revisions()"
        )

    images = {}
    for file, digest in sorted(response.images.items()):
        image = yield from session.call("ScreenService/GetImage", hash=digest)
        images[file] = image.data
    return Screen(name, response.revision.revision, response.text, images)


def screen_revisions(session: Session, name: str) -> Plan[list[ScreenRevision]]:
    """Returns the stored revisions of a screen, newest first.

    Args:
        name: The screen's name.

    Examples:
        >>> [revision.revision for revision in lab.screen_revisions("pumpdown")]
        [1]
    """
    response = yield from session.call(
        "DocumentService/GetDocument", kind="screen", name=name, linearizable=True
    )
    return [_revision(revision) for revision in response.revisions]


def save_screen(
    session: Session,
    name: str,
    text: str,
    *,
    images: Mapping[str, bytes | str] | None = None,
    expected_revision: int | None = 0,
    reason: str = "",
    key: str | None = None,
) -> Plan[SavedScreen]:
    """Saves a screen.

    Args:
        name: The screen's name.
        text: The screen as TOML.
        images: The images by file name. An SVG image can be a string. A missing image is taken from
            the current revision.
        expected_revision: The revision that was edited: 0 for a new screen, or None to replace any
            revision. If another revision is current, the call raises `Rejected` with its author.
        reason: The reason for the audit log.
        key: An idempotency key.

    Examples:
        >>> text = 'cards = [{ type = "trend", traces = [{ tag = "cryo/chiller-1/flow" }] }]'
        >>> lab.save_screen("water", text).revision
        1
    """
    files = {
        file: data.encode() if isinstance(data, str) else data
        for file, data in (images or {}).items()
    }
    fields = {
        "name": name,
        "text": text,
        "images": files,
        "expected_revision": expected_revision,
        "reason": reason,
    }

    # The images travel to a node, to the leader, and to the followers. Timeouts allow for links of
    # 1 Mbit/s.
    waits = 3 * sum(map(len, files.values())) / 125_000
    response = yield from session.mutate(
        "DocumentService/SaveDocument", waits=waits, id=make_id(key), kind="screen", **fields
    )
    return SavedScreen(response.revision, tuple(response.warnings))


def delete_screen(
    session: Session,
    name: str,
    *,
    expected_revision: int | None = None,
    reason: str = "",
    key: str | None = None,
) -> Plan[None]:
    """Deletes a screen. Its earlier revisions stay available.

    Args:
        name: The screen's name.
        expected_revision: The call is rejected unless this revision is current.
        reason: The reason for the audit log.
        key: An idempotency key.

    Examples:
        >>> saved = lab.save_screen("trial", lab.screen("pumpdown").text)
        >>> lab.delete_screen("trial", expected_revision=saved.revision)
    """
    yield from session.mutate(
        "DocumentService/DeleteDocument",
        id=make_id(key),
        kind="screen",
        name=name,
        expected_revision=expected_revision,
        reason=reason,
    )


def _revision(revision: Message) -> ScreenRevision:
    return ScreenRevision(
        revision.revision, revision.author, from_ns(revision.time_unix_ns), revision.deleted
    )

"""Plans for an interactive select-before-operate, including the countersignature. `_core` explains
plans.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from .._formats._time import from_ms
from .._rpc._core import Plan
from .._rpc._session import Session, make_id
from .._rpc._wire import Value, from_value, to_value
from ..errors import Rejected

# How long a node may take to check a password. The hash is slow on purpose, and a retry would count
# as another login attempt.
LOGIN_S = 10.0


@dataclass(frozen=True)
class Selection:
    """A selected tag. `key` must be passed to the command that follows."""

    tag: str
    value: Value | None
    key: str
    expires: datetime
    needs_countersignature: bool


def select_if_required(session: Session, tag: str, value: Value | None) -> Plan[Selection | None]:
    """Selects the tag, or returns `None` if the site accepts this value without a selection."""
    _, device, name = tag.split("/")
    configured = yield from session.call("SiteService/GetSite")
    spec = configured.site.devices[device].tags[name]
    if not spec.HasField("select_ms") or (value is not None and value == from_value(spec.safe)):
        return None

    key = make_id(None)
    wire_value = None if value is None else to_value(value)
    response = yield from session.mutate(
        "CommandService/SelectTag",
        id=make_id(key),
        tag=tag,
        value=wire_value,
        client=session.client,
    )
    return Selection(
        tag,
        from_value(response.value),
        key,
        from_ms(response.until_unix_ms),
        response.needs_countersignature,
    )


def deselect(session: Session, selection: Selection) -> Plan[None]:
    yield from session.mutate(
        "CommandService/DeselectTag", id=make_id(selection.key), tag=selection.tag
    )


def countersigner(session: Session, selection: Selection) -> Plan[str]:
    """Returns the user who has countersigned, or an empty string. Raises `Rejected` if the
    selection has become invalid.
    """
    explanation = yield from session.call(
        "InterlockService/ExplainTag", tag=selection.tag, actor=session.actor
    )
    current = explanation.selection
    if current.id != make_id(selection.key):
        raise Rejected(
            "the selection has expired, or the site has a new leader",
            "LAB3028",
            "Cancel, and select the tag again.",
        )
    return str(current.countersigned_by)


def log_in(session: Session, name: str, password: str) -> Plan[str]:
    """Returns the token of a new login session."""
    response = yield from session.nodes.call(
        "AccessService/Login", {"name": name, "password": password}, session.until(), waits=LOGIN_S
    )
    return str(response.token)


def countersign(session: Session, selection: Selection) -> Plan[None]:
    value = None if selection.value is None else to_value(selection.value)
    yield from session.call(
        "CommandService/CountersignSelection",
        id=make_id(selection.key),
        tag=selection.tag,
        value=value,
    )

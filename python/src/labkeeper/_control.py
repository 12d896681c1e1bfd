"""Plans for control: take it, keep it, make sure of it before a write, give it back."""

from __future__ import annotations

import os
from contextlib import suppress
from copy import copy

from ._core import Plan
from ._session import Session
from ._time import Duration, from_ms, seconds
from .errors import ControlLost, LabError, Rejected
from .types import Holder

# Two renewals may be lost, with a failover between.
RENEWALS_PER_HOLD = 3
_NOT_HELD = "LAB3042"


class Hold:
    """Control of one scope. `lost` is the error that the next write gets, and `asked_by` names who wants it."""

    def __init__(self, session: Session, scope: str, reason: str, hold: Duration) -> None:
        self.scope = scope_of(scope)
        self.lost: ControlLost | None = None
        self.asked_by = ""
        self._session, self._reason, self._hold = session, reason, seconds(hold)
        self._renew_every = self._hold / RENEWALS_PER_HOLD
        self._devices: list[str] = []
        self._process = 0

    def _take(self) -> Plan[None]:
        session = self._session
        kind, name = self.scope.split("/")
        if kind == "group":
            self._devices = list((yield from session.ask("SiteService/GetSite")).site.groups[name].devices)
        hold_ms = round(self._hold * 1e3)
        yield from session.deed("ControlService/TakeControl", scope=self.scope, client=session.client, reason=self._reason, hold_ms=hold_ms)
        self.lost, self._process = None, os.getpid()
        session.holds.append(self)

    def _covers(self, tag: str) -> bool:
        segment, device, *_ = (*tag.split("/"), "")
        return self.scope in (f"segment/{segment}", f"device/{device}") or device in self._devices

    def _renew(self) -> Plan[None]:
        session = self._session
        try:
            answer = yield from session.ask("ControlService/RenewControl", scope=self.scope, actor=session.actor, client=session.client)
            self.asked_by = next((held.asked.actor for held in answer.held if held.scope == self.scope), "")
        except Rejected as error:
            if error.code != _NOT_HELD:
                raise
            lost = ControlLost(error.message, error.code, "Leave the block, look at what was changed meanwhile, and take control again.")
            with suppress(LabError):
                losses = (yield from session.ask("ControlService/ListControl")).lost
                lost.by = next((loss.by for loss in losses if (loss.scope, loss.client) == (self.scope, session.client)), "")
            self.lost = lost

    def _keep(self) -> Plan[None]:
        """A renewal that nobody waits for: if it fails, the next write finds out why."""
        with suppress(LabError):
            yield from self._renew()

    def _give(self) -> Plan[None]:
        """Never raises, which would hide the block's own error: control that is not given back runs out."""
        session = self._session
        session.holds.remove(self)
        if self._process != os.getpid() or any(outer.scope == self.scope for outer in session.holds):
            return
        with suppress(LabError):
            # The same person may have taken it in another program, and would lose it there.
            yield from self._renew()
            if self.lost is None:
                yield from session.deed("ControlService/GiveControl", scope=self.scope)


def scope_of(text: str) -> str:
    """A scope as the node writes it."""
    kind, _, name = text.partition("/")
    if not kind or not name or "/" in name:
        raise ValueError(f"{text!r} is no scope: write 'SEGMENT/DEVICE', 'device/NAME', 'segment/NAME' or 'group/NAME'")
    return text if kind in ("device", "segment", "group") else f"device/{name}"


def confirm(session: Session, tag: str) -> Plan[None]:
    """Raises if control of a tag was held and is lost. The site is asked: after a break nobody has it, and the write itself would pass."""
    for hold in [hold for hold in session.holds if hold._covers(tag)]:
        if hold.lost is None:
            yield from hold._renew()
        if hold.lost is not None:
            raise copy(hold.lost)  # Each write puts its own command into it.


def holders(session: Session) -> Plan[list[Holder]]:
    """Who has control of what."""
    answer = yield from session.look("ControlService/ListControl")
    return [Holder(held.scope, held.holder, held.reason, from_ms(held.since_unix_ms), held.asked.actor) for held in answer.held]


def ask_for_control(session: Session, scope: str, *, reason: str = "") -> Plan[None]:
    """Tells whoever has control that it is wanted; after a time of grace it may be taken."""
    yield from session.deed("ControlService/AskForControl", scope=scope_of(scope), reason=reason)

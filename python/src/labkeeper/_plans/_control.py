"""Plans that acquire, renew and release control locks, and check them before a write. `_core`
explains plans.
"""

from __future__ import annotations

import os
from contextlib import suppress
from copy import copy

from .._formats._time import Duration, from_ms, seconds
from .._rpc._core import Plan
from .._rpc._session import Session
from ..errors import ControlLost, LabError, Rejected
from ..types import Holder

# The lock survives two lost renewals, with a failover between them.
RENEWALS_PER_HOLD = 3
_NOT_HELD = "LAB3042"


class ControlLock:
    """The control lock of one scope. `lost` is the error that the next write raises, and `asked_by`
    is the user who requested the lock.
    """

    def __init__(self, session: Session, scope: str, reason: str, hold: Duration) -> None:
        self.scope = scope_of(scope)
        self.lost: ControlLost | None = None
        self.asked_by = ""
        self._session = session
        self._reason = reason
        self._hold = seconds(hold)
        self._renew_every = self._hold / RENEWALS_PER_HOLD
        self._devices: list[str] = []
        self._process = 0

    def _acquire(self) -> Plan[None]:
        session = self._session
        kind, name = self.scope.split("/")
        if kind == "group":
            response = yield from session.call("SiteService/GetSite")
            self._devices = list(response.site.groups[name].devices)

        hold_ms = round(self._hold * 1e3)
        yield from session.mutate(
            "ControlService/TakeControl",
            scope=self.scope,
            client=session.client,
            reason=self._reason,
            hold_ms=hold_ms,
        )
        self.lost = None
        self._process = os.getpid()
        session.locks.append(self)

    def _covers(self, tag: str) -> bool:
        segment, device, *_ = (*tag.split("/"), "")
        return self.scope in (f"segment/{segment}", f"device/{device}") or device in self._devices

    def _renew(self) -> Plan[None]:
        session = self._session
        try:
            response = yield from session.call(
                "ControlService/RenewControl",
                scope=self.scope,
                actor=session.actor,
                client=session.client,
            )
            self.asked_by = next(
                (held.asked.actor for held in response.held if held.scope == self.scope), ""
            )
        except Rejected as error:
            if error.code != _NOT_HELD:
                raise

            lost = ControlLost(
                error.message,
                error.code,
                "Leave the `with` block, check what has changed, and take control again.",
            )
            with suppress(LabError):
                listed = yield from session.call("ControlService/ListControl")
                lost.by = next(
                    (
                        loss.by
                        for loss in listed.lost
                        if (loss.scope, loss.client) == (self.scope, session.client)
                    ),
                    "",
                )
            self.lost = lost

    def _try_renew(self) -> Plan[None]:
        """Renews the lock in the background. Errors are ignored, because the next write checks the
        lock again.
        """
        with suppress(LabError):
            yield from self._renew()

    def _release(self) -> Plan[None]:
        """Releases the lock. Never raises, because that would hide the block's own error. A lock
        that is not released expires.
        """
        session = self._session
        session.locks.remove(self)
        if self._process != os.getpid() or any(
            outer.scope == self.scope for outer in session.locks
        ):
            return

        with suppress(LabError):
            # The same user may have acquired the lock in another program since. Releasing it here
            # would take it from that program.
            yield from self._renew()
            if self.lost is None:
                yield from session.mutate("ControlService/GiveControl", scope=self.scope)


def scope_of(text: str) -> str:
    """Normalizes a scope to the form that the node uses."""
    kind, _, name = text.partition("/")
    if not kind or not name or "/" in name:
        raise ValueError(
            f"{text!r} is not a scope: use 'SEGMENT/DEVICE', 'device/NAME', 'segment/NAME' or "
            "'group/NAME'"
        )
    return text if kind in ("device", "segment", "group") else f"device/{name}"


def check_lock(session: Session, tag: str) -> Plan[None]:
    """Raises if this session has lost a control lock that covers the tag.

    It queries the site, because a lock that another user has broken has no holder, so the write
    itself would be accepted.
    """
    for lock in [lock for lock in session.locks if lock._covers(tag)]:
        if lock.lost is None:
            yield from lock._renew()
        if lock.lost is not None:
            # A copy, because each write attaches its own command to the error.
            raise copy(lock.lost)


def holders(session: Session) -> Plan[list[Holder]]:
    """Returns the current holders of control locks.

    Examples:
        >>> with lab.control("furnace/psu-1", reason="IV curve"):
        ...     [(holder.scope, holder.reason) for holder in lab.holders()]
        [('device/psu-1', 'IV curve')]
    """
    response = yield from session.read_local("ControlService/ListControl")
    return [
        Holder(held.scope, held.holder, held.reason, from_ms(held.since_unix_ms), held.asked.actor)
        for held in response.held
    ]


def ask_for_control(session: Session, scope: str, *, reason: str = "") -> Plan[None]:
    """Asks the holder of a control lock to release it. After a grace period, the lock may be taken.

    Args:
        scope: "SEGMENT/DEVICE", "segment/NAME" or "group/NAME".
        reason: The reason for the request.

    Examples:
        >>> with labkeeper.connect(actor="bob") as bob, bob.control("vacuum/gas-1"):
        ...     lab.ask_for_control("vacuum/gas-1", reason="my shift begins")
    """
    yield from session.mutate("ControlService/AskForControl", scope=scope_of(scope), reason=reason)

"""The setpoints of one client whose final state its caller has not seen. Does no I/O.

begin ──► unconfirmed ── the site has it ──► latest of its tag ── its end is seen ──► dropped

Threads share this state without a lock, because a fork could leave a lock held.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

# Only a lost response leaves a setpoint unconfirmed. This covers one `set_and_measure` in each of
# ten threads, and bounds a client that keeps trying through a long outage.
_UNCONFIRMED_MAX = 1_000


@dataclass(eq=False)
class OpenSetpoint:
    id: str
    tag: str
    sending_until: float = -math.inf
    """Until this monotonic time, a call may still be sending it."""
    predecessor: str = ""
    """The id of the tag's latest setpoint when the call began."""
    revision: int = 0
    is_withdrawn: bool = False
    """Whether the client itself may have stopped or replaced it, which is not a failure."""
    is_moving: bool = False
    """Whether its ramp or move has begun, so that a measurement does not wait for it again."""


class OpenSetpoints:
    def __init__(self) -> None:
        self._unconfirmed: dict[str, OpenSetpoint] = {}
        """By id."""
        self._latest: dict[str, OpenSetpoint] = {}
        """By tag."""
        self.own_device = ""
        """The program or actor that this client belongs to. It cannot wait for its own tags."""
        self.last_unsettled: tuple[str, ...] = ()
        """The unsettled tags of the latest measurement, until a row takes them."""
        self.changed: tuple[str, ...] = ()
        """For a program: the outputs of its run to which another client has given another value."""
        self._failed: set[str] = set()
        """The tags whose failure a measurement has found. They mark rows until they are set."""

    def all(self) -> list[OpenSetpoint]:
        # The order matters: another thread may move a setpoint from the first to the second.
        found = [*self._unconfirmed.copy().values(), *self._latest.copy().values()]
        return list(dict.fromkeys(found))

    def begin(self, id: str, tag: str, sending_until: float) -> OpenSetpoint:
        """Notes a setpoint before it is sent. `confirm` or `abandon` must follow."""
        latest = self._latest.get(tag)
        setpoint = OpenSetpoint(id, tag, sending_until, latest.id if latest else "")
        if self._is_own(tag):
            return setpoint

        self._unconfirmed[id] = setpoint
        if len(self._unconfirmed) > _UNCONFIRMED_MAX:
            self._unconfirmed.pop(next(iter(self._unconfirmed.copy())), None)
        return setpoint

    def confirm(self, setpoint: OpenSetpoint, id: str, revision: int, *, has_ended: bool) -> None:
        """Handles the site's first response. A program's run may have sent another `id`."""
        sent_id = setpoint.id
        setpoint.id = id
        setpoint.revision = revision

        # A rejected command has no revision, and replaces nothing.
        is_rejected = has_ended and not revision
        if not is_rejected and not self._is_own(setpoint.tag):
            self._replace_latest(setpoint, has_ended=has_ended)
            self._failed.discard(setpoint.tag)

        self._unconfirmed.pop(sent_id, None)
        setpoint.sending_until = -math.inf

    def abandon(self, setpoint: OpenSetpoint) -> None:
        """Notes that no call is sending it any more. Without a response, the site may have it."""
        setpoint.sending_until = -math.inf

    def adopt(self, id: str, tag: str) -> None:
        """Notes a command that an earlier process of the same run has left open. That process
        may also have stopped it.
        """
        if not self._is_own(tag):
            self._unconfirmed[id] = OpenSetpoint(id, tag, is_withdrawn=True)

    def discard(self, id: str, tag: str) -> None:
        self._unconfirmed.pop(id, None)
        latest = self._latest.get(tag)
        if latest and latest.id == id:
            self._latest.pop(tag, None)

    def expect_stop(self, device: str) -> None:
        """Notes a stop or an action, either of which may cancel the setpoints of its device."""
        for setpoint in self.all():
            if setpoint.tag.startswith(f"{device}/"):
                setpoint.is_withdrawn = True

    def take_unsettled(self) -> tuple[str, ...]:
        """Returns the marks for a row, whose plain numbers lack them."""
        tags = self.last_unsettled
        self.last_unsettled = ()
        return tuple(sorted(self._failed.copy().union(tags)))

    def note_failure(self, tag: str) -> None:
        """Notes that the tag lacks the client's value, unless a newer setpoint is on its way."""
        if tag not in self._latest:
            self._failed.add(tag)

    def clear_marks(self) -> None:
        """Keeps the measurements from before a run from marking its rows."""
        self.last_unsettled = self.changed = ()
        self._failed.clear()

    def _is_own(self, tag: str) -> bool:
        return tag.startswith(f"{self.own_device}/")

    def _replace_latest(self, setpoint: OpenSetpoint, *, has_ended: bool) -> None:
        # The revisions of a tag start again if it is removed and added. A lower one therefore means
        # an older command only after a repeated key, or if two calls have overlapped.
        latest = self._latest.get(setpoint.tag)
        if latest and latest.revision > setpoint.revision:
            has_overlapped = latest.id != setpoint.predecessor
            if has_ended or has_overlapped:
                setpoint.is_withdrawn = True
                return

        for earlier in (latest, *self._unconfirmed.copy().values()):
            if earlier and earlier is not setpoint and earlier.tag == setpoint.tag:
                earlier.is_withdrawn = True

        if has_ended:
            self._latest.pop(setpoint.tag, None)
        else:
            self._latest[setpoint.tag] = setpoint

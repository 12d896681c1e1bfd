"""The state that all plans of one client share. A plan is a generator that yields I/O steps (see
`_core`).
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from .._formats._time import Duration, seconds
from ..types import Via
from ._core import Nodes, Plan
from ._open_setpoints import OpenSetpoints
from ._wire import Message

if TYPE_CHECKING:
    from .._plans._control import ControlLock
    from .._plans._wait_limit import WriteTimes

# The UUIDv5 namespace of idempotency keys. It must never change, because all versions of the
# package must derive the same id from a key.
_KEY_NAMESPACE = "7c0c7a1e-5b0e-4d53-9a55-6c61626b6565"


class Sender(NamedTuple):
    """The actor that sends a command."""

    device: str
    """Its segment and its name, with a slash between them."""
    is_blocked: bool
    """Whether the calling thread is the one that runs its methods."""
    time_left: float | None
    """How long the calling action may still wait, in seconds. None outside an action."""


class Session:
    def __init__(self, nodes: Nodes, actor: str, timeout: Duration, lab: Any = None) -> None:
        self.nodes = nodes
        self.actor = actor
        self.timeout = seconds(timeout)
        self.via = Via(lab)
        # Control locks and selections belong to one client program of a user.
        self.client = f"python {os.urandom(4).hex()}"
        self.sender: Callable[[], Sender | None] = lambda: None
        self.locks: list[ControlLock] = []
        self.setpoints = OpenSetpoints()
        self.open_runs = 0
        """The runs for which this client records rows. During one, an array comes with its axis."""
        self.write_times: dict[str, WriteTimes] = {}
        """By tag, for those whose commands were slow."""
        self._recent_deadlines: deque[tuple[str, int]] = deque(maxlen=64)

    def until(self, timeout: Duration | None = None) -> float:
        return self.nodes.clock.monotonic() + (
            self.timeout if timeout is None else seconds(timeout)
        )

    def unique_deadline_ms(self, id: str, deadline_ms: int) -> int:
        """Returns the deadline, or a slightly earlier one if a recent call used it with this id. It
        identifies the call in a response.
        """
        while (id, deadline_ms) in self._recent_deadlines:
            deadline_ms -= 1
        self._recent_deadlines.append((id, deadline_ms))
        return deadline_ms

    def call(self, method: str, **fields: Any) -> Plan[Message]:
        """Makes a read-only or idempotent call."""
        return self.nodes.call(method, fields, self.until())

    def read_local(self, method: str, **fields: Any) -> Plan[Message]:
        """Reads from a node's local replica. Prefers a node that has a quorum."""
        yield from self.nodes.switch_if_partitioned(self.nodes.order[0])
        return (yield from self.call(method, **fields))

    def mutate(self, method: str, *, waits: float = 0.0, **fields: Any) -> Plan[Message]:
        """Makes a call that changes state. Its request id makes retries at any node idempotent."""
        return self.nodes.call(
            method,
            {"id": make_id(None), "actor": self.actor, **fields},
            self.until(),
            waits=waits,
            is_write=True,
        )


def make_id(key: str | None) -> str:
    """Returns the request id for an idempotency key, or a random id without a key."""
    import uuid  # It is slow to import, and a client that only reads does not need it.

    if key is None:
        return str(uuid.uuid4())
    if not isinstance(key, str) or not key:
        raise ValueError(
            f"key={key!r}: a key must be a string that identifies one operation, such as "
            "'scan-7/point-12'"
        )
    return str(uuid.uuid5(uuid.UUID(_KEY_NAMESPACE), key))

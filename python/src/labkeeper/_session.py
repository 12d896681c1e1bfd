"""What the plans of one connection to a site share."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any

from ._core import Nodes, Plan
from ._time import Duration, seconds
from ._wire import Message
from .types import Via

if TYPE_CHECKING:
    from ._control import Hold

# Keys are names in this namespace. It never changes: two versions of the package must make the same id of a key.
_KEYS = "7c0c7a1e-5b0e-4d53-9a55-6c61626b6565"


class Session:
    def __init__(self, nodes: Nodes, actor: str, timeout: Duration, lab: Any = None) -> None:
        self.nodes, self.actor, self.timeout = nodes, actor, seconds(timeout)
        self.via = Via(lab)
        # Control and selections belong to one program of their person.
        self.client = f"python {os.urandom(4).hex()}"
        self.holds: list[Hold] = []

    def until(self, timeout: Duration | None = None) -> float:
        return self.nodes.clock.steady() + (self.timeout if timeout is None else seconds(timeout))

    def ask(self, method: str, **fields: Any) -> Plan[Message]:
        """A call that changes nothing, or is the same twice."""
        return self.nodes.call(method, fields, self.until())

    def look(self, method: str, **fields: Any) -> Plan[Message]:
        """Asks a node for its own copy of the state; one with a majority, if there is any."""
        yield from self.nodes.reconsider(self.nodes.order[0])
        return (yield from self.ask(method, **fields))

    def deed(self, method: str, **fields: Any) -> Plan[Message]:
        """A call that is done once under its id, wherever it is repeated."""
        return self.nodes.call(method, {"id": make_id(None), "actor": self.actor, **fields}, self.until(), is_deed=True)


def make_id(key: str | None) -> str:
    """The id that a key stands for; without a key a new one."""
    import uuid  # Slow to import, and who only reads needs none.

    if key is None:
        return str(uuid.uuid4())
    if not isinstance(key, str) or not key:
        raise ValueError(f"key={key!r}: a key is a text that names this one deed, such as 'scan-7/point-12'")
    return str(uuid.uuid5(uuid.UUID(_KEYS), key))

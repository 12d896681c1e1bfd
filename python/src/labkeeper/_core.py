"""Which node next, when again, and what its silence means. No sockets: a *plan* is a generator that yields steps, and a shell does them.

plan ── Ask, Open, More, Pause, Give ──► shell (blocking sockets, or asyncio)
     ◄── the result, or Broken or Refusal thrown in ──┘
"""

from __future__ import annotations

import math
import time
import warnings
from collections.abc import Callable, Generator, Iterable
from typing import Any, NamedTuple, TypeVar

from . import _wire
from ._web import Broken, Refusal
from ._wire import Message
from .errors import ClockWarning, InDoubt, Rejected, Unreachable

# Silence after which the next node is asked: an election takes 0.4 s, and a commit milliseconds. It doubles with every round in which
# nobody answers, up to 8 times, so that a slow line or a busy site is served all the same.
PATIENCE_S = 1.0
# Between two rounds, growing likewise: a tenth of an election.
PAUSE_S = 0.05
GROWTH_MAX = 8
# How long a node's word about its site is good: nodes come and go in minutes.
GREETING_LASTS_S = 60.0
# How often a node that is read from is asked whether it has a majority: twice within a takeover.
RECONSIDER_EVERY_S = 1.0
# A search in vain is followed by so many times its length without one: a site without a majority is read nine tenths of the time.
RECONSIDER_REST = 9
# HTTP's date is in whole seconds, so less than this says nothing.
SKEW_MIN_S = 2.0

# gRPC's statuses that are about a node and not about the request: cancelled, unknown, deadline, exhausted, aborted, internal, unavailable.
_PASSING = {1, 2, 4, 8, 10, 13, 14}
_NOT_INITIALISED, _TOO_LARGE, _PROOF_NEEDED = "LAB4002", "LAB5005", "LAB8001"
# Permission denied, and unauthenticated: said before anybody looks whether the deed was done.
_AT_THE_DOOR = {7, 16}
_STATUS = "ClusterService/GetClusterStatus"


class Ask(NamedTuple):
    """Make a call, and bring its messages and the answer's date."""

    endpoint: str
    method: str
    request: bytes
    patience: float


class Open(Ask):
    """Begin a stream, in place of the plan's former one."""


class More(NamedTuple):
    """Bring all messages of the stream that have arrived, one at least; none at its end."""

    patience: float


class Pause(NamedTuple):
    seconds: float


class Give(NamedTuple):
    """Hand this to whoever iterates."""

    item: Any


T = TypeVar("T")
Step = Ask | More | Pause | Give
Plan = Generator[Step, Any, T]


class Clock:
    """The site's time. Deadlines are absolute, so on a computer that is five minutes slow every command would have expired."""

    def __init__(self, wall: Callable[[], float] = time.time, steady: Callable[[], float] = time.monotonic) -> None:
        self.wall, self.steady = wall, steady
        self._behind = 0.0
        self._origin = math.inf
        self._has_warned = False

    def now(self) -> float:
        return self.wall() + self._behind

    @property
    def is_known(self) -> bool:
        """Whether a node has told its time since this computer's clock was last set, or the computer slept."""
        return abs(self.wall() - self.steady() - self._origin) < SKEW_MIN_S / 2

    def learn(self, date: float, took: float) -> None:
        """From an answer's date, which was stamped at some time within the last `took` seconds, and cut to a whole one."""
        if took > SKEW_MIN_S and self.is_known:
            return
        wall = self.wall()
        behind = date + 0.5 - (wall - took / 2)
        self._behind = behind if abs(behind) >= SKEW_MIN_S + took / 2 else 0.0
        self._origin = wall - self.steady()

    def warn_once(self) -> None:
        if self._behind and not self._has_warned:
            self._has_warned = True
            how = f"{abs(self._behind):.0f} s {'behind' if self._behind > 0 else 'ahead of'}"
            warnings.warn(f"this computer's clock is {how} the site's; deadlines are counted by the site's", ClockWarning, stacklevel=1)


class Nodes:
    """The nodes of one site, the most promising first.

    Threads share it without a lock, which a fork could leave taken: each change is one assignment, and a lost one costs an attempt.
    """

    def __init__(self, endpoints: Iterable[str], clock: Clock, find_token: Callable[[], bool] = lambda: False) -> None:
        self.order = self._given = tuple(dict.fromkeys(endpoints))
        self.clock, self._find_token = clock, find_token
        self._site = ""
        self._greeted: dict[str, float] = {}
        self._reconsider_at: dict[str, float] = {}

    def meet(self, until: float) -> Plan[float]:
        """The site's time, for which a node is asked if need be."""
        if not self.clock.is_known:
            self._greeted = {}
            yield from self.at_any(lambda *_: _nothing(), until)
        self.clock.warn_once()
        return self.clock.now()

    def call(self, method: str, fields: dict[str, Any], until: float, *, waits: float = 0.0, is_deed: bool = False) -> Plan[Message]:
        """Sends the same bytes to node after node until one answers. `waits`: how long the request lets a node take."""
        request = _wire.encode(method, fields)
        return self.at_any(lambda endpoint, patience: self._ask(endpoint, method, request, patience + waits), until, is_deed=is_deed)

    def at_any(self, attempt: Callable[[str, float], Plan[T]], until: float, *, is_deed: bool = False) -> Plan[T]:
        """Makes an attempt, which must be harmless twice, at node after node. None but the first is begun after `until`."""
        failures: dict[str, str] = {}
        in_doubt, growth = False, 1
        tried: set[str] = set()
        while not failures or self.clock.steady() < until:
            endpoint = next((endpoint for endpoint in self.order if endpoint not in tried), None)
            if endpoint is None:
                yield Pause(PAUSE_S * growth)
                tried, growth = set(), min(2 * growth, GROWTH_MAX)
                continue
            tried.add(endpoint)
            patience = max(PATIENCE_S, min(PATIENCE_S * growth, until - self.clock.steady()))
            is_at_stake = False
            try:
                if self.clock.steady() - self._greeted.get(endpoint, -math.inf) > GREETING_LASTS_S:
                    yield from self._greet(endpoint, patience)
                is_at_stake = is_deed
                return (yield from attempt(endpoint, patience))
            except Broken as broken:
                failures[endpoint] = str(broken)
                in_doubt |= is_at_stake and broken.sent
            except Refusal as refusal:
                failures[endpoint] = refusal.message
                if refusal.code == _PROOF_NEEDED and self._find_token():
                    continue
                if in_doubt and refusal.status in _AT_THE_DOOR:
                    break
                if not _is_passing(refusal):
                    raise Rejected(refusal.message, refusal.code or "LAB5001", refusal.remedy) from None
                # Even "no leader" may be the last of several attempts that the node has made itself.
                in_doubt |= is_at_stake
            self.failed(endpoint)
        told = "; ".join(f"{endpoint}: {why}" for endpoint, why in failures.items())
        if in_doubt:
            raise InDoubt(f"it was sent, and no node confirmed it ({told})", "LAB4008", "Look whether it was done before you repeat it.")
        raise Unreachable(f"no node answers ({told})", "LAB4009", "Check the addresses, the network, and `labkeeper cluster status`.")

    def failed(self, endpoint: str) -> None:
        self._greeted.pop(endpoint, None)
        self.order = tuple(sorted(self.order, key=lambda other: other == endpoint))

    def reconsider(self, endpoint: str) -> Plan[bool]:
        """A node that is cut off answers on, with what it knew last. Whether this one is, and another with a majority goes first now."""
        began = self.clock.steady()
        if began < self._reconsider_at.get(endpoint, -math.inf) or not self._site:
            return False
        self._reconsider_at[endpoint] = began + RECONSIDER_EVERY_S
        for other in sorted(self.order, key=lambda other: other != endpoint):
            try:
                has_leader = yield from self._greet(other, PATIENCE_S / 2)
            except (Broken, Refusal):
                continue
            if has_leader:
                if other != endpoint:
                    # Whoever else still reads from it finds out at once.
                    self._reconsider_at[endpoint] = began
                    self.failed(endpoint)
                    self.order = tuple(dict.fromkeys((other, *self.order)))
                return other != endpoint
        self._reconsider_at[endpoint] += RECONSIDER_REST * (self.clock.steady() - began)
        return False

    def _greet(self, endpoint: str, patience: float) -> Plan[bool]:
        """Learns the time and the other nodes; whether there is a leader. Behind a tunnel, their addresses may be another site's."""
        began = self.clock.steady()
        messages, date = yield Ask(endpoint, _STATUS, b"", patience)
        status = _only(_STATUS, messages)
        if not status.initialised or status.removed:
            raise Broken("it belongs to no site")
        self._site = self._site or status.site_id
        if status.site_id != self._site:
            raise Broken(f"it belongs to another site, {status.site_name!r}")
        if date is not None:
            self.clock.learn(date, self.clock.steady() - began)
        members = [node.grpc for node in status.nodes if node.grpc]
        kept = [known for known in self.order if known in members or known in self._given or not status.leader]
        self.order = tuple(dict.fromkeys((*kept, *members)))
        self._greeted[endpoint] = self.clock.steady()
        return bool(status.leader)

    def _ask(self, endpoint: str, method: str, request: bytes, patience: float) -> Plan[Message]:
        messages, _ = yield Ask(endpoint, method, request, patience)
        return _only(method, messages)


def _is_passing(refusal: Refusal) -> bool:
    """Whether another node, or the same one later, may answer otherwise."""
    return refusal.code == _NOT_INITIALISED or (refusal.status in _PASSING and refusal.code != _TOO_LARGE)


def more(method: str, patience: float) -> Plan[list[Message]]:
    """The next messages of the plan's stream; none at its end."""
    return _decoded(method, (yield More(patience)))


def _decoded(method: str, messages: list[bytes]) -> list[Message]:
    try:
        return [_wire.decode(method, message) for message in messages]
    except _wire.DecodeError as error:
        raise Broken(error) from None


def _only(method: str, messages: list[bytes]) -> Message:
    if len(messages) != 1:
        raise Broken(f"it answers with {len(messages)} messages instead of one")
    return _decoded(method, messages)[0]


def _nothing() -> Plan[None]:
    yield from ()

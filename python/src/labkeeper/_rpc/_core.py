"""Node selection, retries and failover, without I/O. A *plan* is a generator that yields I/O steps,
and a *shell* executes them.

plan ── Call, OpenStream, ReadStream, Sleep, Emit ──► shell (blocking sockets, or asyncio)
     ◄── the result, or a thrown TransportError or Refusal ──┘
"""

from __future__ import annotations

import math
import time
import warnings
from collections.abc import Callable, Generator, Iterable
from typing import Any, NamedTuple, Protocol, TypeVar

from ..errors import ClockWarning, InDoubt, Rejected, Unreachable
from . import _legacy_text, _wire
from ._web import Refusal, TransportError
from ._wire import Message

# The time without a response after which the next node is tried. An election takes 0.4 s, and a
# commit takes milliseconds. The timeout doubles after every round in which no node responds, up to
# a factor of 8, so that slow links and busy sites still work.
ATTEMPT_TIMEOUT_S = 1.0
# The pause between two rounds, which is a tenth of the duration of an election. It grows by the
# same factor as the attempt timeout.
BACKOFF_S = 0.05
BACKOFF_FACTOR_MAX = 8
# How long a node's cluster status is cached. Membership changes take minutes.
STATUS_TTL_S = 60.0
# How often the client checks that the node it reads from has a quorum. Two checks fit into the
# duration of a takeover.
QUORUM_CHECK_EVERY_S = 1.0
# After a failed search for a node with a quorum, the client skips the check for this multiple of
# the search's duration. A site without a quorum is therefore readable nine tenths of the time.
QUORUM_CHECK_BACKOFF = 9
# The HTTP date has a resolution of one second, so a smaller skew cannot be measured.
SKEW_MIN_S = 2.0

# The gRPC statuses that concern the node rather than the request: cancelled, unknown, deadline
# exceeded, resource exhausted, aborted, internal and unavailable.
_TRANSIENT = {1, 2, 4, 8, 10, 13, 14}
_NOT_INITIALISED = "LAB4002"
_TOO_LARGE = "LAB5005"
_CREDENTIAL_NEEDED = "LAB8001"
UNKNOWN_TAG = "LAB3001"
# Permission denied, and unauthenticated. A node returns these before it checks whether an earlier
# attempt took effect.
_AUTH_FAILURES = {7, 16}
_STATUS = "ClusterService/GetClusterStatus"
# A node's limit for a request, except in the services that carry files and rows. It closes the
# connection while a larger one is still being sent, which looks like an unknown outcome.
_REQUEST_BYTES_MAX = 4 << 20
_LARGE_SERVICES = ("Document", "DriverHost", "History", "RunData", "Screen", "Site")
# The name of the only node of `labkeeper dev`.
DEV_NODE = "dev"


class Call(NamedTuple):
    """Makes a call. The result is the response's messages and its date."""

    endpoint: str
    method: str
    request: bytes
    timeout: float


class OpenStream(Call):
    """Opens a stream, which replaces the plan's previous stream."""


class ReadStream(NamedTuple):
    """Reads all messages that have arrived on the stream. The result has at least one message, or
    none at the end of the stream.
    """

    timeout: float


class Sleep(NamedTuple):
    seconds: float


class Emit(NamedTuple):
    """Yields an item to the caller that iterates over the plan."""

    item: Any


T = TypeVar("T")
Step = Call | ReadStream | Sleep | Emit
Plan = Generator[Step, Any, T]


class Clock:
    """The site time. Deadlines are absolute, so with a local clock that is five minutes slow, every
    command would already have expired.
    """

    def __init__(
        self, wall: Callable[[], float] = time.time, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self.wall = wall
        self.monotonic = monotonic
        self._offset_s = 0.0
        self._origin = math.inf
        self._has_warned = False

    def now(self) -> float:
        return self.wall() + self._offset_s

    @property
    def is_known(self) -> bool:
        """Whether a node has reported its time since the local clock was last set or the computer
        was suspended.
        """
        return abs(self.wall() - self.monotonic() - self._origin) < SKEW_MIN_S / 2

    def update(self, date: float, took: float) -> None:
        """Updates the offset from a response's date, which was taken within the last `took` seconds
        and truncated to a whole second.
        """
        if took > SKEW_MIN_S and self.is_known:
            return
        wall = self.wall()
        skew_s = date + 0.5 - (wall - took / 2)
        self._offset_s = skew_s if abs(skew_s) >= SKEW_MIN_S + took / 2 else 0.0
        self._origin = wall - self.monotonic()

    def check(self, date: float, took: float) -> None:
        """Marks the site time as unknown if a response's date contradicts it. Older nodes use their
        own clock for most responses.
        """
        if abs(date + 0.5 - self.now()) >= SKEW_MIN_S + 1 + took:
            self._origin = math.inf

    def warn_once(self) -> None:
        if self._offset_s and not self._has_warned:
            self._has_warned = True
            skew_text = (
                f"{abs(self._offset_s):.0f} s {'behind' if self._offset_s > 0 else 'ahead of'}"
            )
            warnings.warn(
                f"this computer's clock is {skew_text} the site time; deadlines use the site time",
                ClockWarning,
                stacklevel=1,
            )


class DevSite(Protocol):
    """The `labkeeper dev` of a client's directory."""

    def endpoint(self) -> str | None: ...
    def site_id(self) -> str: ...


class Nodes:
    """The nodes of one site, in order of preference.

    Threads share this object without a lock, because a fork could leave a lock held. Each change is
    a single assignment, and a lost update only costs one attempt.
    """

    def __init__(
        self,
        endpoints: Iterable[str],
        clock: Clock,
        find_token: Callable[[], bool] = lambda: False,
        dev: DevSite | None = None,
    ) -> None:
        self.order = self._configured = tuple(dict.fromkeys(endpoints))
        self.clock = clock
        self._find_token = find_token
        self._dev = dev
        self._site = dev.site_id() if dev and dev.endpoint() else ""
        self.status: Message = None
        """The latest cluster status. A watch renews it about once a second."""
        self._status_times: dict[str, float] = {}
        self._next_quorum_check: dict[str, float] = {}

    @property
    def site_id(self) -> str:
        """The id of the site. It is known once `site_time` has returned."""
        return self._site

    def site_time(self, until: float) -> Plan[float]:
        """Returns the site time, and queries a node first if it is not known."""
        if not self.clock.is_known:
            self._status_times = {}
            yield from self.with_failover(lambda *_: _empty_plan(), until)
        self.clock.warn_once()
        return self.clock.now()

    def call(
        self,
        method: str,
        fields: dict[str, Any],
        until: float,
        *,
        waits: float = 0.0,
        is_write: bool = False,
    ) -> Plan[Message]:
        """Sends the same bytes to one node after another until one responds. `waits` is how long
        the request lets a node wait.
        """
        request = _wire.encode(method, fields)
        if len(request) > _REQUEST_BYTES_MAX and not method.startswith(_LARGE_SERVICES):
            raise Rejected(
                f"the request has {len(request):,} bytes, and the limit is {_REQUEST_BYTES_MAX:,}",
                _TOO_LARGE,
                "Shorten its texts and values.",
            )

        return self.with_failover(
            lambda endpoint, timeout: self._request(endpoint, method, request, timeout + waits),
            until,
            is_write=is_write,
        )

    def with_failover(
        self, attempt: Callable[[str, float], Plan[T]], until: float, *, is_write: bool = False
    ) -> Plan[T]:
        """Runs an idempotent attempt at one node after another. Only the first attempt may start
        after `until`.
        """
        failures: dict[str, str] = {}
        in_doubt = False
        factor = 1
        tried: set[str] = set()
        untrusted: set[str] = set()
        while not failures or self.clock.monotonic() < until:
            endpoint = next((endpoint for endpoint in self.order if endpoint not in tried), None)
            if endpoint is None:
                yield Sleep(BACKOFF_S * factor)
                tried = set()
                factor = min(2 * factor, BACKOFF_FACTOR_MAX)
                continue

            tried.add(endpoint)
            timeout = max(
                ATTEMPT_TIMEOUT_S, min(ATTEMPT_TIMEOUT_S * factor, until - self.clock.monotonic())
            )
            may_take_effect = False

            try:
                if (
                    self.clock.monotonic() - self._status_times.get(endpoint, -math.inf)
                    > STATUS_TTL_S
                ):
                    yield from self._fetch_status(endpoint, timeout)
                may_take_effect = is_write
                return (yield from attempt(endpoint, timeout))
            except TransportError as error:
                failures[endpoint] = str(error)
                in_doubt |= may_take_effect and error.sent
                if error.is_untrusted:
                    untrusted.add(endpoint)
            except Refusal as refusal:
                failures[endpoint] = refusal.message
                if refusal.code == _CREDENTIAL_NEEDED and self._find_token():
                    continue
                if in_doubt and refusal.status in _AUTH_FAILURES:
                    break
                if not _is_transient(refusal):
                    raise _rejection(refusal) from None

                # Even after "no leader" the write is in doubt, because the node may have made
                # earlier attempts of its own.
                in_doubt |= may_take_effect
            self.failed(endpoint)

        details = "; ".join(f"{endpoint}: {why}" for endpoint, why in failures.items())
        if in_doubt:
            raise InDoubt(
                f"the request was sent, but not confirmed ({details})",
                "LAB4008",
                "Check its outcome before you retry.",
            )

        if untrusted:
            raise Unreachable(
                f"the certificate of {', '.join(sorted(untrusted))} is not trusted ({details})",
                "LAB4009",
                "After `cluster rekey` or a restore, get the site's new ca.crt, or run "
                "`labkeeper login --fingerprint` with the new fingerprint from its administrator. "
                "Otherwise check the addresses and this computer's clock.",
            )
        raise Unreachable(
            f"no node responds ({details})",
            "LAB4009",
            "Check the addresses, the network, and `labkeeper cluster status`.",
        )

    def failed(self, endpoint: str) -> None:
        self._status_times.pop(endpoint, None)
        self.order = tuple(sorted(self.order, key=lambda other: other == endpoint))

        # `labkeeper dev` may have been started again, on another port.
        moved_to = self._dev and self._dev.endpoint()
        if self._dev and moved_to and self._site in ("", self._dev.site_id()):
            self.order = tuple(dict.fromkeys((moved_to, *self.order)))

    def site_query(self, call: Call) -> Call | None:
        """Returns the call that must come first on a new connection, because another site may have
        taken over the address. `check_site` takes its response.
        """
        return Call(call.endpoint, _STATUS, b"", call.timeout) if self._site else None

    def check_site(self, messages: list[bytes]) -> None:
        self._check_is_own_site(_decode_one(_STATUS, messages))

    def _check_is_own_site(self, status: Message) -> None:
        if not status.site_id:
            return
        if self._site and status.site_id != self._site:
            raise TransportError(f"it belongs to another site, {status.site_name!r}", sent=False)

        # While its own node is stopped, a client tries the default port. A real site may be there.
        own_id = self._dev.site_id() if self._dev and not self._site else ""
        if own_id and status.site_id != own_id and is_dev(status):
            raise TransportError(
                "it is the `labkeeper dev` of another directory; start the one of this directory",
                sent=False,
            )

    def switch_if_partitioned(self, endpoint: str) -> Plan[bool]:
        """Checks that the node has a leader, because a partitioned node keeps serving stale data.

        Returns true if it has none and another node does. That node is then preferred.
        """
        began = self.clock.monotonic()
        if began < self._next_quorum_check.get(endpoint, -math.inf) or not self._site:
            return False

        self._next_quorum_check[endpoint] = began + QUORUM_CHECK_EVERY_S
        for other in sorted(self.order, key=lambda other: other != endpoint):
            try:
                has_leader = yield from self._fetch_status(other, ATTEMPT_TIMEOUT_S / 2)
            except (TransportError, Refusal):
                continue
            if has_leader:
                if other != endpoint:
                    # Other readers of this node then repeat the check immediately.
                    self._next_quorum_check[endpoint] = began
                    self.failed(endpoint)
                    self.order = tuple(dict.fromkeys((other, *self.order)))
                return other != endpoint

        self._next_quorum_check[endpoint] += QUORUM_CHECK_BACKOFF * (self.clock.monotonic() - began)
        return False

    def check_node(self, endpoint: str, timeout: float) -> Plan[None]:
        """Raises `TransportError` if the node does not respond, or if it has no leader while
        another node has one.
        """
        has_leader = yield from self._fetch_status(endpoint, timeout)
        if has_leader:
            return

        has_switched = yield from self.switch_if_partitioned(endpoint)
        if has_switched:
            raise TransportError("it has no quorum")

    def _fetch_status(self, endpoint: str, timeout: float) -> Plan[bool]:
        """Updates the site time and the list of nodes, and returns whether there is a leader.

        It checks the site id, because behind a tunnel the advertised addresses may lead to another
        site.
        """
        began = self.clock.monotonic()
        messages, date = yield Call(endpoint, _STATUS, b"", timeout)
        status = _decode_one(_STATUS, messages)
        if status.removed:
            raise TransportError("it belongs to no site, because it was removed")
        if not status.initialised:
            raise TransportError("it belongs to no site")

        self._check_is_own_site(status)
        self._site = self._site or status.site_id
        if date is not None:
            self.clock.update(date, self.clock.monotonic() - began)
        members = [node.grpc for node in status.nodes if node.grpc]
        retained = [
            known
            for known in self.order
            if known in members or known in self._configured or not status.leader
        ]
        self.order = tuple(dict.fromkeys((*retained, *members)))

        now = self.clock.monotonic()
        self.status = status
        self._status_times[endpoint] = now
        return bool(status.leader)

    def _request(self, endpoint: str, method: str, request: bytes, timeout: float) -> Plan[Message]:
        began = self.clock.monotonic()
        messages, date = yield Call(endpoint, method, request, timeout)
        if date is not None:
            self.clock.check(date, self.clock.monotonic() - began)
        return _decode_one(method, messages)


def is_dev(status: Message) -> bool:
    """Returns whether a cluster status is that of `labkeeper dev`."""
    return [node.name for node in status.nodes] == [DEV_NODE]


def _rejection(refusal: Refusal) -> Rejected:
    error = Rejected(refusal.message, refusal.code or "LAB5001", refusal.remedy)
    if refusal.code == UNKNOWN_TAG:
        error._unknown_tag = refusal.tag or _legacy_text.unknown_tag(refusal.message)
    return error


def _is_transient(refusal: Refusal) -> bool:
    """Returns whether another node, or the same node later, may respond differently."""
    return refusal.code == _NOT_INITIALISED or (
        refusal.status in _TRANSIENT and refusal.code != _TOO_LARGE
    )


def read_stream(method: str, timeout: float) -> Plan[list[Message]]:
    """Reads the next messages of the plan's stream. Returns an empty list at the end of the
    stream.
    """
    return _decode(method, (yield ReadStream(timeout)))


def _decode(method: str, messages: list[bytes]) -> list[Message]:
    try:
        return [_wire.decode(method, message) for message in messages]
    except _wire.DecodeError as error:
        raise TransportError(error) from None


def _decode_one(method: str, messages: list[bytes]) -> Message:
    if len(messages) != 1:
        raise TransportError(f"expected one response message, got {len(messages)}")
    return _decode(method, messages)[0]


def _empty_plan() -> Plan[None]:
    yield from ()

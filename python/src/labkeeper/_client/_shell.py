"""The common base of the blocking and the asyncio shell: a session and a pool of idle
connections.
"""

from __future__ import annotations

import contextlib
import inspect
import os
import time
import weakref
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any, Generic, Protocol, Self, TypeVar

from .._access._settings import IDLE_CONNECTIONS_MAX, IDLE_MAX_S, Endpoints, File, Settings
from .._formats._time import Duration, from_ns
from .._released_names import without_older_names
from .._rpc._core import Call, Clock, Nodes
from .._rpc._session import Session
from .._rpc._web import GrpcWebCodec, TransportError
from ..types import Ramp
from ._subscription import SubscriptionState

# The default timeout is long enough for two elections and two takeovers.
TIMEOUT_DEFAULT_S = 10.0


class Connection(Protocol):
    endpoint: str
    codec: GrpcWebCodec

    def is_usable(self) -> bool: ...
    def close(self) -> None: ...


C = TypeVar("C", bound=Connection)
F = TypeVar("F", bound=Callable[..., Any])


class Shell(Generic[C]):
    def __init__(
        self,
        endpoints: Endpoints = None,
        *,
        actor: str | None = None,
        token: str | None = None,
        ca: File | None = None,
        timeout: Duration = TIMEOUT_DEFAULT_S,
    ) -> None:
        self._settings = Settings(endpoints, actor, token, ca)
        self._session = Session(
            Nodes(
                self._settings.endpoints,
                Clock(),
                self._settings.find_token,
                self._settings.dev_directory,
            ),
            self._settings.actor,
            timeout,
            self,
        )
        # The pool is keyed by process, so a forked child never uses its parent's connections. It
        # needs no lock, because `list.pop` and `list.append` are atomic.
        self._idle: dict[tuple[int, str], list[tuple[C, float]]] = {}
        # The active subscriptions. This reference also keeps their asyncio tasks from being
        # garbage-collected.
        self._subscriptions: set[SubscriptionState] = set()
        weakref.finalize(self, _close_all, self._idle)

    @classmethod
    def _with_session_of(cls, client: Shell[Any]) -> Self:
        """Returns a client that shares another's session, but has its own connections. The caller
        must close it.
        """
        new = cls.__new__(cls)
        new._settings = client._settings
        new._session = client._session
        new._idle = {}
        new._subscriptions = set()
        return new

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The known nodes, in the order in which they are tried."""
        return self._session.nodes.order

    def __dir__(self) -> list[str]:
        return without_older_names(super().__dir__(), "run", "cancel_restore")

    def now(self) -> datetime:
        """Returns the site time. It is accurate to two seconds, even if the local clock is wrong.

        Examples:
            >>> lab.now().tzname()
            'UTC'
        """
        return from_ns(round(self._session.nodes.clock.now() * 1e9))

    def ramp(self, tag: str) -> Ramp:
        """Returns an object that can pause, resume or stop a tag's ramp.

        Args:
            tag: The ramped setpoint.

        Examples:
            >>> ramp = lab.ramp("cryo/magnet-1/current_setpoint")
        """
        return Ramp(tag, self._session.via)

    def close(self) -> None:
        """Cancels the subscriptions of `on`, and closes the idle connections. A later call opens a
        new connection.

        Examples:
            >>> lab.close()
        """
        for subscription in self._subscriptions.copy():
            subscription.cancel()
        _close_all(self._idle)

    # A lab has items, but it is not a sequence.
    __iter__ = None

    def __repr__(self) -> str:
        return f"<Lab at {','.join(self.endpoints)}>"

    def __reduce__(self) -> tuple[Any, ...]:
        raise TypeError(
            "a Lab cannot be pickled, because that would copy its token: call labkeeper.connect() "
            "in the task"
        )

    def _borrow(self, endpoint: str) -> C | None:
        """Returns an idle connection, or `None` if the caller must open a new one."""
        idle = self._idle.get((os.getpid(), endpoint), [])
        while entry := _pop(idle):
            connection, since = entry
            if (
                time.monotonic() - since < IDLE_MAX_S
                and connection.codec.token == self._settings.token
                and connection.is_usable()
            ):
                return connection
            connection.close()

        if denial := self._settings.token_denial(endpoint):
            raise TransportError(denial, sent=False)
        return None

    def _site_query(self, step: Call) -> Call | None:
        """Returns the call that checks the site of a new connection. With TLS, the node's
        certificate has done that.
        """
        return None if self._settings.tls else self._session.nodes.site_query(step)

    @contextlib.contextmanager
    def _checking_site(self, connection: C) -> Iterator[None]:
        """Closes the connection after a failure. The caller's own request was not sent."""
        try:
            yield
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError):
                raise TransportError(error, sent=False) from None
            if isinstance(error, TransportError):
                error.sent = False
            raise

    def _release(self, connection: C | None) -> None:
        if connection is None:
            return
        idle = self._idle.setdefault((os.getpid(), connection.endpoint), [])
        if connection.codec.is_reusable and len(idle) < IDLE_CONNECTIONS_MAX:
            idle.append((connection, time.monotonic()))
        else:
            connection.close()


def session_of(client: Shell[Any]) -> Session:
    """Returns the session of a client, which is no part of the API."""
    return client._session


def with_signature_of(
    plan: Callable[..., Any], method: F, *, owner: str = "Lab", bound_parameters: int = 1
) -> F:
    """Gives a method the name, docstring and signature of its plan, for `help()` and completion.

    `self` replaces the first `bound_parameters` parameters of the plan.
    """
    method.__name__ = plan.__name__
    method.__qualname__ = f"{owner}.{plan.__name__}"
    method.__doc__ = plan.__doc__
    signature = inspect.signature(plan)
    parameters = list(signature.parameters.values())
    # The annotation is a string such as "Plan[Outcome]". A plan that emits items returns None,
    # which is not its method's result.
    result = str(signature.return_annotation).removeprefix("Plan[").removesuffix("]")
    method.__dict__["__signature__"] = inspect.Signature(
        [inspect.Parameter("self", parameters[0].kind), *parameters[bound_parameters:]],
        return_annotation=signature.empty if result == "None" else result,
    )
    return method


def _pop(idle: list[tuple[C, float]]) -> tuple[C, float] | None:
    try:
        return idle.pop()
    except IndexError:
        return None


def _close_all(all_idle: dict[tuple[int, str], list[tuple[C, float]]]) -> None:
    for (process, _), idle in list(all_idle.items()):
        while process == os.getpid() and (entry := _pop(idle)):
            entry[0].close()

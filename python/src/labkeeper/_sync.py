"""The shell that does plans on blocking sockets, in the caller's thread. There is no hidden loop, so notebooks, threads and forks work."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Generator
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, cast

from . import _alarms, _commands, _control, _history, _tags
from ._core import Ask, More, Open, Pause, Plan
from ._session import Session
from ._settings import BACKLOG_BYTES_MAX, NODE_NAME, Endpoints, File, Settings, address
from ._shell import TIMEOUT_DEFAULT_S, Shell, named_after
from ._time import Duration
from ._web import Broken, Conversation
from .tables import Update

P = ParamSpec("P")
T = TypeVar("T")

# Below the size from which the C library asks the kernel for each buffer.
_READ_BYTES = 64 << 10


class _Connection:
    def __init__(self, settings: Settings, endpoint: str, patience: float) -> None:
        self.endpoint, self.talk = endpoint, Conversation(endpoint, settings.token)
        self._nothing_there: type[OSError] = BlockingIOError
        try:
            self._socket = socket.create_connection(address(endpoint), patience)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if settings.tls:
                import ssl

                self._socket = settings.tls.wrap_socket(self._socket, server_hostname=NODE_NAME)
                self._nothing_there = ssl.SSLWantReadError
        except OSError as error:
            raise Broken(error, sent=False) from None

    def is_usable(self) -> bool:
        """A deed that is sent to a node that has gone would be in doubt for nothing."""
        try:
            return self._arrived() is None
        except OSError:
            return False

    def close(self) -> None:
        self._socket.close()

    def send(self, step: Ask) -> None:
        self._socket.settimeout(step.patience)
        self._socket.sendall(self.talk.request(step.method, step.request))

    def answer(self) -> tuple[list[bytes], float | None]:
        while not self.talk.is_over:
            self.talk.receive(self._socket.recv(_READ_BYTES))
        return self.talk.take(), self.talk.date

    def more(self, patience: float) -> list[bytes]:
        self._socket.settimeout(patience)
        while not (self.talk.messages or self.talk.is_over):
            self.talk.receive(self._socket.recv(_READ_BYTES))
        size = 0
        while size < BACKLOG_BYTES_MAX and not self.talk.is_over and (data := self._arrived()) is not None:
            self.talk.receive(data)
            size += len(data)
        return self.talk.take()

    def _arrived(self) -> bytes | None:
        self._socket.settimeout(0)
        try:
            return self._socket.recv(_READ_BYTES)
        except self._nothing_there:
            return None


def _call(plan: Callable[Concatenate[Session, P], Plan[T]]) -> Callable[Concatenate[Lab, P], T]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return lab._do(plan(lab._session, *args, **kwargs))

    return named_after(plan, method)


def _loop(plan: Callable[Concatenate[Session, P], Plan[None]]) -> Callable[Concatenate[Lab, P], Generator[Update, None, None]]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> Generator[Update, None, None]:
        return lab._drive(plan(lab._session, *args, **kwargs))

    return named_after(plan, method)


class Lab(Shell[_Connection]):
    """A site. Any number of threads may share it. `Lab(...)` is `connect(...)` without asking a node first."""

    get = _call(_tags.get)
    read = _call(_tags.read)
    read_all = _call(_tags.read_all)
    watch = _loop(_tags.watch)
    set = _call(_commands.set)
    run = _call(_commands.run)
    select = _call(_commands.select)
    command = _call(_commands.command)
    cancel = _call(_commands.cancel)
    alarms = _call(_alarms.alarms)
    holders = _call(_control.holders)
    ask_for_control = _call(_control.ask_for_control)
    history = _call(_history.history)
    export = _call(_history.export)
    _wait_on = _call(_commands.wait_on)
    _steer = _call(_commands.steer)
    _handle = _call(_alarms.handle)

    def control(self, scope: str, *, reason: str = "", hold: Duration = 30) -> Control:
        """For `with`: control of "SEGMENT/DEVICE", "segment/NAME" or "group/NAME". If this program dies, it ends after `hold`."""
        return Control(self._session, scope, reason, hold)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _do(self, plan: Plan[T]) -> T:
        try:
            next(self._drive(plan))
        except StopIteration as end:
            return cast(T, end.value)
        raise AssertionError("only a watch gives items")

    def _drive(self, plan: Plan[T]) -> Generator[Any, None, T]:
        stream: _Connection | None = None
        result: Any = None
        failure: BaseException | None = None
        try:
            while True:
                step = plan.send(result) if failure is None else plan.throw(failure)
                result = failure = None
                try:
                    if isinstance(step, Open):
                        former, stream = stream, None
                        self._release(former)
                        stream = self._connection(step)
                        stream.send(step)
                    elif isinstance(step, Ask):
                        result = self._ask(step)
                    elif isinstance(step, More):
                        assert stream is not None
                        result = stream.more(step.patience)
                    elif isinstance(step, Pause):
                        time.sleep(step.seconds)
                    else:
                        yield step.item
                except (Exception, KeyboardInterrupt) as error:
                    failure = Broken(error) if isinstance(error, OSError) else error
        except StopIteration as end:
            return cast(T, end.value)
        finally:
            plan.close()
            self._release(stream)

    def _ask(self, step: Ask) -> tuple[list[bytes], float | None]:
        connection = self._connection(step)
        try:
            connection.send(step)
            return connection.answer()
        finally:
            self._release(connection)

    def _connection(self, step: Ask) -> _Connection:
        return self._borrow(step.endpoint) or _Connection(self._settings, step.endpoint, step.patience)


class Control(_control.Hold):
    """Control for the time of a `with` block, renewed by a thread. Once it is lost, writes to its devices raise `ControlLost`."""

    def __enter__(self) -> Self:
        self._session.via.lab._do(self._take())
        self._over = threading.Event()
        self._keeper = threading.Thread(target=self._keep_on, name=f"control of {self.scope}", daemon=True)
        self._keeper.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._keeper.join()
        self._session.via.lab._do(self._give())

    def _keep_on(self) -> None:
        while not self._over.wait(self._renew_every) and self.lost is None:
            self._session.via.lab._do(self._keep())


def connect(
    endpoints: Endpoints = None,
    *,
    actor: str | None = None,
    token: str | None = None,
    ca: File | None = None,
    timeout: Duration = TIMEOUT_DEFAULT_S,
) -> Lab:
    """Connects to any of "HOST:PORT,HOST:PORT" (left out: $LABKEEPER_ENDPOINTS), and learns the other nodes from it.

    `actor` is the name in the audit of an open site. `token` and `ca` (a file) are for a closed one; left out, they are the command line's.
    Calls try node after node for `timeout`.
    """
    lab = Lab(endpoints, actor=actor, token=token, ca=ca, timeout=timeout)
    lab._do(lab._session.nodes.meet(lab._session.until()))
    return lab

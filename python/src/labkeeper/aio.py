"""The client for asyncio: the same plans as `labkeeper.Lab`, done in the caller's loop.

async with labkeeper.aio.connect() as lab:
    await lab.get("cryo/chiller-1/outlet_temperature")
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import aclosing, suppress
from typing import Any, Concatenate, ParamSpec, Self, TypeVar, cast

from . import _alarms, _commands, _control, _history, _tags
from ._core import Ask, More, Open, Pause, Plan
from ._session import Session
from ._settings import BACKLOG_BYTES_MAX, NODE_NAME, address
from ._shell import Shell, named_after
from ._time import Duration
from ._web import Broken, Conversation
from .tables import Update

__all__ = ["Control", "Lab", "connect"]

P = ParamSpec("P")
T = TypeVar("T")


class _Connection(asyncio.Protocol):
    def __init__(self, endpoint: str, token: str) -> None:
        self.endpoint, self.talk = endpoint, Conversation(endpoint, token)
        self._loop = asyncio.get_running_loop()
        self._arrived = bytearray()
        self._news = asyncio.Event()
        self._is_lost = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._arrived += data
        self._news.set()
        if len(self._arrived) > BACKLOG_BYTES_MAX:
            self._transport.pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._news.set()

    def is_usable(self) -> bool:
        return self._loop is asyncio.get_running_loop() and not self._is_lost and not self._arrived

    def close(self) -> None:
        # A loop that has ended leaves its sockets to the collector.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._transport.abort)

    def send(self, step: Ask) -> None:
        self._transport.write(self.talk.request(step.method, step.request))

    async def answer(self, patience: float) -> tuple[list[bytes], float | None]:
        while not self.talk.is_over:
            await self._receive(patience)
        return self.talk.take(), self.talk.date

    async def more(self, patience: float) -> list[bytes]:
        # If the caller has kept the loop busy, newer values wait in the kernel, and the loop reads a portion at each turn.
        size = -1
        while size < len(self._arrived):
            size = len(self._arrived)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
        while not (self.talk.messages or self.talk.is_over):
            await self._receive(patience)
        return self.talk.take()

    async def _receive(self, patience: float) -> None:
        if not self._arrived and not self._is_lost:
            self._news.clear()
            timer = self._loop.call_later(patience, self._news.set)
            try:
                await self._news.wait()
            finally:
                timer.cancel()
        if not self._arrived and not self._is_lost:
            raise Broken(TimeoutError())
        data, self._arrived = bytes(self._arrived), bytearray()
        if len(data) > BACKLOG_BYTES_MAX and not self._is_lost:
            self._transport.resume_reading()
        self.talk.receive(data)


def _call(plan: Callable[Concatenate[Session, P], Plan[T]]) -> Callable[Concatenate[Lab, P], Coroutine[Any, Any, T]]:
    async def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await lab._do(plan(lab._session, *args, **kwargs))

    return named_after(plan, method)


def _loop(plan: Callable[Concatenate[Session, P], Plan[None]]) -> Callable[Concatenate[Lab, P], AsyncGenerator[Update, None]]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[Update, None]:
        return lab._drive(plan(lab._session, *args, **kwargs))

    return named_after(plan, method)


class Lab(Shell[_Connection]):
    """A site, with the arguments of `labkeeper.connect`. It asks a node at `async with`, at `await`, or else with the first call."""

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
        """For `async with`: as `labkeeper.Lab.control`."""
        return Control(self._session, scope, reason, hold)

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._do(self._session.nodes.meet(self._session.until()))
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _do(self, plan: Plan[T]) -> T:
        async with aclosing(self._drive(plan)) as items:
            return cast(T, await anext(items))

    async def _drive(self, plan: Plan[Any]) -> AsyncGenerator[Any, None]:
        """What the plan gives, and at last what it returns."""
        stream: _Connection | None = None
        result: Any = None
        failure: Exception | None = None
        try:
            while True:
                step = plan.send(result) if failure is None else plan.throw(failure)
                result = failure = None
                try:
                    if isinstance(step, Open):
                        former, stream = stream, None
                        self._release(former)
                        stream = await self._send(step)
                    elif isinstance(step, Ask):
                        result = await self._ask(step)
                    elif isinstance(step, More):
                        assert stream is not None
                        result = await stream.more(step.patience)
                    elif isinstance(step, Pause):
                        await asyncio.sleep(step.seconds)
                    else:
                        yield step.item
                except Exception as error:
                    failure = error
        except StopIteration as end:
            yield end.value
        finally:
            plan.close()
            self._release(stream)

    async def _ask(self, step: Ask) -> tuple[list[bytes], float | None]:
        connection = await self._send(step)
        try:
            return await connection.answer(step.patience)
        finally:
            self._release(connection)

    async def _send(self, step: Ask) -> _Connection:
        connection = self._borrow(step.endpoint) or await self._connect(step)
        connection.send(step)
        return connection

    async def _connect(self, step: Ask) -> _Connection:
        connection, tls = _Connection(step.endpoint, self._settings.token), self._settings.tls
        try:
            async with asyncio.timeout(step.patience):
                name = NODE_NAME if tls else None
                await asyncio.get_running_loop().create_connection(
                    lambda: connection, *address(step.endpoint), ssl=tls, server_hostname=name
                )
        except OSError as error:
            raise Broken(error, sent=False) from None
        return connection


class Control(_control.Hold):
    """Control for the time of an `async with` block, renewed by a task. Once it is lost, writes to its devices raise `ControlLost`."""

    async def __aenter__(self) -> Self:
        await self._session.via.lab._do(self._take())
        self._keeper = asyncio.create_task(self._keep_on())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._keeper.cancel()
        await self._session.via.lab._do(self._give())

    async def _keep_on(self) -> None:
        while self.lost is None:
            await asyncio.sleep(self._renew_every)
            await self._session.via.lab._do(self._keep())


connect = Lab

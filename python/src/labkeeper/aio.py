"""The asyncio client. It runs the same plans as `labkeeper.Lab`, in the caller's event loop.
`connect` is another name for `Lab`.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable, Mapping
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar, cast

from ._access._settings import BACKLOG_BYTES_MAX, NODE_NAME, address
from ._client import _devices
from ._client._devices import AsyncDevice as Device
from ._client._devices import AsyncTag as Tag
from ._client._shell import Shell, with_signature_of
from ._client._subscription import SubscriptionState
from ._client._sync import names_for_completion
from ._formats._time import Duration, seconds
from ._plans import (
    _alarms,
    _arrays,
    _commands,
    _control,
    _follow,
    _history,
    _logbook,
    _measure,
    _presets,
    _screens,
    _set_and_measure,
    _tags,
    _until,
)
from ._plans._hints import with_suggestion
from ._records import _program_runs, _run_data, _run_documents, _runs
from ._records._row_marks import OnBadReading
from ._records._run_recording import AsyncRecording as Recording
from ._records._run_table import RunData
from ._rpc._core import Call, OpenStream, Plan, ReadStream, Sleep
from ._rpc._session import Session
from ._rpc._web import GrpcWebCodec, TransportError
from .tables import Update
from .types import Reading

if TYPE_CHECKING:
    from typing_extensions import deprecated

    from ._client import _typing

__all__ = ["Control", "Device", "Lab", "Recording", "Subscription", "Tag", "connect"]

P = ParamSpec("P")
T = TypeVar("T")


class _Connection(asyncio.Protocol):
    def __init__(self, endpoint: str, token: str) -> None:
        self.endpoint = endpoint
        self.codec = GrpcWebCodec(endpoint, token)
        self._loop = asyncio.get_running_loop()
        self._buffer = bytearray()
        self._readable = asyncio.Event()
        self._is_lost = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        self._readable.set()
        if len(self._buffer) > BACKLOG_BYTES_MAX:
            self._transport.pause_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_lost = True
        self._readable.set()

    def is_usable(self) -> bool:
        return self._loop is asyncio.get_running_loop() and not self._is_lost and not self._buffer

    def close(self) -> None:
        # If the loop is already closed, the garbage collector closes the socket.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._transport.abort)

    def send(self, step: Call) -> None:
        self._transport.write(self.codec.request(step.method, step.request))

    async def response(self, timeout: float) -> tuple[list[bytes], float | None]:
        while not self.codec.is_complete:
            await self._receive(timeout)
        return self.codec.take(), self.codec.date

    async def read_stream(self, timeout: float) -> list[bytes]:
        # If the caller has blocked the loop, newer values are waiting in the kernel. The loop reads
        # one chunk per iteration.
        size = -1
        while size < len(self._buffer):
            size = len(self._buffer)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
        while not (self.codec.messages or self.codec.is_complete):
            await self._receive(timeout)
        return self.codec.take()

    async def _receive(self, timeout: float) -> None:
        if not self._buffer and not self._is_lost:
            self._readable.clear()
            timer = self._loop.call_later(timeout, self._readable.set)
            try:
                await self._readable.wait()
            finally:
                timer.cancel()
        if not self._buffer and not self._is_lost:
            raise TransportError(TimeoutError())

        data = bytes(self._buffer)
        self._buffer = bytearray()
        if len(data) > BACKLOG_BYTES_MAX and not self._is_lost:
            self._transport.resume_reading()
        self.codec.receive(data)


def _call(
    plan: Callable[Concatenate[Session, P], Plan[T]],
) -> Callable[Concatenate[Lab, P], Coroutine[Any, Any, T]]:
    async def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await lab._execute(
            with_suggestion(lab._session, plan(lab._session, *args, **kwargs))
        )

    return with_signature_of(plan, method)


def _loop(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], AsyncGenerator[Update, None]]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[Update, None]:
        return lab._run_plan(with_suggestion(lab._session, plan(lab._session, *args, **kwargs)))

    return with_signature_of(plan, method)


def _batches(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], AsyncGenerator[_follow.Batch, None]]:
    return cast("Callable[Concatenate[Lab, P], AsyncGenerator[_follow.Batch, None]]", _loop(plan))


def _rows(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], AsyncGenerator[RunData, None]]:
    async def method(
        lab: Lab, /, *args: P.args, **kwargs: P.kwargs
    ) -> AsyncGenerator[RunData, None]:
        async with aclosing(lab._run_plan(plan(lab._session, *args, **kwargs))) as items:
            async for rows in items:
                # The last item is the plan's result.
                if rows is not None:
                    yield rows

    return with_signature_of(plan, method)


class Lab(Shell[_Connection]):
    """An asyncio client. It contacts a node at `async with`, `await` or the first call.

    It has the parameters of `labkeeper.connect`. The examples of its methods show the blocking
    client: add `await`, or use `async for`.

    Examples:
        >>> async with labkeeper.aio.connect() as lab:
        ...     print((await lab.get("cryo/chiller-1/outlet_temperature")).unit)
        degC
    """

    get = cast("_typing.AsyncGet", _call(_tags.get))
    measure = cast("_typing.AsyncMeasure", _call(_measure.measure))
    array = _call(_arrays.array)
    read = _call(_tags.read)
    read_all = _call(_tags.read_all)
    watch = _loop(_tags.watch)
    until = _call(_until.until)
    set = _call(_commands.set)
    set_and_measure = cast("_typing.AsyncSetAndMeasure", _call(_set_and_measure.set_and_measure))
    call = _call(_commands.run)
    select = _call(_commands.select)
    command = _call(_commands.command)
    cancel = _call(_commands.cancel)
    stop = _call(_commands.stop)
    _has_stop_action = _call(_commands.has_stop_action)
    alarms = _call(_alarms.alarms)
    holders = _call(_control.holders)
    ask_for_control = _call(_control.ask_for_control)
    note = _call(_logbook.note)
    notes = _call(_logbook.notes)
    edit_note = _call(_logbook.edit_note)
    presets = _call(_presets.presets)
    preset = _call(_presets.preset)
    save_preset = _call(_presets.save_preset)
    delete_preset = _call(_presets.delete_preset)
    compare_preset = _call(_presets.compare_preset)
    restore_preset = _call(_presets.restore_preset)
    undo_restore = _call(_presets.undo_restore)
    wait_for_restore = _call(_presets.wait_for_restore)
    stop_restore = _call(_presets.cancel_restore)
    restores = _call(_presets.restores)
    start_run = _call(_runs.start_run)
    get_run = _call(_runs.get_run)
    wait_run = _call(_runs.wait_run)
    stop_run = _call(_runs.stop_run)
    edit_run = _call(_runs.edit_run)
    runs = _call(_runs.runs)
    run_queue = _call(_runs.run_queue)
    pause_queue = _call(_runs.pause_queue)
    resume_queue = _call(_runs.resume_queue)
    delete_runs = _call(_runs.delete_runs)
    run_settings = _call(_run_documents.run_settings)
    run_journal = _call(_run_documents.run_journal)
    load_run = _call(_run_data.load_run)
    follow_run = _rows(_run_data.follow_run)
    download_run = _call(_run_data.download_run)
    program_run = _call(_program_runs.program_run)
    screens = _call(_screens.screens)
    screen = _call(_screens.screen)
    screen_revisions = _call(_screens.screen_revisions)
    save_screen = _call(_screens.save_screen)
    delete_screen = _call(_screens.delete_screen)
    history = _call(_history.history)
    export = _call(_history.export)
    follow = _batches(_follow.follow)

    if TYPE_CHECKING:

        @property
        @deprecated("Use `call`.")
        def run(self) -> Callable[..., Any]: ...

        @property
        @deprecated("Use `stop_restore`.")
        def cancel_restore(self) -> Callable[..., Any]: ...

    else:
        run = call
        cancel_restore = stop_restore

    _wait_on = _call(_commands.wait_on)
    _steer = _call(_commands.steer)
    _handle = _call(_alarms.handle)

    def control(self, scope: str, *, reason: str = "", hold: Duration = 30) -> Control:
        """Returns a context manager for `async with` that holds a control lock. It has the
        parameters of `labkeeper.Lab.control`.

        Examples:
            >>> async with lab.control("furnace/psu-1", reason="IV curve"):
            ...     outcome = await lab.set("furnace/psu-1/voltage_setpoint", 2, wait="verified")
        """
        return Control(self._session, scope, reason, hold)

    def record_run(
        self,
        label: str = "",
        parameters: Mapping[str, Any] | None = None,
        *,
        segment: str = "",
        code: str = "",
        on_bad_reading: OnBadReading = "raise",
    ) -> Recording:
        """Returns a context manager for `async with` that records a run. It has the parameters of
        `labkeeper.Lab.record_run`.

        Examples:
            >>> async with lab.record_run("sample A7", {"points": 3}) as run:
            ...     for volts in range(3):
            ...         await run.record(
            ...             bias=(volts, "V"), voltage=await lab.measure("furnace/psu-1/voltage")
            ...         )
            >>> run.acknowledged
            3
        """
        return Recording(self._session, label, parameters, segment, code, on_bad_reading)

    async def on(
        self, tags: _tags.Tags, callback: Callable[[Reading], object], *, hz: int = 10
    ) -> Subscription:
        """Calls a function in a task: once for each tag, and then whenever a value or a quality
        changes.

        It has the parameters of `labkeeper.Lab.on`, but the callback may be an async function.

        Examples:
            >>> readings = asyncio.Queue()
            >>> with await lab.on("cryo/chiller-1/flow", readings.put):
            ...     print((await readings.get()).unit)
            L/min
        """
        if not callable(callback):
            raise TypeError(f"the callback must be a function, not {callback!r}")
        globs = _tags.selectors(tags)
        updates = self.watch(globs, hz=hz, idle=True)
        return Subscription(self, globs, callback, await anext(updates), updates)

    async def __getitem__(self, device: str) -> Device:
        """Returns a device, whose attributes are its tags. It has the parameters of
        `labkeeper.Lab.__getitem__`.

        Examples:
            >>> psu = await lab["furnace/psu-1"]
            >>> (await psu.voltage_setpoint.set(5, wait="verified")).state
            'verified'
        """
        return cast(
            Device,
            await self._execute(
                with_suggestion(self._session, _devices.find(self._session, device, is_async=True))
            ),
        )

    def _ipython_key_completions_(self) -> list[str]:
        return names_for_completion(self)

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> Self:
        await self._execute(self._session.nodes.site_time(self._session.until()))
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _execute(self, plan: Plan[T]) -> T:
        async with aclosing(self._run_plan(plan)) as items:
            return cast(T, await anext(items))

    async def _run_plan(self, plan: Plan[Any]) -> AsyncGenerator[Any, None]:
        """Runs a plan. Yields the items that it emits, and finally its return value."""
        stream: _Connection | None = None
        result: Any = None
        failure: BaseException | None = None

        try:
            while True:
                step = plan.send(result) if failure is None else plan.throw(failure)
                result = failure = None
                try:
                    if isinstance(step, OpenStream):
                        # If the new stream cannot be opened, `finally` must not release the old one
                        # again.
                        previous = stream
                        stream = None
                        self._release(previous)
                        stream = await self._send(step)
                    elif isinstance(step, Call):
                        result = await self._request(step)
                    elif isinstance(step, ReadStream):
                        assert stream is not None
                        result = await stream.read_stream(step.timeout)
                    elif isinstance(step, Sleep):
                        await asyncio.sleep(step.seconds)
                    else:
                        yield step.item
                except (Exception, asyncio.CancelledError) as error:
                    failure = error
        except StopIteration as end:
            yield end.value
        finally:
            plan.close()
            self._release(stream)

    async def _request(self, step: Call) -> tuple[list[bytes], float | None]:
        connection = await self._send(step)
        try:
            return await connection.response(step.timeout)
        finally:
            self._release(connection)

    async def _send(self, step: Call) -> _Connection:
        connection = self._borrow(step.endpoint) or await self._connect(step)
        connection.send(step)
        return connection

    async def _connect(self, step: Call) -> _Connection:
        connection = _Connection(step.endpoint, self._settings.token)
        tls = self._settings.tls
        try:
            async with asyncio.timeout(step.timeout):
                name = NODE_NAME if tls else None
                await asyncio.get_running_loop().create_connection(
                    lambda: connection, *address(step.endpoint), ssl=tls, server_hostname=name
                )
        except OSError as error:
            raise TransportError(error, sent=False) from None

        if query := self._site_query(step):
            with self._checking_site(connection):
                connection.send(query)
                messages, _ = await connection.response(query.timeout)
                self._session.nodes.check_site(messages)
        return connection


class Control(_control.ControlLock):
    """A control lock for an `async with` block, renewed by a task. Once the lock is lost, writes to
    its devices raise `ControlLost`.
    """

    async def __aenter__(self) -> Self:
        await self._session.via.execute(self._acquire())
        self._renewer = asyncio.create_task(self._renew_loop())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._renewer.cancel()
        await self._session.via.execute(self._release())

    async def _renew_loop(self) -> None:
        while self.lost is None:
            await asyncio.sleep(self._renew_every)
            await self._session.via.execute(self._try_renew())


class Subscription(SubscriptionState):
    """The handle that `Lab.on` returns. As a context manager, it is cancelled at the end of the
    block.
    """

    def __init__(
        self,
        lab: Lab,
        tags: list[str],
        callback: Callable[[Reading], object],
        first: Update,
        updates: AsyncGenerator[Update, None],
    ) -> None:
        super().__init__(tags, lab._subscriptions)
        self._callback = callback
        self._is_calling_back = False
        self._task = asyncio.create_task(
            self._run(first, updates), name=f"subscription to {tags[0]}"
        )
        # This also covers a task that is cancelled before it has started, as when its event loop
        # ends.
        self._task.add_done_callback(lambda _: self.cancel())

    def cancel(self) -> None:
        """Ends the subscription. A call of the callback that has begun is not interrupted.

        Examples:
            >>> subscription = await lab.on("cryo/chiller-1/flow", lambda reading: None)
            >>> subscription.cancel()
            >>> subscription.is_active
            False
        """
        super().cancel()
        if not self._is_calling_back:
            self._task.cancel()

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Waits until the subscription is cancelled, and returns whether it is. If an error has
        ended it, raises that error.

        It has the parameters of `labkeeper.Subscription.wait`.

        Examples:
            >>> with await lab.on("cryo/chiller-1/flow", lambda reading: None) as subscription:
            ...     await subscription.wait("100ms")
            False
        """
        await asyncio.wait([self._task], timeout=None if timeout is None else seconds(timeout))
        return self._check_end()

    async def _run(self, update: Update, updates: AsyncGenerator[Update, None]) -> None:
        try:
            async with aclosing(updates):
                await self._deliver(self._changes(update))
                while self.is_active:
                    await self._deliver(self._changes(await anext(updates)))
        except Exception as error:
            await self._deliver(self._fail(error))

    async def _deliver(self, readings: Iterable[Reading]) -> None:
        self._is_calling_back = True
        for reading in readings:
            with self._calling_back(reading):
                if inspect.isawaitable(result := self._callback(reading)):
                    await result
        self._is_calling_back = False


connect = Lab

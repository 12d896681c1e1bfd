"""The shell that runs plans on blocking sockets, in the caller's thread. It has no event loop, so
notebooks, threads and forks work.
"""

from __future__ import annotations

import inspect
import socket
import threading
import time
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import closing, suppress
from copy import copy
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar, cast

from .._access._settings import BACKLOG_BYTES_MAX, NODE_NAME, Endpoints, File, Settings, address
from .._formats._time import Duration, seconds
from .._plans import (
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
    _selection,
    _set_and_measure,
    _tags,
    _until,
)
from .._plans._hints import with_suggestion
from .._records import _program_runs, _run_data, _run_documents, _runs
from .._records._row_marks import OnBadReading
from .._records._run_recording import Recording
from .._records._run_table import RunData
from .._rpc._core import Call, OpenStream, Plan, ReadStream, Sleep
from .._rpc._session import Session
from .._rpc._web import GrpcWebCodec, TransportError
from ..errors import LabError, Rejected
from ..tables import Update
from ..types import Outcome, Reading
from . import _devices
from ._shell import TIMEOUT_DEFAULT_S, Shell, with_signature_of
from ._subscription import SubscriptionState

if TYPE_CHECKING:
    from typing_extensions import deprecated

    from . import _typing

P = ParamSpec("P")
T = TypeVar("T")

# This is below the size at which the C library allocates each buffer from the kernel.
_READ_BYTES = 64 << 10


class _Connection:
    def __init__(self, settings: Settings, endpoint: str, timeout: float) -> None:
        self.endpoint = endpoint
        self.codec = GrpcWebCodec(endpoint, settings.token)
        self._would_block: type[OSError] = BlockingIOError
        try:
            self._socket = socket.create_connection(address(endpoint), timeout)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if settings.tls:
                import ssl

                self._socket = settings.tls.wrap_socket(self._socket, server_hostname=NODE_NAME)
                self._would_block = ssl.SSLWantReadError
        except OSError as error:
            raise TransportError(error, sent=False) from None

    def is_usable(self) -> bool:
        """Checks that the connection is still open. A write to a closed connection would needlessly
        be in doubt.
        """
        try:
            return self._read_available() is None
        except OSError:
            return False

    def close(self) -> None:
        self._socket.close()

    def send(self, step: Call) -> None:
        self._socket.settimeout(step.timeout)
        self._socket.sendall(self.codec.request(step.method, step.request))

    def response(self) -> tuple[list[bytes], float | None]:
        while not self.codec.is_complete:
            self.codec.receive(self._socket.recv(_READ_BYTES))
        return self.codec.take(), self.codec.date

    def read_stream(self, timeout: float) -> list[bytes]:
        self._socket.settimeout(timeout)
        while not (self.codec.messages or self.codec.is_complete):
            self.codec.receive(self._socket.recv(_READ_BYTES))
        size = 0
        while (
            size < BACKLOG_BYTES_MAX
            and not self.codec.is_complete
            and (data := self._read_available()) is not None
        ):
            self.codec.receive(data)
            size += len(data)
        return self.codec.take()

    def _read_available(self) -> bytes | None:
        self._socket.settimeout(0)
        try:
            return self._socket.recv(_READ_BYTES)
        except self._would_block:
            return None


def _call(plan: Callable[Concatenate[Session, P], Plan[T]]) -> Callable[Concatenate[Lab, P], T]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return lab._execute(with_suggestion(lab._session, plan(lab._session, *args, **kwargs)))
        except KeyboardInterrupt as interrupt:
            # The client's own frames would push the notes, which say how to stop a ramp, far away
            # from the user's line.
            interrupt.__traceback__ = None
            raise

    return with_signature_of(plan, method)


def _loop(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], Generator[Update, None, None]]:
    def method(lab: Lab, /, *args: P.args, **kwargs: P.kwargs) -> Generator[Update, None, None]:
        return lab._run_plan(with_suggestion(lab._session, plan(lab._session, *args, **kwargs)))

    return with_signature_of(plan, method)


def _batches(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], Generator[_follow.Batch, None, None]]:
    return cast("Callable[Concatenate[Lab, P], Generator[_follow.Batch, None, None]]", _loop(plan))


def _rows(
    plan: Callable[Concatenate[Session, P], Plan[None]],
) -> Callable[Concatenate[Lab, P], Generator[RunData, None, None]]:
    return cast("Callable[Concatenate[Lab, P], Generator[RunData, None, None]]", _loop(plan))


class Lab(Shell[_Connection]):
    """A client for a site. It is thread-safe.

    It has the parameters of `labkeeper.connect`, but does not contact a node until the first call.

    Examples:
        >>> lab = labkeeper.Lab("lab-a:7600,lab-b:7600")
        >>> sorted(lab.endpoints)
        ['lab-a:7600', 'lab-b:7600']
    """

    get = cast("_typing.Get", _call(_tags.get))
    measure = cast("_typing.Measure", _call(_measure.measure))
    array = _call(_arrays.array)
    read = _call(_tags.read)
    read_all = _call(_tags.read_all)
    watch = _loop(_tags.watch)
    until = _call(_until.until)
    set = _call(_commands.set)
    set_and_measure = cast("_typing.SetAndMeasure", _call(_set_and_measure.set_and_measure))
    call = _call(_commands.run)
    select = _call(_commands.select)
    command = _call(_commands.command)
    cancel = _call(_commands.cancel)
    stop = _call(_commands.stop)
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
        def run(self) -> Callable[..., Outcome]: ...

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
        """Returns a context manager that holds a control lock.

        Args:
            scope: "SEGMENT/DEVICE", "segment/NAME" or "group/NAME".
            reason: The reason, which other users see.
            hold: If this program dies, the lock expires after this time.

        Examples:
            >>> with lab.control("furnace/psu-1", reason="IV curve"):
            ...     outcome = lab.set("furnace/psu-1/voltage_setpoint", 2, wait="verified")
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
        """Starts a run that this client executes, such as a sweep, and stores the site's settings
        with it.

        Args:
            label: A name for the run, such as that of the sample.
            parameters: Values that describe the run, and by which it can be found.
            segment: The segment whose operators may stop the run, and whose nodes keep its rows.
            code: The version of the script.
            on_bad_reading: With "raise", `record` raises `BadQuality` for a bad reading. With
                "empty", it leaves the cell empty, and stores the quality in `NAME.quality`.

        Examples:
            >>> with lab.record_run("sample A7", {"points": 3}) as run:
            ...     for volts in range(3):
            ...         run.record(bias=(volts, "V"), voltage=lab.measure("furnace/psu-1/voltage"))
            >>> run.acknowledged
            3
        """
        return Recording(self._session, label, parameters, segment, code, on_bad_reading)._begin()

    def on(
        self, tags: _tags.Tags, callback: Callable[[Reading], object], *, hz: int = 10
    ) -> Subscription:
        """Calls a function in a background thread: once for each tag, and then whenever a value or
        a quality changes.

        An exception in the callback is logged, and the subscription continues.

        Args:
            tags: A tag, a glob, or a list of them.
            callback: A plain function that takes a `Reading`.
            hz: The most calls per tag and second, from 1 to 50.

        Examples:
            >>> readings = []
            >>> subscription = lab.on("cryo/*/outlet_temperature", readings.append)
            >>> subscription.is_active
            True
        """
        if not callable(callback) or inspect.iscoroutinefunction(callback):
            raise TypeError(
                f"the callback must be a plain function, not {callback!r}; for an async function, "
                "use labkeeper.aio"
            )
        globs = _tags.selectors(tags)
        updates = self.watch(globs, hz=hz, idle=True)
        return Subscription(self, globs, callback, next(updates), updates)

    def __getitem__(self, device: str) -> _devices.Device:
        """Returns a device, whose attributes are its tags.

        Args:
            device: "SEGMENT/DEVICE". "SEGMENT/DEVICE/TAG" returns that `Tag`.

        Examples:
            >>> psu = lab["furnace/psu-1"]
            >>> psu.voltage_setpoint.set(5, wait="verified").state
            'verified'
        """
        return cast(
            _devices.Device,
            self._execute(
                with_suggestion(self._session, _devices.find(self._session, device, is_async=False))
            ),
        )

    def _ipython_key_completions_(self) -> list[str]:
        return names_for_completion(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _execute(self, plan: Plan[T]) -> T:
        try:
            next(self._run_plan(plan))
        except StopIteration as end:
            return cast(T, end.value)
        raise AssertionError("only a watch emits items")

    def _run_plan(self, plan: Plan[T]) -> Generator[Any, None, T]:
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
                        stream = self._connection(step)
                        stream.send(step)
                    elif isinstance(step, Call):
                        result = self._request(step)
                    elif isinstance(step, ReadStream):
                        assert stream is not None
                        result = stream.read_stream(step.timeout)
                    elif isinstance(step, Sleep):
                        time.sleep(step.seconds)
                    else:
                        yield step.item
                except (Exception, KeyboardInterrupt) as error:
                    # The plan also gets a Ctrl-C, so that it can add a note about its command.
                    failure = TransportError(error) if isinstance(error, OSError) else error
        except StopIteration as end:
            return cast(T, end.value)
        finally:
            plan.close()
            self._release(stream)

    def _request(self, step: Call) -> tuple[list[bytes], float | None]:
        connection = self._connection(step)
        try:
            connection.send(step)
            return connection.response()
        finally:
            self._release(connection)

    def _connection(self, step: Call) -> _Connection:
        if connection := self._borrow(step.endpoint):
            return connection

        connection = _Connection(self._settings, step.endpoint, step.timeout)
        if query := self._site_query(step):
            with self._checking_site(connection):
                connection.send(query)
                self._session.nodes.check_site(connection.response()[0])
        return connection


class Control(_control.ControlLock):
    """A control lock for a `with` block, renewed by a thread. Once the lock is lost, writes to its
    devices raise `ControlLost`.
    """

    def __enter__(self) -> Self:
        self._session.via.execute(self._acquire())
        self._stopped = threading.Event()
        self._renewer = threading.Thread(
            target=self._renew_loop, name=f"control of {self.scope}", daemon=True
        )
        self._renewer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._renewer.join()
        self._session.via.execute(self._release())

    def _renew_loop(self) -> None:
        while not self._stopped.wait(self._renew_every) and self.lost is None:
            self._session.via.execute(self._try_renew())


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
        updates: Generator[Update, None, None],
    ) -> None:
        super().__init__(tags, lab._subscriptions)
        self._callback = callback
        self._ended = threading.Event()
        threading.Thread(
            target=self._run, args=(first, updates), name=f"subscription to {tags[0]}", daemon=True
        ).start()

    def cancel(self) -> None:
        """Ends the subscription. A call of the callback that has begun is not interrupted.

        Examples:
            >>> subscription = lab.on("cryo/chiller-1/flow", lambda reading: None)
            >>> subscription.cancel()
            >>> subscription.is_active
            False
        """
        super().cancel()
        self._ended.set()

    def wait(self, timeout: Duration | None = None) -> bool:
        """Waits until the subscription is cancelled, and returns whether it is. If an error has
        ended it, raises that error.

        Args:
            timeout: The longest wait. By default, there is no limit.

        Examples:
            >>> with lab.on("cryo/chiller-1/flow", lambda reading: None) as subscription:
            ...     subscription.wait("100ms")
            False
        """
        self._ended.wait(None if timeout is None else seconds(timeout))
        return self._check_end()

    def _run(self, update: Update, updates: Generator[Update, None, None]) -> None:
        try:
            with closing(updates):
                while self.is_active:
                    self._deliver(self._changes(update))
                    update = next(updates)
        except BaseException as error:
            self._deliver(self._fail(error))
        finally:
            self.cancel()

    def _deliver(self, readings: Iterable[Reading]) -> None:
        for reading in readings:
            with self._calling_back(reading):
                self._callback(reading)


def execute_plan(
    lab: Lab, plan: Callable[Concatenate[Session, P], Plan[T]], /, *args: P.args, **kwargs: P.kwargs
) -> T:
    """Executes a plan for which `Lab` has no method. Other parts of the package use this."""
    return lab._execute(plan(lab._session, *args, **kwargs))


def countersign_as(lab: Lab, selection: _selection.Selection, name: str, password: str) -> None:
    """Logs the second user in, countersigns, and logs that user out. The identity of `lab` does not
    change.
    """
    # A client with a token uses TLS or the loopback interface, so this check also protects the
    # password.
    if not lab._settings.token:
        raise Rejected(
            "the user of this screen is not logged in",
            "LAB8001",
            "Run `labkeeper login`, and restart the screen.",
        )

    with Lab(lab.endpoints, token="", timeout=lab._session.timeout) as second:
        second._settings = copy(lab._settings)
        second._settings.token = execute_plan(lab, _selection.log_in, name, password)
        try:
            execute_plan(second, _selection.countersign, selection)
        finally:
            with suppress(LabError):
                execute_plan(second, lambda session: session.call("AccessService/Logout"))


def names_for_completion(client: Shell[Any]) -> list[str]:
    """Returns the names of all devices and tags. Completion cannot await, so this uses a blocking
    connection for either client.
    """
    with Lab._with_session_of(client) as blocking, suppress(LabError):
        return execute_plan(blocking, _devices.names)
    return []


def connect(
    endpoints: Endpoints = None,
    *,
    actor: str | None = None,
    token: str | None = None,
    ca: File | None = None,
    timeout: Duration = TIMEOUT_DEFAULT_S,
) -> Lab:
    """Connects to any node of a site, and discovers the other nodes from it.

    Args:
        endpoints: The nodes, as "HOST:PORT,HOST:PORT" or as a list. The default is
            $LABKEEPER_ENDPOINTS, then the node that `labkeeper dev` runs for the current directory
            or a parent, and then 127.0.0.1:7600.
        actor: The name in the audit log of a site without authentication. The default is USER@HOST.
        token: The token for a site with authentication. It defaults to the credentials of the CLI.
        ca: The file with the site's CA certificate. It defaults to the credentials of the CLI.
        timeout: The lab's timeout. A call tries one node after another until it expires.

    Examples:
        >>> with labkeeper.connect(timeout="30s") as lab:
        ...     print(lab.get("cryo/chiller-1/outlet_temperature").unit)
        degC
    """
    lab = Lab(endpoints, actor=actor, token=token, ca=ca, timeout=timeout)
    execute_plan(lab, lambda session: session.nodes.site_time(session.until()))
    return lab

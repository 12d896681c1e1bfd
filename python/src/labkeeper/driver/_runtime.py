"""The process of one driver: `python -m labkeeper.driver._runtime CODE`, with the port as its
standard input.

The main thread calls the class's methods. A second thread receives from the node and extends the
lease timer, so it must never block on anything else. A third thread sends pushes and heartbeats.
"""

from __future__ import annotations

import contextlib
import faulthandler
import os
import queue
import signal
import stat
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from .._rpc._wire import from_value, pb, to_value
from ._code import Code, check_settings, is_program
from ._declarations._array import to_parts
from ._declarations._class import Action, Driver, Kept, Pushed, Tag, Value, members, setters
from ._execution._actions import Actions
from ._execution._actor_errors import ActorErrors, PartlyExecuted
from ._execution._blocking import replace_sleep
from ._execution._events import Events
from ._execution._getters import Getters, noting_reads
from ._execution._guard import Guard, has_link
from ._execution._inbox import Inbox
from ._execution._interrupts import Interrupted, Interrupts
from ._execution._long_setters import LongSetters, Unfinished
from ._execution._port import (
    PROTOCOL,
    TRACEBACK_CHARS_MAX,
    ConfigError,
    Port,
    failure,
    printable,
    to_exception,
)
from ._execution._pushes import Batch, Columns, Pushes
from ._execution._transactions import Transactions
from ._links import _serial_lock
from ._links._address import Address, parse_options
from ._links._errors import is_visa_error, link_failure_as_cause, refused_values
from ._links._link import DeviceError, Link, WriteRefused, require_method_thread, state_of
from ._links._transports import TRANSPORTS, Transport

if TYPE_CHECKING:
    from ._execution._timer import KillTimer

# Twice the heartbeat rate that the protocol requires. `driver check` uses the gaps between
# heartbeats to measure how long the GIL is held.
ALIVE_EVERY_S = 0.5
# How long a stopping process sends its waiting samples. The devices of a shared link close in turn,
# and have 2 s in total.
LAST_PUSHES_S = 0.2
# A process with a serial port and without a kill timer ends after this time without a message from
# its node, so that another node of this computer can take the port. A node sends a message each
# second, and a shorter time would restart drivers on a busy host.
NODE_SILENCE_MAX_S = 10
# The requests that a safe value may interrupt. It needs the others, such as `open`, to finish.
INTERRUPTIBLE = {
    "read",
    "probe",
    "write",
    "run",
    "action",
    "handle_event",
    "handle_restricted_event",
    "resume_setter",
}
# The exceptions that fail a request, in addition to the class's own. Others end the process.
EXPECTED_ERRORS: tuple[type[Exception], ...] = (OSError, DeviceError, ConfigError)
# The responses of a gate to a connection that does not begin with a claim.
GATE_REFUSALS = (b"BAD not a ", b"BAD no claim")
GATE_REMEDY = 'give the device fence = { gate = "HOST:PORT" }, or pass --gate to `driver run`'


def to_wire(value: Value | None) -> Any:
    if type(value) is float:  # Most values are, and they need no further checks.
        return pb.Value(number=value)
    return pb.Value() if value is None else to_value(value)


def _column_to_wire(name: str, values: list[Value | None]) -> dict[str, Any]:
    if set(map(type, values)) == {float}:
        return {"tag": name, "numbers": values}
    return {"tag": name, "values": [to_wire(value) for value in values]}


def kill_process_group() -> NoReturn:
    """Kills the process and its children, regardless of what its threads are doing."""
    if sys.platform != "win32" and os.getpgrp() == os.getpid():
        os.killpg(0, signal.SIGKILL)
    os._exit(1)


class NodeLink(Link):
    """A link whose connection belongs to the node. The node sends the bytes only while it is
    allowed to.
    """

    def __init__(self, runtime: Runtime, timeout_ms: int, *, joins_queries: bool) -> None:
        """`joins_queries` says whether the node can send and receive for one message."""
        super().__init__()
        self._runtime = runtime
        self._link_state.timeout_ms = timeout_ms
        self._joins_queries = joins_queries
        self._unsent_query: bytes | None = None

    def _query(self, line: str, timeout_ms: int | None) -> str:
        """Passes the query to the node with the first receive, which saves a round trip."""
        # An adapter needs a further command before the receive. Without a terminator, there is no
        # receive.
        if not self._joins_queries or self._link_state.gpib or not self.receive_end:
            return super()._query(line, timeout_ms)

        query = self._encoded(line)
        self._prepare_send(query)
        self._link_state.begin_send()

        self._unsent_query = query
        try:
            return self._line(timeout_ms)
        finally:
            self._unsent_query = None

    def _send(self, data: bytes, *, afresh: bool) -> None:
        self._exchange(send={"data": data, "afresh": afresh})

    def _receive(self) -> bytes:
        return self._receive_within(self._link_state.timeout_ms)

    def _receive_within(self, timeout_ms: int) -> bytes:
        query = self._unsent_query
        if query is None:
            return self._exchange(receive=timeout_ms)

        self._unsent_query = None
        return self._exchange(send={"data": query, "afresh": True, "receive_ms": timeout_ms})

    def _exchange(self, **fields: Any) -> bytes:
        require_method_thread()
        state = self._link_state
        response = self._runtime.exchange(pb.FromDriver(**fields))

        if response.HasField("failure"):
            state.failure = to_exception(response.failure)
            if not state.receipts and isinstance(state.failure, ConnectionError):
                state.failure = ConnectionError(
                    f"{state.failure}, and nothing was ever received; if the address is a gate, "
                    f"{GATE_REMEDY}"
                )
            raise state.failure

        if not state.receipts and response.received.startswith(GATE_REFUSALS):
            state.failure = ConnectionError(f"the address is a gate; {GATE_REMEDY}")
            raise state.failure
        return bytes(response.received)


class Runtime:
    def __init__(self, port: Port, folder: Path) -> None:
        self._inbox = Inbox(port, self._intercept)
        self.interrupts = Interrupts()
        self._port = port
        self._folder = folder
        self._driver = Driver()
        self._is_open = False
        self._actions = Actions(self._driver)
        self._events = Events(self._driver, self._announce_event)
        self._guard = Guard()
        self._getters = Getters(self._driver, self._report_doubt)
        self._long_setters = LongSetters(
            Driver, self._guard, self.interrupts, self._announce_event, self._report_unfinished
        )
        self._node_repeats_setters = False
        self._transport: Transport | None = None
        self._follows_other_device = False
        self._permissions: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._ask_lock = threading.Lock()
        self._has_new_event = False
        self._pushes = Pushes()
        self._push_condition = threading.Condition()
        self._push_order = threading.Lock()  # Held from taking a batch until it is sent.
        self._timer: KillTimer | None = None
        self._until = 0
        self._timer_lock = threading.Lock()

    def run(self) -> NoReturn:
        threading.excepthook = lambda hook: self._on_thread_failed(
            hook.exc_value or hook.exc_type()
        )
        for target in (self._listen, self._send_pushes):
            threading.Thread(target=target, daemon=True).start()
        try:
            request = self._inbox.get()
            while True:
                response = self._handle_or_interrupt(request)
                request = self._send_and_wait(pb.FromDriver(**response))
        except BaseException as error:
            self._crash(error)

    def send(self, **fields: Any) -> None:
        self.interrupts.call_deferring(self._send_message, pb.FromDriver(**fields))

    def exchange(self, message: Any) -> Any:
        """Sends a request for the node's link, and returns the response."""
        return self.interrupts.call_deferring(self._send_and_wait, message)

    def _send_and_wait(self, message: Any) -> Any:
        try:
            return self._inbox.exchange(message)
        except OSError:
            kill_process_group()

    def _send_message(self, message: Any) -> None:
        try:
            self._port.send(message)
        except OSError:
            kill_process_group()

    def _ask(self, ask: dict[str, Any]) -> Any:
        with self.interrupts.allowed(False), self._ask_lock:
            self.send(ask=ask)
            return self._permissions.get()

    def _report_doubt(self) -> None:
        if self._guard.is_active:
            self.send(may_be_shifted=True)

    def _report_unfinished(self, setter: Unfinished) -> None:
        reason = printable(setter.reason[:500])
        if setter.is_interrupted and self._node_repeats_setters:
            self.send(interrupted_setter={"reason": reason, "is_repeatable": setter.is_repeatable})
        else:
            self.send(unfinished_setter=reason)

    def _on_thread_failed(self, error: BaseException) -> None:
        if isinstance(error, WriteRefused):
            # A new process would be refused again, and might never deliver the reading that the
            # interlock is waiting for.
            print(
                "a thread has ended, and the driver will restart when its write is allowed: "
                f"{error}"
            )
            self._guard.wait_until_allowed()
        self._crash(error)

    def _crash(self, error: BaseException) -> NoReturn:
        try:
            report = traceback.TracebackException.from_exception(error)
            report.stack[:] = [frame for frame in report.stack if frame.filename != __file__]
            self.send(
                ended=printable(
                    (
                        f"{type(error).__name__}: "
                        f"{str(error)[:500]}\n{''.join(report.format())[-TRACEBACK_CHARS_MAX:]}"
                    ).rstrip()
                )
            )
        finally:
            kill_process_group()

    def _listen(self) -> None:
        self._inbox.listen()
        kill_process_group()

    def _intercept(self, message: Any) -> bool:
        """Handles the messages that must not wait for the running method."""
        kind = message.WhichOneof("kind")
        if kind == "lease":
            self._renew(message.lease.until, message.lease.credit)
            if message.lease.discards_input:
                self._follows_other_device = True
            if message.lease.interrupts:
                self.interrupts.request()
            return True

        if kind == "permission":
            self._permissions.put(message.permission)
            return True

        if kind == "hello" and message.hello.link == "tcp":
            self._inbox.share_port()
        if kind not in ("received", "failure"):
            self.interrupts.withdraw()  # It was meant for the previous request.
        return False

    def _renew(self, until: int, credit: int) -> None:
        with self._timer_lock:
            self._until = until
            if self._timer:
                self._timer.set_deadline(until)
        if credit:
            with self._push_condition:
                self._pushes.grant(credit)
                self._push_condition.notify()

    def _arm(self) -> None:
        if self._until and not self._timer:
            from ._execution._timer import KillTimer

            with self._timer_lock:
                self._timer = KillTimer()
                self._timer.set_deadline(self._until)

    def _push(self, name: str, value: Value | None) -> None:
        with self.interrupts.allowed(False), self._push_condition:
            self._pushes.add(name, value)
            self._push_condition.notify()

    def _push_block(self, times: list[float], columns: Columns) -> None:
        with self.interrupts.allowed(False), self._push_condition:
            self._pushes.add_block(times, columns)
            self._push_condition.notify()

    def _announce_event(self) -> None:
        with self._push_condition:
            self._has_new_event = True
            self._push_condition.notify()

    def _send_pushes(self) -> None:
        while True:
            with self._push_condition:
                self._push_condition.wait_for(
                    lambda: self._has_new_event or self._pushes.is_ready(), ALIVE_EVERY_S
                )
                self._has_new_event = False
            self._send_batch(self._pushes.take)

    def _send_last_pushes(self) -> None:
        """Sends the waiting samples, or at least their number. The node ends the process as soon as
        it has the last response.
        """
        until = time.monotonic() + LAST_PUSHES_S
        while self._pushes.is_ready() and time.monotonic() < until:
            self._send_batch(self._pushes.take)
        self._send_batch(self._pushes.discard)

    def _send_batch(self, take: Callable[[], Batch]) -> None:
        with self._push_order:
            with self._push_condition:
                batch = take()
            self.send(push=self._push_message(batch))

    def _push_message(self, batch: Batch) -> dict[str, Any]:
        blocks = [
            {"times_s": times, "columns": [_column_to_wire(*column) for column in columns.items()]}
            for times, columns in batch.blocks
        ]
        return {
            "samples": [{"tag": name, "value": to_wire(value)} for name, value in batch.samples],
            "blocks": blocks,
            "dropped": sum(batch.dropped.values()),
            "dropped_by_tag": batch.dropped,
            "sent_s": time.monotonic(),
            "has_event": self._events.is_waiting(),
            "has_due_setter": self._long_setters.is_due(),
        }

    def _handle_or_interrupt(self, request: Any) -> dict[str, Any]:
        kind = request.WhichOneof("kind")
        try:
            with self.interrupts.allowed(kind in INTERRUPTIBLE):
                return self._handle(kind, request)
        except Interrupted as interrupted:
            self._report_doubt()
            if kind == "action":
                return {"action": {"interrupted": str(interrupted)}}

            # A `DeviceError` keeps the link open. From a setter, it would mean that nothing was
            # done.
            return {
                "failure": failure(
                    (OSError if kind in ("write", "run") else DeviceError)(str(interrupted))
                )
            }

    def _handle(self, kind: str, request: Any) -> dict[str, Any]:
        expected = (*EXPECTED_ERRORS, *self._driver.expected)
        if isinstance(self._driver.link, Link):
            link_state = state_of(self._driver.link)
            link_state.begin_request(
                is_getter_or_setter=kind in ("read", "probe", "write", "resume_setter"),
                is_open=kind == "open",
            )
            if self._follows_other_device:
                self._follows_other_device = False
                link_state.discard_input()

        try:
            match kind:
                case "read":
                    return {"done": self._read(request.read)}
                case "hello":
                    return {"hello": self._hello(request.hello)}
                case "describe":
                    return {"description": self._description()}
                case "probe":
                    return {"done": to_wire(self._probe(request.probe))}
                case "write" | "run":
                    self._write(getattr(request, kind), request.begin_by)
                case "action":
                    return {"action": self._action_step(request.action, request.begin_by)}
                case "resume_setter":
                    return {"done": to_wire(self._resume_setter())}
                case "subscribe":
                    self._events.subscribe(request.subscribe, vars(self._driver)["_hello"])
                case "change":
                    return {
                        "done": to_wire(
                            self._events.simulate(
                                request.change.tag, from_value(request.change.value)
                            )
                        )
                    }
                case "handle_event" | "handle_restricted_event":
                    _check_not_late(request.begin_by)
                    self._events.handle_next(request.handle_restricted_event)
                case "open":
                    self._arm()
                    if self._transport:
                        self._transport.connect()

                    with self._guard.skipping_refused():
                        with link_failure_as_cause(self._driver.link):
                            self._driver.open()
                        self._is_open = True

                        # An action that an error has interrupted can run its cleanup only over an
                        # open link.
                        self._actions.stop()
                        self._long_setters.end_all(
                            "the connection to the instrument was opened again after an error"
                        )
                case "close":
                    was_open = self._is_open
                    self._is_open = False
                    if request.close:
                        self._long_setters.end_all("its device was reconfigured or handed over")

                    with contextlib.suppress(*expected), self._guard.skipping_refused():
                        (self._driver if was_open else self._driver.link).close()

                    # Before version 0.4, a node sends the same request for a reconnect.
                    if request.close and self._guard.is_active:
                        self._send_last_pushes()
                    if isinstance(self._driver.link, NodeLink | Transport):
                        self._driver.link.close()
                    if self._transport:
                        self._transport.disconnect()
                case _:
                    raise ConfigError(
                        "this runtime does not know the node's request; reinstall the driver with "
                        "the node's version"
                    )
        except Exception as error:
            if not isinstance(error, expected) and not is_visa_error(error):
                raise
            return {"failure": failure(error)}
        return {"done": pb.Value()}

    def _hello(self, hello: Any) -> int:
        if hello.protocol - PROTOCOL not in (0, 1):
            raise ConfigError(
                f"the node speaks protocol {hello.protocol}, its runtime {PROTOCOL}; install it "
                "with the node's version"
            )

        replace_sleep()
        if hello.link == "none":
            from ._execution._clock_reads import watch_clocks

            watch_clocks()
        if hello.has_guard and (node := self._port.peer()):
            _serial_lock.join_node(node, self._on_serial_port_locked)

        cls = Code(self._folder).load(hello.class_name)
        if is_program(cls) != (hello.link == "none"):
            raise ConfigError(
                f'{cls.__name__} is {"a" if is_program(cls) else "not a"} Program; link = "none" '
                "is required for programs only"
            )

        settings = {key: from_value(value) for key, value in hello.settings.items()}
        check_settings(cls, settings)
        self._members = members(cls)
        self._setters = setters(cls)
        if hello.has_guard:
            self._guard = Guard(self._ask, hello.link)
        self._long_setters = LongSetters(
            cls, self._guard, self.interrupts, self._announce_event, self._report_unfinished
        )
        self._node_repeats_setters = hello.repeats_setters
        self._long_setters.device_timeout = hello.timeout_ms / 1000 or 1.0
        if hello.has_guard:
            self._guard.install(cls)

        with self._guard.skipping_refused():
            self._driver = cls(**settings)
        self._getters = Getters(self._driver, self._report_doubt)
        with self._push_condition:
            self._pushes.start(hello.extra_credit)

        actor_errors = ActorErrors(self._driver) if is_program(cls) else None
        vars(self._driver).update(
            _push=self._push,
            _push_timed_columns=self._push_block,
            _hello=hello,
            _actor_errors=actor_errors,
        )
        self._transactions = Transactions(self._driver, self._ask, hello.timeout_ms / 1e3)
        self._actions = Actions(self._driver, actor_errors)
        self._events = Events(self._driver, self._announce_event, self._guard, self._transactions)
        vars(self._driver).update(
            _subscription_error=self._events.problem,
            _transactions=self._transactions,
            _labkeeper_events=self._events,
        )
        vars(self._driver).update(_long_setters=self._long_setters)
        self._provide_link(hello)
        return PROTOCOL

    def _on_serial_port_locked(self) -> None:
        if not self._until:
            self._port.limit_silence(NODE_SILENCE_MAX_S)

    def _provide_link(self, hello: Any) -> None:
        address = Address(hello.link, hello.address, parse_options(hello.link, hello.link_options))
        if hello.link == "tcp":
            self._driver.link = NodeLink(
                self, hello.timeout_ms, joins_queries=hello.receives_after_send
            )
            state_of(self._driver.link).use_gpib(address.options.get("gpib"))
        elif transport := TRANSPORTS.get(hello.link):
            # Only a bench has no guard. No node gives it turns on the link.
            self._transport = transport(
                address,
                hello.timeout_ms,
                is_exclusive=not hello.has_guard,
                retransmit_ms=hello.retransmit_ms,
            )
            self._driver.link = self._transport

    def _resume_setter(self) -> bool:
        try:
            self._long_setters.resume(self._driver)
        except DeviceError:
            self._report_doubt()  # The setter may have left a response unread.
            raise
        return self._long_setters.is_running

    def _description(self) -> dict[str, Any]:
        def named(*kinds: type) -> list[str]:
            return [name for name, member in self._members.items() if isinstance(member, kinds)]

        return {
            "read": named(Tag, Kept),
            "pushed": named(Pushed),
            "written": list(self._setters),
            "run": named(Action),
            "runs_steps": True,
            "subscribes": bool(self._events.subscriptions),
            "is_guarded": self._guard.is_active,
            "lacks_open": type(self._driver).open is Driver.open,
            "opens_links": True,
        }

    def _read(self, name: str) -> Any:
        self._long_setters.report_if_unfinished(name)
        return self._getters.call(name, self._fetch, self._may_reopen)

    def _may_reopen(self) -> bool:
        return not self._actions.is_running and not self._long_setters.is_running

    def _fetch(self, name: str) -> Any:
        """Returns a tag's value for the node. An array is sent in parts instead."""
        member = self._members[name]
        if isinstance(member, Kept):
            # The site compares it with the setpoint, so it must be the stored value.
            value = vars(self._driver).get(name, member.default)
        else:
            value = getattr(self._driver, name)()
        if member.element is None:
            return to_wire(member.plain(value))

        unit = member.keys.get("unit", "")
        for part in () if value is None else to_parts(name, value, member.element, unit):
            self.send(array_part=part)
        return pb.Value()

    def _probe(self, name: str) -> bool:
        """Calls a getter, and returns whether the instrument was seen to respond."""
        link_state = state_of(self._driver.link if has_link(self._driver) else Link())
        receipts = link_state.receipts
        reads = set[str]()

        def call_noting_reads(name: str) -> Any:
            with noting_reads(reads):
                return getattr(self._driver, name)()

        value = None
        with contextlib.suppress(DeviceError):
            value = self._getters.call(name, call_noting_reads, may_reopen=lambda: False)

        if has_link(self._driver):
            link_state.discard_late_responses()
            return link_state.receipts != receipts

        self._report_doubt()  # Only close() and open() can discard the input.
        return bool(reads) and value is not None

    def _value(self, write: Any) -> Any:
        member = self._members[write.tag]
        try:
            return member._typed(member.plain(from_value(write.value)))
        except TypeError:
            raise DeviceError(
                f"{write.tag} takes {member.kind.__name__}; update its type with `labkeeper driver "
                "tags`"
            ) from None

    def _write(self, write: Any, begin_by: int) -> None:
        member = self._members[write.tag]
        value = self._value(write)
        _check_not_late(begin_by)

        with self._guard.requested(member):
            if isinstance(member, Kept):
                vars(self._driver)[write.tag] = member._to_stored(from_value(write.value))
                self._transactions.drop_unstored(write.tag)
                if write.is_safe:
                    self._transactions.keep_safe(write.tag)
            elif isinstance(member, Action):
                self._actions.run_to_end(member, member.plain(value))
            else:
                with refused_values(self._driver.link):
                    getattr(self._driver, self._setters[write.tag])(value)

    def _action_step(self, request: Any, begin_by: int) -> dict[str, str]:
        _check_not_late(begin_by)
        with self._guard.requested(self._members[request.write.tag]):
            try:
                return self._transactions.run_step(request, self._run_step)
            except (WriteRefused, PartlyExecuted) as error:
                # A failure would tell the caller that the action has done nothing.
                return {"interrupted": printable(str(error))}

    def _run_step(self, request: Any) -> dict[str, str]:
        if request.step != request.START:
            return (
                self._actions.resume() if request.step == request.RESUME else self._actions.stop()
            )
        member = self._members[request.write.tag]
        assert isinstance(member, Action)
        # With named arguments, the value is only the default that the node has filled in.
        value = None if request.arguments else member.plain(self._value(request.write))
        return self._actions.start(member, value, request.arguments)


def _check_not_late(begin_by: int) -> None:
    if begin_by and time.clock_gettime_ns(time.CLOCK_BOOTTIME) >= begin_by:
        raise DeviceError("the command reached the driver's process too late, and was not started")


def take_port() -> Port:
    """Moves the port away from `print` and `input`: a socket to descriptor 3, or a host's two pipes
    to descriptors 3 and 4.
    """
    input_fd = os.dup(0)
    output_fd = input_fd if stat.S_ISSOCK(os.fstat(0).st_mode) else os.dup(1)
    with open(os.devnull) as devnull:
        os.dup2(devnull.fileno(), 0)
    os.dup2(2, 1)
    # Standard output has the encoding of a pipe, and raises for a character that this lacks.
    # Standard error escapes it.
    sys.stdout = sys.stderr
    # With a buffer, a message could wait in it while the descriptor is not readable.
    return Port(open(input_fd, "rb", buffering=0), open(output_fd, "wb", closefd=False))


def main() -> NoReturn:
    faulthandler.enable(all_threads=False)
    Runtime(take_port(), Path(sys.argv[1])).run()


if __name__ == "__main__":
    main()

"""Runs a driver's real process without a node, for tests and experiments."""

from __future__ import annotations

import contextlib
import json
import queue
import socket
import threading
import time
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import Any, Self

from .._formats._json import encode
from .._formats._time import seconds
from .._rpc._wire import from_value, pb, to_value
from ._authoring._program_bench import ProgramReport, ReplayMismatch, run_program
from ._authoring._simulation import Simulation, Write
from ._code import Code, is_program
from ._declarations._array import from_parts
from ._declarations._class import (
    Action,
    Pushed,
    Tag,
    Value,
    declared_cleanups,
    long_setters,
    members,
    setters,
)
from ._deployment._script import Script, open_code
from ._execution._port import PROTOCOL, ConfigError, failure, to_exception
from ._execution._process import Process
from ._links import _address
from ._links._link import DeviceError
from ._links._transports import open_socket
from ._twin import TwinServer, hang_up

__all__ = [
    "Bench",
    "Crashed",
    "ProgramReport",
    "ReplayMismatch",
    "Simulation",
    "Write",
    "run_program",
]

# A node's time limits for the process start and for open().
START_S = 30.0
OPEN_S = 10.0
# A node's grace period after each deadline.
GRACE_S = 1.0
# The pause between two requests for the next step of a long setter.
RESUME_S = 0.01


class Crashed(Exception):
    """The driver process has exited or hung. The message contains its traceback. The next call
    starts a new process.
    """


def _open(path: Path) -> Code:
    """A process can run only a project, so a single file is copied into one, as for `dev`."""
    code = open_code(path) if path.is_file() else Code(path)
    return Code(code.write_project()) if isinstance(code, Script) else code


class Bench:
    """Runs a driver process like a node does, but calls it only on request and holds no lease.

    Calls raise the driver's error (`TimeoutError`, `OSError` or `DeviceError`), or `Crashed`.

    Args:
        folder: The driver's project, or its single file.
        class_name: The driver's class, if the project has several.
        link: "tcp://HOST:PORT", a VISA address, a serial port, or "own". `{twin}` stands for the
            address of the class's twin.
        settings: The arguments of the driver's `__init__`. They can contain `{twin}` too.
        timeout: The device's timeout, in seconds, unless the class's `device_timeout` is longer.
        gate: Whether a TCP address belongs to a `labkeeper gate`. The bench then disconnects a node
            that uses the gate.

    Examples:
        >>> with Bench("examples/oven", timeout=30) as bench:
        ...     bench.read("temperature")
        21.0
    """

    run_program = staticmethod(run_program)

    def __init__(
        self,
        folder: str | Path = ".",
        class_name: str | None = None,
        *,
        link: str = "tcp://{twin}",
        settings: dict[str, Value] | None = None,
        timeout: float = 1.0,
        gate: bool = False,
    ) -> None:
        self._code = _open(Path(folder))
        self.cls = self._code.load(class_name)
        self.timeout = max(timeout, seconds(self.cls.device_timeout or 0))
        self.longest_silence = 0.0
        """The longest gap between messages of the process, in seconds. It is up to 0.5 s more than
        the longest hold of the GIL.
        """
        if is_program(self.cls):
            # A program has no instrument. Its bench offers only `run_program`.
            link = "own"
            settings = None

        kind = _address.parse(link.replace("{twin}", "localhost:1")).kind
        if kind in ("host", "none"):
            raise ConfigError(
                f"{link!r} is not a valid link for a bench; use {_address.LINK_HELP}, or own"
            )
        if gate and kind != "tcp":
            raise ConfigError(
                f"{link!r} cannot be a gate; give the gate's address as tcp://HOST:PORT"
            )

        self._server = TwinServer(self.cls) if "{twin}" in f"{link}{settings}" else None
        twin_address = self._server.address if self._server else ""
        self._link = _address.parse(link.replace("{twin}", twin_address))
        self._is_gate = gate
        _address.check_installed(str(self._link))
        self._settings = {
            key: to_value(
                value.replace("{twin}", twin_address) if isinstance(value, str) else value
            )
            for key, value in (settings or {}).items()
        }
        self._process: Process | None = None
        self._stream: socket.socket | None = None
        self._is_open = False
        self._pushed: dict[str, Value | None] = {}
        self._array_parts: list[Any] = []
        self._unfinished_setter = ""
        self._push_condition = threading.Condition()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        if self._server:
            self._server.close()

    @property
    def twin(self) -> Any:
        """The twin, which a test can inspect and modify. None with a real instrument."""
        return self._server.twin if self._server else None

    def read(self, tag: str) -> Any:
        """Returns the getter's result. For a pushed tag, returns the newest value, and waits for
        the first one.

        Args:
            tag: The name of the tag in the class.

        Examples:
            >>> bench.twin.temperature = 85
            >>> bench.read("temperature")
            85.0
        """
        self._require(
            tag,
            "tag",
            [name for name, member in members(self.cls).items() if not isinstance(member, Action)],
        )
        if isinstance(member := members(self.cls)[tag], Tag) and member.element is not None:
            self._call(self.timeout, read=tag)
            return (
                from_parts(self._array_parts, as_lists=member.is_list)
                if self._array_parts
                else None
            )
        if not isinstance(members(self.cls)[tag], Pushed):
            return from_value(self._call(self.timeout, read=tag).done)

        self._call(self.timeout, describe=True)  # Raises if the pushing thread has crashed.
        with self._push_condition:
            if not self._push_condition.wait_for(lambda: tag in self._pushed, self.timeout):
                raise TimeoutError("nothing was pushed")
            return self._pushed[tag]

    def write(self, tag: str, value: Value, *, wait: bool = True) -> None:
        """Calls a setter, and runs a long setter to its end. Limits are not checked, because the
        node enforces them.

        Args:
            tag: The name of the tag in the class.
            value: The value for the setter.
            wait: With False, a long setter runs only its first step. A test can then call its stop
                action, and check its cleanup.

        Examples:
            >>> bench.write("target", 180)
            >>> bench.read("target")
            180.0
        """
        self._require(tag, "setter for", list(setters(self.cls)))
        try:
            self._call(self.timeout, write={"tag": tag, "value": to_value(value)})
            if wait and tag in long_setters(self.cls):
                self._finish_setter(tag)
        except OSError:
            # The cleanup waits for a new connection, which a node would open by itself.
            if tag in declared_cleanups(self.cls):
                with contextlib.suppress(OSError, DeviceError):
                    self.open()
            raise

    def _finish_setter(self, tag: str) -> None:
        while self._call(self.timeout, resume_setter=True).done.boolean:
            time.sleep(RESUME_S)

        self._call(self.timeout, read=f"{tag}_done")
        if self._unfinished_setter:
            raise OSError(self._unfinished_setter)

    def run(
        self, tag: str, value: Value = True, *, arguments: Mapping[str, object] | None = None
    ) -> Any:
        """Calls an action to its end, and returns its result.

        Args:
            tag: The name of the action in the class.
            value: The value, for an action that takes one.
            arguments: The action's named arguments.

        Examples:
            >>> bench.run("self_test")["fan"]
            'ok'
        """
        steps = self.steps(tag, value, arguments=arguments)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value

    def steps(
        self, tag: str, value: Value = True, *, arguments: Mapping[str, object] | None = None
    ) -> Generator[str, None, Any]:
        """Calls an action step by step, and yields its progress. Closing the generator stops the
        action.

        An action that ends without a result, or exceeds its timeout, raises `OSError`. In a site,
        its outcome would be unknown.

        It has the parameters of `labkeeper.driver.bench.Bench.run`.

        Examples:
            >>> list(bench.steps("self_test"))
            ['testing the heater', 'testing the fan']
        """
        actions = {
            name: member for name, member in members(self.cls).items() if isinstance(member, Action)
        }
        self._require(tag, "action", list(actions))
        action = actions[tag]
        text = "" if arguments is None else encode(arguments, "the arguments")
        if text and action.kind is not bool:
            # Like a node, pass the argument as the value of the tag.
            named = json.loads(text)
            only = action.parameters.names[0]
            is_value = list(named) == [only] and type(named[only]) in (int, float, str)
            if is_value:
                value = named[only]
                text = ""
        end = time.monotonic() + seconds(action.keys.get("timeout", self.timeout))

        def step(name: str) -> Any:
            request = {
                "write": {"tag": tag, "value": to_value(value)},
                "arguments": text,
                "step": name,
            }
            return self._call(
                max(end - time.monotonic(), 0 if name == "START" else self.timeout), action=request
            ).action

        reply = step("START")
        while reply.HasField("yielded"):
            try:
                yield reply.yielded
                if time.monotonic() >= end:
                    raise TimeoutError(
                        f"{tag} was stopped after its timeout of "
                        f"{action.keys.get('timeout', self.timeout)}"
                    )
            except (GeneratorExit, TimeoutError):
                if self._process:
                    step("STOP")
                raise
            reply = step("RESUME")

        if reply.HasField("interrupted"):
            raise OSError(reply.interrupted)
        return json.loads(reply.returned or "null")

    def deliver(self, tag: str, value: Value | None) -> None:
        """Calls the `@on` methods of a tag with a reading.

        Args:
            tag: "SEGMENT/DEVICE/TAG".
            value: The reading's value. With None, the reading is bad.

        Examples:
            >>> bench.deliver("cryo/chiller-1/low_flow", True)
            >>> bench.read("target")
            0.0
        """
        self.open()
        change = {"tag": tag, "value": None if value is None else to_value(value)}
        for _ in range(self._call(self.timeout, change=change).done.integer):
            self._call(self.timeout, handle_event=True)

    def kill(self) -> None:
        """Kills the process, like an expired lease does. The twin keeps its state.

        Examples:
            >>> bench.twin.target = 120
            >>> bench.kill()
            >>> bench.read("target")
            120.0
        """
        if self._process:
            self._process.kill()
        self._process = None
        self._disconnect()

    def cut(self) -> None:
        """Breaks the driver's connection to the instrument.

        Examples:
            >>> bench.open()
            >>> bench.cut()
            >>> try:
            ...     bench.read("temperature")
            ... except OSError:
            ...     print("the connection is broken")
            the connection is broken
        """
        if self._stream:
            hang_up(self._stream)
        elif self._server:
            self._server.cut()

    def silence(self, is_silent: bool = True) -> None:
        """Makes the twin stop responding, or respond again.

        Args:
            is_silent: False lets it respond again.

        Examples:
            >>> bench.silence()
            >>> bench.silence(False)
            >>> bench.read("temperature")
            21.0
        """
        if not self._server:
            raise ConfigError("only a twin can be silenced")
        self._server.is_silent = is_silent

    def open(self) -> None:
        """Starts the process and calls `open()`, if that is not done yet. Every other call does
        this first.

        Examples:
            >>> bench.open()
        """
        if self._is_open:
            return
        if is_program(self.cls):
            raise ConfigError(
                f"{self.cls.__name__} is a program; test it with run_program, or in `labkeeper "
                "demo`"
            )

        if self._process:
            self._call(OPEN_S, close=False)
        else:
            self._start()
        if self._link.kind == "tcp":
            self._stream = open_socket(self._link.target, self.timeout, gate=self._is_gate)
        self._call(seconds(self.cls.open_timeout or OPEN_S + self.timeout), open=True)
        self._is_open = True

    def _require(self, tag: str, description: str, allowed: list[str]) -> None:
        if tag not in allowed:
            raise ConfigError(
                f"{self.cls.__name__} has no {description} {tag}; it has: "
                f"{', '.join(allowed) or 'none'}"
            )
        self.open()

    def _start(self) -> None:
        self._process = Process(self._code)
        self._pushed = {}
        self._responses: queue.SimpleQueue[Any] = queue.SimpleQueue()
        threading.Thread(
            target=self._listen, args=(self._process, self._responses, self._pushed), daemon=True
        ).start()
        hello = {
            "protocol": PROTOCOL,
            "class_name": self.cls.__name__,
            "settings": self._settings,
            "timeout_ms": int(self.timeout * 1000),
        }

        try:
            self._call(
                START_S,
                hello=hello
                | {
                    "link": self._link.kind,
                    "address": self._link.target,
                    "link_options": self._link.query,
                },
            )
        except Exception:
            self.kill()
            raise

    def _listen(
        self, process: Process, responses: queue.SimpleQueue[Any], pushed: dict[str, Value | None]
    ) -> None:
        received_at = None
        for message in process.messages():
            if received_at or message.HasField("hello"):
                before = received_at
                received_at = time.monotonic()
                self.longest_silence = max(
                    self.longest_silence, received_at - (before or received_at)
                )
            if not message.HasField("push"):
                responses.put(message)
                continue

            with self._push_condition:
                pushed.update(
                    (sample.tag, from_value(sample.value)) for sample in message.push.samples
                )
                self._push_condition.notify_all()
            process.send(pb.ToDriver(lease={"credit": len(message.push.samples)}))

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream = None
        self._is_open = False

    def _call(self, seconds: float, **request: Any) -> Any:
        assert self._process
        deadline = time.monotonic() + seconds
        remedy = (
            '; if open() needs that long, give the class an open_timeout such as "1min"'
            if "open" in request
            else ""
        )
        self._array_parts = []
        self._unfinished_setter = ""
        while True:
            if request:
                self._process.send(pb.ToDriver(**request))

            try:
                message = self._responses.get(timeout=max(0, deadline + GRACE_S - time.monotonic()))
            except queue.Empty:
                message = pb.FromDriver(ended=f"it hung for {seconds + GRACE_S:g} s{remedy}")

            match message.WhichOneof("kind"):
                case "send" | "receive":
                    wait = message.receive / 1000 if message.HasField("receive") else self.timeout
                    request = self._do_link_io(message, min(wait, deadline - time.monotonic()))
                case "array_part":
                    self._array_parts.append(message.array_part)
                    request = {}
                case "unfinished_setter":
                    self._unfinished_setter = message.unfinished_setter
                    request = {}
                case "ended":
                    self.kill()
                    raise Crashed(message.ended)
                case "failure":
                    if (
                        not isinstance(error := to_exception(message.failure), DeviceError)
                        or not self._is_open
                    ):
                        self._disconnect()
                    raise error
                case _:
                    return message

    def _do_link_io(self, message: Any, seconds: float) -> dict[str, Any]:
        """Performs the link I/O that the driver has requested."""
        try:
            if not self._stream:
                raise ConnectionError("the link is closed")

            if message.send.afresh:
                self._stream.setblocking(False)
                with contextlib.suppress(BlockingIOError):
                    self._stream.recv(65536)
            self._stream.settimeout(max(seconds, 0.001))
            if message.HasField("send"):
                self._stream.sendall(message.send.data)
                return {"received": b""}
            if data := self._stream.recv(16384):
                return {"received": data}
            raise ConnectionError("the connection to the instrument was closed")
        except OSError as error:
            return {"failure": failure(error)}

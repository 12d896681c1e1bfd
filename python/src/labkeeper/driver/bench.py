"""A driver's real process without a node, for tests and for trying it out."""

from __future__ import annotations

import contextlib
import queue
import socket
import threading
import time
from pathlib import Path
from typing import Any, Self

from .._wire import from_value, pb, to_value
from ._class import Action, Pushed, Value, members, setters
from ._code import Code, is_program
from ._link import DeviceError
from ._port import PROTOCOL, Misdeclared, failure, raised
from ._process import Process
from ._twin import TwinServer, hang_up, host_port

__all__ = ["Bench", "Crashed"]

# What a node allows for a start, for open(), and beyond each deadline.
START_S, OPEN_S, GRACE_S = 30.0, 10.0, 1.0


class Crashed(Exception):
    """The driver's process has ended or hung; the message has its traceback. The next call starts a new one."""


class Bench:
    """Keeps a driver's process as a node does, but calls it only when asked to, and holds no lease.

    `link` is "tcp://HOST:PORT" or "own". In it and in settings, `{twin}` stands for the address at which the class's twin is served.
    Calls raise what the driver has met (`TimeoutError`, `OSError`, `DeviceError`), or `Crashed`.
    """

    def __init__(
        self,
        folder: str | Path = ".",
        class_name: str | None = None,
        *,
        link: str = "tcp://{twin}",
        settings: dict[str, Value] | None = None,
        timeout: float = 1.0,
    ) -> None:
        self._code = Code(Path(folder))
        self.cls = self._code.load(class_name)
        self.timeout = timeout
        self.longest_silence = 0.0
        """Seconds for which the open process has said nothing: as long as a library held the interpreter's lock, or 0.5 s more."""
        if is_program(self.cls):
            raise Misdeclared(f"{self.cls.__name__} is a program, which needs a site; try it in `labkeeper demo`")
        if link != "own" and not link.startswith("tcp://"):
            raise Misdeclared(f"{link!r} is no link for a bench; write tcp://HOST:PORT or own")
        self._server = TwinServer(self.cls) if "{twin}" in f"{link}{settings}" else None
        at = self._server.address if self._server else ""
        self._address = None if link == "own" else host_port(link.removeprefix("tcp://").replace("{twin}", at))
        self._settings = {
            key: to_value(one.replace("{twin}", at) if isinstance(one, str) else one) for key, one in (settings or {}).items()
        }
        self._process: Process | None = None
        self._stream: socket.socket | None = None
        self._is_open = False
        self._pushed: dict[str, Value | None] = {}
        self._pushing = threading.Condition()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        if self._server:
            self._server.close()

    @property
    def twin(self) -> Any:
        """The twin, to be looked at and changed; None with a real instrument."""
        return self._server.twin if self._server else None

    def read(self, tag: str) -> Any:
        """What the getter returns; of a pushed tag the newest value, for the first of which it waits."""
        self._need(tag, "tag", [name for name, member in members(self.cls).items() if not isinstance(member, Action)])
        if not isinstance(members(self.cls)[tag], Pushed):
            return from_value(self._call(self.timeout, read=tag).done)
        self._call(self.timeout, describe=True)  # tells if the thread that pushes has crashed
        with self._pushing:
            if not self._pushing.wait_for(lambda: tag in self._pushed, self.timeout):
                raise TimeoutError("nothing was pushed")
            return self._pushed[tag]

    def write(self, tag: str, value: Value) -> None:
        """Calls a setter. Limits are a node's matter, and are not looked at."""
        self._need(tag, "setter for", list(setters(self.cls)))
        self._call(self.timeout, write={"tag": tag, "value": to_value(value)})

    def run(self, tag: str, value: Value = True) -> None:
        """Calls an action."""
        self._need(tag, "action", [name for name, member in members(self.cls).items() if isinstance(member, Action)])
        self._call(self.timeout, run={"tag": tag, "value": to_value(value)})

    def kill(self) -> None:
        """Ends the process as a lost lease does. The twin keeps its state."""
        if self._process:
            self._process.kill()
        self._process = None
        self._disconnect()

    def cut(self) -> None:
        """Breaks the link under the driver."""
        if self._stream:
            hang_up(self._stream)
        elif self._server:
            self._server.cut()

    def silence(self, is_silent: bool = True) -> None:
        """Has the twin stop answering, or answer again."""
        if not self._server:
            raise Misdeclared("only a twin can be silenced")
        self._server.is_silent = is_silent

    def open(self) -> None:
        """Starts the process and calls `open()`, as far as that is still to be done. Every call does this first."""
        if self._is_open:
            return
        if self._process:
            self._call(OPEN_S, close=True)
        else:
            self._start()
        if self._address:
            self._stream = socket.create_connection(self._address, self.timeout)
            self._stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._call(OPEN_S + self.timeout, open=True)
        self._is_open = True

    def _need(self, tag: str, what: str, among: list[str]) -> None:
        if tag not in among:
            raise Misdeclared(f"{self.cls.__name__} has no {what} {tag}; it has: {', '.join(among) or 'none'}")
        self.open()

    def _start(self) -> None:
        self._process, self._pushed = Process(self._code), {}
        self._said: queue.SimpleQueue[Any] = queue.SimpleQueue()
        threading.Thread(target=self._listen, args=(self._process, self._said, self._pushed), daemon=True).start()
        hello = {"protocol": PROTOCOL, "class_name": self.cls.__name__, "settings": self._settings, "timeout_ms": int(self.timeout * 1000)}
        try:
            self._call(START_S, hello=hello | {"link": "tcp" if self._address else "own"})
        except Exception:
            self.kill()
            raise

    def _listen(self, process: Process, answers: queue.SimpleQueue[Any], pushed: dict[str, Value | None]) -> None:
        heard = None
        for said in process.said():
            if heard or said.HasField("hello"):
                before, heard = heard, time.monotonic()
                self.longest_silence = max(self.longest_silence, heard - (before or heard))
            if not said.HasField("push"):
                answers.put(said)
                continue
            with self._pushing:
                pushed.update((sample.tag, from_value(sample.value)) for sample in said.push.samples)
                self._pushing.notify_all()
            process.send(pb.ToDriver(lease={"credit": len(said.push.samples)}))

    def _disconnect(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream, self._is_open = None, False

    def _call(self, seconds: float, **asked: Any) -> Any:
        assert self._process
        deadline = time.monotonic() + seconds
        while True:
            self._process.send(pb.ToDriver(**asked))
            try:
                said = self._said.get(timeout=max(0, deadline + GRACE_S - time.monotonic()))
            except queue.Empty:
                said = pb.FromDriver(ended=f"it hung for {seconds + GRACE_S:g} s")
            match said.WhichOneof("kind"):
                case "send" | "receive":
                    asked = self._carry(said, min(self.timeout, deadline - time.monotonic()))
                case "ended":
                    self.kill()
                    raise Crashed(said.ended)
                case "failure":
                    if not isinstance(error := raised(said.failure), DeviceError) or not self._is_open:
                        self._disconnect()
                    raise error
                case _:
                    return said

    def _carry(self, said: Any, seconds: float) -> dict[str, Any]:
        """Does on the link what the driver asks for."""
        try:
            if not self._stream:
                raise ConnectionError("the link is closed")
            if said.send.afresh:
                self._stream.setblocking(False)
                with contextlib.suppress(BlockingIOError):
                    self._stream.recv(65536)
            self._stream.settimeout(max(seconds, 0.001))
            if said.HasField("send"):
                self._stream.sendall(said.send.data)
                return {"received": b""}
            if data := self._stream.recv(16384):
                return {"received": data}
            raise ConnectionError("the connection to the instrument has ended")
        except OSError as error:
            return {"failure": failure(error)}

"""Runs real nodes and `labkeeper sim` on free ports of this host. It needs no pytest."""

from __future__ import annotations

import json
import os
import random
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import cache
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from typing import Any, Self, TypeVar

T = TypeVar("T")

# Long enough for a busy host.
DEADLINE_S = 60
_port_reservations: dict[int, socket.socket] = {}


def free_port() -> int:
    """Returns a port below the ephemeral range, so it stays free while its node is down. Binding
    the same UDP port reserves it.
    """
    while True:
        port = random.SystemRandom().randrange(10_000, 20_000)
        reservation = socket.socket(type=socket.SOCK_DGRAM)
        try:
            reservation.bind(("127.0.0.1", port))
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            reservation.close()
            continue
        _port_reservations[port] = reservation
        return port


def release_ports(ports: Iterable[int]) -> None:
    """Ends the reservations, each of which holds a file descriptor."""
    for port in ports:
        if reservation := _port_reservations.pop(port, None):
            reservation.close()


def until(condition: Callable[[], T | None], description: str, deadline: float = DEADLINE_S) -> T:
    """Polls the condition, and returns its first truthy result."""
    end = time.monotonic() + deadline
    while not (result := condition()):
        if time.monotonic() >= end:
            raise AssertionError(
                f"timed out after {deadline} s waiting until {description}; last seen: {result!r}"
            )
        time.sleep(0.05)
    return result


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def http(
    port: int,
    method: str,
    path: str,
    body: str | None = None,
    headers: dict[str, str] | None = None,
) -> tuple[HTTPResponse, bytes]:
    connection = HTTPConnection("127.0.0.1", port, timeout=DEADLINE_S)
    try:
        connection.request(method, path, body, headers or {"content-type": "application/json"})
        response = connection.getresponse()
        return response, response.read()
    finally:
        connection.close()


@cache
def _group_leader(_parent: int) -> subprocess.Popen[bytes]:
    """Starts a shell that kills its process group when its standard input closes, which is when
    this process exits in any way.

    A parent-death signal would be sent as soon as the *thread* that started a node ends. The kernel
    sends SIGHUP to an orphaned group that has a frozen member, so the shell ignores that signal.
    """
    script = "trap '' HUP; read line; kill -s KILL 0"
    return subprocess.Popen(
        ["/bin/sh", "-c", script],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        process_group=0,
    )


class Process:
    """A process that listens on a port and writes to the file `log` in its directory. It is killed
    when this process exits.
    """

    def __init__(
        self, program: str, directory: Path, env: Mapping[str, str], port: int | None = None
    ) -> None:
        self.program = program
        self.dir = directory
        self.env = env
        self.port = port or free_port()
        self.endpoint = f"127.0.0.1:{self.port}"
        self.arguments: list[object] = []
        self.process: subprocess.Popen[bytes] | None = None
        self._is_frozen = False
        directory.mkdir(parents=True, exist_ok=True)

    @property
    def is_running(self) -> bool:
        """Whether the process is neither dead nor frozen."""
        return self.process is not None and self.process.poll() is None and not self._is_frozen

    def start(self) -> None:
        """Starts the process, and waits until it listens.

        Examples:
            >>> node = site.nodes["lab-c"]
            >>> node.kill()
            >>> node.start()
        """
        with (self.dir / "log").open("ab") as log:
            command = [self.program, *map(str, self.arguments)]
            group = _group_leader(os.getpid()).pid
            process = subprocess.Popen(
                command,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=group,
            )

        self.process = process
        self._is_frozen = False
        until(
            lambda: process.poll() is not None or is_listening(self.port),
            f"{self.dir.name} listens",
        )
        if process.poll() is not None:
            raise AssertionError(f"{self.dir.name} did not start: {(self.dir / 'log').read_text()}")

    def kill(self) -> None:
        """Kills the process with SIGKILL, and waits until it has ended.

        Examples:
            >>> site.nodes["lab-c"].kill()
        """
        if self.process:
            self.process.kill()
            self.process.wait()

    def freeze(self) -> None:
        """Sends SIGSTOP, and returns when every thread of the process has stopped. Threads can run
        for a while after the signal is sent.

        Examples:
            >>> site.nodes["lab-c"].freeze()
        """
        # The kernel reports each stop only once, so a second wait would never end.
        if self.process is None or not self.is_running:
            return
        self._signal(signal.SIGSTOP)
        # If the process exits meanwhile, `Popen` may collect its status first.
        with suppress(ChildProcessError):
            _, status = os.waitpid(self.process.pid, os.WUNTRACED)
            if not os.WIFSTOPPED(status):
                self.process.returncode = os.waitstatus_to_exitcode(status)

    def thaw(self) -> None:
        """Lets a frozen process continue.

        Examples:
            >>> node = site.nodes["lab-c"]
            >>> node.freeze()
            >>> node.thaw()
        """
        self._signal(signal.SIGCONT)

    def _signal(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)
            self._is_frozen = number == signal.SIGSTOP


class Node(Process):
    """A node. `more` is appended to the [node] table. `proxy_for` returns the address to advertise
    instead of the node's own.
    """

    def __init__(
        self,
        program: str,
        directory: Path,
        env: Mapping[str, str],
        more: str,
        proxy_for: Callable[[Node], str] | None,
    ) -> None:
        super().__init__(program, directory, env)
        self.name = directory.name
        self.http_port = free_port()
        self.data = directory / "data"
        self.advertised = proxy_for(self) if proxy_for else self.endpoint
        self.arguments = ["node", "--config", directory / "node.toml"]
        (directory / "node.toml").write_text(
            f'[listen]\ngrpc = "{self.endpoint}"\nhttp = "127.0.0.1:{self.http_port}"\n'
            f'[advertise]\ngrpc = "{self.advertised}"\nhttp = "http://127.0.0.1:{self.http_port}"\n'
            f'[node]\nname = "{self.name}"\ndata_dir = "data"\nreach = ["*"]\n{more}\n'
        )

    def __repr__(self) -> str:
        return f"<Node {self.name}>"


class Cluster:
    """A context manager that runs a site with the configuration `text`, exactly as it is written.

    With `simulate`, it also runs `labkeeper sim` at the devices' addresses. With `closed`, the site
    requires authentication.
    """

    def __init__(
        self,
        program: str,
        directory: Path,
        text: str,
        names: Iterable[str],
        *,
        simulate: bool,
        node_toml: str = "",
        env: Mapping[str, str] | None = None,
        proxy_for: Callable[[Node], str] | None = None,
        closed: bool = False,
    ) -> None:
        self.program = program
        self.dir = directory
        self.text = text
        self.closed = closed
        self._simulate = simulate
        self.env = {
            name: value for name, value in os.environ.items() if not name.startswith("LABKEEPER_")
        }
        self.env |= {"LABKEEPER_CREDENTIALS": str(self.dir / "credentials.toml"), **(env or {})}
        self.nodes = {
            name: Node(program, self.dir / name, self.env, node_toml, proxy_for) for name in names
        }
        self.endpoints = self.env["LABKEEPER_ENDPOINTS"] = ",".join(
            node.advertised for node in self.nodes.values()
        )
        self.plant = Process(program, self.dir / "plant", self.env)

    def __enter__(self) -> Self:
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in (*self.nodes.values(), self.plant):
            process.kill()

    def _start(self) -> None:
        if self._simulate:
            file = self.plant.dir / "site.toml"
            writes = self.plant.dir / "writes.jsonl"
            file.write_text(self.text, "utf-8")
            self.plant.arguments = [
                "sim",
                "--site",
                file,
                "--control",
                self.plant.endpoint,
                "--write-log",
                writes,
            ]
            self.plant.start()

        first, *others = self.nodes.values()
        first.start()
        self.cli(
            "cluster",
            "init",
            "--endpoint",
            first.endpoint,
            *(["--closed", "--admin", "ann"] if self.closed else []),
        )

        for node in others:
            node.start()
            code = (
                ["--code", self.json("cluster", "invite", "--endpoint", first.endpoint)["code"]]
                if self.closed
                else []
            )
            self.cli(
                "cluster", "join", "--to", first.advertised, "--endpoint", node.endpoint, *code
            )

        if self.text:
            self.apply(self.text)

    def cli(self, *arguments: object) -> str:
        """Runs a CLI command that must succeed, and returns its output.

        Args:
            *arguments: The arguments of `labkeeper`.

        Examples:
            >>> "furnace" in site.cli("cluster", "status")
            True
        """
        command = [self.program, "--timeout", "30s", *map(str, arguments)]
        result = subprocess.run(
            command, env=self.env, capture_output=True, text=True, stdin=subprocess.DEVNULL
        )
        if result.returncode:
            raise AssertionError(f"{arguments}: {result.stdout}{result.stderr}")
        return result.stdout

    def json(self, *arguments: object) -> Any:
        """Runs a CLI command with `--json`, and returns its parsed output. The command must
        succeed.

        Args:
            *arguments: The arguments of `labkeeper`.

        Examples:
            >>> len(site.json("cluster", "status")["segments"])
            3
        """
        return json.loads(self.cli(*arguments, "--json"))

    def apply(self, text: str) -> None:
        (self.dir / "site.toml").write_text(text, "utf-8")
        self.cli("site", "apply", self.dir / "site.toml")

    def status(self) -> Any:
        return self.json("cluster", "status")

    def leader(self) -> Node:
        return self.nodes[until(lambda: self.status()["leader"], "there is a leader")]

    def owner(self, segment: str) -> Node:
        def name() -> str | None:
            return next(
                (entry["owner"] for entry in self.status()["segments"] if entry["name"] == segment),
                None,
            )

        return self.nodes[until(name, f"{segment} has an owner")]

    def fault(self, device: str, fault: str | None) -> None:
        """Injects a fault into a simulated Modbus or line device.

        Args:
            device: The device's name.
            fault: A fault such as "no_answer" or "slow:250". `None` clears the fault.

        Examples:
            >>> site.fault("chiller-2", "no_answer")
            >>> site.lab.measure("cryo/chiller-2/flow").is_bad
            True
            >>> site.fault("chiller-2", None)
        """
        response, body = http(
            self.plant.port,
            "POST" if fault else "DELETE",
            f"/devices/{device}/fault",
            json.dumps({"fault": fault}),
        )
        if response.status >= 300:
            raise ValueError(body.decode())

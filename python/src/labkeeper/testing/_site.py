"""A user's site with simulated devices, in which a test can kill and freeze nodes."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import threading
import tomllib
import warnings
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from pathlib import Path
from typing import Any, ParamSpec, TypeVar

from .._client._sync import Lab, execute_plan
from .._rpc._wire import Value, enum_name, from_value
from . import _config
from ._cluster import DEADLINE_S, Cluster, Node, Process, free_port, release_ports, until
from ._drivers import Drivers

P = ParamSpec("P")
T = TypeVar("T")

DEMO = Path(__file__).with_name("demo.toml")
# The most commands that a node lists.
_COMMANDS_MAX = 1_000
_UNREAD = ("bad:not_yet_read", "bad:not_owned")


class NotSimulatedWarning(UserWarning):
    """A device of the site has no simulator, so its tags are bad."""


def find_program() -> str:
    """Returns the path of the program: $LABKEEPER_BIN, the one from `labkeeper[node]`, or the one
    on the PATH.
    """
    if program := os.environ.get("LABKEEPER_BIN"):
        return program

    try:
        from labkeeper_node import PROGRAM  # type: ignore[import-not-found, unused-ignore]
    except ImportError:
        if program := shutil.which("labkeeper"):
            return program

        remedy = "install 'labkeeper[node]', or set LABKEEPER_BIN to its path"
        if sys.platform != "linux":
            remedy = (
                "nodes run only on Linux, so run this test there, or use the `bench` fixture, "
                "which needs no node"
            )
        raise FileNotFoundError(f"the program labkeeper is missing: {remedy}") from None
    return str(PROGRAM)


class Site(Cluster):
    """A context manager that runs a site on real nodes with simulated devices.

    Args:
        directory: The folder for its files and logs.
        file: The site.toml. The default is the demo lab.
        nodes: The number of nodes, from 1 to 5.
        drivers: Python drivers are searched in and below these folders, and then the file's folder.
        settings: Replaces arguments of the drivers' `__init__`, by device. `{twin}` stands for the
            address of the driver's twin.

    Examples:
        >>> with Site("trial", nodes=1) as site:
        ...     site.lab.set("furnace/psu-1/voltage_setpoint", 5, wait="verified").state
        'verified'
    """

    def __init__(
        self,
        directory: str | Path,
        file: str | Path | None = None,
        *,
        nodes: int = 3,
        drivers: Iterable[str | Path] = (),
        settings: Mapping[str, dict[str, Value]] | None = None,
    ) -> None:
        if not 1 <= nodes <= 5:
            raise ValueError(
                f"nodes={nodes}: a test site has 1 to 5 nodes, and needs 3 to survive the loss of "
                "one"
            )

        program = find_program()
        directory = Path(directory).absolute()
        file = Path(file or DEMO).absolute()
        self._original = _read(program, file)
        if unknown := (settings or {}).keys() - self._original.get("devices", {}).keys():
            raise ValueError(f"settings: {file} has no device {min(unknown)}")

        self._drivers = Drivers(
            directory / "drivers", [*map(Path, drivers), file.parent], settings or {}
        )
        self._gates: list[Process] = []
        self._ports: list[int] = []
        homes = [
            segment["home"]
            for segment in self._original.get("segments", {}).values()
            if "home" in segment
        ]
        names = list(dict.fromkeys([*homes, *(f"lab-{letter}" for letter in "abcde")]))[:nodes]
        # A single node needs no fast failover, and must not lose its lease on a busy host.
        node_toml = '[drivers]\ndir = "../../drivers"\n' + (
            '[timing]\nlease = "10s"' if nodes == 1 else ""
        )
        # The twins run in this process, so `labkeeper sim` must not find any driver.
        env = {"LABKEEPER_DRIVERS": str(directory / "no-drivers")}
        super().__init__(
            program, directory / "run", "", names, simulate=True, node_toml=node_toml, env=env
        )
        self.lab = Lab(self.endpoints, actor="test", timeout=DEADLINE_S)
        """A client of this site."""
        self.unsimulated: dict[str, str] = {}
        """The reason for each device that has no simulator."""

    def start(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Calls a function in a thread, so that the test can cause faults meanwhile.
        `result(timeout=...)` returns or raises its result.

        Args:
            function: The function to call.
            *args: Its arguments.
            **kwargs: Its keyword arguments.

        Examples:
            >>> running = site.start(
            ...     site.lab.set, "furnace/psu-1/voltage_setpoint", 5, wait="verified"
            ... )
            >>> running.result(timeout=60).state
            'verified'
        """
        future: Future[T] = Future()

        def run() -> None:
            try:
                future.set_result(function(*args, **kwargs))
            except BaseException as error:
                future.set_exception(error)

        future.set_running_or_notify_cancel()
        threading.Thread(target=run, daemon=True).start()
        return future

    def kill(self, node: Node | str) -> None:
        """Kills a node with SIGKILL.

        Args:
            node: The node or its name.

        Examples:
            >>> site.kill("lab-c")
            >>> site.nodes["lab-c"].is_running
            False
        """
        self._node(node).kill()

    def freeze(self, node: Node | str) -> None:
        """Stops a node with SIGSTOP, and waits until it has stopped. Its connections stay open.

        Args:
            node: The node or its name.

        Examples:
            >>> site.freeze("lab-c")
            >>> site.nodes["lab-c"].is_running
            False
        """
        self._node(node).freeze()

    def thaw(self, node: Node | str) -> None:
        """Lets a frozen node continue.

        Args:
            node: The node or its name.

        Examples:
            >>> site.freeze("lab-c")
            >>> site.thaw("lab-c")
        """
        self._node(node).thaw()

    def restart(self, node: Node | str) -> None:
        """Starts a node again with its data. It is killed first if it still runs.

        Args:
            node: The node or its name.

        Examples:
            >>> site.restart("lab-c")
            >>> site.nodes["lab-c"].is_running
            True
        """
        self.kill(node)
        self._node(node).start()

    def owner(self, segment: str) -> Node:
        """Returns the node that owns a segment. If the owner was killed or frozen, it waits for the
        successor.

        Args:
            segment: The segment's name.

        Examples:
            >>> owner = site.owner("furnace")
            >>> site.kill(owner)
            >>> site.owner("furnace") is owner
            False
        """
        if segment not in (segments := self._original.get("segments", {})):
            raise ValueError(f"the site has no segment {segment}; it has: {', '.join(segments)}")
        return self._running(
            lambda: super(Site, self).owner(segment), f"a running node owns {segment}"
        )

    def leader(self) -> Node:
        """Returns the Raft leader. If the leader was killed or frozen, it waits for the successor.

        Examples:
            >>> site.leader().is_running
            True
        """
        return self._running(super().leader, "a running node leads")

    def writes(self, tag: str) -> list[Value | None]:
        """Returns the value of each setpoint or action that the device acknowledged, oldest first.
        A ramp counts once, with its target.

        Args:
            tag: The setpoint or action.

        Examples:
            >>> outcome = site.lab.set("vacuum/gas-1/argon_setpoint", 50, wait="verified")
            >>> site.writes("vacuum/gas-1/argon_setpoint")
            [50]
        """
        self.lab.get(tag)  # Refuses an unknown tag.
        commands = execute_plan(
            self.lab,
            lambda session: session.read_local("CommandService/ListCommands", limit=_COMMANDS_MAX),
        ).commands
        if len(commands) == _COMMANDS_MAX:
            raise ValueError(
                f"writes() covers fewer than {_COMMANDS_MAX} commands of the whole site: use "
                f"lab.history('{tag}@setpoint')"
            )

        return [
            from_value(command.value)
            for command in reversed(commands)
            if command.tag == tag
            and any(
                enum_name("CommandState", step.state) in ("written", "verified")
                for step in command.steps
            )
        ]

    def twin(self, device: str) -> Any:
        """Returns the twin of a Python device, which a test can inspect and modify.

        Args:
            device: The device's name.

        Examples:
            >>> def test_oven_overheats(site: Site) -> None:
            ...     site.twin("oven").temperature = 400
            ...     site.lab.until("hall/oven/temperature", above=300, timeout="1min")
        """
        if device not in self._drivers.twins:
            raise ValueError(
                f"{device} has no twin; these devices have one: "
                f"{', '.join(self._drivers.twins) or 'none'}"
            )
        return self._drivers.twins[device].twin

    def apply(self, text: str) -> None:
        """Refuses any other configuration than the simulated one, because its addresses could be
        those of real devices.

        Args:
            text: The configuration, which must be `site.text`.

        Examples:
            >>> site.apply(site.text)
        """
        if text != self.text:
            raise ValueError(
                "a test site keeps its configuration: start another site with the other file"
            )
        super().apply(text)

    def status(self) -> Any:
        """Returns `labkeeper cluster status --json`, from a running node.

        Examples:
            >>> len(site.status()["nodes"])
            3
        """
        if not (
            endpoints := ",".join(node.endpoint for node in self.nodes.values() if node.is_running)
        ):
            raise AssertionError("no node is running: restart or thaw one")
        return self.json("cluster", "status", "--endpoint", endpoints)

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        for gate in self._gates:
            gate.kill()
        self._drivers.close()
        self.lab.close()
        release_ports(
            [
                *self._ports,
                self.plant.port,
                *(port for node in self.nodes.values() for port in (node.port, node.http_port)),
            ]
        )

    def _start(self) -> None:
        simulation = _config.simulate(self._original, self._new_address, self._drivers.connect)
        self.text = _config.to_toml(simulation.site)
        self.unsimulated = simulation.unsimulated
        for name, reason in self.unsimulated.items():
            warnings.warn(
                f"{name} is not simulated, so its tags are bad: {reason}",
                NotSimulatedWarning,
                stacklevel=1,
            )

        for address, device in simulation.gates.items():
            port = int(address.rpartition(":")[2])
            gate = Process(self.program, self.dir / f"gate-{port}", self.env, port)
            gate.arguments = [
                "gate",
                "--listen",
                address,
                "--device",
                device,
                "--state",
                gate.dir / "state",
            ]
            self._gates.append(gate)
            gate.start()

        super()._start()
        self._wait_for_first_readings()
        until(self._interlocks_are_evaluated, "every interlock has been evaluated")

    def _interlocks_are_evaluated(self) -> bool:
        """An interlock blocks writes until its first verdict. One that needs a pushed or unpolled
        tag may never get it.
        """
        unread = [
            tag for tag, reading in self.lab.read_all("**").items() if reading.quality in _UNREAD
        ]
        pending = (
            interlock
            for interlock in self.json("interlocks")["interlocks"]
            if interlock["state"] == "unknown"
        )
        return all(any(tag in interlock["require"] for tag in unread) for interlock in pending)

    def _wait_for_first_readings(self) -> None:
        unread: set[str] = set()
        for name, device in self._original.get("devices", {}).items():
            keys = _config.with_profile(self._original, device)
            for tag, tag_keys in keys.get("tags", {}).items():
                is_polled = (
                    tag_keys.get("access") != "w" and not {"pushed", "poll"} & tag_keys.keys()
                )
                if (
                    is_polled
                    and name not in self.unsimulated
                    and tag not in keys.get("without", ())
                ):
                    unread.add(f"{keys['segment']}/{name}/{tag}")

        def all_are_read() -> bool:
            readings = self.lab.read_all("**")
            unread.difference_update(
                tag for tag in readings if readings[tag].quality not in _UNREAD
            )
            return not unread

        try:
            until(all_are_read, "every tag has been read")
        except AssertionError as error:
            error.add_note(
                f"{len(unread)} tags are unread, such as {min(unread)}; the logs are in {self.dir}"
            )
            raise

    def _new_address(self) -> str:
        self._ports.append(free_port())
        return f"127.0.0.1:{self._ports[-1]}"

    def _node(self, node: Node | str) -> Node:
        if isinstance(node, str) and node not in self.nodes:
            raise ValueError(f"the site has no node {node}; it has: {', '.join(self.nodes)}")
        return self.nodes[node] if isinstance(node, str) else node

    @staticmethod
    def _running(find: Callable[[], Node], description: str) -> Node:
        return until(lambda: node if (node := find()).is_running else None, description)


def _read(program: str, file: Path) -> _config.Table:
    """Parses a site file. The program checks it first, so that an error names a line of the user's
    file.
    """
    checked = subprocess.run(
        [program, "site", "check", file], capture_output=True, text=True, stdin=subprocess.DEVNULL
    )
    if checked.returncode:
        raise ValueError(f"{checked.stdout}{checked.stderr}".strip())
    raw = file.read_bytes()
    return tomllib.loads(
        raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
    )

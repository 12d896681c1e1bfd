"""The node's process: its ports, node.toml, start, log and stop."""

from __future__ import annotations

import collections
import contextlib
import json
import logging.handlers
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable

from .._rpc._core import DEV_NODE
from ..driver._deployment._deploy import Cli, DeployFailed
from ..driver._execution._port import ConfigError
from .folder import Folder

# The distance from the gRPC port to the HTTP port, as in the defaults 7600 and 7680.
HTTP_OFFSET = 80
# A start reads the log, which takes seconds. This leaves room for a busy host.
START_S = 60
# A stop gives actions and `close()` less than ten seconds, and then writes the history.
STOP_S = 30
# Two files of this size hold days of ordinary output, and a quarter of an hour of a driver that
# prints in a loop.
LOG_BYTES_MAX = 10_000_000

# No other node can take over, so a long lease costs nothing. It tolerates a busy laptop, and a
# library that blocks the interpreter.
_NODE_TOML = """\
# `labkeeper dev` writes this file at each start.
[node]
name = "{name}"
data_dir = "data"
reach = ["*"]
[listen]
grpc = "127.0.0.1:{grpc}"
http = "127.0.0.1:{http}"
[drivers]
dir = "drivers"
[history]
keep = "3650d"
[timing]
lease = "10s"
"""


def cli_at(program: str, port: int) -> Cli:
    return Cli([program, f"--endpoint=127.0.0.1:{port}", f"--timeout={START_S}s"])


def web_ui(port: int) -> str:
    return f"http://127.0.0.1:{port + HTTP_OFFSET}"


def _is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def choose_port(first: int) -> int:
    """Returns the first gRPC port that is free together with its HTTP port."""
    for port in range(first, first + HTTP_OFFSET):
        if _is_free(port) and _is_free(port + HTTP_OFFSET):
            return port
    raise ConfigError(
        f"no port from {first} to {first + HTTP_OFFSET - 1} is available; choose others with --port"
    )


def _mark_as_dev(port: int) -> socket.socket:
    """Returns an abstract socket, by which the command line recognizes the port as that of a
    `labkeeper dev`. Its name disappears with this process.
    """
    marker = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    with contextlib.suppress(OSError):  # Another `dev` was faster, so the node will fail to listen.
        marker.bind(f"\0labkeeper-dev-127.0.0.1:{port}")
    return marker


class Node:
    """Starts the process, which the kernel kills if this one dies. `on_log` gets each line of the
    log, in another thread.
    """

    def __init__(
        self, program: str, folder: Folder, port: int, on_log: Callable[[str], None]
    ) -> None:
        self.cli = cli_at(program, port)
        self._port = port
        self._log_file = folder.path / "node.log"
        self._marker = _mark_as_dev(port)
        config = folder.path / "node.toml"
        config.write_text(_NODE_TOML.format(name=DEV_NODE, grpc=port, http=port + HTTP_OFFSET))
        # In a session of its own, it does not get the terminal's Ctrl-C, and can still write safe
        # values after that.
        self._process = subprocess.Popen(
            [program, "node", "--config", config, "--end-with", str(os.getpid())],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self._last_line: collections.deque[str] = collections.deque(maxlen=1)
        self._reader = threading.Thread(target=self._read_log, args=(on_log,), daemon=True)
        self._reader.start()

    def _read_log(self, on_log: Callable[[str], None]) -> None:
        assert self._process.stdout
        log = logging.handlers.RotatingFileHandler(
            self._log_file, maxBytes=LOG_BYTES_MAX, backupCount=1, encoding="utf-8"
        )
        for raw in self._process.stdout:
            self._last_line.append(line := raw.decode(errors="replace").rstrip())
            log.emit(logging.makeLogRecord({"msg": line}))
            on_log(line)

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def check_is_running(self) -> None:
        if not self.is_running:
            self._reader.join(1)
            reason = (
                "".join(self._last_line)
                if self._process.returncode > 0
                else f"status {self._process.returncode}"
            )
            raise DeployFailed(
                f"the node has exited, and the outputs stay as they are: {reason}\n"
                f"its log is {self._log_file}"
            )

    def form_site(self) -> None:
        """Waits until the node listens, and makes it a site of one node unless it is one."""
        deadline = time.monotonic() + START_S
        while True:
            self.check_is_running()
            try:
                socket.create_connection(("127.0.0.1", self._port), 1).close()
                # It fails until the node has elected itself.
                status = json.loads(self.cli.query("cluster", "status", "--json"))
                break
            except (OSError, DeployFailed) as error:
                if time.monotonic() > deadline:
                    raise DeployFailed(
                        f"the node is not ready after {START_S} s: {error}\n"
                        f"its log is {self._log_file}"
                    ) from None
            time.sleep(0.1)

        if not status["initialised"]:
            self.cli.query("cluster", "init")

    def stop(self) -> None:
        self._process.terminate()
        try:
            self._process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._reader.join(1)
        self._marker.close()

"""A driver process under a host or a bench. It is the same runtime that nodes start, but on pipes,
which also work on Windows.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Any

from ..._rpc._wire import pb
from .._code import Code
from ._port import Port

if sys.platform == "win32":
    from ._job import Job

# Longer lines of output are passed on in pieces.
LINE_BYTES_MAX = 2_000
# The packages come first on the path. `addsitedir` processes their .pth files, which pywin32 needs.
_WITH_PACKAGES = (
    "import runpy, site, sys; folder, module = sys.argv.pop(1), sys.argv.pop(1); "
    "sys.path.insert(0, folder); site.addsitedir(folder); runpy.run_module(module, "
    "run_name='__main__', alter_sys=True)"
)


class ProcessTree:
    """Runs a Python module, with the packages in a folder if there is one. It can be killed with
    all its children.
    """

    def __init__(
        self, module: str, arguments: list[str], packages: Path | None, *, pipes_stderr: bool
    ) -> None:
        start = ["-c", _WITH_PACKAGES, str(packages), module] if packages else ["-m", module]
        self.child = subprocess.Popen(
            [sys.executable, "-P", "-u", *start, *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE if pipes_stderr else None,
            env=os.environ | {"PYTHONIOENCODING": "utf-8"} if pipes_stderr else None,
            start_new_session=True,
        )
        self.pid = self.child.pid
        self._kill_lock = threading.Lock()
        if sys.platform == "win32":
            self._job = Job(self.pid)

    def kill(self) -> None:
        """Kills the process, and waits until it has exited."""
        with self._kill_lock:
            if self.child.returncode is not None:
                return
            if sys.platform == "win32":
                self._job.kill()
            else:
                with contextlib.suppress(OSError):
                    os.killpg(self.pid, signal.SIGKILL)
            self.child.kill()
            self.child.wait()


def forward_lines(pipe: IO[bytes], show: Callable[[str], None]) -> None:
    with pipe:
        while line := pipe.readline(LINE_BYTES_MAX):
            show(line.decode(errors="replace").rstrip())


class Process(ProcessTree):
    """The runtime of one driver. Its output goes to `show`, or else to standard error."""

    def __init__(
        self, code: Code, packages: Path | None = None, show: Callable[[str], None] | None = None
    ) -> None:
        super().__init__(
            "labkeeper.driver._runtime", [str(code.folder)], packages, pipes_stderr=show is not None
        )
        assert self.child.stdout and self.child.stdin
        self._pipes = self.child.stdout, self.child.stdin
        self._port = Port(*self._pipes)
        self._is_stopped = False
        if show:
            threading.Thread(
                target=forward_lines, args=(self.child.stderr, show), daemon=True
            ).start()

    def stop(self) -> None:
        """Kills a process that is not needed any more. Its exit is not described as a crash."""
        self._is_stopped = True
        self.kill()

    def send(self, message: Any) -> None:
        """Sends a message. Errors are ignored, because `messages` reports the exit of the
        process.
        """
        with contextlib.suppress(OSError, ValueError):
            self._port.send(message)

    def messages(self) -> Iterator[Any]:
        """Yields all messages from the process. The last one describes its exit."""
        with contextlib.suppress(OSError):
            while True:
                yield self._port.receive(pb.FromDriver)

        was_stopped = self._is_stopped
        self.kill()
        for pipe in self._pipes:
            with contextlib.suppress(OSError):
                pipe.close()

        if was_stopped:
            yield pb.FromDriver(ended="the host stopped it at the end of its connection")
            return

        status = self.child.returncode
        yield pb.FromDriver(
            ended=(
                "its process ended with "
                f"{f'signal {-status}' if status < 0 else f'exit status {status}'}"
            )
        )

"""Runs `labkeeper demo` with one node."""

import contextlib
import os
import subprocess

from harness import PROGRAM, until

import labkeeper


@contextlib.contextmanager
def demo(folder, base_port, **variables):
    env = {
        name: value for name, value in os.environ.items() if name != "LABKEEPER_DRIVERS"
    } | variables
    command = [
        PROGRAM,
        "demo",
        "--nodes",
        "1",
        "--dir",
        folder / "demo",
        "--base-port",
        str(base_port),
    ]
    with (
        (folder / "log").open("w") as log,
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env
        ) as process,
    ):
        try:
            until(
                lambda: "http://" in (folder / "log").read_text() or process.poll() is not None,
                "the demo has started",
            )
            assert process.poll() is None, (folder / "log").read_text()
            with labkeeper.connect(f"127.0.0.1:{base_port}", timeout=60) as lab:
                yield lab
        finally:
            process.terminate()

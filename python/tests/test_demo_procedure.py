"""The demo's procedure runs, also after the demo is resumed with another directory of drivers. The
demo needs no Python.
"""

import contextlib
import os
import subprocess
import sys

from harness import PROGRAM, until
from test_node_wheel import port  # noqa: F401 (a fixture)

import labkeeper

SETPOINT = "cryo/chiller-1/temperature_setpoint"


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


def test_procedure_records_rows_after_a_resume_with_other_drivers(tmp_path, port):  # noqa: F811
    with demo(tmp_path, port, LABKEEPER_PYTHON=sys.executable) as lab:
        lab.until("cryo/step-response/state", lambda state: state == "idle", timeout=60)
    with demo(
        tmp_path, port, LABKEEPER_PYTHON=sys.executable, LABKEEPER_DRIVERS=str(tmp_path / "drivers")
    ) as lab:
        before = lab.until(SETPOINT, lambda value: value > 0, timeout=60).value
        run = lab.wait_run(lab.start_run("cryo/step-response", {"points": 2}))
        data = lab.load_run(run)
        assert (len(data["temperature"]), data.units["temperature"]) == (2, "degC")
        assert lab.measure(SETPOINT).value == before


def test_demo_starts_without_python_and_says_so(tmp_path, port):  # noqa: F811
    with demo(tmp_path, port, LABKEEPER_PYTHON=str(tmp_path / "missing")) as lab:
        lab.until(SETPOINT, lambda value: value > 0, timeout=60)
        assert not [tag for tag in lab.read_all("cryo/**") if "step-response" in tag]
    log = (tmp_path / "log").read_text()
    assert "hint: the demo starts without its Python program" in log
    assert "LAB5001" not in log

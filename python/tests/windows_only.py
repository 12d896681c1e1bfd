"""The cases that need Windows. `make python-windows` runs them with CPython under wine, together
with test_driver_host.py.
"""

import xml.etree.ElementTree as ElementTree

import pytest
from computer import HEATER, WINDOWS, Computer
from conftest import LONG_LEASE
from harness import Site, until
from hosted_heater import PID, assert_controls, deploy
from rigging import HEAD, good
from site_admin import admin_token, client

from labkeeper.driver._code import Code
from labkeeper.driver._deployment import _remote

assert WINDOWS, "run `make python-windows`"

# It calls a DLL, starts a helper program as some vendor libraries do, and follows a tag.
VENDOR = (
    HEATER.replace(
        "import os\n", "import ctypes, subprocess, sys\nfrom labkeeper.driver import on\n"
    ).replace("os.getpid()", "ctypes.windll.kernel32.GetCurrentProcessId()")
    + """
    followed = -1.0

    def open(self) -> None:
        self.helper = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(120)"])

    @tag()
    def helper_pid(self) -> int:
        return self.helper.pid

    @on("hall/heater/power")
    def follow(self, reading) -> None:
        self.followed = reading.value

    @tag()
    def last_followed(self) -> float:
        return self.followed
"""
)


@pytest.fixture
def pc(tmp_path):
    return Computer(tmp_path / "pc")


def running_pids(pc):
    script = (
        "import ctypes; pids = (ctypes.c_uint * 999)(); ctypes.windll.psapi.EnumProcesses(pids, "
        "3996, (ctypes.c_uint * 1)()); print(*pids)"
    )
    return set(map(int, pc.run_python("-c", script).split()))


def test_driver_calls_a_dll_and_no_process_outlives_its_owner_or_its_host(pc, tmp_path):
    # In a virtual environment, python.exe only starts the real interpreter.
    pc.run_python("-m", "venv", "--without-pip", "--system-site-packages", "my venv")
    pc.python[1] = str(pc.dir / "my venv/Scripts/python.exe")
    with (
        Site(tmp_path, HEAD, node_toml=LONG_LEASE.replace("10s", "3s"), closed=True) as site,
        client(site) as lab,
    ):
        pc.use_token(site, admin_token(site))
        pc.pair()
        pc.write_driver(VENDOR)
        with pc.hosting():
            deploy(pc)
            assert_controls(lab, pc, 5)
            good(lab, "hall/heater/last_followed", lambda value: value == 5)
            first = {good(lab, PID), good(lab, "hall/heater/helper_pid")}
            assert first <= running_pids(pc)
            site.owner("hall").freeze()
            second = {
                good(lab, tag, lambda pid: pid not in first)
                for tag in (PID, "hall/heater/helper_pid")
            }
            assert not first & running_pids(pc)
            assert_controls(lab, pc, 6)
        until(lambda: not second & running_pids(pc), "the driver has ended with its host")


def test_at_boot_passes_a_task_whose_command_runs_the_host(pc):
    # Wine's Task Scheduler does not run tasks. This records the call instead, and the test runs the
    # task's command line itself.
    script = (
        "import shutil, sys; from labkeeper.driver import __main__; "
        "from labkeeper.driver._hosting import _boot; _boot._run = lambda "
        "command, _: (print(*command[:5]), command[0] == 'icacls' or shutil.copy(command[5], "
        "'task.xml')); __main__.main()"
    )
    options = [
        "--listen",
        pc.address,
        "--state",
        "my state",
        "--set",
        'instrument=a "b" & <c>',
        "--at-boot",
    ]
    assert f"schtasks /Create /TN labkeeper-host-{pc.port} /XML" in pc.run_python(
        "-c", script, "host", pc.write_driver(), *options
    )
    task = ElementTree.parse(pc.dir / "task.xml")
    assert (
        task.find(".//{*}BootTrigger") is not None
        and task.findtext(".//{*}ExecutionTimeLimit") == "PT0S"
    )
    (pc.dir / "line").write_text(
        f"{task.findtext('.//{*}Command')} {task.findtext('.//{*}Arguments')}", "utf-8"
    )
    start = (
        "import subprocess; host = subprocess.Popen(open('line', encoding='utf-8').read(), "
        "stdout=subprocess.PIPE, text=True); print(host.stdout.readline()); host.kill()"
    )
    assert f"is at host://{pc.address}" in pc.run_python("-c", start)


def test_at_boot_registers_its_task(pc):
    # Wine's schtasks starts a desktop process, which inherits its output and keeps running.
    output = pc.run(
        "driver",
        "host",
        pc.write_driver(),
        "--listen",
        pc.address,
        "--state",
        "state",
        "--set",
        "instrument=a",
        "--at-boot",
    )
    undo = output.splitlines()[-1].split()
    assert undo == ["schtasks", "/Delete", "/TN", f"labkeeper-host-{pc.port}"]
    pc.run_python(
        "-c",
        "import sys; from labkeeper.driver._hosting import _boot; "
        "_boot._run(sys.argv[1:], 'it was not "
        "registered')",
        *undo,
        "/F",
    )


def test_archive_from_windows_installs_on_a_linux_node(pc, tmp_path):
    code = Code(pc.write_driver())
    script = "from pathlib import Path; from labkeeper.driver import _code; "
    script += "from labkeeper.driver._deployment import _remote; "
    pc.run_python(
        "-c",
        script + "_remote.write_archive(Path('driver.tar.gz'), _code.Code(Path('heater')), None)",
    )
    command = _remote.command(None, _remote.Options(into=str(tmp_path / "drivers")))
    assert _remote.run(command, pc.dir / "driver.tar.gz", print) is None
    assert "power" in _remote.installed_tags(
        [None], _remote.Options(into=str(tmp_path / "drivers")), code.digest(), "Heater"
    )


def test_driver_tools_work(pc):
    pc.run("driver", "new", "oven")
    assert "FAIL" not in pc.run("driver", "check", "oven", "--sim", "--timeout", "5s")

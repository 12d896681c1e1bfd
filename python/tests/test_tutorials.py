"""Runs the examples of the README and the tutorials as written, except for ports, addresses and
folders. Every example runs here, or in another test, or has a reason why it does not.
"""

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import LONG_LEASE
from demo_lab import demo
from harness import DEADLINE_S, PROGRAM, ROOT, Site, free_port, http, is_listening, until
from rigging import running, serving

from labkeeper.driver import Twin

README = "README.md"
ALARMS, DEMO, DEVICE, INSTRUMENT, PYTHON, THREE_NODES = (
    f"docs/start/{name}.md"
    for name in ("alarms", "demo", "first-device", "first-instrument", "python", "three-nodes")
)
SHELL = ("sh", "console")
LANGUAGES = (*SHELL, "python", "python3", "toml", "csv", "text")

# The commands that no test runs as written, by their start.
NOT_RUN = {
    "make test": "It runs these tests",
    "make demo": "It builds the program. The tests start `labkeeper demo`, as the target does",
    "make wheel": "It is an optimized build, which `make wheel-test` tests",
    "python3 -m venv ~/lab": "It writes to the home directory",
    "pip install": "It needs an index. test_wheel.py and test_node_wheel.py install the package",
    "grpcurl": "It is not among the tools of the tests",
    "apt install": "It needs root. tests/deploy/deb.sh installs the package",
    "labkeeper setup": "It needs root on three hosts. setup_and_doctor.rs runs it on one host",
    "labkeeper doctor": "It checks an installed node, as in tests/deploy/deb.sh",
    "labkeeper driver deploy": "It needs sudo on the nodes. test_dev.py deploys without `--sudo`",
}
# What the tests run of each page: the starts of its commands, and the number of its Python blocks.
RUN = {
    README: (("export PATH=", "labkeeper ", "curl "), 1),
    ALARMS: (("labkeeper ", "python3 listener.py"), 1),
    DEMO: (("export PATH=", "labkeeper "), 0),
    DEVICE: (("labkeeper ",), 0),
    # test_node_wheel.py runs the Python blocks, and starts lewis.
    INSTRUMENT: (("lewis ", "labkeeper "), 3),
    # test_examples.py runs the Python blocks.
    PYTHON: ((), 3),
    THREE_NODES: (("export LABKEEPER_ENDPOINTS=", "labkeeper "), 0),
}


def blocks(page, replacements=None):
    """Returns the preceding prose, the language and the text of each code block."""
    text = (ROOT / page).read_text()
    if replacements:
        # One pass, so that no replacement changes the result of another.
        pattern = "|".join(map(re.escape, replacements))
        text = re.sub(pattern, lambda found: str(replacements[found[0]]), text)
    parts = text.split("```")
    return [
        (prose, *block.split("\n", 1))
        for prose, block in zip(parts[:-1:2], parts[1::2], strict=True)
    ]


def commands_in(language, text):
    if language == "console":
        return re.findall(r"(?m)^[\w-]*[$#] (.*)", text)
    return [line for line in text.splitlines() if line.strip()] if language == "sh" else []


def commands_of(page, replacements=None):
    """Returns the commands of a page, except those that no test runs."""
    return [
        command
        for _, language, text in blocks(page, replacements)
        for command in commands_in(language, text)
        if not command.startswith(tuple(NOT_RUN))
    ]


def first_python_block(page):
    return next(text for _, language, text in blocks(page) if language == "python")


class Shell:
    """The user's terminals, in a directory that has the program where `make demo` builds it."""

    def __init__(self, folder, stack):
        self.folder, self._stack, self._started = folder, stack, 0
        programs = folder / "target/debug"
        programs.mkdir(parents=True)
        (programs / "labkeeper").symlink_to(Path(PROGRAM).resolve())
        self.env = os.environ | {
            "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "LABKEEPER_PYTHON": sys.executable,
            "LABKEEPER_CREDENTIALS": str(folder / "credentials.toml"),
            "no_proxy": "127.0.0.1",
        }

    def run(self, command, typed="", *, stdin=None, fails=False):
        """Returns the output of a command. A variable that it exports applies to later commands."""
        is_export = command.startswith("export ")
        result = subprocess.run(
            ["bash", "-ec", f"{command}\nenv -0" if is_export else command],
            cwd=self.folder,
            env=self.env,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            **({"input": typed} if stdin is None else {"stdin": stdin}),
        )
        output = result.stdout + result.stderr
        assert bool(result.returncode) == fails, f"{command}\n{output}"
        if is_export:
            self.env = dict(pair.split("=", 1) for pair in result.stdout.split("\0") if pair)
        return output

    def start(self, command):
        """Leaves a command running. Returns its process, and the file with its output."""
        self._started += 1
        log = self.folder.parent / f"terminal-{self._started}.log"
        with log.open("w") as file:
            options = {"cwd": self.folder, "env": self.env, "stdout": file, "stderr": file}
            words = shlex.split(command, comments=True)
            process = self._stack.enter_context(
                running(*words, stdin=subprocess.DEVNULL, **options)
            )
        self._stack.callback(lambda: print(command, log.read_text(), sep="\n"))
        return process, log

    def wait_for(self, command, text):
        until(lambda: text in self.run(command), f"`{command}` prints {text!r}")

    def wait_for_good_values(self, command):
        def are_good():
            rows = self.run(command).splitlines()[1:]
            return rows and all(" good " in row for row in rows)

        until(are_good, f"`{command}` shows good values")


@pytest.fixture
def shell(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Shell(tmp_path / "user", stack)


def expect(log, text):
    until(lambda: text in log.read_text(), f"{log.name} shows {text!r}")


def press_ctrl_c(process):
    process.send_signal(signal.SIGINT)
    return process.wait(DEADLINE_S)


def test_every_example_is_run_or_has_a_reason():
    tutorials = {str(page.relative_to(ROOT)) for page in ROOT.glob("docs/start/*.md")}
    assert RUN.keys() == {README, *tutorials}
    everything = []
    for page, (starts, python_blocks) in RUN.items():
        languages = [language for _, language, _ in blocks(page)]
        assert set(languages) <= set(LANGUAGES), page
        assert sum(name.startswith("python") for name in languages) == python_blocks, page
        assert [line for line in commands_of(page) if not line.startswith(starts)] == [], page
        for _, language, text in blocks(page):
            commands = commands_in(language, text)
            assert commands or language not in SHELL, f"{page}: no command in\n{text}"
            everything += commands
    unused = [start for start in NOT_RUN if not any(line.startswith(start) for line in everything)]
    assert unused == []


def test_commands_for_the_demo(shell, tmp_path, port):
    addresses = {f"127.0.0.1:{7600 + offset}": f"127.0.0.1:{port + offset}" for offset in (80, 100)}
    shell.env["LABKEEPER_ENDPOINTS"] = f"127.0.0.1:{port}"
    with demo(tmp_path, port) as lab:
        lab.until("cryo/chiller-1/temperature_setpoint", lambda value: value > 0, timeout=60)
        for command in commands_of(README, addresses) + commands_of(DEMO, addresses):
            if command.startswith("labkeeper watch"):
                process, log = shell.start(command)
                expect(log, "cryo/chiller-1/outlet_temperature")
                press_ctrl_c(process)
            elif command.startswith("curl"):
                assert '"nodes"' in shell.run(command)
            # test_driver_runs_with_labkeeper_dev runs the remaining command.
            elif not command.startswith("labkeeper dev "):
                shell.run(command)
        assert lab.measure("cryo/chiller-1/temperature_setpoint").value == 12.5


class Thermometer(Twin):
    """Responds to every query with 24."""

    def answer(self, sent):
        return b"24\n"


def run_dev(shell, page, replacements, base_port, tag):
    """Starts the page's `labkeeper dev`, and compares its output with the lines that are shown."""
    [(command, shown)] = [
        found.groups()
        for _, _, text in blocks(page, replacements | {"7680": base_port + 80})
        if (found := re.search(r"(?s)\$ (labkeeper dev [^\n]*)\n(.*)", text))
    ]
    process, log = shell.start(command.replace(" --link", f" --port {base_port} --link"))
    for line in shown.splitlines():
        expect(log, line)
    expect(log, f"{tag} = 24 degC")
    assert http(base_port + 80, "GET", "/trends")[0].status == 200
    return process


def test_driver_runs_with_labkeeper_dev(shell, port):
    (shell.folder / "oven.py").write_text(first_python_block(README))
    with serving(Thermometer) as oven:
        addresses = {"10.1.0.40:4001": oven.address}
        process = run_dev(shell, README, addresses, port, "bench/oven/temperature")
        assert press_ctrl_c(process) == 0


def test_command_line_finds_the_first_instrument(shell, port):
    bath_port = free_port()
    ports = {"9999": bath_port}
    lewis, _dev, *others = commands_of(INSTRUMENT, ports)
    (shell.folder / "bath.py").write_text(first_python_block(INSTRUMENT))
    shell.start(f"{shlex.quote(str(ROOT / 'tests/.venv/bin/python'))} -m {lewis}")
    until(lambda: is_listening(bath_port), "lewis listens")
    process = run_dev(shell, INSTRUMENT, ports, port, "bench/bath/temperature")
    for command in others:
        shell.wait_for(command, "bench/bath/temperature")
    assert press_ctrl_c(process) == 0


def test_first_device_gets_an_alarm_and_an_interlock(shell):
    ports = {shown: free_port() for shown in ("5020", "7600", "7680", "8099")}
    servers = {"labkeeper sim": "5020", "labkeeper node": "7600", "python3 listener.py": "8099"}
    shell.env["LABKEEPER_ENDPOINTS"] = f"127.0.0.1:{ports['7600']}"
    logs, outputs = {}, []

    def execute(command):
        if server := next((start for start in servers if command.startswith(start)), None):
            _, logs[server] = shell.start(command)
            until(lambda: is_listening(ports[servers[server]]), f"`{command}` listens")
        elif command.startswith("labkeeper device probe"):
            # Without a node, only the default endpoint leads to a direct probe. The test must not
            # contact whatever listens there.
            shell.run(f"{command} --direct")
        elif command.startswith("labkeeper get"):
            shell.wait_for_good_values(command)
        elif command == "labkeeper interlocks":
            shell.wait_for(command, " latched ")
        elif command.endswith("# fails"):
            assert "interlock_tripped" in shell.run(command, fails=True)
            until(lambda: heaters() is False, "the heaters are off")
        else:
            outputs.append(shell.run(command))

    def heaters():
        return json.loads(shell.run("labkeeper get hall/oven/heaters --json"))["value"]

    for prose, language, text in blocks(DEVICE, ports) + blocks(ALARMS, ports):
        if language == "sh":
            for command in commands_in(language, text):
                execute(command)
        elif language != "text":
            with (shell.folder / prose.rsplit("`", 2)[1]).open("a") as file:
                file.write(text if file.tell() == 0 else f"\n{text}")
        elif prose.rstrip().endswith("the listener prints:"):
            expect(logs["python3 listener.py"], text)
        else:
            assert text.strip() in outputs[-1]

    assert re.search(r"(?m)^TEST ", logs["python3 listener.py"].read_text())
    for described in ("desk accepted the message", " unacknowledged ", " acknowledged "):
        assert described in "".join(outputs)


def test_user_logs_in_to_three_nodes_and_applies_a_site(shell, tmp_path):
    """The nodes are those that `labkeeper setup` leaves: authenticated, with the admin ann."""
    password = "a long walk by the river\n"
    with Site(tmp_path / "site", "", node_toml=LONG_LEASE, closed=True) as site:
        site.wait_for_sessions()
        addresses = {f"{name}:7600": node.endpoint for name, node in site.nodes.items()}
        addresses["/var/lib/labkeeper"] = site.nodes["lab-a"].data
        ports = {"5020": free_port()}
        text = next(text for _, language, text in blocks(DEVICE, ports) if language == "toml")
        text += 'tags.door_closed = { register = "discrete:0", type = "bool" }\n'
        (shell.folder / "site.toml").write_text(text)
        shell.start("labkeeper sim --site site.toml")

        for command in commands_of(THREE_NODES, addresses):
            if command.startswith("labkeeper login"):
                # Only a terminal is asked to confirm the fingerprint.
                keyboard, terminal = os.openpty()
                with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
                    keys.write(f"y\n{password}".encode())
                    assert "logged in as ann" in shell.run(command, stdin=stdin)
            elif command.startswith("labkeeper get"):
                shell.wait_for_good_values(command)
            else:
                shell.run(command, password)

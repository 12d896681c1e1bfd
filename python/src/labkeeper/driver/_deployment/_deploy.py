"""`driver deploy`: installs a driver on every node, and then applies its device to the site.

The site is changed last, so a failure leaves it as it was, and the command can be repeated.
Requests to the site go through the `labkeeper` program if there is one, because it also works with
older nodes and with admin.sock. Otherwise they go through `_site_api`.
"""

from __future__ import annotations

import codecs
import json
import re
import subprocess
import tempfile
import threading
import time
import tomllib
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from ..._formats._output import echo
from .._code import Code
from .._declarations._keys import suggestion
from .._execution._port import ConfigError
from . import _remote

# A node looks for new drivers every second. This leaves time for an election on a busy host.
REPORT_S = 20.0
# The interval of the reminder of which nodes are still installing.
PROGRESS_S = 10.0


class DeployFailed(Exception):
    """A node or the site has refused the deployment."""


def decode_site_file(raw: bytes) -> tuple[str, str]:
    """Returns the text of a site file, and its encoding."""
    encoding = (
        "utf-8-sig"
        if raw.startswith(codecs.BOM_UTF8)
        else "utf-16"
        if raw[:2] in (b"\xff\xfe", b"\xfe\xff")
        else "utf-8"
    )
    return raw.decode(encoding), encoding


class Site(ABC):
    """The requests that a deployment makes."""

    @abstractmethod
    def nodes(self) -> dict[str, Any]:
        """Returns the nodes by name, with the keys of `cluster status --json`."""

    @abstractmethod
    def show(self) -> str:
        """Returns the active configuration, after a comment with its version."""

    @abstractmethod
    def setpoint(self, tag: str) -> object:
        """Returns the committed setpoint of a tag, or None."""

    @abstractmethod
    def qualities(self, device: str) -> dict[str, tuple[str, str]]:
        """Returns the quality of each tag of SEGMENT/DEVICE by its name, with the cause if it is
        not good.
        """

    @abstractmethod
    def measured_quality(self, tag: str) -> str | None:
        """Has the device read a tag now, and returns its quality. Returns None if the request
        fails.
        """

    @abstractmethod
    def crashes(self, tag: str) -> list[str]:
        """Returns the reason for the last crash of each task on the node that owns a tag."""

    @abstractmethod
    def check(self, file: Path) -> None:
        """Raises if the file is invalid."""

    @abstractmethod
    def undoes_browser_edits(self, file: Path) -> bool: ...

    @abstractmethod
    def apply(
        self, file: Path, reason: str, base_version: str | None, *, yes: bool, overwrite: bool
    ) -> None:
        """Does the same as `site apply` with these options."""

    def save_site(self, file: Path, new_name: str = "lab") -> str:
        """Writes the active configuration to a file, and returns its version. A site without one
        gets an empty one with this name.
        """
        text = self.show()
        version = re.match(r"# version (\d+)", text)
        file.write_text(
            text if version else f"[site]\nname = {json.dumps(new_name, ensure_ascii=False)}\n",
            "utf-8",
        )
        return version[1] if version else "0"


class Cli(Site):
    """Runs the `labkeeper` program."""

    def __init__(self, words: list[str]) -> None:
        self._words = words

    def run(self, *arguments: str | Path, capture: bool = False) -> str:
        try:
            result = subprocess.run(
                [*self._words, *arguments], capture_output=capture, encoding="utf-8", check=False
            )
        except OSError as error:
            raise ConfigError(
                f"{self._words[0]}: {error.strerror}; run this as `labkeeper driver deploy`"
            ) from None

        if result.returncode:
            reason = f":\n{result.stdout}{result.stderr}".rstrip() if capture else "; see above"
            raise DeployFailed(f"`labkeeper {arguments[0]} {arguments[1]}` has failed{reason}")
        return result.stdout

    def query(self, *arguments: str | Path) -> str:
        """Returns the output, and shows it only after a failure. That hides the warning that the
        nodes lack the code.
        """
        return self.run(*arguments, capture=True)

    def nodes(self) -> dict[str, Any]:
        return {
            node["name"]: node
            for node in json.loads(self.query("cluster", "status", "--why", "--json"))["nodes"]
        }

    def show(self) -> str:
        return self.query("site", "show")

    def setpoint(self, tag: str) -> object:
        setpoint = json.loads(self.query("get", tag, "--linearizable", "--json"))["setpoint"]
        return setpoint and setpoint["value"]

    def qualities(self, device: str) -> dict[str, tuple[str, str]]:
        readings = json.loads(self.query("get", f"{device}/*", "--linearizable", "--json"))
        return {
            reading["tag"].rpartition("/")[2]: (reading["quality"], reading.get("why", ""))
            for reading in readings
        }

    def measured_quality(self, tag: str) -> str | None:
        try:
            reading = json.loads(self.query("get", tag, "--fresh", "--json"))
        except DeployFailed:
            return None
        return str(reading["quality"])

    def crashes(self, tag: str) -> list[str]:
        owner = json.loads(self.query("get", tag, "--json"))["owner"]
        if not owner:
            return []
        tasks = json.loads(self.query("tree", owner, "--json"))["children"]
        exits = [task["last_exit"] for task in tasks if task["last_exit"]]
        return [last["reason"] for last in exits if last["abnormal"]]

    def check(self, file: Path) -> None:
        self.query("site", "plan", file)

    def undoes_browser_edits(self, file: Path) -> bool:
        return bool(json.loads(self.query("site", "plan", file, "--json")).get("undone_edits"))

    def apply(
        self, file: Path, reason: str, base_version: str | None, *, yes: bool, overwrite: bool
    ) -> None:
        flags = (
            ["--yes"] * yes
            + ["--overwrite"] * overwrite
            + [f"--base-version={base_version}"] * (base_version is not None)
        )
        self.run("site", "apply", file, *flags, f"--reason={reason}")


def destinations(
    nodes: dict[str, Any], ssh: dict[str, str], skip: list[str]
) -> dict[str, str | None]:
    """Returns the SSH destination of each node, or None for a node on this host."""
    for name in (*ssh, *skip):
        if name not in nodes:
            raise ConfigError(f"the site has no node {name}; {suggestion(name, nodes)}")

    found: dict[str, str | None] = {}
    for name, node in nodes.items():
        if name in skip:
            continue
        if "drivers" not in node:
            raise ConfigError(
                "the responding node is too old to list its drivers; upgrade it, or use `driver "
                "install` and `driver tags`"
            )
        if node["role"] == "unreachable":
            raise DeployFailed(
                f"{name} is unreachable, so it cannot confirm the driver; start it, or pass --skip "
                f"{name}"
            )

        host = node["grpc"].rpartition(":")[0].strip("[]")
        found[name] = ssh.get(name) or (None if _remote.is_this_host(host) else host)

    if not found:
        raise ConfigError(
            "there is no node to install on; check --skip and `labkeeper cluster status`"
        )
    return found


def has_run_in_progress(site: Site, device: str, keys: dict[str, Any]) -> bool:
    """Returns whether the device with these keys of site.toml is a program that runs."""
    if "progress" not in keys.get("tags", {}):
        return False

    program = f"{keys['segment']}/{device}"
    # The next run of a queue begins before its checkpoint is stored. A process that is down begins
    # nothing.
    if (
        site.setpoint(f"{program}/running") is True
        and site.qualities(program)["running"][0] == "good"
    ):
        return True
    return has_begun_run(site, device, keys)


def has_begun_run(site: Site, device: str, keys: dict[str, Any]) -> bool:
    """Like `has_run_in_progress`, but a start that the program has not taken yet does not count."""
    if "progress" not in keys.get("tags", {}):
        return False

    # Unlike the tag `state`, the stored checkpoint is also available while the program's process is
    # down.
    return str(site.setpoint(f"{keys['segment']}/{device}/progress")).startswith("running ")


def check_no_run_fails(site: Site, device: str, cls: type, digest: str) -> None:
    """Refuses to replace the code of a program whose run is in progress, unless the new class
    resumes that run.
    """
    if getattr(cls, "resume_after_code_change", True):  # Only programs have this attribute.
        return

    active = tomllib.loads(site.show()).get("devices", {}).get(device, {})
    is_same_code = (active.get("digest"), active.get("class", cls.__name__)) == (
        digest,
        cls.__name__,
    )
    if not is_same_code and has_run_in_progress(site, device, active):
        program = f"{active['segment']}/{device}"
        raise DeployFailed(
            f"the site was not changed: the program {program} is running, and new code would fail "
            f"its run. Wait until the run ends, stop it with `labkeeper set {program}/running "
            "false`, or pass --fail-run"
        )


def driver_dirs(nodes: dict[str, Any], digest: str) -> dict[str, str]:
    """Returns where each node that lacks the code looks for it. Version 0.4 does not say that."""
    return {
        name: node["drivers_dir"]
        for name, node in nodes.items()
        if node.get("drivers_dir") and digest not in node["drivers"]
    }


def install_everywhere(
    code: Code,
    targets: dict[str, str | None],
    options: _remote.Options,
    wheels: Path | None,
    node_dirs: dict[str, str],
) -> None:
    """Installs on all hosts at the same time, once on each."""

    def dirs_on(host: str | None) -> list[str]:
        return [node_dirs[name] for name in targets if name in node_dirs and targets[name] == host]

    hosts = {
        ", ".join(name for name in targets if targets[name] == host): host
        for host in dict.fromkeys(targets.values())
    }
    commands = {
        names: _remote.command(host, options, dirs_on(host)) for names, host in hosts.items()
    }
    printing = threading.Lock()

    def printer(names: str) -> Callable[[str], None]:
        def show(line: str) -> None:
            with printing:
                echo(f"{names}: {line}", flush=True)

        return show

    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(len(hosts) or 1) as pool:
        _remote.write_archive(archive := Path(scratch, "driver.tar.gz"), code, wheels)
        for names, host in hosts.items():
            printer(names)(
                f"installing {code.title} " + (f"through ssh {host}" if host else "on this host")
            )

        running = {
            names: pool.submit(_remote.run, words, archive, printer(names))
            for names, words in commands.items()
        }
        while wait(running.values(), PROGRESS_S).not_done:
            printer(", ".join(names for names, future in running.items() if not future.done()))(
                "still installing"
            )

    if failures := [
        f"{names}: {reason}" for names, future in running.items() if (reason := future.result())
    ]:
        raise DeployFailed(
            "\n  ".join(
                [
                    (
                        "the site was not changed; correct this and repeat the command, or pass "
                        "--skip NODE"
                    ),
                    *failures,
                ]
            )
        )


def await_reports(site: Site, names: list[str], digest: str) -> None:
    """Waits until each node has reported the code to the site. That proves that it is in the
    directory that the node uses.
    """
    deadline = time.monotonic() + REPORT_S
    while True:
        nodes = site.nodes()
        if not (
            missing := [
                name for name in names if digest not in nodes.get(name, {}).get("drivers", ())
            ]
        ):
            return
        if time.monotonic() > deadline:
            raise DeployFailed(
                f"the site was not changed: {', '.join(missing)} did not find the installed code "
                f"within {REPORT_S:g} s; pass the node's [drivers] dir with --into"
            )
        time.sleep(0.3)

"""Runs `driver install` on a node's host: through SSH, or directly if it is this host.

The command is a fixed program that unpacks an archive from its standard input. The archive has the
driver, and this package with its dependencies, so the host needs only Python.
"""

from __future__ import annotations

import collections
import contextlib
import io
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import tarfile
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .._code import Code
from .._execution._port import ConfigError
from ._install import DIR_DEFAULT, runtime_files

# It is one line without single quotes, so that every login shell passes it on unchanged.
_UNPACK_AND_INSTALL = "; ".join(
    [
        "import os, runpy, sys, tarfile, tempfile",
        (
            'sys.version_info >= (3, 11) or sys.exit(sys.executable + " is older than Python 3.11; '
            'choose another with --python")'
        ),
        "scratch = tempfile.TemporaryDirectory()",
        'tarfile.open(fileobj=sys.stdin.buffer, mode="r|gz").extractall(scratch.name)',
        'sys.path.insert(0, scratch.name + "/tool")',
        'wheels = scratch.name + "/wheels"',
        (
            'sys.argv[1:1] = ["install", scratch.name + "/code"] + ["--wheels", wheels] * '
            "os.path.isdir(wheels)"
        ),
        'runpy.run_module("labkeeper.driver", run_name="__main__")',
    ]
)
# It runs its first argument with the Python of the installed code. The other arguments are the
# directory, the digest and the class.
_RUN_INSTALLED = "; ".join(
    [
        "import os, sys",
        (
            'folder = os.path.join(sys.argv[2] or os.environ.get("LABKEEPER_DRIVERS", '
            f'"{DIR_DEFAULT}"), sys.argv[3])'
        ),
        (
            'os.execv(folder + "/bin/python", [folder + "/bin/python", "-I", "-B", "-c", '
            'sys.argv[1], folder + "/code", sys.argv[4]])'
        ),
    ]
)
# It uses only names that the runtime of every released version has.
_PRINT_TAGS = "; ".join(
    [
        "import json, os, pathlib, sys",
        "from labkeeper.driver import _code, _site_file",
        "tags = _site_file.tags(_code.Code(pathlib.Path(sys.argv[1])).load(sys.argv[2]))",
        "print()",
        "print(json.dumps(tags), flush=True)",
        "os._exit(0)",
    ]
)
# A node gives an import 30 s, and SSH may need 15 s to connect.
_PRINT_TAGS_S = 45
# BatchMode turns a password prompt into an error, because several hosts are contacted at once. A
# host that does not respond is given up after 15 s, or after 45 s during the installation.
_SSH_OPTIONS = [
    "-T",
    "-o",
    "BatchMode=yes",
    "-o",
    "ConnectTimeout=15",
    "-o",
    "ServerAliveInterval=15",
]
# SSH can pass a destination to a shell, in a ProxyCommand.
_DESTINATION = re.compile(r"[\w:][\w.:@%/\[\]-]*", re.ASCII)


@dataclass(frozen=True)
class Options:
    python: str | None = None
    into: str | None = None
    sudo: bool = False
    again: bool = False
    ssh_config: Path | None = None


def is_this_host(host: str) -> bool:
    """Returns whether the name or address belongs to this host. Only then can a socket be bound to
    it.
    """
    try:
        family, kind, _, _, address = socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)
    except (OSError, UnicodeError):
        return False
    return True


def command(destination: str | None, options: Options, node_dirs: Iterable[str] = ()) -> list[str]:
    """Returns the command for an SSH destination, or for this host if it is None. Without `--into`,
    it installs only if the host's default is the directory that its nodes use.
    """
    # With `--into`, a node may see the directory under another path, as in a container.
    if options.into:
        arguments = [f"--into={options.into}"]
    else:
        arguments = [f"--node-dir={node_dir}" for node_dir in node_dirs]
    arguments += ["--again"] if options.again else []
    return _python_command(destination, options, _UNPACK_AND_INSTALL, *arguments)


def installed_tags(
    destinations: list[str | None], options: Options, digest: str, class_name: str
) -> dict[str, Any] | None:
    """Returns the tags that a class of installed code declares, from the first host that has the
    code.
    """
    if not re.fullmatch("[0-9a-f]{32}", digest):
        return None

    for destination in sorted(destinations, key=bool):
        words = _python_command(
            destination,
            options,
            _RUN_INSTALLED,
            _PRINT_TAGS,
            options.into or "",
            digest,
            class_name,
        )
        with contextlib.suppress(OSError, subprocess.SubprocessError, ValueError, IndexError):
            result = subprocess.run(
                words,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_PRINT_TAGS_S,
                check=True,
            )
            return dict(json.loads(result.stdout.splitlines()[-1]))
    return None


def _python_command(
    destination: str | None, options: Options, program: str, *arguments: str
) -> list[str]:
    words = [
        options.python or ("python3" if destination else sys.executable),
        "-I",
        "-u",
        "-W",
        "ignore",
        "-c",
        program,
        *arguments,
    ]
    words[:0] = ["sudo", "-n", "--"] if options.sudo else []
    if destination is None:
        return words
    if not _DESTINATION.fullmatch(destination):
        raise ConfigError(f"{destination!r} is not an SSH destination; pass --ssh NODE=USER@HOST")

    config = ["-F", str(options.ssh_config)] if options.ssh_config else []
    return ["ssh", *config, *_SSH_OPTIONS, "--", destination, shlex.join(words)]


def write_archive(archive: Path, code: Code, wheels: Path | None) -> None:
    files = {f"code/{name}": code.folder / name for name in code.files()}
    files |= {f"tool/{name.as_posix()}": file for name, file in runtime_files().items()}
    files |= (
        {f"wheels/{file.name}": file for file in wheels.iterdir() if file.is_file()}
        if wheels
        else {}
    )
    with tarfile.open(archive, "w:gz", compresslevel=1) as packed:
        for name, file in files.items():
            content = file.read_bytes()
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mode = 0o755 if os.access(file, os.X_OK) else 0o644
            packed.addfile(entry, io.BytesIO(content))


def run(words: list[str], archive: Path, show: Callable[[str], None]) -> str | None:
    """Runs a command of `command`, and shows its output as it arrives. Returns the reason if it
    fails.
    """
    last: collections.deque[str] = collections.deque(maxlen=1)
    try:
        with (
            archive.open("rb") as source,
            subprocess.Popen(
                words, stdin=source, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            ) as child,
        ):
            assert child.stdout
            for raw in child.stdout:
                if line := "".join(filter(str.isprintable, raw.decode(errors="replace"))).strip():
                    last.append(line)
                    show(line)
    except OSError as error:
        return f"{words[0]}: {error.strerror}"
    return "".join(last) or f"exit status {child.returncode}" if child.returncode else None

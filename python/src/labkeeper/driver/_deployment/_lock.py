"""A driver's lock file: creating it with uv, and splitting it into packages with hashes and
packages from git.
"""

from __future__ import annotations

import importlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from ..._access._settings import read_text
from ..._formats._output import echo
from .._code import LOCK, Code
from .._execution._port import ConfigError
from . import _origins

# The first line of a lock file that `lock` wrote. The dependencies follow, so that a change of them
# is detected.
HEADER = "# Locked by `labkeeper driver deploy` for: "
# The oldest Python that a node may have.
PYTHON_MIN = "3.11"
# The machines that can run a driver, as uv names them.
NODE_PLATFORMS = ("x86_64-manylinux_2_36", "aarch64-manylinux_2_36")
HOST_PLATFORMS = ("x86_64-pc-windows-msvc", *NODE_PLATFORMS)
# The minor versions of Python 3 that such a machine may have.
_PYTHON_MINORS = range(11, 16)
_GIT = re.compile(r"(?:[\w.\[\], -]+@\s*)?git\+")
_GIT_COMMIT = re.compile(r"git\+[^\s#]+@(?:[0-9a-f]{40}|[0-9a-f]{64})(?:#\S*)?(?:\s*;.*)?$")


def read(folder: Path) -> str:
    """Returns the text of the lock file."""
    return read_text(folder / LOCK) if (folder / LOCK).exists() else ""


def requirements(text: str) -> list[str]:
    """Returns one line for each requirement or option, without comments. Equal locks give equal
    lines.
    """
    joined = re.sub(
        r"\\\n",
        " ",
        "\n".join(re.sub(r"(^|\s)#.*", "", line).rstrip() for line in text.splitlines()),
    )
    return [" ".join(line.split()) for line in joined.split("\n") if line.strip()]


def split(lines: list[str]) -> tuple[list[str], list[str]]:
    """Returns the lines that need hashes, and the git requirements. A commit identifies the content
    like a hash does.
    """
    from_git = [line for line in lines if _GIT.match(line)]
    for line in from_git:
        if not _GIT_COMMIT.search(line):
            raise ConfigError(
                f"{LOCK}: {line} names no full commit; pin it like git+URL@COMMIT, as `labkeeper "
                "driver deploy` does"
            )
    return [line for line in lines if line not in from_git], from_git


def find_uv() -> str | None:
    try:
        return shutil.which("uv") or str(importlib.import_module("uv").find_uv_bin())
    except (ImportError, FileNotFoundError):
        return None


def lock(
    code: Code, wheels: Path | None, *, upgrade: bool, platforms: Sequence[str] = NODE_PLATFORMS
) -> None:
    """Writes the lock file if it is empty or was written for other dependencies. It keeps a lock
    file from another tool. `wheels` must have the packages of one of the platforms.
    """
    # Each installed driver gets a copy of this package, so it is never fetched from an index.
    wanted = [
        line for line in code.dependencies if not re.match(r"(?i)\s*labkeeper(?![\w.-])", line)
    ]
    _origins.check_no_folder(wanted)
    _write_lock(code, wanted, wheels, platforms, upgrade=upgrade)

    locked = requirements(read(code.folder))
    _origins.check_lock([line for line in locked if not line.startswith("labkeeper==")])


def _targets(wheels: Path | None, platforms: Sequence[str]) -> list[list[str]]:
    """Returns uv's options for each machine to try. `pip download` serves only one."""
    targets = [["--universal", "--python-version", PYTHON_MIN]]
    if wheels:
        minors = dict.fromkeys([sys.version_info.minor, *_PYTHON_MINORS])
        targets += [
            ["--python-platform", platform, "--python-version", f"3.{minor}"]
            for platform in platforms
            for minor in minors
        ]
    return targets


def _write_lock(
    code: Code, wanted: list[str], wheels: Path | None, platforms: Sequence[str], *, upgrade: bool
) -> None:
    header = HEADER + json.dumps(wanted)
    old = read(code.folder)
    is_current = (
        old.splitlines()[0] == header
        if old.startswith(HEADER)
        else bool(requirements(old)) or not wanted
    )
    if is_current and not upgrade:
        return
    if not wanted and requirements(old) and not old.startswith(HEADER):
        raise ConfigError(
            f"--upgrade would empty {LOCK}, because pyproject.toml lists no dependencies; list "
            "them there"
        )
    if not (uv := find_uv()):
        raise ConfigError(
            f"uv is needed to write {LOCK}; run `{Path(sys.executable).name} -m pip install uv`"
        )

    echo(f"locking {', '.join(wanted) or 'no dependencies'}", flush=True)
    with tempfile.TemporaryDirectory() as scratch:
        source = Path(scratch, "requirements.in")
        target = Path(scratch, LOCK)
        source.write_text("\n".join(wanted), "utf-8")

        # uv keeps the versions that it finds here.
        target.write_text("" if upgrade else old, "utf-8")
        command: list[str | Path] = [
            uv,
            "pip",
            "compile",
            "--quiet",
            "--generate-hashes",
            "--no-header",
            "--no-annotate",
        ]
        command += ["--python", sys.executable, source, "--output-file", target]
        command += ["--no-index", "--find-links", wheels.absolute()] if wheels else []

        errors = []
        for options in _targets(wheels, platforms):
            result = subprocess.run(
                [*command, *options], cwd=code.folder, capture_output=True, check=False
            )
            if not result.returncode:
                (code.folder / LOCK).write_text(f"{header}\n{target.read_text('utf-8')}", "utf-8")
                return
            errors.append(result.stderr.decode(errors="replace").rstrip())

    # The second target is the most likely machine, and its error names what that lacks.
    echo(errors[:2][-1], file=sys.stderr, flush=True)
    remedy = f", or add the missing packages to {wheels}" if wheels else ""
    raise ConfigError(
        f"the dependencies cannot be locked (uv has exited with status {result.returncode}, see "
        "above); correct them in "
        f"{code.folder / 'pyproject.toml'}{remedy}"
    )

"""`driver install`: creates the environment for one digest atomically.

DIGEST/          an empty venv, whose path includes the next two entries
DIGEST/packages  a link into packages-KEY DIGEST/runtime/  this package and its dependencies, copied
from the current environment so that no network is needed
DIGEST/code/     the files that the digest covers
packages-KEY/    a venv with the packages of a lock file, shared by all digests with an equal lock
"""

from __future__ import annotations

import compileall
import hashlib
import importlib.metadata
import importlib.util
import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections.abc import Mapping
from pathlib import Path

from ..._formats._output import echo
from .._code import LOCK, Code, copy_file
from .._execution._port import ConfigError
from . import _copies, _lock

DIR_DEFAULT = "/opt/labkeeper/drivers"


def default_dir() -> Path:
    return Path(os.environ.get("LABKEEPER_DRIVERS", DIR_DEFAULT))


def check_is_node_dir(into: Path, node_dir: Path) -> None:
    """The node's directory is only compared. The installation may run as root, so it does not go
    wherever a node says.
    """
    if os.path.realpath(into) != os.path.realpath(node_dir):
        raise ConfigError(
            f"nothing was installed, because the node looks for drivers in {node_dir}, and not in "
            f"{into}; pass --into {shlex.quote(str(node_dir))}"
        )


def install(code: Code, into: Path, wheels: Path | None, *, again: bool) -> Path:
    destination = into.absolute() / code.digest()
    if (destination / "bin/python").exists() and not again:
        return destination

    os.umask(0o022)  # Other users run the driver.
    try:
        into.mkdir(parents=True, exist_ok=True)
        scratch = tempfile.TemporaryDirectory(prefix=".installing-", dir=destination.parent)
    except OSError as error:
        raise ConfigError(
            f"{into}: {error.strerror}; run this as root, or pass the node's [drivers] dir with "
            "--into"
        ) from None

    with scratch:
        staging = Path(scratch.name, "new")
        venv.create(staging, symlinks=True)
        code.copy_to(staging / "code")
        if Code(staging / "code").digest() != destination.name:
            raise ConfigError(f"{code.folder} changed during the installation; run this again")

        copied = _copies.listing(staging / "code")
        _link_packages(staging, destination.parent, wheels, again=again)
        _add_runtime(staging)

        # The user who runs the driver cannot write here, and would otherwise compile it at every
        # start.
        for part in ("code", "runtime"):
            compileall.compile_dir(staging / part, quiet=2)

        echo(f"importing {code.module}", file=sys.stderr)
        load = (
            "import sys, labkeeper.driver._runtime; sys.path.insert(0, sys.argv[1]); import "
            f"{code.module}"
        )
        _run(
            [staging / "bin/python", "-I", "-c", load, staging / "code"],
            f"{code.module} cannot be imported; are all its dependencies in {LOCK}?",
        )
        old_code = _replace(destination, staging) / "code"
        if note := _copies.discard(old_code, into.absolute() / _copies.WRITTEN_DIR, copied=copied):
            echo(note, file=sys.stderr)
    return destination


def write_current_python(file: Path, variables: Mapping[str, str] | None = None) -> None:
    """Writes a program that starts this interpreter with its current path. It takes the place of an
    installed environment's Python.
    """
    # A node removes the `PYTHON*` variables. Before version 0.6, it passed -I for that.
    path = os.pathsep.join(map(os.path.abspath, sys.path))
    own = {
        name: value
        for name, value in os.environ.items()
        if re.fullmatch("PYTHON[A-Z0-9_]+", name) and name != "PYTHONHASHSEED"
    }
    assignments = " ".join(
        f"{name}={shlex.quote(value)}"
        for name, value in {**own, "PYTHONPATH": path, **(variables or {})}.items()
    )
    python = shlex.quote(sys.executable)
    file.write_text(f'#!/bin/sh\n[ "$1" = -I ] && shift\n{assignments} exec {python} -P "$@"\n')
    file.chmod(0o755)


def _replace(destination: Path, staging: Path) -> Path:
    """Moves a finished directory into place. A previous one is moved into the scratch directory,
    and is deleted with it. Returns its path there.
    """
    previous = staging.with_name(f"{staging.name}.old")
    if destination.exists():
        destination.rename(previous)
    staging.rename(destination)
    return previous


def _run(command: list[str | Path], message: str) -> None:
    if status := subprocess.run(command, stdout=sys.stderr, check=False).returncode:
        raise ConfigError(
            f"nothing was installed: {message} ({Path(command[0]).name} has exited with status "
            f"{status})"
        )


def _site_packages(environment: Path) -> Path:
    return next(environment.glob("lib/*/site-packages"))


def _link_packages(staging: Path, into: Path, wheels: Path | None, *, again: bool) -> None:
    """Puts the shared environment of the lock file on the path, and creates it if necessary."""
    if not (lines := _lock.requirements(_lock.read(staging / "code"))):
        return

    key = hashlib.sha256(
        repr((sysconfig.get_config_var("SOABI"), sorted(lines))).encode()
    ).hexdigest()[:16]
    shared = into / f"packages-{key}"
    if shared.exists() and not again:
        echo(f"sharing the packages in {shared}", file=sys.stderr)
    else:
        _add_packages(fresh := staging.with_name("packages"), lines, staging / "code", wheels)
        if again or not shared.exists():  # Another installation may have finished meanwhile.
            _replace(shared, fresh)

    # The link is relative, so that the whole directory can be moved. A second link makes it work in
    # the scratch directory.
    staging.with_name(shared.name).symlink_to(shared)
    (staging / "packages").symlink_to(".." / _site_packages(shared).relative_to(into))
    # `addsitedir` also processes the packages' own .pth files, which can run their code. A fork
    # server leaves that to its processes. Python reads this file before labkeeper-runtime.pth.
    line = (
        "import os, site, sys; "
        'is_fork_server = "labkeeper.driver._fork_server" in sys.orig_argv; '
        "add = sys.path.append if is_fork_server else site.addsitedir; "
        'add(os.path.realpath(os.path.join(sys.prefix, "packages")))\n'
    )
    (_site_packages(staging) / "labkeeper-packages.pth").write_text(line)


def _add_packages(environment: Path, lines: list[str], code: Path, wheels: Path | None) -> None:
    venv.create(environment, symlinks=True)
    python = environment / "bin/python"
    command: list[str | Path]
    if uv := _lock.find_uv():
        command = [
            uv,
            "pip",
            "install",
            "--python",
            python,
            "--compile-bytecode",
            "--link-mode",
            "copy",
        ]
    elif importlib.util.find_spec("pip"):
        command = [
            sys.executable,
            "-m",
            "pip",
            "--python",
            python,
            "install",
            "--disable-pip-version-check",
        ]
    else:
        _run(
            [python, "-m", "ensurepip"],
            f"{sys.executable} has no pip; install pip or uv (on Debian: apt install python3-venv)",
        )
        command = [python, "-m", "pip", "install", "--disable-pip-version-check"]
    _install_locked(command, lines, code, environment, wheels)


def add_packages_to(target: Path, code: Path, wheels: Path | None) -> None:
    """Installs the packages of a lock file for this interpreter into a plain folder."""
    command: list[str | Path]
    if uv := _lock.find_uv():
        command = [uv, "pip", "install", "--python", sys.executable, "--link-mode", "copy"]
    else:
        command = [
            sys.executable,
            "-m",
            "pip",
            "install",
            "--disable-pip-version-check",
            "--no-input",
        ]

    _install_locked(
        [*command, "--target", target],
        _lock.requirements(_lock.read(code)),
        code,
        target.parent,
        wheels,
    )


def _install_locked(
    command: list[str | Path], lines: list[str], code: Path, scratch: Path, wheels: Path | None
) -> None:
    hashed, from_git = _lock.split(lines)
    echo(f"installing the packages in {LOCK}", file=sys.stderr)
    if wheels:
        command += ["--no-index", "--find-links", wheels]

    lock = code / LOCK
    if from_git:
        # pip cannot check hashes and install from git in one run. The lock is complete, so neither
        # run needs to add dependencies.
        command.append("--no-deps")
        (lock := scratch / LOCK).write_text("\n".join(hashed), "utf-8")
    if hashed:
        remedy = (
            f"see above; {LOCK} needs every package with its version and hash, as `pip-compile "
            "--generate-hashes` writes them"
        )
        _run([*command, "--require-hashes", "-r", lock], remedy)

    if from_git:
        if not _lock.find_uv():  # pip 23 rejects a URL without a host.
            from_git = [line.replace("git+file:///", "git+file://localhost/") for line in from_git]
        lock.write_text(
            "\n".join([*(line for line in hashed if line.startswith("--")), *from_git]), "utf-8"
        )
        _run(
            [*command, "-r", lock], "see above; this user needs git, and access to the repositories"
        )


def runtime_files() -> dict[Path, Path]:
    """Returns the files of this package and its dependencies, by their path in a site-packages
    directory.
    """
    package = Path(__file__).parents[2]
    files = {file.relative_to(package.parent): file for file in package.rglob("*")}
    for dependency in ("protobuf", "h11"):
        files |= {
            Path(file): Path(file.locate()) for file in importlib.metadata.files(dependency) or ()
        }

    return {
        name: file
        for name, file in files.items()
        if file.is_file() and not {"..", "__pycache__"} & set(name.parts)
    }


def _add_runtime(staging: Path) -> None:
    """Copies the runtime. It comes after the lock file's packages on the path, so their version of
    protobuf takes precedence.
    """
    for name, file in runtime_files().items():
        copy_file(file, staging / "runtime" / name)
    (_site_packages(staging) / "labkeeper-runtime.pth").write_text("../../../runtime\n")

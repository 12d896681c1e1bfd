"""Installs code that the paired site has sent to a driver host. It runs beside the present driver,
and does not disturb it.

DIGEST-N/code/      the files that the digest covers
DIGEST-N/packages/  the packages of its lock file
DIGEST-N/ready      written last

N counts the installations of a digest. Nothing is renamed or replaced, because Windows forbids that
while a DLL is loaded.
"""

from __future__ import annotations

import io
import json
import logging
import os
import queue
import re
import shutil
import sys
import threading
import time
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import IO

from ..._access._private_file import replace_file
from .. import _site_file
from .._code import Code, check_settings
from .._deployment import _install, _lock
from .._execution._port import ConfigError
from .._execution._process import ProcessTree, forward_lines

log = logging.getLogger("labkeeper.host")

REQUEST = b"LABKEEPER-DEPLOY/1 "
# The node gives up after a minute without a line.
PROGRESS_S = 10.0
# Enough to download a gigabyte of packages at 5 Mbit/s.
PACKAGES_MAX_S = 1800.0
# A node gives an import the same time.
IMPORT_MAX_S = 30.0
# The last output is there at once, unless a program that has left the process tree holds the pipe.
_LAST_OUTPUT_S = 2.0

_one_at_a_time = threading.Lock()


def _installations(drivers: Path, digest: str) -> dict[int, Path]:
    folders = drivers.glob(f"{digest}-*") if re.fullmatch("[0-9a-f]{32}", digest) else ()
    return {
        int(number): folder
        for folder in folders
        if (number := folder.name.partition("-")[2]).isdecimal()
    }


def find(drivers: Path, digest: str) -> Path | None:
    """Returns the newest complete installation of a digest."""
    newest_first = sorted(_installations(drivers, digest).items(), reverse=True)
    return next((folder for _, folder in newest_first if (folder / "ready").exists()), None)


def serve(
    drivers: Path, setting_names: list[str], line: bytes, reader: IO[bytes], writer: IO[bytes]
) -> None:
    """Handles a node's request to install code, or to report the tags of installed code."""

    def respond(kind: str, text: str) -> None:
        writer.write(f"{kind} {' '.join(text.splitlines())}\n".encode(errors="replace"))

    def show(text: str) -> None:
        log.info("deploy: %s", text)
        respond("INFO", text)

    request = json.loads(line.removeprefix(REQUEST))
    digest = request["digest"]
    arguments = [request["class"], *setting_names]
    if len(archive := reader.read(request["bytes"])) < request["bytes"]:
        return
    if not _one_at_a_time.acquire(blocking=False):
        return respond("DOWN", "another deployment is in progress; repeat this when it has ended")

    try:
        folder = find(drivers, digest)
        if archive and (request["again"] or not folder):
            respond("OK", _install_archive(drivers, digest, archive, arguments, show))
        else:
            respond("OK", _declared_tags(folder, arguments, show) if folder else "null")
    except (ConfigError, OSError, zipfile.BadZipFile) as error:
        log.warning("deploy of %s has failed: %s", digest, error)
        respond("DOWN", str(error))
    finally:
        _one_at_a_time.release()


def _install_archive(
    drivers: Path, digest: str, archive: bytes, arguments: list[str], show: Callable[[str], None]
) -> str:
    folder = drivers / f"{digest}-{max(_installations(drivers, digest), default=0) + 1}"
    try:
        with zipfile.ZipFile(io.BytesIO(archive)) as packed:
            for entry in packed.infolist():
                _extract(packed, entry, folder)
        code = Code(folder / "code")
        if code.digest() != digest:
            raise ConfigError(
                "the code has another digest on this computer; check for file names that differ "
                "only in case"
            )

        show(f"installing {code.title} ({digest})")
        if _lock.requirements(_lock.read(code.folder)):
            _run_step(["packages", str(folder)], None, PACKAGES_MAX_S, show)
        shutil.rmtree(folder / "wheels", ignore_errors=True)
        tags = _declared_tags(folder, arguments, show)
        replace_file(folder / "ready", "")
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    return tags


def _extract(packed: zipfile.ZipFile, entry: zipfile.ZipInfo, folder: Path) -> None:
    file = Path(packed.extract(entry, folder))
    if entry.external_attr >> 16 & 0o100:
        file.chmod(0o755)
    with file.open("rb+") as written:
        os.fsync(written.fileno())


def _declared_tags(folder: Path, arguments: list[str], show: Callable[[str], None]) -> str:
    _run_step(["tags", str(folder), *arguments], folder / "packages", IMPORT_MAX_S, show)
    return (folder / "tags.json").read_text("utf-8")


def _run_step(
    arguments: list[str], packages: Path | None, limit_s: float, show: Callable[[str], None]
) -> None:
    """Runs `_main` in another process, and shows its output. Raises with its last line if it
    fails.
    """
    lines: queue.SimpleQueue[str | None] = queue.SimpleQueue()
    last = "the installation has failed"
    deadline = time.monotonic() + limit_s
    step = ProcessTree(__name__, arguments, packages, pipes_stderr=True)
    succeeded = threading.Event()
    output = threading.Thread(
        target=forward_lines, args=(step.child.stderr, lines.put), daemon=True
    )

    def await_result() -> None:
        # The end of the output would come too late, because a library may start a program that
        # keeps that pipe open.
        assert step.child.stdin and step.child.stdout
        with step.child.stdin, step.child.stdout:
            if step.child.stdout.read(2) == b"OK":
                succeeded.set()
        step.kill()
        output.join(_LAST_OUTPUT_S)
        lines.put(None)

    try:
        output.start()
        threading.Thread(target=await_result, daemon=True).start()
        while (line := _next_line(lines)) is not None:
            if time.monotonic() > deadline:
                raise ConfigError(f"the step `{arguments[0]}` did not finish within {limit_s:g} s")
            if line:
                show(last := line)
    finally:
        step.kill()

    if not succeeded.is_set():
        raise ConfigError(last)


def _next_line(lines: queue.SimpleQueue[str | None]) -> str | None:
    try:
        return lines.get(timeout=PROGRESS_S)
    except queue.Empty:
        return "still installing"


def _main(step: str, folder: Path, arguments: list[str]) -> None:
    if step == "packages":
        wheels = folder / "wheels"
        _install.add_packages_to(
            folder / "packages", folder / "code", wheels if wheels.exists() else None
        )
    else:
        cls = Code(folder / "code").load(arguments[0])
        check_settings(cls, dict.fromkeys(arguments[1:]))
        (folder / "tags.json").write_text(json.dumps(_site_file.tags(cls)), "utf-8")


if __name__ == "__main__":
    verdict = os.dup(1)
    os.dup2(2, 1)
    try:
        _main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
        os.write(verdict, b"OK")
    except ConfigError as error:
        print(error, file=sys.stderr)
    except BaseException:
        sys.excepthook(*sys.exc_info())
    os._exit(0)  # A library may have started a thread that never ends.

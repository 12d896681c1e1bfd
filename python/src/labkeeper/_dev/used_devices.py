"""Tells `labkeeper dev` which devices a run uses, so that a saved driver waits for that run.

The site knows only the devices that a run has set. The program's process therefore lists each
device in a file, before its first request for it.
"""

from __future__ import annotations

import os
from fnmatch import fnmatchcase
from pathlib import Path

from .._rpc._core import Call
from .._rpc._wire import _types
from .folder import Folder
from .saved_code import ROOT_VARIABLE

# The calls that reach a device or return its values, each with the field that has its tags.
_FIELDS = {
    "TagService/GetTags": "selectors",
    "TagService/MeasureTags": "selectors",
    "TagService/WatchTags": "selectors",
    "ArrayService/GetArray": "tag",
    "CommandService/SetSetpoint": "tag",
    "CommandService/RunAction": "tag",
}


def _file(folder: Folder, program: str) -> Path:
    return folder.path / "used" / program


def is_used_by(folder: Folder, program: str, device: str) -> bool:
    """Whether the current or last run of a program has used a device."""
    file = _file(folder, program)
    globs = file.read_text("utf-8").split() if file.exists() else []
    return any(fnmatchcase(device, glob) for glob in globs)


class UsedDevices:
    """The list of one program. Outside `labkeeper dev`, it does nothing."""

    def __init__(self, program_path: str) -> None:
        root = os.environ.get(ROOT_VARIABLE)
        program = program_path.rpartition("/")[2]
        self._file = _file(Folder(Path(root)), program) if root else None
        self._listed: set[str] = set()

    def clear(self) -> None:
        if self._file:
            self._file.unlink(missing_ok=True)
            self._listed.clear()

    def note(self, call: Call) -> None:
        if not self._file or call.method not in _FIELDS:
            return

        tags = getattr(_types(call.method)[0].FromString(call.request), _FIELDS[call.method])
        devices = {_device_of(tag) for tag in ([tags] if isinstance(tags, str) else tags)}
        if new := devices - self._listed:
            self._file.parent.mkdir(exist_ok=True)
            with self._file.open("a", encoding="utf-8") as file:
                print(*new, file=file)
            self._listed |= new


def _device_of(selector: str) -> str:
    parts = selector.split("/")
    return parts[1] if len(parts) > 1 and "**" not in parts[0] else "*"

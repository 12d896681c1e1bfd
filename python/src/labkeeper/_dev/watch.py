"""Detects that a driver has been saved. It polls paths, so it also works with editors that replace
the file, and on network drives.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterable
from pathlib import Path

from ..driver._deployment._script import open_code
from ..driver._execution._port import ConfigError

Stamps = dict[Path, tuple[int, int, int] | None]


def stamps(paths: Iterable[Path]) -> Stamps:
    found: Stamps = dict.fromkeys(paths)
    for path in found:
        with contextlib.suppress(OSError):
            status = path.stat()
            found[path] = (status.st_ino, status.st_size, status.st_ctime_ns)
    return found


class Watch:
    """Watches a driver from now on."""

    def __init__(self, source: Path) -> None:
        self._source = source
        self._files = self._list_files()
        self._libraries = Stamps()
        folders = {file.parent for file in self._files}
        self._loaded = stamps(self._files)
        self._folders = stamps(folders)
        self._latest = self._loaded

    def _list_files(self) -> set[Path]:
        try:
            code = open_code(self._source)
            return {code.folder / name for name in code.files()}
        except (ConfigError, OSError):
            return {self._source / "pyproject.toml" if self._source.is_dir() else self._source}

    def include_libraries(self) -> None:
        """Also reports the installation of a package, which may correct a failed import."""
        self._libraries = stamps(map(Path, sys.path))

    def has_changed(self) -> bool:
        """Returns whether files have changed, and then have stayed the same since the previous
        call. A save can take several steps.
        """
        if (folders := stamps(self._folders)) != self._folders:
            files = self._list_files()
            self._folders = folders
            self._files = files
        before = self._latest
        self._latest = stamps([*self._files, *self._libraries])
        return before == self._latest != self._loaded | self._libraries

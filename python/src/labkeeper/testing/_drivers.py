"""Runs a site's Python drivers from their source folders, with this interpreter, against their
twins.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from ..driver._code import Code
from ..driver._deployment._install import write_current_python
from ..driver._deployment._script import Script
from ..driver._execution._port import ConfigError
from ..driver._twin import TwinServer
from ._config import NotSimulated, Table


class Drivers:
    """The drivers in and below `folders`. `directory` takes the place of the one that
    `driver install` fills.
    """

    def __init__(
        self, directory: Path, folders: Iterable[Path], settings: Mapping[str, Table]
    ) -> None:
        self.directory = directory
        self._folders = list(folders)
        self._settings = settings
        self.twins: dict[str, TwinServer] = {}
        self._shared: dict[str, TwinServer] = {}

    def connect(self, name: str, device: Table) -> Table:
        """Starts the device's twin, and returns the keys that connect the driver to it."""
        link = device["link"]
        settings = self._settings.get(name)
        # A twin replaces the instrument and its adapter, whichever address leads to them.
        is_tcp = link.startswith(("tcp://", "visa://", "serial://"))
        if link != "none" and not is_tcp and settings is None:
            raise NotSimulated(
                "its driver opens its own connection, which may lead to the real instrument; pass "
                "`settings` for it"
            )

        code = self._find(device["code"].rpartition(" ")[0])
        settings = device.get("settings", {}) | (settings or {})
        if is_tcp or any("{twin}" in str(value) for value in settings.values()):
            key = link if is_tcp else name
            if key not in self._shared:
                cls = code.load(device["class"])
                if cls.twin is None:
                    raise NotSimulated(f"{cls.__name__} has no twin")
                self._shared[key] = TwinServer(cls)

            twin = self.twins[name] = self._shared[key]
            settings = {
                k: v.replace("{twin}", twin.address) if isinstance(v, str) else v
                for k, v in settings.items()
            }
            link = f"tcp://{twin.address}" if is_tcp else link

        keys = {
            "code": code.title,
            "digest": self._link_code(code),
            "link": "own" if link.startswith("host://") else link,
        }
        return keys | ({"settings": settings} if settings else {})

    def close(self) -> None:
        while self._shared:
            self._shared.popitem()[1].close()

    def _find(self, project: str) -> Code:
        for folder in self._folders:
            found = [code for code in _projects(folder) if code.title.rpartition(" ")[0] == project]
            found = found or list(_scripts(folder, project))
            if len(found) > 1:
                raise ValueError(
                    f"{found[0].folder} and {found[1].folder} both contain {project}: pass one of "
                    "them in `drivers`"
                )
            if found:
                return found[0]

        raise NotSimulated(
            f"the project {project} is not in {' or '.join(map(str, self._folders))}, and neither "
            f"is {project}.py; pass its folder in `drivers`"
        )

    def _link_code(self, code: Code) -> str:
        """Makes the source folder look installed, and returns its digest. The driver can import the
        same modules as the test.
        """
        folder = self.directory / code.digest()
        if not folder.exists():
            (folder / "bin").mkdir(parents=True)
            if isinstance(code, Script):
                code.copy_to(folder / "code")
            else:
                (folder / "code").symlink_to(code.folder)
            write_current_python(folder / "bin/python")
        return folder.name


def _folders(root: Path) -> Iterator[tuple[Path, list[str]]]:
    """Yields a folder and those below it, each with the names of its files. It skips hidden folders
    and the contents of virtual environments.
    """
    for folder, children, files in os.walk(root):
        children[:] = (
            []
            if "pyvenv.cfg" in files
            else sorted(child for child in children if not child.startswith("."))
        )
        yield Path(folder), files


def _projects(root: Path) -> Iterator[Code]:
    for folder, files in _folders(root):
        if "pyproject.toml" in files:
            with contextlib.suppress(ConfigError):
                yield Code(folder)


def _scripts(root: Path, name: str) -> Iterator[Code]:
    for folder, files in _folders(root):
        if f"{name}.py" in files:
            yield Script(folder / f"{name}.py")

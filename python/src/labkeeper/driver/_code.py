"""A directory with a driver's code: its name, its files, their digest, and the driver classes in
them.
"""

from __future__ import annotations

import importlib
import inspect
import os
import re
import shutil
import sys
import tomllib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from ._declarations._class import Driver, complete, members
from ._execution._port import ConfigError

LOCK = "requirements.txt"
_NOT_DATA = re.compile(
    r"(?i)\.|__pycache__|test_|readme|licen[cs]e|(conftest\.py|tests|site\.toml|uv\.lock|"
    r".*\.egg-info)$"
)


def is_program(cls: type[Driver]) -> bool:
    """Returns whether the class is a program. It avoids importing the client, which a driver does
    not need.
    """
    return any(base.__module__ == "labkeeper.program" for base in cls.__mro__)


def check_settings(cls: type[Driver], settings: Mapping[str, object]) -> None:
    try:
        inspect.signature(cls).bind(**settings)
    except TypeError as error:
        raise ConfigError(
            f"{cls.__name__}: {error}; correct the device's settings with --set NAME=VALUE"
        ) from None


def copy_file(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    if os.access(source, os.X_OK):
        target.chmod(0o755)


def texts(file: Path, table: Any, key: str) -> list[str]:
    for part in key.split("."):
        table = table.get(part, {}) if isinstance(table, dict) else None
    if table != {} and not (
        isinstance(table, list) and all(isinstance(item, str) for item in table)
    ):
        raise ConfigError(f'{file}: {key} is not a list of strings; write it like ["a", "b"]')
    return list(table)


class Code:
    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        file = folder / "pyproject.toml"
        try:
            settings = tomllib.loads(file.read_text("utf-8-sig"))
            project = settings["project"]
            self.title = f"{project['name']} {project['version']}"
            self.module = re.sub(r"\W", "_", project["name"])
        except OSError as error:
            raise ConfigError(
                f"{file}: {error.strerror}; pass a directory that `labkeeper driver new` created"
            ) from None
        except (ValueError, KeyError, TypeError) as error:
            raise ConfigError(
                f"{file}: {error}; it needs [project] with name and version"
            ) from None

        self.dependencies = texts(file, project, "dependencies")
        self._data = texts(file, settings, "tool.labkeeper.data")
        if (
            not (folder / f"{self.module}.py").is_file()
            and not (folder / self.module / "__init__.py").is_file()
        ):
            raise ConfigError(
                f"{folder} has neither {self.module}.py nor {self.module}/__init__.py; name the "
                "module after the project"
            )

    def files(self) -> list[str]:
        """Returns pyproject.toml, the lock file, the top-level modules except tests, all files of
        the package, and the data files.
        """
        modules = [
            file
            for file in self.folder.glob("*.py")
            if not file.name.startswith(("test_", "conftest."))
        ]
        found = [
            self.folder / "pyproject.toml",
            self.folder / LOCK,
            *modules,
            *(self.folder / self.module).rglob("*"),
        ]
        return sorted(self._visible(found).union(*map(self._data_files, self._data)))

    def _visible(self, files: Iterable[Path]) -> set[str]:
        """Returns the relative paths of the files that are neither hidden nor reached through
        `..`.
        """
        relative = [file.relative_to(self.folder) for file in files if file.is_file()]
        return {
            file.as_posix()
            for file in relative
            if not any(part.startswith((".", "__pycache__")) for part in file.parts)
        }

    def _data_files(self, pattern: str) -> set[str]:
        try:
            matches = (
                list(self.folder.glob(pattern))
                if Path(pattern).parts and ".." not in Path(pattern).parts
                else []
            )
        except (ValueError, NotImplementedError):  # The pattern is invalid or absolute.
            matches = []

        if names := self._visible(file for match in matches for file in (match, *match.rglob("*"))):
            return names
        raise ConfigError(
            f"tool.labkeeper.data: {pattern!r} matches no file in {self.folder}; name a file "
            "inside it that is not hidden"
        )

    def left_out(self) -> list[str]:
        """Returns the files and directories beside the module that are not installed, except the
        usual parts of a project.
        """
        installed = {name.partition("/")[0] for name in self.files()}
        others = [
            file
            for file in self.folder.iterdir()
            if file.name not in installed and not os.path.isfile(file / "pyvenv.cfg")
        ]
        return sorted(file.name for file in others if not _NOT_DATA.match(file.name))

    def mentions(self, name: str) -> bool:
        """Returns whether a string in the code is this file name, or a path that contains it."""
        pattern = re.compile(b"[\"'/]" + re.escape(os.fsencode(name)) + b"[\"'/]")
        return any(
            pattern.search((self.folder / file).read_bytes())
            for file in self.files()
            if file.endswith(".py")
        )

    def digest(self) -> str:
        """Returns a digest that is the same on every host, even if git has converted text files to
        Windows line endings.
        """
        import hashlib

        hasher = hashlib.sha256()
        for name in self.files():
            content = (self.folder / name).read_bytes()
            if b"\0" not in content:
                content = content.replace(b"\r\n", b"\n")
            hasher.update(f"{name}\0{len(content)}\0".encode() + content)
        return hasher.hexdigest()[:32]

    def copy_to(self, folder: Path) -> None:
        for name in self.files():
            copy_file(self.folder / name, folder / name)

    def classes(self) -> dict[str, type[Driver]]:
        """Imports the code, and returns its driver classes."""
        if str(self.folder) not in sys.path:
            sys.path.insert(0, str(self.folder))
        return {
            key: value
            for key, value in vars(importlib.import_module(self.module)).items()
            if isinstance(value, type)
            and issubclass(value, Driver)
            and members(value)
            and not value.__module__.startswith("labkeeper.")
        }

    def load(self, name: str | None) -> type[Driver]:
        """Returns the driver class with this name. Without a name, the module must define exactly
        one, or else import exactly one.
        """
        cls = self._choose(name)
        complete(cls)
        return cls

    def _choose(self, name: str | None) -> type[Driver]:
        found = self.classes()
        defined = [cls for cls in found.values() if cls.__module__ == self.module]
        if name is None and len(defined) == 1:
            return defined[0]
        if name is None and len(found) == 1:
            return next(iter(found.values()))
        if name not in found:
            problem = (
                f"has no class {name}" if name else "does not have exactly one class with tags"
            )
            remedy = (
                f"with --class, choose one of: {', '.join(found)}"
                if found
                else "derive a class from Driver, and give it a @tag"
            )
            raise ConfigError(f"{self.title} {problem}; {remedy}")
        return found[name]

"""A directory with a driver's code: what it is called, which files count, their digest, and the classes in them."""

from __future__ import annotations

import importlib
import re
import sys
import tomllib
from pathlib import Path

from ._class import Driver, members
from ._port import Misdeclared

LOCK = "requirements.txt"


def is_program(cls: type[Driver]) -> bool:
    """Without importing the client, which a driver does not need."""
    return any(base.__module__ == "labkeeper.program" for base in cls.__mro__)


class Code:
    def __init__(self, folder: Path) -> None:
        self.folder = folder.resolve()
        file = folder / "pyproject.toml"
        try:
            project = tomllib.loads(file.read_text("utf-8-sig"))["project"]
            self.title = f"{project['name']} {project['version']}"
            self.module = re.sub(r"\W", "_", project["name"])
        except OSError as error:
            raise Misdeclared(f"{file}: {error.strerror}; name a directory that `labkeeper driver new` has made") from None
        except (ValueError, KeyError, TypeError) as error:
            raise Misdeclared(f"{file}: {error}; it needs [project] with name and version") from None
        if not (folder / f"{self.module}.py").is_file() and not (folder / self.module / "__init__.py").is_file():
            raise Misdeclared(f"{folder} has neither {self.module}.py nor {self.module}/__init__.py; name the module as the project")

    def files(self) -> list[str]:
        """The project's file, the lock, the modules beside them but tests, and everything in the package."""
        modules = [file for file in self.folder.glob("*.py") if not file.name.startswith(("test_", "conftest."))]
        found = [self.folder / "pyproject.toml", self.folder / LOCK, *modules, *(self.folder / self.module).rglob("*")]
        within = [file.relative_to(self.folder) for file in found if file.is_file()]
        return sorted(file.as_posix() for file in within if not any(part.startswith((".", "__pycache__")) for part in file.parts))

    def digest(self) -> str:
        """The same on every machine, also where git has given texts the line ends of Windows."""
        import hashlib

        summed = hashlib.sha256()
        for name in self.files():
            content = (self.folder / name).read_bytes()
            if b"\0" not in content:
                content = content.replace(b"\r\n", b"\n")
            summed.update(f"{name}\0{len(content)}\0".encode() + content)
        return summed.hexdigest()[:32]

    def load(self, name: str | None) -> type[Driver]:
        """Imports the code, and returns its class of that name, or its only one."""
        if str(self.folder) not in sys.path:
            sys.path.insert(0, str(self.folder))
        found = {
            key: thing
            for key, thing in vars(importlib.import_module(self.module)).items()
            if isinstance(thing, type) and issubclass(thing, Driver) and members(thing) and not thing.__module__.startswith("labkeeper.")
        }
        if name is None and len(found) == 1:
            return next(iter(found.values()))
        if name not in found:
            what = f"has no class {name}" if name else "has not exactly one class with tags"
            raise Misdeclared(f"{self.title} {what}; name one of: {', '.join(found) or '(it has none)'}")
        return found[name]

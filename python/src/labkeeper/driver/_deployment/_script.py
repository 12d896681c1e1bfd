"""A driver in a single file. It includes the modules beside it that it imports, and becomes a
project when it is copied.

The file can list dependencies and data files in a `# /// script` comment, which is the standard
format for a script's metadata.
"""

from __future__ import annotations

import ast
import contextlib
import glob
import importlib.metadata
import json
import re
import sys
import tomllib
import warnings
from pathlib import Path

from ..._access._dev_port import STATE_DIR
from ..._formats._output import echo
from .._code import LOCK, Code, texts
from .._execution._port import ConfigError
from . import _copies, _origins

_METADATA = re.compile(r"(?m)^# /// script[ \t]*\n((?:#.*\n)*?)# ///[ \t]*$")


def open_code(path: Path) -> Code:
    """Returns the code of a project's directory, of a project's main module, or of a single
    file.
    """
    if not path.exists():
        raise ConfigError(f"{path} does not exist")
    if path.is_dir():
        return Code(path)
    with contextlib.suppress(ConfigError):
        if (project := Code(path.parent)).module == path.stem:
            return project
    return Script(path)


def create_state_dir(root: Path) -> Path:
    """Returns the directory for generated files and data. Only this user can open it, and git
    ignores it.
    """
    (folder := root / STATE_DIR).mkdir(mode=0o700, exist_ok=True)
    (folder / ".gitignore").write_text("*\n")
    return folder


def syntax_nodes(file: Path) -> list[ast.AST]:
    """Returns the nodes of a module's syntax tree. An error in the module is left for the import to
    report.
    """
    try:
        with warnings.catch_warnings(action="ignore"):
            return list(ast.walk(ast.parse(file.read_bytes())))
    except (SyntaxError, ValueError, RecursionError):
        return []


def _imported_names(file: Path) -> set[str]:
    """Returns the top-level names that a module imports."""
    nodes = syntax_nodes(file)
    names = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    names += [
        node.module
        for node in nodes
        if isinstance(node, ast.ImportFrom) and node.module and not node.level
    ]
    return {name.partition(".")[0] for name in names}


class Script(Code):
    def __init__(self, file: Path) -> None:
        self.folder = file.parent.resolve()
        self.module = file.stem
        self.title = f"{file.stem} 0.1.0"
        if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_]*\.py", file.name):
            raise ConfigError(
                f"{file} cannot be imported; name it with letters, digits and underscores, like "
                "oven_2.py"
            )
        if self.module in {*sys.stdlib_module_names, "labkeeper"}:
            raise ConfigError(f"{file} would hide the module {self.module}; rename it")

        comment = _METADATA.search(file.read_text("utf-8-sig", "replace"))
        try:
            metadata = tomllib.loads(re.sub(r"(?m)^# ?", "", comment[1]) if comment else "")
        except ValueError as error:
            raise ConfigError(f"{file}: the comment `# /// script` is not TOML: {error}") from None
        self.dependencies = texts(file, metadata, "dependencies")
        self._has_dependencies = "dependencies" in metadata
        self._data = texts(file, metadata, "tool.labkeeper.data")

    def files(self) -> list[str]:
        return sorted(self._follow_imports()[0].union(*map(self._data_files, self._data)))

    def _follow_imports(self) -> tuple[set[str], set[str]]:
        """Returns the files of the modules in this folder that the driver needs, and the names of
        the other modules that they import.
        """
        files = set[str]()
        others = set[str]()
        seen = set[str]()
        pending = {self.module}

        while pending:
            seen.add(name := pending.pop())
            package = self.folder / name
            found = self._visible(
                [
                    self.folder / f"{name}.py",
                    *(package.rglob("*") if (package / "__init__.py").is_file() else ()),
                ]
            )
            if not found:
                others.add(name)

            files |= found
            for file in found:
                if file.endswith(".py"):
                    pending |= _imported_names(self.folder / file) - seen
        return files, others

    def _imported_packages(self) -> list[str]:
        """Returns the installed version of each package that the driver imports."""
        providers = importlib.metadata.packages_distributions()
        names = self._follow_imports()[1] - {*sys.stdlib_module_names, "labkeeper"}
        return sorted(
            {
                _origins.requirement_of(package)
                for name in names
                for package in providers.get(name, ())
            }
        )

    def unlisted_data(self) -> str:
        """Returns a warning about the files beside the driver that it mentions, and that a copy
        would lack. It is empty without any.
        """
        if not (
            names := [
                name
                for name in self.left_out()
                if (self.folder / name).is_file() and self.mentions(name)
            ]
        ):
            return ""

        comment = (
            "# /// script\n"
            f"# tool.labkeeper.data = {json.dumps([*self._data, *names], ensure_ascii=False)}\n"
            "# ///"
        )
        return (
            f"warning: {', '.join(names)} is not copied with {self.module}.py; if the driver reads "
            f"it, add this comment:\n{comment}"
        )

    def copy_to(self, folder: Path) -> None:
        super().copy_to(folder)
        data = [glob.escape(name) for name in self.files() if name != f"{self.module}.py"]
        (folder / "pyproject.toml").write_text(
            f"# Generated from {self.module}.py. To choose the dependencies, list them there in a "
            "`# /// script` comment.\n"
            f'[project]\nname = "{self.module}"\nversion = "0.1.0"\n'
            f"dependencies = {json.dumps(self.dependencies)}\n"
            f"[tool.labkeeper]\ndata = {json.dumps(data, ensure_ascii=False)}\n",
            "utf-8",
        )

    def write_project(self) -> Path:
        """Writes the current files as a project, and returns its directory. The lock file stays, so
        that the locked versions do.
        """
        state = create_state_dir(self.folder)
        folder = state / "projects" / self.module
        lock = (folder / LOCK).read_bytes() if (folder / LOCK).exists() else b""
        generated = ("pyproject.toml", LOCK)
        if note := _copies.discard(folder, state / _copies.WRITTEN_DIR, generated=generated):
            echo(note, file=sys.stderr)

        if not self._has_dependencies:
            self.dependencies = self._imported_packages()
        self.copy_to(folder)
        (folder / LOCK).write_bytes(lock)
        _copies.store_listing(folder)
        return folder

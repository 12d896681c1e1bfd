"""`driver new`: creates a directory with a driver class, its twin and passing tests."""

import json
import keyword
import re
import sys
from pathlib import Path

from .._code import LOCK
from .._execution._port import ConfigError

_MODULE = '''\
from labkeeper.driver import DeviceError, Driver, Twin, action, tag


class FurnaceTwin(Twin):
    """Simulates the instrument as its manual describes it."""

    def __init__(self) -> None:
        self.temperature = 21.0
        self.target = 21.0
        self.is_running = False

    def answer(self, sent: bytes) -> bytes:
        match sent.split():
            case [b"PV?"]:
                if self.is_running:
                    self.temperature += (self.target - self.temperature) / 10
                return b"%.1f\\n" % self.temperature
            case [b"SL?"]:
                return b"%.1f\\n" % self.target
            case [b"SL", value]:
                self.target = float(value)
            case [b"RUN"]:
                self.is_running = True
        return b""


class Furnace(Driver):
    """A furnace behind a serial server. Replace the commands with those of your instrument."""

    twin = FurnaceTwin

    @tag(unit="degC", poll="500ms")
    def temperature(self) -> float:
        return self.number("PV?")

    @tag(unit="degC", limits=(0, 1100), tolerance=0.1)
    def target(self) -> float:
        return self.number("SL?")

    @target.write
    def write_target(self, value: float) -> None:
        self.link.tell(f"SL {value:.1f}")

    @action
    def start(self) -> None:
        self.link.tell("RUN")

    def number(self, question: str) -> float:
        answer = self.link.ask(question)
        try:
            return float(answer)
        except ValueError:
            raise DeviceError(f"unexpected response to {question}: {answer!r}") from None
'''

_TESTS = """\
import pytest


def test_heats_after_start(bench):
    bench.write("target", 600)
    assert bench.read("temperature") == 21
    bench.run("start")
    assert bench.read("temperature") > 21


def test_restart_does_not_change_the_target(bench):
    bench.twin.target = 300
    assert bench.read("target") == 300
    bench.kill()
    assert bench.read("target") == 300


def test_silent_instrument_causes_a_timeout(bench):
    bench.silence()
    with pytest.raises(TimeoutError):
        bench.read("temperature")
"""

_LOCK = f"""\
# The driver's dependencies other than labkeeper, with hashes. List them under dependencies in pyproject.toml.
# `labkeeper driver deploy` then fills this file. Before `labkeeper driver install`, fill it with:
#   uv pip compile --generate-hashes pyproject.toml -o {LOCK}
"""  # noqa: E501


def names(folder: Path, class_name: str | None) -> tuple[str, str]:
    """Returns the names of the module and the class of a new driver."""
    name = folder.resolve().name
    module = name.replace("-", "_")
    is_taken = (
        keyword.iskeyword(module)
        or module in {*sys.stdlib_module_names, "labkeeper", "conftest"}
        or module.startswith("test_")
    )
    if is_taken or not re.fullmatch(r"[A-Za-z][A-Za-z0-9_]*", module):
        raise ConfigError(
            f"{name!r} cannot be the name of a driver's module; choose one like carbolite"
        )

    class_name = class_name or module.title().replace("_", "")
    if not re.fullmatch(r"[A-Z][A-Za-z0-9_]*", class_name) or class_name in (
        "Driver",
        "Twin",
        "DeviceError",
        *keyword.kwlist,
    ):
        raise ConfigError(
            f"{class_name!r} cannot be the name of its class; choose one like --class Furnace"
        )
    return module, class_name


def write_project(folder: Path, dependencies: list[str], modules: dict[str, str]) -> list[Path]:
    project = (
        f'[project]\nname = "{folder.resolve().name}"\nversion = "0.1.0"\n'
        f"dependencies = {json.dumps(dependencies)}\n"
    )
    files = {
        folder / name: text
        for name, text in {"pyproject.toml": project, LOCK: _LOCK, **modules}.items()
    }
    if existing := [file for file in files if file.exists()]:
        raise ConfigError(f"{existing[0]} already exists; choose another directory")

    folder.mkdir(parents=True, exist_ok=True)
    for file, text in files.items():
        file.write_text(text, "utf-8")
    return list(files)


def new(folder: Path, class_name: str | None) -> list[Path]:
    module, class_name = names(folder, class_name)
    return write_project(
        folder,
        [],
        {f"{module}.py": _MODULE.replace("Furnace", class_name), f"test_{module}.py": _TESTS},
    )

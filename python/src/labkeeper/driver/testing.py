"""The `bench` fixture. pytest discovers it through an entry point."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from ._code import Code
from ._execution._port import ConfigError
from .bench import Bench


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "bench(class_name, link=, settings=, timeout=): the arguments of the fixture's Bench",
    )


@pytest.fixture
def bench(request: pytest.FixtureRequest) -> Iterator[Bench]:
    """Runs the driver in its real process, against a new twin (a simulated instrument). It uses the
    project that contains the test. Without one, test_NAME.py uses the file NAME.py beside it.
    """
    marker = request.node.get_closest_marker("bench") or pytest.mark.bench
    with Bench(_code_of(request.path), *marker.args, **marker.kwargs) as bench_instance:
        yield bench_instance


def _code_of(test: Path) -> Path:
    project = next((each for each in test.parents if (each / "pyproject.toml").exists()), None)
    file = test.with_name(test.name.removeprefix("test_"))
    if file == test or not file.is_file():
        return project or test.parent

    # A repository may have a pyproject.toml that is no driver's.
    with contextlib.suppress(ConfigError):
        if project:
            return Code(project).folder
    return file

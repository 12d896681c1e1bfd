"""The `bench` fixture. pytest discovers it through an entry point."""

from collections.abc import Iterator

import pytest

from .bench import Bench


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "bench(class_name, link=, settings=, timeout=): the arguments of the fixture's Bench",
    )


@pytest.fixture
def bench(request: pytest.FixtureRequest) -> Iterator[Bench]:
    """Runs the driver in its real process, against a new twin (a simulated instrument). It uses the
    project that contains the test.
    """
    folder = next(
        (folder for folder in request.path.parents if (folder / "pyproject.toml").exists()),
        request.path.parent,
    )
    marker = request.node.get_closest_marker("bench") or pytest.mark.bench
    with Bench(folder, *marker.args, **marker.kwargs) as bench_instance:
        yield bench_instance

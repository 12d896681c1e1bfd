"""A pytest plugin that selects one slice of a suite, for `make test-slice`."""

from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
OPTIMIZED_ONLY = ROOT / ".config/pytest-optimized-only.txt"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--slice", metavar="K/N", help="run the Kth of every N files")
    parser.addoption("--slice-cases", action="store_true", help="divide cases instead of files")


def needing_optimized_nodes(items: list[pytest.Item], suite: Path) -> set[pytest.Item]:
    """Returns the listed tests of a suite. A line that matches no test is an error."""
    listed = set()
    for line in OPTIMIZED_ONLY.read_text().splitlines():
        file, _, name = line.partition("::")
        path = ROOT / file
        if not path.is_relative_to(suite):
            continue

        matches = [item for item in items if item.path == path and name in item.name]
        if not matches:
            raise pytest.UsageError(f"{OPTIMIZED_ONLY}: {line} matches no test; correct the line")
        listed.update(matches)
    return listed


# It runs after the selection by marks, so that the slices are equally large.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    number, count = map(int, config.getoption("slice").split("/"))

    def group(item: pytest.Item) -> str:
        # The tests of a file stay together by default, because they share its nodes.
        return item.nodeid if config.getoption("slice_cases") else str(item.path)

    groups = list(dict.fromkeys(map(group, items)))
    chosen = set(groups[number - 1 :: count])
    excluded = needing_optimized_nodes(items, config.rootpath)
    excluded.update(item for item in items if group(item) not in chosen)

    config.hook.pytest_deselected(items=list(excluded))
    items[:] = [item for item in items if item not in excluded]

"""The `site` fixture. pytest loads this module through an entry point in every run, so it imports
the rest only when a test needs it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from .testing import Site


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "labkeeper_site(file, nodes=, drivers=, settings=): the arguments of the fixture `site`",
    )


@pytest.fixture
def labkeeper_site(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Site]:
    """Runs the nearest site.toml, or else the demo lab, on three nodes with simulated devices.
    `labkeeper.connect()` connects to it.
    """
    from .testing import Site

    here = request.path.parent
    root = request.config.rootpath
    marker = request.node.get_closest_marker("labkeeper_site") or pytest.mark.labkeeper_site
    options = dict(zip(["file"], marker.args, strict=bool(marker.args))) | dict(marker.kwargs)
    if "file" not in options:
        files = (
            folder / "site.toml"
            for folder in request.path.parents
            if folder == here or folder.is_relative_to(root)
        )
        options["file"] = next((file for file in files if file.exists()), None)

    options["file"] = options["file"] and here / options["file"]
    options["drivers"] = [here / folder for folder in options.get("drivers", ())]
    with (
        Site(tmp_path_factory.mktemp("site"), **options) as simulated,
        pytest.MonkeyPatch.context() as patch,
    ):
        # The developer's own settings may lead to a real site.
        for name in ("LABKEEPER_TOKEN", "LABKEEPER_TOKEN_FILE", "LABKEEPER_CA_FILE"):
            patch.delenv(name, raising=False)
        for name in ("LABKEEPER_ENDPOINTS", "LABKEEPER_CREDENTIALS"):
            patch.setenv(name, simulated.env[name])
        yield simulated


@pytest.fixture
def site(labkeeper_site: Site) -> Site:
    """The short name of `labkeeper_site`. A project's own fixture with this name takes
    precedence.
    """
    return labkeeper_site

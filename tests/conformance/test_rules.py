"""Runs each check in its placements. The checks of one placement share a site, and those that end
it come last.
"""

import contextlib
from collections.abc import Iterator

import pytest
from rig import configuration
from rig.plant import Plant
from rig.site import Site
from rules import RULES
from rules.check import Check, Placement, run

CASES = [
    pytest.param(
        placement,
        check,
        id=f"{placement.name.lower()}-{rule.__name__.removeprefix('rules.')}-{check.body.__name__}",
    )
    for placement in Placement
    for ends_site in (False, True)
    for rule, checks in RULES.items()
    for check in checks
    if placement in check.placements and check.ends_site == ends_site
]


class Sites:
    """Keeps one site running."""

    def __init__(self, plant: Plant, directories: pytest.TempPathFactory) -> None:
        self._plant, self._directories = plant, directories
        self._running: dict[Placement, Site] = {}

    def get(self, placement: Placement) -> Site:
        """Returns a site without faults or edits. If a check has moved segments, a new site is
        quicker than their return.
        """
        if (site := self._running.get(placement)) and not site.displaced_segments():
            site.restore()
        else:
            self.close()
            node_count, plc_home = placement.value
            directory = self._directories.mktemp(placement.name.lower())
            self._running[placement] = Site(
                self._plant, directory, node_count, configuration.standard(self._plant, plc_home)
            )
            self._running[placement].start()
        return self._running[placement]

    def close(self) -> None:
        while self._running:
            self._running.popitem()[1].close()


@pytest.fixture(scope="module")
def sites(plant: Plant, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sites]:
    with contextlib.closing(Sites(plant, tmp_path_factory)) as sites:
        yield sites


@pytest.mark.parametrize(("placement", "check"), CASES)
def test_rule(sites: Sites, placement: Placement, check: Check) -> None:
    try:
        site = sites.get(placement)
        if failures := run(check, site):
            reasons = "".join(f"\n{name}: {reason}" for name, reason in failures.items())
            pytest.fail(
                f"{', '.join(failures)}: {check.body.__doc__}{reasons}\nThe logs are in {site.dir}",
                pytrace=False,
            )
    except BaseException:
        # The remains of a failure must not fail the next check.
        sites.close()
        raise
    if check.ends_site:
        sites.close()

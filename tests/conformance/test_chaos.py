"""Runs LABKEEPER_ROUNDS scenarios with consecutive seeds from LABKEEPER_SEED. Each has a new site,
so its seed alone repeats it.
"""

import contextlib
import os
import pprint
from pathlib import Path

import pytest
from chaos.checker import violations
from chaos.runner import LIMIT_S, Runner
from chaos.scenario import OWNER_FAULTS, draw
from rig import configuration
from rig.plant import Plant
from rig.site import Site
from rig.waiting import IS_FULL

FIRST_SEED = int(os.environ.get("LABKEEPER_SEED", 1))
ROUNDS = int(os.environ.get("LABKEEPER_ROUNDS", len(OWNER_FAULTS) if IS_FULL else 1))


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + ROUNDS))
def test_scenario(plant: Plant, tmp_path: Path, seed: int) -> None:
    scenario = draw(seed)
    print(f"\nLABKEEPER_SEED={seed} {scenario}")
    with contextlib.closing(
        Site(plant, tmp_path, 3, configuration.standard(plant, scenario.plc_home))
    ) as site:
        site.start(scenario.leader)
        histories = Runner(site, scenario).run()
    verified, grants = (
        sum(len(getattr(history, part)) for history in histories.values())
        for part in ("verified", "grants")
    )
    print(f"checked {verified} verified setpoints and {grants} takeovers")
    if found := [
        f"{name}: {violation}"
        for name, history in histories.items()
        for violation in violations(history, LIMIT_S)
    ]:
        (tmp_path / "histories.txt").write_text(pprint.pformat(histories, width=140))
        pytest.fail(
            "\n".join([*found, f"The logs and the histories are in {tmp_path}"]), pytrace=False
        )

"""A ten-step anneal on three nodes, whose owner is killed or frozen. `make python-programs` injects
a fault at every step.
"""

import itertools
import json
import time
from dataclasses import dataclass

import pytest
from harness import Site, http, until
from rigging import RIG, good, recorder, site_toml, tool

import labkeeper

# The time that a level's commits and polls may add to its dwell, on a busy host. A dwell that
# starts again adds twice as much.
STEP_OVERHEAD_S = 4


@dataclass
class Anneal:
    """The levels that the instrument received, and for how long it held each. `resumed_after` is
    the end of each level's takeover.
    """

    levels: list[float]
    held: dict[int, float]
    resumed_after: dict[int, float]


def anneal_site(instrument):
    return site_toml(valve=("Valve", f"tcp://{instrument.address}"), steps=("Anneal", "none"))


def journal(site, query=""):
    response, body = http(
        site.leader().http_port, "GET", f"/api/v1/runs?device=hall/steps&linearizable=true{query}"
    )
    assert response.status == 200, body
    return json.loads(body)


def anneal(site, lab, instrument, dwell, faults):
    """Runs the anneal. `faults` maps a level to its fault, "kill" or "freeze", and to the fault's
    delay after the write.
    """
    written, resumed_after = instrument.twin.levels, {}
    good(lab, "hall/valve/pid")
    good(lab, "hall/steps/pid")
    lab.set("hall/steps/dwell", f"{dwell}s", wait="verified")
    lab.set("hall/steps/limit", min(faults), wait="verified")
    lab.set("hall/steps/running", True)
    for level, next_limit in itertools.pairwise([*faults, 11]):
        fault, delay = faults[level]
        until(lambda level=level: len(written) >= level, f"level {level} is written")
        time.sleep(max(0, written[level - 1][0] + delay - time.monotonic()))
        reading = lab.read("hall/steps/pid")
        node = site.nodes[reading.owner]
        getattr(node, fault)()
        lab.set("hall/steps/limit", next_limit, wait="verified")
        good(lab, "hall/steps/pid", lambda pid, old=reading.value: pid != old)
        good(lab, "hall/valve/level")
        resumed_after[level] = time.monotonic() - written[level - 1][0]
        node.start() if fault == "kill" else node.thaw()
    assert (
        good(lab, "hall/steps/state", lambda state: state not in ("idle", "running")) == "done"
    ), lab.read("hall/steps/step")
    held = {
        level: end - start
        for level, ((start, _), (end, _)) in enumerate(itertools.pairwise(written), 1)
    }
    return Anneal([level for _, level in written], held, resumed_after)


def assert_same_as_undisturbed(site, result, dwell):
    """Checks the writes, that no dwell was cut short, and that no dwell was begun twice."""
    assert result.levels == [*range(1, 11), 0]
    assert min(result.held.values()) >= dwell, result
    steps = journal(site)["run"]["steps"]
    assert [(step["state"], step.get("repeats")) for step in steps if step["kind"] == "sleep"] == [
        ("done", None)
    ] * 10
    assert sum(step["kind"] == "resume" for step in steps) >= len(result.resumed_after)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_anneal_keeps_its_writes_and_dwell_times_with_a_fault_at_every_step(fault, tmp_path):
    env, dwell = {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")}, 2 * STEP_OVERHEAD_S
    tool("install", RIG.folder, **env)
    # The fault comes during the write, during its verification, in the middle of the dwell, or near
    # its end.
    faults = {
        level: (fault, delay)
        for level, delay in zip(
            range(1, 11), itertools.cycle([0, 0.1, dwell / 2, dwell - 0.5]), strict=False
        )
    }
    with (
        recorder() as instrument,
        Site(tmp_path, anneal_site(instrument), env=env) as site,
        labkeeper.Lab(site.endpoints, timeout=30) as lab,
    ):
        result = anneal(site, lab, instrument, dwell, faults)
        assert_same_as_undisturbed(site, result, dwell)
    for level, held in result.held.items():
        delay, resumed_after = faults[level][1], result.resumed_after[level]
        print(
            f"level {level}: {fault} after {delay} s, resumed after {resumed_after:.1f} s, held "
            f"for {held:.1f} s"
        )
        # A dwell that had begun ends at its original time, or with the takeover. Otherwise it
        # begins after the takeover.
        assert (
            held
            <= (max(dwell, resumed_after) if delay >= STEP_OVERHEAD_S else dwell + resumed_after)
            + STEP_OVERHEAD_S
        )

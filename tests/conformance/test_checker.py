"""Runs the chaos checker on constructed histories, with and without violations."""

from dataclasses import replace
from typing import Any

import pytest
from chaos.checker import Grant, History, NodeFault, Verified, violations
from chaos.scenario import EDITS, OWNER_FAULTS, draw
from rig.instrument import Event


def events(name: str, values: dict[float, float]) -> list[Event]:
    return [Event(time, name, value) for time, value in values.items()]


def commands(pause: range = range(0)) -> list[Event]:
    return [Event(time, "trim", 1) for time in range(60) if time not in pause]


CABLE = NodeFault("a", "field", 10)
NO_QUORUM = [NodeFault("a", "kill", 10), NodeFault("c", "freeze", 11, 30)]
NO_PATH = [NodeFault(node, "field", 10, 30) for node in "abc"]
OFF_AT_35 = {"door_opened": 10, "changes": events("power", {0: 7, 35: 0})}
ON_AGAIN = {"door_opened": 10, "writes": commands() + events("heater", {11: 0, 15: 7})}
MOVE = {"verified": [Verified("target", 7, sent=10, reported=12)]}
TRIAL = {
    "faults": NO_PATH[:2],
    "writes": commands(range(10, 25)),
    "grants": [Grant(13, "b", False), Grant(23, "c", True)],
}
IDLE_OWNER = {
    "writes": commands(range(10, 17)),
    "grants": [Grant(12, "b", False), Grant(16, "c", False)],
}

CASES: dict[str, tuple[str | None, dict[str, Any]]] = {
    "heater on behind a closed door": (None, {"changes": events("power", {0: 7})}),
    "heater off in time": (None, OFF_AT_35 | {"door_opened": 26}),
    "heater off too late": ("rule 1", OFF_AT_35),
    "heater never off": ("rule 1", {"door_opened": 10, "changes": events("power", {0: 7})}),
    "heater off too late after one pulled cable": ("rule 1", OFF_AT_35 | {"faults": [CABLE]}),
    "heater off after the quorum returns": (None, OFF_AT_35 | {"faults": NO_QUORUM}),
    "new command after the safe value": ("rule 1", ON_AGAIN | {"sent": {7: 14}}),
    "late write of a frozen owner": (None, ON_AGAIN | {"sent": {7: 9}}),
    "arrival before the report": (None, MOVE | {"changes": events("position", {11: 7, 11.5: 8})}),
    "arrival after the report": ("rule 3", MOVE | {"changes": events("position", {13: 7})}),
    "arrival only before the request": (
        "rule 3",
        MOVE | {"changes": events("position", {1: 7, 2: 8})},
    ),
    "accepted target without arrival": (
        "rule 3",
        MOVE | {"changes": events("target", {11: 7}) + events("position", {11: 6.5})},
    ),
    "failover in time": (None, {"faults": [CABLE], "writes": commands(range(10, 19))}),
    "failover too late": ("rule 7", {"faults": [CABLE], "writes": commands(range(10, 21))}),
    "no failover": ("rule 7", {"faults": [CABLE], "writes": commands(range(10, 60))}),
    "no failover after two cables": (
        "rule 7",
        {"faults": NO_PATH[:2], "writes": commands(range(10, 35))},
    ),
    "slow trial of a node without a cable": ("rule 7", TRIAL),
    "quick trial": (
        None,
        TRIAL
        | {
            "writes": commands(range(10, 17)),
            "grants": [Grant(13, "b", False), Grant(16, "c", True)],
        },
    ),
    "no node has a path": (None, {"faults": NO_PATH, "writes": commands(range(10, 35))}),
    "no quorum": (None, {"faults": NO_QUORUM, "writes": commands(range(10, 35))}),
    "idle owner after a fault of another node": ("takeover", IDLE_OWNER | {"faults": [CABLE]}),
    "idle owner after its own fault has ended": (
        "takeover",
        IDLE_OWNER | {"faults": [NodeFault("b", "freeze", 1, 5)]},
    ),
    "idle owner with its own fault": (None, IDLE_OWNER | {"faults": [NodeFault("b", "kill", 13)]}),
    "grant to the session of a killed process": (
        None,
        IDLE_OWNER | {"faults": [NodeFault("b", "kill", 10, 11, session_ended=13)]},
    ),
    "idle owner after a restart": (
        "takeover",
        IDLE_OWNER | {"faults": [NodeFault("b", "kill", 10, 11, session_ended=11.5)]},
    ),
    "idle owner without a quorum": (None, IDLE_OWNER | {"faults": NO_QUORUM}),
    "idle last owner": (
        "takeover",
        {"writes": commands(range(55, 60)), "grants": [Grant(55, "b", False)]},
    ),
    "owner between two commands": (
        None,
        {"grants": [Grant(12.1, "b", True), Grant(12.9, "c", True)]},
    ),
}


@pytest.mark.parametrize(("expected", "parts"), CASES.values(), ids=CASES)
def test_history(expected: str | None, parts: dict[str, Any]) -> None:
    found = violations(replace(History(0, 60, writes=commands()), **parts), limit_s=10)
    assert [violation.partition(":")[0] for violation in found] == ([expected] if expected else [])


def test_scenarios_depend_only_on_their_seeds_and_cover_every_step() -> None:
    scenarios = [draw(seed) for seed in range(50)]
    assert scenarios == [draw(seed) for seed in range(50)]
    assert {step.action for scenario in scenarios for step in scenario.steps} == {
        *OWNER_FAULTS,
        *EDITS,
        "repair",
        "open doors",
    }
    assert not any(step.node == scenario.entry for scenario in scenarios for step in scenario.steps)

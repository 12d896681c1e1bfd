"""Draws a scenario from a seed. lab-a owns all instruments, and gets a fault that lasts until every
driver has recovered.
"""

import random
from dataclasses import dataclass
from typing import NamedTuple

NODES = ("lab-a", "lab-b", "lab-c")
# Consecutive seeds take these faults in turn.
OWNER_FAULTS = ("kill", "field", "freeze", "field", "lan")
EDITS = ("add devices", "change devices", "change interlocks")


class Step(NamedTuple):
    """`action` is a kind of fault, an edit, "repair" or "open doors"."""

    at_s: float
    action: str
    node: str = ""


@dataclass(frozen=True)
class Scenario:
    seed: int
    leader: str
    plc_home: str
    # The node that clients use. It has no fault.
    entry: str
    steps: list[Step]


def draw(seed: int) -> Scenario:
    rng = random.Random(seed)
    entry, standby = rng.sample(NODES[1:], 2)

    def between(earliest_s: float, latest_s: float) -> float:
        return round(rng.uniform(earliest_s, latest_s), 2)

    # A takeover follows its fault by two to three seconds, so the other steps fall before, into and
    # after it.
    steps = [
        Step(between(0.5, 1), OWNER_FAULTS[seed % len(OWNER_FAULTS)], "lab-a"),
        Step(between(0, 4), "open doors"),
    ]
    steps += [Step(between(0, 4), edit) for edit in rng.sample(EDITS, rng.randint(1, 2))]
    if fault := rng.choice([None, None, None, "field", "kill", "freeze"]):
        steps.append(Step(start := between(0, 3.5), fault, standby))
        if fault != "field":
            steps.append(Step(between(start + 0.5, start + 2.5), "repair", standby))
    return Scenario(seed, rng.choice(NODES), rng.choice(NODES), entry, sorted(steps))

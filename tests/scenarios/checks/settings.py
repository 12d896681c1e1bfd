"""The configuration of a scenario, in the values that its device stores."""

import math
from dataclasses import dataclass

from plan import Keys, as_stored

# Covers the rounding of a 32-bit float, and is far below every step and tolerance.
EPSILON = 0.001
# A ramp steps at least once a second, and may catch up one late step.
STEP_S_MAX = 2


def is_same(one: float, other: float | None) -> bool:
    return other is not None and abs(one - other) <= EPSILON


def seconds(duration: str) -> float:
    number = duration.rstrip("msh")
    return float(number) * {"ms": 0.001, "s": 1, "m": 60, "h": 3600}[duration[len(number) :]]


@dataclass(frozen=True)
class Output:
    name: str
    keys: Keys

    @property
    def safe(self) -> float | None:
        return as_stored(self.keys, self.keys["safe"]) if "safe" in self.keys else None

    @property
    def rate_per_s(self) -> float:
        return self.keys.get("ramp", math.inf) / self.keys.get("scale", 1)

    @property
    def step_max(self) -> float:
        return self.rate_per_s * STEP_S_MAX + self.tolerance

    @property
    def readback(self) -> str:
        return self.keys.get("verify", {}).get("readback", self.name)

    @property
    def tolerance(self) -> float:
        """The widest tolerance that any drawn value has."""
        verify = self.keys.get("verify", {})
        absolute = verify.get("tolerance", 0) / self.keys.get("scale", 1)
        largest_value = 110
        return max(absolute, verify.get("relative", 0) * largest_value) + EPSILON

    def is_safe(self, value: float) -> bool:
        return is_same(value, self.safe)

    def is_within_limits(self, value: float) -> bool:
        limits = self.keys.get("limits")
        if not limits:
            return True
        return as_stored(self.keys, limits["min"]) <= value <= as_stored(self.keys, limits["max"])


@dataclass(frozen=True)
class Interlock:
    name: str
    keys: Keys

    @property
    def guard(self) -> str:
        return self.name.partition("-")[2]

    @property
    def outputs(self) -> list[str]:
        return [path.rpartition("/")[2] for path in self.keys["tags"]]

    @property
    def forces(self) -> bool:
        return self.keys["stage"] != "permit"

    @property
    def latches(self) -> bool:
        return self.keys["stage"] == "protect"

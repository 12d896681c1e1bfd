"""The configuration of a scenario, in the values that its device stores."""

import math
from dataclasses import dataclass
from typing import NamedTuple

from plan import OUTPUTS, Keys, as_stored

# Covers the rounding of a 32-bit float, and is far below every step and tolerance.
EPSILON = 0.001
# Without `ramp_interval`, and on its way to the safe value, a ramp steps at least this often.
STEP_INTERVAL_S = 1
# A ramp may catch up one late step.
STEPS_AT_ONCE_MAX = 2
# A readback with a longer timeout is not the position of its output.
POSITION_TIMEOUT_S_MAX = 10


def is_same(one: float, other: float | None) -> bool:
    return other is not None and abs(one - other) <= EPSILON


def seconds(duration: str) -> float:
    number = duration.rstrip("mshd")
    units_s = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
    return float(number) * units_s[duration[len(number) :]]


class Pace(NamedTuple):
    rate_per_s: float
    step_max: float

    @property
    def is_immediate(self) -> bool:
        return self.rate_per_s == math.inf


IMMEDIATE = Pace(math.inf, math.inf)


@dataclass(frozen=True)
class Output:
    name: str
    keys: Keys

    @property
    def safe(self) -> float | None:
        return as_stored(self.keys, self.keys["safe"]) if "safe" in self.keys else None

    @property
    def has_safe_rate(self) -> bool:
        return self.keys.get("safe_ramp", "immediate") != "immediate"

    @property
    def interval_s(self) -> float:
        """The declared time between the steps towards any value but the safe one, or 0."""
        return seconds(self.keys.get("ramp_interval", "0s")) if "ramp" in self.keys else 0

    @property
    def pace(self) -> Pace:
        """Towards any value but the safe one."""
        return self._pace("ramp", max(self.interval_s, STEP_INTERVAL_S))

    @property
    def safe_pace(self) -> Pace:
        """Of a command or a takeover policy, towards the safe value."""
        return self._pace("safe_ramp" if "safe_ramp" in self.keys else "ramp", STEP_INTERVAL_S)

    @property
    def forced_pace(self) -> Pace:
        """Of a trip or a lost lease."""
        return self._pace("safe_ramp", STEP_INTERVAL_S)

    def pace_to(self, target: float) -> Pace:
        return self.safe_pace if self.is_safe(target) else self.pace

    def _pace(self, key: str, interval_s: float) -> Pace:
        if self.keys.get(key, "immediate") == "immediate":
            return IMMEDIATE

        rate_per_s = self.keys[key] / self.keys.get("scale", 1)
        return Pace(rate_per_s, STEPS_AT_ONCE_MAX * rate_per_s * interval_s + self.tolerance)

    @property
    def readback(self) -> str:
        return self.keys.get("verify", {}).get("readback", self.name)

    @property
    def verify_timeout_s(self) -> float:
        default = "1h" if "done" in self.keys else "2s"
        return seconds(self.keys.get("verify", {}).get("timeout", default))

    @property
    def position(self) -> str:
        """The tag that shows where the output is."""
        default = self.readback if self.verify_timeout_s <= POSITION_TIMEOUT_S_MAX else self.name
        return str(self.keys.get("position", default))

    @property
    def tolerance(self) -> float:
        """The widest tolerance that any drawn value has."""
        verify = self.keys.get("verify", {})
        absolute = verify.get("tolerance", 0) / self.keys.get("scale", 1)
        largest_value = 110
        return max(absolute, verify.get("relative", 0) * largest_value) + EPSILON

    def is_safe(self, value: float) -> bool:
        return is_same(value, self.safe)

    def is_on(self, value: float) -> bool:
        return self.safe is not None and abs(value - self.safe) > self.tolerance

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
        return [name for name in self.tags if name in OUTPUTS]

    @property
    def tags(self) -> list[str]:
        return [path.rpartition("/")[2] for path in self.keys["tags"]]

    @property
    def forces(self) -> bool:
        return self.keys["stage"] != "permit"

    @property
    def latches(self) -> bool:
        return self.keys["stage"] == "protect"

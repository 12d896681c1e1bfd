"""One output of equipment: what the site declares about it, and where it really was."""

import math
from bisect import bisect_left, bisect_right
from dataclasses import dataclass
from functools import cached_property

from plan import PUMP, Keys
from record import Cause, State

from ..settings import EPSILON, seconds

# Without the key `position`, a readback with a longer timeout is not the position.
POSITION_LAG_S_MAX = 10


@dataclass(frozen=True, eq=False)
class Output:
    name: str
    keys: Keys
    states: list[State]

    @property
    def safe(self) -> float:
        return 0 if self.name == PUMP else self.keys["safe"]

    @property
    def tolerance(self) -> float:
        return self.keys.get("verify", {}).get("tolerance", 0) + EPSILON

    @property
    def has_slow_readback(self) -> bool:
        """Whether the configuration leaves open that the readback is a lagging temperature."""
        timeout_s = seconds(self.keys.get("verify", {}).get("timeout", "0s"))
        return "position" not in self.keys and timeout_s > POSITION_LAG_S_MAX

    @property
    def rate(self) -> float:
        """Of a command for any value but the safe one. Infinity stands for one write."""
        return self.keys.get("ramp", math.inf)

    @property
    def forced_rate(self) -> float:
        """Of a trip or a lost lease."""
        rate = self.keys.get("safe_ramp", "immediate")
        return math.inf if rate == "immediate" else rate

    @property
    def safe_rate(self) -> float:
        """Of a command for the safe value, or of a takeover policy."""
        return self.forced_rate if "safe_ramp" in self.keys else self.rate

    @cached_property
    def writes(self) -> list[State]:
        return [state for state in self.states if state.cause == Cause.WRITE]

    def distance(self, value: float) -> float:
        return abs(value - self.safe)

    def is_on(self, value: float) -> bool:
        return self.distance(value) > self.tolerance

    def shown(self, state: State) -> float:
        """Returns the true value of the quantity that the tag's readback stands for."""
        measures_effect = self.keys.get("verify", {}).get("readback") == "actual"
        return state.effect if measures_effect else state.level

    def before(self, time: float) -> State:
        return self.states[max(bisect_left(self._times, time) - 1, 0)]

    def during(self, start: float, end: float) -> list[State]:
        """Returns the state at `start`, and all that follow until just before `end`."""
        first = max(bisect_right(self._times, start) - 1, 0)
        return self.states[first : max(bisect_left(self._times, end), first + 1)]

    @cached_property
    def _times(self) -> list[float]:
        return [state.time for state in self.states]


def distance_to(value: float, bounds: list[float]) -> float:
    """Returns how far a value is outside the range of the bounds."""
    return max(min(bounds) - value, value - max(bounds), 0)

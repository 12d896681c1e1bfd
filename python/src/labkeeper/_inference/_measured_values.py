"""The values of unpolled tags that a step of a `Program` keeps for a replay. Does no I/O.

A step has the values that its task has measured since the previous step, in their order, by tag and
place in the code. If they are too many, *overflow steps* hold the earlier ones as lines of JSON.
Values can be missing only at the end, so a replay never takes one for another.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._programs._journal import Step

OVERFLOW = "values"
# A step holds this much itself, which is a quarter of its replay data.
_STEP_CHARS_MAX = 8 << 10
# Escaping can double the text of an overflow step, which then still fits into its replay data.
_OVERFLOW_CHARS = 15 << 10
# This makes 4 MiB, a sixth of a journal, or about 100,000 values. The run waits for their commits.
OVERFLOW_STEPS_MAX = 270
# More values of one place could not be stored, so they need no memory either.
_VALUES_MAX = 200_000


@dataclass
class MeasuredValues:
    latest: dict[str, list[Any]] = field(default_factory=dict)
    """The values that are in no overflow step."""
    overflow: list[int] = field(default_factory=list)
    """The numbers of the overflow steps."""
    is_cut: bool = False
    """Whether a value was dropped. All later ones are then dropped too."""

    def add(self, key: str, value: Any) -> None:
        self.is_cut |= len(self.latest.get(key, ())) >= _VALUES_MAX
        if not self.is_cut:
            self.latest.setdefault(key, []).append(value)

    def followed_by(self, later: MeasuredValues) -> MeasuredValues:
        if self.is_cut:
            return self
        if later.overflow:
            # Those steps cannot be put after `latest`.
            return MeasuredValues(self.latest, self.overflow, is_cut=True)

        keys = dict.fromkeys([*self.latest, *later.latest])
        latest = {key: [*self.latest.get(key, ()), *later.latest.get(key, ())] for key in keys}
        return MeasuredValues(latest, list(self.overflow), later.is_cut)

    def store(self, step: Step, write_overflow: Callable[[list[Step]], list[int]]) -> None:
        """Puts the values into the step. `write_overflow` returns the numbers of the steps that it
        has written, which are all or none.
        """
        line = json.dumps(self.latest, separators=(",", ":")) + "\n"
        if len(line) > _STEP_CHARS_MAX:
            starts = range(0, len(line), _OVERFLOW_CHARS)
            parts = [line[start : start + _OVERFLOW_CHARS] for start in starts]
            numbers = write_overflow(
                [Step(OVERFLOW, "for a replay", "done", replay={"text": part}) for part in parts]
            )
            self.latest = {}
            self.overflow = [*self.overflow, *numbers]
            self.is_cut |= not numbers

        if self.latest:
            step.replay["measured"] = {key: list(values) for key, values in self.latest.items()}
        else:
            step.replay.pop("measured", None)
        if self.overflow:
            step.replay["overflow"] = list(self.overflow)


def stored_values(step: Step, steps: list[Step]) -> dict[str, list[Any]]:
    """Returns all values of a step. `steps` is its journal."""
    text = "".join(steps[number].replay["text"] for number in step.replay.get("overflow", ()))
    found: dict[str, list[Any]] = {}
    for part in [*map(json.loads, text.splitlines()), step.replay.get("measured", {})]:
        for key, values in part.items():
            found.setdefault(key, []).extend(values)
    return found

"""Matches the calls of a resumed run with the steps in its journal. Does no I/O.

`once` and `step` are matched by name. A wait (`sleep` or `until`) has no name, and counting waits would not work: a polling loop sleeps a
different number of times in a replay. A wait is therefore matched by its place in the code, among the steps that follow the last match and
precede the next named step. A wait without a match is executed again, which is always as safe as having no journal.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator

from ._journal import Step

NAMED, WAITS = ("once", "step"), ("sleep", "until")


class Replay:
    def __init__(self, steps: list[Step], kept_value: Callable[[str], object]) -> None:
        """`kept_value` returns the current value of a kept tag."""
        self._steps = steps
        self._by_name = {step.name: step for step in steps if step.kind in NAMED}
        self.last = next((step for step in reversed(steps) if step.kind in NAMED + WAITS), None)
        """The last step that an earlier process began."""
        # The next step to consider, and how many of its repetitions have been passed.
        self._position = self._repeats = 0
        self._furthest = -1
        # An assignment is journaled before it is made, so the last ones may not have taken effect.
        assignments = [step for step in steps if step.kind == "keep"]
        last_number = self.last.number if self.last else -1
        while assignments and (latest := assignments[-1]).number > last_number and latest.result != json.dumps(kept_value(latest.name)):
            assignments.pop()
        self._last_assignment = {step.name: step.number for step in assignments}
        self._assigned: set[str] = set()
        self._after_kept_reads = 0
        self.has_repeated_a_command = False
        """Whether the run has sent a command outside `once` since its last named step. Its waits then belong to the new command."""

    @property
    def has_caught_up(self) -> bool:
        """Whether the replay has reached the last step of the earlier processes."""
        return self.last is None or self._furthest >= self.last.number

    def named(self, name: str) -> Step | None:
        """Returns the journal's step with this name."""
        step = self._by_name.get(name)
        if step:
            # A finished step is not executed, so the steps inside it are passed too.
            self._move_to(step.replay.get("next", step.number + 1))
            self._furthest = max(self._furthest, self._position - 1)
        else:
            self._move_to(len(self._steps))
        self.has_repeated_a_command = False
        return step

    def wait(self, place: str) -> tuple[Step, bool] | None:
        """Returns the journal's step for the next wait at this place, and whether that is the step's last repetition."""
        if self.has_repeated_a_command:
            return None
        candidates = self._waits_at(place)
        step = next(candidates, None)
        if step and step.number < self._after_kept_reads and next(candidates, None):
            # This is a loop, which may have started at the value of a kept tag that was read before the last named step.
            self._move_to(self._after_kept_reads)
            step = next(self._waits_at(place), None)
        if step is None:
            return None
        passed = self._repeats if step.number == self._position else 0
        self._position, self._repeats = (step.number, passed + 1) if passed < step.repeats else (step.number + 1, 0)
        self._furthest = max(self._furthest, step.number)
        return step, passed == step.repeats

    def read_kept(self, name: str) -> None:
        """Handles a read of a kept tag. Its value is that of its last assignment, so the run may skip everything before that."""
        after = 0 if name in self._assigned else self._last_assignment.get(name, -1) + 1
        self._after_kept_reads = max(self._after_kept_reads, after)
        if after > self._position:
            self._move_to(after)

    def assign_kept(self, name: str, result: str) -> bool:
        """Handles an assignment to a kept tag. Returns whether an earlier process has made it, so that it needs no command."""
        self._assigned.add(name)
        step = next((step for step in self._until_next_name() if (step.kind, step.name, step.result) == ("keep", name, result)), None)
        if step:
            self._move_to(step.number + 1)
        # The last assignment is repeated, because it may not have taken effect.
        return step is not None and step.number < self._last_assignment.get(name, -1)

    def _move_to(self, position: int) -> None:
        self._position, self._repeats = position, 0

    def _waits_at(self, place: str) -> Iterator[Step]:
        return (step for step in self._until_next_name() if step.replay.get("at") == place)

    def _until_next_name(self) -> Iterator[Step]:
        for number in range(self._position, len(self._steps)):
            step = self._steps[number]
            if step.kind in NAMED:
                return
            yield step

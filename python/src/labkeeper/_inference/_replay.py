"""Matches the calls of one task of a resumed run with its steps in the journal. Does no I/O.

`once` and `step` are matched by name, and a wait (`sleep` or `until`) by its place in the code. A
replay must pass them in the journal's order. It may skip optional steps: assignments to kept tags,
and waits whose number can differ, such as the sleeps of a polling loop.
"""

from __future__ import annotations

import bisect
import json
from collections.abc import Callable, Iterator

from .._programs._journal import Step
from ..types import Value

NAMED = ("once", "step")
WAITS = ("sleep", "until")


class Replay:
    def __init__(self, steps: list[Step], kept: dict[str, Value], *, compares_waits: bool) -> None:
        """Each assignment that the replay passes is applied to `kept`. Without `compares_waits`,
        all waits are optional.
        """
        self.last = next((step for step in reversed(steps) if step.kind in NAMED + WAITS), None)
        """The last step that an earlier process began."""
        self.steps = steps
        self._kept = kept
        self.compares_waits = compares_waits
        # The index of the next step to consider, and how many of its repetitions have been passed.
        self._position = self._repeats = 0
        self._furthest = -1

    @property
    def has_caught_up(self) -> bool:
        """Whether the replay has reached the last step of the earlier processes."""
        return self.last is None or self._furthest >= self.last.number

    def expected(self) -> Step | None:
        """Returns the next step that the replay must not skip."""
        return next(filter(self._is_required, self._candidates()), None)

    def allows(self, step: Step) -> bool:
        """Whether this named step, which may be new, can come next."""
        return self.expected() is (step if step.number >= 0 else None)

    def pass_named(self, step: Step) -> None:
        """Continues after a step of the journal. A finished step is not executed, so the steps
        inside it are passed too.
        """
        after = step.replay.get("next", step.number + 1)
        self._move_to(after)
        self._furthest = max(self._furthest, after - 1)

    def pass_optional(self) -> Step | None:
        """Passes the remaining steps if all are optional. Returns the last one if it was not passed
        before.
        """
        if self.last is None or self.has_caught_up or self.expected():
            return None
        self._move_to(self.last.number + 1)
        self._furthest = self.last.number
        return self.last

    def wait(self, place: str) -> tuple[Step, bool] | None:
        """Returns the journal's step for the next wait at this place, and whether that is the
        step's last repetition.
        """
        step = next(self._waits_at(place), None)
        if step is None:
            return None

        passed = self._repeats if step is self.steps[self._position] else 0
        if passed < step.repeats:
            self._move_to(step.number)
            self._repeats = passed + 1
        else:
            self._move_to(step.number + 1)
            self._furthest = max(self._furthest, step.number)
        return step, passed == step.repeats

    def assignment(self, name: str) -> Step | None:
        """Passes and returns the journal's next assignment to a kept tag."""
        step = next(
            (step for step in self._candidates() if (step.kind, step.name) == ("keep", name)), None
        )
        if step:
            self._move_to(step.number + 1)
            self._furthest = max(self._furthest, step.number)
        return step

    def _is_required(self, step: Step) -> bool:
        return step.kind in NAMED or (
            self.compares_waits and step.kind in WAITS and "optional" not in step.replay
        )

    def _move_to(self, number: int) -> None:
        position = bisect.bisect_left(self.steps, number, key=lambda step: step.number)
        self._kept.update(
            (step.name, json.loads(step.result))
            for step in self.steps[self._position : position]
            if step.kind == "keep"
        )
        self._position = position
        self._repeats = 0

    def _waits_at(self, place: str) -> Iterator[Step]:
        return (step for step in self._candidates() if step.replay.get("at") == place)

    def _candidates(self) -> Iterator[Step]:
        """Yields the steps up to and including the next required one."""
        for index in range(self._position, len(self.steps)):
            yield self.steps[index]
            if self._is_required(self.steps[index]):
                return


class LegacyReplay(Replay):
    """Replays a whole journal of version 0.3, which records neither parameters nor tasks.

    Such a run reads the current values of its kept tags, so it may skip steps. The steps of its
    threads are in no fixed order.
    """

    def __init__(self, steps: list[Step], kept_value: Callable[[str], object]) -> None:
        """`kept_value` returns the current value of a kept tag."""
        super().__init__(steps, {}, compares_waits=False)
        # An assignment is journaled before it is made, so the last ones may not have taken effect.
        assignments = [step for step in steps if step.kind == "keep"]
        last_number = self.last.number if self.last else -1
        while (
            assignments
            and (latest := assignments[-1]).number > last_number
            and latest.result != json.dumps(kept_value(latest.name))
        ):
            assignments.pop()

        self._last_assignment = {step.name: step.number for step in assignments}
        self._last_named = next((step for step in reversed(steps) if step.kind in NAMED), None)
        self._assigned: set[str] = set()
        self._after_kept_reads = 0

    def expected(self) -> Step | None:
        last = self._last_named
        return (
            last
            if last and last.number > self._furthest and last.number >= self._after_kept_reads
            else None
        )

    def allows(self, step: Step) -> bool:
        # Another thread may still reach the expected step. `Run` waits for that before it executes
        # a new one.
        return True

    def wait(self, place: str) -> tuple[Step, bool] | None:
        candidates = self._waits_at(place)
        step = next(candidates, None)
        if step and step.number < self._after_kept_reads and next(candidates, None):
            # This is a loop, which may have started at the value of a kept tag that was read before
            # the last named step.
            self._move_to(self._after_kept_reads)
        return super().wait(place)

    def read_kept(self, name: str) -> None:
        """Handles a read of a kept tag. Its value is that of its last assignment, so the run may
        skip everything before that.
        """
        after = 0 if name in self._assigned else self._last_assignment.get(name, -1) + 1
        self._after_kept_reads = max(self._after_kept_reads, after)
        if after > self._position:
            self._move_to(after)

    def assign_kept(self, name: str, result: str) -> bool:
        """Handles an assignment to a kept tag. Returns whether an earlier process has made it, so
        that it needs no command.
        """
        self._assigned.add(name)
        step = next(
            (
                step
                for step in self._candidates()
                if (step.kind, step.name, step.result) == ("keep", name, result)
            ),
            None,
        )
        if step:
            self._move_to(step.number + 1)

        # The last assignment is repeated, because it may not have taken effect.
        return step is not None and step.number < self._last_assignment.get(name, -1)

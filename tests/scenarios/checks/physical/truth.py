"""Answers the checks' questions about a scenario with equipment."""

import math
import re
from bisect import bisect_left
from collections.abc import Iterable
from functools import cached_property
from itertools import pairwise

from plan import INTERVENTIONS, PUMP, SAFE_ACTION, Kind
from record import Act, Entry, Logged, Page, Record, State

from ..evidence import PATIENCE_S, REACTION_S, STALL_S, Evidence, Span
from ..settings import seconds
from .output import Output


class Truth(Evidence):
    """Waiting is counted in the polls of the witness, the equipment or the sensor, whichever is
    slowest. A driver that starts slowly on a busy host thus uses up no patience.
    """

    def __init__(self, record: Record) -> None:
        super().__init__(record)
        assert record.equipment
        self.equipment = record.equipment
        (self.interlock,) = self.interlocks
        self.poll_s = seconds(self.device["poll"])

        tags = self.equipment.device["tags"]
        self.true_outputs = [
            Output(name, tags.get(name, {}), states)
            for name, states in self.equipment.states.items()
        ]

        self._witness_polls = [entry.time for entry in self.reads("running")]
        # A server that pushes its values shows no polls. The owner has them by the witness's poll.
        self.polls = _thinned(self.equipment.polls, self.poll_s / 2) or self._witness_polls
        self.sensor_polls = self.equipment.sensor_polls or self._witness_polls
        self._clocks = [
            [Entry(time, Logged.READ) for time in polls]
            for polls in (self._witness_polls, self.polls, self.sensor_polls)
        ]

    def after(self, time: float, polled_s: float) -> float:
        later = [polls[bisect_left(polls, (time,)) :] for polls in self._clocks]
        return max(self._count(polls, time, polled_s, math.inf) for polls in later)

    def before(self, time: float, polled_s: float) -> float:
        earlier = [reversed(polls[: bisect_left(polls, (time,))]) for polls in self._clocks]
        return min(self._count(polls, time, polled_s, 0) for polls in earlier)

    @cached_property
    def stalls(self) -> list[Span]:
        """The gaps between the polls of the witness or of the equipment."""
        polls = [*pairwise(self._witness_polls), *pairwise(self.polls)]
        return [Span(*gap) for gap in polls if gap[1] - gap[0] > self.poll_s + STALL_S]

    def recent(self, output: Output, time: float) -> list[State]:
        """Returns the states of one poll's travel. The newest reading may still be on its way."""
        index = bisect_left(self.polls, time)
        return output.during(self.polls[index - 2] if index > 1 else 0, time)

    def poll_gap_s(self, output: Output, time: float) -> float:
        """Returns the real length of a poll or a step at this time. A busy host makes it longer.

        A gap of more than `PATIENCE_S` is an outage, in which a ramp earns no larger step.
        """
        first = max(bisect_left(self.polls, time - REACTION_S) - 1, 0)
        polls = self.polls[first : bisect_left(self.polls, time) + 1]
        steps = [write.time for write in output.writes if 0 <= time - write.time < PATIENCE_S]

        gaps_s = [later - earlier for times in (polls, steps) for earlier, later in pairwise(times)]
        return max([self.poll_s, *(gap_s for gap_s in gaps_s if gap_s < PATIENCE_S)])

    def interventions(self, output: Output) -> list[Act]:
        """Returns what a person or the device has done to the output."""
        return self.acts(INTERVENTIONS, output.name)

    def disobedience(self, output: Output) -> list[Span]:
        """Returns the times in which the device could not follow a write."""
        acts = self.acts([Kind.JAM, Kind.PERSIST, Kind.REFUSE], output.name)
        acts += self.acts([Kind.OFFLINE])
        return [
            Span(act.time, self.after(act.time + act.event.lasts_s, REACTION_S)) for act in acts
        ]

    def names(self, page: Page, output: Output) -> bool:
        tag = SAFE_ACTION if output.name == PUMP else output.name
        has_device = self.equipment.name in f"{page.alarm} {page.text}"
        return has_device and bool(re.search(rf"\b{tag}\b", page.text))

    def warns(self, patterns: Iterable[str]) -> bool:
        """Whether one warning of `site check` matches all patterns."""
        lines = self.equipment.warnings
        return any(all(re.search(pattern, line) for pattern in patterns) for line in lines)

    @cached_property
    def lacks_position(self) -> bool:
        """Whether `site check` has asked for the key `position`.

        Without it, the manual promises only that a move to the safe value does not lead away.
        A bundled profile must have the key itself.
        """
        if "profile" in self.equipment.device:
            return False

        # Only steps need the position.
        if all(min(each.rate, each.forced_rate) == math.inf for each in self.true_outputs):
            return False
        return self.warns([self.equipment.name, r"\bposition\b"])


def _thinned(times: list[float], gap_s_min: float) -> list[float]:
    """Drops the further readings of one poll, such as those that verify a write."""
    kept = times[:1]
    for time in times:
        if time - kept[-1] >= gap_s_min:
            kept.append(time)
    return kept

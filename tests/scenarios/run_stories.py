"""Right, wrong and excused stories for the checks of runs, and of the home node's return."""

import copy
import math
from dataclasses import replace
from typing import Any, Self

from plan import GAUGE, LEVEL, MAGNET, PARKED_LEVEL, PROGRAM, Kind
from record import Logged, Pause, Removal, Row, RunRecord
from story import Story

OUTAGE = "system/outage/site"


class RunStory(Story):
    """A run with the targets 10 and 20. It ends as done unless the story says otherwise."""

    def __init__(self) -> None:
        super().__init__()
        interlock = {"stage": "interlock", "tags": [f"east/d/{LEVEL}"], "max_age": "5m"}
        self._record.site["interlocks"]["d-door"] = interlock

        settings = {"stride": 10, "point_count": 2}
        devices = {
            MAGNET: {"segment": "east", "class": "RepeatableMagnet"},
            GAUGE: {"segment": "east"},
            PROGRAM: {"segment": "east", "class": "Sweep", "settings": settings},
        }
        self._record.run = RunRecord(devices, ended=31, state="done")

    @property
    def _run(self) -> RunRecord:
        assert self._record.run
        return self._record.run

    def has(self, **fields: Any) -> Self:
        story = copy.deepcopy(self)
        story._record.run = replace(story._run, **fields)
        return story

    def uses(self, role: str, class_name: str) -> Self:
        story = copy.deepcopy(self)
        story._run.devices[role]["class"] = class_name
        return story

    def begins_point(self, time: float, target: float) -> Self:
        return self.takes(time, target, name=LEVEL).takes(time + 0.1, target)

    def records(self, time: float, target: float, **measured: float) -> Self:
        row = Row(time, target, level=target, field=target)._replace(**measured)
        return self.has(rows=[*self._run.rows, row])

    def pauses(self, time: float, row_count: int = 0) -> Self:
        return self.has(pauses=[*self._run.pauses, Pause(time, time + 2, time + 3, row_count)])


begun = RunStory().begins_point(1.5, 10)
halfway = begun.records(5, 10)
finished = halfway.begins_point(5.5, 20).records(30, 20)
refused = halfway.shows(3.5, "door", 1).has(state="failed", ended=6)

forced = begun.shows(2.5, "door", 1).takes(3.1, 0, name=LEVEL).shows(3.5, "door", 0)
paused = forced.pauses(8)
gapped = paused.begins_point(12.5, 20).records(30, 20)
decaying = forced.uses(PROGRAM, "Decay").records(8, 10, level=0).begins_point(12.5, 20)

taken_over = begun.takeover(5, 12).misses("door", 5, 15)
reset = taken_over.logs(7, Logged.DISPLACED, 0, LEVEL)
# The first owner is still waiting for the level's return when the next one writes it again.
lost = begun.logs(2, Logged.DISPLACED, 0, LEVEL).takeover(8, 15).takes(16, 10, name=LEVEL)
lost = lost.records(17, 10)
switched_off = taken_over.takes(12.5, 0, name=LEVEL)
interrupted = taken_over.shows(1.6, "done", 0)
undeclared = interrupted.uses(MAGNET, "Magnet")

# The owner fails before it has reported the second level, and the run ends with that command.
unreported = halfway.takes(5.5, 20, name=LEVEL).takeover(6, 13).has(state="failed", ended=13.5)
unreported = unreported.tells(14, "east/d-sweep/failed/run")

hasty = begun.configure("interlocks.d-door", max_age="3s")
stale = hasty.misses("door", 5, 15)
stale_permit = stale.configure("interlocks.d-door", stage="permit")
WARNING = "d-door can trip at a takeover; raise its max_age"

heated = Story().set(1, 50).takes(1.5, 50).returns(20, 23)
reasserted = heated.logs(5.5, Logged.DISPLACED, 0).takes(23.5, 50)
ramping = Story(ramp=2).set(1, 60).takes(1.5, *range(2, 62, 2))
waited = finished.returns(15, 32, "the run of d-sweep")
stayed = finished.returns(15, math.inf)

removed = finished.has(removal=Removal(50, 57, "stopped", (PARKED_LEVEL,)))

# A check, a right story and a wrong one.
PAIRS = [
    ("run_ends_done", finished, halfway.has(state="running")),
    ("run_ends_done", refused.tells(7, "east/d-sweep/failed/run"), refused),
    (
        "run_ends_done",
        finished,
        taken_over.records(13, 10).has(state="failed").tells(14, "east/d-sweep/failed/run"),
    ),
    ("run_ends_done", unreported.takes(14.5, 0, name=LEVEL), unreported),
    ("run_ends_done", unreported.logs(8, Logged.DISPLACED, 0, LEVEL), unreported),
    (
        "run_pause_is_sent",
        paused.tells(9, OUTAGE, text="program/d-sweep"),
        paused.tells(9, OUTAGE, text="program/e-sweep"),
    ),
    ("run_pause_has_cause", reset.pauses(14), interrupted.pauses(14)),
    ("run_pause_has_cause", paused, decaying.pauses(8)),
    ("command_awaits_verdict", taken_over.begins_point(15.5, 20), taken_over.has(state="failed")),
    ("command_awaits_verdict", taken_over.begins_point(15.5, 20), taken_over.begins_point(13, 20)),
    ("setter_is_repeated", interrupted.takes(13.5, 10), interrupted),
    ("setter_waits_for_user", undeclared.pauses(14), undeclared.has(state="failed")),
    (
        "setter_waits_for_user",
        undeclared.pauses(14).takes(17.5, 10),
        undeclared.pauses(14).takes(13.5, 10),
    ),
    ("stale_input_trips", stale.takes(7.1, 0, name=LEVEL), stale),
    ("stale_input_trips", stale_permit, stale_permit.begins_point(12.5, 20)),
    ("short_max_age_warns", hasty.has(site_check=WARNING), hasty),
    ("short_max_age_warns", begun, begun.has(site_check=WARNING)),
    ("rows_are_right", reset.records(20, 10), reset.records(13, 10, level=0)),
    ("rows_are_right", finished, switched_off.records(13, 10, level=0)),
    ("rows_are_right", finished, forced.records(3.2, 10, level=0)),
    ("rows_are_right", decaying, paused.records(12, 10, level=0)),
    ("rows_are_right", finished, interrupted.records(13, 10, field=7)),
    ("rows_are_right", finished, taken_over.records(13, 10, field=math.nan)),
    ("rows_are_complete", finished, finished.records(30.5, 20)),
    ("rows_are_complete", finished, halfway.has(warning="a row was dropped")),
    ("rows_are_complete", gapped.has(warning="a row was dropped"), gapped),
    ("forced_run_pauses", paused.records(12, 10), forced.records(8, 10, level=0)),
    ("forced_run_pauses", paused.records(12, 10), forced.records(8, 10).pauses(9, row_count=1)),
    ("forced_run_pauses", lost.pauses(7), lost),
    ("return_changes_no_output", heated, heated.takes(23.5, 0)),
    ("return_changes_no_output", ramping.returns(20, 32), ramping.returns(20, 23)),
    ("return_changes_no_output", waited, waited.takes(32.5, 0, name=LEVEL)),
    ("return_changes_no_output", heated, reasserted),
    ("return_waits_for_run", waited, finished.returns(15, 18)),
    ("status_names_the_run", waited, finished.returns(15, 32)),
    ("idle_segment_returns", waited, stayed),
    ("removal_cleans_up", removed, finished.has(removal=Removal(50, 51, "stopped", ()))),
    (
        "removal_cleans_up",
        removed,
        finished.has(removal=Removal(50, 57, "failed", (PARKED_LEVEL,))),
    ),
    (
        "drain_names_the_run",
        finished.act(10, Kind.DRAIN, "lab-a", "it interrupts the run of d-sweep"),
        finished.act(10, Kind.DRAIN, "lab-a"),
    ),
]

EXCUSED = {
    "a row just after a trip in an unattended site": (
        "rows_are_right",
        forced.configure("site", resume_unattended=True).records(3.2, 10, level=0),
    ),
    "a reset in an unattended site": (
        "rows_are_right",
        reset.configure("site", resume_unattended=True).records(13, 10, level=0),
    ),
    "a run that opts out": ("forced_run_pauses", decaying),
    "a level that is reasserted within the alarm's delay": (
        "forced_run_pauses",
        lost.configure(f"devices.d.tags.{LEVEL}", takeover="reassert"),
    ),
    "a run that has set its output again": (
        "forced_run_pauses",
        halfway.takes(5.2, 0, name=LEVEL).begins_point(8.5, 20).records(30, 20),
    ),
    "a long outage": (
        "run_pause_has_cause",
        taken_over.configure("site", resume_within="1s").pauses(14),
    ),
    "a setter that had arrived": ("setter_is_repeated", taken_over),
    "a setpoint in the return": ("return_changes_no_output", heated.set(22, 9).takes(23.5, 9)),
    "a trip in the return": ("return_changes_no_output", heated.trip(22.5).takes(23.5, 0)),
    "a site without failback": ("idle_segment_returns", stayed.configure("site", failback="off")),
    "an output that would go off": (
        "idle_segment_returns",
        stayed.configure(f"devices.d.tags.{LEVEL}", takeover="safe"),
    ),
}

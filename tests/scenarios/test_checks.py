"""Each check passes a right log and fails a wrong one. A slow host or a race fails none."""

import equipment_stories
import paging_stories
import pytest
import run_stories
from checks import CHECKS, judge
from plan import Kind
from record import Logged
from report import Tally
from story import Story

HOT = "east/d/sensor/hi"
NOT_SAFE = "system/not-safe/d"
TRIPPED = "interlock/d-door/tripped"

on = Story().set(1, 50).takes(1.5, 50)
tripped = on.trip(9.5)
made_safe = tripped.takes(10.1, 0)
reset_in_trip = made_safe.logs(20.5, Logged.DISPLACED, 60)
latched = on.trip(9.5, "protect").takes(10.1, 0).shows(11.5, "door", 0)
renamed = latched.act(15, Kind.RENAME_INTERLOCK, "door")
held = on.set(5, 60, "LAB3020").act(10, Kind.RENAME_TAG)
both_on = on.takes(2.5, 50, name="second").trip(9.5, outputs="second main")
limited = Story(limits={"min": 0, "max": 80})
rescaled = on.act(5, Kind.RESCALE, value=0.001)
isolated = on.configure("devices.d", on_lease_loss="safe").takeover(10, 18, Kind.ISOLATE)

ramp = Story(ramp=2).set(1, 50).takes(1.5, 2, 4, 6, 8)
reset_in_ramp = ramp.logs(4.7, Logged.DISPLACED, 0)
blocked_ramp = ramp.trip(4.6, "permit")
stopped_ramp = ramp.act(5, Kind.STOP)
inherited = ramp.configure("devices.d.tags.main", takeover="safe").takeover(5, 10)
dangerous = inherited.configure("devices.d.tags.main", dangerous=True)
watched = ramp.configure("devices.d.tags.main", alarms=[{"name": "off", "type": "deviation"}])

spared = Story(ramp=2, ramp_interval="8s").set(1, 32)
quick_off = ramp.configure("devices.d.tags.main", safe_ramp="immediate").set(5, 0)
blind_ramp = ramp.blind(4.6, 20)
unconfirmed_policy = (
    inherited.configure("devices.d.tags.main", safe_ramp="immediate").blind(8, 30).takes(10.5, 0)
)
FAST_READBACK = {"readback": "position", "timeout": "4s"}
SLOW_READBACK = {"readback": "position", "timeout": "1m"}

magnet = tripped.configure("devices.d.tags.main", safe_ramp=5)
falling = magnet.takes(10.5, 45, 40, 35, 30, 25, 20)
discharged = falling.takes(16.5, 15, 10, 5, 0)
released = falling.shows(11.5, "door", 0)
orphaned = released.takeover(16, 20)
blind_magnet = magnet.blind(8, 25)

pump = Story().configure("devices.d.tags.off", action={"safe": True})
tripped_pump = pump.trip(9.5, outputs="start off")
stopped_pump = tripped_pump.takes(10.1, 1, name="off")
busy_pump = tripped_pump.logs(10.1, Logged.REFUSED, 1, "off").shows(11.5, "door", 0)
restarted_pump = stopped_pump.act(15, Kind.RUN, "start")
isolated_pump = pump.configure("devices.d", on_lease_loss="safe").takeover(10, 18, Kind.ISOLATE)

moving = made_safe.configure("devices.d.tags.main", stop="halt", done="done").shows(2, "done", 0)
jammed = moving.configure("devices.d.tags.main", verify={"timeout": "4s"})
preset = Story().act(1, Kind.PRESET, "", rows={"main": 50, "second": 40, "third": 30})
tripped_preset = preset.takes(1.5, 50).trip(4.5).takes(5.1, 0)

ALARM = {"name": "hi", "type": "hi", "limit": 70, "priority": "high", "on_delay": "3s"}
hot = Story().configure("devices.d.tags.sensor", alarms=[ALARM]).shows(9.5, "sensor", 90)
mutable = hot.configure("devices.d.tags.sensor", alarms=[ALARM | {"suppress_when": "mute"}])
muted = mutable.shows(1, "mute", 1)
routed = hot.pages(14, HOT, route="team")

# A check, a right story and a wrong one.
PAIRS = [
    ("step_size", ramp, ramp.takes(5.5, 50)),
    ("step_size", ramp.trip(4.6).takes(5.1, 0), blocked_ramp.takes(5.1, 0)),
    ("step_size", discharged, magnet.takes(10.1, 0)),
    ("step_size", quick_off.takes(5.5, 0), ramp.set(5, 0).takes(5.5, 0)),
    ("step_needs_reading", blind_ramp.takes(21.5, 10), blind_ramp.takes(8.5, 10)),
    (
        "step_needs_reading",
        blind_ramp.configure("devices.d.tags.main", verify=FAST_READBACK).takes(8.5, 10),
        blind_ramp.configure("devices.d.tags.main", verify=SLOW_READBACK).takes(8.5, 10),
    ),
    # A takeover policy goes on if the newer setpoint has expired without a write.
    (
        "step_needs_reading",
        unconfirmed_policy.set(16, 30).takes(26.5, 0),
        unconfirmed_policy.set(16, 30).takes(17.5, 2).takes(26.5, 0),
    ),
    ("ramp_keeps_interval", spared.takes(9.5, 16, 32, every_s=8), spared.takes(4.5, 2, 4, 6)),
    (
        "safe_setpoint_arrives",
        spared.takes(9.5, 16).set(32, 0).takes(36.5, 14),
        spared.takes(9.5, 16).set(32, 0),
    ),
    ("forced_ramp_arrives", discharged, falling),
    ("forced_ramp_arrives", discharged, magnet.takes(10.5, *range(49, 20, -1))),
    ("ramp_outlasts_trip", released.takes(16.5, 15, 10, 5, 0), released),
    ("ramp_outlasts_owner", orphaned.takes(21.5, 15, 10, 5, 0), orphaned),
    ("blind_ramp_alarm", blind_magnet.pages(14, NOT_SAFE), blind_magnet),
    (
        "safe_action_is_accepted",
        pump.act(5, Kind.RUN, "off").takes(5.5, 1, name="off"),
        pump.act(5, Kind.RUN, "off", "LAB7201"),
    ),
    ("trip_blocks_action", restarted_pump, restarted_pump.takes(15.5, 1, name="start")),
    ("trip_sends_safe_action", stopped_pump, tripped_pump),
    ("trip_sends_safe_action", busy_pump.takes(13.5, 1, name="off"), busy_pump),
    ("safe_action_is_sent_once", stopped_pump, stopped_pump.takes(11.1, 1, name="off")),
    ("lease_loss_sends_action", isolated_pump.takes(14.5, 1, name="off"), isolated_pump),
    ("mean_rate", discharged, magnet.takes(10.5, 45, 40, 35, 30, 25, every_s=0.1)),
    ("mean_rate", ramp, ramp.takes(5.5, 10, 12, 14, 16, every_s=0.1)),
    ("contradiction_alarm", reset_in_ramp.pages(7, "system/ramp-stalled/d"), reset_in_ramp),
    ("setpoint_arrives", on, Story().set(1, 50)),
    ("setpoint_arrives", ramp.takes(5.5, 10, 12, 14).set(8, 5).takes(8.5, 5), ramp),
    ("safe_is_accepted", on.set(5, 0), on.set(5, 0, "LAB3020")),
    ("safe_setpoint_arrives", blocked_ramp.set(9, 0).takes(9.5, 4, 0), blocked_ramp.set(9, 0)),
    ("takeover_passes_hold", dangerous.takes(11.5, 6, 4, 2, 0), dangerous),
    ("takeover_ends_work", inherited.takes(11.5, 6, 4, 2, 0), inherited.takes(36.5, 10, 12)),
    ("limits_refuse", limited.set(1, 90, "LAB3005"), limited.set(1, 90)),
    ("trip_refuses", latched.set(20, 9, "LAB7201"), latched.set(20, 9).takes(20.5, 9)),
    ("permit_blocks_steps", blocked_ramp.takes(9.5, 6), blocked_ramp.takes(9.5, 10)),
    ("write_has_cause", on, on.set(5, 60).takes(5.5, 60).takes(20.5, 50)),
    ("trip_ends_work", made_safe, made_safe.shows(11.5, "door", 0).takes(20.5, 50)),
    ("trip_ends_preset", tripped_preset, tripped_preset.takes(15.5, 30, name="third")),
    ("stop_ends_work", stopped_ramp.takes(5.5, 10), stopped_ramp.takes(9.5, 10)),
    ("trip_stops_move", moving.takes(10.05, 1, name="halt"), moving),
    ("trip_writes_safe", made_safe, tripped),
    ("trip_writes_safe", made_safe, tripped.logs(5.5, Logged.DISPLACED, 0)),
    ("trip_writes_safe", made_safe, tripped.set(3, 0).takes(3.5, 45)),
    ("trip_undoes_reset", reset_in_trip.takes(21.5, 0), reset_in_trip),
    ("lease_loss_writes_safe", isolated.takes(14.5, 0), isolated),
    ("not_safe_alarm", jammed.pages(14, NOT_SAFE), jammed),
    (
        "not_safe_alarm",
        tripped.pages(3, NOT_SAFE),
        tripped.pages(3, NOT_SAFE).pages(5, NOT_SAFE, "CLEARED"),
    ),
    (
        "trip_keeps_order",
        both_on.takes(10.1, 0, name="second").takes(10.2, 0),
        both_on.takes(10.1, 0).takes(10.2, 0, name="second"),
    ),
    ("edit_keeps_meaning", rescaled.takes(6.5, 50), rescaled.takes(6.5, 50_000)),
    ("edit_keeps_latch", renamed.set(20, 9, "LAB7201"), renamed.set(20, 9).takes(20.5, 9)),
    ("edit_keeps_hold", held.set(15, 60, "LAB3020"), held.set(15, 60)),
    ("ramp_is_quiet", watched, watched.pages(3, "east/d/main/off")),
    ("alarm_has_cause", hot.pages(13.1, HOT), hot.pages(10.1, HOT)),
    ("alarm_has_cause", tripped.pages(11, TRIPPED), tripped.pages(5, TRIPPED)),
    ("suppression_is_quiet", muted, muted.pages(14, HOT)),
    ("alarm_is_sent", hot.pages(14, HOT), hot),
    ("trip_is_sent", tripped.pages(11, TRIPPED), tripped),
    (
        "route_filters",
        routed.configure("notify.team", segments=["east"]),
        routed.configure("notify.team", min_priority="critical"),
    ),
    *equipment_stories.PAIRS,
    *paging_stories.PAIRS,
    *run_stories.PAIRS,
]

planned = latched.act(15, Kind.RENAME_INTERLOCK, "door", "this releases the latch of d-door")
EXCUSED = {
    "a setpoint behind a busy action": (
        "setpoint_arrives",
        Story().act(5, Kind.RUN, "off").logs(5.5, Logged.REFUSED, 1, "off").set(6, 50),
    ),
    "a reassertion after a stop": (
        "trip_ends_work",
        Story(safe=None, stop="halt", takeover="reassert")
        .set(1, 50)
        .takes(1.5, 50)
        .trip(9.5)
        .shows(15.5, "door", 0)
        .takeover(20, 22)
        .takes(22.5, 50),
    ),
    "a stalled owner": ("trip_writes_safe", tripped.stalls(10, 30).takes(30.5, 0)),
    "a takeover in a trip": ("trip_writes_safe", tripped.takeover(11, 20).takes(21.5, 0)),
    "an output that a new owner has found safe": (
        "trip_writes_safe",
        on.logs(3.5, Logged.DISPLACED, 0).takeover(3, 6).trip(19.5),
    ),
    "an output that has got ahead of its ramp to the safe value": (
        "trip_writes_safe",
        on.set(3, 0).takes(3.5, 45).logs(4.2, Logged.DISPLACED, 0).trip(19.5),
    ),
    "a setpoint after the trip": ("ramp_outlasts_trip", released.set(16, 30).takes(16.5, 30)),
    "a stalled ramp": ("ramp_is_quiet", watched.stalls(5, 9).pages(9, "east/d/main/off")),
    "a move that may take long to start": ("not_safe_alarm", moving),
    "a ramp that progresses": ("not_safe_alarm", discharged),
    "a late first reading": ("alarm_has_cause", tripped.stalls(-1, 6).pages(5, TRIPPED)),
    "a defeat": ("trip_writes_safe", tripped.act(5, Kind.DEFEAT, "door", lasts_s=60)),
    "two bunched steps": ("mean_rate", ramp.takes(6.4, 10).takes(6.41, 12)),
    "a slow notification": ("alarm_is_sent", hot.pages(38, HOT)),
    "a planned release": ("edit_keeps_latch", planned.set(20, 9).takes(20.5, 9)),
    "a newer setpoint": ("takeover_ends_work", inherited.set(11, 30).takes(11.5, 10)),
    **equipment_stories.EXCUSED,
    **paging_stories.EXCUSED,
    **run_stories.EXCUSED,
}


def results(check: str, story: Story) -> set[bool]:
    return {verdict.holds for verdict in judge(story.record())[check]}


@pytest.mark.parametrize(("check", "right", "wrong"), PAIRS)
def test_a_check_can_pass_and_can_fail(check: str, right: Story, wrong: Story) -> None:
    assert results(check, right) == {True}
    assert False in results(check, wrong)


def test_every_check_has_a_pair() -> None:
    assert {check for check, _, _ in PAIRS} == set(CHECKS)


@pytest.mark.parametrize("excuse", EXCUSED)
def test_no_false_alarm(excuse: str) -> None:
    assert False not in results(*EXCUSED[excuse])


def test_an_idle_device_exercises_no_rule() -> None:
    tally = Tally()

    assert tally.add(judge(Story().record())) == []
    assert tally.table().count("not exercised") == len(CHECKS)

"""The stories with which `test_checks.py` tests the checks of who is told, and when."""

import math

from plan import (
    BOUNDS,
    FULL_ROUTE,
    REMOTE_ROUTE,
    REPEATING_ROUTE,
    SEGMENT_ROUTE,
    SHIFT_ROUTES,
    Kind,
)
from record import Logged
from story import Story

SENSOR = "devices.d.tags.sensor"
HOT = "east/d/sensor/hi"
TRIPPED = "interlock/d-door/tripped"
BLIND = "system/not-evaluated/d"
FAILED = "system/command-failed/d"
LOST = "system/setpoint-lost/d"
OFF = "system/switched-off/d"
STALLED = "system/node-stalled/lab-a"
ALARM = {"name": "hi", "type": "hi", "limit": 70, "priority": "high", "on_delay": "3s"}
LEVELS = ALARM | {"type": "levels", "lolo": 20, "lo": 30, "hi": 70, "hihi": 80}

watched = Story().configure(SENSOR, alarms=[ALARM])
hot = watched.shows(9.5, "sensor", 75)
told = hot.tells(14, HOT)
noisy = hot.shows(5.5, "sensor", 75).shows(6.5, "sensor", 50)
shelved = hot.act(8, Kind.SHELVE, "hi", lasts_s=10)
mutable = hot.configure(SENSOR, alarms=[ALARM | {"suppress_when": "mute"}])
unmuted = mutable.shows(1, "mute", 1).shows(17.5, "mute", 0)
inherited = hot.takeover(11, 16)
returned = told.shows(17.5, "sensor", 50).shows(24.5, "sensor", 75)
recurred = returned.act(16, Kind.ACKNOWLEDGE, "", HOT)
worse = told.configure(SENSOR, alarms=[LEVELS]).shows(19.5, "sensor", 90)

broken = watched.shows(9.5, "sensor", math.nan)
gauge = watched.configure(SENSOR, over_range={}, under_range={})
vented = gauge.shows(9.5, "sensor", BOUNDS["over_range"])
unlit = gauge.shows(9.5, "sensor", BOUNDS["under_range"])

on = Story().set(1, 50).takes(1.5, 50)
on_trip = on.trip(9.5)
forced = on_trip.takes(10, 0).tells(10, TRIPPED)
refused = Story().set(1, 50).logs(1.5, Logged.REFUSED, 50)
ignored = Story(verify={"timeout": "4s"}).set(1, 50).logs(1.5, Logged.IGNORED, 50)
stranded = Story(done="done").set(1, 50).logs(1.5, Logged.IGNORED, 50)
lost = on.logs(10.5, Logged.DISPLACED, 0)
lost_too = lost.tells(5, LOST, text="second")
lost_again = lost.tells(0.1, LOST, text="main").act(0.5, Kind.ACKNOWLEDGE, "", LOST)
exempt = lost.configure("devices.d", setpoint_alarm=False)
off = on.configure("devices.d.tags.main", takeover="safe").takeover(5, 10).takes(11.5, 0)

tripped = Story().tells(8, TRIPPED)
own = tripped.configure(f"notify.{SEGMENT_ROUTE}", segments=["east"])
foreign = tripped.configure(f"notify.{SEGMENT_ROUTE}", segments=["west"])
cut = tripped.site_act(1, Kind.CUT_UPLINK)
failing = tripped.site_act(1, Kind.BREAK_ROUTE, value=404)
on_duty = tripped.configure(f"notify.{SHIFT_ROUTES[0]}", hours="Sat,Sun")
off_duty = tripped.configure(f"notify.{SHIFT_ROUTES[0]}", hours="Mon,Fri")
due = hot.configure(f"notify.{REPEATING_ROUTE}", repeat="12s").tells(14, HOT, REPEATING_ROUTE)
repeated = due.pages(26, HOT, "REPEATED", REPEATING_ROUTE)
latching = due.configure("classes.drawn", latching=True).configure(
    SENSOR, alarms=[ALARM | {"class": "drawn", "suppress_when": "mute"}]
)
relatched = latching.act(16, Kind.ACKNOWLEDGE, "", HOT).pages(30, HOT, "REPEATED", REPEATING_ROUTE)

absent = Story().site_act(1, Kind.SHUT_DOWN, lasts_s=20)
diskless = Story().site_act(1, Kind.LOSE_DISK, lasts_s=20)
starved = Story().site_act(1, Kind.STARVE, lasts_s=20)
diagnosed = starved.tells(9, STALLED, text="it lacks processor time")

# A check, a right story and a wrong one.
PAIRS = [
    ("alarm_is_in_time", told, hot.tells(14, HOT, FULL_ROUTE)),
    ("alarm_is_in_time", noisy.tells(14.9, HOT), noisy.tells(15.1, HOT)),
    ("alarm_is_in_time", shelved.tells(19, HOT), shelved.tells(26, HOT)),
    ("alarm_is_in_time", unmuted.tells(22, HOT), unmuted.tells(24, HOT)),
    ("alarm_is_in_time", inherited.tells(20, HOT), inherited.tells(26, HOT)),
    ("recurrence_is_in_time", recurred.tells(29, HOT), recurred),
    ("worse_state_is_in_time", worse.tells(24, HOT), worse),
    ("segment_gets_its_alarms", own.tells(8, TRIPPED, SEGMENT_ROUTE), own),
    ("segment_gets_its_alarms", foreign, foreign.tells(8, TRIPPED, SEGMENT_ROUTE)),
    ("blind_alarm_is_urgent", broken.tells(25, BLIND, priority="high"), broken.tells(25, BLIND)),
    ("blind_alarm_is_urgent", unlit.tells(25, BLIND, priority="high"), unlit),
    ("bound_raises_its_side", vented.tells(14, HOT), vented.tells(14, BLIND)),
    ("alarm_has_cause", vented.tells(14, HOT), unlit.tells(14, HOT)),
    ("new_cause_is_sent", lost_too.tells(17, LOST, text="main, second"), lost_too),
    ("new_cause_is_sent", lost_again.tells(17, LOST, text="main"), lost_again),
    ("failed_command_is_sent", refused.tells(7, FAILED), refused),
    ("failed_command_is_sent", ignored.tells(12, FAILED), ignored),
    ("lost_setpoint_is_sent", lost.tells(17, LOST), lost.tells(17, LOST, FULL_ROUTE)),
    ("exempt_tag_is_quiet", exempt, exempt.tells(17, LOST, FULL_ROUTE, text="main")),
    ("trip_switch_off_is_sent", forced.tells(11, OFF, text="main"), forced),
    ("switching_off_has_cause", off.tells(12, OFF), off.tells(2, OFF)),
    (
        "switching_off_has_cause",
        on_trip.pages(10, "interlock/d-door-new/tripped").tells(10, OFF),
        on_trip.pages(10, "interlock/d-leak/tripped").tells(10, OFF),
    ),
    # A trip that has ended without a quorum raises no alarm of its own.
    (
        "switching_off_has_cause",
        on_trip.takeover(8, 16, Kind.ISOLATE).shows(11.5, "door", 0).tells(17, OFF),
        on_trip.takeover(20, 28, Kind.ISOLATE).shows(11.5, "door", 0).tells(29, OFF),
    ),
    ("failed_command_is_sent", stranded.tells(18, FAILED), stranded),
    ("another_node_sends", cut.tells(9, TRIPPED, REMOTE_ROUTE), cut),
    ("broken_route_is_sent", failing.tells(9, "system/notify-failed/broken"), failing),
    ("absent_node_is_sent", absent.tells(9, "system/node-off/lab-a"), absent),
    ("missing_disk_is_sent", diskless.tells(9, "system/not-recorded/lab-a"), diskless),
    (
        "doctor_shows_losses",
        diskless.site_act(30, Kind.DOCTOR, "clock history"),
        diskless.site_act(30, Kind.DOCTOR, "clock"),
    ),
    ("starvation_is_named", diagnosed, starved),
    ("starvation_is_named", diagnosed, diagnosed.tells(10, STALLED, text="it is losing packets")),
    ("alarm_is_repeated", repeated, due),
    (
        "repeats_end",
        due.act(16, Kind.ACKNOWLEDGE, "", HOT),
        repeated.act(16, Kind.ACKNOWLEDGE, "", HOT),
    ),
    ("repeats_end", relatched.shows(17.5, "mute", 1).shows(27.5, "mute", 0), relatched),
    ("weekday_selects_route", on_duty.tells(8, TRIPPED, SHIFT_ROUTES[0]), on_duty),
    ("weekday_selects_route", off_duty, off_duty.tells(8, TRIPPED, SHIFT_ROUTES[0])),
]

EXCUSED = {
    "a merged repeat": ("alarm_is_in_time", returned),
    "a stall in the delay": ("alarm_is_in_time", hot.stalls(11, 20).tells(21, HOT)),
    "a bound with a value": (
        "blind_alarm_is_urgent",
        unlit.configure(SENSOR, under_range={"value": 10}),
    ),
    "a corrected command": ("failed_command_is_sent", refused.set(3, 40).takes(3.5, 40)),
    "an exempt tag": ("lost_setpoint_is_sent", exempt),
    "a dying sender": ("another_node_sends", cut.site_act(9, Kind.KILL)),
}

"""The rules, as pure functions of a record. They share no decision with the product.

A check yields one verdict for each occasion on which its rule applied, and none if the evidence
leaves the right result open.
"""

from record import Record

from . import (
    actions,
    admission,
    alarms,
    arrival,
    ended_work,
    forced_ramps,
    forcing,
    hosts,
    paging,
    physical,
    ramps,
    returns,
    routes,
    runs,
    unseen,
)
from .evidence import Evidence, Verdict

DEVICE_RULES = {
    "No step is faster than the tag allows": [
        ramps.step_size,
        ramps.mean_rate,
    ],
    "A ramp follows the device": [
        ramps.step_needs_reading,
        ramps.contradiction_alarm,
        arrival.setpoint_arrives,
    ],
    "A forced ramp waits for no person": [
        forced_ramps.forced_ramp_arrives,
        forced_ramps.ramp_outlasts_trip,
        forced_ramps.ramp_outlasts_owner,
        forced_ramps.blind_ramp_alarm,
    ],
    "The safe value is never refused": [
        admission.safe_is_accepted,
        arrival.safe_setpoint_arrives,
        arrival.takeover_passes_hold,
    ],
    "An action can be the safe one": [
        actions.safe_action_is_accepted,
        actions.trip_sends_safe_action,
        actions.safe_action_is_sent_once,
        actions.lease_loss_sends_action,
    ],
    "Other values are checked": [
        admission.limits_refuse,
        admission.trip_refuses,
        actions.trip_blocks_action,
        ended_work.permit_blocks_steps,
        ended_work.write_has_cause,
    ],
    "A forced or stopped output ends other work": [
        ended_work.trip_ends_work,
        ended_work.trip_ends_preset,
        ended_work.stop_ends_work,
        arrival.takeover_ends_work,
        forcing.trip_stops_move,
    ],
    "Safe is proved, never assumed": [
        forcing.trip_writes_safe,
        forcing.trip_undoes_reset,
        forcing.lease_loss_writes_safe,
        forcing.not_safe_alarm,
    ],
    "A trip starts its writes in the configured order": [forcing.trip_keeps_order],
    "An edit keeps the physical meaning": [
        ended_work.edit_keeps_meaning,
        admission.edit_keeps_latch,
        admission.edit_keeps_hold,
    ],
    "A ramp can spare the device": [ramps.ramp_keeps_interval],
    "A correct plant is quiet": [
        alarms.ramp_is_quiet,
        alarms.alarm_has_cause,
        alarms.suppression_is_quiet,
        unseen.switching_off_has_cause,
        unseen.exempt_tag_is_quiet,
    ],
    "An alarm reaches its routes": [
        alarms.alarm_is_sent,
        alarms.trip_is_sent,
        alarms.route_filters,
    ],
    "A condition is sent within two seconds of its delay": [
        paging.alarm_is_in_time,
        paging.recurrence_is_in_time,
        paging.worse_state_is_in_time,
    ],
    "An alarm belongs to its segment": [routes.segment_gets_its_alarms],
    "A blind alarm is as urgent as the alarm": [
        paging.blind_alarm_is_urgent,
        paging.bound_raises_its_side,
    ],
    "Each new cause is announced": [unseen.new_cause_is_sent],
    "An unseen failure raises an alarm": [
        unseen.failed_command_is_sent,
        unseen.lost_setpoint_is_sent,
        unseen.trip_switch_off_is_sent,
    ],
    "One broken uplink does not silence the site": [
        routes.another_node_sends,
        routes.broken_route_is_sent,
    ],
    "Lost redundancy or recording is reported": [
        hosts.absent_node_is_sent,
        hosts.missing_disk_is_sent,
        hosts.doctor_shows_losses,
    ],
    "The diagnosis is right": [hosts.starvation_is_named],
    "A route can repeat, and can name weekdays": [
        routes.alarm_is_repeated,
        routes.repeats_end,
        routes.weekday_selects_route,
    ],
}
RUN_RULES = {
    "A run ends as done, or pauses and pages": [
        runs.run_ends_done,
        runs.run_pause_is_sent,
        runs.run_pause_has_cause,
    ],
    "Work waits for what a new owner does not know yet": [
        runs.command_awaits_verdict,
        runs.setter_is_repeated,
        runs.setter_waits_for_user,
    ],
    "No input is trusted past its max_age": [runs.stale_input_trips, runs.short_max_age_warns],
    "No row is recorded under a lost setting": [
        runs.rows_are_right,
        runs.rows_are_complete,
        runs.forced_run_pauses,
    ],
    "A segment returns after its run": [
        returns.return_waits_for_run,
        returns.status_names_the_run,
        returns.idle_segment_returns,
    ],
    "A program is removed only after its cleanup": [runs.removal_cleans_up],
    "A drain names what it interrupts": [returns.drain_names_the_run],
}
COMMON_RULES = {"The home node's return changes no output": [returns.return_changes_no_output]}
RULES = physical.RULES | DEVICE_RULES | RUN_RULES | COMMON_RULES
CHECKS = {check.__name__: check for checks in RULES.values() for check in checks}


def judge(record: Record) -> dict[str, list[Verdict]]:
    if record.equipment:
        return physical.judge(record)

    evidence = Evidence(record)
    rules = COMMON_RULES | (RUN_RULES if record.run else DEVICE_RULES)
    return {check.__name__: list(check(evidence)) for checks in rules.values() for check in checks}

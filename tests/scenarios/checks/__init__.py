"""The rules, as pure functions of a record. They share no decision with the product.

A check yields one verdict for each occasion on which its rule applied, and none if the evidence
leaves the right result open.
"""

from record import Record

from . import actions, admission, alarms, arrival, ended_work, forced_ramps, forcing, ramps
from .evidence import Evidence, Verdict

RULES = {
    "No step is faster than the tag allows": [
        ramps.step_size,
        ramps.mean_rate,
        forcing.reset_keeps_safe_rate,
    ],
    "A ramp follows the device": [
        ramps.follows_reading,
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
        forced_ramps.forced_ramp_is_quiet,
        alarms.alarm_has_cause,
        alarms.suppression_is_quiet,
    ],
    "An alarm reaches its routes": [
        alarms.alarm_is_sent,
        alarms.trip_is_sent,
        alarms.route_filters,
    ],
}
CHECKS = {check.__name__: check for checks in RULES.values() for check in checks}


def judge(record: Record) -> dict[str, list[Verdict]]:
    evidence = Evidence(record)
    return {name: list(check(evidence)) for name, check in CHECKS.items()}

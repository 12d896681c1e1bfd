"""The rules about the true state of equipment.

They follow from the manual. They allow a tag's tolerance and one poll's travel, and make no
exception for how the product works inside.
"""

from record import Record

from ..evidence import Verdict
from . import departures, moves, replies, safe_state, switch_offs
from .truth import Truth

RULES = {
    "The way to the safe value never leads away from it": [moves.safe_move_never_retreats],
    "No write moves equipment faster than its rate": [
        moves.move_keeps_rate,
        moves.trip_is_one_write,
    ],
    "What was stopped stays stopped": [moves.nothing_restarts],
    "The safe state can be reached": [
        safe_state.operator_reaches_safety,
        safe_state.trip_reaches_safety,
    ],
    "Each switch-off has a cause, and is announced": [
        switch_offs.switch_off_has_cause,
        switch_offs.switch_off_is_told,
    ],
    "An output that leaves its setpoint is reported": [departures.departure_is_told],
    "Each reply is true": [
        replies.arrival_is_true,
        replies.rest_is_true,
        replies.safe_is_true,
        replies.not_safe_is_true,
    ],
}


def judge(record: Record) -> dict[str, list[Verdict]]:
    truth = Truth(record)
    return {check.__name__: list(check(truth)) for checks in RULES.values() for check in checks}

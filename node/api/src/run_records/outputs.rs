//! Describes the outputs of runs for clients.

use labkeeper_machine::Machine;
use labkeeper_machine::run_records::{ClaimState, Conflict};
use labkeeper_proto::v1;

pub(crate) fn describe_conflict(machine: &Machine, Conflict { tag, run }: &Conflict) -> String {
    let program = machine
        .run_record(*run)
        .and_then(|record| record.program.as_ref());

    match program {
        Some(program) => format!("{tag}, which run {run} of {program} needs"),
        None => format!("{tag}, which run {run} needs"),
    }
}

pub(crate) fn claim_result(machine: &Machine, state: &ClaimState) -> v1::ClaimResult {
    let (state, conflict) = match state {
        ClaimState::Held => ("held", None),
        ClaimState::Shared => ("shared", None),
        ClaimState::Awaited(conflict) => ("awaited", Some(conflict)),
        ClaimState::Refused(conflict) => ("refused", Some(conflict)),
        ClaimState::Outdated => ("outdated", None),
    };

    v1::ClaimResult {
        state: state.to_owned(),
        conflict: conflict
            .map(|conflict| describe_conflict(machine, conflict))
            .unwrap_or_default(),
    }
}

/// Returns each output that another client has changed, with a description of the change.
pub(crate) fn changed_outputs(machine: &Machine, run: u64) -> Vec<(String, String)> {
    let changed = machine.changed_outputs(run).into_iter();
    changed
        .map(|(tag, value, setpoint)| {
            let (actor, present) = (&setpoint.actor, &setpoint.value);
            let change = format!("{actor} set {tag} to {present} instead of {value}");
            (tag.to_string(), change)
        })
        .collect()
}

//! Describes what a handover would disturb.

use labkeeper_machine::Disturbance;
use std::collections::BTreeSet;

/// The most entries for one segment. They fit on a screen, although a segment can have thousands
/// of outputs.
const LISTED_MAX: usize = 20;

/// Returns one phrase for each disturbance. Trips come first, and then runs.
pub(super) fn describe_all(disturbances: &BTreeSet<Disturbance>) -> Vec<String> {
    let mut phrases: Vec<String> = disturbances.iter().take(LISTED_MAX).map(describe).collect();

    if disturbances.len() > LISTED_MAX {
        phrases.push(format!("{} more", disturbances.len() - LISTED_MAX));
    }
    phrases
}

fn describe(disturbance: &Disturbance) -> String {
    match disturbance {
        Disturbance::Trip { interlock, input } => format!(
            "the interlock {interlock}, which can trip before a new owner has a reading of {input}"
        ),
        Disturbance::Unopened(device) => {
            format!(
                "the control of {device}: the next owner can neither read it nor make it safe, so its outputs stay as they are"
            )
        }
        Disturbance::Run(program) => format!("the run of {program}"),
        Disturbance::OtherRun(program) => format!("the run of {program}, which may read its tags"),
        Disturbance::ClientRun(id) => {
            format!("the run of a client (run {id}), which may use its tags")
        }
        Disturbance::Restore(preset) => format!("the restore of the preset {preset}"),
        Disturbance::Action(tag) => format!("the action {tag}"),
        Disturbance::Move(tag) => format!("the move of {tag}"),
        Disturbance::SafeValue(tag) => format!("{tag}, which a takeover sets to its safe value"),
        Disturbance::Reassertion(tag) => {
            format!("{tag}, which a takeover sets back to its setpoint")
        }
        Disturbance::Hold(tag) => format!("{tag}, which a takeover holds until it is confirmed"),
        Disturbance::NoPath(device) => format!("a path from the home node to {device}"),
    }
}

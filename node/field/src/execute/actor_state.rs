//! Gives each action of an actor the committed state to start from (ADR 0085).
//!
//! The process can be behind the log: it may have started before the previous result was committed,
//! or a setpoint may wait in its mailbox.

use super::runner::Runner;
use labkeeper_drivers::driver::ActorState;
use labkeeper_machine::{Assignment, Machine, ReconcileOutcome, Setpoint};
use labkeeper_model::{CommandState, Name, Revision, TagPath, Value};
use labkeeper_ownership::assignment::is_ramp;
use std::collections::BTreeMap;

/// The revisions of an actor's setpoints when an action started.
#[derive(Default)]
pub(super) struct Revisions(BTreeMap<Name, Revision>);

impl Revisions {
    /// Returns the assignments of that action for its report.
    pub(super) fn assignments(&self, assigned: Vec<(Name, Value)>) -> Vec<Assignment> {
        let revision = |tag: &Name| self.0.get(tag).copied().unwrap_or(Revision(0));
        assigned
            .into_iter()
            .map(|(tag, value)| Assignment {
                revision: revision(&tag),
                tag,
                value,
            })
            .collect()
    }
}

impl Runner {
    /// Returns the state of the command's device, or `None` if that is not an actor.
    pub(super) fn actor_state(&self) -> Option<(ActorState, Revisions)> {
        let (device, action) = self.segment.site.tag(&self.record.tag)?;
        let path = |tag: &Name| TagPath::new(&device.segment, &self.device, tag);

        let (mut values, revisions) = self.segment.context.cluster.read(|machine| {
            if !machine.is_actor_tag(&self.record.tag) {
                return None;
            }

            let mut values = vec![];
            let mut revisions = Revisions::default();
            for tag in device.tags.keys() {
                let Some(setpoint) = machine.setpoint(&path(tag)) else {
                    continue;
                };
                revisions.0.insert(tag.clone(), setpoint.revision);
                if is_in_effect(machine, &path(tag), setpoint) {
                    values.push((tag.clone(), setpoint.value.clone()));
                }
            }
            Some((values, revisions))
        })?;

        // The interlocks read the state themselves, so they are asked without its lock.
        values.retain(|(tag, value)| {
            self.segment
                .interlocks
                .check_write(&path(tag), value)
                .is_none()
        });

        let timeout = action
            .action
            .as_ref()
            .and_then(|action| action.timeout)
            .unwrap_or(device.timeout);
        Some((ActorState { values, timeout }, revisions))
    }
}

/// Returns whether a tag has its setpoint, or is about to get it in one write. Otherwise the
/// process keeps the value that it has.
fn is_in_effect(machine: &Machine, tag: &TagPath, setpoint: &Setpoint) -> bool {
    let is_due = match setpoint.state {
        CommandState::Written | CommandState::Verified => true,
        CommandState::Committed => machine
            .command(&setpoint.command_id)
            .is_some_and(|record| record.deadline > machine.time() && !is_ramp(machine, record)),
        _ => false,
    };
    let was_made_safe = machine
        .drift(tag)
        .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }));

    is_due && !was_made_safe && machine.hold(tag).is_none()
}

//! A4: a report about a command is accepted only under the segment's current epoch.
//!
//! Rationale: after a takeover, the previous owner's reports about a device cannot be trusted.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::LogCommand;
use labkeeper_model::{CommandId, CommandState};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct ReportsInEpoch {
    /// The state of each command after the previous entry.
    states: BTreeMap<CommandId, CommandState>,
}

impl Invariant for ReportsInEpoch {
    fn name(&self) -> &'static str {
        "reports_in_epoch"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let (Observation::Committed, Some(entry)) = (observation, world.log.newest()) else {
            return Ok(());
        };
        let reference = world.log.reference();
        let state = |id: &CommandId| reference.command(id).map(|record| record.state());
        if let LogCommand::ReportCommands { reports, .. } = &*entry.proposed {
            for report in reports {
                // A report does not change ownership, so this is the epoch that it was checked
                // against.
                let Some(record) = reference.command(&report.id) else {
                    continue;
                };
                let epoch = reference.ownership(record.tag.segment()).epoch;
                let all_stale = reports
                    .iter()
                    .filter(|other| other.id == report.id)
                    .all(|other| other.epoch != epoch);
                let before = self.states.get(&report.id).copied();
                ensure(!all_stale || before == state(&report.id), || {
                    format!("{report:?} is stale, but was accepted")
                })?;
            }
        }
        for effect in &entry.applied.effects {
            if let labkeeper_machine::Effect::CommandChanged { id } = effect {
                self.states.extend(state(id).map(|state| (*id, state)));
            }
        }
        Ok(())
    }
}

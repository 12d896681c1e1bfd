//! Finds members that stay out of service. A planned stop raises no `node-lost`, so a site would
//! otherwise lose its redundancy without an alarm.
//!
//! Only the time in which the site works is counted. A deadline in the replicated state would also
//! run while the whole site is off, and then report each node that is not among the first to start.

use super::checks;
use labkeeper_machine::Machine;
use labkeeper_model::{AlarmId, NodeId, SystemAlarm};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a node may be off. A server's reboot fits, and a dead voter is replaced after the same
/// time.
const OFF_MINUTES_MAX: u64 = 5;
const OFF_CHECKS_MAX: u32 = checks(Duration::from_secs(OFF_MINUTES_MAX * 60));

/// For how many checks each member without a session has been absent.
#[derive(Clone, Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, u32>);

impl Absences {
    /// Runs one check. `has_session` is whether the observing node has a session.
    pub(super) fn check(&mut self, machine: &Machine, has_session: bool) {
        let before = std::mem::take(&mut self.0);

        for id in machine.nodes().keys() {
            if machine.session(*id).is_some_and(|session| session.alive) {
                continue;
            }

            let elapsed_checks = before.get(id).copied().unwrap_or(0);
            self.0
                .insert(*id, elapsed_checks.saturating_add(u32::from(has_session)));
        }
    }

    /// Returns the alarms that should be active, with their texts.
    pub(super) fn alarms(&self, machine: &Machine) -> Vec<(AlarmId, String)> {
        if !machine.feature_level().has_alarm(SystemAlarm::NodeOff) {
            return vec![];
        }

        let mut alarms = vec![];
        for (id, node) in machine.nodes() {
            let Some(elapsed_checks) = self.0.get(id) else {
                continue;
            };
            let name = &node.name;
            let is_active = |kind: SystemAlarm| {
                machine
                    .alarm(&kind.id(name))
                    .is_some_and(|alarm| alarm.reported().active.is_some())
            };

            // A leader that has just started must not clear its predecessor's alarm.
            let is_due = *elapsed_checks >= OFF_CHECKS_MAX || is_active(SystemAlarm::NodeOff);
            if is_due && !is_active(SystemAlarm::NodeLost) {
                let text =
                    format!("{name} has been out of service for over {OFF_MINUTES_MAX} minutes");
                alarms.push((SystemAlarm::NodeOff.id(name), text));
            }
        }
        alarms
    }
}

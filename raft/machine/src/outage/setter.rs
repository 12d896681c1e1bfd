//! Tells an owner who waits for an interrupted long setter, and how long it was interrupted.

use super::Work;
use crate::restores::RestoreState;
use crate::runs::running_tag;
use crate::{Machine, TagCommand};
use labkeeper_model::Value;
use std::time::Duration;

impl Machine {
    /// Returns the run or the restore that relies on a command, unless that work is ending.
    pub fn waiting_sender(&self, record: &TagCommand) -> Option<Work> {
        let sender = self.dependent_sender(record)?;
        let is_ending = match &sender {
            Work::Program(device) => {
                let running = self.setpoints.get(&running_tag(&self.site, device)?);
                running.is_some_and(|setpoint| setpoint.value == Value::Bool(false))
            }
            Work::Restore(id) => self.find_restore(id)?.state != RestoreState::Running,
            Work::Actor(_) | Work::Ramp(_) => true,
        };

        (!is_ending && self.may_owner_pause(&sender)).then_some(sender)
    }

    /// Returns how long a command's segment has lacked an owner since the commit; `None` without a
    /// takeover.
    pub fn time_without_owner(&self, record: &TagCommand) -> Option<Duration> {
        self.takeovers
            .of_segment(record.tag.segment())
            .filter(|takeover| takeover.log_index > record.log_index)
            .map(|takeover| {
                takeover
                    .assigned
                    .saturating_since(takeover.last_controlled())
            })
            .reduce(Duration::saturating_add)
    }
}

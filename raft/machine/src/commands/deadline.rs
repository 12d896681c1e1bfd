//! Extends the deadline of a command for the safe value. Its deadline does not run while an earlier
//! action of its device is open, so it cannot expire behind one.
//!
//! The extension is derived from the stored commands, so every owner finds the same one. The stored
//! deadline never changes, because a client recognizes its own request by it.

use crate::{FeatureLevel, Machine, TagCommand};
use labkeeper_model::{CommandState, TagPath, Timestamp};
use std::time::Duration;

impl Machine {
    /// Returns how long a command for the safe value has waited behind actions, up to `now`. It is
    /// zero for any other command.
    pub fn deadline_extension(&self, record: &TagCommand, now: Timestamp) -> Duration {
        let Some(&(_, committed_at)) = record.steps.first() else {
            return Duration::ZERO;
        };
        if !self.sets_safe_value(record) {
            return Duration::ZERO;
        }

        let mut waited_until = committed_at;
        for action in self.commands.actions_before(record) {
            waited_until = waited_until.max(end_of(action).unwrap_or(now));

            // The actions come newest first. All older ones had ended when this one started, so
            // they cannot extend the wait.
            if self.has_taken_turn(action) {
                break;
            }
        }
        waited_until.saturating_since(committed_at)
    }

    /// Returns the tag of an open action that a command for the safe value has passed.
    pub fn passed_action(&self, record: &TagCommand) -> Option<&TagPath> {
        let is_written = matches!(
            record.state(),
            CommandState::Written | CommandState::Verified
        );
        if !is_written || !self.sets_safe_value(record) {
            return None;
        }

        for action in self.commands.actions_before(record) {
            if end_of(action).is_none() {
                return Some(&action.tag);
            }
            if self.has_taken_turn(action) {
                break;
            }
        }
        None
    }

    /// An action starts only after the earlier ones have ended. A stop does not wait.
    fn has_taken_turn(&self, action: &TagCommand) -> bool {
        action.dispatched_epoch.is_some() && !self.is_stop(action)
    }

    /// Returns the time from which the state machine expires a command of a segment without an
    /// owner.
    pub(crate) fn expiry_time(&self, record: &TagCommand) -> Timestamp {
        if self.feature_level < FeatureLevel::Six {
            return record.deadline;
        }

        let extension = self.deadline_extension(record, self.time);
        record.deadline.saturating_add(extension)
    }
}

/// Returns when an action stopped delaying other commands. Its verification delays none.
fn end_of(action: &TagCommand) -> Option<Timestamp> {
    action
        .steps
        .iter()
        .find(|(state, _)| !matches!(state, CommandState::Committed | CommandState::Dispatched))
        .map(|&(_, time)| time)
}

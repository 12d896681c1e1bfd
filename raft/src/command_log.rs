//! Logs the state of each command that a log entry has changed. This also covers commands that no
//! client has sent, such as the rows of a restore, and those that no owner has started.

use labkeeper_machine::{Effect, Machine};
use labkeeper_model::LogIndex;
use labkeeper_model::command::LOG_TARGET;
use std::collections::BTreeSet;
use tracing::Level;

/// Runs under the state's lock. At the default log level, it only compares the level.
pub(crate) fn log_changes(machine: &Machine, index: LogIndex, effects: &[Effect]) {
    if !tracing::enabled!(target: LOG_TARGET, Level::DEBUG) {
        return;
    }

    // One group of reports can move a command through several states.
    let mut logged = BTreeSet::new();
    for effect in effects {
        if let Effect::CommandChanged { id } = effect
            && logged.insert(*id)
            && let Some(record) = machine.command(id)
        {
            let _entered = tracing::debug_span!(target: LOG_TARGET, "command", %id).entered();
            let tag = &record.tag;
            let state = record.state().as_str();
            let error = record
                .error
                .as_ref()
                .map(|(code, message)| format!("{code} {message}"));
            tracing::debug!(target: LOG_TARGET, index, %tag, state, error, "entry applied");
        }
    }
}

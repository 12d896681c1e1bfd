//! Builds an owner's reports on the progress of a command.

use labkeeper_machine::log_command::CommandReport;
use labkeeper_model::{CommandId, CommandState, Epoch, ErrorCode, Message, Timestamp};

/// Returns the report that a command has reached a state, without an error or a result.
pub fn state_report(
    id: CommandId,
    epoch: Epoch,
    state: CommandState,
    time: Timestamp,
) -> CommandReport {
    CommandReport {
        id,
        epoch,
        state,
        time,
        error: None,
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    }
}

/// The reports of one job that its caller has not taken yet.
#[derive(Debug)]
pub(crate) struct Reports {
    id: CommandId,
    epoch: Epoch,
    pending: Vec<CommandReport>,
}

impl Reports {
    pub(crate) const fn new(id: CommandId, epoch: Epoch) -> Self {
        Self {
            id,
            epoch,
            pending: vec![],
        }
    }

    pub(crate) fn add(&mut self, state: CommandState, time: Timestamp) {
        self.pending
            .push(state_report(self.id, self.epoch, state, time));
    }

    pub(crate) fn add_failure(
        &mut self,
        state: CommandState,
        time: Timestamp,
        code: ErrorCode,
        message: Message,
    ) {
        self.pending.push(CommandReport {
            error: Some((code, message)),
            ..state_report(self.id, self.epoch, state, time)
        });
    }

    pub(crate) fn last_mut(&mut self) -> Option<&mut CommandReport> {
        self.pending.last_mut()
    }

    /// Removes and returns the reports, in order.
    pub(crate) fn take(&mut self) -> Vec<CommandReport> {
        std::mem::take(&mut self.pending)
    }
}

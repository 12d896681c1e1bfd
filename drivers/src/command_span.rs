//! Carries a command's id from the task that executes it to the log lines of the bus.
//!
//! A queued write holds the id, and not its caller's span. The bus opens a span of its own, so its
//! lines still belong to its task in `labkeeper tree`.

use futures::future::BoxFuture;
use labkeeper_model::CommandId;
use labkeeper_model::command::LOG_TARGET;
use tracing::{Instrument as _, Span};

tokio::task_local! {
    static COMMAND: CommandId;
}

/// Gives a command's span to `work`, and to every write that it queues.
pub fn in_command_span(id: CommandId, work: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    Box::pin(COMMAND.scope(id, work).instrument(open(Some(id))))
}

/// Returns the command that the calling task executes.
pub(crate) fn current_command() -> Option<CommandId> {
    COMMAND.try_with(|id| *id).ok()
}

/// Returns a command's span. It has error level, so that warnings name their command by default.
/// Only the owner opens it, after the commit.
pub(crate) fn open(command: Option<CommandId>) -> Span {
    match command {
        Some(id) => tracing::error_span!(target: LOG_TARGET, "command", %id),
        None => Span::none(),
    }
}

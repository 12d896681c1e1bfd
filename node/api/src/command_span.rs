//! Logs a command at the node that receives it from a client. At the default log level, this
//! creates no span and formats nothing.

use crate::error::ApiError;
use labkeeper_machine::{LogCommand, Operation, Reply};
use labkeeper_model::command::LOG_TARGET;
use labkeeper_raft::ProposalOutcome;
use tracing::Span;

/// Returns the span of a setpoint, an action or a cancellation, which has the command's id. Any
/// other operation has a span only if it has a request id.
pub(crate) fn open(command: &LogCommand) -> Span {
    let LogCommand::Request(request) = command else {
        return Span::none();
    };
    let id = match &request.operation {
        Operation::Setpoint(setpoint) => Some(setpoint.id),
        Operation::Action(action) => Some(action.id),
        Operation::Cancel { id } => Some(*id),
        _ => request.origin.id,
    };
    let Some(id) = id else {
        return Span::none();
    };

    let span = tracing::debug_span!(target: LOG_TARGET, "command", %id);
    span.in_scope(|| tracing::debug!(target: LOG_TARGET, "request received"));
    span
}

/// Logs that a request was not authorized, or that its commit was not confirmed.
pub(crate) fn log_failure(span: &Span, error: &ApiError) {
    if span.is_disabled() {
        return;
    }

    let _entered = span.enter();
    tracing::debug!(target: LOG_TARGET, code = %error.code, "request failed");
}

/// Logs the state machine's reply. It omits messages, which can quote any part of a request.
pub(crate) fn log_outcome(span: &Span, outcome: &ProposalOutcome) {
    if span.is_disabled() {
        return;
    }

    let _entered = span.enter();
    let index = outcome.log_index;
    match &outcome.reply {
        Ok(Reply::Command(record)) => {
            let state = record.state().as_str();
            tracing::debug!(target: LOG_TARGET, index, state, "request committed");
        }
        Ok(_) => tracing::debug!(target: LOG_TARGET, index, "request committed"),
        Err(rejection) => {
            tracing::debug!(target: LOG_TARGET, index, code = %rejection.code, "request rejected");
        }
    }
}

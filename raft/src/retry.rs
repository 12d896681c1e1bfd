//! Retries a proposal until the command is known to be in the log. This is the only place that
//! proposes a command more than once.
//!
//! Use it only for idempotent commands: those that carry a request id, and those that the state
//! machine does not accept a second time. For any other command, call [`Cluster::propose`], which
//! reports an outcome that is in doubt.

use crate::cluster::Cluster;
use crate::error::ProposeError;
use crate::types::ProposalOutcome;
use labkeeper_machine::LogCommand;
use labkeeper_model::command::LOG_TARGET;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Delay between attempts, unless the Raft status has changed since the failed attempt began. It is
/// about a tenth of an election timeout.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Timeout of one attempt when there is no deadline. It is long enough for several leader
/// elections.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

impl Cluster {
    /// Proposes a command until it is in the log, the deadline passes, or `should_retry` returns
    /// false for an error. Without a deadline, only `should_retry` limits the attempts.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub async fn propose_with_retry(
        &self,
        command: LogCommand,
        deadline: Option<Instant>,
        mut should_retry: impl FnMut(&ProposeError) -> bool,
    ) -> Result<ProposalOutcome, ProposeError> {
        loop {
            // Subscribe before the attempt, so that a change of leader during it ends the delay.
            let mut changes = self.status_changes();
            let attempt_deadline = deadline.unwrap_or_else(|| Instant::now() + ATTEMPT_TIMEOUT);
            let error = match self.propose_borrowed(&command, attempt_deadline).await {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };

            let has_time = deadline.is_none_or(|deadline| Instant::now() + RETRY_DELAY < deadline);
            if !has_time || !should_retry(&error) {
                return Err(error);
            }

            tracing::debug!(target: LOG_TARGET, %error, "retrying a proposal");
            let _ = timeout(RETRY_DELAY, changes.changed()).await;
        }
    }
}

//! Keeps a restore or a program from writing after a device has restarted too quickly for a
//! communication fault (ADR 0062).
//!
//! After an interruption, the values that the work needs are read before its next write.

use super::runner::{Runner, WAITS_AFTER_OUTAGE};

impl Runner {
    /// Checks the interrupted devices before a write. Returns whether the command belongs to work
    /// that needs this check, or the reason why the write must wait.
    pub(super) async fn check_restarts(&self) -> Result<bool, String> {
        let cluster = &self.segment.context.cluster;
        let Some(sender) = cluster.read(|machine| machine.sender_to_check(&self.record)) else {
            return Ok(false);
        };

        let segment = self.segment.current();
        segment.restarts.read_interrupted(&segment, &sender).await?;

        if segment.restarts.has_pending_request() {
            return Err(WAITS_AFTER_OUTAGE.into());
        }
        Ok(true)
    }
}

//! Keeps a restore or a program from writing after a device has restarted too quickly for a
//! communication fault (ADR 0062).
//!
//! After an interruption, the values that the work needs are read before its next write.

use super::runner::{Runner, WAITS_AFTER_OUTAGE};

/// The result of the check before a write.
pub(super) enum RestartCheck {
    /// The command does not belong to work that needs the check.
    NotNeeded,
    /// The write may be sent.
    Passed,
    /// The write must wait, for this reason.
    MustWait(String),
}

impl Runner {
    /// Checks the interrupted devices before a write.
    pub(super) async fn check_restarts(&self) -> RestartCheck {
        let cluster = &self.segment.context.cluster;
        let Some(sender) = cluster.read(|machine| machine.sender_to_check(&self.record)) else {
            return RestartCheck::NotNeeded;
        };

        let segment = self.segment.current();
        if let Err(reason) = segment.restarts.read_interrupted(&segment, &sender).await {
            return RestartCheck::MustWait(reason);
        }

        if segment.restarts.has_pending_request() {
            return RestartCheck::MustWait(WAITS_AFTER_OUTAGE.into());
        }
        RestartCheck::Passed
    }
}

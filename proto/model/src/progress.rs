//! A node's progress in storing and applying the log. The Raft layer measures it, and the node's
//! health check evaluates it.

use crate::LogIndex;
use std::time::Duration;

/// A sample of one node's progress. Sampling does not wait for the disk or the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last entry that this node has received and knows to be committed.
    pub committed: LogIndex,
    /// The last entry that this node has applied.
    pub applied: LogIndex,
    /// Whether the node is applying a large entry or a snapshot, which may take many seconds.
    pub is_applying_large: bool,
    /// How many syncs of the log have completed since the process started.
    pub syncs: u64,
    /// Whether a sync is in progress.
    pub is_syncing: bool,
    /// The duration of the shortest of the last three syncs, so that a single slow sync does not
    /// count.
    pub recent_sync: Duration,
}

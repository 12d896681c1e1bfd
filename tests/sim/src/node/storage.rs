//! Tracks how much of the log a node has received, and how much it has stored. The two differ only
//! if the disk is hung or slow.

use crate::clock::SimTime;
use labkeeper_model::{LogIndex, Progress};
use std::time::Duration;

/// The log writer of one process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Storage {
    pub(crate) received: LogIndex,
    pub(crate) stored: LogIndex,
    /// When the current sync began, and its last entry.
    sync: Option<(SimTime, LogIndex)>,
    syncs: u64,
    durations: [Duration; 3],
}

impl Storage {
    /// Starts and completes syncs. `sync_time` is `None` while the disk hangs.
    pub(crate) fn advance(&mut self, now: SimTime, sync_time: Option<Duration>) {
        if self.sync.is_none() && self.received > self.stored {
            self.sync = Some((now, self.received));
        }
        if let Some((began, last)) = self
            .sync
            .take_if(|(began, _)| sync_time.is_some_and(|time| now.since(*began) >= time))
        {
            let [_, second, third] = self.durations;
            *self = Self {
                stored: last,
                syncs: self.syncs + 1,
                durations: [second, third, now.since(began)],
                ..*self
            };
        }
    }

    pub(crate) fn progress(&self, applied: LogIndex) -> Progress {
        Progress {
            committed: self.received,
            applied,
            is_applying_large: false,
            syncs: self.syncs,
            is_syncing: self.sync.is_some(),
            recent_sync: self.durations.into_iter().min().unwrap_or_default(),
        }
    }
}

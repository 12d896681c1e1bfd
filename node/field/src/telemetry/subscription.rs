//! One subscriber's pending changes: at most one entry per tag, and a count of the samples that it
//! skipped.
//!
//! A newer sample replaces a pending one, and the publisher never waits. Memory is therefore
//! bounded by the number of tags, however slow the subscriber is.

use super::filter::Filter;
use labkeeper_model::{NodeId, TagPath};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A subscriber's pending changes, shared between the publishing table and the reading task.
#[derive(Debug)]
pub struct Subscription {
    state: Mutex<State>,
    wake: Notify,
}

#[derive(Debug)]
struct State {
    filter: Filter,
    /// The ids of the tags with a pending change, oldest first.
    queue: Vec<u32>,
    /// Whether each tag is in `queue`, indexed by tag id.
    queued: Vec<bool>,
    skipped: u64,
}

impl Subscription {
    /// Creates a subscription to the tags that `filter` selects.
    pub fn new(filter: Filter) -> Self {
        Self {
            state: Mutex::new(State {
                filter,
                queue: vec![],
                queued: vec![],
                skipped: 0,
            }),
            wake: Notify::new(),
        }
    }

    /// Marks a tag as changed. This takes one lock. If the tag is already pending, it only
    /// increments a counter.
    pub(super) fn mark(&self, id: u32, path: &TagPath, origin: NodeId) {
        let mut state = self.state.lock();
        if !state.filter.matches(id, path, origin) {
            return;
        }

        let index = id as usize;
        if state.queued.len() <= index {
            state.queued.resize(index + 1, false);
        }
        if state.queued[index] {
            state.skipped += 1;
            return;
        }

        state.queued[index] = true;
        state.queue.push(id);
        if state.queue.len() == 1 {
            self.wake.notify_one();
        }
    }

    /// Waits until a change is pending. Cancel safe.
    pub async fn changed(&self) {
        loop {
            if !self.state.lock().queue.is_empty() {
                return;
            }
            self.wake.notified().await;
        }
    }

    /// Takes the ids of all pending tags, oldest change first.
    pub fn take(&self) -> Vec<u32> {
        let mut state = self.state.lock();
        let taken = std::mem::take(&mut state.queue);
        for id in &taken {
            state.queued[*id as usize] = false;
        }
        taken
    }

    /// Returns the total number of samples that were replaced by newer ones before the subscriber
    /// took them.
    pub fn skipped(&self) -> u64 {
        self.state.lock().skipped
    }
}

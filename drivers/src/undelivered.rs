//! Counts the updates that were still queued when their connection was dropped. The queue and its
//! driver share the counts, because an error or a dropped future destroys a connection without
//! returning it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of lost updates of each tag. `K` identifies a tag.
#[derive(Clone, Debug, Default)]
pub(crate) struct Undelivered<K>(Arc<Mutex<BTreeMap<K, u64>>>);

impl<K: Ord> Undelivered<K> {
    pub(crate) fn add(&self, tag: K, count: u64) {
        *self.0.lock().entry(tag).or_default() += count;
    }

    pub(crate) fn take(&self) -> BTreeMap<K, u64> {
        std::mem::take(&mut *self.0.lock())
    }
}

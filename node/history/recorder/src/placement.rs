//! Shares this node's view of the history's copies between the tasks that decide, fetch and answer.

use crate::recorder::Recorder;
use labkeeper_history::files::Tier;
use labkeeper_history::import::base_segment;
use labkeeper_history::placement::{Placement, Segments};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Recorder {
    pub fn placement(&self) -> Arc<Placement> {
        self.placement.lock().clone()
    }

    /// Replaces the view. An additional segment starts a comparison of files.
    pub fn set_placement(&self, placement: Placement) {
        let new = Arc::new(placement);
        let old = std::mem::replace(&mut *self.placement.lock(), new.clone());
        self.fetched
            .lock()
            .retain(|segment| new.local.keeps(segment));

        if new
            .local
            .segments
            .iter()
            .any(|segment| !old.local.keeps(segment))
        {
            self.missing.report();
        }
    }

    /// Notes that this node has all files of these segments.
    pub fn mark_fetched(&self, segments: impl IntoIterator<Item = String>) {
        self.fetched.lock().extend(segments);
    }

    /// Returns whether this node has fetched the files of a segment that it keeps.
    pub fn has_fetched(&self, segment: &str) -> bool {
        (self.placement().local.keeps_all() && self.is_complete())
            || self.fetched.lock().contains(segment)
    }

    /// Returns whether the history began empty, and has never had all that the other nodes have.
    pub fn is_first_copy_unfinished(&self) -> bool {
        self.is_first_copy_unfinished.load(Ordering::Relaxed)
    }

    /// Returns whether this node has fetched the files of every segment that it keeps.
    pub(crate) fn has_fetched_all(&self) -> bool {
        let kept = &self.placement().local.segments;
        let has_each = kept.iter().all(|segment| self.has_fetched(segment));

        // A node that has just joined knows no segment yet.
        self.is_complete() || (has_each && !kept.is_empty())
    }

    /// Returns the segments of which this node has any data. It does not access the disk.
    pub fn stored_segments(&self) -> Segments {
        let stores = [Tier::Samples, Tier::Hours]
            .into_iter()
            .filter_map(|tier| self.store(tier));
        let in_files = stores.flat_map(|store| store.segments());
        let in_memory = self
            .available_positions()
            .into_keys()
            .map(|stream| stream.segment);
        in_files
            .chain(in_memory)
            .map(|name| base_segment(&name).to_owned())
            .collect()
    }
}

//! The latest array of each array tag that this node reads. Arrays are not relayed, recorded or replicated.
//!
//! The sink of a bus owns its arrays, and the table only refers to them. They are therefore freed when the node releases the segment.

pub use labkeeper_drivers::array::{ARRAY_BYTES_MAX, Array};
use labkeeper_model::{TagPath, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// An array with the time of its sample.
#[derive(Debug)]
pub struct MeasuredArray {
    pub array: Arc<Array>,
    pub time: Timestamp,
}

/// The table of the latest arrays. Its size is bounded by the number of array tags that the site has had since the node started.
#[derive(Debug, Default)]
pub struct LatestArrays(Mutex<BTreeMap<TagPath, Weak<MeasuredArray>>>);

impl LatestArrays {
    /// Makes an array the latest one of its tag, for as long as the caller keeps it.
    pub fn publish(&self, path: TagPath, array: &Arc<MeasuredArray>) {
        self.0.lock().insert(path, Arc::downgrade(array));
    }

    /// Returns the latest array of a tag.
    #[must_use]
    pub fn get(&self, path: &TagPath) -> Option<Arc<MeasuredArray>> {
        self.0.lock().get(path)?.upgrade()
    }
}

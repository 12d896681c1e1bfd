//! The latest array of each array tag that this node reads. Arrays are not relayed, recorded or
//! replicated.
//!
//! The sink of a bus owns its arrays, and the table only refers to them. They are therefore freed
//! when the node releases the segment.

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

/// Holds the latest array of one tag.
pub type ArraySlot = Mutex<Option<Arc<MeasuredArray>>>;

/// The table of the latest arrays. Its size is bounded by the number of array tags that the site
/// has had since the node started.
#[derive(Debug, Default)]
pub struct LatestArrays(Mutex<BTreeMap<TagPath, Weak<ArraySlot>>>);

impl LatestArrays {
    /// Returns a tag's slot, which exists for as long as a caller keeps it. A bus shares it with
    /// its replacement, because the old bus can read once more after the new one was opened.
    pub fn slot(&self, path: &TagPath) -> Arc<ArraySlot> {
        let mut slots = self.0.lock();
        let slot = slots.get(path).and_then(Weak::upgrade).unwrap_or_default();
        slots.insert(path.clone(), Arc::downgrade(&slot));
        slot
    }

    /// Returns the latest array of a tag.
    pub fn get(&self, path: &TagPath) -> Option<Arc<MeasuredArray>> {
        let slot = self.0.lock().get(path)?.upgrade()?;
        slot.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::ElementType;

    #[test]
    fn last_array_of_a_replaced_bus_stays_until_the_new_bus_closes() {
        let arrays = LatestArrays::default();
        let path = TagPath::parse("hall/scope/trace").expect("a path");
        let old = arrays.slot(&path);
        let new = arrays.slot(&path);
        let array = Arc::new(Array::new(ElementType::U8, vec![1], vec![7]).expect("an array"));
        *old.lock() = Some(Arc::new(MeasuredArray {
            array,
            time: Timestamp(5),
        }));
        drop(old);
        assert_eq!(
            arrays.get(&path).map(|measured| measured.time),
            Some(Timestamp(5))
        );
        drop(new);
        assert!(arrays.get(&path).is_none());
    }
}

//! How many of something each has at a time: connections an address, calls a token. Whoever has none takes no room.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct Counts<K>(Arc<Mutex<BTreeMap<K, usize>>>);

/// Counts until it is dropped.
pub(crate) struct Counted<K: Ord + Copy> {
    counts: Counts<K>,
    key: K,
}

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Copy> Counts<K> {
    /// One more for this key, unless it has so many already.
    pub(crate) fn add(&self, key: K, max: usize) -> Option<Counted<K>> {
        let mut counts = self.0.lock();
        if counts.get(&key).copied().unwrap_or(0) >= max {
            return None;
        }
        *counts.entry(key).or_default() += 1;
        Some(Counted { counts: self.clone(), key })
    }
}

impl<K: Ord + Copy> Drop for Counted<K> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.counts.0.lock().entry(self.key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_has_his_own_bound_and_leaves_nothing_behind() {
        let counts = Counts::default();
        let both = [counts.add('a', 2), counts.add('a', 2)];
        assert!(both.iter().all(Option::is_some) && counts.add('a', 2).is_none() && counts.add('b', 2).is_some());
        drop(both);
        assert!(counts.0.lock().is_empty());
    }
}

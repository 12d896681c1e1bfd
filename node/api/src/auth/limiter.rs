//! Concurrency limits per key, such as connections per address or calls per token. A key without
//! slots uses no memory.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

#[derive(Clone)]
pub struct ConcurrencyLimiter<K>(Arc<Mutex<BTreeMap<K, usize>>>);

/// Occupies one slot of its key until it is dropped.
pub struct LimiterSlot<K: Ord + Copy> {
    limiter: ConcurrencyLimiter<K>,
    key: K,
}

impl<K> Default for ConcurrencyLimiter<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Ord + Copy> ConcurrencyLimiter<K> {
    /// Takes a slot for `key`. Returns `None` if the key already has `max` slots.
    pub fn try_acquire(&self, key: K, max: usize) -> Option<LimiterSlot<K>> {
        let mut counts = self.0.lock();
        if counts.get(&key).copied().unwrap_or(0) >= max {
            return None;
        }

        *counts.entry(key).or_default() += 1;
        Some(LimiterSlot {
            limiter: self.clone(),
            key,
        })
    }
}

impl<K: Ord + Copy> Drop for LimiterSlot<K> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.limiter.0.lock().entry(self.key) {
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
    fn limit_is_per_key_and_released_keys_are_removed() {
        let limiter = ConcurrencyLimiter::default();
        let both = [limiter.try_acquire('a', 2), limiter.try_acquire('a', 2)];
        assert!(
            both.iter().all(Option::is_some)
                && limiter.try_acquire('a', 2).is_none()
                && limiter.try_acquire('b', 2).is_some()
        );
        drop(both);
        assert!(limiter.0.lock().is_empty());
    }
}

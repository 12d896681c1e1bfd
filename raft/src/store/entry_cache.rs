//! Caches the newest log entries in memory. It holds every entry that is not durable yet, because
//! those cannot be read from the disk. It also holds as many durable entries as fit, because
//! followers and the state machine read recent entries.
//!
//! An entry may be evicted once the write that carried it is durable. Writes are identified by a
//! sequence number, not by log index: after a truncation the same index is written again, and the
//! first write may be durable while the second is not.

use crate::types::Entry;
use std::collections::BTreeMap;
use std::ops::RangeBounds;

/// Maximum size of the cached durable entries. It covers a second at the highest write rate (20,000
/// setpoints of 200 bytes a second are 4 MB/s), so a briefly delayed follower is served from
/// memory. Entries that are not durable yet do not count towards this limit. They are limited to
/// `writer::QUEUE_LEN_MAX` appends.
pub(super) const CACHE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory that an entry uses in addition to its commands.
const ENTRY_OVERHEAD: usize = 128;

#[derive(Default)]
pub(super) struct EntryCache {
    entries: BTreeMap<u64, CachedEntry>,
    bytes: usize,
    writes: u64,
    durable: u64,
}

struct CachedEntry {
    entry: Entry,
    write: u64,
}

impl EntryCache {
    /// Allocates the sequence number of the next write.
    pub(super) fn next_write(&mut self) -> u64 {
        self.writes += 1;
        self.writes
    }

    pub(super) fn insert(&mut self, write: u64, entry: Entry) {
        self.bytes += memory_size(&entry);
        if let Some(old) = self
            .entries
            .insert(entry.log_id.index, CachedEntry { entry, write })
        {
            self.bytes -= memory_size(&old.entry);
        }
    }

    /// Records that all writes up to this one are durable, and evicts durable entries while the
    /// cache is too large.
    pub(super) fn mark_durable(&mut self, write: u64) {
        self.durable = self.durable.max(write);
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.entries.first_entry()
            && oldest.get().write <= self.durable
        {
            self.bytes -= memory_size(&oldest.remove().entry);
        }
    }

    /// Removes the entries from `index` on.
    pub(super) fn truncate(&mut self, index: u64) {
        let removed = self.entries.split_off(&index);
        self.bytes -= removed
            .values()
            .map(|cached| memory_size(&cached.entry))
            .sum::<usize>();
    }

    /// Removes the entries up to and including `index`.
    pub(super) fn purge(&mut self, index: u64) {
        let retained = self.entries.split_off(&index.saturating_add(1));
        let removed = std::mem::replace(&mut self.entries, retained);
        self.bytes -= removed
            .values()
            .map(|cached| memory_size(&cached.entry))
            .sum::<usize>();
    }

    /// Returns the first cached index, or `None` if the cache is empty. All later entries of the
    /// log are cached too.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.first_key_value().map(|(index, _)| *index)
    }

    pub(super) fn range(&self, range: impl RangeBounds<u64>) -> impl Iterator<Item = &Entry> {
        self.entries.range(range).map(|(_, cached)| &cached.entry)
    }
}

/// Estimates the memory that an entry uses, in bytes.
pub(super) fn memory_size(entry: &Entry) -> usize {
    let payload_bytes = match &entry.payload {
        openraft::EntryPayload::Normal(batch) => batch.0.len(),
        _ => 0,
    };
    ENTRY_OVERHEAD + payload_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EncodedBatch, LeaderId, LogId, Payload};
    use labkeeper_model::NodeId;

    fn entry(index: u64, bytes: usize) -> Entry {
        let log_id = LogId {
            leader_id: LeaderId {
                term: 1,
                node_id: NodeId(1),
            },
            index,
        };
        Entry {
            log_id,
            payload: Payload::Normal(EncodedBatch(vec![0; bytes].into())),
        }
    }

    fn cached_indexes(cache: &EntryCache) -> Vec<u64> {
        cache.range(..).map(|e| e.log_id.index).collect()
    }

    #[test]
    fn only_durable_entries_are_evicted_and_only_when_the_cache_is_full() {
        let mut cache = EntryCache::default();
        for index in 0..4 {
            let write = cache.next_write();
            cache.insert(write, entry(index, CACHE_BYTES_MAX / 2));
        }
        assert_eq!(cached_indexes(&cache), [0, 1, 2, 3], "nothing is durable");
        cache.mark_durable(1);
        assert_eq!(cached_indexes(&cache), [1, 2, 3]);
        cache.mark_durable(4);
        assert_eq!(cached_indexes(&cache), [3], "the newest fits");
    }

    #[test]
    fn rewritten_index_is_not_evicted_until_its_own_write_is_durable() {
        let mut cache = EntryCache::default();
        let first = cache.next_write();
        cache.insert(first, entry(7, CACHE_BYTES_MAX));
        cache.truncate(7);
        let second = cache.next_write();
        cache.insert(second, entry(7, CACHE_BYTES_MAX));
        cache.insert(second, entry(8, CACHE_BYTES_MAX));
        cache.mark_durable(first);
        assert_eq!(
            cached_indexes(&cache),
            [7, 8],
            "the disk has the first entry 7, not this one"
        );
        cache.mark_durable(second);
        assert_eq!(cached_indexes(&cache), Vec::<u64>::new());
    }

    #[test]
    fn bytes_are_counted_exactly() {
        let mut cache = EntryCache::default();
        for index in 0..10 {
            cache.insert(1, entry(index, 100));
        }
        cache.insert(1, entry(9, 50));
        cache.purge(3);
        cache.truncate(8);
        assert_eq!(cached_indexes(&cache), [4, 5, 6, 7]);
        assert_eq!(cache.bytes, 4 * (100 + ENTRY_OVERHEAD));
        cache.purge(u64::MAX);
        assert_eq!(cache.bytes, 0);
    }
}

//! Consecutive audit entries in memory.

use labkeeper_machine::chain::{self, GENESIS, Hash};
use labkeeper_machine::{AUDIT_MAX, AuditEntry, Machine};
use std::io;
use std::sync::Arc;

/// Files end at the multiples of this number, on every node. A file is then one page of a query,
/// and costs a sweep one write.
pub const BLOCK_ENTRIES: u64 = 1_000;
// An entry must reach a file long before it leaves the replicated state.
const _: () = assert!(BLOCK_ENTRIES * 10 <= AUDIT_MAX as u64);

/// Consecutive entries, and the hash that precedes them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Block {
    pub hash_before: Hash,
    pub entries: Vec<Arc<AuditEntry>>,
}

impl Block {
    /// Returns the entries of the replicated state.
    pub fn of_state(machine: &Machine) -> Self {
        Self {
            hash_before: machine.audit_anchor(),
            entries: machine.audit().cloned().collect(),
        }
    }

    /// Returns the number of the first entry, or 1 if there is none.
    pub fn first(&self) -> u64 {
        self.entries.first().map_or(1, |entry| entry.number)
    }

    /// Returns the number of the last entry, or 0 if there is none.
    pub fn last(&self) -> u64 {
        self.entries.last().map_or(0, |entry| entry.number)
    }

    /// Returns the hash of an entry, if the block has that entry.
    pub fn hash_at(&self, number: u64) -> Option<Hash> {
        let entry = self
            .entries
            .get(usize::try_from(number.checked_sub(self.first())?).ok()?)?;
        Some(entry.hash.unwrap_or(GENESIS))
    }

    /// Returns the hash that precedes one of the block's entries.
    pub fn hash_preceding(&self, number: u64) -> Hash {
        self.hash_at(number.saturating_sub(1))
            .unwrap_or(self.hash_before)
    }

    /// Returns the entries from `first` to `last`.
    pub fn slice(&self, first: u64, last: u64) -> Self {
        let entries = self
            .entries
            .iter()
            .filter(|entry| (first..=last).contains(&entry.number))
            .cloned()
            .collect();
        Self {
            hash_before: self.hash_preceding(first),
            entries,
        }
    }

    /// Leaves out the newest entries, whose file is not complete.
    pub fn without_tail(&self) -> Self {
        self.slice(self.first(), self.last() - self.last() % BLOCK_ENTRIES)
    }

    /// Verifies the hash chain.
    ///
    /// # Errors
    /// Returns `InvalidData` with the first entry that is wrong.
    pub fn verify(&self) -> io::Result<()> {
        chain::verify(self.hash_before, self.entries.iter().map(|entry| &**entry))
            .map(drop)
            .map_err(crate::file::invalid)
    }
}

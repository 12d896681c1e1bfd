//! The running hash: 32 bytes that summarize the log and the results that this replica computed
//! from it.
//!
//! It covers the bytes of each entry and the result of each command in it: accepted, or rejected
//! with some code. Two replicas with the same hash at an entry have read the same log and computed
//! the same results. The nodes compare their hashes continuously.
//!
//! | bytes | content |
//! |---|---|
//! | 32 | the hash before this entry; zeros before the first entry at feature level 2 |
//! | 8, 8 | the entry's index and its length, big-endian |
//! | n | the entry's bytes; none if it had no commands |
//! | 2 each | the number of the error code with which a command was rejected; 0 if it was accepted |

use crate::audit::chain::Hash;
use crate::{FeatureLevel, Machine};
use labkeeper_model::ErrorCode;
use sha2::{Digest as _, Sha256};

impl Machine {
    /// Adds the entry that was just applied, and the results of its commands, to the running hash.
    /// Does nothing at feature level 1, whose snapshots have no field for the hash.
    pub fn update_running_hash(
        &mut self,
        entry: &[u8],
        refusals: impl IntoIterator<Item = Option<ErrorCode>>,
    ) {
        if self.feature_level < FeatureLevel::Two {
            return;
        }

        let mut hasher = Sha256::new();
        hasher.update(self.running_hash);
        hasher.update(self.applied.to_be_bytes());
        hasher.update(u64::try_from(entry.len()).unwrap_or(u64::MAX).to_be_bytes());
        hasher.update(entry);
        for refusal in refusals {
            hasher.update(refusal.map_or(0, ErrorCode::number).to_be_bytes());
        }

        self.running_hash = hasher.finalize().into();
    }

    /// Returns the running hash; `None` at feature level 1.
    pub fn running_hash(&self) -> Option<&Hash> {
        (self.feature_level >= FeatureLevel::Two).then_some(&self.running_hash)
    }
}

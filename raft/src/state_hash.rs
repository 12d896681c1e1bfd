//! Hashes the full state once an hour. The running hash covers only the entries and the error codes
//! of their replies, so two replicas can agree on it and still hold different states.
//!
//! ```text
//!   first entry of an hour ──► dump ──► encoded as a snapshot ──► hash, compared between nodes of the same version
//! ```
//!
//! Hours are measured in site time, so every node hashes the state at the same entry. Different
//! versions may encode the same state differently.

use crate::codec::snapshot;
use crate::run_blocking::{run_blocking, run_low_priority};
use labkeeper_machine::{Dump, Machine};
use labkeeper_model::{LogIndex, Timestamp};
use labkeeper_proto::v1;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

const HOUR_NS: i64 = 3_600 * 1_000_000_000;

/// The hash of the state at the first entry of the latest hour.
#[derive(Default)]
pub(crate) struct HourlyStateHash {
    /// A dump that has not been hashed yet.
    pending: Mutex<Option<(LogIndex, Dump)>>,
    latest: Mutex<Option<v1::WholeState>>,
}

/// Returns the first 8 bytes of a hash, which is the part that nodes compare. A difference goes
/// undetected with a probability of 1 in 1.8e19.
pub(crate) fn truncate_hash([a, b, c, d, e, f, g, h, ..]: &[u8; 32]) -> u64 {
    u64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h])
}

/// Returns whether a new hour began between two times.
pub(crate) fn crosses_hour(before: Timestamp, now: Timestamp) -> bool {
    before.0.div_euclid(HOUR_NS) < now.0.div_euclid(HOUR_NS)
}

impl HourlyStateHash {
    /// Captures the current state, which costs a few reference counts per record.
    /// [`HourlyStateHash::hash_pending`] hashes it later.
    pub(crate) fn capture(&self, machine: &Machine) {
        *self.pending.lock() = Some((machine.applied(), machine.dump()));
    }

    /// Hashes the captured state, if there is one. This takes a fraction of a second for 100,000
    /// commands.
    pub(crate) fn hash_pending(&self) {
        let Some((index, dump)) = self.pending.lock().take() else {
            return;
        };

        let digest = move || {
            let mut hasher = Sha256::new();
            snapshot::write(&dump, &mut |piece: &[u8]| hasher.update(piece));
            hasher.finalize()
        };
        let hash = truncate_hash(&run_blocking(|| run_low_priority(digest)).into());

        *self.latest.lock() = Some(v1::WholeState {
            index,
            hash,
            version: env!("CARGO_PKG_VERSION").into(),
        });
    }

    /// Returns the most recently computed hash.
    pub(crate) fn latest(&self) -> Option<v1::WholeState> {
        self.latest.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hour_boundary_is_detected_once() {
        let at = |minutes: i64| Timestamp(minutes * 60 * 1_000_000_000);
        let due = [(0, 59), (59, 60), (60, 60), (60, 119), (59, 300), (-1, 0)]
            .map(|(before, now)| crosses_hour(at(before), at(now)));
        assert_eq!(due, [false, true, false, false, true, true]);
    }
}

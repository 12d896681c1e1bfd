//! Stores the parts of large commands until their last part is committed (ADR 0065).
//!
//! The state machine does not interpret the bytes. Its caller joins the parts, and applies the
//! command in place of the last part. An upload is named by the hash of its bytes, so a retry at
//! any node continues it.

use crate::chain::Hash;
use crate::{FeatureLevel, Machine, Rejection, Reply};
use labkeeper_model::{ErrorCode, Timestamp, msg};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of unfinished uploads. It allows one for each program and operator of a large
/// site.
const UPLOADS_MAX: usize = 256;
/// Maximum size of all stored parts. It fits two of the largest commands.
const BYTES_MAX: u64 = 64 << 20;
/// How long an upload is kept without a new part. It covers an election and a client's retry.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// One part of a compressed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandPart {
    /// The SHA-256 of all parts together.
    pub id: Hash,
    /// The size of the earlier parts.
    pub offset: u64,
    pub data: Arc<[u8]>,
    pub is_last: bool,
}

/// The committed parts of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upload {
    pub parts: Vec<Arc<[u8]>>,
    /// When the latest part was stored.
    pub updated: Timestamp,
}

impl Upload {
    fn bytes(&self) -> u64 {
        self.parts.iter().map(|part| part.len() as u64).sum()
    }
}

/// The unfinished uploads by id.
pub type Uploads = BTreeMap<Hash, Upload>;

/// Returns the rejection of a part that does not continue its upload. The sender must start again.
pub fn parts_missing() -> Rejection {
    Rejection::new(ErrorCode::Overloaded, msg!(upload_discarded))
}

impl Machine {
    /// Returns the stored parts of an upload.
    pub fn uploaded_parts(&self, id: &Hash) -> Vec<Arc<[u8]>> {
        self.uploads
            .get(id)
            .map(|upload| upload.parts.clone())
            .unwrap_or_default()
    }

    /// Returns the offset of the next part of an upload.
    pub fn uploaded_bytes(&self, id: &Hash) -> u64 {
        self.uploads.get(id).map_or(0, Upload::bytes)
    }

    /// Removes the parts of a command that is being applied.
    pub fn end_upload(&mut self, id: &Hash) {
        self.uploads.remove(id);
    }

    /// Stores a part once. A last part arrives here only if it could not be joined with the others.
    pub(crate) fn store_part(&mut self, part: CommandPart) -> Result<Reply, Rejection> {
        if self.feature_level < FeatureLevel::Four {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(uploads_need_level_4),
            ));
        }

        let stored = self.uploaded_bytes(&part.id);
        if part.is_last || part.offset > stored {
            return Err(parts_missing());
        }
        // A part with a smaller offset is a retry, and is already stored.
        if part.offset < stored || part.data.is_empty() {
            return Ok(Reply::Done);
        }

        let total = self
            .uploads
            .values()
            .map(Upload::bytes)
            .fold(part.data.len() as u64, u64::saturating_add);
        if total > BYTES_MAX || (stored == 0 && self.uploads.len() >= UPLOADS_MAX) {
            return Err(Rejection::new(
                ErrorCode::Overloaded,
                msg!(too_many_uploads),
            ));
        }

        let upload = self.uploads.entry(part.id).or_default();
        upload.parts.push(part.data);
        upload.updated = self.time;
        Ok(Reply::Done)
    }

    /// Removes abandoned uploads. A large time correction in either direction removes all, and
    /// their senders start again.
    pub(crate) fn evict_uploads(&mut self) {
        let now = self.time;
        self.uploads
            .retain(|_, upload| Duration::from_nanos(now.0.abs_diff(upload.updated.0)) < IDLE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(id: u8, offset: u64) -> CommandPart {
        CommandPart {
            id: [id; 32],
            offset,
            data: vec![7_u8; 10].into(),
            is_last: false,
        }
    }

    #[test]
    fn parts_are_stored_once_and_in_order() {
        let mut machine = Machine::new();
        assert_eq!(
            machine
                .store_part(part(1, 0))
                .map_err(|rejection| rejection.code),
            Err(ErrorCode::LevelNeeded)
        );
        machine.feature_level = FeatureLevel::Four;
        let accepted = [10, 0, 0, 20, 10].map(|offset| machine.store_part(part(1, offset)).is_ok());
        assert_eq!(
            (accepted, machine.uploaded_bytes(&[1; 32])),
            ([false, true, true, false, true], 20)
        );
    }

    #[test]
    fn uploads_are_limited_and_abandoned_ones_expire() {
        let mut machine = Machine {
            feature_level: FeatureLevel::Four,
            ..Machine::new()
        };
        assert!((0..=u8::MAX).all(|id| machine.store_part(part(id, 0)).is_ok()));
        let mut another = part(0, 0);
        another.id[0] = 1;
        assert!(machine.store_part(another).is_err());
        machine.time = machine.time.saturating_add(IDLE_MAX);
        assert_eq!(machine.store_part(part(1, 10)), Ok(Reply::Done));
        machine.evict_uploads();
        assert_eq!(machine.uploads.len(), 1);
    }
}

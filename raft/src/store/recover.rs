//! Reads and validates the log at startup. Every entry is read once. Corruption is reported, and is
//! never repaired or worked around.

use crate::codec::CodecError;
use crate::codec::log::{decode_entry, decode_log_id, decode_vote};
use crate::store::disk::{COMMITTED, Corruption, Disk, PURGED, SNAPSHOT, VOTE};
use crate::types::{Entry, LogId, Vote};
use bytes::Bytes;
use std::io;

/// The marks and the bounds of a validated log.
pub(super) struct RecoveredLog {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) snapshot: Option<String>,
    /// The last entry's id; `None` if there is no entry.
    pub(super) last: Option<LogId>,
    /// Index of the first entry that is not purged.
    pub(super) first: u64,
}

/// Number of entries in one read. That is 10 MB for typical entries of 10 kB, and 200 MB for the
/// largest normal entries of 200 kB.
const READ_BATCH_ENTRIES: u64 = 1_024;

/// Reads and validates all marks and entries.
pub(super) fn recover(disk: &dyn Disk) -> io::Result<RecoveredLog> {
    let newer_version = |e: CodecError| Corruption::Newer(e.to_string());
    let log_id = |name| {
        disk.mark(name)?
            .map(|b| decode_log_id(&b).map_err(newer_version))
            .transpose()
            .map_err(io::Error::from)
    };

    let committed = log_id(COMMITTED)?;
    let purged = log_id(PURGED)?;
    let mut recovered = RecoveredLog {
        vote: disk
            .mark(VOTE)?
            .map(|b| decode_vote(&b))
            .transpose()
            .map_err(newer_version)?,
        committed,
        purged,
        snapshot: disk
            .mark(SNAPSHOT)?
            .map(|b| String::from_utf8_lossy(&b).into_owned()),
        last: None,
        first: purged.map_or(0, |id| id.index.saturating_add(1)),
    };

    let mut next = recovered.first;
    loop {
        let entries = disk.entries(next, next.saturating_add(READ_BATCH_ENTRIES))?;
        if entries.is_empty() {
            break;
        }
        for (index, bytes) in entries {
            if index != next {
                return Err(Corruption::MissingEntry(next).into());
            }
            recovered.last = Some(decode(index, bytes)?.log_id);
            next = next.saturating_add(1);
        }
    }

    // Any entry after the first empty range means that entries are missing.
    match disk.entries(next, u64::MAX)?.first() {
        Some(_) => Err(Corruption::MissingEntry(next).into()),
        None => Ok(recovered),
    }
}

/// Decodes the entry that is stored under `index`, and checks that its log id has that index.
pub(super) fn decode(index: u64, bytes: Bytes) -> Result<Entry, Corruption> {
    let entry =
        decode_entry(bytes).map_err(|e| Corruption::Newer(format!("entry {index}: {e}")))?;
    if entry.log_id.index == index {
        Ok(entry)
    } else {
        Err(Corruption::Inconsistent(format!(
            "the entry stored at index {index} has index {}",
            entry.log_id.index
        )))
    }
}

#[cfg(test)]
#[path = "recover_tests.rs"]
mod tests;

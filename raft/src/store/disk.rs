//! The storage interface of the log: a sequence of entries, and a few small named values called
//! marks. Changes are committed in rounds, which are durable when the commit returns.
//!
//! The trait is small so that it can have one implementation for each data directory format, and
//! another for the simulation. Corruption is reported as an `InvalidData` error that wraps a
//! [`Corruption`].

use bytes::Bytes;
use std::io;

/// Mark: the instance id of the data directory that the log belongs to. It is written first, so a
/// log without it has been emptied.
pub const INSTANCE: &str = "birth";
/// Mark: the vote.
pub const VOTE: &str = "vote";
/// Mark: the last entry that is known to be committed.
pub const COMMITTED: &str = "committed";
/// Mark: the last entry that was purged.
pub const PURGED: &str = "purged";
/// Mark: the name of the current snapshot file.
pub const SNAPSHOT: &str = "snapshot";

/// One change of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// Appends an entry. If its index does not follow the last entry, the earlier entries are
    /// discarded and the log restarts at this index.
    Append(u64, Bytes),
    /// Removes the entries from this index on.
    Truncate(u64),
    /// Declares that entries below this index will not be read again. Their space is reclaimed
    /// gradually.
    Purge(u64),
    /// Sets a mark.
    Mark(&'static str, Vec<u8>),
}

impl DiskOp {
    /// Returns the size of the operation's payload.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Append(_, bytes) => bytes.len(),
            Self::Mark(_, bytes) => bytes.len(),
            Self::Truncate(_) | Self::Purge(_) => 0,
        }
    }
}

/// Entries and marks that survive a power cut.
pub trait Disk: Send + Sync + 'static {
    /// Applies the operations, and returns once they are durable. A power cut before that may
    /// persist some of them: the marks, or the marks and a prefix of the other operations. Only one
    /// thread calls this.
    ///
    /// # Errors
    /// Returns I/O errors, or `Other` for errors of the storage engine. After an error, the state
    /// of the disk is unknown.
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()>;

    /// Returns the existing entries with `from <= index < to`, in order.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` for corruption.
    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>>;

    /// Returns the last value of a mark.
    fn mark(&self, name: &str) -> io::Result<Option<Bytes>>;
}

/// Why stored data cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Corruption {
    /// The value is too short to hold its own header.
    #[error("the value of {0} is truncated")]
    Truncated(String),
    /// The checksum does not match the data.
    #[error("the checksum of {0} is wrong")]
    Checksum(String),
    /// An entry has a missing or an extra part.
    #[error("entry {0} has missing or extra parts")]
    BadParts(u64),
    /// An entry is missing between two others.
    #[error("entry {0} is missing")]
    MissingEntry(u64),
    /// The data contradicts other stored data.
    #[error("{0}")]
    Inconsistent(String),
    /// The data is intact, but a newer version wrote it and this version cannot decode it. This
    /// case is not corruption.
    #[error("{0}")]
    Newer(String),
}

impl From<Corruption> for io::Error {
    fn from(corruption: Corruption) -> Self {
        Self::new(io::ErrorKind::InvalidData, corruption)
    }
}

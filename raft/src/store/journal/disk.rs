//! The [`Disk`] for data directory format 2 and later: entries are in the journal, and the vote and
//! other marks are in sled.
//!
//! ```text
//!   a round:   [entry 7] [vote] [entry 8] [committed 6]
//!                  |        |       |          |
//!                  |        +-------|----------|---> sled: first, and synced          (elections, snapshots: rare)
//!                  +----------------+----------+---> journal: one write, one sync     (everything else)
//! ```
//!
//! No callback runs until the whole round is durable. A power cut between the two writes leaves a
//! vote that was never sent, and loses entries that were never acknowledged. That is safe, because
//! it is indistinguishable from a slower node. In the opposite order, the node could hold entries
//! from a leader whose vote it never stored. This order also makes the purge mark durable before
//! the first entry is deleted.
//!
//! **Migration from format 1.** The entries are copied from sled to a journal in `entries.new`.
//! When the copy is durable, one atomic sled commit records the journal's id and removes the
//! entries from sled. The directory is then renamed to `entries`. Until the sled commit, the old
//! log is complete and authoritative, and an interrupted copy starts again. If `entries` exists but
//! sled has no journal id, sled has lost its newest marks.

use super::LogJournal;
use super::record::JournalRecord;
use crate::store::disk::{COMMITTED, Corruption, Disk, DiskOp};
use crate::store::recover::{RecoveredLog, recover};
use crate::store::reserve::ReservedFolder;
use crate::store::sled::SledDisk;
use bytes::Bytes;
use labkeeper_disk::{Directory, Folder, files};
use std::io;
use std::path::Path;

/// Mark: the id of the journal that holds the log's entries. Without this mark, the entries are in
/// sled.
const JOURNAL: &str = "journal";
/// Number of entries that the migration copies in one round. An entry typically has 200 bytes, and
/// at most 32 MiB.
const MIGRATION_BATCH_ENTRIES: usize = 64;

/// Combines sled for the marks with the journal for the entries.
pub struct JournaledDisk {
    marks: SledDisk,
    journal: LogJournal,
}

impl JournaledDisk {
    /// Opens a log whose journal is in the directory `entries`. Migrates the log from format 1 if
    /// necessary.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` for corruption.
    pub fn open(marks: SledDisk, entries: &Path) -> io::Result<Self> {
        let (journal_id, _, _, _) = uuid::Uuid::new_v4().as_fields();
        Self::open_with_id(marks, entries, journal_id)
    }

    /// Like [`JournaledDisk::open`], with a fixed id for a new journal. For the test that compares
    /// the journal's bytes.
    #[doc(hidden)]
    pub fn open_with_id(marks: SledDisk, entries: &Path, journal_id: u32) -> io::Result<Self> {
        let new = entries.with_extension("new");
        if marks.mark(JOURNAL)?.is_none() {
            if entries.exists() {
                return Err(Corruption::Inconsistent(
                    "the log's marks are older than its entries".into(),
                )
                .into());
            }
            migrate_entries(&marks, Box::new(Directory::open(new.clone())?), journal_id)?;
        }

        // This also completes a migration that was interrupted after its sled commit.
        if new.exists() && !entries.exists() {
            std::fs::rename(&new, entries)?;
            if let Some(parent) = entries.parent() {
                files::sync_dir(parent)?;
            }
        }

        Self::open_migrated(marks, Box::new(ReservedFolder::open(entries)?))
    }

    pub(super) fn open_migrated(marks: SledDisk, folder: Box<dyn Folder>) -> io::Result<Self> {
        let journal_id = marks
            .mark(JOURNAL)?
            .and_then(|journal_id| journal_id.first_chunk().copied());
        let journal_id = journal_id.ok_or_else(|| Corruption::Truncated(JOURNAL.into()))?;

        let journal = LogJournal::open(folder, u32::from_le_bytes(journal_id))?;
        if journal.is_blank() {
            return Err(Corruption::Checksum("the first round of the log's entries".into()).into());
        }
        Ok(Self { marks, journal })
    }
}

/// Moves the entries from sled to a new journal with the given id.
pub(super) fn migrate_entries(
    marks: &SledDisk,
    folder: Box<dyn Folder>,
    journal_id: u32,
) -> io::Result<()> {
    let journal = LogJournal::create(folder, journal_id)?;
    // Always write a first round. A journal without a readable round is then known to be corrupt,
    // not torn by a power cut.
    let first_record = match marks.mark(COMMITTED)? {
        Some(id) => JournalRecord::Committed(id),
        None => JournalRecord::Truncate(0),
    };
    journal.write(&[first_record])?;

    let RecoveredLog { first, last, .. } = recover(marks)?;
    let end = last.map_or(0, |id| id.index + 1);
    for from in (first..end).step_by(MIGRATION_BATCH_ENTRIES) {
        let entries = marks.entries(from, end.min(from + MIGRATION_BATCH_ENTRIES as u64))?;
        let records: Vec<_> = entries
            .into_iter()
            .map(|(index, entry)| JournalRecord::Entry(index, entry))
            .collect();
        journal.write(&records)?;
    }

    // This commit makes the journal authoritative.
    marks.commit(vec![
        DiskOp::Mark(JOURNAL, journal_id.to_le_bytes().to_vec()),
        DiskOp::Truncate(0),
    ])
}

impl Disk for JournaledDisk {
    fn commit(&self, ops: Vec<DiskOp>) -> io::Result<()> {
        let mut marks = vec![];
        let mut records = Vec::with_capacity(ops.len());
        let mut purged = None;
        for op in ops {
            match op {
                DiskOp::Append(index, entry) => records.push(JournalRecord::Entry(index, entry)),
                DiskOp::Truncate(index) => records.push(JournalRecord::Truncate(index)),
                // This mark accompanies every round of entries, so it must not cost a separate
                // sync.
                DiskOp::Mark(COMMITTED, id) => records.push(JournalRecord::Committed(id.into())),
                DiskOp::Purge(below) => purged = purged.max(Some(below)),
                mark @ DiskOp::Mark(..) => marks.push(mark),
            }
        }

        if !marks.is_empty() {
            self.marks.commit(marks)?;
        }
        self.journal.write(&records)?;
        if let Some(below) = purged {
            self.journal.purge(below)?;
        }
        Ok(())
    }

    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        self.journal.entries(from, to)
    }

    fn mark(&self, name: &str) -> io::Result<Option<Bytes>> {
        if name == COMMITTED {
            Ok(self.journal.committed())
        } else {
            self.marks.mark(name)
        }
    }
}

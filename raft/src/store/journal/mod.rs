//! The log journal: stores log entries in append-only files. Each round (group commit) costs one
//! write and one `fdatasync`.
//!
//! ```text
//!   entries/00000000000000000001.log   [round 1][round 2]...[round 812]          named after the number of its first round
//!           00000000000000000813.log   [round 813][round 814] 0 0 0 0 0 ...      preallocated with zeros, so that a sync does
//!                                                        ^ next                   not have to update file system metadata
//! ```
//!
//! Records are never modified in place. A truncation is written as a new record, and a purge
//! deletes whole files. The location of each entry is kept in memory, and is rebuilt by reading the
//! files when the journal is opened.
//!
//! **Torn writes and corruption.** A round is written only after the previous one is durable. A
//! power cut can therefore tear only the last round of the newest file. That round was never
//! acknowledged, and is overwritten with zeros. Unreadable data *before* an intact later round was
//! once durable, so it is corruption. The same holds for unreadable data in an older file. The
//! journal cannot distinguish a corrupt or missing end from a torn one; the mark in `end_mark.rs`
//! can.

mod disk;
mod record;

pub use disk::JournaledDisk;

use crate::store::disk::Corruption;
use bytes::Bytes;
use labkeeper_disk::{AppendFile, Folder, LogFile};
use parking_lot::Mutex;
use record::{HEADER_BYTES, JournalRecord};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

/// A file that has reached this size gets no more rounds. A purge deletes only whole files, so up
/// to this much purged data remains. That is a third of the size of 20,000 typical entries. Unit
/// tests use a smaller size, so that they span several files.
pub(super) const FILE_BYTES: u64 = if cfg!(test) { 10_000 } else { 8 * 1024 * 1024 };
/// Files are preallocated with zeros up to the next multiple of this size. With entries of 300
/// bytes, one sync in 1,700 changes the file's size. At 2.5 MB/s, five syncs a second change it,
/// and each of them spends a millisecond on writing zeros.
const PREALLOCATE_BYTES: u64 = if cfg!(test) { 4_096 } else { 512 * 1024 };
/// The capacity that the write buffer keeps between rounds. A typical round has 64 entries of 200
/// bytes.
const BUFFER_BYTES: usize = 1024 * 1024;

struct LogJournal {
    folder: Box<dyn Folder>,
    /// The journal's random id, which seeds the checksums of its records.
    seed: u32,
    /// Only the writer locks this.
    tail: Mutex<Tail>,
    index: Mutex<EntryIndex>,
}

/// The write position for the next round.
struct Tail {
    file: AppendFile,
    /// The number of the file, which is the number of its first round.
    number: u64,
    round: u64,
    buffer: Vec<u8>,
}

/// The location of each entry.
#[derive(Default)]
struct EntryIndex {
    /// The log index of the first element of `locations`.
    first: u64,
    locations: VecDeque<EntryLocation>,
    /// Ordered from oldest to newest.
    files: VecDeque<JournalFile>,
    committed: Option<Bytes>,
}

#[derive(Clone, Copy)]
struct EntryLocation {
    file: u64,
    offset: u32,
    length: u32,
}

struct JournalFile {
    number: u64,
    file: Arc<dyn LogFile>,
    /// All entries that were written to this file have a lower index than this.
    end: u64,
}

impl LogJournal {
    /// Creates an empty journal, and returns once it is durable. Removes any files that an
    /// unfinished earlier attempt left.
    fn create(folder: Box<dyn Folder>, seed: u32) -> io::Result<Self> {
        for name in folder.names()? {
            folder.remove(&name)?;
        }
        // Make the removals durable before the first file is created again under the same name.
        folder.sync_names()?;

        let file = folder.open(&name_of(1))?;
        folder.sync_names()?;

        let mut index = EntryIndex::default();
        index.files.push_back(JournalFile {
            number: 1,
            file: file.clone(),
            end: 0,
        });
        let tail = Tail {
            file: AppendFile::new(file, 0, 0, PREALLOCATE_BYTES),
            number: 1,
            round: 1,
            buffer: vec![],
        };
        Ok(Self {
            folder,
            seed,
            tail: Mutex::new(tail),
            index: Mutex::new(index),
        })
    }

    /// Opens an existing journal, and rebuilds its index.
    ///
    /// # Errors
    /// Returns I/O errors, or `InvalidData` if durable data is corrupt or missing.
    fn open(folder: Box<dyn Folder>, seed: u32) -> io::Result<Self> {
        let mut numbers: Vec<u64> = folder
            .names()?
            .iter()
            .filter_map(|name| number_of(name))
            .collect();
        numbers.sort_unstable();

        let mut index = EntryIndex::default();
        let mut newest = None;
        let mut round = 0;
        for number in numbers {
            let file = folder.open(&name_of(number))?;
            let mut bytes = vec![0; usize::try_from(file.size()?).unwrap_or(usize::MAX)];
            file.read(&mut bytes, 0)?;
            let bytes = Bytes::from(bytes);

            // Each file must begin with the round that follows the last intact round of the
            // previous file.
            if newest.is_some() && round != number {
                return Err(
                    Corruption::Checksum(format!("round {round} of the log's entries")).into(),
                );
            }

            index.files.push_back(JournalFile {
                number,
                file: file.clone(),
                end: 0,
            });
            let end = index.replay(seed, number, &bytes);
            round = end.round;
            newest = Some((number, file, bytes, end));
        }

        let Some((number, file, bytes, ReplayEnd { at, round })) = newest else {
            return Err(
                Corruption::Inconsistent("the log's entry files are missing".into()).into(),
            );
        };
        erase_torn_tail(&*file, seed, &bytes, at, round)?;

        let tail = Tail {
            file: AppendFile::new(file, at as u64, bytes.len() as u64, PREALLOCATE_BYTES),
            number,
            round,
            buffer: vec![],
        };
        Ok(Self {
            folder,
            seed,
            tail: Mutex::new(tail),
            index: Mutex::new(index),
        })
    }

    /// Returns whether the journal contains no readable round.
    fn is_blank(&self) -> bool {
        self.tail.lock().round == 1
    }

    /// Writes a round, and returns once it is durable. The write is atomic: a power cut before that
    /// leaves either the whole round or none of it.
    fn write(&self, records: &[JournalRecord]) -> io::Result<()> {
        let Some(last) = records.len().checked_sub(1) else {
            return Ok(());
        };

        let mut tail = self.tail.lock();
        let tail = &mut *tail;
        let new_file = tail.file.end() >= FILE_BYTES;
        if new_file {
            let file = self.folder.open(&name_of(tail.round))?;
            self.index.lock().files.push_back(JournalFile {
                number: tail.round,
                file: file.clone(),
                end: 0,
            });
            tail.file = AppendFile::new(file, 0, 0, PREALLOCATE_BYTES);
            tail.number = tail.round;
        }

        tail.buffer.clear();
        let mut starts = Vec::with_capacity(records.len());
        for (n, record) in records.iter().enumerate() {
            starts.push(tail.file.end() + tail.buffer.len() as u64);
            record::write(self.seed, tail.round, n == last, record, &mut tail.buffer);
        }

        tail.file.append(&tail.buffer)?;
        // A round in a new file is durable only when the file's name is durable too.
        if new_file {
            self.folder.sync_names()?;
        }

        // Release the memory of an unusually large round.
        tail.buffer.truncate(BUFFER_BYTES);
        tail.buffer.shrink_to(BUFFER_BYTES);
        tail.round += 1;

        // Readers find the entries only once they are durable.
        let mut index = self.index.lock();
        for (record, start) in records.iter().zip(starts) {
            index.apply(record, tail.number, start);
        }
        Ok(())
    }

    /// Deletes the files that contain only entries below this index.
    fn purge(&self, below: u64) -> io::Result<()> {
        let removed = self.index.lock().purge(below);
        for journal_file in &removed {
            self.folder.remove(&name_of(journal_file.number))?;
            // Sync after each removal. Otherwise a power cut could bring back an older file without
            // the one that follows it.
            self.folder.sync_names()?;
        }
        Ok(())
    }

    /// Returns the existing entries with `from <= index < to`.
    fn entries(&self, from: u64, to: u64) -> io::Result<Vec<(u64, Bytes)>> {
        let locations = self.index.lock().locate(from, to);
        let read = |(index, location, file): (u64, EntryLocation, Arc<dyn LogFile>)| {
            let mut bytes = vec![0; HEADER_BYTES + location.length as usize];
            file.read(&mut bytes, location.offset.into())?;
            let bytes = Bytes::from(bytes);
            match record::read_header(self.seed, &bytes, 0).map(|header| header.decode(&bytes)) {
                Some(JournalRecord::Entry(found, entry)) if found == index => Ok((index, entry)),
                _ => Err(Corruption::Checksum(format!("entry {index}")).into()),
            }
        };

        locations.into_iter().map(read).collect()
    }

    /// Returns the encoded id of the last entry that was recorded as committed.
    fn committed(&self) -> Option<Bytes> {
        self.index.lock().committed.clone()
    }
}

/// The offset at which a file's intact rounds end, and the number of the next round.
struct ReplayEnd {
    at: usize,
    round: u64,
}

impl EntryIndex {
    /// Adds a file's rounds to the index, starting with round `number`. Stops at the first
    /// incomplete round.
    fn replay(&mut self, seed: u32, number: u64, bytes: &Bytes) -> ReplayEnd {
        let mut end = ReplayEnd {
            at: 0,
            round: number,
        };
        let mut records = vec![];
        let mut at = 0;

        while let Some(header) = record::read_header(seed, bytes, at)
            && header.round == end.round
        {
            records.push((header.decode(bytes), at as u64));
            at = header.body.end;
            // A round is atomic, so its records take effect only when its last one has been read.
            if header.last {
                for (record, start) in records.drain(..) {
                    self.apply(&record, number, start);
                }
                end = ReplayEnd {
                    at,
                    round: end.round + 1,
                };
            }
        }
        end
    }

    fn apply(&mut self, record: &JournalRecord, file: u64, at: u64) {
        match record {
            JournalRecord::Entry(index, bytes) => {
                // An entry replaces the one with its index and all later ones. After a gap, the
                // index starts again at this entry.
                self.truncate(*index);
                if self.first + self.locations.len() as u64 != *index {
                    self.locations.clear();
                    self.first = *index;
                }

                // Both values fit: a file ends soon after `FILE_BYTES`, and an entry is smaller
                // than 4 GiB.
                let at = u32::try_from(at).unwrap_or(u32::MAX);
                let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);

                self.locations.push_back(EntryLocation {
                    file,
                    offset: at,
                    length,
                });
                if let Some(journal_file) = self.files.back_mut() {
                    journal_file.end = journal_file.end.max(index + 1);
                }
            }
            JournalRecord::Truncate(index) => self.truncate(*index),
            // Copy the id, because it may be a slice that keeps a whole file in memory.
            JournalRecord::Committed(id) => self.committed = Some(Bytes::copy_from_slice(id)),
        }
    }

    fn truncate(&mut self, from: u64) {
        self.locations
            .truncate(usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX));
    }

    fn purge(&mut self, below: u64) -> Vec<JournalFile> {
        let purged_count = usize::try_from(below.saturating_sub(self.first))
            .unwrap_or(usize::MAX)
            .min(self.locations.len());
        self.locations.drain(..purged_count);
        self.first += purged_count as u64;

        // The newest file always stays, because the next round is written to it.
        let mut files = vec![];
        while self.files.len() > 1
            && self
                .files
                .front()
                .is_some_and(|journal_file| journal_file.end <= below)
        {
            files.extend(self.files.pop_front());
        }
        files
    }

    fn locate(&self, from: u64, to: u64) -> Vec<(u64, EntryLocation, Arc<dyn LogFile>)> {
        let nth = |index: u64| {
            usize::try_from(index.saturating_sub(self.first))
                .unwrap_or(usize::MAX)
                .min(self.locations.len())
        };
        let start = nth(from);
        let end = nth(to);
        let locations =
            (self.first + start as u64..).zip(self.locations.range(start..end.max(start)));

        let file = |number: u64| {
            self.files
                .binary_search_by_key(&number, |journal_file| journal_file.number)
                .ok()
                .map(|at| self.files[at].file.clone())
        };
        locations
            .filter_map(|(index, location)| Some((index, *location, file(location.file)?)))
            .collect()
    }
}

/// Overwrites a torn round with zeros, so that none of it remains after the end of the next round.
///
/// # Errors
/// Returns `InvalidData` if an intact later round follows. In that case the unreadable round was
/// not torn, and has been acknowledged.
fn erase_torn_tail(
    file: &dyn LogFile,
    seed: u32,
    bytes: &Bytes,
    at: usize,
    round: u64,
) -> io::Result<()> {
    let Some(length) = bytes[at..]
        .iter()
        .rposition(|byte| *byte != 0)
        .map(|last| last + 1)
    else {
        return Ok(());
    };

    if (at..at + length).any(|at| record::begins_later_round(seed, bytes, at, round)) {
        return Err(Corruption::Checksum(format!("round {round} of the log's entries")).into());
    }

    file.write(&vec![0; length], at as u64)?;
    file.sync()
}

fn name_of(round: u64) -> String {
    format!("{round:020}.log")
}

fn number_of(name: &str) -> Option<u64> {
    name.strip_suffix(".log")?.parse().ok()
}

#[cfg(test)]
#[path = "power_cut_tests.rs"]
mod power_cut_tests;
#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;

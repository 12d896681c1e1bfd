//! The history journal: append-only files that hold the records of all streams in arrival order.
//!
//! ```text
//!   journal/0000000007.lkj   [cryo 5 #41][hall 9 #7][cryo 5 #42] ...      one write and one sync for all pending records
//!           0000000008.lkj   [hall 9 #8] 0 0 0 ...
//! ```
//!
//! Only the process that created a file appends to it. A write that was torn by a power cut
//! therefore stays at the end of its file, after all valid records.

use bytes::Bytes;
use labkeeper_disk::{AppendFile, Folder, LogFile};
use labkeeper_history::head::RecordLocation;
use labkeeper_history::record::{Record, RecordError};
use labkeeper_host::hang::HISTORY_DISK;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// A file of this size gets no more records. Old records are deleted file by file.
const FILE_BYTES: u64 = 8 * 1024 * 1024;
/// Files are preallocated with zeros up to the next multiple of this size, so that most syncs need
/// no file system metadata update.
const PREALLOCATE_BYTES: u64 = 256 * 1024;

/// The journal files by number, shared with readers.
pub(crate) type JournalFiles = Arc<RwLock<BTreeMap<u64, Arc<dyn LogFile>>>>;

/// The write side of the journal. Only the writer uses it.
pub(crate) struct HistoryJournal {
    folder: Box<dyn Folder>,
    files: JournalFiles,
    tail: Option<(u64, AppendFile)>,
    next: u64,
}

impl HistoryJournal {
    /// Opens the journal and passes each readable record with its location to `on_record`.
    pub(crate) fn open(
        folder: Box<dyn Folder>,
        files: JournalFiles,
        mut on_record: impl FnMut(Record, RecordLocation),
    ) -> io::Result<Self> {
        let mut numbers: Vec<u64> = folder
            .names()?
            .iter()
            .filter_map(|name| number_of(name))
            .collect();
        numbers.sort_unstable();

        for number in &numbers {
            let file = HISTORY_DISK.call(|| folder.open(&name_of(*number)))?;
            let mut bytes = vec![0; usize::try_from(file.size()?).unwrap_or(usize::MAX)];
            HISTORY_DISK.call(|| file.read(&mut bytes, 0))?;
            let corrupt = replay(&bytes, *number, &mut on_record);
            if corrupt > 0 {
                tracing::warn!(
                    file = name_of(*number),
                    damaged = corrupt,
                    "the history journal has corrupt records; other nodes may have intact copies"
                );
            }
            files.write().insert(*number, file);
        }

        Ok(Self {
            folder,
            files,
            tail: None,
            next: numbers.last().map_or(0, |last| last + 1),
        })
    }

    /// Appends and syncs `bytes`. Returns their file number and offset.
    ///
    /// # Errors
    /// Returns an I/O error. The next write then goes to a new file, because the contents of a file
    /// are unknown after a failed sync.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<(u64, u32)> {
        let (number, mut file) = match self.tail.take().filter(|(_, file)| file.end() < FILE_BYTES)
        {
            Some(tail) => tail,
            None => self.create_file()?,
        };

        let offset = u32::try_from(file.end()).map_err(io::Error::other)?;
        file.append(bytes)?;
        self.tail = Some((number, file));
        Ok((number, offset))
    }

    fn create_file(&mut self) -> io::Result<(u64, AppendFile)> {
        let number = self.next;
        self.next += 1;
        let file = self.folder.open(&name_of(number))?;
        self.folder.sync_names()?;
        self.files.write().insert(number, file.clone());
        Ok((number, AppendFile::new(file, 0, 0, PREALLOCATE_BYTES)))
    }

    /// Removes the files numbered below `before`. With `None`, removes all files except the current
    /// one.
    pub(crate) fn remove_before(&mut self, before: Option<u64>) -> io::Result<()> {
        let newest = self.tail.as_ref().map_or(self.next, |(number, _)| *number);
        let before = before.map_or(newest, |before| before.min(newest));
        let old: Vec<u64> = self
            .files
            .read()
            .range(..before)
            .map(|(number, _)| *number)
            .collect();

        for number in old {
            self.folder.remove(&name_of(number))?;
            self.files.write().remove(&number);
        }
        Ok(())
    }
}

/// Reads the bytes of a record. Returns `None` if its file has been removed.
pub(crate) fn read(files: &JournalFiles, location: RecordLocation) -> io::Result<Option<Bytes>> {
    let Some(file) = files.read().get(&location.file).cloned() else {
        return Ok(None);
    };
    let mut bytes = vec![0; location.length as usize];
    file.read(&mut bytes, location.offset.into())?;
    Ok(Some(bytes.into()))
}

/// Passes the records of a file to `on_record`. Returns the number of corrupt records, not counting
/// a torn write at the end.
fn replay(bytes: &[u8], file: u64, on_record: &mut impl FnMut(Record, RecordLocation)) -> usize {
    let mut offset = 0;
    let mut corrupt = 0;
    let mut unconfirmed = 0;

    loop {
        match Record::read(&bytes[offset..]) {
            Ok((record, length)) => {
                // An intact record follows, so the preceding corruption was not a torn write.
                corrupt += std::mem::take(&mut unconfirmed);
                let to_u32 = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
                on_record(
                    record,
                    RecordLocation {
                        file,
                        offset: to_u32(offset),
                        length: to_u32(length),
                    },
                );
                offset += length;
            }
            Err(RecordError::Corrupt(length)) => {
                offset += length;
                unconfirmed += 1;
            }
            Err(RecordError::End) => return corrupt,
        }
    }
}

fn name_of(number: u64) -> String {
    format!("{number:010}.lkj")
}

fn number_of(name: &str) -> Option<u64> {
    name.strip_suffix(".lkj")?.parse().ok()
}

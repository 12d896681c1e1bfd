//! Stores the history files of one tier on disk, and lets readers use them while they are being
//! replaced.
//!
//! A file appears atomically: it is written under a temporary name, synced and renamed. The inputs
//! of a merge are removed afterwards, so a power cut may leave both. A chunk that is in several
//! files is read only once.

use crate::missing::MissingData;
use bytes::Bytes;
use labkeeper_disk::Folder;
use labkeeper_history::files::{FileName, Files, Tier};
use labkeeper_history::span::{ChunkSpan, select_copies};
use labkeeper_parquet::HistoryFile;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// A large file is written in blocks, with a sync and a pause after each, which limits the write
/// rate to 16 MiB/s. The Raft log is on the same disk, and leases depend on its syncs being fast.
/// These syncs took half a second during an unthrottled write, and 3 ms with this throttle.
const WRITE_BLOCK_BYTES: usize = 1024 * 1024;
const WRITE_BLOCK_PAUSE: Duration = Duration::from_millis(60);
/// The number of files that are cached open. A query for a hundred tags would otherwise read the
/// same footers a hundred times, and a footer with a thousand tags takes milliseconds.
const OPEN_MAX: usize = 16;
/// Suffix of a file that is being written.
const TEMP_SUFFIX: &str = ".tmp";
/// Suffix of a quarantined, corrupt file.
const CORRUPT_SUFFIX: &str = ".damaged";
/// Selects the files of every day.
pub(crate) const ALL_DAYS: Range<i64> = i64::MIN..i64::MAX;

/// The files of one tier.
pub(crate) struct FileStore {
    pub(crate) tier: Tier,
    folder: Box<dyn Folder>,
    /// Async tasks read this list, so its lock is never held during a disk access.
    files: RwLock<Files>,
    /// A cache of the chunks in each file, filled on demand.
    spans: Mutex<BTreeMap<FileName, Arc<Vec<ChunkSpan>>>>,
    /// A cache of open files, most recently used first.
    open: Mutex<VecDeque<(FileName, Arc<HistoryFile>)>>,
    /// The highest number of a file. Its lock also serializes writes, which limits the load on the
    /// disk.
    newest_number: Mutex<u64>,
    /// Counts the copies of the whole list.
    #[cfg(test)]
    pub(crate) listings: std::sync::atomic::AtomicUsize,
    /// The oldest day that is retained.
    pub(crate) oldest_day: AtomicI64,
    /// Notified when a file is lost.
    missing: Arc<MissingData>,
    /// Set when a file is quarantined, and cleared by the compactor.
    pub(crate) has_lost_file: AtomicBool,
    /// When the last file was quarantined, and its name with the error.
    pub(crate) last_quarantine: Mutex<Option<(Instant, String)>>,
}

impl FileStore {
    /// Lists the existing files and removes leftover temporary files.
    pub(crate) fn open(
        tier: Tier,
        folder: Box<dyn Folder>,
        missing: Arc<MissingData>,
    ) -> io::Result<Self> {
        let mut files = Files::new();
        for name in folder.names()? {
            let with_name =
                |error: io::Error| io::Error::new(error.kind(), format!("{name}: {error}"));

            if name.ends_with(TEMP_SUFFIX) {
                folder.remove(&name).map_err(with_name)?;
            } else if let Some(parsed) = FileName::parse(&name)
                && let Some(file) = folder.find(&name).map_err(with_name)?
            {
                files.insert(parsed, file.size()?);
            }
        }
        let newest_number = files.keys().map(|name| name.number).max().unwrap_or(0);

        Ok(Self {
            tier,
            folder,
            files: RwLock::new(files),
            spans: Mutex::default(),
            open: Mutex::default(),
            newest_number: Mutex::new(newest_number),
            #[cfg(test)]
            listings: Default::default(),
            oldest_day: AtomicI64::new(i64::MIN),
            missing,
            has_lost_file: AtomicBool::new(false),
            last_quarantine: Mutex::default(),
        })
    }

    /// Returns a copy of the whole list. Work that is done for each file, day or query must use
    /// [`Self::files_of`], or its cost grows with the square of the history.
    pub(crate) fn files(&self) -> Files {
        #[cfg(test)]
        self.listings.fetch_add(1, Ordering::Relaxed);

        self.files.read().clone()
    }

    /// Returns the files of a segment whose period starts on one of these days.
    pub(crate) fn files_of(&self, segment: &str, days: Range<i64>) -> Files {
        if days.is_empty() {
            return Files::new();
        }

        let files = self.files.read();
        files
            .range(names_of(segment, days))
            .map(|(name, bytes)| (name.clone(), *bytes))
            .collect()
    }

    /// Returns the segments that have files.
    pub(crate) fn segments(&self) -> BTreeSet<String> {
        let files = self.files.read();
        let mut segments = BTreeSet::new();

        let mut next = files.keys().next();
        while let Some(name) = next {
            segments.insert(name.segment.clone());

            let end = names_of(&name.segment, ALL_DAYS).end;
            next = files
                .range(end..)
                .map(|(name, _)| name)
                .find(|later| later.segment != name.segment);
        }
        segments
    }

    /// Returns the first day with a file of a segment.
    pub(crate) fn first_day(&self, segment: &str) -> Option<i64> {
        let files = self.files.read();
        let (name, _) = files.range(names_of(segment, ALL_DAYS)).next()?;
        Some(name.day)
    }

    /// Returns the newest day before `day` with a file of a segment.
    pub(crate) fn day_before(&self, segment: &str, day: i64) -> Option<i64> {
        let files = self.files.read();
        let (name, _) = files.range(names_of(segment, i64::MIN..day)).next_back()?;
        Some(name.day)
    }

    /// Returns the files of a segment that cover these days. The result includes the latest earlier
    /// files, because a value from them may still be in effect.
    pub(crate) fn files_for_days(
        &self,
        segment: &str,
        from_day: i64,
        to_day: i64,
    ) -> Vec<FileName> {
        let first_period = self.tier.period_start(from_day);
        let first_day = self
            .day_before(segment, first_period)
            .unwrap_or(first_period);

        let files = self.files_of(segment, first_day..to_day.saturating_add(1));
        files.into_keys().collect()
    }

    /// Opens a file. Returns `None` if it has been merged into another file, has expired, or is
    /// corrupt.
    pub(crate) fn read(&self, name: &FileName) -> io::Result<Option<Arc<HistoryFile>>> {
        {
            let mut open = self.open.lock();
            if let Some(index) = open.iter().position(|(cached, _)| cached == name) {
                // Move the file to the front, because the cache drops files from the back.
                open.make_contiguous()[..=index].rotate_right(1);
                return Ok(Some(open[0].1.clone()));
            }
        }

        if !self.files.read().contains_key(name) {
            return Ok(None);
        }

        let file = self.folder.find(&name.to_string())?;
        // A file that was removed in the meantime is not lost.
        if !self.files.read().contains_key(name) {
            return Ok(None);
        }

        match file.map_or_else(|| Err(io::ErrorKind::NotFound.into()), HistoryFile::open) {
            Ok(file) => {
                let file = Arc::new(file);
                let mut open = self.open.lock();
                open.push_front((name.clone(), file.clone()));
                open.truncate(OPEN_MAX);
                Ok(Some(file))
            }
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::InvalidData | io::ErrorKind::NotFound
                ) =>
            {
                self.quarantine(name, &error);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the chunks of a file, or `None` if the file has been removed.
    pub(crate) fn spans(&self, name: &FileName) -> io::Result<Option<Arc<Vec<ChunkSpan>>>> {
        if let Some(spans) = self.spans.lock().get(name) {
            return Ok(Some(spans.clone()));
        }
        let Some(file) = self.read(name)? else {
            return Ok(None);
        };

        let spans = Arc::new(
            file.footer()
                .chunks
                .iter()
                .map(|(_, span)| span.without_block_ends())
                .collect::<Vec<_>>(),
        );
        self.spans.lock().insert(name.clone(), spans.clone());
        Ok(Some(spans))
    }

    /// Reads up to `bytes_max` bytes of a file at `offset`. Returns `None` if the file has been
    /// removed.
    pub(crate) fn read_range(
        &self,
        name: &FileName,
        offset: u64,
        bytes_max: usize,
    ) -> io::Result<Option<Bytes>> {
        let Some(size) = self.files.read().get(name).copied() else {
            return Ok(None);
        };
        let Some(file) = self.folder.find(&name.to_string())? else {
            return Ok(None);
        };

        let mut bytes = vec![
            0;
            usize::try_from(size.saturating_sub(offset))
                .unwrap_or(usize::MAX)
                .min(bytes_max)
        ];
        file.read(&mut bytes, offset)?;
        Ok(Some(bytes.into()))
    }

    /// Renames a corrupt file, removes it from the store, and reports its data as missing.
    pub(crate) fn quarantine(&self, name: &FileName, error: &io::Error) {
        tracing::warn!(%error, "cannot read {name}: it is renamed to {name}{CORRUPT_SUFFIX}, and its data is missing from the history");
        self.files.write().remove(name);
        self.spans.lock().remove(name);
        self.open.lock().retain(|(other, _)| other != name);
        self.has_lost_file.store(true, Ordering::Relaxed);
        *self.last_quarantine.lock() = Some((Instant::now(), format!("{name}: {error}")));
        self.missing.report();

        if let Err(error) = self
            .folder
            .rename(&name.to_string(), &format!("{name}{CORRUPT_SUFFIX}"))
        {
            tracing::warn!(%error, "cannot rename {name}");
        }
    }

    /// Returns whether a file was quarantined.
    pub(crate) fn is_quarantined(&self, name: &FileName) -> io::Result<bool> {
        Ok(self
            .folder
            .find(&format!("{name}{CORRUPT_SUFFIX}"))?
            .is_some())
    }

    /// Stores a new file for `day`, and removes the `replaced` files.
    ///
    /// # Errors
    /// Returns an I/O error. If the new file could not be stored, the replaced files are unchanged.
    pub(crate) fn put(
        &self,
        segment: &str,
        day: i64,
        bytes: &[u8],
        replaced: &[FileName],
    ) -> io::Result<()> {
        let mut newest_number = self.newest_number.lock();
        let mut name = FileName {
            segment: segment.to_owned(),
            day: self.tier.period_start(day),
            number: *newest_number + 1,
        };
        // Never reuse the name of a quarantined file. A reader that still has that file open would
        // quarantine the new one in its place.
        while self.is_quarantined(&name)? {
            name.number += 1;
        }

        let temp_name = format!("{name}{TEMP_SUFFIX}");
        if let Err(error) = self
            .write_throttled(&temp_name, bytes)
            .and_then(|()| self.folder.rename(&temp_name, &name.to_string()))
        {
            // Remove the partial file. It takes space and would be mistaken for the start of the
            // next file with this name.
            let _ = self.folder.remove(&temp_name);
            return Err(error);
        }
        self.folder.sync_names()?;
        *newest_number = name.number;

        {
            let mut files = self.files.write();
            for old in replaced {
                files.remove(old);
            }
            files.insert(name, bytes.len() as u64);
        }

        self.remove(replaced)
    }

    fn write_throttled(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let file = self.folder.open(name)?;
        for (block, offset) in bytes
            .chunks(WRITE_BLOCK_BYTES)
            .zip((0_u64..).step_by(WRITE_BLOCK_BYTES))
        {
            if offset > 0 {
                sleep(WRITE_BLOCK_PAUSE);
            }
            file.write(block, offset)?;
            file.sync()?;
        }

        Ok(())
    }

    /// Deletes files.
    pub(crate) fn delete(&self, names: &[FileName]) -> io::Result<()> {
        {
            let mut files = self.files.write();
            for name in names {
                files.remove(name);
            }
        }
        self.remove(names)
    }

    fn remove(&self, names: &[FileName]) -> io::Result<()> {
        for name in names {
            self.spans.lock().remove(name);
        }
        self.open.lock().retain(|(name, _)| !names.contains(name));

        names
            .iter()
            .try_for_each(|name| match self.folder.remove(&name.to_string()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                other => other,
            })
    }

    /// Deletes the files of a day whose chunks are all in other files. Returns the chunks of the
    /// remaining files.
    pub(crate) fn remove_redundant(&self, segment: &str, day: i64) -> io::Result<Vec<ChunkSpan>> {
        let mut files = vec![];
        // Copy the names first, because reading a corrupt file changes the file list.
        let period = self.tier.period_start(day);
        for name in self.files_of(segment, period..period + 1).into_keys() {
            if let Some(spans) = self.spans(&name)? {
                files.push((name, spans));
            }
        }

        // Among equal copies, the file with the most chunks wins, and then the latest. After a power
        // cut, rollups that were built again can stand beside those that they replace.
        files.sort_by_key(|(name, spans)| std::cmp::Reverse((spans.len(), name.number)));
        let selected = select_copies(
            &files
                .iter()
                .map(|(_, spans)| spans.iter().collect())
                .collect::<Vec<_>>(),
        );

        let mut retained = vec![];
        let mut redundant = vec![];
        for ((name, spans), selected) in files.into_iter().zip(selected) {
            if selected.contains(&true) {
                retained.extend(spans.iter().cloned())
            } else {
                redundant.push(name)
            }
        }

        self.delete(&redundant)?;
        Ok(retained)
    }
}

/// Returns the range of the names that a segment's files have on these days.
fn names_of(segment: &str, days: Range<i64>) -> Range<FileName> {
    let first_name = |day| FileName {
        segment: segment.to_owned(),
        day,
        number: 0,
    };
    first_name(days.start)..first_name(days.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_disk::simulated::SimulatedDisk;

    #[test]
    fn quarantined_file_leaves_the_cache_and_its_name_is_not_reused() {
        let store = FileStore::open(
            Tier::Samples,
            Box::new(SimulatedDisk::default()),
            Arc::default(),
        )
        .expect("an empty folder");
        let name = |number| FileName {
            segment: "cryo".to_owned(),
            day: 0,
            number,
        };
        store.put("cryo", 0, b"corrupt", &[]).expect("disk space");
        store.spans.lock().insert(name(1), Arc::default());
        store.quarantine(&name(1), &io::ErrorKind::InvalidData.into());
        assert!(store.spans(&name(1)).expect("no I/O error").is_none());
        store
            .put("cryo", 0, b"replacement", &[])
            .expect("disk space");
        assert_eq!(store.files().into_keys().collect::<Vec<_>>(), [name(2)]);
    }
}

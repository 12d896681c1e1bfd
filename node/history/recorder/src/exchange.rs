//! Serves history files to other nodes, and stores files that were fetched from them.

use crate::file_store::FileStore;
use crate::recorder::{Recorder, not_open_error};
use bytes::Bytes;
use labkeeper_history::exchange::{ChunkEnds, StoredFile, has_new_records, merge_longest};
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::import::import_segment;
use labkeeper_parquet::HistoryFile;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Recorder {
    /// Returns the files of a tier for a range of days, with their chunks.
    pub fn stored_files(&self, tier: Tier, days: Range<i64>) -> io::Result<Vec<StoredFile>> {
        // An empty list would tell another node that its copy is complete.
        let store = self.store(tier).ok_or_else(not_open_error)?;

        let mut files = vec![];
        for segment in store.segments() {
            files.extend(self.stored_files_of(tier, &segment, days.clone())?);
        }
        Ok(files)
    }

    /// Returns those of [`Self::stored_files`] that belong to one segment.
    pub(crate) fn stored_files_of(
        &self,
        tier: Tier,
        segment: &str,
        days: Range<i64>,
    ) -> io::Result<Vec<StoredFile>> {
        let Some(store) = self.store(tier) else {
            return Ok(vec![]);
        };

        let mut files = vec![];
        for (name, bytes) in store.files_of(segment, days) {
            if let Some(spans) = store.spans(&name)? {
                let chunks = spans.iter().map(|span| (span.key(), span.next)).collect();
                files.push(StoredFile {
                    name,
                    bytes,
                    chunks,
                });
            }
        }
        Ok(files)
    }

    /// Returns the newest day before `day` that has files.
    pub fn day_before(&self, tier: Tier, day: i64) -> Option<i64> {
        let store = self.store(tier)?;
        let segments = store.segments();
        segments
            .iter()
            .filter_map(|segment| store.day_before(segment, day))
            .max()
    }

    /// Returns the oldest day with data of a segment, or `i64::MAX` if there is none.
    pub fn first_day(&self, segment: &str) -> i64 {
        let storage_names = [segment.to_owned(), import_segment(segment)];

        let head = self.head.read();
        let in_memory = storage_names.iter().filter_map(|name| {
            head.chunks(name)?
                .values()
                .map(|chunk| day_of(chunk.span.from_ms))
                .min()
        });
        let in_files = [Tier::Samples, Tier::Hours]
            .into_iter()
            .filter_map(|tier| self.store(tier))
            .filter_map(|store| {
                storage_names
                    .iter()
                    .filter_map(|name| store.first_day(name))
                    .min()
            });

        in_files.chain(in_memory).min().unwrap_or(i64::MAX)
    }

    /// Returns the oldest day that this node retains, or `None` if the history is not open yet.
    pub fn oldest_day(&self, tier: Tier) -> Option<i64> {
        self.store(tier)
            .map(|store| store.oldest_day.load(Ordering::Relaxed))
    }

    /// Returns whether another node's file has records that this node lacks.
    pub fn needs_file(&self, tier: Tier, file: &StoredFile) -> io::Result<bool> {
        let FileName { segment, day, .. } = &file.name;
        let mut local = ChunkEnds::new();
        // Local samples count too, because this node builds their hourly rollups itself.
        let local_files = [
            self.stored_files_of(tier, segment, *day..*day + 1)?,
            self.stored_files_of(Tier::Samples, segment, tier.period(*day))?,
        ];
        for stored in local_files.iter().flatten() {
            merge_longest(&mut local, &stored.chunks);
        }

        let in_memory = self
            .head
            .read()
            .chunks(segment)
            .into_iter()
            .flatten()
            .map(|(key, chunk)| (*key, chunk.span.next))
            .collect();
        merge_longest(&mut local, &in_memory);

        Ok(has_new_records(file, &local))
    }

    /// Reads up to `bytes_max` bytes of a file at `offset`. Returns `None` if the file has been
    /// removed.
    pub fn read_file_range(
        &self,
        tier: Tier,
        name: &FileName,
        offset: u64,
        bytes_max: usize,
    ) -> io::Result<Option<Bytes>> {
        self.store(tier)
            .map_or(Ok(None), |store| store.read_range(name, offset, bytes_max))
    }

    /// Verifies and stores a file from another node.
    ///
    /// # Errors
    /// Returns an I/O error, or `InvalidData` if the file is corrupt.
    pub fn store_file(
        &self,
        tier: Tier,
        segment: &str,
        day: i64,
        bytes: Vec<u8>,
    ) -> io::Result<()> {
        let bytes = Bytes::from(bytes);
        let Some(store) = self.store(tier) else {
            return Err(io::Error::other("the history is not open yet"));
        };

        // Reject a file that was corrupted in transit.
        HistoryFile::from_bytes(bytes.clone())?.verify()?;
        store.put(segment, day, &bytes, &[])?;
        self.reconcile_day(&store, segment, day)?;
        self.notify_changed();
        Ok(())
    }

    /// Starts a comparison of files with the other nodes, without waiting for the next regular one.
    pub fn request_comparison(&self) {
        self.missing.report();
    }

    /// Waits until this node detects missing data that other nodes may have.
    pub async fn wait_for_missing_data(&self) {
        self.missing.wait().await;
    }

    /// Reports the result of a file comparison. `is_complete` means that every node was reached and
    /// none has data that this node lacks.
    pub fn set_complete(&self, is_complete: bool) {
        if self.missing.finish_comparison(is_complete) {
            self.head.write().peers_checked(is_complete);
            self.notify_changed();
        }
    }

    /// Returns whether no other node has data that this node lacks.
    pub fn is_complete(&self) -> bool {
        self.missing.is_complete()
    }

    /// Removes the redundant files of a day, and marks the chunks in the remaining files as
    /// flushed.
    pub(crate) fn reconcile_day(
        &self,
        store: &FileStore,
        segment: &str,
        day: i64,
    ) -> io::Result<()> {
        let spans = store.remove_redundant(segment, day)?;
        if store.tier == Tier::Samples {
            let mut head = self.head.write();
            spans
                .iter()
                .for_each(|span| head.mark_flushed(segment, span));
        }
        Ok(())
    }

    pub(crate) fn store(&self, tier: Tier) -> Option<Arc<FileStore>> {
        self.stores
            .read()
            .as_ref()?
            .iter()
            .find(|store| store.tier == tier)
            .cloned()
    }
}

//! Reports the disk usage of the history, and verifies its files.

use crate::file_store::FileStore;
use crate::recorder::Recorder;
use labkeeper_disk::Folder;
use labkeeper_history::expected::StoredDays;
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::head::Chunks;
use labkeeper_history::silence::{Silence, silences_in_chunks};
use labkeeper_history::span::ChunkSpan;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The number of days over which the daily growth is averaged.
const AVERAGE_DAYS: i64 = 7;
/// How long a quarantined file is reported. A failing disk then raises one alarm for many files.
const QUARANTINE_REPORTED_FOR: Duration = Duration::from_secs(3_600);

/// The disk usage of the history files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageUsage {
    /// Total size of the sample files.
    pub samples_bytes: u64,
    /// Total size of the hourly rollup files.
    pub hours_bytes: u64,
    /// The size limit for sample files and rollup files together.
    pub bytes_max: u64,
    /// Average size of one day of samples.
    pub bytes_per_day: u64,
    /// The oldest day that has a sample file.
    pub from_day: Option<i64>,
}

impl Recorder {
    /// Returns the disk usage. The daily average covers up to a week before `today`.
    pub fn storage_usage(&self, today: i64) -> StorageUsage {
        let files = |tier| {
            self.store(tier)
                .map(|store| store.files())
                .unwrap_or_default()
        };
        let samples = files(Tier::Samples);
        let hours = files(Tier::Hours);

        let from_day = samples.keys().map(|name| name.day).min();
        let days = from_day.map_or(1, |from| (today - from).clamp(1, AVERAGE_DAYS));
        let recent_bytes: u64 = samples
            .iter()
            .filter(|(name, _)| (today - days..today).contains(&name.day))
            .map(|(_, bytes)| bytes)
            .sum();

        StorageUsage {
            samples_bytes: samples.values().sum(),
            hours_bytes: hours.values().sum(),
            bytes_max: self.bytes_max.load(Ordering::Relaxed),
            bytes_per_day: recent_bytes / days.unsigned_abs(),
            from_day,
        }
    }

    /// Returns the names of all files.
    pub fn files(&self) -> Vec<(Tier, FileName)> {
        let files_of = |tier| {
            self.store(tier)
                .map(|store| store.files())
                .unwrap_or_default()
                .into_keys()
                .map(move |name| (tier, name))
        };
        files_of(Tier::Samples)
            .chain(files_of(Tier::Hours))
            .collect()
    }

    /// Returns the days of which this node has samples, or has deleted them for its retention.
    pub fn stored_days(&self) -> io::Result<StoredDays> {
        let mut days = StoredDays::new();
        let mut add = |segment: &str, span: &ChunkSpan| {
            // A chunk may begin in the last second of the previous day.
            let day = day_of(span.from_ms + (span.to_ms - span.from_ms) / 2);
            days.entry((segment.to_owned(), day))
                .or_default()
                .insert(span.epoch);
        };

        // Chunks move from memory to files, so this order misses none.
        for (segment, chunks) in self.head.read().segments() {
            chunks.values().for_each(|chunk| add(segment, &chunk.span));
        }

        let files = self.files();
        let samples = files.iter().filter(|(tier, _)| *tier == Tier::Samples);
        let first_day = samples.map(|(_, name)| name.day).min().unwrap_or(i64::MIN);

        for (tier, name) in &files {
            let Some(store) = self.store(*tier) else {
                continue;
            };

            // Retention deletes the oldest samples and leaves their rollups.
            let spans = store.spans(name)?.unwrap_or_default();
            for span in spans.iter() {
                if *tier == Tier::Samples || day_of(span.from_ms) <= first_day {
                    add(&name.segment, span);
                }
            }
        }

        Ok(days)
    }

    /// Verifies a file. Returns `false` if it is corrupt. The file is then quarantined, and another
    /// node's copy is fetched.
    pub fn verify_file(&self, tier: Tier, name: &FileName) -> io::Result<bool> {
        let Some(store) = self.store(tier) else {
            return Ok(true);
        };

        // The file has been merged into another one, or it was quarantined because even its footer
        // is unreadable.
        let Some(file) = store.read(name)? else {
            return Ok(!store.is_quarantined(name)?);
        };

        match file.verify() {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                store.quarantine(name, &error);
                Ok(false)
            }
            other => other.map(|()| true),
        }
    }

    /// Returns the name and the error of the last quarantined file, if that was recent.
    pub fn recent_quarantine(&self) -> Option<String> {
        let (at, description) = [Tier::Samples, Tier::Hours]
            .into_iter()
            .filter_map(|tier| self.store(tier)?.last_quarantine.lock().clone())
            .max()?;

        (at.elapsed() < QUARANTINE_REPORTED_FOR).then_some(description)
    }

    /// Returns the silences in a file, which indicate bugs in Labkeeper. Reads all timestamps of
    /// the file.
    ///
    /// # Errors
    /// Returns an I/O error, or `InvalidData` if the file is corrupt.
    pub fn silences(&self, tier: Tier, name: &FileName) -> io::Result<Vec<Silence>> {
        let file = self
            .store(tier)
            .map_or(Ok(None), |store| store.read(name))?;
        let silences = file.map_or(Ok(vec![]), |file| file.silences())?;
        Ok(silences
            .into_iter()
            .map(|silence| silence.with_segment(&name.segment))
            .collect())
    }

    /// Returns the silences in the chunks that have not been flushed.
    pub fn silences_in_memory(&self) -> Vec<Silence> {
        let segments: Vec<(String, Chunks)> = self
            .head
            .read()
            .segments()
            .map(|(segment, chunks)| (segment.to_owned(), chunks.clone()))
            .collect();

        let mut silences = vec![];
        for (segment, chunks) in &segments {
            silences.extend(
                silences_in_chunks(chunks)
                    .into_iter()
                    .map(|silence| silence.with_segment(segment)),
            );
        }
        silences
    }

    pub(crate) fn open_store(
        &self,
        tier: Tier,
        folder: Box<dyn Folder>,
    ) -> io::Result<Arc<FileStore>> {
        Ok(Arc::new(FileStore::open(
            tier,
            folder,
            self.missing.clone(),
        )?))
    }
}

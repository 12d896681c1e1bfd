//! Flushes finished chunks to Parquet, merges small files, builds hourly rollups and applies
//! retention.

use crate::file_store::{ALL_DAYS, FileStore};
use crate::recorder::Recorder;
use labkeeper_disk::Folder;
use labkeeper_history::exchange::{ChunkEnds, merge_longest};
use labkeeper_history::files::{
    FileName, Files, SegmentDays, Tier, day_of, files_to_delete, files_to_merge, groups_to_merge,
    is_day_closed, oldest_retained_day,
};
use labkeeper_history::head;
use labkeeper_history::import::{base_segment, import_segment};
use labkeeper_history::span::ChunkSpan;
use labkeeper_parquet::{HistoryFile, merge, write_chunk};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::iter;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A round ends after this many repairs. A disk that corrupts each new file would otherwise keep the
/// round going, and the free space would never be checked again.
const REPAIRS_MAX: u32 = 20;

/// The retention limits.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// How long samples are kept.
    pub period: Duration,
    /// The disk space limit for samples and rollups together.
    pub bytes_max: u64,
}

/// One step of compaction. A merge is named by the first file of its group.
enum Step {
    MergeSamples(FileName),
    MergeHours(FileName),
    RollUp(FileName),
}

/// Writes, merges and deletes history files.
pub(crate) struct Compactor {
    recorder: Arc<Recorder>,
    samples: Arc<FileStore>,
    hours: Arc<FileStore>,
    /// The sample files whose hourly rollups are known to be current.
    rolled_up: Mutex<BTreeSet<FileName>>,
    /// The sample files and the files of rollups that existed when the steps were last listed.
    listed: Mutex<[Files; 2]>,
}

impl Compactor {
    /// Opens the directories of samples and hourly rollups, and makes their files available to
    /// queries.
    pub(crate) fn open(
        recorder: Arc<Recorder>,
        [samples, hours]: [Box<dyn Folder>; 2],
    ) -> io::Result<Self> {
        let samples = recorder.open_store(Tier::Samples, samples)?;
        let hours = recorder.open_store(Tier::Hours, hours)?;
        *recorder.stores.write() = Some([samples.clone(), hours.clone()]);

        let in_memory: BTreeMap<String, i64> = {
            let head = recorder.head.read();
            let first_day =
                |chunks: &head::Chunks| chunks.values().map(|chunk| day_of(chunk.span.to_ms)).min();
            head.segments()
                .filter_map(|(segment, chunks)| Some((segment.to_owned(), first_day(chunks)?)))
                .collect()
        };

        // After a power cut, the input files of a merge may still exist. Also, the head (the chunks
        // in memory) does not know which chunks are already flushed or exist only in files.
        for store in [&samples, &hours] {
            let mut file_counts: BTreeMap<(String, i64), usize> = BTreeMap::new();
            for name in store.files().into_keys() {
                *file_counts.entry((name.segment, name.day)).or_default() += 1;
            }

            for ((segment, day), count) in file_counts {
                let may_be_in_memory = in_memory.get(&segment).is_some_and(|first| *first <= day);
                if count > 1 || may_be_in_memory {
                    recorder.reconcile_day(store, &segment, day)?;
                }
            }
        }

        Ok(Self {
            recorder,
            samples,
            hours,
            rolled_up: Mutex::default(),
            listed: Mutex::default(),
        })
    }

    /// Does all pending work. If the disk has no free space, files are only deleted.
    ///
    /// # Errors
    /// Returns an I/O error. The remaining work is done in the next round.
    pub(crate) fn round(
        &self,
        now_ms: i64,
        retention: Retention,
        has_space: bool,
    ) -> io::Result<()> {
        let mut compacted = self.requeue_lost_chunks();
        if compacted.is_ok() && has_space {
            let oldest_day = oldest_retained_day(now_ms, retention.period);
            compacted = self.flush_and_compact(now_ms, oldest_day);
        }

        // After an error, some samples may lack their rollups. Only the disk limit deletes them.
        let period = if compacted.is_ok() {
            retention.period
        } else {
            Duration::MAX
        };
        let deleted = self.delete_expired(
            now_ms,
            Retention {
                period,
                ..retention
            },
        );
        compacted.and(deleted)
    }

    fn delete_expired(&self, now_ms: i64, retention: Retention) -> io::Result<()> {
        // Hourly rollups are small and are never deleted.
        self.recorder
            .bytes_max
            .store(retention.bytes_max, Ordering::Relaxed);
        let bytes_max = retention
            .bytes_max
            .saturating_sub(self.hours.files().values().sum());
        let mut expired =
            files_to_delete(&self.samples.files(), now_ms, retention.period, bytes_max);

        // Keep the days that are still being imported. Their rollups are built when they are
        // complete.
        let needed = self.recorder.head.read().days_being_imported();
        expired.retain(|name| !needed.contains(&import_day_of(name)));

        // Other nodes may retain more, so prevent deleted days from being fetched again.
        let oldest = expired
            .iter()
            .map(|name| name.day + 1)
            .chain([oldest_retained_day(now_ms, retention.period)])
            .max();
        self.samples
            .oldest_day
            .fetch_max(oldest.unwrap_or(i64::MIN), Ordering::Relaxed);

        self.samples.delete(&expired)
    }

    /// Marks the chunks of a corrupt file as unflushed if they are still in memory, so that they
    /// are written again.
    fn requeue_lost_chunks(&self) -> io::Result<()> {
        // The flag is cleared first, so that a file that is lost meanwhile sets it again.
        if !self.samples.has_lost_file.swap(false, Ordering::Relaxed) {
            return Ok(());
        }

        let result = self.reset_flushed_chunks();
        if result.is_err() {
            self.samples.has_lost_file.store(true, Ordering::Relaxed);
        }
        result
    }

    /// Marks the chunks in memory that no file holds as unflushed.
    fn reset_flushed_chunks(&self) -> io::Result<()> {
        let segments: Vec<String> = self
            .recorder
            .head
            .read()
            .segments()
            .map(|(segment, _)| segment.to_owned())
            .collect();

        for segment in segments {
            let mut in_files = ChunkEnds::new();
            for file in self
                .recorder
                .stored_files_of(Tier::Samples, &segment, ALL_DAYS)?
            {
                merge_longest(&mut in_files, &file.chunks);
            }

            self.recorder
                .head
                .write()
                .reset_flushed(&segment, &in_files);
        }
        Ok(())
    }

    /// Flushes, merges and builds rollups until nothing is due.
    fn flush_and_compact(&self, now_ms: i64, oldest_day: i64) -> io::Result<()> {
        // The steps are listed together, because each listing visits every file.
        let mut steps = VecDeque::new();
        let mut repairs = 0;
        loop {
            // An error also keeps the samples from expiring before they have their rollups.
            if repairs > REPAIRS_MAX {
                let message = "history files keep turning out to be corrupt; check the disk";
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }

            // The last step may have found a corrupt file. Its day must be whole before a rollup.
            if self.samples.has_lost_file.load(Ordering::Relaxed) {
                self.requeue_lost_chunks()?;
                repairs += 1;
            }

            // Flushing comes first, because imports wait for it.
            if self.flush_one(now_ms, oldest_day)? {
                continue;
            }

            // A day that is being imported is skipped until it is complete, or it would be
            // rewritten after every batch.
            let importing = self.recorder.head.read().days_being_imported();
            if steps.is_empty() {
                // Lost rollups are built again before their samples can expire.
                if self.hours.has_lost_file.swap(false, Ordering::Relaxed) {
                    self.rolled_up.lock().clear();
                    repairs += 1;
                }
                steps = self.due_steps(now_ms, &importing);
            }

            match steps.pop_front() {
                Some(Step::MergeSamples(first)) => {
                    Self::merge(&self.samples, &first, now_ms, &importing)?;
                }
                Some(Step::MergeHours(first)) => {
                    Self::merge(&self.hours, &first, now_ms, &SegmentDays::new())?;
                }
                Some(Step::RollUp(name)) => self.roll_up(name, now_ms, &importing)?,
                None => return Ok(()),
            }
        }
    }

    /// Flushes one finished chunk. Returns `false` if there is none.
    fn flush_one(&self, now_ms: i64, oldest_day: i64) -> io::Result<bool> {
        let next = self
            .recorder
            .head
            .read()
            .chunks_to_flush(now_ms)
            .next()
            .map(|(segment, chunk)| (segment.to_owned(), chunk.clone()));
        let Some((segment, chunk)) = next else {
            return Ok(false);
        };

        let day = day_of(chunk.span.to_ms);
        // The journal can outlast a day's files. A part of its samples must not return, because the
        // day's rollups would be built again from that part.
        let has_expired = day < oldest_day && self.has_rollups(&segment, &chunk.span)?;
        if !has_expired {
            self.samples
                .put(&segment, day, &write_chunk(&segment, &chunk)?, &[])?;
        }
        if chunk.was_flushed() {
            // More records arrived after the first flush, so the earlier file is redundant.
            self.recorder.reconcile_day(&self.samples, &segment, day)?;
        }

        let span = chunk.span.clone();
        // Drop this reference first, or the head would have to copy the chunk to update it.
        drop(chunk);
        self.recorder.head.write().mark_flushed(&segment, &span);
        Ok(true)
    }

    fn has_rollups(&self, segment: &str, span: &ChunkSpan) -> io::Result<bool> {
        let day = day_of(span.to_ms);
        let stored = self
            .recorder
            .stored_chunks(Tier::Hours, segment, day..=day)?;
        Ok(stored
            .iter()
            .any(|(_, copy)| copy.key() == span.key() && copy.next >= span.next))
    }

    /// Lists the merges that are due, or else the rollups and their merges. A merge replaces the
    /// files that a rollup would read.
    fn due_steps(&self, now_ms: i64, importing: &SegmentDays) -> VecDeque<Step> {
        let samples = self.samples.files();
        let hours = self.hours.files();

        let mut steps = VecDeque::new();
        for group in groups_to_merge(&samples, Tier::Samples, now_ms, importing) {
            steps.extend(group.into_iter().next().map(Step::MergeSamples));
        }
        for group in groups_to_merge(&hours, Tier::Hours, now_ms, &SegmentDays::new()) {
            steps.extend(group.into_iter().next().map(Step::MergeHours));
        }
        if !steps.is_empty() {
            return steps;
        }

        self.forget_outdated([samples.clone(), hours]);
        let rolled_up = self.rolled_up.lock();
        let due: Vec<FileName> = samples
            .into_keys()
            .filter(|name| !rolled_up.contains(name) && is_day_complete(name, now_ms, importing))
            .collect();

        // After an import of years, each query would otherwise open a file of rollups for each day.
        let period_of = |name: &FileName| Tier::Hours.period_start(name.day);
        let is_same_period = |one: &FileName, next: &FileName| {
            one.segment == next.segment && period_of(one) == period_of(next)
        };
        for days in due.chunk_by(is_same_period) {
            steps.extend(days.iter().cloned().map(Step::RollUp));
            steps.push_back(Step::MergeHours(FileName {
                day: period_of(&days[0]),
                ..days[0].clone()
            }));
        }
        steps
    }

    /// Merges a group of files in the segment and period of `first`, if that is still due.
    fn merge(
        store: &FileStore,
        first: &FileName,
        now_ms: i64,
        importing: &SegmentDays,
    ) -> io::Result<()> {
        let FileName { segment, day, .. } = first;
        let same_period = store.files_of(segment, *day..*day + 1);
        let Some(names) = files_to_merge(&same_period, store.tier, now_ms, importing) else {
            return Ok(());
        };

        let mut files = vec![];
        for name in &names {
            files.extend(store.read(name)?.map(|file| (name, file)));
        }

        match merge(segment, files.iter().map(|(_, file)| file.as_ref())) {
            Ok(bytes) => store.put(segment, *day, &bytes, &names),
            Err(error) => quarantine_corrupt(store, &files, error),
        }
    }

    /// Forgets which rollups are current from the day of each new file on, because that file may be
    /// one of their inputs.
    fn forget_outdated(&self, files: [Files; 2]) {
        let mut listed = self.listed.lock();
        let mut first_days: BTreeMap<&str, i64> = BTreeMap::new();
        for (now, before) in files.iter().zip(&*listed) {
            for name in now.keys().filter(|name| !before.contains_key(name)) {
                let day = first_days
                    .entry(base_segment(&name.segment))
                    .or_insert(name.day);
                *day = name.day.min(*day);
            }
        }

        let [samples, _] = &files;
        self.rolled_up.lock().retain(|name| {
            let first_day = first_days.get(base_segment(&name.segment));
            samples.contains_key(name) && first_day.is_none_or(|day| name.day < *day)
        });
        *listed = files;
    }

    /// Builds the hourly rollups of a sample file, unless they are current.
    fn roll_up(&self, name: FileName, now_ms: i64, importing: &SegmentDays) -> io::Result<()> {
        // An import may have begun since this step was listed.
        if !is_day_complete(&name, now_ms, importing) {
            return Ok(());
        }

        let chunks = self.samples.spans(&name)?.unwrap_or_default();
        let inputs = self.recorder.day_inputs(&name)?;

        // Rollups are found by the day on which their chunk ends, whatever the name of its file.
        let mut days = name.day - 1..=name.day;
        for day in chunks.iter().map(|span| day_of(span.to_ms)) {
            days = day.min(*days.start())..=day.max(*days.end());
        }
        let mut stored = self
            .recorder
            .stored_chunks(Tier::Hours, &name.segment, days)?;
        stored.retain(|(_, copy)| chunks.iter().any(|span| span.key() == copy.key()));

        let is_current = |span: &ChunkSpan| {
            let copies = stored
                .iter()
                .map(|(_, copy)| copy)
                .filter(|copy| copy.key() == span.key());
            let is_outdated = |copy: &ChunkSpan| {
                copy.next == span.next && inputs.crc32.is_some() && copy.inputs != inputs.crc32
            };
            copies.clone().any(|copy| copy.next >= span.next) && !copies.clone().any(is_outdated)
        };
        if !chunks.iter().all(is_current)
            && let Some(file) = self.samples.read(&name)?
        {
            let rollups = match self.recorder.build_rollups(&name, &file, &inputs) {
                Ok(rollups) => rollups,
                Err(error) => return quarantine_corrupt(&self.samples, &[(&name, file)], error),
            };

            let outdated: BTreeSet<FileName> = stored.into_iter().map(|(file, _)| file).collect();
            self.store_rollups(&name, rollups, &Vec::from_iter(outdated))?;
        }

        self.rolled_up.lock().insert(name);
        Ok(())
    }

    /// Stores the hourly rollups of a day. `outdated` lists files with earlier rollups of the same
    /// chunks, from before more records arrived. They are merged with the new rollups, which take
    /// precedence.
    fn store_rollups(
        &self,
        day: &FileName,
        rollups: Vec<u8>,
        outdated: &[FileName],
    ) -> io::Result<()> {
        if outdated.is_empty() {
            return self.hours.put(&day.segment, day.day, &rollups, &[]);
        }

        let newest = HistoryFile::from_bytes(rollups.into())?;
        let mut earlier = vec![];
        for name in outdated {
            earlier.extend(self.hours.read(name)?.map(|file| (name, file)));
        }

        let earlier_files = earlier.iter().map(|(_, file)| file.as_ref());
        match merge(&day.segment, iter::once(&newest).chain(earlier_files)) {
            Ok(bytes) => self.hours.put(&day.segment, day.day, &bytes, outdated),
            Err(error) => quarantine_corrupt(&self.hours, &earlier, error),
        }
    }
}

/// Quarantines the corrupt files among those that a failed step has read. The step would otherwise
/// fail in every round. Returns the step's error if no file explains it.
fn quarantine_corrupt(
    store: &FileStore,
    files: &[(&FileName, Arc<HistoryFile>)],
    step_error: io::Error,
) -> io::Result<()> {
    let is_corruption = |error: &io::Error| error.kind() == io::ErrorKind::InvalidData;
    if !is_corruption(&step_error) {
        return Err(step_error);
    }

    let mut result = Err(step_error);
    for (name, file) in files {
        // A merge of a single file reads all of it.
        if let Err(error) = merge(&name.segment, [file.as_ref()])
            && is_corruption(&error)
        {
            store.quarantine(name, &error);
            result = Ok(());
        }
    }
    result
}

/// Returns the day of a file, with the name under which the imports of its segment are stored.
fn import_day_of(name: &FileName) -> (String, i64) {
    (import_segment(base_segment(&name.segment)), name.day)
}

/// Returns whether no more samples are expected for the day of a file.
fn is_day_complete(name: &FileName, now_ms: i64, importing: &SegmentDays) -> bool {
    let is_importing = importing.contains(&import_day_of(name));
    is_day_closed(name.day, now_ms) && !is_importing
}

#[cfg(test)]
#[path = "compactor_tests.rs"]
mod tests;

//! Selects the chunks in memory and the files that hold a period, and reads them tag by tag.

use crate::file_store::FileStore;
use crate::recorder::{Recorder, not_open_error};
use labkeeper_history::files::{FileName, Tier, day_of};
use labkeeper_history::head::Chunk;
use labkeeper_history::query::{TagPart, needed_since_ms};
use labkeeper_history::removal::Removals;
use labkeeper_history::span::{ChunkSpan, split_into_layers};
use labkeeper_history::trend::{FINE_ROLLUP_MS, HOUR_MS};
use labkeeper_model::Epoch;
use labkeeper_parquet::{HistoryFile, TagScanner};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A chunk in memory, or a file of chunks.
enum ChunkSource {
    Memory(Arc<Chunk>),
    File(Tier, FileName, Arc<Vec<ChunkSpan>>),
}

/// A listed file has since been merged or removed.
struct FileGone;

/// Keeps only the imported chunks of those days whose files a query would read. Years of sparse
/// imports fit into memory, and would otherwise slow every query.
fn without_distant_imports(
    mut chunks: Vec<Arc<Chunk>>,
    (from_ms, to_ms): (i64, i64),
) -> Vec<Arc<Chunk>> {
    let day = |chunk: &Arc<Chunk>| day_of(chunk.span.to_ms);

    // A value from the latest earlier day may still be in effect.
    let from_day = day_of(from_ms);
    let earlier_days = chunks.iter().map(day).filter(|day| *day < from_day);
    let first_day = earlier_days.max().unwrap_or(from_day);
    let days = first_day..=day_of(to_ms).saturating_add(1);

    chunks.retain(|chunk| !chunk.span.is_imported() || days.contains(&day(chunk)));
    chunks
}

/// Returns the chunks in memory that have rollups, but no file of samples.
fn expired_in_memory(sources: &[ChunkSource]) -> BTreeSet<(Epoch, u64)> {
    let in_memory = sources.iter().filter_map(|source| match source {
        ChunkSource::Memory(chunk) => Some(&chunk.span),
        ChunkSource::File(..) => None,
    });
    let mut by_day: BTreeMap<i64, BTreeSet<(Epoch, u64)>> = BTreeMap::new();
    for span in in_memory {
        by_day
            .entry(day_of(span.to_ms))
            .or_default()
            .insert(span.key());
    }

    let copies_in = |wanted: Tier| {
        let mut keys = BTreeSet::new();
        for source in sources {
            if let ChunkSource::File(tier, name, spans) = source
                && *tier == wanted
                && by_day.range(tier.period(name.day)).next().is_some()
            {
                let is_in_memory = |span: &&ChunkSpan| {
                    by_day
                        .get(&day_of(span.to_ms))
                        .is_some_and(|keys| keys.contains(&span.key()))
                };
                keys.extend(spans.iter().filter(is_in_memory).map(ChunkSpan::key));
            }
        }
        keys
    };
    &copies_in(Tier::Hours) - &copies_in(Tier::Samples)
}

impl ChunkSource {
    fn spans(&self) -> Vec<&ChunkSpan> {
        match self {
            Self::Memory(chunk) => vec![&chunk.span],
            Self::File(_, _, spans) => spans.iter().collect(),
        }
    }

    /// Returns the sort key of the source. Among equal copies of a chunk the first source wins: the
    /// cheapest to read, and then the file with the most chunks.
    fn priority(&self, interval_ms: i64, expired: &BTreeSet<(Epoch, u64)>) -> (u8, Reverse<usize>) {
        match self {
            Self::File(Tier::Hours, _, spans) => (
                if interval_ms >= HOUR_MS { 0 } else { 4 },
                Reverse(spans.len()),
            ),
            // A merged file has rollups, which must not be mixed with samples of the same interval.
            Self::File(Tier::Samples, _, spans)
                if interval_ms >= FINE_ROLLUP_MS && spans.len() > 1 =>
            {
                (1, Reverse(spans.len()))
            }
            // Of an expired day, only some chunks remain in memory. They lack the others' corrections.
            Self::Memory(chunk) if expired.contains(&chunk.span.key()) => (5, Reverse(1)),
            // Imports are not ordered by time. Reading a file that holds more imported chunks
            // leaves fewer rows to sort.
            Self::Memory(chunk) if chunk.span.is_imported() => (3, Reverse(1)),
            Self::Memory(_) => (2, Reverse(1)),
            Self::File(Tier::Samples, _, spans) => (3, Reverse(spans.len())),
        }
    }
}

/// The chunks and files that hold a segment's data for a time range.
#[derive(Default)]
pub(crate) struct SourceSet {
    chunks: Vec<Arc<Chunk>>,
    /// Each file appears once per layer, with that layer's selection mask.
    files: Vec<(Tier, FileName, Arc<HistoryFile>, Vec<bool>)>,
    /// The first error from a file that could not be opened or read.
    error: OnceLock<io::Error>,
}

impl SourceSet {
    /// Fails if a file could not be opened or read. A query shows a gap instead, but a stored result would
    /// stay wrong.
    pub(crate) fn check(&self) -> io::Result<()> {
        match self.error.get() {
            Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Ok(()),
        }
    }

    /// Returns the sources, unless [`Self::check`] fails.
    pub(crate) fn require_all(self) -> io::Result<Self> {
        self.check().map(|()| self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.files.is_empty()
    }

    fn skip_file(&self, name: &FileName, error: &io::Error) {
        tracing::warn!(%error, "cannot read {name}; its data is missing from the result");
        self.error
            .get_or_init(|| io::Error::new(error.kind(), format!("{name}: {error}")));
    }

    /// Returns the selected chunks, each with whether it is read as hourly rollups.
    fn spans(&self) -> impl Iterator<Item = (&ChunkSpan, bool)> {
        let in_files = self.files.iter().flat_map(|(tier, _, file, selected)| {
            let chunks = file.footer().chunks.iter().zip(selected);
            chunks
                .filter(|(_, is_selected)| **is_selected)
                .map(|((_, span), _)| (span, *tier == Tier::Hours))
        });
        let in_memory = self.chunks.iter().map(|chunk| (&chunk.span, false));
        in_memory.chain(in_files)
    }

    /// Returns each "device/tag" that a source lists.
    pub(crate) fn tag_names(&self) -> BTreeSet<String> {
        let mut names: BTreeSet<&str> = BTreeSet::new();
        for chunk in &self.chunks {
            names.extend(chunk.table.header.tags.iter().map(|tag| tag.tag.as_str()));
        }
        for (_, _, file, _) in &self.files {
            names.extend(file.footer().tags().map(|line| line.tag));
        }
        names.into_iter().map(str::to_owned).collect()
    }

    pub(crate) fn has_chunk_at(&self, time_ms: i64) -> bool {
        self.spans()
            .any(|(span, _)| (span.from_ms..span.to_ms).contains(&time_ms))
    }

    /// Returns the days of the chunks that are read as hourly rollups.
    pub(crate) fn days_with_rollups(&self) -> BTreeSet<i64> {
        let hourly = self.spans().filter(|(_, is_hourly)| *is_hourly);
        hourly.map(|(span, _)| day_of(span.to_ms)).collect()
    }

    /// Returns whether a part of a period is read as hourly rollups.
    pub(crate) fn has_rollups_in(&self, (from_ms, to_ms): (i64, i64)) -> bool {
        self.spans()
            .any(|(span, is_hourly)| is_hourly && span.from_ms < to_ms && from_ms <= span.to_ms)
    }

    #[cfg(test)]
    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    pub(crate) fn scan(&self, allow_rollups: bool) -> SourceScan<'_> {
        let files = self
            .files
            .iter()
            .map(|(tier, name, file, selected)| {
                (*tier, name, file.scanner(selected, allow_rollups))
            })
            .collect();
        SourceScan {
            sources: self,
            files,
            removals: self
                .spans()
                .filter(|(span, _)| !span.removals.is_empty())
                .collect(),
        }
    }
}

/// Reads a [`SourceSet`] tag by tag. Each file is read once, however many tags are requested.
pub(crate) struct SourceScan<'f> {
    sources: &'f SourceSet,
    files: Vec<(Tier, &'f FileName, TagScanner<'f>)>,
    /// The chunks that take back imports, each with whether it is in a file of hourly rollups.
    removals: Vec<(&'f ChunkSpan, bool)>,
}

impl<'f> SourceScan<'f> {
    /// Returns whether rollups may still include samples of "device/tag" that were removed.
    pub(crate) fn has_recent_removal(&self, name: &str) -> bool {
        let recent = self.removals.iter().filter(|(_, is_hourly)| !is_hourly);
        !Removals::of_tag(recent.map(|(span, _)| *span), name).is_empty()
    }

    /// Returns the first day with a chunk that is in no file yet. The rollups of a day wait for
    /// such chunks.
    pub(crate) fn first_unflushed_day(&self) -> Option<i64> {
        let chunks = self.sources.chunks.iter();
        let unflushed = chunks.filter(|chunk| chunk.needs_flush());
        unflushed.map(|chunk| day_of(chunk.span.to_ms)).min()
    }

    /// Returns the parts of "device/tag", or `None` if the rows from files exceed `rows_left`.
    pub(crate) fn parts(
        &mut self,
        recorder: &Recorder,
        name: &str,
        from_ms: i64,
        to_ms: i64,
        rows_left: &mut usize,
    ) -> Option<Vec<TagPart<'f>>> {
        self.parts_with_held_hours(recorder, name, from_ms..to_ms, from_ms, rows_left)
    }

    /// Like [`Self::parts`], but also returns the hourly rollups since `held_ms`.
    pub(crate) fn parts_with_held_hours(
        &mut self,
        recorder: &Recorder,
        name: &str,
        period: Range<i64>,
        held_ms: i64,
        rows_left: &mut usize,
    ) -> Option<Vec<TagPart<'f>>> {
        let mut parts: Vec<TagPart<'_>> = self
            .sources
            .chunks
            .iter()
            .map(|chunk| TagPart::from_chunk(chunk, name))
            .collect();

        let removals = Removals::of_tag(self.removals.iter().map(|(span, _)| *span), name);
        for part in &mut parts {
            removals.apply(part, &[]);
        }

        let mut corrupt = vec![];
        for (number, (tier, file_name, file)) in self.files.iter_mut().enumerate() {
            let from_ms = needed_since_ms(period.start, held_ms, *tier == Tier::Hours);
            // The last row before the range may have been removed, and an earlier one then counts.
            let since_ms = if removals.is_empty() {
                from_ms
            } else {
                i64::MIN
            };

            match file.read_tag(name, since_ms, period.end) {
                Ok(mut part) => {
                    removals.apply(&mut part, file.file_chunks());
                    for piece in &mut part.pieces {
                        piece.rows.to_mut().keep_from(from_ms);
                    }
                    *rows_left = rows_left
                        .checked_sub(part.pieces.iter().map(|piece| piece.rows.len()).sum())?;
                    parts.push(part);
                }
                Err(error) => {
                    self.sources.skip_file(file_name, &error);
                    if error.kind() == io::ErrorKind::InvalidData
                        && let Some(store) = recorder.store(*tier)
                    {
                        store.quarantine(file_name, &error);
                        corrupt.push(number);
                    }
                }
            }
        }

        // Remove the last file first, so that the other numbers stay valid.
        corrupt
            .into_iter()
            .rev()
            .for_each(|number| drop(self.files.remove(number)));
        Some(parts)
    }
}

impl Recorder {
    /// Returns the sources of a segment for a time range, with each wanted chunk selected once.
    /// Retries if a file disappears in the meantime.
    pub(crate) fn find_sources(
        &self,
        segment: &str,
        time: (i64, i64),
        interval_ms: i64,
        is_wanted: &dyn Fn(&ChunkSpan) -> bool,
    ) -> SourceSet {
        loop {
            if let Ok(source_set) = self.try_find_sources(segment, time, interval_ms, is_wanted) {
                return source_set;
            }
        }
    }

    fn try_find_sources(
        &self,
        segment: &str,
        (from_ms, to_ms): (i64, i64),
        interval_ms: i64,
        is_wanted: &dyn Fn(&ChunkSpan) -> bool,
    ) -> Result<SourceSet, FileGone> {
        let (mut sources, complete_since): (Vec<ChunkSource>, _) = {
            let head = self.head.read();
            let chunks = head
                .chunks(segment)
                .into_iter()
                .flat_map(|chunks| chunks.values().cloned());
            let chunks = without_distant_imports(chunks.collect(), (from_ms, to_ms));
            (
                chunks.into_iter().map(ChunkSource::Memory).collect(),
                head.complete_since(segment),
            )
        };
        let mut source_set = SourceSet::default();
        // The journal can outlast a day's files, but without the imports that corrected that day.
        // The value at the start may come from the previous day.
        let first_day = day_of(from_ms);
        let has_samples = |store: Arc<FileStore>| {
            let mut days = first_day - 1..=first_day;
            days.all(|day| !store.files_of(segment, day..day + 1).is_empty())
        };
        let is_complete = complete_since.is_some_and(|since| since <= from_ms);
        if !is_complete || !self.store(Tier::Samples).is_none_or(has_samples) {
            sources.extend(self.files_of(segment, (from_ms, to_ms), &source_set)?);
        }

        let expired = expired_in_memory(&sources);
        sources.sort_by_key(|source| source.priority(interval_ms, &expired));
        let layers = split_into_layers(&sources.iter().map(ChunkSource::spans).collect::<Vec<_>>());

        for (source, mut layers) in sources.into_iter().zip(layers) {
            for selected in &mut layers {
                selected
                    .iter_mut()
                    .zip(source.spans())
                    .for_each(|(is_selected, span)| *is_selected &= is_wanted(span));
            }
            layers.retain(|selected| selected.contains(&true));
            if layers.is_empty() {
                continue;
            }

            match source {
                ChunkSource::Memory(chunk) => source_set.chunks.push(chunk),
                ChunkSource::File(tier, file, _) => match self.open(tier, &file) {
                    Ok(None) => return Err(FileGone),
                    Ok(Some(reader)) => source_set.files.extend(
                        layers
                            .into_iter()
                            .map(|selected| (tier, file.clone(), reader.clone(), selected)),
                    ),
                    Err(error) => source_set.skip_file(&file, &error),
                },
            }
        }

        Ok(source_set)
    }

    /// Returns the files that may hold data for the time range. Errors go to `source_set`.
    fn files_of(
        &self,
        segment: &str,
        (from_ms, to_ms): (i64, i64),
        source_set: &SourceSet,
    ) -> Result<Vec<ChunkSource>, FileGone> {
        let mut sources = vec![];
        for tier in [Tier::Samples, Tier::Hours] {
            let Some(store) = self.store(tier) else {
                source_set.error.get_or_init(not_open_error);
                continue;
            };

            // A file may contain the last second of the previous day.
            for name in
                store.files_for_days(segment, day_of(from_ms), day_of(to_ms).saturating_add(1))
            {
                match store.spans(&name) {
                    Ok(spans) => {
                        sources.push(ChunkSource::File(tier, name, spans.ok_or(FileGone)?))
                    }
                    Err(error) => source_set.skip_file(&name, &error),
                }
            }
        }

        Ok(sources)
    }

    pub(crate) fn open(&self, tier: Tier, name: &FileName) -> io::Result<Option<Arc<HistoryFile>>> {
        self.store(tier).map_or(Ok(None), |store| store.read(name))
    }
}

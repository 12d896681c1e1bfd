//! Reads the history under an import, at most one day of one tag at a time.
//! [`labkeeper_history::import_overlap`] compares the samples.

use crate::former_names::QueriedTag;
use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use crate::segment_query::{Layers, SegmentQuery};
use crate::sources::SourceSet;
use labkeeper_history::files::day_of;
use labkeeper_history::import::import_segment;
use labkeeper_history::import_overlap::{count_between, has_sample_at, is_vacant, replaced_time};
use labkeeper_history::query::QueryContext;
use labkeeper_history::record::TagSample;
use labkeeper_history::span::ChunkSpan;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The imported samples of one segment, with the options of their comparison.
pub struct ImportComparison<'a> {
    /// The tags, by their numbers in the samples.
    pub tags: &'a [QueriedTag],
    pub samples: &'a [TagSample],
    /// The interval of imported rollups, or 1 for raw samples.
    pub interval_ms: i64,
    pub keep: Keep,
    /// Whether the samples come from history files, whose imports may share an hour.
    pub is_restore: bool,
    pub context: QueryContext,
    /// The most rows of one tag that are held in memory.
    pub rows_max: usize,
}

/// The part of the existing history that an import must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    Nothing,
    /// The hours of which only a rollup remains.
    Rollups,
    /// All but gaps and bad readings.
    Everything,
}

/// The effect of an import on the existing history.
#[derive(Debug, Default)]
pub struct Overlap {
    /// The time and the tag number of each measurement that gets another value.
    pub replaced: BTreeSet<(i64, u32)>,
    /// The indexes of the samples that are left out to keep the existing history.
    pub skipped: BTreeSet<usize>,
    /// The number of samples of earlier imports that remain between the new ones.
    pub interleaved: u64,
    /// The time and the tag number of each sample that has the time of a recorded one.
    pub corrections: BTreeSet<(i64, u32)>,
}

/// Why an import cannot be compared with the history.
#[derive(Debug)]
pub enum CompareError {
    /// Even the history around one sample exceeds the row limit.
    TooManyRows,
    /// A file cannot be opened. Its period would otherwise count as vacant.
    Unreadable(io::Error),
}

impl From<TooManyRows> for CompareError {
    fn from(_: TooManyRows) -> Self {
        Self::TooManyRows
    }
}

impl From<io::Error> for CompareError {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error)
    }
}

impl Recorder {
    /// Compares an import with the history at this node. It blocks while it reads files.
    pub fn compare_import(&self, import: &ImportComparison<'_>) -> Result<Overlap, CompareError> {
        let mut days: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        for (index, sample) in import.samples.iter().enumerate() {
            days.entry(day_of(sample.time_ms)).or_default().push(index);
        }

        let imports = self.imports_under(import)?;
        let has_imports = !imports.is_empty();
        let mut periods: Vec<Vec<usize>> = days.into_values().collect();
        let mut overlap = Overlap::default();
        while let Some(mut indexes) = periods.pop() {
            indexes.sort_by_key(|index| import.samples[*index].tag);
            match self.compare_period(import, &indexes, has_imports, &mut overlap) {
                Ok(()) => continue,
                Err(CompareError::TooManyRows) if indexes.len() > 1 => {}
                Err(error) => return Err(error),
            }

            indexes.sort_by_key(|index| import.samples[*index].time_ms);
            let later = indexes.split_off(indexes.len() / 2);
            periods.extend([indexes, later]);
        }

        if has_imports && import.keep != Keep::Everything {
            overlap.interleaved = self.count_interleaved(import, &imports, &overlap.skipped);
        }
        Ok(overlap)
    }

    /// Returns the earlier imports that reach into the time of this one. Usually there are none, and
    /// the comparison need not look for imports on each day.
    fn imports_under(&self, import: &ImportComparison<'_>) -> io::Result<SourceSet> {
        let times = || import.samples.iter().map(|sample| sample.time_ms);
        let first = import.tags.first().filter(|_| !import.is_restore);
        let (Some(from_ms), Some(last_ms), Some(first)) = (times().min(), times().max(), first)
        else {
            return Ok(SourceSet::default());
        };

        let storage_name = import_segment(first.series.tag.segment());
        let overlaps = |span: &ChunkSpan| span.from_ms <= last_ms && from_ms <= span.to_ms;
        self.find_sources(&storage_name, (from_ms, last_ms + 1), 0, &overlaps)
            .require_all()
    }

    /// Counts the `earlier` samples that remain between the new ones, up to the row limit for each tag.
    fn count_interleaved(
        &self,
        import: &ImportComparison<'_>,
        earlier: &SourceSet,
        skipped: &BTreeSet<usize>,
    ) -> u64 {
        let mut times_by_tag: BTreeMap<u32, Vec<i64>> = BTreeMap::new();
        for (index, sample) in import.samples.iter().enumerate() {
            if !skipped.contains(&index) {
                times_by_tag
                    .entry(sample.tag)
                    .or_default()
                    .push(sample.time_ms);
            }
        }

        let mut scan = earlier.scan(false);
        let mut count = 0;
        for (number, mut times_ms) in times_by_tag {
            times_ms.sort_unstable();
            let name = import.tags[number as usize].series.name();
            let (from_ms, to_ms) = (times_ms[0], times_ms[times_ms.len() - 1]);

            let mut rows_left = import.rows_max;
            let parts = scan.parts(self, &name, from_ms, to_ms, &mut rows_left);
            count += parts.map_or(import.rows_max, |parts| count_between(&parts, &times_ms)) as u64;
        }
        count
    }

    /// Returns a tag whose history would lose the imported samples of its former name, which
    /// another tag has now. It blocks while it reads files.
    pub fn find_hiding_tag<'a>(
        &self,
        import: &ImportComparison<'a>,
        overlap: &Overlap,
    ) -> Option<&'a QueriedTag> {
        let options = QueryOptions {
            rows_max: import.rows_max,
            interval_ms: 0,
        };
        let hides = |(number, tag): &(u32, &QueriedTag)| {
            let stored = import.samples.iter().enumerate().filter(|(index, sample)| {
                sample.tag == *number && !overlap.skipped.contains(index)
            });
            stored
                .map(|(_, sample)| sample.time_ms)
                .min()
                .is_some_and(|from_ms| {
                    self.would_hide_imports(tag, from_ms, &import.context, options)
                })
        };

        (0..)
            .zip(import.tags)
            .filter(|(_, tag)| tag.former_names.iter().any(|former| former.is_reused))
            .find(hides)
            .map(|(_, tag)| tag)
    }

    /// Compares the samples at `indexes`, which are sorted by tag.
    fn compare_period(
        &self,
        import: &ImportComparison<'_>,
        indexes: &[usize],
        has_imports: bool,
        overlap: &mut Overlap,
    ) -> Result<(), CompareError> {
        let ImportComparison {
            tags,
            samples,
            interval_ms,
            keep,
            rows_max,
            ..
        } = *import;
        let times = || indexes.iter().map(|index| samples[*index].time_ms);
        let (Some(from_ms), Some(last_ms), Some(first)) =
            (times().min(), times().max(), tags.first())
        else {
            return Ok(());
        };

        let end_of = |time_ms: i64| (time_ms / interval_ms + 1) * interval_ms;
        let to_ms = end_of(last_ms);
        // The clock of the import's source may be slightly ahead.
        let context = QueryContext {
            now_ms: import.context.now_ms.max(to_ms),
            ..import.context.clone()
        };
        let segment = first.series.tag.segment();
        let options = QueryOptions {
            rows_max,
            interval_ms: 0,
        };
        let query = |layers: Layers, from_ms: i64| {
            SegmentQuery::new(self, segment, from_ms..to_ms, &context, options).only(layers)
        };

        let recorded = query(Layers::Recorded, from_ms);
        let has_expired_imports = || has_imports && query(Layers::Imported, from_ms).has_rollups();
        let may_skip = match keep {
            Keep::Nothing => false,
            Keep::Rollups => recorded.has_rollups() || has_expired_imports(),
            Keep::Everything => true,
        };

        // The earlier start shows whether a gap begins at the first sample, or before it.
        let with_imports = may_skip && !(import.is_restore && keep == Keep::Rollups);
        let both = with_imports.then(|| query(Layers::Both, from_ms - 1));
        let mut recorded_reader = recorded.reader();
        let mut both_reader = both.as_ref().map(SegmentQuery::reader);

        for same_tag in indexes.chunk_by(|a, b| samples[*a].tag == samples[*b].tag) {
            let number = samples[same_tag[0]].tag;
            let tag = &tags[number as usize];
            let measured = recorded_reader.read_tag(tag)?;

            if may_skip {
                let with_imports = both_reader.as_mut().map(|reader| reader.read_tag(tag));
                let with_imports = with_imports.transpose()?;
                let all = with_imports.as_ref().unwrap_or(&measured);

                let is_taken = |index: &usize| {
                    let period = samples[*index].time_ms..end_of(samples[*index].time_ms);
                    let is_kept = keep == Keep::Everything || all.has_rollup_in(&period);
                    is_kept && !is_vacant(&measured, all, period)
                };
                overlap
                    .skipped
                    .extend(same_tag.iter().copied().filter(is_taken));
            }
            if keep == Keep::Everything {
                continue;
            }

            let stored = same_tag
                .iter()
                .filter(|index| !overlap.skipped.contains(index));
            let replaced_ms = stored.filter_map(|index| replaced_time(&measured, &samples[*index]));
            overlap
                .replaced
                .extend(replaced_ms.map(|time_ms| (time_ms, number)));

            let times_ms = same_tag.iter().map(|index| samples[*index].time_ms);
            let corrected_ms = times_ms.filter(|time_ms| has_sample_at(&measured, *time_ms));
            overlap
                .corrections
                .extend(corrected_ms.map(|time_ms| (time_ms, number)));
        }

        recorded.check()?;
        Ok(both.as_ref().map_or(Ok(()), SegmentQuery::check)?)
    }
}

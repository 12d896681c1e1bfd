//! Reads the history under an import, at most one day of one tag at a time.
//! [`labkeeper_history::import_overlap`] compares the samples.

use crate::former_names::QueriedTag;
use crate::query::{QueryOptions, TooManyRows};
use crate::recorder::Recorder;
use labkeeper_history::files::day_of;
use labkeeper_history::import::import_segment;
use labkeeper_history::import_overlap::{is_vacant, replaced_time};
use labkeeper_history::query::{QueryContext, build_result, build_setpoint_result};
use labkeeper_history::record::TagSample;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// The imported samples of one segment, with the options of their comparison.
pub struct ImportComparison<'a> {
    /// The tags, by their numbers in the samples.
    pub tags: &'a [QueriedTag],
    pub samples: &'a [TagSample],
    /// The interval of imported rollups, or 1 for raw samples.
    pub interval_ms: i64,
    pub keep_existing: bool,
    pub context: QueryContext,
    /// The most rows of one tag that are held in memory.
    pub rows_max: usize,
}

/// The effect of an import on the existing history.
#[derive(Debug, Default)]
pub struct Overlap {
    /// The time and the tag number of each measurement that gets another value.
    pub replaced: BTreeSet<(i64, u32)>,
    /// The indexes of the samples that `keep_existing` leaves out.
    pub skipped: BTreeSet<usize>,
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

        let mut periods: Vec<Vec<usize>> = days.into_values().collect();
        let mut overlap = Overlap::default();
        while let Some(mut indexes) = periods.pop() {
            indexes.sort_by_key(|index| import.samples[*index].tag);
            match self.compare_period(import, &indexes, &mut overlap) {
                Ok(()) => continue,
                Err(CompareError::TooManyRows) if indexes.len() > 1 => {}
                Err(error) => return Err(error),
            }

            indexes.sort_by_key(|index| import.samples[*index].time_ms);
            let later = indexes.split_off(indexes.len() / 2);
            periods.extend([indexes, later]);
        }

        Ok(overlap)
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
        overlap: &mut Overlap,
    ) -> Result<(), CompareError> {
        let ImportComparison {
            tags,
            samples,
            interval_ms,
            keep_existing,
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
        let find = |storage_name: &str| {
            self.find_sources(storage_name, (from_ms, to_ms), 0, &|_| true)
                .require_all()
        };
        if keep_existing {
            find(&import_segment(segment))?;
        }
        let sources = find(segment)?;
        let mut scan = sources.scan(false);

        for same_tag in indexes.chunk_by(|a, b| samples[*a].tag == samples[*b].tag) {
            let number = samples[same_tag[0]].tag;
            let tag = &tags[number as usize];
            let mut rows_left = rows_max;
            let parts = scan
                .parts(self, &tag.series.name(), from_ms, to_ms, &mut rows_left)
                .ok_or(TooManyRows)?;
            let mut measured = if tag.series.is_setpoint {
                build_setpoint_result
            } else {
                build_result
            }(parts, from_ms, to_ms, &context);

            let options = QueryOptions {
                rows_max,
                interval_ms: 0,
            };
            for former in &tag.former_names {
                let at_ms = measured.first_sample_ms().unwrap_or(to_ms);
                if at_ms > from_ms {
                    let earlier = self.query_measured(
                        &former.series,
                        (from_ms, at_ms),
                        &former.context,
                        options,
                    )?;
                    measured = measured.prepend_former(
                        earlier,
                        former.factor,
                        [from_ms, at_ms, to_ms],
                        &tag.unit,
                        &tag.kind,
                    );
                }
            }

            if !keep_existing {
                overlap.replaced.extend(same_tag.iter().filter_map(|index| {
                    Some((replaced_time(&measured, &samples[*index])?, number))
                }));
                continue;
            }

            // The earlier start shows whether a gap begins at the first sample, or before it.
            for all in self.query_with_former_names(
                std::slice::from_ref(tag),
                (from_ms - 1, to_ms),
                &context,
                options,
                |_, all| all,
            )? {
                let is_taken = |index: &usize| {
                    !is_vacant(
                        &measured,
                        &all,
                        samples[*index].time_ms..end_of(samples[*index].time_ms),
                    )
                };
                overlap
                    .skipped
                    .extend(same_tag.iter().copied().filter(is_taken));
            }
        }

        Ok(())
    }
}

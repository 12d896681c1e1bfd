//! Tells when a tag's imports have a sample or a value.

use crate::gap_set::GapSet;
use crate::overlay::{chunks_with_tag, sample_times};
use crate::query::TagPart;
use std::ops::Range;

pub(crate) struct ImportedTime {
    /// Sorted.
    samples_ms: Vec<i64>,
    /// The time that no import covers.
    uncovered: GapSet,
}

impl ImportedTime {
    /// `continued_ms` are the times of the rows that continue an imported value from a rollup. They
    /// stand for its sample.
    pub(crate) fn new(imported: &[TagPart<'_>], continued_ms: &[i64]) -> Self {
        let mut samples_ms: Vec<i64> = sample_times(imported).collect();
        samples_ms.extend(continued_ms);
        samples_ms.sort_unstable();

        let mut uncovered = GapSet::all_time();
        for chunk in imported.iter().flat_map(chunks_with_tag) {
            uncovered.fill(&chunk);
        }
        Self {
            samples_ms,
            uncovered,
        }
    }

    /// Returns the time of the last sample at or before a time.
    pub(crate) fn last_sample_ms(&self, time_ms: i64) -> Option<i64> {
        let earlier = self.samples_ms.partition_point(|other| *other <= time_ms);
        self.samples_ms[..earlier].last().copied()
    }

    /// Returns whether imports cover all of a period.
    pub(crate) fn covers(&self, period: Range<i64>) -> bool {
        self.uncovered.within(period).next().is_none()
    }

    /// Returns whether an import has a sample in a period, or covers a part of it.
    pub(crate) fn reaches_into(&self, period: Range<i64>) -> bool {
        // A recording starts one millisecond late in rollups, and takes over the value until then.
        let start_ms = period.start - 1;
        let has_sample = self.last_sample_ms(period.end - 1) >= Some(start_ms);

        // An import includes its last millisecond, at which the uncovered time starts.
        let uncovered = self.uncovered.periods_within(start_ms..period.end);
        let spans_period = |gap: &Range<i64>| gap.start < start_ms && period.end <= gap.end;
        has_sample || !uncovered.iter().any(spans_period)
    }
}

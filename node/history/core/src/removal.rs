//! Takes back imported samples. A removal is an imported chunk without samples, which lies within
//! one day. It applies to the imported chunks that rank below it, and never to recorded ones.
//!
//! ```text
//!   earlier import    x x x x x x x x x x
//!   removal                 [─────)
//!   later import              y y
//!   result            x x x   y y x x x x
//! ```
//!
//! A merge drops the removed rows. The rows of a file therefore already lack what its own removals
//! take back.

use crate::files::day_of;
use crate::gap_set::GapSet;
use crate::query::{ChunkInfo, QueryResult, TagPart};
use crate::record::RemovedPeriod;
use crate::rollup_overlay::hours_outside_gaps;
use crate::rows::Rows;
use crate::span::ChunkSpan;
use crate::trend::HOUR_MS;
use labkeeper_model::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A period that one removal has taken of a chunk.
#[derive(Clone, Debug)]
pub struct RemovedTime {
    pub(crate) period: Range<i64>,
    /// The key of the removal's chunk. A later removal has a higher one.
    pub(crate) key: (Epoch, u64),
    /// The checksum of the removal's own rollups.
    pub(crate) inputs: Option<u32>,
}

/// The removals of one tag by day, each with its chunk.
#[derive(Debug, Default)]
pub struct Removals<'c>(BTreeMap<i64, Vec<(&'c ChunkSpan, &'c RemovedPeriod)>>);

impl<'c> Removals<'c> {
    /// Collects what these chunks take back of "device/tag".
    pub fn of_tag(chunks: impl IntoIterator<Item = &'c ChunkSpan>, tag: &str) -> Self {
        let mut by_day: BTreeMap<i64, Vec<_>> = BTreeMap::new();
        for span in chunks {
            let first = span.removals.partition_point(|period| *period.tag < *tag);
            let periods = span.removals[first..].iter();
            for period in periods.take_while(|period| period.tag == tag) {
                let of_day = by_day.entry(day_of(span.to_ms)).or_default();
                of_day.push((span, period));
            }
        }
        Self(by_day)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes rows from a part, and shortens the time that its chunks cover. `file` has all chunks
    /// of the part's file.
    pub fn apply(&self, part: &mut TagPart<'_>, file: &[(usize, ChunkSpan)]) {
        if self.is_empty() {
            return;
        }

        let spans: Vec<&ChunkSpan> = part.chunks.iter().map(|chunk| chunk.span).collect();
        for piece in &mut part.pieces {
            self.remove_rows(piece.rows.to_mut(), &spans, file);
        }

        for chunk in std::mem::take(&mut part.chunks) {
            self.cut(chunk, part);
        }
    }

    /// Removes the rows that are taken back. They belong to the chunks `origins` of `file`.
    pub fn remove_rows(
        &self,
        rows: &mut Rows,
        origins: &[&ChunkSpan],
        file: &[(usize, ChunkSpan)],
    ) {
        if self.is_empty() {
            return;
        }

        // The chunks are sorted, so the latest one of each day stays.
        let imported = origins.iter().filter(|span| span.is_imported());
        let latest_keys: BTreeMap<i64, _> = imported
            .map(|span| (day_of(span.to_ms), span.key()))
            .collect();

        let mut ranges = vec![];
        for (day, latest_key) in latest_keys {
            for (removal, period) in self.0.get(&day).into_iter().flatten() {
                let is_applied = || file.iter().any(|(_, span)| span.key() == removal.key());
                if latest_key < removal.key() && !is_applied() {
                    ranges.push((period.from_ms - 1, period.to_ms - 1));
                }
            }
        }
        rows.remove_ranges(&ranges);
    }

    /// Returns the removals that rank above an imported chunk, on its days, earliest first.
    fn later_than(&self, chunk: &ChunkInfo<'_>) -> Vec<(&'c ChunkSpan, &'c RemovedPeriod)> {
        let days = self.0.range(day_of(chunk.from_ms)..=day_of(chunk.to_ms));
        let mut later: Vec<_> = days
            .flat_map(|(_, removals)| removals.iter().copied())
            .filter(|(removal, _)| chunk.span.is_imported() && chunk.span.key() < removal.key())
            .collect();

        later.sort_by_key(|(removal, _)| removal.key());
        later
    }

    /// Adds to `into` which parts of a chunk's time remain, and which are removed.
    fn cut<'p>(&self, chunk: ChunkInfo<'p>, into: &mut TagPart<'p>) {
        let is_in_rollups = chunk.is_recorded && chunk.span.inputs.is_some();

        // The chunk includes its last millisecond.
        let whole = chunk.from_ms..chunk.to_ms + 1;
        let mut remaining = vec![whole];
        for (removal, period) in self.later_than(&chunk) {
            // A second removal of the same time changes nothing.
            for part in remaining.iter().filter(|_| is_in_rollups) {
                let removed = part.start.max(period.from_ms)..part.end.min(period.to_ms);
                if !removed.is_empty() {
                    into.removed.push(RemovedTime {
                        period: removed,
                        key: removal.key(),
                        inputs: removal.inputs,
                    });
                }
            }

            let remainders = |part: Range<i64>| {
                let before = part.start..part.end.min(period.from_ms);
                [before, part.start.max(period.to_ms)..part.end]
            };
            remaining = remaining.into_iter().flat_map(remainders).collect();
            remaining.retain(|part| !part.is_empty());
        }

        // A value holds until the removed time begins.
        into.chunks.extend(remaining.iter().map(|part| ChunkInfo {
            from_ms: part.start,
            to_ms: part.end.min(chunk.to_ms),
            ..chunk
        }));

        // The chunk still gives its part a rank.
        if remaining.is_empty() {
            into.chunks.push(ChunkInfo {
                is_recorded: false,
                ..chunk
            });
        }
    }
}

/// Returns the part of a recording that shows which of its rollups a removed period reaches.
///
/// A recording takes over the value at its start, but its first rollup begins one millisecond
/// later. The period reaches that start if it includes it, or ends there. The gap before the start
/// tells it from a recording that continues.
pub const fn period_of_corrections(removed: &Range<i64>) -> Range<i64> {
    removed.start - 1..removed.end + 2
}

/// Returns the hours that reach into a period, and have imports in their recorded rollups. A removal
/// cannot take those back. `gaps` are those of the recording.
pub(crate) fn corrected_hours(
    recorded: &Rows,
    gaps: &GapSet,
    period: &Range<i64>,
) -> impl Iterator<Item = i64> {
    let start_ms = period.start.div_euclid(HOUR_MS) * HOUR_MS;

    let rows = recorded.within(&(start_ms..period_of_corrections(period).end));
    let rollups = recorded.rollups.range(rows);
    let corrected = rollups.filter(|(_, rollup)| rollup.has_imports);
    let starts_ms = corrected.map(|(row, _)| recorded.time_ms[*row]);

    // A rollup that begins with its hour only continues a recording, unless a gap has just ended.
    let is_first = move |time_ms: i64| {
        let mut earlier = gaps.within(time_ms - 2..time_ms - 1);
        time_ms % HOUR_MS != 0 || earlier.any(|gap| gap.to_ms == time_ms - 1)
    };
    let is_reached = move |time_ms: &i64| *time_ms < period.end || is_first(*time_ms);
    starts_ms
        .filter(is_reached)
        .map(|time_ms| time_ms.div_euclid(HOUR_MS))
}

/// What a removal takes back of one tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalEffect {
    pub samples: u64,
    pub rollups: u64,
    /// The times of the first and the last of those rows.
    pub times_ms: Option<(i64, i64)>,
    /// The hours in which an import has corrected recorded samples that have since expired. The
    /// correction is part of their rollups, and stays.
    pub corrected_hours: BTreeSet<i64>,
}

impl RemovalEffect {
    /// Counts the rows of a period. `imported` has no recorded rows.
    pub fn count_rows(&mut self, imported: &QueryResult, period: &Range<i64>) {
        for rows in imported.runs.iter().map(|run| &run.rows) {
            let range = rows.within(period);
            if range.is_empty() {
                continue;
            }

            let rollups = rows.rollups.range(range.clone()).count();
            self.rollups += rollups as u64;
            self.samples += (range.len() - rollups) as u64;

            let (first_ms, last_ms) = (rows.time_ms[range.start], rows.time_ms[range.end - 1]);
            let (earliest_ms, latest_ms) = self.times_ms.unwrap_or((first_ms, last_ms));
            self.times_ms = Some((earliest_ms.min(first_ms), latest_ms.max(last_ms)));
        }
    }

    /// Adds the hours of a chunk whose recorded rollups include imports. `recorded` has the expired
    /// history of the [`period_of_corrections`].
    pub fn find_corrections(
        &mut self,
        chunk: &ChunkInfo<'_>,
        recorded: &QueryResult,
        period: &Range<i64>,
    ) {
        let covered = chunk.from_ms.max(period.start)..(chunk.to_ms + 1).min(period.end);
        let gaps = GapSet::new(recorded.gaps.clone());
        for run in &recorded.runs {
            self.corrected_hours
                .extend(corrected_hours(&run.rows, &gaps, &covered));
        }
    }
}

impl QueryResult {
    /// Returns whether a period lies wholly in gaps.
    pub fn is_gap(&self, period: Range<i64>) -> bool {
        let gaps = self.gaps.iter().map(|gap| gap.from_ms..gap.to_ms);
        hours_outside_gaps(period, gaps).is_empty()
    }
}

//! Finds out what a removal of imports takes back, and on which days.

use crate::import_overlap::CompareError;
use crate::query::TooManyRows;
use crate::recorder::Recorder;
use crate::sources::SourceSet;
use labkeeper_history::files::{DAY_MS, Tier, day_of};
use labkeeper_history::import::import_segment;
use labkeeper_history::query::{QueryContext, QueryResult, TagPart, build_result};
use labkeeper_history::record::RemovedPeriod;
use labkeeper_history::removal::{RemovalEffect, period_of_corrections};
use labkeeper_history::span::ChunkSpan;
use labkeeper_history::trend::HOUR_MS;
use labkeeper_model::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The days that are read together, unless they have too many rows. A file of rollups has as many.
const BLOCK_MS: i64 = 32 * DAY_MS;

/// What a removal takes back in one segment.
#[derive(Debug, Default)]
pub struct RemovalPlan {
    /// The periods that must be written, by day.
    pub days: BTreeMap<i64, Vec<RemovedPeriod>>,
    /// The highest epoch among the imports that it takes back.
    pub newest: Epoch,
    /// By "device/tag".
    pub effects: BTreeMap<String, RemovalEffect>,
}

/// Why imports cannot be taken back.
#[derive(Debug)]
pub enum RemovalError {
    /// Only a rollup remains of this hour, and it also has data outside the period.
    PartOfHour {
        tag: String,
        hour: Range<i64>,
    },
    Read(CompareError),
}

impl<E: Into<CompareError>> From<E> for RemovalError {
    fn from(error: E) -> Self {
        Self::Read(error.into())
    }
}

/// Reads the imports of one segment.
struct Planner<'r> {
    recorder: &'r Recorder,
    segment: &'r str,
    rows_max: usize,
}

impl Recorder {
    /// Plans the removal of these periods, which must not end in the far future. It blocks while it
    /// reads files.
    ///
    /// # Errors
    /// Fails if a period divides a rollup, or if the history cannot be read.
    pub fn plan_removal(
        &self,
        segment: &str,
        mut periods: Vec<RemovedPeriod>,
        rows_max: usize,
    ) -> Result<RemovalPlan, RemovalError> {
        let planner = Planner {
            recorder: self,
            segment,
            rows_max,
        };

        periods.sort_unstable();
        periods.dedup_by(|later, earlier| {
            let overlaps = later.tag == earlier.tag && later.from_ms <= earlier.to_ms;
            if overlaps {
                earlier.to_ms = earlier.to_ms.max(later.to_ms);
            }
            overlaps
        });
        for period in &mut periods {
            planner.check_whole_hours(period)?;
            period.to_ms = planner.end_of_held_value(&period.tag, period.to_ms)?;
        }

        let blocks_of =
            |period: &RemovedPeriod| period.from_ms / BLOCK_MS..=period.to_ms / BLOCK_MS;
        let numbers: BTreeSet<i64> = periods.iter().flat_map(blocks_of).collect();

        let mut plan = RemovalPlan::default();
        for number in numbers {
            let block = number * BLOCK_MS..(number + 1) * BLOCK_MS;
            let parts: Vec<RemovedPeriod> = periods
                .iter()
                .filter_map(|period| clip(period, &block))
                .collect();
            planner.add(&mut plan, &parts, &block)?;
        }
        Ok(plan)
    }
}

fn clip(period: &RemovedPeriod, limits: &Range<i64>) -> Option<RemovedPeriod> {
    let from_ms = period.from_ms.max(limits.start);
    let to_ms = period.to_ms.min(limits.end);
    (from_ms < to_ms).then(|| RemovedPeriod {
        tag: period.tag.clone(),
        from_ms,
        to_ms,
    })
}

fn resolve(parts: Vec<TagPart<'_>>, period: &Range<i64>) -> QueryResult {
    let context = QueryContext {
        now_ms: period.end,
        ..QueryContext::default()
    };
    build_result(parts, period.start, period.end, &context)
}

impl Planner<'_> {
    /// Returns the history of a tag under one storage name.
    fn read(
        &self,
        storage_name: &str,
        tag: &str,
        period: &Range<i64>,
    ) -> Result<QueryResult, RemovalError> {
        let time = (period.start, period.end);
        let sources = self.recorder.find_sources(storage_name, time, 0, &|_| true);
        self.read_from(&sources, tag, period)
    }

    fn read_from(
        &self,
        sources: &SourceSet,
        tag: &str,
        period: &Range<i64>,
    ) -> Result<QueryResult, RemovalError> {
        Ok(resolve(self.read_parts(sources, tag, period)?, period))
    }

    fn read_parts<'s>(
        &self,
        sources: &'s SourceSet,
        tag: &str,
        period: &Range<i64>,
    ) -> Result<Vec<TagPart<'s>>, RemovalError> {
        let mut rows_left = self.rows_max;
        let parts = sources
            .scan(false)
            .parts(self.recorder, tag, period.start, period.end, &mut rows_left)
            .ok_or(TooManyRows)?;
        sources.check()?;
        Ok(parts)
    }

    /// Returns a tag's recorded history on the days that have lost some of their samples.
    fn read_expired(&self, tag: &str, period: &Range<i64>) -> Result<QueryResult, RemovalError> {
        let time = (period.start, period.end);
        let sources = self.recorder.find_sources(self.segment, time, 0, &|_| true);
        let days = sources.days_with_rollups();

        let is_wanted = |span: &ChunkSpan| days.contains(&day_of(span.to_ms));
        let sources = self
            .recorder
            .find_sources(self.segment, time, HOUR_MS, &is_wanted);
        self.read_from(&sources, tag, period)
    }

    fn check_whole_hours(&self, period: &RemovedPeriod) -> Result<(), RemovalError> {
        for edge_ms in [period.from_ms, period.to_ms] {
            let start_ms = edge_ms / HOUR_MS * HOUR_MS;
            let hour = start_ms..start_ms + HOUR_MS;
            let imported = self.read(&import_segment(self.segment), &period.tag, &hour)?;

            if imported.rollup_across(edge_ms).is_some() && !imported.is_gap(edge_ms..hour.end) {
                let tag = period.tag.clone();
                return Err(RemovalError::PartOfHour { tag, hour });
            }
        }
        Ok(())
    }

    /// Returns when the next imported row or a gap begins. Until then, a removed value would hold.
    fn end_of_held_value(&self, tag: &str, mut from_ms: i64) -> Result<i64, RemovalError> {
        let mut length_ms = HOUR_MS;
        loop {
            let period = from_ms..from_ms + length_ms;
            let time = (period.start, period.end);
            let storage_name = import_segment(self.segment);
            let sources = self
                .recorder
                .find_sources(&storage_name, time, 0, &|_| true);
            let parts = self.read_parts(&sources, tag, &period)?;

            // Only stored rows count. A result also has one for the value that holds from a rollup.
            let pieces = parts.iter().flat_map(|part| &part.pieces);
            let rows_ms = pieces.flat_map(|piece| piece.rows.time_ms.iter().copied());
            let row_ms = rows_ms.filter(|time_ms| period.contains(time_ms)).min();

            let gaps = resolve(parts, &period).gaps;
            let gap_ms = gaps.first().map(|gap| gap.from_ms);
            if let Some(end_ms) = row_ms.into_iter().chain(gap_ms).min() {
                return Ok(end_ms);
            }

            from_ms = period.end;
            length_ms = DAY_MS.min(2 * length_ms);
        }
    }

    /// Adds periods that lie within one block, and are sorted by tag.
    fn add(
        &self,
        plan: &mut RemovalPlan,
        periods: &[RemovedPeriod],
        block: &Range<i64>,
    ) -> Result<(), RemovalError> {
        let time = (block.start, block.end);
        let storage_name = import_segment(self.segment);
        let sources = self
            .recorder
            .find_sources(&storage_name, time, 0, &|_| true);
        let mut scan = sources.scan(false);

        // The rollups of these chunks' days include them.
        let days = day_of(block.start)..=day_of(block.end);
        let stored = self
            .recorder
            .stored_chunks(Tier::Hours, &storage_name, days)?;
        let resolved = stored.iter().filter(|(_, span)| span.inputs.is_some());
        let resolved: BTreeSet<(Epoch, u64)> = resolved.map(|(_, span)| span.key()).collect();

        let mut pending: Vec<RemovedPeriod> = periods.iter().rev().cloned().collect();
        while let Some(period) = pending.pop() {
            let RemovedPeriod {
                tag,
                from_ms,
                to_ms,
            } = &period;
            let mut rows_left = self.rows_max;
            if let Some(parts) = scan.parts(self.recorder, tag, *from_ms, *to_ms, &mut rows_left) {
                self.add_parts(plan, &period, parts, &resolved)?;
                continue;
            }

            if to_ms - from_ms <= HOUR_MS {
                return Err(TooManyRows.into());
            }
            let middle_ms = from_ms.midpoint(*to_ms);
            pending.extend(clip(&period, &(middle_ms..*to_ms)));
            pending.extend(clip(&period, &(*from_ms..middle_ms)));
        }
        Ok(sources.check()?)
    }

    fn add_parts(
        &self,
        plan: &mut RemovalPlan,
        period: &RemovedPeriod,
        parts: Vec<TagPart<'_>>,
        resolved: &BTreeSet<(Epoch, u64)>,
    ) -> Result<(), RemovalError> {
        let time = period.from_ms..period.to_ms;
        let chunks: Vec<_> = parts
            .iter()
            .flat_map(|part| part.chunks.iter().copied())
            .filter(|chunk| {
                chunk.is_recorded && chunk.from_ms < time.end && time.start <= chunk.to_ms
            })
            .collect();
        if chunks.is_empty() {
            return Ok(());
        }

        let days_of = |from_ms, to_ms| day_of(from_ms)..=day_of(to_ms);
        let days: BTreeSet<i64> = chunks
            .iter()
            .flat_map(|chunk| days_of(chunk.from_ms, chunk.to_ms))
            .collect();
        for day in days {
            if let Some(part) = clip(period, &(day * DAY_MS..(day + 1) * DAY_MS)) {
                plan.days.entry(day).or_default().push(part);
            }
        }

        let epochs = chunks.iter().map(|chunk| chunk.span.epoch);
        plan.newest = epochs.fold(plan.newest, Epoch::max);

        let effect = plan.effects.entry(period.tag.clone()).or_default();
        let mut corrections = chunks
            .iter()
            .filter(|chunk| resolved.contains(&chunk.span.key()))
            .peekable();
        if corrections.peek().is_some() {
            let recorded = self.read_expired(&period.tag, &period_of_corrections(&time))?;
            corrections.for_each(|chunk| effect.find_corrections(chunk, &recorded, &time));
        }

        // Resolved together, they would have an extra row for the value that holds from a rollup.
        let (rollups, samples) = parts.into_iter().partition(|part| part.is_hourly);
        for parts in [rollups, samples] {
            effect.count_rows(&resolve(parts, &time), &time);
        }
        Ok(())
    }
}

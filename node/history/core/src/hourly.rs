//! Builds hourly rollups from a resolved history, and continues them into the samples that follow.
//!
//! Recorded and imported rollups are stored apart. Both summarize the resolved history, but each
//! moment belongs to only one chunk: to a recorded one if that has no loss there, and else to the
//! latest import. The rollups of one hour can therefore be added.
//!
//! ```text
//!   recorded chunks    [────────────]        [────────]
//!   imported chunks          [─────────────────────]
//!   rollups            [ recorded   ][import][recorded]
//! ```

use crate::files::{DAY_MS, day_of};
use crate::gap::Gap;
use crate::import_overlap::row_at;
use crate::imported_time::ImportedTime;
use crate::query::{
    ChunkInfo, QueryContext, QueryResult, SampleRun, TagPart, assemble, split_imported,
};
use crate::rows::Rows;
use crate::span::ChunkSpan;
use crate::steps::steps;
use crate::trend::{HOUR_MS, roll_up};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A day's first chunk can start this long before its midnight. It starts at the last record, and a
/// quiet segment has one only every ten seconds. This allows for two late rounds.
pub const BEFORE_MIDNIGHT_MS_MAX: i64 = 12_000;

/// What a chunk has for a moment. The moment belongs to the chunk with the highest claim.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// A recorded chunk has a gap. An import that fills it must stay removable.
    Loss,
    Import,
    Recording,
}

/// Returns the parts of a recorded chunk's period that lie outside its losses.
fn without_losses(
    part: &TagPart<'_>,
    chunk: &ChunkInfo<'_>,
    period: Range<i64>,
) -> Vec<Range<i64>> {
    let has_no_row = |loss: &Range<i64>| {
        let mut pieces = part.pieces.iter();
        pieces.all(|piece| piece.rows.within(loss).is_empty())
    };
    let mut losses: Vec<Range<i64>> = chunk.pauses().filter(has_no_row).collect();
    losses.sort_by_key(|loss| loss.start);
    losses.push(period.end..period.end);

    let mut periods = vec![];
    let mut from_ms = period.start;
    for loss in losses {
        periods.push(from_ms..loss.start.min(period.end));
        from_ms = from_ms.max(loss.end);
    }
    periods
}

/// Returns the parts of a file's period that belong to no chunk of another file. `parts` has all
/// chunks of that period.
fn own_periods(
    parts: &[TagPart<'_>],
    is_own: impl Fn(&ChunkSpan) -> bool,
    period: Range<i64>,
) -> Vec<Range<i64>> {
    let chunks = parts.iter().flat_map(|part| &part.chunks);
    let recorded = chunks.filter(|chunk| chunk.is_recorded && !chunk.span.is_imported());
    let starts_ms: BTreeSet<i64> = recorded.map(|chunk| chunk.from_ms).collect();

    let mut changes = vec![];
    for part in parts {
        let has_row_at = |time_ms: i64| {
            let mut times_ms = part.pieces.iter().map(|piece| &piece.rows.time_ms);
            times_ms.any(|times_ms| times_ms.binary_search(&time_ms).is_ok())
        };

        for chunk in part.chunks.iter().filter(|chunk| chunk.is_recorded) {
            let span = chunk.span;

            // A chunk's start is the last millisecond of the previous one, unless an import begins
            // there.
            let is_continued = !span.is_imported() || day_of(chunk.from_ms) < day_of(chunk.to_ms);
            let from_ms = (chunk.from_ms + i64::from(is_continued)).max(period.start);

            // The gap after a recording starts in its last millisecond. An import that fills this
            // gap must leave nothing behind when it is removed.
            let has_last_ms =
                span.is_imported() || starts_ms.contains(&chunk.to_ms) || has_row_at(chunk.to_ms);
            let to_ms = (chunk.to_ms + i64::from(has_last_ms)).min(period.end);

            let mut add = |claim: Claim, claimed: Range<i64>| {
                let rank = Some((claim, span.key(), is_own(span)));
                if !claimed.is_empty() {
                    changes.extend([(claimed.start, rank), (claimed.end, rank)]);
                }
            };
            if span.is_imported() {
                add(Claim::Import, from_ms..to_ms);
                continue;
            }

            add(Claim::Loss, from_ms..to_ms);
            for recorded in without_losses(part, chunk, from_ms..to_ms) {
                add(Claim::Recording, recorded);
            }
        }
    }
    changes.push((period.end, None));
    changes.sort_unstable();

    let mut periods: Vec<Range<i64>> = vec![];
    let mut current = BTreeSet::new();
    let mut from_ms = period.start;
    for (time_ms, rank) in changes {
        let is_own = current.last().is_none_or(|(_, _, is_own)| *is_own);
        if is_own && from_ms < time_ms {
            match periods.last_mut().filter(|last| last.end == from_ms) {
                Some(last) => last.end = time_ms,
                None => periods.push(from_ms..time_ms),
            }
        }

        from_ms = time_ms;
        if let Some(rank) = rank
            && !current.remove(&rank)
        {
            current.insert(rank);
        }
    }
    periods
}

/// Returns the chunks that have a part's tag, and start before a time. A file of rollups also has
/// later days, whose files of samples the query has not listed.
fn chunks_before<'p>(part: &'p TagPart<'p>, to_ms: i64) -> impl Iterator<Item = &'p ChunkInfo<'p>> {
    let chunks = part.chunks.iter();
    chunks.filter(move |chunk| chunk.is_recorded && chunk.from_ms < to_ms)
}

/// Returns whether these parts mix rollups with samples that are not among their inputs. A query
/// must then read samples, as far as they exist. `open_day` is the first day that is still being
/// imported, for any tag.
pub fn has_outdated_rollups(parts: &[TagPart<'_>], open_day: Option<i64>, to_ms: i64) -> bool {
    let mut last_hourly_day = None;
    // For each day, the parts of samples that have five-minute rollups, and those that are imported.
    let mut sampled: BTreeMap<i64, Vec<(bool, bool)>> = BTreeMap::new();

    for part in parts {
        let days = chunks_before(part, to_ms).map(|chunk| day_of(chunk.span.to_ms));
        if part.is_hourly {
            last_hourly_day = last_hourly_day.max(days.max());
            continue;
        }

        let has_rollups = part
            .pieces
            .iter()
            .any(|piece| !piece.rows.rollups.is_empty());
        let is_imported = part.chunks.iter().any(|chunk| chunk.span.is_imported());
        if let Some(day) = days.max() {
            sampled
                .entry(day)
                .or_default()
                .push((has_rollups, is_imported));
        }
    }

    // Five-minute rollups know only their own file. Hourly ones also depend on earlier days.
    let is_mixed = |parts: &Vec<(bool, bool)>| {
        parts.len() > 1
            && parts.iter().any(|(has_rollups, _)| *has_rollups)
            && parts.iter().any(|(_, is_imported)| *is_imported)
    };
    let precedes_hours = |day: &i64| Some(*day) <= last_hourly_day;

    // An open import delays the new hourly rollups of its day for all imported tags.
    let mut chunks = parts.iter().flat_map(|part| &part.chunks);
    let is_delayed = open_day.as_ref().is_some_and(precedes_hours)
        && chunks.any(|chunk| chunk.is_recorded && chunk.span.is_imported());

    is_delayed || sampled.keys().any(precedes_hours) || sampled.values().any(is_mixed)
}

/// Resolves a tag's history in a file's period. Returns the hourly rollups of the time that belongs
/// to the file's own chunks.
pub fn build_own_rollups(
    mut parts: Vec<TagPart<'_>>,
    is_own: impl Fn(&ChunkSpan) -> bool,
    period: Range<i64>,
    context: &QueryContext,
    is_setpoint: bool,
) -> Vec<SampleRun> {
    let periods = own_periods(&parts, is_own, period.clone());
    let time = (period.start, period.end);
    let (resolved, continued_ms) = assemble(&mut parts, time, context, is_setpoint);
    let mut runs = resolved.hourly_rollups(&periods);

    let (_, imported) = split_imported(&mut parts);
    let imports = ImportedTime::new(imported, &continued_ms);
    for run in &mut runs {
        resolved.mark_imports(&mut run.rows, &periods, &imports);
    }
    runs
}

impl QueryResult {
    /// Notes in this result's rollups of `periods` what they have of imports. That cannot be derived
    /// once the samples have expired.
    fn mark_imports(&self, rows: &mut Rows, periods: &[Range<i64>], imports: &ImportedTime) {
        for (&row, rollup) in &mut rows.rollups {
            let from_ms = rows.time_ms[row];
            let hour_end_ms = (from_ms.div_euclid(HOUR_MS) + 1) * HOUR_MS;
            let period = periods.get(periods.partition_point(|period| period.end <= from_ms));
            let to_ms = period.map_or(hour_end_ms, |period| period.end.min(hour_end_ms));

            rollup.has_imports = imports.reaches_into(from_ms..to_ms);
            if let Some(last) = &mut rollup.last {
                let row_ms = row_at(self, to_ms - 1).map(|(rows, row)| rows.time_ms[row]);
                last.is_imported = row_ms.is_some() && row_ms == imports.last_sample_ms(to_ms - 1);
            }
        }
    }

    /// Returns the hourly rollups of these periods, which must be sorted.
    pub fn hourly_rollups(&self, periods: &[Range<i64>]) -> Vec<SampleRun> {
        let periods = self.split_last_steps(periods);

        let mut runs = vec![];
        for run in &self.runs {
            let mut rows = Rows::default();
            for period in &periods {
                let from_ms = period.start.max(run.rows.time_range().start);
                let to_ms = self.end_of_run(run, period.end);
                if from_ms < to_ms {
                    let rollups = roll_up_period(&run.rows, &self.gaps, from_ms..to_ms);
                    rows.extend(&rollups, 0..rollups.len());
                }
            }

            if !rows.is_empty() {
                runs.push(SampleRun {
                    unit: run.unit.clone(),
                    kind: run.kind.clone(),
                    rows,
                });
            }
        }
        runs
    }

    /// Splits a period that lasts until midnight, after the last gap of its last hour. An import may
    /// fill that gap later, and the day's last row must still be the one that holds at midnight.
    fn split_last_steps(&self, periods: &[Range<i64>]) -> Vec<Range<i64>> {
        let mut parts = vec![];
        for period in periods {
            let midnight_ms = day_of(period.end + BEFORE_MIDNIGHT_MS_MAX) * DAY_MS;
            let last_hour = period.start.max(midnight_ms - HOUR_MS) + 1..period.end;
            let is_at_midnight = period.end <= midnight_ms + 1;

            let mut ends_ms = self.gaps.iter().map(|gap| gap.to_ms);
            match ends_ms.rfind(|end_ms| is_at_midnight && last_hour.contains(end_ms)) {
                Some(end_ms) => parts.extend([period.start..end_ms, end_ms..period.end]),
                None => parts.push(period.clone()),
            }
        }
        parts
    }
}

/// Returns the rollups of a period. The last one has the value at its end.
fn roll_up_period(all: &Rows, gaps: &[Gap], period: Range<i64>) -> Rows {
    let mut first = all.first_row_from(period.start + 1).saturating_sub(1);
    // The period can start within the last rollup of an expired day, which must not count twice.
    let end = all.first_row_from(period.end);
    while first < end && all.rollups.contains_key(&first) {
        first += 1;
    }

    let mut rows = Rows::default();
    rows.extend(all, first..end);
    if !all.text.is_empty() {
        return roll_up(
            &text_rows(&rows, gaps, period.start),
            gaps,
            period.start,
            period.end,
            HOUR_MS,
        );
    }
    roll_up(&rows, gaps, period.start, period.end, HOUR_MS)
}

/// Returns the rows from `from_ms` on, because text keeps its changes. A setpoint may have none for
/// months, and is then repeated, so that a query finds it.
fn text_rows(all: &Rows, gaps: &[Gap], from_ms: i64) -> Rows {
    let first = all.first_row_from(from_ms);
    let mut rows = Rows::default();
    rows.extend(all, first..all.len());

    if rows.is_empty() && steps(all, gaps, from_ms..from_ms + 1).next().is_some() {
        rows.extend(all, first - 1..first);
        rows.time_ms[0] = from_ms;
    }
    rows
}

/// Returns whether a part has a rollup in the hour of `row_ms`, and a chunk that lasts until
/// `midnight_ms`. The last value of an import that has ended earlier does not hold.
fn has_rollup_until(part: &TagPart<'_>, row_ms: i64, midnight_ms: i64) -> bool {
    let hour_start_ms = row_ms.div_euclid(HOUR_MS) * HOUR_MS;
    let has_row = part.pieces.iter().any(|piece| {
        let times_ms = &piece.rows.time_ms;
        let first = times_ms.partition_point(|time_ms| *time_ms < hour_start_ms);
        times_ms
            .get(first)
            .is_some_and(|time_ms| *time_ms < midnight_ms)
    });

    let mut chunks = chunks_before(part, midnight_ms);
    let is_at_end =
        |chunk: &ChunkInfo<'_>| (midnight_ms - chunk.to_ms).abs() <= BEFORE_MIDNIGHT_MS_MAX;
    part.is_hourly && has_row && chunks.any(is_at_end)
}

/// Adds the value that holds from an hourly rollup as a sample, wherever samples follow the rollups
/// before `to_ms`. Returns the times of the added samples whose value was imported.
pub(crate) fn continue_rollups(
    parts: &[&TagPart<'_>],
    runs: &mut [SampleRun],
    gaps: &[Gap],
    to_ms: i64,
) -> Vec<i64> {
    let mut imported_ms = vec![];
    if !parts.iter().any(|part| part.is_hourly) {
        return imported_ms;
    }
    let chunks = |is_hourly: bool| {
        let parts = parts.iter().filter(move |part| part.is_hourly == is_hourly);
        parts.flat_map(move |part| chunks_before(part, to_ms - 1))
    };
    runs.iter_mut().for_each(|run| run.rows.sort_and_dedup());

    // A chunk's start is the last millisecond of the previous one.
    let starts_ms: BTreeSet<i64> = chunks(false).map(|chunk| chunk.from_ms + 1).collect();
    for start_ms in starts_ms {
        let has_begun = |run: &&mut SampleRun| {
            run.rows
                .time_ms
                .first()
                .is_some_and(|first_ms| *first_ms <= start_ms)
        };
        let Some(SampleRun { rows, .. }) = runs.iter_mut().rfind(has_begun) else {
            continue;
        };
        let row = rows.time_ms.partition_point(|time_ms| *time_ms <= start_ms) - 1;
        let is_hourly = rows
            .rollups
            .get(&row)
            .is_some_and(|rollup| rollup.interval_ms == HOUR_MS);
        if !is_hourly || !(rows.time_ms[row] + 1..=rows.end(row)).contains(&start_ms) {
            continue;
        }

        // An import can also start in the middle of a rollup, which then has no value for it.
        let is_at_midnight = rows.end(row) - start_ms <= BEFORE_MIDNIGHT_MS_MAX;
        let is_at_end = if is_at_midnight {
            let row_ms = rows.time_ms[row];
            parts
                .iter()
                .any(|part| has_rollup_until(part, row_ms, start_ms))
        } else {
            chunks(true).map(|chunk| chunk.to_ms + 1).max() == Some(start_ms)
        };

        // A rollup without its last value does not tell whether that was before a gap.
        let last = rows.rollups[&row].last;
        let since_ms = if last.is_some() {
            start_ms
        } else {
            rows.time_ms[row]
        };
        let is_in_gap = gaps
            .iter()
            .any(|gap| gap.from_ms <= start_ms && since_ms < gap.to_ms);
        if let Some(value) = rows
            .value_after_rollup(row)
            .filter(|_| is_at_end && !is_in_gap)
        {
            rows.insert(start_ms, value);
            if last.is_some_and(|last| last.is_imported) {
                imported_ms.push(start_ms);
            }
        }
    }
    imported_ms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::DAY_MS;
    use crate::stored_value::StoredValue;
    use labkeeper_model::{Quality, Value};

    #[test]
    fn text_that_never_changes_has_a_row_on_each_day() {
        let mut rows = Rows::default();
        let mode = Value::Text("persistent".into());
        rows.push(5, StoredValue::new(Some(&mode), Quality::Good));

        let next_day = roll_up_period(&rows, &[], DAY_MS..2 * DAY_MS);
        assert_eq!(next_day.time_ms, [DAY_MS]);
        assert_eq!(next_day.text[&0], "persistent");
    }
}

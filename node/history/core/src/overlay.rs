//! Overlays imported samples on recorded ones. Imports fill gaps, and replace recorded samples that
//! have the same timestamp. They also replace the bad readings that follow them.
//!
//! ```text
//!   recorded   . . . . .  no owner  . . . .
//!   imported         x x x x x x
//! ```

use crate::files::{DAY_MS, day_of};
use crate::gap::Gap;
use crate::gap_set::GapSet;
use crate::held_hours::held_since_ms;
use crate::hourly::BEFORE_MIDNIGHT_MS_MAX;
use crate::imported_time::ImportedTime;
use crate::outdated_hours::outdated_hours;
use crate::query::{ChunkInfo, QueryResult, SampleRun, TagPart, TagPiece, needed_since_ms};
use crate::rollup_overlay::{Extent, RollupOverlay, hours_outside_gaps};
use crate::rows::Rows;
use crate::stored_value::StoredValue;
use crate::trend::HOUR_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Overlays imported parts, given in import order, on the runs and gaps of `from <= time < to`.
pub(crate) fn apply(
    recorded: &[TagPart<'_>],
    imported: &[TagPart<'_>],
    (from_ms, to_ms): (i64, i64),
    runs: &mut Vec<SampleRun>,
    gaps: &mut Vec<Gap>,
) {
    if imported.is_empty() {
        return;
    }

    let mut open_gaps = GapSet::new(std::mem::take(gaps));
    let mut outdated = outdated_hours(recorded, imported, &open_gaps);
    let held_ms = held_since_ms(recorded.iter().chain(imported), from_ms);

    join_runs_by_unit(runs);
    let mut overlay = RollupOverlay::default();
    // The last row of each part, by its run and the end of the part.
    let mut last_rows: BTreeMap<(usize, i64), (&Rows, usize)> = BTreeMap::new();

    for part in imported {
        let extent = cover_gaps(part, &mut open_gaps);
        overlay.begin_import(runs, part, &extent);

        // A recording has no rollup before its first reading. An imported value would hold until then.
        for &hour in &extent.overlapping_hours {
            if overlay.first_rollup_ms(hour).is_none() && is_rolled_up(recorded, hour, to_ms) {
                outdated.insert(hour);
            }
        }

        // If a part ends before the range starts, only its last value can still be in effect.
        let since_ms = needed_since_ms(from_ms, held_ms, part.is_hourly);
        let ends_before_range = part.chunks.iter().all(|chunk| chunk.span.to_ms < since_ms);
        for piece in &part.pieces {
            let rows: &Rows = &piece.rows;
            let until = rows.first_row_from(to_ms);
            if until == 0 {
                continue;
            }

            let index = run_for(runs, piece);
            let base = &mut runs[index].rows;

            // Stored rollups include the value that holds from the previous day of their import.
            // Samples need that value too, to be compared with them.
            let start_ms = extent.from_ms.saturating_add(1);
            let with_held_sample = last_rows
                .get(&(index, extent.from_ms))
                .filter(|_| start_ms >= from_ms && !base.rollups.is_empty())
                .and_then(|(previous, row)| prepend_sample(previous, *row, start_ms, rows));

            if let Some(rows) = with_held_sample {
                overlay.add_rows((index, base), &rows, 1..until + 1, &extent);
            } else {
                let first = if ends_before_range { until - 1 } else { 0 };
                overlay.add_rows((index, base), rows, first..until, &extent);
            }
            last_rows.insert((index, extent.to_ms), (rows, until - 1));
        }
    }

    for time_ms in overlay.open_ends_ms() {
        if time_ms < to_ms && !covers(recorded, time_ms) {
            repeat_held_value(imported, time_ms, runs);
        }
    }
    overlay.finish(runs, outdated, |time_ms| covers(recorded, time_ms));

    *gaps = open_gaps.into_vec();
    if runs.len() > 1 {
        *runs = sort_runs(std::mem::take(runs), imported);
    }
}

/// Returns whether a recording reaches into an hour, and is read from its hourly rollups. One that
/// starts at `to_ms` or later is no part of the answer, and its samples may still exist.
fn is_rolled_up(recorded: &[TagPart<'_>], hour: i64, to_ms: i64) -> bool {
    let start_ms = hour * HOUR_MS;
    let end_ms = to_ms.min(start_ms + HOUR_MS);
    let hourly = recorded.iter().filter(|part| part.is_hourly);

    // A day's first chunk can start just before its midnight.
    hourly.flat_map(chunks_with_tag).any(|chunk| {
        let is_same_day = day_of(chunk.to_ms) == day_of(start_ms);
        is_same_day && chunk.from_ms < end_ms && start_ms < chunk.to_ms
    })
}

/// Leaves one run for each unit and type, so that an import finds all rows that it overlaps.
/// [`sort_runs`] splits them again.
fn join_runs_by_unit(runs: &mut Vec<SampleRun>) {
    for run in std::mem::take(runs) {
        let is_same = |other: &&mut SampleRun| other.unit == run.unit && other.kind == run.kind;
        match runs.iter_mut().find(is_same) {
            Some(earlier) => earlier.rows.extend(&run.rows, 0..run.rows.len()),
            None => runs.push(run),
        }
    }
}

/// Returns the index of the run in the unit and type of a piece. Adds one if there is none.
fn run_for(runs: &mut Vec<SampleRun>, TagPiece { unit, kind, .. }: &TagPiece<'_>) -> usize {
    let matching_run = runs
        .iter()
        .position(|run| run.unit == *unit && run.kind == *kind);

    matching_run.unwrap_or_else(|| {
        runs.push(SampleRun {
            unit: unit.clone().into_owned(),
            kind: kind.clone().into_owned(),
            ..SampleRun::default()
        });
        runs.len() - 1
    })
}

/// Repeats the imported value that holds at the end of a rollup. The rollup has ended its value,
/// but the import goes on into a gap.
fn repeat_held_value(imported: &[TagPart<'_>], time_ms: i64, runs: &mut Vec<SampleRun>) {
    let pieces = imported.iter().flat_map(|part| &part.pieces);
    let earlier = pieces.filter_map(|piece| {
        let row = piece.rows.first_row_from(time_ms + 1).checked_sub(1)?;
        Some((piece, row))
    });
    let Some((piece, row)) = earlier.max_by_key(|(piece, row)| piece.rows.time_ms[*row]) else {
        return;
    };

    let rows = &piece.rows;
    let held = if rows.rollups.contains_key(&row) {
        // The import's previous day can expire before this one has its rollups.
        let ends_previous_day = rows.end(row) == day_of(time_ms) * DAY_MS;
        rows.value_after_rollup(row).filter(|_| ends_previous_day)
    } else {
        (rows.time_ms[row] < time_ms).then(|| StoredValue {
            number: rows.value[row],
            quality_byte: rows.quality_byte[row],
            text: rows.text.get(&row).cloned(),
        })
    };

    if let Some(held) = held.filter(|_| covers(imported, time_ms)) {
        let index = run_for(runs, piece);
        runs[index].rows.push(time_ms, held);
    }
}

/// Returns the hours in which a chunk covers a time that lies in none of the gaps.
pub(crate) fn overlapping_hours(chunk: &ChunkInfo<'_>, gaps: &GapSet) -> Vec<i64> {
    // A chunk includes its last millisecond, so a gap starts after it. Its start can be the end of
    // the previous chunk, unless it has only that one sample.
    let from_ms = (chunk.from_ms + 1).min(chunk.to_ms);
    // The next day's chunk starts in the last millisecond of this day, and may have filled it.
    let is_cut = from_ms < chunk.to_ms && day_of(chunk.to_ms) < day_of(chunk.to_ms + 1);
    let period = from_ms..chunk.to_ms + i64::from(!is_cut);

    let without_data = gaps.periods_within(period.clone());
    let without_data = without_data.iter().map(|gap| gap.start + 1..gap.end);

    // A pause that ends a value starts with its last sample, which holds into a recording there.
    let pause_ends_ms: BTreeSet<i64> = chunk.pauses().map(|pause| pause.end).collect();
    let without_last_sample = |pause: Range<i64>| {
        let ends_value = pause.start > from_ms && !pause_ends_ms.contains(&pause.start);
        pause.start + i64::from(ends_value)..pause.end
    };
    let pauses = chunk.pauses().map(without_last_sample);
    hours_outside_gaps(period, without_data.chain(pauses))
}

/// Splits runs that are interleaved, so that each ends before the next one begins. Of two samples
/// with the same time, the one in the unit of the later import stays.
fn sort_runs(mut runs: Vec<SampleRun>, imported: &[TagPart<'_>]) -> Vec<SampleRun> {
    let mut order: Vec<(i64, usize, usize)> = vec![];
    for (index, run) in runs.iter_mut().enumerate() {
        run.rows.sort_and_dedup();
        order.extend(
            (0..)
                .zip(&run.rows.time_ms)
                .map(|(row, time_ms)| (*time_ms, index, row)),
        );
    }
    order.sort_unstable();

    let is_replaced = |time_ms: i64, run: &SampleRun, row: usize| {
        let mut pieces = imported.iter().flat_map(|part| &part.pieces);
        let latest = pieces.rfind(|piece| piece.rows.time_ms.binary_search(&time_ms).is_ok());
        let has_other_unit =
            latest.is_some_and(|piece| piece.unit != run.unit || piece.kind != run.kind);
        has_other_unit && !run.rows.rollups.contains_key(&row)
    };

    let mut sorted: Vec<SampleRun> = vec![];
    for same_time in order.chunk_by(|a, b| a.0 == b.0) {
        for &(time_ms, index, row) in same_time {
            let run = &runs[index];
            if same_time.len() > 1 && is_replaced(time_ms, run, row) {
                continue;
            }

            if sorted
                .last()
                .is_none_or(|last| last.unit != run.unit || last.kind != run.kind)
            {
                sorted.push(SampleRun {
                    unit: run.unit.clone(),
                    kind: run.kind.clone(),
                    rows: Rows::default(),
                });
            }
            if let Some(last) = sorted.last_mut() {
                last.rows.extend(&run.rows, row..row + 1);
            }
        }
    }
    sorted
}

/// Returns the time from which recorded samples are needed for a query that starts at `from_ms`.
/// If an imported value holds for some time, [`drop_bad_readings`] depends on all readings since
/// then.
pub fn recorded_since_ms(imported: &[TagPart<'_>], from_ms: i64) -> i64 {
    let pieces = imported.iter().flat_map(|part| &part.pieces);
    let samples_ms = pieces.filter_map(|TagPiece { rows, .. }| {
        let earlier = rows.time_ms.partition_point(|row_ms| *row_ms <= from_ms);
        let row = (0..earlier).rfind(|row| !rows.rollups.contains_key(row))?;
        Some((rows.time_ms[row], 0))
    });

    // Rollups hand on their last value at midnight, or just before it.
    let hourly = imported.iter().filter(|part| part.is_hourly);
    let ends_ms = hourly
        .flat_map(chunks_with_tag)
        .filter(|chunk| chunk.to_ms <= from_ms)
        .map(|chunk| (chunk.to_ms, BEFORE_MIDNIGHT_MS_MAX));

    match samples_ms.chain(ends_ms).max() {
        Some((value_ms, margin_ms)) if covers(imported, value_ms) => value_ms - margin_ms,
        _ => from_ms,
    }
}

/// Returns whether a reading that is not bad lies in a period. It ends an imported value, so earlier
/// readings do not matter. A rollup does not count, because its samples may still exist.
pub fn has_usable_reading(recorded: &[TagPart<'_>], period: Range<i64>) -> bool {
    let mut pieces = recorded.iter().flat_map(|part| &part.pieces);
    pieces.any(|TagPiece { rows, .. }| {
        let is_usable =
            |row: usize| !rows.quality_byte[row].is_bad() && !rows.rollups.contains_key(&row);
        rows.within(&period).any(is_usable)
    })
}

/// Returns whether an import has a value at `from_ms`, but its sample may be in none of these parts.
/// They have all rows since the start of the previous day, but only some earlier ones.
pub fn lacks_start_value(imported: &[TagPart<'_>], from_ms: i64) -> bool {
    let complete_since_ms = (day_of(from_ms) - 1).saturating_mul(DAY_MS);
    let has_recent_row = |TagPiece { rows, .. }: &TagPiece<'_>| {
        let earlier = &rows.time_ms[..rows.time_ms.partition_point(|row_ms| *row_ms <= from_ms)];
        earlier
            .last()
            .is_some_and(|row_ms| *row_ms >= complete_since_ms)
    };

    let mut pieces = imported.iter().flat_map(|part| &part.pieces);
    !pieces.any(has_recent_row) && covers(imported, from_ms)
}

fn covers(parts: &[TagPart<'_>], time_ms: i64) -> bool {
    let mut chunks = parts.iter().flat_map(chunks_with_tag);
    chunks.any(|chunk| {
        (chunk.from_ms..chunk.to_ms).contains(&time_ms)
            && !chunk
                .span
                .losses_of(chunk.tag)
                .any(|loss| (loss.from_ms..loss.to_ms).contains(&time_ms))
    })
}

/// Returns the times of the samples, without those of rollups.
pub(crate) fn sample_times<'p>(parts: &'p [TagPart<'_>]) -> impl Iterator<Item = i64> + 'p {
    let pieces = parts.iter().flat_map(|part| &part.pieces);
    pieces.flat_map(|TagPiece { rows, .. }| {
        let samples = (0..rows.len()).filter(|row| !rows.rollups.contains_key(row));
        samples.map(|row| rows.time_ms[row])
    })
}

/// Removes the bad readings that would end an imported value within its import. The recorder
/// repeats a bad reading, so an import could otherwise not fill the outage of a sensor.
/// [`ImportedTime::new`] describes `continued_ms`.
pub(crate) fn drop_bad_readings(
    imported: &[TagPart<'_>],
    continued_ms: &[i64],
    runs: &mut Vec<SampleRun>,
) {
    let is_bad_sample = |rows: &Rows, row: usize| {
        rows.quality_byte[row].is_bad() && !rows.rollups.contains_key(&row)
    };
    let has_bad_sample =
        |run: &SampleRun| (0..run.rows.len()).any(|row| is_bad_sample(&run.rows, row));
    if imported.is_empty() || !runs.iter().any(has_bad_sample) {
        return;
    }

    let imports = ImportedTime::new(imported, continued_ms);
    let mut kept = QueryResult::default();
    let mut last_kept_ms = i64::MIN;
    for mut run in std::mem::take(runs) {
        run.rows.sort_and_dedup();
        let all = std::mem::take(&mut run.rows);
        for (row, &time_ms) in all.time_ms.iter().enumerate() {
            // A row at the time of an imported sample is that sample, or is replaced by it.
            let ends_imported_value = is_bad_sample(&all, row)
                && imports.last_sample_ms(time_ms).is_some_and(|since_ms| {
                    (last_kept_ms..time_ms).contains(&since_ms)
                        && imports.covers(since_ms..time_ms + 1)
                });

            if !ends_imported_value {
                run.rows.extend(&all, row..row + 1);
                // A rollup ends the values of all samples that were merged into it.
                let is_rollup = all.rollups.contains_key(&row);
                last_kept_ms = if is_rollup { all.end(row) } else { time_ms };
            }
        }

        // If a run has lost all its rows, its neighbours may have the same unit.
        kept.append_rows(run, i64::MIN..i64::MAX);
    }
    *runs = kept.runs;
}

/// Returns `samples` after a row of `previous`, which is moved to `start_ms`. Returns `None` for
/// rollups, and if the samples start by then.
fn prepend_sample(previous: &Rows, row: usize, start_ms: i64, samples: &Rows) -> Option<Rows> {
    let has_rollups = !previous.rollups.is_empty() || !samples.rollups.is_empty();
    if has_rollups || start_ms >= *samples.time_ms.first()? {
        return None;
    }

    let mut rows = Rows::default();
    rows.extend(previous, row..row + 1);
    rows.time_ms[0] = start_ms;
    rows.extend(samples, 0..samples.len());
    Some(rows)
}

/// Removes the time that an imported part covers from `gaps`, and returns that time.
fn cover_gaps(part: &TagPart<'_>, gaps: &mut GapSet) -> Extent {
    let mut own_gaps = GapSet::all_time();
    let mut extent = Extent {
        from_ms: i64::MAX,
        to_ms: i64::MIN,
        ..Extent::default()
    };

    for chunk in chunks_with_tag(part) {
        if chunk.span.inputs.is_none() {
            extent
                .overlapping_hours
                .extend(overlapping_hours(&chunk, gaps));
        }
        extent.from_ms = extent.from_ms.min(chunk.from_ms);
        extent.to_ms = extent.to_ms.max(chunk.to_ms);
        own_gaps.fill(&chunk);
        gaps.fill(&chunk);
    }

    extent.gaps = own_gaps.into_vec();
    if chunks_with_tag(part).any(|chunk| chunk.span.inputs.is_none()) {
        // A sample at the end of a gap holds into the recording that starts there.
        let is_in_gap = |time_ms: i64| gaps.within(time_ms..time_ms + 1).next().is_some();
        let corrected_ms =
            uncovered_sample_times(part, &extent.gaps).filter(|time_ms| !is_in_gap(*time_ms));
        let hours: Vec<i64> = corrected_ms
            .map(|time_ms| time_ms.div_euclid(HOUR_MS))
            .collect();
        extent.overlapping_hours.extend(hours);
    }
    extent
}

/// Returns the times of the rows that lie in their part's own gaps, because no neighbour follows them.
fn uncovered_sample_times<'p>(
    part: &'p TagPart<'_>,
    own_gaps: &'p [Gap],
) -> impl Iterator<Item = i64> + 'p {
    let columns = part.pieces.iter().map(|piece| &piece.rows.time_ms);
    columns.flat_map(move |times_ms| {
        own_gaps.iter().flat_map(move |gap| {
            let first = times_ms.partition_point(|time_ms| *time_ms < gap.from_ms);
            times_ms[first..]
                .iter()
                .copied()
                .take_while(move |time_ms| *time_ms < gap.to_ms)
        })
    })
}

/// Returns the chunks of a part that have its tag.
pub(crate) fn chunks_with_tag<'p>(part: &'p TagPart<'_>) -> impl Iterator<Item = ChunkInfo<'p>> {
    part.chunks
        .iter()
        .copied()
        .filter(|chunk| chunk.is_recorded)
}

/// Removes a time range from the gaps.
pub(crate) fn subtract_range(gaps: Vec<Gap>, (from_ms, to_ms): (i64, i64)) -> Vec<Gap> {
    let cut = |gap: Gap| {
        if gap.to_ms <= from_ms || to_ms <= gap.from_ms {
            return [Some(gap), None];
        }

        let before = Gap {
            to_ms: from_ms,
            ..gap.clone()
        };
        [
            before,
            Gap {
                from_ms: to_ms,
                ..gap
            },
        ]
        .map(|gap| Some(gap).filter(|gap| gap.from_ms < gap.to_ms))
    };

    gaps.into_iter().flat_map(cut).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::span::ChunkSpan;
    use crate::trend::roll_up;
    use labkeeper_model::{BadReason, Quality, Value};
    use std::borrow::Cow;

    #[test]
    fn bad_reading_stays_after_a_rollup_that_has_ended_the_imported_value() {
        let good_at = |time_ms: i64| {
            let value = StoredValue::new(Some(&Value::F64(4.2)), Quality::Good);
            let mut rows = Rows::default();
            rows.push(time_ms, value);
            rows
        };
        let span = ChunkSpan::default();
        let import = TagPart {
            chunks: vec![ChunkInfo {
                span: &span,
                from_ms: HOUR_MS / 2,
                to_ms: 2 * HOUR_MS,
                node: "",
                cause: "",
                is_recorded: true,
                tag: "",
            }],
            pieces: vec![TagPiece {
                unit: "K".into(),
                kind: "f64".into(),
                rows: Cow::Owned(good_at(HOUR_MS / 2)),
            }],
            ..TagPart::default()
        };

        let mut rows = roll_up(&good_at(0), &[], 0, HOUR_MS, HOUR_MS);
        let timeout = StoredValue::new(None, Quality::Bad(BadReason::Timeout));
        rows.push(HOUR_MS, timeout);
        let mut runs = vec![SampleRun {
            rows,
            ..SampleRun::default()
        }];

        drop_bad_readings(&[import], &[], &mut runs);
        assert_eq!(runs[0].rows.time_ms, [0, HOUR_MS]);
    }
}

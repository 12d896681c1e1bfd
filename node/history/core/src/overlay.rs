//! Overlays imported samples on recorded ones. Imports fill gaps, and replace recorded samples that
//! have the same timestamp. They also replace the bad readings that follow them.
//!
//! ```text
//!   recorded   . . . . .  no owner  . . . .
//!   imported         x x x x x x
//! ```

use crate::gap::Gap;
use crate::gap_set::GapSet;
use crate::query::{SampleRun, TagPart, TagPiece};
use crate::rollup_overlay::{Extent, RollupsByHour, hours_outside_gaps, overlay_rows};
use crate::rows::Rows;
use crate::span::ChunkSpan;
use std::collections::BTreeMap;

/// Overlays imported parts, given in import order, on the runs and gaps of `from <= time < to`.
pub(crate) fn apply(
    imported: &[TagPart<'_>],
    (from_ms, to_ms): (i64, i64),
    runs: &mut Vec<SampleRun>,
    gaps: &mut Vec<Gap>,
) {
    if imported.is_empty() {
        return;
    }
    drop_bad_readings(imported, runs);

    let mut open_gaps = GapSet::new(std::mem::take(gaps));
    let mut rollups_by_run: BTreeMap<usize, RollupsByHour> = BTreeMap::new();
    // The last row of each part, by its run and the end of the part.
    let mut last_rows: BTreeMap<(usize, i64), (&Rows, usize)> = BTreeMap::new();

    for part in imported {
        let extent = cover_gaps(part, &mut open_gaps);

        // If a part ends before the range starts, only its last value can still be in effect.
        let ends_before_range = part.chunks.iter().all(|chunk| chunk.span.to_ms < from_ms);
        for TagPiece { unit, kind, rows } in &part.pieces {
            let until = rows.time_ms.partition_point(|time| *time < to_ms);
            if until == 0 {
                continue;
            }

            let matching_run = runs
                .iter()
                .rposition(|run| run.unit == *unit && run.kind == *kind);
            let index = matching_run.unwrap_or_else(|| {
                runs.push(SampleRun {
                    unit: unit.clone().into_owned(),
                    kind: kind.clone().into_owned(),
                    ..SampleRun::default()
                });
                runs.len() - 1
            });

            let base = &mut runs[index].rows;
            let base_rollups = rollups_by_run.entry(index).or_default();

            // Stored rollups include the value that holds from the previous day of their import.
            // Samples need that value too, to be compared with them.
            let start_ms = extent.from_ms.saturating_add(1);
            let with_held_sample = last_rows
                .get(&(index, extent.from_ms))
                .filter(|_| start_ms >= from_ms && !base.rollups.is_empty())
                .and_then(|(previous, row)| prepend_sample(previous, *row, start_ms, rows));

            if let Some(rows) = with_held_sample {
                overlay_rows(base, base_rollups, &rows, 1..until + 1, &extent);
            } else {
                let first = if ends_before_range { until - 1 } else { 0 };
                overlay_rows(base, base_rollups, rows, first..until, &extent);
            }
            last_rows.insert((index, extent.to_ms), (rows, until - 1));
        }
    }

    *gaps = open_gaps.into_vec();
}

/// Returns the time from which recorded samples are needed for a query that starts at `from_ms`.
/// Within an import, that is the time of its last sample, because [`drop_bad_readings`] depends on
/// all readings since then.
pub fn recorded_since_ms(imported: &[TagPart<'_>], from_ms: i64) -> i64 {
    let covers_start = |span: &ChunkSpan| (span.from_ms..span.to_ms).contains(&from_ms);
    if !imported.iter().flat_map(spans_with_tag).any(covers_start) {
        return from_ms;
    }

    let earlier = sample_times(imported).filter(|time_ms| *time_ms <= from_ms);
    earlier.max().unwrap_or(from_ms)
}

/// Returns the times of the samples, without those of rollups.
fn sample_times<'p>(parts: &'p [TagPart<'_>]) -> impl Iterator<Item = i64> + 'p {
    let pieces = parts.iter().flat_map(|part| &part.pieces);
    pieces.flat_map(|TagPiece { rows, .. }| {
        let samples = (0..rows.len()).filter(|row| !rows.rollups.contains_key(row));
        samples.map(|row| rows.time_ms[row])
    })
}

/// Removes the bad readings that would end an imported value within its import. The recorder
/// repeats a bad reading, so an import could otherwise not fill the outage of a sensor.
fn drop_bad_readings(imported: &[TagPart<'_>], recorded: &mut [SampleRun]) {
    let is_bad_sample = |rows: &Rows, row: usize| {
        rows.quality_byte[row].is_bad() && !rows.rollups.contains_key(&row)
    };
    let has_bad_sample =
        |run: &SampleRun| (0..run.rows.len()).any(|row| is_bad_sample(&run.rows, row));
    if !recorded.iter().any(has_bad_sample) {
        return;
    }

    let mut imported_ms: Vec<i64> = sample_times(imported).collect();
    imported_ms.sort_unstable();
    let mut not_imported = GapSet::all_time();
    for span in imported.iter().flat_map(spans_with_tag) {
        not_imported.fill(span);
    }

    let mut last_kept_ms = i64::MIN;
    for run in recorded {
        run.rows.sort_and_dedup();
        let all = std::mem::take(&mut run.rows);
        for (row, &time_ms) in all.time_ms.iter().enumerate() {
            let earlier = &imported_ms[..imported_ms.partition_point(|other| *other <= time_ms)];
            let ends_imported_value = is_bad_sample(&all, row)
                && earlier.last().is_some_and(|&since_ms| {
                    since_ms >= last_kept_ms
                        && not_imported.within(since_ms..time_ms + 1).next().is_none()
                });

            if !ends_imported_value {
                run.rows.extend(&all, row..row + 1);
                last_kept_ms = time_ms;
            }
        }
    }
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

    for span in spans_with_tag(part) {
        // A chunk includes its last millisecond, so a gap starts after it. Its start can be the end
        // of the previous chunk, unless it has only that one sample.
        let period = (span.from_ms + 1).min(span.to_ms)..span.to_ms + 1;
        let base_gaps = gaps.within(period.clone());
        let base_gaps = base_gaps.map(|gap| gap.from_ms + 1..gap.to_ms);
        let losses = span.losses.iter().map(|loss| loss.from_ms..loss.to_ms);
        let overlapping_hours = hours_outside_gaps(period, base_gaps.chain(losses));

        extent.overlapping_hours.extend(overlapping_hours);
        extent.from_ms = extent.from_ms.min(span.from_ms);
        extent.to_ms = extent.to_ms.max(span.to_ms);
        own_gaps.fill(span);
        gaps.fill(span);
    }

    extent.gaps = own_gaps.into_vec();
    extent
}

/// Returns the chunks of a part that have its tag.
fn spans_with_tag<'p>(part: &'p TagPart<'_>) -> impl Iterator<Item = &'p ChunkSpan> {
    let with_tag = part.chunks.iter().filter(|chunk| chunk.is_recorded);
    with_tag.map(|chunk| chunk.span)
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

//! Overlays imported samples on recorded ones. Imports fill gaps, and replace recorded samples that
//! have the same timestamp.
//!
//! ```text
//!   recorded   . . . . .  no owner  . . . .
//!   imported         x x x x x x
//! ```

use crate::gap::{Gap, GapDetail, GapReason};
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
    let mut rollups_by_run: BTreeMap<usize, RollupsByHour> = BTreeMap::new();
    // The last row of each part, by its run and the end of the part.
    let mut last_rows: BTreeMap<(usize, i64), (&Rows, usize)> = BTreeMap::new();

    for part in imported {
        let extent = cover_gaps(part, gaps);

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
fn cover_gaps(part: &TagPart<'_>, gaps: &mut Vec<Gap>) -> Extent {
    let all_time = Gap {
        from_ms: i64::MIN,
        to_ms: i64::MAX,
        reason: GapReason::Expired,
        detail: GapDetail::None,
    };
    let mut extent = Extent {
        from_ms: i64::MAX,
        to_ms: i64::MIN,
        gaps: vec![all_time],
        ..Extent::default()
    };

    for chunk in part.chunks.iter().filter(|chunk| chunk.is_recorded) {
        let span = chunk.span;
        // A chunk includes its last millisecond, so a gap starts after it. Its start can be the end
        // of the previous chunk, unless it has only that one sample.
        let period = (span.from_ms + 1).min(span.to_ms)..span.to_ms + 1;
        let base_gaps = gaps.iter().map(|gap| gap.from_ms + 1..gap.to_ms);
        let own_gaps = span.losses.iter().map(|loss| loss.from_ms..loss.to_ms);
        let overlapping_hours = hours_outside_gaps(period, base_gaps.chain(own_gaps));

        extent.overlapping_hours.extend(overlapping_hours);
        extent.from_ms = extent.from_ms.min(span.from_ms);
        extent.to_ms = extent.to_ms.max(span.to_ms);
        extent.gaps = fill_gaps(extent.gaps, span);
        *gaps = fill_gaps(std::mem::take(gaps), span);
    }

    extent.gaps.sort_by_key(|gap| gap.from_ms);
    extent
}

/// Returns the gaps that remain under an imported chunk. The chunk's own gaps stay open. They take
/// the imported reason if the existing one is only `Expired` or `Lost`.
fn fill_gaps(gaps: Vec<Gap>, span: &ChunkSpan) -> Vec<Gap> {
    let mut open = vec![];
    for gap in gaps
        .iter()
        .filter(|gap| gap.from_ms < span.to_ms && span.from_ms < gap.to_ms)
    {
        for loss in &span.losses {
            let from_ms = gap.from_ms.max(loss.from_ms);
            let to_ms = gap.to_ms.min(loss.to_ms);
            if from_ms < to_ms {
                let use_imported_reason =
                    matches!(gap.reason, GapReason::Expired | GapReason::Lost)
                        && loss.reason != GapReason::Expired;
                let (reason, detail) = if use_imported_reason {
                    (loss.reason, GapDetail::None)
                } else {
                    (gap.reason, gap.detail.clone())
                };
                open.push(Gap {
                    from_ms,
                    to_ms,
                    reason,
                    detail,
                });
            }
        }
    }

    open.extend(subtract_range(gaps, (span.from_ms, span.to_ms)));
    open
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

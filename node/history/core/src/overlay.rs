//! Overlays imported samples on recorded ones. Imports fill gaps, and replace recorded samples that
//! have the same timestamp.
//!
//! ```text
//!   recorded   . . . . .  no owner  . . . .
//!   imported         x x x x x x
//! ```

use crate::gap::{Gap, GapDetail, GapReason};
use crate::query::{SampleRun, TagPart, TagPiece};
use crate::rows::{Rollup, Rows};
use crate::span::ChunkSpan;
use crate::stored_value::QualityByte;
use crate::trend::{HOUR_MS, roll_up};
use std::collections::BTreeMap;
use std::ops::Range;

/// Overlays imported parts, given in import order, on the runs and gaps of `from <= time < to`.
pub(crate) fn apply(
    imported: &[TagPart<'_>],
    (from_ms, to_ms): (i64, i64),
    runs: &mut Vec<SampleRun>,
    gaps: &mut Vec<Gap>,
) {
    let mut rollups_by_run: BTreeMap<usize, RollupsByHour> = BTreeMap::new();
    for part in imported {
        let spans = part
            .chunks
            .iter()
            .filter(|chunk| chunk.is_recorded)
            .map(|chunk| chunk.span);
        *gaps = spans.fold(std::mem::take(gaps), fill_gaps);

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

            overlay_rows(
                &mut runs[index].rows,
                rollups_by_run.entry(index).or_default(),
                rows,
                if ends_before_range { until - 1 } else { 0 }..until,
            );
        }
    }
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

fn hour(time_ms: i64) -> i64 {
    time_ms.div_euclid(HOUR_MS)
}

/// Finds the rollup of an hour in rows that only grow. It is kept from one overlay to the next,
/// because a trend over years has an imported part for each day.
#[derive(Default)]
pub(crate) struct RollupsByHour {
    rows: BTreeMap<i64, usize>,
    /// The first row that has not been indexed.
    next_row: usize,
}

impl RollupsByHour {
    fn add_new_rows(&mut self, base: &Rows) {
        for (row, _) in base.rollups.range(self.next_row..) {
            self.rows.insert(hour(base.time_ms[*row]), *row);
        }
        self.next_row = base.len();
    }
}

/// Adds imported rows to `base`. If `base` has only a rollup for an hour, the imported rows of that
/// hour are merged into it.
pub(crate) fn overlay_rows(
    base: &mut Rows,
    base_rollups: &mut RollupsByHour,
    overlay: &Rows,
    rows: Range<usize>,
) {
    if base.rollups.is_empty() {
        return base.extend(overlay, rows);
    }

    base_rollups.add_new_rows(base);

    let mut from = rows.start;
    while from < rows.end {
        let current_hour = hour(overlay.time_ms[from]);
        let until = (from..rows.end)
            .find(|row| hour(overlay.time_ms[*row]) != current_hour)
            .unwrap_or(rows.end);

        let mut part = Rows::default();
        part.extend(overlay, from..until);
        let next = overlay
            .time_ms
            .get(until)
            .map_or(overlay.time_ms[until - 1] + 1, |next| {
                (*next).min((current_hour + 1) * HOUR_MS)
            });
        let imported = roll_up(&part, &[], overlay.time_ms[from], next, HOUR_MS);

        match (
            base_rollups.rows.get(&current_hour),
            imported.rollups.get(&0),
        ) {
            (Some(base_row), Some(rollup)) if imported.value[0].is_finite() => merge_rollup(
                base,
                *base_row,
                imported.value[0],
                imported.quality_byte[0],
                *rollup,
            ),
            _ => base.extend(overlay, from..until),
        }
        from = until;
    }
}

/// Merges an imported rollup into a recorded one. The import is weighted by its `held_ms`, and the
/// recorded mean by the rest of the hour.
#[expect(
    clippy::cast_precision_loss,
    reason = "an hour in milliseconds is exact in an f64"
)]
fn merge_rollup(
    base: &mut Rows,
    row: usize,
    mean: f64,
    quality_byte: QualityByte,
    imported: Rollup,
) {
    let Some(recorded) = base.rollups.get_mut(&row) else {
        return;
    };

    let rest_ms = if base.value[row].is_finite() {
        (HOUR_MS as f64 - imported.held_ms).clamp(0.0, recorded.held_ms)
    } else {
        0.0
    };
    let held_ms = imported.held_ms + rest_ms;

    // A remainder of less than a second is a rounding error.
    if rest_ms < 1_000.0 || held_ms <= 0.0 {
        base.value[row] = mean;
        base.quality_byte[row] = quality_byte;
        *recorded = imported;
        return;
    }

    base.value[row] = (mean * imported.held_ms + base.value[row] * rest_ms) / held_ms;
    base.quality_byte[row] = if quality_byte.quality_code() > base.quality_byte[row].quality_code()
    {
        quality_byte
    } else {
        base.quality_byte[row]
    };
    *recorded = Rollup {
        min: imported.min.min(recorded.min),
        max: imported.max.max(recorded.max),
        held_ms,
        ..imported
    };
}

//! Overlays rows on hours of which only a rollup remains.
//!
//! A rollup cannot be separated into its samples. The result is therefore exact only if the overlay
//! replaces all of them, or lies in their gaps. Any other hour is an estimate, and is uncertain.

use crate::gap::Gap;
use crate::rows::{Rollup, Rows};
use crate::stored_value::QualityByte;
use crate::trend::{HOUR_MS, roll_up};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A difference of less than a second is a rounding error.
const TOLERANCE_MS: f64 = 1_000.0;
#[expect(
    clippy::cast_precision_loss,
    reason = "an hour in milliseconds is exact in an f64"
)]
const WHOLE_HOUR_MS: f64 = HOUR_MS as f64;

fn hour_of(time_ms: i64) -> i64 {
    time_ms.div_euclid(HOUR_MS)
}

/// The time that an overlay covers.
#[derive(Default)]
pub(crate) struct Extent {
    /// When the overlay starts.
    pub(crate) from_ms: i64,
    /// Where the overlay has no data, sorted by time.
    pub(crate) gaps: Vec<Gap>,
    /// The hours in which the overlay covers a time for which the base has data too.
    pub(crate) overlapping_hours: BTreeSet<i64>,
}

/// Returns the hours in which a part of `period` lies in none of the `gaps`.
pub(crate) fn hours_outside_gaps(
    period: Range<i64>,
    gaps: impl Iterator<Item = Range<i64>>,
) -> Vec<i64> {
    let mut gaps: Vec<Range<i64>> = gaps
        .filter(|gap| gap.start < period.end && period.start < gap.end)
        .collect();
    gaps.push(period.end..period.end);
    gaps.sort_by_key(|gap| gap.start);

    let mut hours = vec![];
    let mut from_ms = period.start;
    for gap in gaps {
        if from_ms < gap.start {
            hours.extend(hour_of(from_ms)..=hour_of(gap.start - 1));
        }
        from_ms = from_ms.max(gap.end);
    }
    hours
}

/// Finds the rollups of an hour in rows that only grow. It is kept from one overlay to the next,
/// because a trend over years has an imported part for each day.
#[derive(Default)]
pub(crate) struct RollupsByHour {
    /// An hour has several rows if its samples were in several files.
    rows: BTreeMap<i64, Vec<usize>>,
    /// The first row that has not been indexed.
    next_row: usize,
    /// The rows from this one on were added by overlays.
    first_imported_row: Option<usize>,
}

impl RollupsByHour {
    fn add_new_rows(&mut self, base: &Rows) {
        for (row, _) in base.rollups.range(self.next_row..) {
            let hour = hour_of(base.time_ms[*row]);
            self.rows.entry(hour).or_default().push(*row);
        }
        self.next_row = base.len();
    }
}

/// Adds a range of `overlay` to `base`. If `base` has only a rollup for an hour, the overlay's rows
/// of that hour are merged into it.
pub(crate) fn overlay_rows(
    base: &mut Rows,
    base_rollups: &mut RollupsByHour,
    overlay: &Rows,
    rows: Range<usize>,
    extent: &Extent,
) {
    let first_imported_row = *base_rollups.first_imported_row.get_or_insert(base.len());
    if base.rollups.is_empty() {
        return base.extend(overlay, rows);
    }

    base_rollups.add_new_rows(base);

    let mut from = rows.start;
    while from < rows.end {
        let hour = hour_of(overlay.time_ms[from]);
        let until = (from..rows.end)
            .find(|row| hour_of(overlay.time_ms[*row]) != hour)
            .unwrap_or(rows.end);

        if let Some(base_rows) = base_rollups.rows.get(&hour)
            && let Some(new) = Hour::from_overlay(overlay, from..until, extent)
        {
            let overlaps = extent.overlapping_hours.contains(&hour);
            merge_hour(base, base_rows, first_imported_row, new, overlaps);
        } else {
            base.extend(overlay, from..until);
        }
        from = until;
    }
}

/// The rollup of one hour.
#[derive(Clone, Copy)]
struct Hour {
    from_ms: i64,
    mean: f64,
    quality_byte: QualityByte,
    rollup: Rollup,
}

impl Hour {
    fn read(rows: &Rows, row: usize) -> Option<Self> {
        let rollup = *rows.rollups.get(&row)?;
        Some(Self {
            from_ms: rows.time_ms[row],
            mean: rows.value[row],
            quality_byte: rows.quality_byte[row],
            rollup,
        })
    }

    fn write(self, rows: &mut Rows, row: usize) {
        rows.value[row] = self.mean;
        rows.quality_byte[row] = self.quality_byte;
        rows.rollups.insert(row, self.rollup);
    }

    /// Aggregates the overlay's rows of one hour. Returns `None` if they have no mean.
    fn from_overlay(overlay: &Rows, rows: Range<usize>, extent: &Extent) -> Option<Self> {
        let first_ms = overlay.time_ms[rows.start];
        let hour_start_ms = hour_of(first_ms) * HOUR_MS;

        // The last sample of an earlier hour holds into this one, unless a gap ends it.
        let (first_row, from_ms) = if overlay.rollups.contains_key(&rows.start) {
            (rows.start, first_ms)
        } else {
            let from_ms = extent.from_ms.clamp(hour_start_ms, first_ms);
            (rows.start.saturating_sub(1), from_ms)
        };
        let to_ms = match overlay.time_ms.get(rows.end) {
            Some(next_ms) => (*next_ms).min(hour_start_ms + HOUR_MS),
            None => overlay.time_ms[rows.end - 1] + 1,
        };

        let mut part = Rows::default();
        part.extend(overlay, first_row..rows.end);
        let rolled_up = roll_up(&part, &extent.gaps, from_ms, to_ms, HOUR_MS);
        Self::read(&rolled_up, 0).filter(|hour| hour.mean.is_finite())
    }

    fn has_same_period(self, other: Self) -> bool {
        let difference_ms = (self.rollup.held_ms - other.rollup.held_ms).abs();
        self.from_ms == other.from_ms && difference_ms < TOLERANCE_MS
    }
}

/// Merges `new` into the rollups of its hour. `overlaps` tells whether both have data for some time.
fn merge_hour(
    base: &mut Rows,
    base_rows: &[usize],
    first_imported_row: usize,
    new: Hour,
    overlaps: bool,
) {
    let Some((last_row, earlier_rows)) = base_rows.split_last() else {
        return;
    };
    let Some(old) = Hour::read(base, *last_row) else {
        return;
    };

    let uncovered_ms = WHOLE_HOUR_MS - new.rollup.held_ms;
    if uncovered_ms < TOLERANCE_MS {
        // The earlier rows cannot be removed, because rows are found by their index.
        let mut without_weight = new;
        without_weight.rollup.held_ms = 0.0;
        for row in earlier_rows {
            without_weight.write(base, *row);
        }
        return new.write(base, *last_row);
    }

    let rest_ms = uncovered_ms.min(old.rollup.held_ms);
    let has_no_rest = rest_ms < TOLERANCE_MS || !old.mean.is_finite();
    let is_old_imported = *last_row >= first_imported_row;
    let is_imported_again = is_old_imported && overlaps && new.has_same_period(old);
    let is_replaced = has_no_rest || is_imported_again;
    let mut merged = if is_replaced {
        new
    } else {
        weighted(new, old, rest_ms)
    };

    let has_old_samples = !is_replaced || !earlier_rows.is_empty();
    if overlaps && has_old_samples {
        merged.quality_byte = merged.quality_byte.worse(QualityByte::ESTIMATE);
    }
    merged.write(base, *last_row);
}

/// Combines two rollups. `new` is weighted by its own duration, and `old` by `old_ms`.
fn weighted(new: Hour, old: Hour, old_ms: f64) -> Hour {
    let held_ms = new.rollup.held_ms + old_ms;
    let area = new.mean * new.rollup.held_ms + old.mean * old_ms;

    Hour {
        from_ms: old.from_ms,
        mean: area / held_ms,
        quality_byte: old.quality_byte.worse(new.quality_byte),
        rollup: Rollup {
            min: new.rollup.min.min(old.rollup.min),
            max: new.rollup.max.max(old.rollup.max),
            held_ms,
            ..new.rollup
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored_value::StoredValue;
    use crate::trend::trend;

    fn push_half_hours(rows: &mut Rows, half_hours: Range<i32>, mean: f64) {
        let rollup = Rollup {
            min: mean,
            max: mean,
            held_ms: f64::from(half_hours.end - half_hours.start) * WHOLE_HOUR_MS / 2.0,
            interval_ms: HOUR_MS,
        };
        let from_ms = i64::from(half_hours.start) * HOUR_MS / 2;
        let stored = StoredValue::from_columns(Some(mean), None, 1);
        rows.push_rollup(from_ms, stored, rollup);
    }

    #[test]
    fn whole_hour_replaces_the_rollups_of_several_files() {
        let mut base = Rows::default();
        push_half_hours(&mut base, 0..1, 10.0);
        push_half_hours(&mut base, 1..2, 11.0);
        let mut overlay = Rows::default();
        push_half_hours(&mut overlay, 0..2, 20.0);

        let mut index = RollupsByHour::default();
        overlay_rows(&mut base, &mut index, &overlay, 0..1, &Extent::default());

        let trend = trend(&base, &[], 0, HOUR_MS, HOUR_MS);
        assert_eq!([trend.mean, trend.min, trend.max], [[20.0]; 3]);
        assert_eq!(trend.held_ms, [WHOLE_HOUR_MS]);
    }

    #[test]
    fn only_hours_with_time_outside_the_gaps_are_listed() {
        let gaps = [3 * HOUR_MS..i64::MAX, 1..2 * HOUR_MS, 5..9];
        let hours = hours_outside_gaps(0..5 * HOUR_MS, gaps.into_iter());
        assert_eq!(hours, [0, 2]);
    }
}

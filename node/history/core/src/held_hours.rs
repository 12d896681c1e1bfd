//! Follows a value through the hourly rollups in which it only holds. If a correction has changed
//! that value, all of them are wrong, and so is the start of the hour with the next sample.
//!
//! ```text
//!   samples     . .  x                             .  .
//!   hours     [ inexact ][  held  ][  held  ][ starts with it ][ exact ]
//! ```
//!
//! A rollup does not tell a held value from an equal sample on the full hour. Both count as held.

use crate::hourly::BEFORE_MIDNIGHT_MS_MAX;
use crate::query::TagPart;
use crate::rows::{Rollup, Rows};
use crate::summary::SAMPLE_WEIGHT_MS;
use crate::trend::HOUR_MS;
use std::collections::BTreeMap;
use std::ops::Range;

/// The time that the rollups of a held hour cover at least. The last seconds of a day can belong to
/// the next day's samples.
#[expect(
    clippy::cast_precision_loss,
    reason = "an hour in milliseconds is exact in an f64"
)]
const HELD_MS_MIN: f64 = (HOUR_MS - BEFORE_MIDNIGHT_MS_MAX) as f64;

struct HourlyRow {
    from_ms: i64,
    is_bad: bool,
    rollup: Rollup,
}

impl HourlyRow {
    /// Returns the value of a rollup that has one step. Each usable step adds its weight to
    /// `held_ms`.
    fn only_value(&self) -> Option<f64> {
        let Rollup {
            min, max, held_ms, ..
        } = self.rollup;
        let has_one_weight = (held_ms.fract() - SAMPLE_WEIGHT_MS).abs() < SAMPLE_WEIGHT_MS / 2.0;
        (has_one_weight && !self.is_bad && min.total_cmp(&max).is_eq()).then_some(min)
    }
}

/// The hourly rollups of a tag, by their hour since 1970.
#[derive(Default)]
pub(crate) struct HeldHours(BTreeMap<i64, Vec<HourlyRow>>);

impl HeldHours {
    /// Adds the hourly rollups among a range of rows.
    pub(crate) fn add(&mut self, rows: &Rows, range: Range<usize>) {
        for (&row, &rollup) in rows.rollups.range(range) {
            if rollup.interval_ms == HOUR_MS {
                let from_ms = rows.time_ms[row];
                let is_bad = rows.quality_byte[row].is_bad();
                let of_hour = self.0.entry(from_ms.div_euclid(HOUR_MS)).or_default();
                of_hour.push(HourlyRow {
                    from_ms,
                    is_bad,
                    rollup,
                });
            }
        }
    }

    /// Returns the value of an hour whose rollups show no sample.
    fn only_value(&self, hour: i64) -> Option<f64> {
        let rows = self.0.get(&hour)?;
        let value = rows.first()?.only_value()?;
        rows.iter()
            .all(|row| row.only_value() == Some(value))
            .then_some(value)
    }

    /// Returns whether one value holds from the start of an hour to its end.
    pub(crate) fn is_held(&self, hour: i64) -> bool {
        let rows = self.0.get(&hour).into_iter().flatten();
        let held_ms: f64 = rows.map(|row| row.rollup.held_ms).sum();
        held_ms >= HELD_MS_MIN && self.only_value(hour).is_some()
    }

    /// Returns whether an hour shows no sample, and the next one may start with its value.
    pub(crate) fn passes_value_on(&self, hour: i64) -> bool {
        let Some(value) = self.only_value(hour) else {
            return false;
        };

        let mut next = self.0.get(&(hour + 1)).into_iter().flatten();
        next.any(
            |HourlyRow {
                 from_ms, rollup, ..
             }| {
                from_ms % HOUR_MS == 0 && (rollup.min..=rollup.max).contains(&value)
            },
        )
    }
}

/// Returns the start of the hours through which the value at `from_ms` only holds, as far as these
/// parts have their rollups. Returns `from_ms` if there are none.
pub fn held_since_ms<'p>(parts: impl Iterator<Item = &'p TagPart<'p>>, from_ms: i64) -> i64 {
    let mut hours = HeldHours::default();
    let mut last_sample_ms = None;
    for part in parts {
        for piece in &part.pieces {
            let until = piece.rows.first_row_from(from_ms.saturating_add(1));
            if part.is_hourly {
                hours.add(&piece.rows, 0..until);
            } else {
                last_sample_ms = last_sample_ms.max(piece.rows.time_ms[..until].last().copied());
            }
        }
    }
    let Some((&last_hour, _)) = hours.0.last_key_value() else {
        return from_ms;
    };

    // The value of the last rollup also holds into the following days, until their first sample.
    let ends_earlier = last_hour < from_ms.div_euclid(HOUR_MS);
    let has_later_sample = last_sample_ms >= Some((last_hour + 1) * HOUR_MS);
    if ends_earlier && (has_later_sample || hours.only_value(last_hour).is_none()) {
        return from_ms;
    }

    let mut first_hour = last_hour;
    while hours.passes_value_on(first_hour - 1) {
        first_hour -= 1;
    }

    if first_hour < from_ms.div_euclid(HOUR_MS) {
        first_hour * HOUR_MS
    } else {
        from_ms
    }
}

//! Downsamples rows into intervals, each with its minimum, maximum and time-weighted mean.
//!
//! The history mostly records changes, so an unweighted mean would overweight busy periods. A value
//! holds until the next sample or gap. Intervals are aligned to multiples of their length since
//! 1970, so that a scrolling trend does not flicker.

use crate::files::DAY_MS;
use crate::gap::Gap;
use crate::rows::{Rollup, Rows};
use crate::stored_value::{QualityByte, StoredValue};
use std::ops::Range;

/// Interval lengths that are easy to read on an axis, in milliseconds. Longer intervals are whole
/// days.
const LENGTHS_MS: [i64; 22] = [
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 15_000, 30_000, 60_000, 120_000, 300_000, 600_000,
    900_000, 1_800_000, 3_600_000, 7_200_000, 10_800_000, 14_400_000, 21_600_000, 43_200_000,
    DAY_MS,
];
/// The interval of the long-term rollups.
pub const HOUR_MS: i64 = 3_600_000;
/// The interval of the rollups that are embedded in a sample file. All longer query intervals are
/// multiples of it.
pub const FINE_ROLLUP_MS: i64 = 300_000;

/// The weight that each sample has in addition to its duration, so that a value that lasted less
/// than a millisecond counts too.
pub(crate) const SAMPLE_WEIGHT_MS: f64 = 1e-3;

/// A downsampled series as columns, with one row per interval.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trend {
    /// Length of each interval, in milliseconds.
    pub interval_ms: i64,
    /// The start of each interval. Intervals without data are omitted.
    pub time_ms: Vec<i64>,
    /// The time-weighted mean.
    pub mean: Vec<f64>,
    pub min: Vec<f64>,
    pub max: Vec<f64>,
    /// The worst quality of any sample in the interval.
    pub quality_byte: Vec<QualityByte>,
    /// How long a value was known, in milliseconds.
    pub held_ms: Vec<f64>,
}

/// Returns the shortest interval that divides `span_ms` into at most `points_max` rows.
pub fn interval_ms(span_ms: i64, points_max: u32) -> i64 {
    // Reserve one row, because the first interval may start before the range.
    let interval_min_ms = span_ms / i64::from(points_max).saturating_sub(1).max(1);
    LENGTHS_MS
        .into_iter()
        .find(|length| *length > interval_min_ms)
        .unwrap_or((interval_min_ms / DAY_MS + 1) * DAY_MS)
}

/// The running aggregate of one interval.
#[derive(Clone, Copy)]
struct Interval {
    start_ms: i64,
    held_ms: f64,
    area: f64,
    min: f64,
    max: f64,
    worst: QualityByte,
}

/// Downsamples the rows of `from <= time < to` into intervals of `interval_ms`.
pub fn trend(rows: &Rows, gaps: &[Gap], from_ms: i64, to_ms: i64, interval_ms: i64) -> Trend {
    let mut trend = Trend {
        interval_ms,
        ..Trend::default()
    };
    let mut open: Option<Interval> = None;
    let mut gaps = gaps.iter().peekable();
    let mut rollups = rows.rollups.iter().peekable();

    for (row, (time, quality_byte)) in rows.time_ms.iter().zip(&rows.quality_byte).enumerate() {
        if let Some((_, rollup)) = rollups.next_if(|(at, _)| **at == row) {
            // Only a sample carries its value into the range. A rollup that ends before the range
            // is skipped.
            if rows.end(row) <= from_ms {
                continue;
            }
            let start_ms = (*time).max(from_ms).div_euclid(interval_ms) * interval_ms;
            if open.is_some_and(|open| open.start_ms != start_ms) {
                trend.close(open.take());
            }
            open.get_or_insert(Interval::new(start_ms)).add_rollup(
                rows.value[row],
                *quality_byte,
                rollup,
            );
            continue;
        }

        let next = rows
            .time_ms
            .get(row + 1)
            .copied()
            .unwrap_or(to_ms)
            .min(to_ms);
        if next <= from_ms {
            continue;
        }

        while gaps.next_if(|gap| gap.to_ms <= *time).is_some() {}
        // A sample inside a gap is valid, but its value does not hold beyond its own timestamp.
        let end = gaps
            .peek()
            .map_or(next, |gap| next.min(gap.from_ms.max(time + 1)));
        if end <= from_ms {
            continue;
        }

        let mut at = (*time).max(from_ms);
        loop {
            let start_ms = match &open {
                Some(open) if (open.start_ms..open.start_ms + interval_ms).contains(&at) => {
                    open.start_ms
                }
                _ => {
                    trend.close(open.take());
                    at.div_euclid(interval_ms) * interval_ms
                }
            };
            let until = end.min(start_ms + interval_ms).max(at);
            open.get_or_insert(Interval::new(start_ms)).add(
                rows.value[row],
                *quality_byte,
                until - at,
            );
            at = until;
            if at >= end {
                break;
            }
        }
    }

    trend.close(open);
    trend
}

/// Downsamples into rollup rows, which are stored to outlive the samples or to be read instead of
/// them. Text values have no mean, so their changes are kept instead.
pub fn roll_up(rows: &Rows, gaps: &[Gap], from_ms: i64, to_ms: i64, interval_ms: i64) -> Rows {
    let mut result = Rows::default();
    if !rows.text.is_empty() {
        let is_repetition = |row: usize| {
            row > 0
                && rows.text.get(&row) == rows.text.get(&(row - 1))
                && rows.quality_byte[row] == rows.quality_byte[row - 1]
        };
        (0..rows.len())
            .filter(|row| !is_repetition(*row))
            .for_each(|row| result.extend(rows, row..row + 1));
        return result;
    }

    let trend = trend(rows, gaps, from_ms, to_ms, interval_ms);
    for (row, time) in trend.time_ms.iter().enumerate() {
        let mean = Some(trend.mean[row]).filter(|mean| !mean.is_nan());
        let rollup = Rollup {
            min: trend.min[row],
            max: trend.max[row],
            held_ms: trend.held_ms[row],
            interval_ms,
        };
        // An interval may be split across two files, so the timestamp must not precede `from_ms`.
        let period = (*time).max(from_ms)..time + interval_ms;
        result.push_rollup(
            start_after_gap(rows, gaps, period),
            StoredValue::from_columns(mean, None, trend.quality_byte[row].quality_code()),
            rollup,
        );
    }

    result
}

/// Returns the start of `period`, or the time of its first sample if it starts in a gap.
fn start_after_gap(rows: &Rows, gaps: &[Gap], period: Range<i64>) -> i64 {
    let next_gap = gaps.get(gaps.partition_point(|gap| gap.to_ms <= period.start));
    if next_gap.is_none_or(|gap| gap.from_ms > period.start) {
        return period.start;
    }

    let first_row = rows.time_ms.partition_point(|time| *time < period.start);
    let first_ms = rows.time_ms.get(first_row).copied();
    first_ms
        .filter(|time| period.contains(time))
        .unwrap_or(period.start)
}

impl Interval {
    const fn new(start_ms: i64) -> Self {
        Self {
            start_ms,
            held_ms: 0.0,
            area: 0.0,
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            worst: QualityByte(1),
        }
    }

    fn add_rollup(&mut self, mean: f64, worst: QualityByte, rollup: &Rollup) {
        self.worst = self.worst.worse(worst);
        if mean.is_finite() {
            self.held_ms += rollup.held_ms;
            self.area += rollup.held_ms * mean;
            self.min = self.min.min(rollup.min);
            self.max = self.max.max(rollup.max);
        }
    }

    #[expect(
        clippy::cast_precision_loss,
        reason = "an interval is shorter than 2^53 ms"
    )]
    fn add(&mut self, value: f64, quality_byte: QualityByte, held_ms: i64) {
        self.worst = self.worst.worse(quality_byte);
        if !quality_byte.is_usable_number() || !value.is_finite() {
            return;
        }

        let held = held_ms.max(0) as f64 + SAMPLE_WEIGHT_MS;
        self.held_ms += held;
        self.area += held * value;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
    }
}

impl Trend {
    fn close(&mut self, interval: Option<Interval>) {
        let Some(interval) = interval else { return };
        let is_known = interval.held_ms > 0.0;
        self.time_ms.push(interval.start_ms);
        // Rounding must not move the mean outside the minimum and maximum.
        self.mean.push(if is_known {
            (interval.area / interval.held_ms).clamp(interval.min, interval.max)
        } else {
            f64::NAN
        });
        self.min
            .push(if is_known { interval.min } else { f64::NAN });
        self.max
            .push(if is_known { interval.max } else { f64::NAN });
        self.quality_byte.push(interval.worst);
        self.held_ms.push(interval.held_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use crate::stored_value::StoredValue;
    use labkeeper_model::{BadReason, Quality, Value};

    fn rows(samples: &[(i64, f64)]) -> Rows {
        let mut rows = Rows::default();
        samples.iter().for_each(|(time, value)| {
            rows.push(
                *time,
                StoredValue::new(Some(&Value::F64(*value)), Quality::Good),
            )
        });
        rows
    }

    #[test]
    fn value_that_a_gap_has_ended_does_not_reach_into_the_range() {
        let gap = Gap {
            from_ms: 5,
            to_ms: 15,
            reason: GapReason::Lost,
            detail: GapDetail::None,
        };
        let trend = trend(&rows(&[(0, 99.0), (15, 20.0)]), &[gap], 10, 20, 10);
        assert_eq!(trend.max, [20.0]);
    }

    #[test]
    fn every_bad_quality_is_worse_than_an_uncertain_one() {
        let bad = Quality::Bad(BadReason::Timeout);
        let uncertain = Quality::Uncertain(labkeeper_model::UncertainReason::Source);
        let mut rows = Rows::default();
        for (time, quality) in (0..).zip([uncertain, bad, uncertain, Quality::Good]) {
            rows.push(time, StoredValue::new(Some(&Value::F64(1.0)), quality));
        }

        assert_eq!(trend(&rows, &[], 0, 10, 10).quality_byte[0].quality(), bad);
    }

    fn assert_near(actual: &[f64], expected: &[f64]) {
        let is_near = actual.len() == expected.len()
            && actual
                .iter()
                .zip(expected)
                .all(|(a, b)| (a - b).abs() < 1e-4);
        assert!(is_near, "{actual:?}, not {expected:?}");
    }

    #[test]
    fn mean_is_weighted_by_time() {
        // 0 for nine tenths of the second, then three quick changes.
        let trend = trend(
            &rows(&[(0, 0.0), (900, 10.0), (950, 20.0), (1_000, 5.0)]),
            &[],
            0,
            3_000,
            1_000,
        );
        assert_eq!(trend.time_ms, [0, 1_000, 2_000]);
        assert_near(&trend.mean, &[1.5, 5.0, 5.0]);
        assert_eq!(
            (trend.min, trend.max),
            (vec![0.0, 5.0, 5.0], vec![20.0, 5.0, 5.0])
        );
    }

    #[test]
    fn value_does_not_hold_through_a_gap() {
        let gap = Gap {
            from_ms: 1_500,
            to_ms: 4_500,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        };
        let trend = trend(&rows(&[(0, 1.0), (4_600, 3.0)]), &[gap], 0, 6_000, 1_000);
        assert_eq!(trend.time_ms, [0, 1_000, 4_000, 5_000]);
        assert_near(&trend.mean, &[1.0, 1.0, 3.0, 3.0]);
    }

    #[test]
    fn preceding_value_holds_from_the_start_of_the_range() {
        let trend = trend(
            &rows(&[(-50_000, 7.0), (2_500, 8.0)]),
            &[],
            1_000,
            3_000,
            1_000,
        );
        assert_eq!(trend.time_ms, [1_000, 2_000]);
        assert_near(&trend.mean, &[7.0, 7.5]);
        assert_eq!(
            super::trend(&rows(&[(0, 9.0), (1_000, 8.0)]), &[], 1_000, 3_000, 1_000).max,
            [8.0, 8.0],
            "the preceding value ended at the start of the range"
        );
    }

    #[test]
    fn bad_sample_affects_the_quality_but_not_the_aggregates() {
        let mut rows = rows(&[(0, 5.0)]);
        rows.push(
            500,
            StoredValue::new(Some(&Value::F64(99.0)), Quality::Bad(BadReason::Timeout)),
        );
        let trend = trend(&rows, &[], 0, 2_000, 1_000);
        assert_eq!(
            (trend.max[0], trend.quality_byte[0].quality()),
            (5.0, Quality::Bad(BadReason::Timeout))
        );
        assert!(trend.mean[1].is_nan());
    }

    #[test]
    #[expect(clippy::cast_precision_loss, reason = "small")]
    fn daily_trend_is_the_same_from_samples_and_from_rollups() {
        let samples: Vec<(i64, f64)> = (0..5_000)
            .map(|n| (n * 50_000, ((n * n) % 101) as f64))
            .collect();
        let rows = rows(&samples);
        let to_ms = 250_000_000;
        let gap = Gap {
            from_ms: 90_000_000,
            to_ms: 97_000_000,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        };
        let gaps = [gap];
        let expected = trend(&rows, &gaps, 0, to_ms, DAY_MS);
        // The boundary between two files lies within an hour, and the remaining data exists only as
        // samples.
        let mut first = Rows::default();
        let mut second = Rows::default();
        first.extend(&rows, 0..1_000);
        second.extend(&rows, 1_000..4_000);
        let mut mixed = roll_up(&first, &gaps, 0, 50_000_000, HOUR_MS);
        let more = roll_up(&second, &gaps, 50_000_000, 200_000_000, FINE_ROLLUP_MS);
        mixed.extend(&more, 0..more.len());
        assert!(mixed.len() < 550, "{}", mixed.len());
        mixed.extend(&rows, 4_000..5_000);
        let actual = trend(&mixed, &gaps, 0, to_ms, DAY_MS);
        assert_near(&actual.mean, &expected.mean);
        assert_eq!(
            (actual.min, actual.max, actual.time_ms),
            (expected.min, expected.max, expected.time_ms)
        );
    }

    #[test]
    fn rollup_before_the_range_is_ignored() {
        let samples: Vec<(i64, f64)> = (0..24)
            .map(|n| (n * FINE_ROLLUP_MS, if n < 12 { 9.0 } else { 1.0 }))
            .collect();
        let rollups = roll_up(&rows(&samples), &[], 0, 2 * HOUR_MS, FINE_ROLLUP_MS);
        let trend = trend(&rollups, &[], HOUR_MS, 2 * HOUR_MS, HOUR_MS);
        assert_eq!((trend.time_ms, trend.max), (vec![HOUR_MS], vec![1.0]));
    }

    #[test]
    fn text_rollup_keeps_only_changes() {
        let mut rows = Rows::default();
        for (time, text) in [
            (0, "idle"),
            (60_000, "idle"),
            (120_000, "open"),
            (180_000, "open"),
            (240_000, "idle"),
        ] {
            rows.push(
                time,
                StoredValue::new(Some(&Value::Text(text.into())), Quality::Good),
            );
        }
        assert_eq!(
            roll_up(&rows, &[], 0, 300_000, HOUR_MS).time_ms,
            [0, 120_000, 240_000]
        );
    }

    #[test]
    fn interval_respects_the_maximum_number_of_points() {
        for span in [1_000, 59_999, 3_600_000, 604_800_000, 315_360_000_000_i64] {
            for points in [1, 2, 60, 1_000] {
                let interval = interval_ms(span, points);
                let rows_max = span / interval + 2;
                assert!(
                    points == 1 || rows_max <= i64::from(points) + 1,
                    "{span} in {points}: {interval}"
                );
            }
        }
        assert_eq!(
            [interval_ms(3_600_000, 300), interval_ms(86_400_000, 1_000)],
            [15_000, 120_000]
        );
    }
}

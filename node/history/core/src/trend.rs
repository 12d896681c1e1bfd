//! Downsamples rows into intervals, each with its minimum, maximum and time-weighted mean.
//!
//! The history mostly records changes, so an unweighted mean would overweight busy periods. A value
//! holds until the next sample or gap. Intervals are aligned to multiples of their length since
//! 1970, so that a scrolling trend does not flicker.

use crate::files::DAY_MS;
use crate::gap::Gap;
use crate::query::{QueryResult, SampleRun};
use crate::rows::{Rollup, Rows};
use crate::steps::steps;
use crate::stored_value::{QualityByte, StoredValue};
use crate::summary::summarize_intervals;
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

/// Downsamples the rows of `from <= time < to` into intervals of `interval_ms`.
pub fn trend(rows: &Rows, gaps: &[Gap], from_ms: i64, to_ms: i64, interval_ms: i64) -> Trend {
    let mut trend = Trend {
        interval_ms,
        ..Trend::default()
    };

    for summary in summarize_intervals(steps(rows, gaps, from_ms..to_ms), interval_ms) {
        let start_ms = summary.from_ms.div_euclid(interval_ms) * interval_ms;
        trend.time_ms.push(start_ms);
        trend.mean.push(summary.mean());
        trend.min.push(summary.min);
        trend.max.push(summary.max);
        trend.quality_byte.push(summary.worst);
        trend.held_ms.push(summary.held_ms);
    }
    trend
}

impl QueryResult {
    /// Returns a period of this result as rollups.
    #[must_use]
    pub fn rolled_up(&self, period: Range<i64>, interval_ms: i64) -> Self {
        let roll_up_run = |run: &SampleRun| {
            let end_ms = self.end_of_run(run, period.end);
            SampleRun {
                unit: run.unit.clone(),
                kind: run.kind.clone(),
                rows: roll_up(&run.rows, &self.gaps, period.start, end_ms, interval_ms),
            }
        };

        Self {
            runs: self.runs.iter().map(roll_up_run).collect(),
            gaps: self.gaps.clone(),
        }
    }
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

    for summary in summarize_intervals(steps(rows, gaps, from_ms..to_ms), interval_ms) {
        let mean = summary.has_number().then(|| summary.mean());
        // A chunk includes its last millisecond, but the gap after it starts there.
        let reaches_end = summary.to_ms >= to_ms - 1;
        let rollup = Rollup {
            min: summary.min,
            max: summary.max,
            held_ms: summary.held_ms,
            interval_ms,
            last: summary.last().filter(|_| reaches_end),
            has_imports: false,
        };

        let mean = StoredValue::from_columns(mean, None, summary.worst.quality_code());
        result.push_rollup(summary.from_ms, mean, rollup);
    }
    result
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

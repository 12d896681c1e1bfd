//! Computes the time-weighted mean and standard deviation of a tag from all its samples.
//!
//! A long period is summarized in pieces, which are then merged. The squares are taken of the
//! distances from a piece's own mean, so a small variation of a large value keeps its digits.

use crate::files::DAY_MS;
use crate::gap::Gap;
use crate::query::QueryResult;
use crate::rows::Rows;
use crate::trend::trend;
use labkeeper_proto::v1;

/// The statistics of consecutive samples that have the same unit.
#[derive(Clone, Debug, PartialEq)]
pub struct Summary {
    unit: String,
    held_ms: f64,
    mean: f64,
    variance: f64,
    has_rollups: bool,
}

/// Summarizes the samples of `from <= time < to`. A run without a usable number is left out.
pub fn summarize(result: QueryResult, from_ms: i64, to_ms: i64) -> Vec<Summary> {
    let mut summaries = vec![];
    let mut runs = result.runs.into_iter().peekable();
    while let Some(mut run) = runs.next() {
        let until_ms = runs
            .peek()
            .and_then(|next| next.rows.time_ms.first().copied())
            .unwrap_or(to_ms);
        let Some((held_ms, mean)) = weighted_mean(&run.rows, &result.gaps, from_ms, until_ms)
        else {
            continue;
        };

        for value in &mut run.rows.value {
            *value = (*value - mean).powi(2);
        }
        for (row, rollup) in &mut run.rows.rollups {
            rollup.min = run.rows.value[*row];
            rollup.max = run.rows.value[*row];
        }
        let variance = weighted_mean(&run.rows, &result.gaps, from_ms, until_ms)
            .map_or(f64::NAN, |(_, variance)| variance);

        let has_rollups = run
            .rows
            .rollups
            .keys()
            .any(|row| run.rows.end(*row) > from_ms);
        append(
            &mut summaries,
            Summary {
                unit: run.unit,
                held_ms,
                mean,
                variance,
                has_rollups,
            },
        );
    }

    summaries
}

/// Returns for how long a value was known, and the mean over that time.
fn weighted_mean(rows: &Rows, gaps: &[Gap], from_ms: i64, to_ms: i64) -> Option<(f64, f64)> {
    let days = trend(rows, gaps, from_ms, to_ms, DAY_MS);
    let known = days
        .held_ms
        .into_iter()
        .zip(days.mean)
        .filter(|(held_ms, _)| *held_ms > 0.0);
    known.reduce(|(total_ms, mean), (held_ms, next)| {
        (
            total_ms + held_ms,
            mean + (next - mean) * held_ms / (total_ms + held_ms),
        )
    })
}

/// Appends the summary of a later period. It is merged with the last one if the unit is the same.
pub fn append(summaries: &mut Vec<Summary>, next: Summary) {
    let Some(last) = summaries.last_mut().filter(|last| last.unit == next.unit) else {
        summaries.push(next);
        return;
    };

    last.held_ms += next.held_ms;
    let share = next.held_ms / last.held_ms;
    let step = next.mean - last.mean;
    last.mean += share * step;
    last.variance += share * (next.variance - last.variance) + share * (1.0 - share) * step * step;
    last.has_rollups |= next.has_rollups;
}

/// Returns one message for each summary. A tag without a summary gets one message that has only its
/// name.
pub fn messages(tag: &str, summaries: Vec<Summary>) -> Vec<v1::TagHistory> {
    let empty = v1::TagHistory {
        tag: tag.to_owned(),
        ..Default::default()
    };
    if summaries.is_empty() {
        return vec![empty];
    }

    let encode = |Summary {
                      unit,
                      held_ms,
                      mean,
                      variance,
                      has_rollups,
                  }| {
        let summary = v1::HistorySummary {
            mean,
            standard_deviation: variance.sqrt(),
            held_ms,
            has_rollups,
        };
        v1::TagHistory {
            unit,
            summary: Some(summary),
            ..empty.clone()
        }
    };

    summaries.into_iter().map(encode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use crate::query::SampleRun;
    use crate::stored_value::StoredValue;
    use crate::trend::{HOUR_MS, roll_up};
    use labkeeper_model::{BadReason, Quality, Value};

    fn run(unit: &str, samples: &[(i64, f64)]) -> SampleRun {
        let mut rows = Rows::default();
        samples.iter().for_each(|(time, value)| {
            rows.push(
                *time,
                StoredValue::new(Some(&Value::F64(*value)), Quality::Good),
            )
        });
        SampleRun {
            unit: unit.into(),
            kind: "f64".into(),
            rows,
        }
    }

    fn of_runs(runs: Vec<SampleRun>, from_ms: i64, to_ms: i64) -> Vec<Summary> {
        summarize(QueryResult { runs, gaps: vec![] }, from_ms, to_ms)
    }

    fn assert_figures(summary: &Summary, mean: f64, deviation: f64) {
        assert!(
            (summary.mean - mean).abs() < 1e-4
                && (summary.variance.sqrt() - deviation).abs() < 1e-4,
            "{summary:?}"
        );
    }

    #[test]
    fn values_are_weighted_by_time_and_a_large_offset_costs_no_digits() {
        for offset in [0.0, 1e10] {
            let summaries = of_runs(
                vec![run("Hz", &[(-5_000, offset), (9_000, offset + 10.0)])],
                0,
                10_000,
            );
            assert_figures(&summaries[0], offset + 1.0, 3.0);
        }
    }

    #[test]
    fn gaps_and_bad_readings_do_not_count() {
        let mut samples = run("K", &[(0, 1.0), (5_000, 3.0)]);
        samples.rows.push(
            6_000,
            StoredValue::new(Some(&Value::F64(99.0)), Quality::Bad(BadReason::Timeout)),
        );
        let gaps = vec![Gap {
            from_ms: 1_000,
            to_ms: 5_000,
            reason: GapReason::NoOwner,
            detail: GapDetail::None,
        }];
        assert_figures(
            &summarize(
                QueryResult {
                    runs: vec![samples],
                    gaps,
                },
                0,
                9_000,
            )[0],
            2.0,
            1.0,
        );
    }

    #[test]
    fn merged_pieces_equal_the_whole() {
        let samples = [
            (0, 2.0),
            (1_000, 4.0),
            (4_000, 5.0),
            (6_000, 7.0),
            (7_000, 9.0),
        ];
        assert_figures(&of_runs(vec![run("K", &samples)], 0, 8_000)[0], 5.0, 2.0);
        let mut merged = of_runs(vec![run("K", &samples[..2])], 0, 2_500);
        append(
            &mut merged,
            of_runs(vec![run("K", &samples[1..])], 2_500, 8_000).remove(0),
        );
        assert_eq!(merged.len(), 1);
        assert_figures(&merged[0], 5.0, 2.0);
    }

    #[test]
    fn each_unit_has_its_own_summary() {
        let summaries = of_runs(
            vec![
                run("K", &[(0, 1.0), (1_000, 3.0)]),
                run("mK", &[(2_000, 500.0)]),
            ],
            0,
            9_000,
        );
        assert_figures(&summaries[0], 2.0, 1.0);
        assert_figures(&summaries[1], 500.0, 0.0);
    }

    #[test]
    fn hourly_means_are_flagged() {
        let mut hours = run("K", &[(0, 0.0), (HOUR_MS / 2, 2.0), (HOUR_MS, 5.0)]);
        assert!(!of_runs(vec![hours.clone()], 0, 2 * HOUR_MS)[0].has_rollups);
        hours.rows = roll_up(&hours.rows, &[], 0, 2 * HOUR_MS, HOUR_MS);
        let summaries = of_runs(vec![hours], 0, 2 * HOUR_MS);
        assert!(summaries[0].has_rollups);
        assert_figures(&summaries[0], 3.0, 2.0);
    }
}

//! The time-weighted mean and standard deviation of a tag. A long period is added in pieces.

use crate::query::QueryResult;
use crate::summary::Summary;
use labkeeper_proto::v1;
use std::ops::Range;

/// A summary for each run of samples that have the same unit, with that unit.
#[derive(Clone, Debug, Default)]
pub struct Statistics(Vec<(String, Summary)>);

impl Statistics {
    /// Summarizes a period. A run without a usable number is left out.
    pub fn of(result: &QueryResult, period: Range<i64>) -> Self {
        let mut statistics = Self::default();
        for step in result.steps(period) {
            let summary = Summary::of(&step);
            if summary.has_number() {
                statistics.add(step.unit, &summary);
            }
        }
        statistics
    }

    /// Adds the statistics of a later period.
    pub fn append(&mut self, later: &Self) {
        for (unit, summary) in &later.0 {
            self.add(unit, summary);
        }
    }

    fn add(&mut self, unit: &str, later: &Summary) {
        match self.0.last_mut().filter(|(last_unit, _)| last_unit == unit) {
            Some((_, summary)) => summary.append(later),
            None => self.0.push((unit.to_owned(), *later)),
        }
    }

    /// Returns one message for each summary. A tag without a summary gets one message that has only
    /// its name.
    pub fn into_messages(self, tag: &str) -> Vec<v1::TagHistory> {
        let empty = v1::TagHistory {
            tag: tag.to_owned(),
            ..Default::default()
        };
        if self.0.is_empty() {
            return vec![empty];
        }

        let encode = |(unit, summary): (String, Summary)| v1::TagHistory {
            unit,
            summary: Some(v1::HistorySummary {
                mean: summary.mean(),
                standard_deviation: summary.standard_deviation(),
                held_ms: summary.held_ms,
                has_rollups: summary.has_rollups,
            }),
            ..empty.clone()
        };
        self.0.into_iter().map(encode).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{Gap, GapDetail, GapReason};
    use crate::query::SampleRun;
    use crate::rows::Rows;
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

    fn of_runs(runs: Vec<SampleRun>, from_ms: i64, to_ms: i64) -> Vec<(String, Summary)> {
        Statistics::of(&QueryResult { runs, gaps: vec![] }, from_ms..to_ms).0
    }

    fn assert_figures((_, summary): &(String, Summary), mean: f64, deviation: f64) {
        assert!(
            (summary.mean() - mean).abs() < 1e-4
                && (summary.standard_deviation() - deviation).abs() < 1e-4,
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
        let result = QueryResult {
            runs: vec![samples],
            gaps,
        };
        assert_figures(&Statistics::of(&result, 0..9_000).0[0], 2.0, 1.0);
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
        let mut merged = Statistics(of_runs(vec![run("K", &samples[..2])], 0, 2_500));
        merged.append(&Statistics(of_runs(
            vec![run("K", &samples[1..])],
            2_500,
            8_000,
        )));
        assert_eq!(merged.0.len(), 1);
        assert_figures(&merged.0[0], 5.0, 2.0);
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
        assert!(
            !of_runs(vec![hours.clone()], 0, 2 * HOUR_MS)[0]
                .1
                .has_rollups
        );
        hours.rows = roll_up(&hours.rows, &[], 0, 2 * HOUR_MS, HOUR_MS);
        let summaries = of_runs(vec![hours], 0, 2 * HOUR_MS);
        assert!(summaries[0].1.has_rollups);
        assert_figures(&summaries[0], 3.0, 2.0);
    }
}

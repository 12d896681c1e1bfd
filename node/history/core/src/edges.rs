//! Replaces the rollups at the ends of a result. A rollup that reaches beyond the queried period
//! includes samples that must not count.
//!
//! ```text
//!   period          [─────────────────────────)
//!   rollups     [───────][───────][───────][───────]
//!   result          . . .[───────][───────][──]
//! ```

use crate::gap::normalize_gaps;
use crate::query::{QueryResult, SampleRun, trim_runs};
use crate::rows::Rows;
use std::ops::Range;

impl QueryResult {
    /// Returns the interval of a rollup that has time both before and after `time_ms`.
    pub fn rollup_across(&self, time_ms: i64) -> Option<Range<i64>> {
        self.runs.iter().find_map(|SampleRun { rows, .. }| {
            let earlier = rows.first_row_from(time_ms);
            let (row, rollup) = rows.rollups.range(..earlier).next_back()?;
            let end_ms = rows.end(*row);
            (time_ms < end_ms).then(|| end_ms - rollup.interval_ms..end_ms)
        })
    }

    /// Returns whether the result has a rollup that reaches into a period.
    pub fn has_rollup_in(&self, period: &Range<i64>) -> bool {
        self.runs.iter().any(|SampleRun { rows, .. }| {
            let earlier = rows.first_row_from(period.end);
            let latest = rows.rollups.range(..earlier).next_back();
            latest.is_some_and(|(row, _)| rows.end(*row) > period.start)
        })
    }

    /// Returns the result for a part of the queried period.
    pub fn part(&self, period: &Range<i64>) -> Self {
        let mut runs = vec![];
        for SampleRun { unit, kind, rows } in &self.runs {
            let within = rows.within(period);
            let with_value_before = within.start.saturating_sub(1)..within.end;

            let mut part = Rows::default();
            part.extend(rows, with_value_before);
            runs.push(SampleRun {
                unit: unit.clone(),
                kind: kind.clone(),
                rows: part,
            });
        }

        trim_runs(&mut runs, period.start, &self.gaps);
        let gaps = normalize_gaps(self.gaps.clone(), period.start, period.end);
        Self { runs, gaps }
    }

    /// Replaces the rows before `until_ms` by samples. The last of them may hold beyond that time.
    pub fn replace_start(&mut self, samples: Self, until_ms: i64) {
        let later = std::mem::replace(&mut self.runs, samples.runs);
        for run in later {
            self.append_rows(run, until_ms..i64::MAX);
        }
    }

    /// Replaces the rows of the last interval by a rollup of its samples before `to_ms`.
    pub fn replace_end(&mut self, samples: &Self, interval: Range<i64>, to_ms: i64) {
        for run in std::mem::take(&mut self.runs) {
            self.append_rows(run, i64::MIN..interval.start);
        }

        let interval_ms = interval.end - interval.start;
        for rollups in samples.rolled_up(interval.start..to_ms, interval_ms).runs {
            self.append_rows(rollups, interval.start..i64::MAX);
        }
    }

    /// Appends the rows of a run whose times lie in a period.
    pub(crate) fn append_rows(&mut self, mut run: SampleRun, period: Range<i64>) {
        let all: Rows = std::mem::take(&mut run.rows);
        let rows = all.within(&period);
        if rows.is_empty() {
            return;
        }

        match self.runs.last_mut() {
            Some(last) if last.unit == run.unit && last.kind == run.kind => {
                last.rows.extend(&all, rows);
            }
            _ => {
                run.rows.extend(&all, rows);
                self.runs.push(run);
            }
        }
    }
}

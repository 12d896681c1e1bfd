//! Decides how long a sample holds. It is carried from one piece of a long query into the next, and
//! from rollups into samples.
//!
//! A query looks back only one day for the value at its start. An imported value can hold for
//! longer, and would then be missing from the later pieces.

use crate::gap::Gap;
use crate::query::{QueryResult, SampleRun};
use crate::rows::Rows;
use crate::stored_value::StoredValue;
use crate::trend::HOUR_MS;

impl QueryResult {
    /// Returns until when the last value of a run can hold: until another unit or type begins, or
    /// else until `to_ms`.
    pub fn end_of_run(&self, run: &SampleRun, to_ms: i64) -> i64 {
        let last_ms = run.rows.time_ms.last();
        let next = self
            .runs
            .partition_point(|other| other.rows.time_ms.first() <= last_ms);

        let next_ms = self.runs.get(next).map(|next| next.rows.time_range().start);
        next_ms.unwrap_or(to_ms).min(to_ms)
    }

    /// Returns the sample that is still in effect at the end, as a run of one row.
    pub fn held_sample(&self) -> Option<SampleRun> {
        let run = self.runs.last()?;
        let last = run.rows.len().checked_sub(1)?;
        let time_ms = run.rows.time_ms[last];
        let is_ended_by_gap = self.gaps.iter().any(|gap| gap.to_ms > time_ms);
        if is_ended_by_gap || run.rows.rollups.contains_key(&last) {
            return None;
        }

        let mut rows = Rows::default();
        rows.extend(&run.rows, last..last + 1);
        Some(SampleRun {
            unit: run.unit.clone(),
            kind: run.kind.clone(),
            rows,
        })
    }

    /// Puts the held sample of the previous piece first, unless this piece has a value or a gap at
    /// its start.
    pub fn start_with(&mut self, mut held: SampleRun, from_ms: i64) {
        if self.gaps.first().is_some_and(|gap| gap.from_ms <= from_ms) {
            return;
        }
        let Some(first) = self.runs.first_mut() else {
            self.runs.push(held);
            return;
        };

        // The row before the start can be the rollup of an earlier day, whose value does not hold.
        let rows = &first.rows;
        let has_earlier_rollup = rows.rollups.contains_key(&0) && rows.end(0) <= from_ms;
        let first_row = usize::from(has_earlier_rollup);

        let starts_later = rows
            .time_ms
            .get(first_row)
            .is_none_or(|time| *time > from_ms);
        if starts_later && first.unit == held.unit && first.kind == held.kind {
            held.rows.extend(rows, first_row..rows.len());
            first.rows = held.rows;
        }
    }

    /// Adds the value that holds from `time_ms`, if hourly rollups end there without a gap.
    /// `last_sample` looks up the last sample of those rollups.
    pub fn continue_rollups(
        &mut self,
        time_ms: i64,
        last_sample: impl FnOnce(&SampleRun) -> Option<StoredValue>,
    ) {
        let contains_time = |gap: &Gap| (gap.from_ms..gap.to_ms).contains(&time_ms);
        if self.gaps.iter().any(contains_time) {
            return;
        }

        let has_begun = |run: &&mut SampleRun| run.rows.time_range().start <= time_ms;
        let Some(run) = self.runs.iter_mut().rfind(has_begun) else {
            return;
        };
        let next_row = run.rows.time_ms.partition_point(|time| *time <= time_ms);
        let Some(row) = next_row.checked_sub(1) else {
            return;
        };

        let rollup = run.rows.rollups.get(&row);
        let is_hourly = rollup.is_some_and(|rollup| rollup.interval_ms == HOUR_MS);
        let is_last_hour = run.rows.time_ms[row] < time_ms && time_ms <= run.rows.end(row);
        if is_hourly
            && is_last_hour
            && let Some(value) = last_sample(run).or_else(|| run.rows.final_value(row))
        {
            run.rows.insert(time_ms, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use crate::rows::Rollup;

    fn piece(times_ms: &[i64], gap: Option<(i64, i64)>) -> QueryResult {
        let mut run = SampleRun::default();
        for time_ms in times_ms {
            run.rows.extend_numbers(&[*time_ms], &[9.0], &[1]);
        }
        let gap = gap.map(|(from_ms, to_ms)| Gap {
            from_ms,
            to_ms,
            reason: GapReason::Expired,
            detail: GapDetail::None,
        });

        QueryResult {
            runs: [run].into_iter().filter(|_| !times_ms.is_empty()).collect(),
            gaps: gap.into_iter().collect(),
        }
    }

    /// Returns the times of the rows of `second`, which starts at 100.
    fn times_after(first: &QueryResult, mut second: QueryResult) -> Vec<i64> {
        if let Some(held) = first.held_sample() {
            second.start_with(held, 100);
        }
        let runs = second.runs.into_iter();
        runs.flat_map(|run| run.rows.time_ms).collect()
    }

    #[test]
    fn last_sample_holds_until_a_sample_or_a_gap() {
        let first = piece(&[20, 50], Some((0, 20)));
        assert_eq!(times_after(&first, piece(&[], None)), [50]);
        assert_eq!(times_after(&first, piece(&[150], None)), [50, 150]);
        assert_eq!(times_after(&first, piece(&[50, 150], None)), [50, 150]);
        assert_eq!(times_after(&first, piece(&[150], Some((100, 150)))), [150]);

        let mut after_rollup = piece(&[60, 150], None);
        let rollup = Rollup {
            min: 9.0,
            max: 9.0,
            held_ms: 10.0,
            interval_ms: 10,
        };
        after_rollup.runs[0].rows.rollups.insert(0, rollup);
        assert_eq!(times_after(&first, after_rollup), [50, 150]);

        let ended = piece(&[50], Some((60, 70)));
        assert_eq!(times_after(&ended, piece(&[150], None)), [150]);
    }
}

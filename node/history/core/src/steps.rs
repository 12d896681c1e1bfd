//! Decides how long each row of a resolved history holds. Trends, statistics, rollups, tables,
//! presets and the windows of alarms and computed tags see only these steps.
//!
//! ```text
//!   rows     .     .        gap    .
//!   steps    [─────[────)          [───────)
//! ```

use crate::gap::Gap;
use crate::query::{QueryResult, SampleRun};
use crate::rows::{Rollup, Rows};
use crate::stored_value::{QualityByte, StoredValue};
use std::ops::Range;

/// All time, for a caller that wants the steps of a whole result.
pub const ALL_TIME: Range<i64> = i64::MIN..i64::MAX;

/// The time for which one row holds.
#[derive(Clone, Copy, Debug)]
pub struct Step<'r> {
    pub from_ms: i64,
    /// The end, exclusive.
    pub to_ms: i64,
    /// The sample's value, or the rollup's mean.
    pub value: f64,
    pub quality_byte: QualityByte,
    pub unit: &'r str,
    /// Set if the row is a rollup, which cannot be divided.
    pub(crate) rollup: Option<&'r Rollup>,
    pub(crate) rows: &'r Rows,
    pub(crate) row: usize,
}

impl<'r> Step<'r> {
    /// Returns whether the value was read. Otherwise it is the mean of expired samples.
    pub const fn is_sample(&self) -> bool {
        self.rollup.is_none()
    }

    /// Returns the value if an f64 cannot represent it.
    pub fn text(&self) -> Option<&'r str> {
        self.rows.text.get(&self.row).map(String::as_str)
    }

    /// Returns the value at the end of the step. Not every rollup has it.
    pub fn last_value(&self) -> Option<StoredValue> {
        if !self.is_sample() {
            return self.rows.value_after_rollup(self.row);
        }

        Some(StoredValue {
            number: self.value,
            quality_byte: self.quality_byte,
            text: self.text().map(str::to_owned),
        })
    }
}

/// Returns when a gap ends a sample's value. `gap` is the first one that ends after the sample. A
/// sample inside a gap is valid, but only at its own time.
fn held_until_ms(sample_ms: i64, gap: Option<&Gap>) -> i64 {
    gap.map_or(i64::MAX, |gap| gap.from_ms.max(sample_ms + 1))
}

/// Returns the steps of a period, without their unit. A sample holds until the next row or gap.
pub(crate) fn steps<'r>(
    rows: &'r Rows,
    gaps: &'r [Gap],
    period: Range<i64>,
) -> impl Iterator<Item = Step<'r>> {
    let mut gaps = gaps.iter().peekable();
    let mut rollups = rows.rollups.iter().peekable();

    (0..rows.len()).filter_map(move |row| {
        let time_ms = rows.time_ms[row];
        let rollup = rollups.next_if(|(at, _)| **at == row);

        let to_ms = if let Some((_, rollup)) = rollup {
            rollup.end_ms(time_ms)
        } else {
            let next_ms = rows.time_ms.get(row + 1).copied().unwrap_or(period.end);
            while gaps.next_if(|gap| gap.to_ms <= time_ms).is_some() {}
            let gap_ms = held_until_ms(time_ms, gaps.peek().copied());
            next_ms.min(gap_ms).min(period.end)
        };

        (to_ms > period.start).then(|| Step {
            from_ms: time_ms.max(period.start),
            to_ms: to_ms.max(time_ms),
            value: rows.value[row],
            quality_byte: rows.quality_byte[row],
            unit: "",
            rollup: rollup.map(|(_, rollup)| rollup),
            rows,
            row,
        })
    })
}

impl QueryResult {
    /// Returns the steps of a period in the order of time. The result must have no later rows.
    pub fn steps(&self, period: Range<i64>) -> impl Iterator<Item = Step<'_>> {
        self.runs.iter().flat_map(move |run| {
            let own_period = period.start..self.end_of_run(run, period.end);
            steps(&run.rows, &self.gaps, own_period).map(|step| Step {
                unit: &run.unit,
                ..step
            })
        })
    }

    /// Returns until when the last value of a run can hold: until another unit or type begins, or
    /// else until `to_ms`. The run must be one of this result's own.
    pub fn end_of_run(&self, run: &SampleRun, to_ms: i64) -> i64 {
        let last_ms = run.rows.time_ms.last();
        let begun = self
            .runs
            .partition_point(|other| other.rows.time_ms.first() <= last_ms);

        // A rollup in another unit can start at the time of the run's last sample.
        let starts_at_last = |other: &&SampleRun| {
            other.rows.time_ms.first() == last_ms && !std::ptr::eq(*other, run)
        };
        let simultaneous = self.runs[..begun].last().filter(starts_at_last);

        let next = simultaneous.or(self.runs.get(begun));
        let next_ms = next.map(|next| next.rows.time_range().start);
        next_ms.unwrap_or(to_ms).min(to_ms)
    }
}

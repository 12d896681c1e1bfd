//! Compares imported samples with a tag's existing history: which measurements they replace, and
//! which of them fill a gap.

use crate::gap::GapReason;
use crate::overlay::sample_times;
use crate::query::{QueryResult, TagPart};
use crate::record::TagSample;
use crate::rows::Rows;
use std::ops::Range;

/// Returns the last row at or before a time.
pub(crate) fn row_at(history: &QueryResult, time_ms: i64) -> Option<(&Rows, usize)> {
    let runs = history.runs.iter().map(|run| &run.rows);
    let candidates = runs.filter_map(|rows| {
        Some((
            rows,
            rows.time_ms
                .partition_point(|row_ms| *row_ms <= time_ms)
                .checked_sub(1)?,
        ))
    });
    candidates.max_by_key(|(rows, row)| rows.time_ms[*row])
}

/// A rollup has the worst quality of its interval, so its mean decides.
fn has_value(rows: &Rows, row: usize) -> bool {
    if rows.rollups.contains_key(&row) {
        !rows.value[row].is_nan()
    } else {
        !rows.quality_byte[row].is_bad()
    }
}

/// Returns the time of the measured sample or rollup whose value an imported sample changes.
pub fn replaced_time(measured: &QueryResult, sample: &TagSample) -> Option<i64> {
    let (rows, row) = row_at(measured, sample.time_ms)?;
    let number = Some(rows.value[row]).filter(|number| !number.is_nan());
    let is_same =
        number == sample.value.as_number() && rows.text.get(&row) == sample.value.text.as_ref();
    let becomes_bad = sample.value.quality_byte.is_bad() && !rows.quality_byte[row].is_bad();
    (sample.time_ms < rows.end(row) && has_value(rows, row) && (!is_same || becomes_bad))
        .then_some(rows.time_ms[row])
}

/// Returns whether a sample was measured at exactly this time. It may be a bad one.
pub fn has_sample_at(measured: &QueryResult, time_ms: i64) -> bool {
    row_at(measured, time_ms)
        .is_some_and(|(rows, row)| rows.time_ms[row] == time_ms && !rows.rollups.contains_key(&row))
}

/// Counts the `earlier` samples that lie between new ones. The times of those are sorted.
pub fn count_between(earlier: &[TagPart<'_>], new_ms: &[i64]) -> usize {
    let is_between = |place: usize| 0 < place && place < new_ms.len();
    let mut remaining_ms: Vec<i64> = sample_times(earlier)
        .filter(|time_ms| new_ms.binary_search(time_ms).is_err_and(is_between))
        .collect();

    remaining_ms.sort_unstable();
    remaining_ms.dedup();
    remaining_ms.len()
}

/// Returns whether a period has no row, and lies in a gap or follows a bad reading. `all` includes
/// earlier imports. A period that another node has recorded is not vacant.
pub fn is_vacant(measured: &QueryResult, all: &QueryResult, period_ms: Range<i64>) -> bool {
    let start_ms = period_ms.start;
    let latest = row_at(all, period_ms.end - 1);
    if latest.is_some_and(|(rows, row)| rows.time_ms[row] >= start_ms) {
        return false;
    }

    let earlier_gaps = &all.gaps[..all.gaps.partition_point(|gap| gap.from_ms <= start_ms)];
    let Some(gap) = earlier_gaps.last().filter(|gap| start_ms < gap.to_ms) else {
        return row_at(measured, start_ms).is_some_and(|(rows, row)| !has_value(rows, row));
    };

    // A gap starts at the last sample before it, and a rollup does not show that sample's time.
    let is_in_rollup = latest.is_some_and(|(rows, row)| start_ms < rows.end(row));
    let may_be_last_sample = is_in_rollup && gap.from_ms == start_ms;
    !may_be_last_sample && gap.reason != GapReason::NotHere
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{Gap, GapDetail};
    use crate::query::SampleRun;
    use crate::rows::Rollup;
    use crate::stored_value::StoredValue;

    fn good(number: f64) -> StoredValue {
        StoredValue::from_columns(Some(number), None, 1)
    }

    /// A rollup until 10, good samples at 10 and 30, a timeout at 20, and gaps from 40.
    fn history() -> QueryResult {
        let mut rows = Rows::default();
        rows.push_rollup(
            0,
            good(950.0),
            Rollup {
                min: 950.0,
                max: 950.0,
                held_ms: 10.0,
                interval_ms: 10,
                last: None,
                has_imports: false,
            },
        );
        rows.extend_numbers(&[10, 20, 30], &[950.0; 3], &[1, 6, 1]);
        let gap = |from_ms: i64, reason| Gap {
            from_ms,
            to_ms: from_ms + 10,
            reason,
            detail: GapDetail::None,
        };
        QueryResult {
            runs: vec![SampleRun {
                rows,
                ..SampleRun::default()
            }],
            gaps: vec![gap(40, GapReason::NoOwner), gap(50, GapReason::NotHere)],
        }
    }

    #[test]
    fn only_another_value_at_the_time_of_a_measurement_replaces_it() {
        let replaced = |(time_ms, number)| {
            replaced_time(
                &history(),
                &TagSample {
                    tag: 0,
                    time_ms,
                    value: good(number),
                },
            )
        };
        assert_eq!(
            [(5, 1.0), (10, 1.0), (10, 950.0), (11, 1.0), (20, 1.0)].map(replaced),
            [Some(0), Some(10), None, None, None]
        );
    }

    #[test]
    fn only_gaps_and_bad_periods_are_vacant() {
        let history = history();
        let vacant: Vec<i64> = (0..70)
            .filter(|time| is_vacant(&history, &history, *time..time + 1))
            .collect();
        assert_eq!(vacant, (21..30).chain(40..50).collect::<Vec<i64>>());
        assert!(!is_vacant(&history, &history, 25..35));
    }
}

//! Records the setpoints of a segment. Every committed setpoint is recorded. Each chunk also starts
//! with the setpoints in effect, so that it can be read on its own.
//!
//! ```text
//!   committed    5          7    6            9
//!   owner       ── epoch 7 ──┤  none  ├── epoch 9 ──┬── a chunk later ──
//!   recorded     5               7 6  6       9     9
//! ```
//!
//! Setpoints that were committed while the segment had no owner are recorded by the next owner,
//! with their commit times. Query results omit the repetitions.

use crate::gap::Gap;
use crate::record::TagSample;
use crate::rows::Rows;
use crate::stored_value::StoredValue;
use std::collections::{BTreeMap, VecDeque};

/// The setpoints of one stream, keyed by the stream's tag numbers.
#[derive(Debug, Default)]
pub struct SetpointBuffer {
    /// Committed setpoints that are not yet recorded, in log order.
    pending: VecDeque<TagSample>,
    /// The last recorded value of each setpoint and its timestamp. The timestamp is `None` for a
    /// value that was already in effect and is not yet recorded.
    last_recorded: BTreeMap<u32, (Option<i64>, StoredValue)>,
}

impl SetpointBuffer {
    /// Sets which setpoints are recorded, and their current values. Setpoints that are already
    /// known keep their values.
    pub fn set_current(&mut self, current: BTreeMap<u32, Option<StoredValue>>) {
        self.last_recorded
            .retain(|number, _| current.contains_key(number));
        self.pending
            .retain(|sample| current.contains_key(&sample.tag));

        for (number, stored) in current {
            if let (Some(stored), false) = (stored, self.last_recorded.contains_key(&number)) {
                self.last_recorded.insert(number, (None, stored));
            }
        }
    }

    /// Queues a committed setpoint. Calls must be in commit order.
    pub fn commit(&mut self, setpoint: TagSample) {
        self.pending.push_back(setpoint);
    }

    /// Returns whether a pending setpoint has a timestamp up to `until_ms`.
    pub fn is_due(&self, until_ms: i64) -> bool {
        self.pending
            .front()
            .is_some_and(|first| first.time_ms <= until_ms)
    }

    /// Returns the samples for a record that covers the time up to `until_ms`. `chunk_start_ms` is
    /// set if the record starts a chunk. The timestamps of each setpoint strictly increase.
    pub fn take_samples(&mut self, chunk_start_ms: Option<i64>, until_ms: i64) -> Vec<TagSample> {
        let mut rows = vec![];
        if let Some(chunk_start_ms) = chunk_start_ms {
            self.take_pending(chunk_start_ms, &mut rows);
            let current: Vec<(u32, StoredValue)> = self
                .last_recorded
                .iter()
                .filter(|(_, (last, _))| last.is_none_or(|last| last <= chunk_start_ms))
                .map(|(tag, (_, stored))| (*tag, stored.clone()))
                .collect();
            for (tag, stored) in current {
                // The start time itself belongs to the previous chunk.
                self.emit(
                    TagSample {
                        tag,
                        time_ms: chunk_start_ms + 1,
                        value: stored,
                    },
                    &mut rows,
                );
            }
        }

        self.take_pending(until_ms, &mut rows);
        rows
    }

    fn take_pending(&mut self, until_ms: i64, rows: &mut Vec<TagSample>) {
        while let Some(first) = self.pending.front() {
            let after = self
                .last_recorded
                .get(&first.tag)
                .and_then(|(last, _)| *last)
                .map_or(i64::MIN, |last| last + 1);
            let time_ms = first.time_ms.max(after);
            // The owner's clock may be behind that of the committing node, and several setpoints
            // may have the same timestamp.
            if time_ms > until_ms {
                return;
            }

            let Some(first) = self.pending.pop_front() else {
                return;
            };
            self.emit(TagSample { time_ms, ..first }, rows);
        }
    }

    fn emit(&mut self, sample: TagSample, rows: &mut Vec<TagSample>) {
        self.last_recorded
            .insert(sample.tag, (Some(sample.time_ms), sample.value.clone()));
        rows.push(sample);
    }
}

/// Removes rows that repeat the value in effect. The first row after a gap stays, because the value
/// during the gap is unknown.
pub(crate) fn remove_repetitions(rows: &mut Rows, gaps: &[Gap]) {
    let is_same = |row: usize| {
        let before = row - 1;
        let is_same_value = rows.value[row].to_bits() == rows.value[before].to_bits()
            && rows.text.get(&row) == rows.text.get(&before);
        let is_rollup = rows.rollups.contains_key(&row) || rows.rollups.contains_key(&before);
        let has_gap_between = || {
            gaps.iter()
                .any(|gap| gap.from_ms < rows.time_ms[row] && gap.to_ms > rows.time_ms[before])
        };
        is_same_value && !is_rollup && !has_gap_between()
    };

    let distinct_rows: Vec<usize> = (0..rows.len())
        .filter(|row| *row == 0 || !is_same(*row))
        .collect();
    if distinct_rows.len() < rows.len() {
        let all = std::mem::take(rows);
        distinct_rows
            .into_iter()
            .for_each(|row| rows.extend(&all, row..row + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gap::{GapDetail, GapReason};
    use labkeeper_model::{Quality, Value};

    fn stored_value(value: i64) -> StoredValue {
        StoredValue::new(Some(&Value::I64(value)), Quality::Good)
    }

    fn commit(setpoints: &mut SetpointBuffer, time_ms: i64, value: i64) {
        setpoints.commit(TagSample {
            tag: 1,
            time_ms,
            value: stored_value(value),
        });
    }

    fn times_and_values(rows: Vec<TagSample>) -> Vec<(i64, f64)> {
        rows.into_iter()
            .map(|row| (row.time_ms, row.value.number))
            .collect()
    }

    #[test]
    fn setpoint_is_recorded_once_and_repeated_at_each_chunk_start() {
        let mut setpoints = SetpointBuffer::default();
        setpoints.set_current(BTreeMap::from([(1, Some(stored_value(5))), (2, None)]));
        commit(&mut setpoints, 1_500, 6);
        assert_eq!(
            times_and_values(setpoints.take_samples(Some(1_000), 2_000)),
            [(1_001, 5.0), (1_500, 6.0)]
        );
        assert!(!setpoints.is_due(3_000));
        commit(&mut setpoints, 2_500, 7);
        assert!(setpoints.is_due(3_000));
        assert_eq!(
            times_and_values(setpoints.take_samples(None, 3_000)),
            [(2_500, 7.0)]
        );
        assert_eq!(
            times_and_values(setpoints.take_samples(Some(3_000), 4_000)),
            [(3_001, 7.0)]
        );
    }

    #[test]
    fn setpoints_committed_without_an_owner_keep_their_commit_times() {
        let start = 10_000;
        let mut setpoints = SetpointBuffer::default();
        [(start - 900, 2), (start - 900, 3), (start - 10, 4)]
            .iter()
            .for_each(|(time, value)| commit(&mut setpoints, *time, *value));
        let rows = times_and_values(setpoints.take_samples(Some(start), start + 1_000));
        assert_eq!(
            rows,
            [
                (start - 900, 2.0),
                (start - 899, 3.0),
                (start - 10, 4.0),
                (start + 1, 4.0)
            ]
        );
    }

    #[test]
    fn future_setpoint_waits_and_unrecorded_setpoint_is_dropped() {
        let mut setpoints = SetpointBuffer::default();
        commit(&mut setpoints, 1_005, 1);
        commit(&mut setpoints, 1_005, 2);
        assert_eq!(
            times_and_values(setpoints.take_samples(None, 1_005)),
            [(1_005, 1.0)]
        );
        assert_eq!(
            times_and_values(setpoints.take_samples(None, 2_005)),
            [(1_006, 2.0)]
        );
        setpoints.set_current(BTreeMap::new());
        assert_eq!(
            times_and_values(setpoints.take_samples(Some(2_005), 3_000)),
            []
        );
    }

    #[test]
    fn repetitions_are_removed_except_after_a_gap() {
        let mut rows = Rows::default();
        [(1, 5), (2, 5), (3, 6), (4, 6), (9, 6), (10, 6)]
            .iter()
            .for_each(|(time, value)| rows.push(*time, stored_value(*value)));
        let gap = Gap {
            from_ms: 5,
            to_ms: 8,
            reason: GapReason::Lost,
            detail: GapDetail::None,
        };
        remove_repetitions(&mut rows, &[gap]);
        assert_eq!(
            (rows.time_ms, rows.value),
            (vec![1, 3, 9], vec![5.0, 6.0, 6.0])
        );
    }
}

//! Columnar storage for the samples of one tag.

use crate::stored_value::{QualityByte, StoredValue};
use std::collections::BTreeMap;
use std::ops::Range;

/// The additional columns of a row that aggregates samples. The value of such a row is their
/// time-weighted mean.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rollup {
    pub min: f64,
    pub max: f64,
    /// How long a value was known within the interval, in milliseconds.
    pub held_ms: f64,
    /// Length of the interval, in milliseconds.
    pub interval_ms: i64,
    /// Only a rollup that samples may follow has its last value.
    pub last: Option<LastValue>,
    /// Whether an import had a sample or a value in its time when it was built. Only the hourly
    /// rollups that a node has built since version 0.6 tell that.
    pub has_imports: bool,
}

impl Rollup {
    /// Returns the end of the interval, for a row that starts at `time_ms`.
    pub(crate) const fn end_ms(&self, time_ms: i64) -> i64 {
        (time_ms.div_euclid(self.interval_ms) + 1) * self.interval_ms
    }
}

/// The value that holds at the end of a rollup.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LastValue {
    pub number: f64,
    pub quality_byte: QualityByte,
    /// Whether it is that of an imported sample. A bad reading within the import does not end it.
    pub is_imported: bool,
}

/// The samples of one tag as columns, sorted by time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows {
    /// UTC, milliseconds.
    pub time_ms: Vec<i64>,
    /// The numeric values. NaN where a row has none.
    pub value: Vec<f64>,
    pub quality_byte: Vec<QualityByte>,
    /// The values that an f64 cannot represent, by row index.
    pub text: BTreeMap<usize, String>,
    /// The rows that are rollups, by row index.
    pub rollups: BTreeMap<usize, Rollup>,
}

impl Rows {
    pub fn len(&self) -> usize {
        self.time_ms.len()
    }

    pub fn is_empty(&self) -> bool {
        self.time_ms.is_empty()
    }

    /// Returns the index of the first row at or after a time.
    pub fn first_row_from(&self, time_ms: i64) -> usize {
        self.time_ms.partition_point(|row_ms| *row_ms < time_ms)
    }

    /// Returns the indexes of the rows whose times lie in a period.
    pub(crate) fn within(&self, period: &Range<i64>) -> Range<usize> {
        self.first_row_from(period.start)..self.first_row_from(period.end)
    }

    /// Appends a sample. It replaces the last sample if both have the same timestamp.
    pub fn push(&mut self, time_ms: i64, stored: StoredValue) {
        if self.time_ms.last() == Some(&time_ms) {
            self.time_ms.pop();
            self.value.pop();
            self.quality_byte.pop();
            self.text.remove(&self.len());
            self.rollups.remove(&self.len());
        }

        self.text.extend(stored.text.map(|text| (self.len(), text)));
        self.time_ms.push(time_ms);
        self.value.push(stored.number);
        self.quality_byte.push(stored.quality_byte);
    }

    /// Appends a rollup. `mean` holds the mean of the samples and their worst quality.
    pub fn push_rollup(&mut self, time_ms: i64, mean: StoredValue, rollup: Rollup) {
        self.push(time_ms, mean);
        self.rollups.insert(self.len() - 1, rollup);
    }

    /// Inserts a sample before all later rows.
    pub fn insert(&mut self, time_ms: i64, stored: StoredValue) {
        let original = std::mem::take(self);
        let row = original.time_ms.partition_point(|time| *time <= time_ms);

        self.extend(&original, 0..row);
        self.push(time_ms, stored);
        self.extend(&original, row..original.len());
    }

    /// Returns the value that holds after a rollup. One of an earlier version tells it only if all
    /// its samples are equal.
    pub(crate) fn value_after_rollup(&self, row: usize) -> Option<StoredValue> {
        let rollup = self.rollups.get(&row)?;
        let is_constant =
            rollup.min.total_cmp(&rollup.max).is_eq() && !self.quality_byte[row].is_bad();
        let constant = is_constant.then_some((self.value[row], self.quality_byte[row]));

        let last = rollup.last.map(|last| (last.number, last.quality_byte));
        let (number, quality_byte) = last.or(constant)?;
        Some(StoredValue {
            number,
            quality_byte,
            text: None,
        })
    }

    /// Appends numeric samples, which must be sorted by time, with their quality codes.
    pub fn extend_numbers(&mut self, time_ms: &[i64], value: &[f64], quality_code: &[u8]) {
        self.time_ms.extend_from_slice(time_ms);
        self.value.extend_from_slice(value);
        self.quality_byte.extend(
            quality_code
                .iter()
                .map(|number| QualityByte::for_number(*number)),
        );
    }

    /// Returns the longest rollup interval in milliseconds, or 0 if there are only samples.
    pub fn max_rollup_interval_ms(&self) -> i64 {
        self.rollups
            .values()
            .map(|rollup| rollup.interval_ms)
            .max()
            .unwrap_or(0)
    }

    /// Returns the exclusive end time of a row. A rollup ends with its interval.
    pub(crate) fn end(&self, row: usize) -> i64 {
        let time = self.time_ms[row];
        let rollup = self.rollups.get(&row);
        rollup.map_or(time + 1, |rollup| rollup.end_ms(time))
    }

    /// Returns the period from the first row to the end of the last.
    pub fn time_range(&self) -> Range<i64> {
        self.time_ms
            .first()
            .map_or(0..0, |first| *first..self.end(self.len() - 1))
    }

    /// Appends a range of rows from `other`.
    pub fn extend(&mut self, other: &Self, rows: Range<usize>) {
        let target_start = self.len();
        let source_start = rows.start;
        self.text.extend(
            other
                .text
                .range(rows.clone())
                .map(|(row, text)| (target_start + row - source_start, text.clone())),
        );
        let rollups = other.rollups.range(rows.clone());
        self.add_rollups(rollups.map(|(row, rollup)| (target_start + row - source_start, *rollup)));

        self.time_ms.extend_from_slice(&other.time_ms[rows.clone()]);
        self.value.extend_from_slice(&other.value[rows.clone()]);
        self.quality_byte
            .extend_from_slice(&other.quality_byte[rows]);
    }

    /// Makes rows rollups. Each item has the index of its row.
    fn add_rollups(&mut self, rollups: impl IntoIterator<Item = (usize, Rollup)>) {
        // A new map is built in one pass, but `extend` searches for the place of each item.
        if self.rollups.is_empty() {
            self.rollups = rollups.into_iter().collect();
        } else {
            self.rollups.extend(rollups);
        }
    }

    /// Sorts the rows by time. Timestamps can repeat after a clock was set back. Of two rows with
    /// the same timestamp, the later one wins.
    pub fn sort_and_dedup(&mut self) {
        if self.time_ms.is_sorted_by(|earlier, later| earlier < later) {
            return;
        }

        let mut order: Vec<usize> = (0..self.len()).collect();
        order.sort_by_key(|row| self.time_ms[*row]);
        let mut original = std::mem::take(self);
        for row in order {
            let text = original.text.remove(&row);
            self.push(
                original.time_ms[row],
                StoredValue {
                    number: original.value[row],
                    quality_byte: original.quality_byte[row],
                    text,
                },
            );
            self.rollups.extend(
                original
                    .rollups
                    .get(&row)
                    .map(|rollup| (self.len() - 1, *rollup)),
            );
        }
    }

    /// Removes the rows before `from_ms`, except for the last of them.
    pub fn keep_from(&mut self, from_ms: i64) {
        let earlier = self.first_row_from(from_ms);
        if earlier > 1 {
            let all = std::mem::take(self);
            self.extend(&all, earlier - 1..all.len());
        }
    }

    /// Removes the rows with `from < time <= to` for each of the given ranges.
    pub fn remove_ranges(&mut self, ranges: &[(i64, i64)]) {
        let is_removed = |time: i64| ranges.iter().any(|(from, to)| *from < time && time <= *to);
        if ranges.is_empty() || !self.time_ms.iter().any(|time| is_removed(*time)) {
            return;
        }

        let original = std::mem::take(self);
        let mut row = 0;
        while row < original.len() {
            let until = (row..original.len())
                .find(|row| is_removed(original.time_ms[*row]))
                .unwrap_or(original.len());
            self.extend(&original, row..until);
            row = (until..original.len())
                .find(|row| !is_removed(original.time_ms[*row]))
                .unwrap_or(original.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::{Quality, Value};

    fn rows(samples: &[(i64, &str)]) -> Rows {
        let mut rows = Rows::default();
        let stored =
            |text: &str| StoredValue::new(Some(&Value::Text(text.to_owned())), Quality::Good);
        samples
            .iter()
            .for_each(|(time, text)| rows.extend(&single_row(*time, stored(text)), 0..1));
        rows
    }

    /// Returns timestamps and texts. The rows cannot be compared directly, because their numbers
    /// are NaN.
    fn times_and_texts(rows: &Rows) -> Vec<(i64, &str)> {
        rows.time_ms
            .iter()
            .enumerate()
            .map(|(row, time)| (*time, rows.text[&row].as_str()))
            .collect()
    }

    fn single_row(time_ms: i64, stored: StoredValue) -> Rows {
        let mut rows = Rows::default();
        rows.push(time_ms, stored);
        rows
    }

    #[test]
    fn sorting_keeps_texts_and_the_last_duplicate() {
        let mut actual = rows(&[(5, "a"), (3, "b"), (5, "c"), (9, "d")]);
        actual.sort_and_dedup();
        assert_eq!(times_and_texts(&actual), [(3, "b"), (5, "c"), (9, "d")]);
    }

    #[test]
    fn rows_in_the_given_ranges_are_removed() {
        let mut actual = rows(&[(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")]);
        actual.remove_ranges(&[(1, 2), (3, 4)]);
        assert_eq!(times_and_texts(&actual), [(1, "a"), (3, "c"), (5, "e")]);
    }
}

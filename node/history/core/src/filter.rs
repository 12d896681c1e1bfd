//! Decides which readings of a tag are recorded: every reading that differs from the last recorded
//! one, and an unchanged reading at regular intervals.
//!
//! ```text
//!   read      20  20  20  20  20  25  25          recorded: the first 20, the 20 just before the step, and 25
//!             ^               ^   ^
//! ```
//!
//! Without the reading before the step, a line through the recorded samples would rise across the
//! whole unchanged period.

use crate::stored_value::StoredValue;
use labkeeper_model::site::Recording;
use labkeeper_model::{BadReason, Moment, Quality, UncertainReason, Value};
use std::time::Duration;

/// How old a block may be when it is pushed. Only after this time is it known that a tag with
/// blocks has kept its value.
pub const BLOCK_AGE_MAX: Duration = Duration::from_secs(60);
/// How far a reading of a block may move to follow an earlier row. It is the limit for changes that
/// arrive together.
const BLOCK_SHIFT_MAX: Duration = Duration::from_secs(1);

/// One reading of a tag.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    /// When the device's response arrived, by the boot clock.
    pub at: Moment,
    /// The value. With a bad quality it is the last good value, if there is one.
    pub value: Option<Value>,
    pub quality: Quality,
}

/// Returns the maximum interval between samples outside gaps. It is the configured interval, but at
/// least two poll periods.
pub fn max_sample_interval(config: &Recording, poll: Duration) -> Duration {
    config.every.max(2 * poll)
}

/// Returns whether the filter still held a row back at `at_ms`, which is before the tag's next row.
/// `previous` is the row before it.
///
/// A row that is neither a change nor due is recorded only with the step that follows it, or when a
/// sample is overdue. A row that repeats a value after a loss or a new configuration looks the
/// same, although it is recorded at once.
pub fn is_held_back(
    config: &Recording,
    poll: Duration,
    previous: &(i64, StoredValue),
    row: &(i64, StoredValue),
    at_ms: i64,
) -> bool {
    let (previous_ms, old) = previous;
    let (row_ms, new) = row;
    let is_within_deadband = (old.number.is_nan() && new.number.is_nan())
        || Value::F64(old.number).within(&Value::F64(new.number), config.deadband);
    let is_unchanged =
        old.quality_byte == new.quality_byte && old.text == new.text && is_within_deadband;

    // Stored times are rounded, so a time that equals a limit may have been below it.
    let elapsed = |time_ms: i64| Duration::from_millis(time_ms.abs_diff(*previous_ms));
    is_unchanged
        && elapsed(*row_ms) <= config.every
        && elapsed(at_ms) <= max_sample_interval(config, poll)
}

/// The recording filter of one tag.
#[derive(Debug)]
pub struct RecordingFilter {
    config: Recording,
    poll: Duration,
    /// Whether the tag is read only on request, so that no reading is expected at any time.
    is_on_request: bool,
    /// The time of the first overdue check. The interval counts from this time until a reading has
    /// been recorded.
    first_check: Option<Moment>,
    last_recorded: Option<Reading>,
    /// The latest reading, if it was not recorded.
    last_skipped: Option<Reading>,
    /// Whether the last recorded reading may have been lost before it reached the disk.
    after_loss: bool,
    /// The latest time of any reading.
    read_at: Moment,
    /// The time of the latest reading from a block.
    block_reading_at: Moment,
    /// The latest reading, once the tag has received a block.
    latest_with_blocks: Option<Box<Reading>>,
}

impl RecordingFilter {
    /// Creates a filter for a tag that is polled every `poll`. The first reading is always
    /// recorded.
    pub const fn new(config: Recording, poll: Duration) -> Self {
        Self {
            config,
            poll,
            is_on_request: false,
            first_check: None,
            last_recorded: None,
            last_skipped: None,
            after_loss: false,
            read_at: Moment(0),
            block_reading_at: Moment(0),
            latest_with_blocks: None,
        }
    }

    /// Sets whether the tag is read only on request. Such a tag gets one stale marker after its
    /// last reading, and no repeated ones.
    #[must_use]
    pub fn with_on_request(self, is_on_request: bool) -> Self {
        Self {
            is_on_request,
            ..self
        }
    }

    /// Processes a reading. Returns the readings to record, in time order.
    pub fn push(&mut self, mut reading: Reading) -> impl Iterator<Item = Reading> + use<> {
        self.read_at = self.read_at.max(reading.at);
        let previous = self
            .latest_with_blocks
            .as_deref_mut()
            .map(|latest| std::mem::replace(latest, reading.clone()));

        // A row that repeats the value at the present time would be in the way of the next block.
        let is_repetition = previous.is_some_and(|previous| !differs(&previous, &reading, 0.0));
        if is_repetition {
            reading.at = reading.at.saturating_sub(BLOCK_AGE_MAX);
        }

        let is_new = !is_repetition
            || reading.at
                > self
                    .recorded_at()
                    .unwrap_or_default()
                    .max(self.block_reading_at);
        is_new.then(|| self.select(reading)).into_iter().flatten()
    }

    fn select(&mut self, reading: Reading) -> impl Iterator<Item = Reading> + use<> {
        let has_changed = self.after_loss
            || self
                .last_recorded
                .as_ref()
                .is_none_or(|recorded| differs(recorded, &reading, self.config.deadband));
        let is_due = self
            .last_recorded
            .as_ref()
            .is_some_and(|recorded| reading.at.saturating_since(recorded.at) >= self.config.every);

        let (before_step, current) = if has_changed || is_due {
            self.last_recorded = Some(reading.clone());
            self.after_loss = false;
            (
                self.last_skipped.take().filter(|_| has_changed),
                Some(reading),
            )
        } else {
            self.last_skipped = Some(reading);
            (None, None)
        };

        before_step.into_iter().chain(current)
    }

    /// Like [`Self::push`], for a reading that was taken before it arrived. It is never recorded
    /// before an earlier row. Returns `None` if the reading is lost, because it would have to move
    /// too far.
    pub fn push_from_block(
        &mut self,
        reading: Reading,
    ) -> Option<impl Iterator<Item = Reading> + use<>> {
        match self.latest_with_blocks.as_deref_mut() {
            Some(latest) => latest.clone_from(&reading),
            None => self.latest_with_blocks = Some(Box::new(reading.clone())),
        }
        self.read_at = self.read_at.max(reading.at);

        let recorded_at = self.recorded_at().unwrap_or_default();
        if recorded_at.saturating_since(reading.at) > BLOCK_SHIFT_MAX {
            self.mark_lost();
            return None;
        }

        let at = reading.at.max(recorded_at);
        // A poll repeats the last value between two blocks. That does not show how long the value
        // has held.
        let held_until = std::mem::replace(&mut self.block_reading_at, at).min(at);
        self.last_skipped = self
            .last_skipped
            .take()
            .filter(|_| held_until > recorded_at)
            .map(|skipped| Reading {
                at: held_until,
                ..skipped
            });

        Some(self.select(Reading { at, ..reading }))
    }

    /// Returns whether the tag has received a block.
    pub const fn has_blocks(&self) -> bool {
        self.latest_with_blocks.is_some()
    }

    /// Returns the time of the last recorded reading.
    pub fn recorded_at(&self) -> Option<Moment> {
        self.last_recorded.as_ref().map(|recorded| recorded.at)
    }

    /// Returns whether every change is recorded, because there is no deadband.
    pub fn records_every_change(&self) -> bool {
        self.config.deadband <= 0.0
    }

    /// Returns a reading to record if nothing was recorded for too long. This is the latest reading
    /// if it is recent, and otherwise a marker that the tag has not been read. A slow device can
    /// delay its next poll.
    pub fn check_overdue(&mut self, at: Moment) -> Option<Reading> {
        let at = if self.has_blocks() {
            at.saturating_sub(BLOCK_AGE_MAX)
        } else {
            at
        };

        let since = self.last_recorded.as_ref().map_or_else(
            || *self.first_check.get_or_insert(at),
            |recorded| recorded.at,
        );
        if at.saturating_since(since) < max_sample_interval(&self.config, self.poll) {
            return None;
        }

        let latest = self.last_skipped.take();
        let is_marked = |recorded: &Reading| {
            matches!(
                recorded.quality,
                Quality::Bad(_) | Quality::Uncertain(UncertainReason::Stale)
            )
        };
        if self.is_on_request && self.last_recorded.as_ref().is_none_or(is_marked) {
            return None;
        }

        let reading = latest
            .filter(|_| at.saturating_since(self.read_at) < 2 * self.poll)
            .unwrap_or_else(|| self.stale_reading(at));
        self.last_recorded = Some(reading.clone());
        Some(reading)
    }

    /// Notes that recorded samples were lost. The next reading is recorded even if it is unchanged,
    /// because the history does not show the value in effect.
    pub fn mark_lost(&mut self) {
        self.after_loss = true;
        self.last_skipped = None;
    }

    fn stale_reading(&self, at: Moment) -> Reading {
        let Some(recorded) = &self.last_recorded else {
            return Reading {
                at,
                value: None,
                quality: Quality::Bad(BadReason::NotYetRead),
            };
        };

        let quality = if matches!(recorded.quality, Quality::Bad(_)) {
            recorded.quality
        } else {
            Quality::Uncertain(UncertainReason::Stale)
        };
        Reading {
            at,
            value: recorded.value.clone(),
            quality,
        }
    }

    /// Notes that readings have stopped for `reason`. A reading of bad quality is recorded, as for
    /// a device that does not respond.
    pub fn mark_bad(
        &mut self,
        at: Moment,
        reason: BadReason,
    ) -> impl Iterator<Item = Reading> + use<> {
        let last = self.last_skipped.as_ref().or(self.last_recorded.as_ref());
        let value = last.and_then(|reading| reading.value.clone());
        self.push(Reading {
            at,
            value,
            quality: Quality::Bad(reason),
        })
    }
}

fn differs(recorded: &Reading, current: &Reading, deadband: f64) -> bool {
    let moved = match (&recorded.value, &current.value) {
        // A broken sensor returns NaN repeatedly, which is not a change.
        (Some(Value::F64(a)), Some(Value::F64(b))) if a.is_nan() && b.is_nan() => false,
        (Some(a), Some(b)) => !a.within(b, deadband),
        (a, b) => a.is_some() != b.is_some(),
    };
    moved || recorded.quality != current.quality
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_row_that_is_neither_a_change_nor_due_is_held_back() {
        let config = Recording {
            every: Duration::from_secs(60),
            deadband: 0.5,
        };
        let row = |second: i64, value, quality| {
            (
                second * 1_000,
                StoredValue::new(Some(&Value::F64(value)), quality),
            )
        };
        let is_held = |second, value, quality, at_second: i64| {
            is_held_back(
                &config,
                Duration::from_secs(7),
                &row(0, 20.0, Quality::Good),
                &row(second, value, quality),
                at_second * 1_000,
            )
        };
        assert!(is_held(56, 20.4, Quality::Good, 59));
        assert!(!is_held(56, 20.4, Quality::Good, 61), "it was overdue");
        assert!(
            !is_held(56, 20.6, Quality::Good, 59),
            "the value has changed"
        );
        assert!(
            !is_held(56, 20.0, Quality::Uncertain(UncertainReason::Stale), 59),
            "the quality has changed"
        );
        assert!(!is_held(63, 20.0, Quality::Good, 63), "it was due");
    }

    const SECOND: u64 = 1_000_000_000;
    const POLL: Duration = Duration::from_secs(1);

    /// Returns the recorded samples of a tag that is read once per second, as (second, value).
    fn recorded_samples(config: Recording, values: &[f64]) -> Vec<(u64, f64)> {
        let mut filter = RecordingFilter::new(config, POLL);
        let reading = |(second, value): (u64, &f64)| Reading {
            at: Moment(second * SECOND),
            value: Some(Value::F64(*value)),
            quality: Quality::Good,
        };
        let recorded = (0..)
            .zip(values)
            .flat_map(|entry| filter.push(reading(entry)));
        recorded
            .map(|reading| {
                (
                    reading.at.0 / SECOND,
                    reading
                        .value
                        .and_then(|value| value.as_f64())
                        .expect("a number"),
                )
            })
            .collect()
    }

    #[test]
    fn reading_before_a_step_is_recorded() {
        assert_eq!(
            recorded_samples(Recording::default(), &[20.0, 20.0, 20.0, 20.0, 25.0, 25.0]),
            [(0, 20.0), (3, 20.0), (4, 25.0)]
        );
        assert_eq!(
            recorded_samples(Recording::default(), &[1.0, 2.0, 3.0]),
            [(0, 1.0), (1, 2.0), (2, 3.0)],
            "no reading is recorded twice"
        );
    }

    #[test]
    fn unchanged_value_is_recorded_periodically() {
        let config = Recording {
            every: Duration::from_secs(3),
            deadband: 0.0,
        };
        assert_eq!(
            recorded_samples(config, &[7.0; 8]),
            [(0, 7.0), (3, 7.0), (6, 7.0)]
        );
        assert_eq!(
            recorded_samples(Recording::default(), &[f64::NAN; 50]).len(),
            1
        );
    }

    #[test]
    fn deadband_is_relative_to_the_last_recorded_value() {
        let config = Recording {
            deadband: 0.5,
            ..Recording::default()
        };
        assert_eq!(
            recorded_samples(config, &[20.0, 20.3, 20.5, 20.8, 20.9]),
            [(0, 20.0), (2, 20.5), (3, 20.8)]
        );
    }

    #[test]
    fn stopped_readings_are_recorded_as_bad_once() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL);
        let good = |at, value| Reading {
            at: Moment(at),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        };
        assert_eq!(filter.push(good(0, 5.0)).count(), 1);
        let mut mark_bad = |at| {
            filter
                .mark_bad(Moment(at), BadReason::Quarantined)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            mark_bad(1),
            [Reading {
                quality: Quality::Bad(BadReason::Quarantined),
                ..good(1, 5.0)
            }]
        );
        assert_eq!(mark_bad(2), [], "the bad quality is recorded only once");
    }

    #[test]
    fn sample_is_recorded_on_time_even_if_the_device_stalls() {
        let mut filter = RecordingFilter::new(
            Recording {
                every: Duration::from_secs(10),
                deadband: 0.0,
            },
            POLL,
        );
        let good = |second| Reading {
            at: Moment(second * SECOND),
            value: Some(Value::F64(5.0)),
            quality: Quality::Good,
        };
        let check = |filter: &mut RecordingFilter, second| {
            filter
                .check_overdue(Moment(second * SECOND))
                .map(|recorded| {
                    (
                        recorded.at.0 / SECOND,
                        recorded.value.is_some(),
                        recorded.quality,
                    )
                })
        };
        assert_eq!(
            [check(&mut filter, 1), check(&mut filter, 10)],
            [None, None]
        );
        assert_eq!(
            check(&mut filter, 11),
            Some((11, false, Quality::Bad(BadReason::NotYetRead)))
        );
        let read = |filter: &mut RecordingFilter, seconds: std::ops::Range<u64>| {
            seconds
                .map(|second| filter.push(good(second)).count())
                .sum::<usize>()
        };
        assert_eq!(read(&mut filter, 12..21), 1);
        assert_eq!(
            [check(&mut filter, 21), check(&mut filter, 22)],
            [
                None,
                Some((22, true, Quality::Uncertain(UncertainReason::Stale)))
            ],
            "last read at 20"
        );
        assert_eq!(read(&mut filter, 23..33), 1);
        assert_eq!(
            check(&mut filter, 33),
            Some((32, true, Quality::Good)),
            "the latest reading is recent enough"
        );
    }

    #[test]
    fn tag_on_request_gets_one_stale_marker_after_its_last_reading() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL).with_on_request(true);
        let markers = |filter: &mut RecordingFilter, seconds: std::ops::Range<u64>| {
            seconds
                .filter_map(|second| filter.check_overdue(Moment(second * SECOND)))
                .map(|marker| marker.quality)
                .collect::<Vec<_>>()
        };
        assert!(markers(&mut filter, 0..1_000).is_empty());
        assert_eq!(
            filter
                .push(Reading {
                    at: Moment(1_000 * SECOND),
                    value: Some(Value::F64(5.0)),
                    quality: Quality::Good
                })
                .count(),
            1
        );
        assert_eq!(
            markers(&mut filter, 1_000..2_000),
            [Quality::Uncertain(UncertainReason::Stale)]
        );
    }

    #[test]
    fn next_reading_is_recorded_after_a_loss() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL);
        let mut push = |second: u64, value, after_loss| {
            if after_loss {
                filter.mark_lost();
            }
            filter
                .push(Reading {
                    at: Moment(second * SECOND),
                    value: Some(Value::F64(value)),
                    quality: Quality::Good,
                })
                .count()
        };
        assert_eq!(
            [
                push(0, 5.0, false),
                push(1, 5.0, false),
                push(2, 5.0, true),
                push(3, 5.0, false)
            ],
            [1, 0, 1, 0]
        );
        assert_eq!(
            [push(4, 6.0, false), push(5, 7.0, true)],
            [2, 1],
            "no reading from before the loss is recorded"
        );
    }

    #[test]
    fn poll_between_two_blocks_adds_no_row_and_moves_none() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL);
        let good = |at, value| Reading {
            at: Moment(at),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        };
        let mut recorded: Vec<Reading> = vec![];
        for (at, value) in [(1, 1.0), (2, 2.0), (3, 2.0), (4, 2.0), (5, 3.0)] {
            recorded.extend(filter.push_from_block(good(at, value)).unwrap());
            recorded.extend(filter.push(good(at + 100, value)));
        }
        assert_eq!(
            recorded,
            [good(1, 1.0), good(2, 2.0), good(4, 2.0), good(5, 3.0)]
        );
    }

    #[test]
    fn quality_change_is_recorded() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL);
        let mut push = |at, quality| {
            filter
                .push(Reading {
                    at: Moment(at),
                    value: Some(Value::Bool(true)),
                    quality,
                })
                .count()
        };
        let bad = Quality::Bad(BadReason::Timeout);
        assert_eq!(
            [
                push(0, Quality::Good),
                push(1, Quality::Good),
                push(2, bad),
                push(3, bad),
                push(4, Quality::Good)
            ],
            [1, 0, 2, 0, 2]
        );
    }

    #[test]
    fn repeated_rows_leave_room_for_a_late_block_and_an_older_one_is_refused() {
        let mut filter = RecordingFilter::new(Recording::default(), POLL);
        let good = |second: u64, value| Reading {
            at: Moment(second * SECOND),
            value: Some(Value::F64(value)),
            quality: Quality::Good,
        };
        let mut recorded: Vec<Reading> = filter.push_from_block(good(100, 1.0)).unwrap().collect();
        for second in 101..230 {
            recorded.extend(filter.push(good(second, 1.0)));
            recorded.extend(filter.check_overdue(Moment(second * SECOND)));
        }
        recorded.extend(filter.push_from_block(good(180, 2.0)).unwrap());
        assert_eq!(recorded, [good(100, 1.0), good(160, 1.0), good(180, 2.0)]);
        assert!(filter.push_from_block(good(178, 3.0)).is_none());
    }
}

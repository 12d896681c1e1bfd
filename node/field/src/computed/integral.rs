//! The running total of an integral. The time is passed in.
//!
//! A new owner adds up from its first reading on, but shows no value until it has found the previous total.

use labkeeper_model::Timestamp;
use std::time::Duration;

/// The longest outage that is interpolated, in seconds. A segment has a new owner within this time (A21).
const OUTAGE_S_MAX: f64 = 10.0;

/// The total of one computed tag.
#[derive(Debug, Default)]
pub(super) struct Total {
    sum: f64,
    /// Whether `sum` includes the previous total, or has been reset.
    is_complete: bool,
    /// Whether the search for the previous total has started.
    pub(super) is_requested: bool,
    /// Readings that are further apart than this many seconds are not joined.
    join_max: f64,
    /// The date and the rate of the first reading.
    first: Option<(Timestamp, f64)>,
    /// The monotonic time and the rate of the last reading.
    last: Option<(f64, f64)>,
}

impl Total {
    pub(super) fn set_poll(&mut self, poll: Duration) {
        self.join_max = 1.5 * poll.as_secs_f64() + OUTAGE_S_MAX;
    }

    /// Adds a reading of the increase per second, by the trapezoidal rule. `seconds` comes from a clock that is never set.
    pub(super) fn add(&mut self, rate: f64, seconds: f64, date: Timestamp) {
        self.first.get_or_insert((date, rate));
        if let Some((before, previous)) = self.last.replace((seconds, rate)) {
            self.join(seconds - before, f64::midpoint(previous, rate));
        }
    }

    fn join(&mut self, elapsed: f64, rate: f64) {
        let sum = self.sum + elapsed * rate;
        if (0.0..=self.join_max).contains(&elapsed) && sum.is_finite() {
            self.sum = sum;
        }
    }

    pub(super) const fn reset(&mut self) {
        self.sum = 0.0;
        self.is_complete = true;
    }

    /// Adds the previous total, and the increase between its date and the first reading. `None` means that the tag is new.
    pub(super) fn resume(&mut self, previous: Option<(Timestamp, f64)>) {
        let was_complete = std::mem::replace(&mut self.is_complete, true);
        let Some((date, total)) = previous.filter(|_| !was_complete) else { return };
        self.sum += total;
        if let Some((first, rate)) = self.first {
            self.join(first.saturating_since(date).as_secs_f64(), rate);
        }
    }

    pub(super) fn value(&self) -> Option<f64> {
        self.is_complete.then_some(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a total that has read a rate of 2 at these seconds.
    fn total(seconds: &[i32]) -> Total {
        let mut total = Total::default();
        total.set_poll(Duration::from_secs(1));
        seconds.iter().for_each(|second| total.add(2.0, f64::from(*second), Timestamp::from_millis(i64::from(*second) * 1_000)));
        total
    }

    #[test]
    fn new_owner_counts_a_takeover_but_not_a_long_outage() {
        for (recorded_ms, expected) in [(97_000, 508.0), (10_000, 502.0)] {
            let mut total = total(&[100, 101, 200]);
            assert_eq!(total.value(), None, "a partial total is not shown");
            total.resume(Some((Timestamp::from_millis(recorded_ms), 500.0)));
            assert_eq!(total.value(), Some(expected));
        }
    }

    #[test]
    fn previous_total_does_not_undo_a_reset() {
        let mut total = total(&[1, 2]);
        total.reset();
        total.resume(Some((Timestamp(0), 500.0)));
        assert_eq!(total.value(), Some(0.0));
    }
}

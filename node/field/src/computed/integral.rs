//! The running total of an integral. The time is passed in.
//!
//! A new owner adds up from its first reading on, but shows no value until it has found the
//! previous total. A total that lacks a period has an *omission* until it is reset or an operator
//! accepts it.

use labkeeper_history::csv::format_time;
use labkeeper_model::Timestamp;
use std::time::Duration;

/// The longest outage that is interpolated, in seconds. A segment has a new owner within this time
/// (A21).
const OUTAGE_S_MAX: f64 = 10.0;
/// How much earlier than its owner a history can end, in seconds. Without new samples, an owner
/// writes a record at this interval.
const RECORD_INTERVAL_S: f64 = 10.0;

/// The last known value of an integral's tag.
#[derive(Clone, Copy, Debug)]
pub(super) struct PreviousTotal {
    pub(super) date: Timestamp,
    pub(super) value: f64,
    /// Until when the value is known not to have changed.
    pub(super) held_until: Timestamp,
    pub(super) is_uncertain: bool,
}

impl PreviousTotal {
    pub(super) const fn good(date: Timestamp, value: f64) -> Self {
        Self {
            date,
            value,
            held_until: date,
            is_uncertain: false,
        }
    }
}

/// The total of one computed tag.
#[derive(Debug, Default)]
pub(super) struct Total {
    sum: f64,
    /// Whether `sum` includes the previous total, or has been reset.
    is_complete: bool,
    /// Whether the search for the previous total has started.
    pub(super) is_requested: bool,
    /// Whether an earlier owner has had the tag, so that a previous total should exist.
    pub(super) expects_previous: bool,
    /// What the sum lacks.
    pub(super) omission: Option<String>,
    /// The previous total, until the time between it and the first reading has been added.
    previous: Option<PreviousTotal>,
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

    /// Adds a reading of the increase per second, by the trapezoidal rule. `seconds` comes from a
    /// clock that is never set.
    pub(super) fn add(&mut self, rate: f64, seconds: f64, date: Timestamp) {
        self.first.get_or_insert((date, rate));
        self.join_previous();

        let Some((before, previous)) = self.last.replace((seconds, rate)) else {
            return;
        };
        let is_joined = self.join(seconds - before, f64::midpoint(previous, rate));
        if !is_joined {
            self.omit(seconds - before, date);
        }
    }

    /// Adds the increase of a period. Returns `false` if the period is too long for that.
    fn join(&mut self, elapsed: f64, rate: f64) -> bool {
        let sum = self.sum + elapsed * rate;
        let is_joined = (0.0..=self.join_max).contains(&elapsed) && sum.is_finite();
        if is_joined {
            self.sum = sum;
        }
        is_joined
    }

    fn join_previous(&mut self) {
        let Some((first, rate)) = self.first else {
            return;
        };
        let Some(previous) = self.previous.take() else {
            return;
        };

        let outage = first.saturating_since(previous.held_until).as_secs_f64();
        // A constant total is rarely recorded, so its date does not show when the outage began.
        let is_at_rest = rate == 0.0 && outage <= self.join_max + RECORD_INTERVAL_S;
        let is_joined = self.join(first.saturating_since(previous.date).as_secs_f64(), rate);
        if !is_joined && !is_at_rest {
            self.omit(outage, first);
        }
    }

    fn omit(&mut self, seconds: f64, end: Timestamp) {
        let others = if self.omission.is_some() {
            ", and an earlier period"
        } else {
            ""
        };
        self.omission = Some(format!(
            "the total lacks the {seconds:.0} s before {}{others}",
            format_time(end.as_millis())
        ));
    }

    pub(super) fn reset(&mut self) {
        self.sum = 0.0;
        self.is_complete = true;
        self.omission = None;
        self.previous = None;
    }

    /// Adds the previous total, and the increase between its date and the first reading. `None`
    /// means that none was found.
    pub(super) fn resume(&mut self, previous: Option<PreviousTotal>) {
        if self.is_complete {
            return;
        }
        self.is_complete = true;

        if previous.is_some_and(|previous| previous.is_uncertain) {
            self.omission = Some("the total continues from an uncertain value".into());
        } else if previous.is_none() && self.expects_previous {
            self.omission =
                Some("the total has started at 0, because no running node has its history".into());
        }

        self.sum += previous.map_or(0.0, |previous| previous.value);
        self.previous = previous;
        self.join_previous();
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
        seconds.iter().for_each(|second| {
            total.add(
                2.0,
                f64::from(*second),
                Timestamp::from_millis(i64::from(*second) * 1_000),
            )
        });
        total
    }

    #[test]
    fn new_owner_counts_a_takeover_but_not_a_long_outage() {
        for (recorded_ms, expected) in [(97_000, 508.0), (10_000, 502.0)] {
            let mut total = total(&[100, 101, 200]);
            assert_eq!(total.value(), None, "a partial total is not shown");
            total.resume(Some(PreviousTotal::good(
                Timestamp::from_millis(recorded_ms),
                500.0,
            )));
            assert_eq!(total.value(), Some(expected));
        }
    }

    #[test]
    fn total_that_lacks_a_period_has_an_omission_until_it_is_reset() {
        let at = |ms| PreviousTotal::good(Timestamp::from_millis(ms), 500.0);
        for (second, previous, has_omission) in [
            (101, Some(at(97_000)), false),
            (200, Some(at(97_000)), true),
            (101, Some(at(10_000)), true),
            (
                101,
                Some(PreviousTotal {
                    is_uncertain: true,
                    ..at(97_000)
                }),
                true,
            ),
            (101, None, true),
        ] {
            let mut total = Total {
                expects_previous: true,
                ..total(&[100, second])
            };
            total.resume(previous);
            assert_eq!(
                total.omission.is_some(),
                has_omission,
                "{second}, {previous:?}"
            );
            total.reset();
            assert_eq!(total.omission, None);
        }
    }

    #[test]
    fn previous_total_does_not_undo_a_reset() {
        let mut total = total(&[1, 2]);
        total.reset();
        total.resume(Some(PreviousTotal::good(Timestamp(0), 500.0)));
        assert_eq!(total.value(), Some(0.0));
    }
}

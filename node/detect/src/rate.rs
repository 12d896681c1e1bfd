//! The rate of change of a value, averaged over a window so that the noise of one reading does not
//! count as a rate.
//!
//! ```text
//!   kept readings   o   o   o   o   o   o   reading
//!                   |<---- at least `over` --->|
//!                   reference
//! ```
//!
//! The reference is the newest reading that is at least `over` old. Until there is one, the rate is
//! not evaluated.

use crate::condition::{ConditionLevel, SEVERITY_INNER};
use crate::trigger::Trigger;
use labkeeper_model::Moment;
use std::collections::VecDeque;
use std::time::Duration;

/// The number of readings that are kept per window. The reference is then at most 1/32 of the
/// window (3 %) older than necessary. With the reference itself and rounding, 34 are kept. At 16
/// bytes each, that is 5 MB for 10,000 alarms.
pub const POINTS_PER_WINDOW: u32 = 32;

/// The rate alarm of one value.
#[derive(Clone, Debug)]
pub(crate) struct Rate {
    over: Duration,
    trigger: Trigger,
    window: VecDeque<(Moment, f64)>,
}

impl Rate {
    /// Creates an empty window. `deadband` is in units per second.
    pub(crate) const fn new(
        per_s: f64,
        over: Duration,
        deadband: f64,
        recorded: ConditionLevel,
    ) -> Self {
        Self {
            over,
            trigger: Trigger::above(per_s, deadband).with_state(recorded.is_active()),
            window: VecDeque::new(),
        }
    }

    /// Adds a value and returns the level. Returns `None` while the window is not full.
    pub(crate) fn feed(&mut self, value: f64, now: Moment) -> Option<ConditionLevel> {
        while self
            .window
            .get(1)
            .is_some_and(|(at, _)| now.saturating_since(*at) >= self.over)
        {
            self.window.pop_front();
        }

        let reference = self
            .window
            .front()
            .copied()
            .filter(|(at, _)| now.saturating_since(*at) >= self.over);

        if self
            .window
            .back()
            .is_none_or(|(at, _)| now.saturating_since(*at) >= self.over / POINTS_PER_WINDOW)
        {
            self.window.push_back((now, value));
        }

        let (at, previous) = reference.filter(|(at, _)| *at < now)?;
        let per_s = (value - previous).abs() / now.saturating_since(at).as_secs_f64();
        Some(if self.trigger.feed(per_s) {
            ConditionLevel::Active(SEVERITY_INNER)
        } else {
            ConditionLevel::Clear
        })
    }

    /// Adds readings from before the window began, newest first.
    pub(crate) fn prepend(&mut self, readings: &[(Moment, f64)]) {
        for &(at, value) in readings {
            if self.window.front().is_none_or(|(oldest, _)| at < *oldest) {
                self.window.push_front((at, value));
            }
        }
    }

    /// Clears the window after a period without usable readings. A change across such a gap does
    /// not count as a rate.
    pub(crate) fn clear(&mut self) {
        self.window.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACTIVE: Option<ConditionLevel> = Some(ConditionLevel::Active(SEVERITY_INNER));
    const CLEAR: Option<ConditionLevel> = Some(ConditionLevel::Clear);

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    #[test]
    fn rate_is_the_mean_over_the_window() {
        let mut rate = Rate::new(1.0, Duration::from_secs(10), 0.0, ConditionLevel::Clear);
        let levels: Vec<_> = (0..=10).map(|s| rate.feed(20.0, at(s * 1000))).collect();
        assert!(
            levels[..10].iter().all(Option::is_none),
            "the window is not full"
        );
        assert_eq!(levels[10], CLEAR);
        assert_eq!(rate.feed(29.0, at(11_000)), CLEAR, "9 in 10 s");
        assert_eq!(rate.feed(31.0, at(12_000)), ACTIVE, "11 in 10 s");
        assert_eq!(rate.feed(9.0, at(13_000)), ACTIVE, "downwards");
    }

    #[test]
    fn deadband_is_in_units_per_second() {
        let mut rate = Rate::new(1.0, Duration::from_secs(1), 0.5, ConditionLevel::Clear);
        let values = [0.0, 2.0, 2.8, 3.2];
        let levels: Vec<_> = (0..)
            .zip(values)
            .map(|(s, value)| rate.feed(value, at(s * 1000)))
            .collect();
        assert_eq!(levels, [None, ACTIVE, ACTIVE, CLEAR]);
    }

    #[test]
    fn slow_readings_are_measured_from_one_to_the_next() {
        let mut rate = Rate::new(1.0, Duration::from_secs(1), 0.0, ConditionLevel::Clear);
        assert_eq!(rate.feed(0.0, at(0)), None);
        assert_eq!(rate.feed(20.0, at(10_000)), ACTIVE);
        assert_eq!(rate.feed(25.0, at(20_000)), CLEAR);
    }

    #[test]
    fn memory_is_bounded_at_any_poll_rate() {
        let mut rate = Rate::new(1.0, Duration::from_secs(60), 0.0, ConditionLevel::Clear);
        for ms in 0..200_000 {
            rate.feed(0.0, at(ms));
            assert!(
                rate.window.len() <= POINTS_PER_WINDOW as usize + 2,
                "{} at {ms} ms",
                rate.window.len()
            );
        }
        assert_eq!(rate.feed(0.0, at(200_000)), CLEAR);
    }

    #[test]
    fn change_across_a_gap_is_not_a_rate() {
        let mut rate = Rate::new(1.0, Duration::from_secs(1), 0.0, ConditionLevel::Clear);
        rate.feed(0.0, at(0));
        rate.clear();
        assert_eq!(rate.feed(100.0, at(5_000)), None);
    }

    #[test]
    fn readings_of_an_earlier_owner_fill_the_window() {
        let mut rate = Rate::new(1.0, Duration::from_secs(10), 0.0, ConditionLevel::Clear);
        assert_eq!(rate.feed(20.0, at(10_000)), None);

        rate.prepend(&[(at(10_000), 20.0), (at(5_000), 10.0), (at(0), 0.0)]);
        assert_eq!(rate.feed(22.0, at(11_000)), ACTIVE);
    }
}

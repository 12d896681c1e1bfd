//! Counts restarts in a sliding window, for the restart intensity limit.
//!
//! A single restart may be a transient fault. Many restarts in a short time indicate a fault that
//! restarting does not fix.
//!
//! The caller passes in the time, and decides what happens when the limit is exceeded.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The restarts within the current period.
///
/// Once the limit is exceeded, the caller gives up and [clears](Self::clear) or drops the window.
/// The window therefore holds at most one entry more than the limit. For 10 restarts per minute,
/// that is 11 entries of 16 bytes.
#[derive(Clone, Debug, Default)]
pub struct RestartWindow {
    times: VecDeque<Instant>,
}

impl RestartWindow {
    /// Records a restart and returns the number of restarts within `period`, including this one. As
    /// in OTP, a restart that is exactly `period` old still counts.
    pub fn record(&mut self, now: Instant, period: Duration) -> usize {
        while self
            .times
            .front()
            .is_some_and(|at| now.saturating_duration_since(*at) > period)
        {
            self.times.pop_front();
        }
        self.times.push_back(now);
        self.times.len()
    }

    /// Returns the number of restarts within `period`.
    pub fn count(&self, now: Instant, period: Duration) -> usize {
        self.times
            .iter()
            .filter(|at| now.saturating_duration_since(**at) <= period)
            .count()
    }

    /// Clears all restarts, for example after a user has restarted or released the child.
    pub fn clear(&mut self) {
        self.times.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_restart_counts_until_it_is_older_than_the_period() {
        let start = Instant::now();
        let mut window = RestartWindow::default();
        assert_eq!(window.record(start, 5 * SECOND), 1);
        assert_eq!(window.record(start + SECOND, 5 * SECOND), 2);
        assert_eq!(
            window.record(start + 5 * SECOND, 5 * SECOND),
            3,
            "exactly a period old still counts"
        );
        assert_eq!(
            window.record(start + 5 * SECOND + Duration::from_nanos(1), 5 * SECOND),
            3,
            "the first is too old"
        );
        assert_eq!(
            window.count(start + 60 * SECOND, 5 * SECOND),
            0,
            "the count also falls without a new restart"
        );
        window.clear();
        assert_eq!(window.count(start + 5 * SECOND, 5 * SECOND), 0);
    }

    proptest! {
        #[test]
        fn count_matches_a_naive_list(gaps_ms in prop::collection::vec(0_u64..400, 1..60), period_ms in 1_u64..2_000) {
            let period = Duration::from_millis(period_ms);
            let mut now = Instant::now();
            let mut window = RestartWindow::default();
            let mut restart_times = Vec::new();
            for gap_ms in gaps_ms {
                now += Duration::from_millis(gap_ms);
                restart_times.push(now);
                let counted = window.record(now, period);
                prop_assert_eq!(counted, restart_times.iter().filter(|at| now - **at <= period).count());
                prop_assert_eq!(counted, window.count(now, period));
            }
        }
    }
}

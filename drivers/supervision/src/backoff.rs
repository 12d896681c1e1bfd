//! Exponential restart backoff: the delay doubles from a minimum to a maximum.
//!
//! The caller passes in the jitter as a number from 0 to 1. This module reads no clock.

use std::time::Duration;

/// The delays before a child is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay before the first of consecutive restarts.
    pub min: Duration,
    /// The maximum delay.
    pub max: Duration,
    /// If a child ran at least this long before it failed, the delay is reset to `min`.
    pub stable: Duration,
}

impl Backoff {
    /// Returns the delay before the restart after `failures` consecutive failures, counted from 1.
    ///
    /// `jitter`, from 0 to 1, selects between half of the delay and the full delay, so that
    /// children that failed together do not restart together.
    pub fn pause(&self, failures: u32, jitter: f64) -> Duration {
        // 2^31 times the smallest sensible delay of 1 us is 36 minutes, which exceeds any useful
        // `max`.
        let doublings = failures.saturating_sub(1).min(31);
        let full = self.min.saturating_mul(1 << doublings).min(self.max);
        full.mul_f64(0.5 + 0.5 * jitter.clamp(0.0, 1.0))
    }

    /// Returns the number of consecutive failures after which the delay reaches `max`.
    pub fn failures_until_max(&self) -> u32 {
        (1..=32)
            .find(|failures| self.min.saturating_mul(1 << (failures - 1)) >= self.max)
            .unwrap_or(32)
    }

    /// Returns how often a child that fails immediately after each start fails within `period`,
    /// capped at `limit`. A `jitter` of 0 gives the most failures, and 1 gives the fewest.
    pub fn failures_within(&self, period: Duration, jitter: f64, limit: u32) -> u32 {
        let mut at = Duration::ZERO;
        let mut failures = 0;
        while at <= period && failures < limit {
            failures += 1;
            at += self.pause(failures, jitter);
        }
        failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff {
        min: Duration::from_millis(100),
        max: Duration::from_secs(30),
        stable: Duration::from_secs(60),
    };

    #[test]
    fn delay_doubles_up_to_the_maximum() {
        let delays: Vec<_> = (1..=11)
            .map(|failures| BACKOFF.pause(failures, 1.0).as_secs_f64())
            .collect();
        assert_eq!(
            delays,
            [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 30.0, 30.0]
        );
        assert_eq!(BACKOFF.pause(u32::MAX, 1.0), BACKOFF.max);
        assert_eq!(BACKOFF.failures_until_max(), 10);
    }

    #[test]
    fn jitter_reduces_the_delay_by_up_to_half() {
        assert_eq!(BACKOFF.pause(1, 0.0), Duration::from_millis(50));
        assert_eq!(BACKOFF.pause(1, 0.5), Duration::from_millis(75));
        assert_eq!(
            BACKOFF.pause(1, 7.0),
            Duration::from_millis(100),
            "out-of-range jitter is clamped"
        );
    }

    #[test]
    fn failures_within_a_period_follow_the_delays() {
        // The failures occur at 0, 0.1, 0.3, 0.7, 1.5, 3.1, 6.3, 12.7, 25.5 and 51.1 s. The next
        // would be at 81.1 s.
        assert_eq!(
            BACKOFF.failures_within(Duration::from_secs(60), 1.0, 100),
            10
        );
        // With halved delays, the tenth failure is at 25.55 s, the eleventh at 40.55 s and the
        // twelfth at 55.55 s.
        assert_eq!(
            BACKOFF.failures_within(Duration::from_secs(60), 0.0, 100),
            12
        );
        assert_eq!(BACKOFF.failures_within(Duration::from_secs(60), 1.0, 3), 3);
    }
}

//! Keeps count of an interlock's delay, so that neither a new owner nor an edit starts it again.
//!
//! The owner decides on the trip with its own clock. This count only gives it a starting point. It
//! follows the times of the reports, so it can be about a second too high for each failure.

use super::{InterlockState, Verdict};
use labkeeper_model::Timestamp;
use std::time::Duration;

impl InterlockState {
    /// Returns how much of the interlock's `delay` has passed at `now`. The result exceeds `delay`
    /// if a pending interlock is overdue, because its segment has no owner.
    pub fn delay_used_at(&self, delay: Duration, now: Timestamp) -> Duration {
        let unchanged_for = now.saturating_since(self.since);

        match self.verdict {
            Some(Verdict::Tripped { .. }) => delay,
            Some(Verdict::Pending { .. }) => self.delay_used.saturating_add(unchanged_for),
            Some(Verdict::Healthy) if unchanged_for < delay => self.delay_used.min(delay),
            Some(Verdict::Healthy) | None => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the used seconds of a delay of 10 s, of which 3 s had passed at the last verdict.
    fn used(verdict: Verdict, after_s: i64) -> u64 {
        let state = InterlockState {
            verdict: Some(verdict),
            delay_used: Duration::from_secs(3),
            ..InterlockState::default()
        };
        let now = Timestamp::from_millis(1_000 * after_s);
        state.delay_used_at(Duration::from_secs(10), now).as_secs()
    }

    #[test]
    fn delay_runs_while_pending_and_starts_again_after_a_healthy_time_of_its_length() {
        let reason = String::new;
        let pending = |after_s| used(Verdict::Pending { reason: reason() }, after_s);

        assert_eq!([0, 4, 60].map(pending), [3, 7, 63]);
        assert_eq!([0, 9, 10].map(|at| used(Verdict::Healthy, at)), [3, 3, 0]);
        assert_eq!(used(Verdict::Tripped { reason: reason() }, 60), 10);
    }
}

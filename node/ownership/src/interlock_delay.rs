//! Counts the time for which an interlock's requirement has been unmet. The caller supplies the time.
//!
//! The count stands still while the requirement is met. It returns to zero only after the
//! requirement has been met for the length of the delay without a break. A flickering input
//! therefore uses up the delay, and rare bad readings never do.

use crate::Moment;
use std::time::Duration;

/// The delay of one interlock.
#[derive(Clone, Debug)]
pub(crate) struct Delay {
    length: Duration,
    /// The count at `since`.
    used: Duration,
    /// When the count last started or stopped.
    since: Moment,
    is_running: bool,
}

impl Delay {
    /// Creates a delay of which nothing has passed.
    pub(crate) const fn new(length: Duration, now: Moment) -> Self {
        Self {
            length,
            used: Duration::ZERO,
            since: now,
            is_running: false,
        }
    }

    /// Continues the count of an earlier owner or configuration.
    pub(crate) const fn resume(&mut self, used: Duration, is_running: bool) {
        self.used = used;
        self.is_running = is_running;
    }

    /// Changes the length, and keeps the count.
    pub(crate) const fn set_length(&mut self, length: Duration) {
        self.length = length;
    }

    /// Records that the requirement is not met.
    pub(crate) fn run(&mut self, now: Moment) {
        self.set_running(true, now);
    }

    /// Records that the requirement is met.
    pub(crate) fn stop(&mut self, now: Moment) {
        self.set_running(false, now);
    }

    /// Returns whether an unmet requirement trips the interlock now.
    pub(crate) fn has_run_out(&self, now: Moment) -> bool {
        self.used_at(now) >= self.length
    }

    fn set_running(&mut self, is_running: bool, now: Moment) {
        if is_running != self.is_running {
            self.used = self.used_at(now);
            self.since = now;
            self.is_running = is_running;
        }
    }

    fn used_at(&self, now: Moment) -> Duration {
        let unchanged_for = now.saturating_since(self.since);

        if self.is_running {
            self.used.saturating_add(unchanged_for)
        } else if unchanged_for < self.length {
            self.used
        } else {
            Duration::ZERO
        }
    }
}

#[cfg(test)]
#[path = "interlock_delay_tests.rs"]
mod tests;

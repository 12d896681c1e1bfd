//! Tracks how long a condition has had no usable input.
//!
//! ```text
//!   starting ---- usable ----> fresh <---- usable ----- bad
//!      |                         |                       ^
//!      +- FIRST_READING_TIMEOUT -+---- stale_timeout ----+
//! ```
//!
//! A single lost response is not reported. A condition keeps its state until there has been no
//! usable input for as long as it takes a value to become stale. If the device was already
//! unresponsive before tracking began, the same timeout applies from the start, because a takeover
//! does not explain the missing readings.

use labkeeper_model::Moment;
use std::time::Duration;

/// How long a new owner waits for the first usable reading before it reports that there is none.
/// This is five times the duration of a takeover (about two seconds). It also covers three failed
/// attempts to reach a device, with their back-offs (3.6 s).
pub const FIRST_READING_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns how long a tag with this poll interval may go without a usable reading: three missed
/// polls, but at least two seconds. After the same time, a value is shown as stale.
pub fn stale_timeout(poll: Duration) -> Duration {
    poll.saturating_mul(3).max(Duration::from_secs(2))
}

/// The freshness of an input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness<'a> {
    /// No usable input has arrived yet, and the initial timeout has not passed.
    Starting,
    /// A usable input has arrived recently.
    Fresh,
    /// No usable input has arrived in time. Contains the reason.
    Bad(&'a str),
}

/// Tracks the freshness of one input.
#[derive(Clone, Debug)]
pub(crate) struct FreshnessTracker {
    timeout: Duration,
    /// The timeout that applies until the first usable input.
    initial_timeout: Duration,
    /// When the last usable input arrived. Before the first usable input, this is the time when
    /// tracking began.
    since: Moment,
    has_usable_input: bool,
    /// For how long earlier owners had no usable input.
    inherited_age: Duration,
    cause: Option<String>,
}

impl FreshnessTracker {
    pub(crate) fn new(timeout: Duration, now: Moment) -> Self {
        Self {
            timeout,
            initial_timeout: timeout.max(FIRST_READING_TIMEOUT),
            since: now,
            has_usable_input: false,
            inherited_age: Duration::ZERO,
            cause: None,
        }
    }

    /// Applies the normal timeout from the start, because the source was already unresponsive
    /// before tracking began.
    pub(crate) const fn skip_takeover_grace(&mut self) {
        self.initial_timeout = self.timeout;
    }

    /// Records a usable input.
    pub(crate) fn record_usable(&mut self, now: Moment) {
        self.since = now;
        self.has_usable_input = true;
        self.cause = None;
    }

    /// Records an unusable input and its cause.
    pub(crate) fn record_unusable(&mut self, cause: &str) {
        if self.cause.as_deref() != Some(cause) {
            self.cause = Some(cause.to_owned());
        }
    }

    pub(crate) const fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) const fn is_last_input_unusable(&self) -> bool {
        self.cause.is_some()
    }

    /// Returns the time since the last usable input.
    pub(crate) const fn age(&self, now: Moment) -> Duration {
        now.saturating_since(self.since)
    }

    pub(crate) const fn inherit_age(&mut self, age: Duration) {
        self.inherited_age = age;
    }

    /// Like [`Self::age`], but includes the time under earlier owners, once this owner has had
    /// time for a reading.
    pub(crate) fn total_age(&self, now: Moment) -> Duration {
        let age = self.age(now);
        if self.has_usable_input || age <= self.timeout {
            return age;
        }
        age.saturating_add(self.inherited_age)
    }

    pub(crate) fn state(&self, now: Moment) -> Freshness<'_> {
        let age = self.age(now);
        if self.has_usable_input && age <= self.timeout {
            Freshness::Fresh
        } else if !self.has_usable_input && age <= self.initial_timeout {
            Freshness::Starting
        } else {
            Freshness::Bad(self.cause.as_deref().unwrap_or("the tag is not being read"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    #[test]
    fn one_lost_response_keeps_the_input_fresh() {
        let mut tracker = FreshnessTracker::new(TIMEOUT, at(0));
        tracker.record_usable(at(100));
        tracker.record_unusable("bad:timeout");
        assert_eq!(tracker.state(at(2_100)), Freshness::Fresh);
        assert_eq!(tracker.state(at(2_101)), Freshness::Bad("bad:timeout"));
        tracker.record_usable(at(3_000));
        assert_eq!(tracker.state(at(3_000)), Freshness::Fresh);
        assert_eq!(
            tracker.state(at(9_000)),
            Freshness::Bad("the tag is not being read"),
            "the earlier cause must be forgotten"
        );
    }

    #[test]
    fn new_owner_gets_the_first_reading_timeout() {
        let mut tracker = FreshnessTracker::new(TIMEOUT, at(0));
        tracker.record_unusable("bad:comm_failure");
        assert_eq!(tracker.state(at(10_000)), Freshness::Starting);
        assert_eq!(
            tracker.state(at(10_001)),
            Freshness::Bad("bad:comm_failure")
        );
    }

    #[test]
    fn already_unresponsive_source_gets_the_normal_timeout() {
        let mut tracker = FreshnessTracker::new(TIMEOUT, at(0));
        tracker.skip_takeover_grace();
        assert_eq!(tracker.state(at(2_000)), Freshness::Starting);
        assert_eq!(
            tracker.state(at(2_001)),
            Freshness::Bad("the tag is not being read")
        );
    }

    #[test]
    fn stale_timeout_is_three_polls_but_at_least_two_seconds() {
        assert_eq!(stale_timeout(Duration::from_millis(100)), TIMEOUT);
        assert_eq!(
            stale_timeout(Duration::from_secs(60)),
            Duration::from_secs(180)
        );
    }
}

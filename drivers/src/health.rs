//! Tracks the health and the retry backoff of one device or one connection.
//!
//! | in state | poll complete | poll complete, some refused | any response | failed once or twice | failed three times in a row |
//! |---|---|---|---|---|---|
//! | connecting | online | degraded | connecting | connecting | offline |
//! | online | online | degraded | online | degraded | offline |
//! | degraded | online | degraded | degraded | degraded | offline |
//! | offline | online | degraded | degraded | (impossible) | offline |
//!
//! A failure means that no valid response arrived. A refusal counts as a response, because it shows
//! that the device is reachable.
//!
//! The caller passes in the time and the random numbers.

use labkeeper_model::backoff::Backoff;
use std::time::{Duration, Instant};

/// The number of consecutive failures after which a device is offline. With the default timeout of
/// 1 s and backoffs of at most 0.2 s and 0.4 s, that takes at most 3.6 s. One lost packet is
/// therefore not an outage, and a real outage is shown quickly.
pub(crate) const OFFLINE_AFTER: u32 = 3;
/// The first retry delay. A device that restarts its network stack is back within a fraction of a
/// second.
const BACKOFF_MIN: Duration = Duration::from_millis(200);
/// The longest retry delay. It is reached after six doublings from 0.2 s, 12.6 s after the first
/// failure. From then on, a recovered device is detected within 10 s, and a dead one is tried 6 to
/// 12 times a minute.
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The health that is shown to users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum HealthState {
    /// There has been no complete poll yet, and too few failures to count as offline.
    #[default]
    Connecting,
    /// All requests succeeded.
    Online,
    /// Some requests are refused, or the last one or two got no response.
    Degraded,
    /// Several consecutive requests got no response, or several consecutive polls did not complete.
    Offline,
}

impl HealthState {
    /// Returns the stable name that logs and JSON use.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Online => "online",
            Self::Degraded => "degraded",
            Self::Offline => "offline",
        }
    }
}

/// The health of one device or one connection.
#[derive(Clone, Debug, Default)]
pub struct Health {
    state: HealthState,
    failures: u32,
    retry_at: Option<Instant>,
}

impl Health {
    pub const fn state(&self) -> HealthState {
        self.state
    }

    /// Returns whether the last attempt failed.
    pub const fn is_failing(&self) -> bool {
        self.failures > 0
    }

    /// Returns when to retry, or `None` if the last attempt got a response.
    pub const fn retry_at(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Records a response to a single request, or to one request of a poll.
    pub const fn record_response(&mut self) {
        self.failures = 0;
        self.retry_at = None;
        if matches!(self.state, HealthState::Offline) {
            self.state = HealthState::Degraded;
        }
    }

    /// Records that every request of a poll got a response. `refused` means that at least one
    /// response was a refusal.
    pub const fn record_complete_poll(&mut self, refused: bool) {
        self.record_response();
        self.state = if refused {
            HealthState::Degraded
        } else {
            HealthState::Online
        };
    }

    /// Records that no valid response arrived, and returns when to retry. `jitter` is a random
    /// number from 0 to 1.
    pub fn record_failure(&mut self, now: Instant, jitter: f64) -> Instant {
        self.failures = self.failures.saturating_add(1);
        self.state = match self.state {
            _ if self.failures >= OFFLINE_AFTER => HealthState::Offline,
            HealthState::Online => HealthState::Degraded,
            other => other,
        };
        let retry_at = now + backoff(self.failures, jitter);
        self.retry_at = Some(retry_at);
        retry_at
    }
}

/// Returns the delay after `failures` consecutive failures. The base delay doubles from 0.2 s up to
/// 10 s. `jitter` scales it to between 50% and 100%, so that devices that failed together do not
/// retry together.
pub fn backoff(failures: u32, jitter: f64) -> Duration {
    let doublings = failures.saturating_sub(1);
    let base = Backoff::new(BACKOFF_MIN, BACKOFF_MAX).delay_after(doublings);
    base.mul_f64(0.5 + 0.5 * jitter.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offline_after_three_failures_and_online_after_a_complete_poll() {
        let now = Instant::now();
        let mut health = Health::default();
        assert_eq!(health.state(), HealthState::Connecting);
        health.record_complete_poll(false);
        assert_eq!(health.state(), HealthState::Online);
        health.record_failure(now, 1.0);
        health.record_failure(now, 1.0);
        assert_eq!(health.state(), HealthState::Degraded);
        health.record_failure(now, 1.0);
        assert_eq!(health.state(), HealthState::Offline);
        health.record_response();
        assert_eq!(
            health.state(),
            HealthState::Degraded,
            "one response is not a complete poll"
        );
        assert_eq!(health.retry_at(), None);
        health.record_complete_poll(false);
        assert_eq!(health.state(), HealthState::Online);
    }

    #[test]
    fn device_that_never_responded_goes_from_connecting_to_offline() {
        let now = Instant::now();
        let mut health = Health::default();
        health.record_failure(now, 0.0);
        health.record_failure(now, 0.0);
        assert_eq!(health.state(), HealthState::Connecting);
        health.record_failure(now, 0.0);
        assert_eq!(health.state(), HealthState::Offline);
    }

    #[test]
    fn refusal_degrades_health_but_is_not_a_failure() {
        let mut health = Health::default();
        health.record_complete_poll(true);
        assert_eq!(
            (health.state(), health.is_failing()),
            (HealthState::Degraded, false)
        );
    }

    #[test]
    fn backoff_doubles_up_to_the_maximum_and_jitter_removes_at_most_half() {
        assert_eq!(backoff(1, 1.0), BACKOFF_MIN);
        assert_eq!(backoff(2, 1.0), BACKOFF_MIN * 2);
        for failures in [7, 8, 100, u32::MAX] {
            assert_eq!(backoff(failures, 1.0), BACKOFF_MAX);
        }
        for failures in 0..20 {
            assert_eq!(backoff(failures, 0.0), backoff(failures, 1.0) / 2);
            assert!(
                backoff(failures, 0.3) > backoff(failures, 0.0)
                    && backoff(failures, 0.3) < backoff(failures, 1.0)
            );
        }
    }

    #[test]
    fn one_response_resets_the_backoff() {
        let now = Instant::now();
        let mut health = Health::default();
        for _ in 0..10 {
            health.record_failure(now, 1.0);
        }
        health.record_response();
        assert_eq!(health.record_failure(now, 1.0), now + BACKOFF_MIN);
    }
}

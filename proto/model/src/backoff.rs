//! A retry delay that doubles up to a limit. It reads no clock, and the caller adds any jitter.

use std::time::Duration;

/// The delays between the attempts of a retry.
#[derive(Clone, Debug)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    doublings: u32,
}

impl Backoff {
    /// Creates a backoff whose delay is `min`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self {
            min,
            max,
            doublings: 0,
        }
    }

    /// Returns the current delay.
    pub fn delay(&self) -> Duration {
        self.delay_after(self.doublings)
    }

    /// Returns the delay after so many doublings, for a caller that counts its own failures.
    pub fn delay_after(&self, doublings: u32) -> Duration {
        let factor = 2_u32.saturating_pow(doublings);
        self.min.saturating_mul(factor).min(self.max)
    }

    pub const fn double(&mut self) {
        self.doublings = self.doublings.saturating_add(1);
    }

    pub const fn reset(&mut self) {
        self.doublings = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_limit_until_it_is_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        for seconds in [1, 2, 4, 5, 5] {
            assert_eq!(backoff.delay(), Duration::from_secs(seconds));
            backoff.double();
        }
        assert_eq!(backoff.delay_after(u32::MAX), Duration::from_secs(5));

        backoff.reset();
        assert_eq!(backoff.delay(), Duration::from_secs(1));
    }
}

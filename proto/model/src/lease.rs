//! Lease timing: how long a node may control its devices after its last renewal, and how long the
//! leader waits before a takeover.
//!
//! ```text
//! holder's clock  |-- renew --|-- renew --| ...
//!                 |------------ lease ------------|                  counted from sending a renewal
//! leader's clock      |------- lease x (1+drift)/(1-drift) -------|-- guard --|   counted from applying that renewal
//! ```
//!
//! Each clock may drift by up to `drift`. If the holder's clock is as slow as allowed, `lease`
//! takes `lease / (1 - drift)` of real time. If the leader's clock is as fast as allowed, it counts
//! (1 + drift) times that. The guard time covers the delays that the holder cannot detect with its
//! clock: a write in flight, and a process stall between reading the clock and sending.
//!
//! A holder sends its terms when it opens a session, and the leader uses those terms. Nodes with
//! different settings are therefore safe. This module does not read a clock.

use std::time::Duration;

/// The timing parameters of a node's lease session.
///
/// The `Debug` output is part of a rejection message of the state machine, so the names of the type
/// and its fields must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseTerms {
    /// The interval between renewals.
    pub renew: Duration,
    /// How long the lease is valid. The holder measures it on its own clock, from the moment it
    /// sent a renewal that was committed.
    pub lease: Duration,
    /// The leader's additional wait. It must cover the longest write in flight plus the tolerated
    /// stall.
    pub guard: Duration,
    /// The maximum clock drift in parts per million.
    pub drift_ppm: u32,
}

/// The denominator of `drift_ppm`.
const MILLION: u32 = 1_000_000;

impl LeaseTerms {
    /// Upper limit for each of the durations. A minute without an owner is already an outage.
    pub const TIME_MAX: Duration = Duration::from_secs(60);
    /// The default for the time that a write may need to take effect. It applies if node.toml does
    /// not set one.
    pub const WRITE_TIMEOUT: Duration = Duration::from_millis(200);
    /// Maximum drift in parts per million (10 %). A worse clock is broken, and a longer wait does
    /// not fix that.
    pub const DRIFT_PPM_MAX: u32 = 100_000;

    /// How long the leader delays a renewal to batch it with those of other nodes in one log entry.
    /// Clocks that are synchronized over a network differ by less than this. Holders renew earlier
    /// by the same amount, so batching does not delay the commit.
    pub const RENEWAL_WAIT: Duration = Duration::from_millis(10);

    /// Returns whether the terms are valid. They come from other nodes and must be checked: a lease
    /// of one hour would leave a dead node's devices uncontrolled for an hour.
    pub fn is_valid(&self) -> bool {
        let Self {
            renew,
            lease,
            guard,
            drift_ppm,
        } = *self;
        !renew.is_zero()
            && renew < lease
            && lease <= Self::TIME_MAX
            && guard <= Self::TIME_MAX
            && drift_ppm <= Self::DRIFT_PPM_MAX
    }

    /// Returns how long the leader waits after applying a renewal before it proposes to expire the
    /// session, measured on its own clock. The result is
    /// `lease x (1 + drift) / (1 - drift) + guard`, rounded up to a nanosecond. Returns
    /// [`Duration::MAX`] for a drift of 100 % or more, which valid terms never have.
    pub fn expiry_delay(&self) -> Duration {
        let Some(slowest) = MILLION.checked_sub(self.drift_ppm).filter(|rate| *rate > 0) else {
            return Duration::MAX;
        };
        let fastest = u128::from(MILLION) + u128::from(self.drift_ppm);
        let nanos = self
            .lease
            .as_nanos()
            .saturating_mul(fastest)
            .div_ceil(u128::from(slowest));
        u64::try_from(nanos)
            .map_or(Duration::MAX, Duration::from_nanos)
            .saturating_add(self.guard)
    }
}

impl Default for LeaseTerms {
    /// A lease of 1.5 s outlasts an election. It spans five renewals, of which three may be lost or
    /// late. The guard time is 200 ms for a write in flight plus 200 ms for a stall. A drift of 1 %
    /// is a hundred times worse than a crystal oscillator.
    fn default() -> Self {
        let ms = Duration::from_millis;
        Self {
            renew: ms(300),
            lease: ms(1_500),
            guard: ms(400),
            drift_ppm: 10_000,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_delay_covers_both_clock_drifts_and_the_guard() {
        // 1.5 s x 1.01 / 0.99 = 1.530 303 030 303... s, rounded up, plus 0.4 s.
        assert_eq!(
            LeaseTerms::default().expiry_delay(),
            Duration::from_nanos(1_930_303_031)
        );
        let exact = LeaseTerms {
            drift_ppm: 0,
            ..LeaseTerms::default()
        };
        assert_eq!(exact.expiry_delay(), Duration::from_millis(1_900));
    }

    #[test]
    fn extreme_terms_are_invalid_and_do_not_overflow() {
        let good = LeaseTerms::default();
        assert!(good.is_valid());
        let longest = LeaseTerms {
            lease: Duration::MAX,
            guard: Duration::MAX,
            ..good
        };
        let full_drift = LeaseTerms {
            drift_ppm: MILLION,
            ..good
        };
        for bad in [longest, full_drift] {
            assert_eq!(bad.expiry_delay(), Duration::MAX);
            assert!(!bad.is_valid());
        }
        assert!(
            !LeaseTerms {
                renew: Duration::ZERO,
                ..good
            }
            .is_valid()
        );
        assert!(
            !LeaseTerms {
                renew: good.lease,
                ..good
            }
            .is_valid()
        );
        assert!(
            !LeaseTerms {
                drift_ppm: LeaseTerms::DRIFT_PPM_MAX + 1,
                ..good
            }
            .is_valid()
        );
    }
}

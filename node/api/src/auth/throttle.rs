//! Rate limits password guesses with exponential backoff. Failed logins delay only the pair of
//! account and address that sent them. They never lock an account, so an attacker cannot lock out
//! the admin. Does no I/O.

use labkeeper_model::backoff::Backoff;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;
use tokio::time::Instant;

/// Failures before the first delay, to allow for typing errors.
const FREE_FAILURES: u32 = 5;
/// The delay starts at one second and doubles up to this maximum, which allows 1,440 guesses a day.
const DELAY_MAX: Duration = Duration::from_secs(60);
/// A pair's failures are forgotten after this time without attempts. An attacker who waits that
/// long gains 11 quick guesses, but loses the 60 that were possible in the meantime.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);
/// Maximum pairs of address and account that are tracked. They take 0.5 MB.
const PAIRS_MAX: usize = 4_096;

/// The source address and the account name of a login attempt.
pub(crate) type ThrottleKey = (IpAddr, String);

/// Reduces an IPv6 address to its /64 prefix, because one host can use the whole prefix.
pub(crate) fn source_prefix(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    }
}

#[derive(Default)]
pub(crate) struct LoginThrottle(BTreeMap<ThrottleKey, Failures>);

struct Failures {
    count: u32,
    last: Instant,
    is_account: bool,
}

impl LoginThrottle {
    /// Returns how long a pair must still wait before its next attempt.
    pub(crate) fn remaining_delay(&self, key: &ThrottleKey, now: Instant) -> Option<Duration> {
        let failures = self.0.get(key)?;
        let doublings = failures.count.checked_sub(FREE_FAILURES)?;
        let delay = Backoff::new(Duration::from_secs(1), DELAY_MAX).delay_after(doublings);

        let left = (failures.last + delay).saturating_duration_since(now);
        if left.is_zero() { None } else { Some(left) }
    }

    /// Checks whether an address has used up the free failures, summed over all accounts.
    pub(crate) fn is_guessing(&self, address: IpAddr, now: Instant) -> bool {
        let pairs = self
            .0
            .range((address, String::new())..)
            .take_while(|((key_address, _), _)| *key_address == address);
        let recent = pairs
            .filter(|(_, failures)| now - failures.last < FORGET_AFTER)
            .take(FREE_FAILURES as usize);

        let total: u32 = recent
            .map(|(_, failures)| failures.count.min(FREE_FAILURES))
            .sum();
        total >= FREE_FAILURES
    }

    /// Counts an attempt as failed before its password is checked, so that parallel attempts gain
    /// nothing.
    ///
    /// Unknown names are delayed in the same way, so that the delay does not reveal which accounts
    /// exist. They are evicted first, so that they cannot push out the entries of real accounts.
    pub(crate) fn record_attempt(&mut self, key: ThrottleKey, is_account: bool, now: Instant) {
        let previous_count = self
            .0
            .remove(&key)
            .filter(|failures| now - failures.last < FORGET_AFTER)
            .map_or(0, |failures| failures.count);

        if self.0.len() >= PAIRS_MAX
            && let Some(oldest) = self
                .0
                .iter()
                .min_by_key(|(_, failures)| (failures.is_account, failures.last))
                .map(|(key, _)| key.clone())
        {
            self.0.remove(&oldest);
        }

        self.0.insert(
            key,
            Failures {
                count: previous_count.saturating_add(1),
                last: now,
                is_account,
            },
        );
    }

    /// Clears a pair's failures after a successful login.
    pub(crate) fn reset(&mut self, key: &ThrottleKey) {
        self.0.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throttle_key(address: &str, name: &str) -> ThrottleKey {
        (
            source_prefix(address.parse().expect("an address")),
            name.to_owned(),
        )
    }

    #[test]
    fn backoff_starts_after_five_failures_and_affects_only_that_pair() {
        let mut throttle = LoginThrottle::default();
        let mut now = Instant::now();
        let guesser = throttle_key("fd00::1", "ann");
        let mut waits = vec![];
        for _ in 0..100 {
            now += throttle.remaining_delay(&guesser, now).unwrap_or_default();
            throttle.record_attempt(guesser.clone(), true, now);
            waits.push(
                throttle
                    .remaining_delay(&guesser, now)
                    .unwrap_or_default()
                    .as_secs(),
            );
        }
        assert_eq!(
            (&waits[..12], waits[99]),
            (&[0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60][..], 60)
        );
        assert!(
            throttle
                .remaining_delay(&throttle_key("fd00::2", "ann"), now)
                .is_some()
                && throttle.is_guessing(guesser.0, now),
            "the same /64 prefix"
        );
        assert_eq!(
            [
                throttle_key("10.0.0.1", "ann"),
                throttle_key("fd00::1", "bob")
            ]
            .map(|other| throttle.remaining_delay(&other, now)),
            [None, None]
        );
        throttle.reset(&guesser);
        assert!(
            throttle.remaining_delay(&guesser, now).is_none()
                && !throttle.is_guessing(guesser.0, now)
        );
    }

    #[test]
    fn unknown_names_do_not_evict_the_delay_of_a_real_account() {
        let mut throttle = LoginThrottle::default();
        let now = Instant::now();
        (0..20).for_each(|_| throttle.record_attempt(throttle_key("10.0.0.1", "ann"), true, now));
        let later = now + Duration::from_secs(1);
        (0..PAIRS_MAX + 10).for_each(|n| {
            throttle.record_attempt(throttle_key("10.0.0.1", &n.to_string()), false, later)
        });
        assert_eq!(
            (
                throttle.0.len(),
                throttle.remaining_delay(&throttle_key("10.0.0.1", "ann"), later)
            ),
            (PAIRS_MAX, Some(Duration::from_secs(59)))
        );
    }
}

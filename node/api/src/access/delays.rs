//! Wrong passwords bring delays, never locks, and only to the pair of account and address that sent them: nobody keeps the admin out. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;
use tokio::time::Instant;

/// Failures before the first delay: slips of the fingers.
const FREE: u32 = 5;
/// The delay doubles from a second up to this: 1,440 guesses a day.
const DELAY_MAX: Duration = Duration::from_secs(60);
/// After so long a pair begins anew, which gives it 11 quick guesses in place of the 60 that it has left out.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);
/// Pairs that are remembered: 0.5 MB.
const PAIRS_MAX: usize = 4_096;

/// Where a guess comes from, and for which account.
pub(super) type Pair = (IpAddr, String);

/// One machine has a whole /64 of IPv6.
pub(super) fn source(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    }
}

#[derive(Default)]
pub(super) struct Delays(BTreeMap<Pair, Failures>);

struct Failures {
    count: u32,
    last: Instant,
    is_account: bool,
}

impl Delays {
    /// How long a pair must still wait.
    pub(super) fn left(&self, pair: &Pair, now: Instant) -> Option<Duration> {
        let failures = self.0.get(pair)?;
        let delay = Duration::from_secs(2_u64.saturating_pow(failures.count.checked_sub(FREE)?)).min(DELAY_MAX);
        Some((failures.last + delay).saturating_duration_since(now)).filter(|left| !left.is_zero())
    }

    /// Whether an address has failed more often than fingers slip, at whichever accounts.
    pub(super) fn is_guessing(&self, address: IpAddr, now: Instant) -> bool {
        let pairs = self.0.range((address, String::new())..).take_while(|((of, _), _)| *of == address);
        let recent = pairs.filter(|(_, failures)| now - failures.last < FORGET_AFTER).take(FREE as usize);
        recent.map(|(_, failures)| failures.count.min(FREE)).sum::<u32>() >= FREE
    }

    /// Counts a guess as wrong before it is checked, so that many at once gain nothing. Names that nobody has are delayed alike, lest the delay
    /// tell which are real; but they make room first, lest they push the real ones out.
    pub(super) fn guess(&mut self, pair: Pair, is_account: bool, now: Instant) {
        let before = self.0.remove(&pair).filter(|failures| now - failures.last < FORGET_AFTER).map_or(0, |failures| failures.count);
        if self.0.len() >= PAIRS_MAX
            && let Some(oldest) =
                self.0.iter().min_by_key(|(_, failures)| (failures.is_account, failures.last)).map(|(pair, _)| pair.clone())
        {
            self.0.remove(&oldest);
        }
        self.0.insert(pair, Failures { count: before.saturating_add(1), last: now, is_account });
    }

    /// The guess was right.
    pub(super) fn forgive(&mut self, pair: &Pair) {
        self.0.remove(pair);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(address: &str, name: &str) -> Pair {
        (source(address.parse().expect("an address")), name.to_owned())
    }

    #[test]
    fn after_five_failures_the_pair_waits_longer_and_longer_and_nobody_else_does() {
        let (mut delays, mut now, guesser) = (Delays::default(), Instant::now(), pair("fd00::1", "ann"));
        let mut waits = vec![];
        for _ in 0..100 {
            now += delays.left(&guesser, now).unwrap_or_default();
            delays.guess(guesser.clone(), true, now);
            waits.push(delays.left(&guesser, now).unwrap_or_default().as_secs());
        }
        assert_eq!((&waits[..12], waits[99]), (&[0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 60][..], 60));
        assert!(delays.left(&pair("fd00::2", "ann"), now).is_some() && delays.is_guessing(guesser.0, now), "the same machine");
        assert_eq!([pair("10.0.0.1", "ann"), pair("fd00::1", "bob")].map(|other| delays.left(&other, now)), [None, None]);
        delays.forgive(&guesser);
        assert!(delays.left(&guesser, now).is_none() && !delays.is_guessing(guesser.0, now));
    }

    #[test]
    fn invented_names_do_not_push_out_the_delay_of_a_real_one() {
        let (mut delays, now) = (Delays::default(), Instant::now());
        (0..20).for_each(|_| delays.guess(pair("10.0.0.1", "ann"), true, now));
        let later = now + Duration::from_secs(1);
        (0..PAIRS_MAX + 10).for_each(|n| delays.guess(pair("10.0.0.1", &n.to_string()), false, later));
        assert_eq!((delays.0.len(), delays.left(&pair("10.0.0.1", "ann"), later)), (PAIRS_MAX, Some(Duration::from_secs(59))));
    }
}

//! Estimates the offsets between the nodes' clocks from the round trips of their requests.
//!
//! ```text
//!   local   sent ──────────────────────── received       the remote clock was read somewhere in between, so it is ahead by
//!   remote                remote                         at least `remote - received`, and at most `remote - sent`
//! ```
//!
//! A busy host or a slow link widens these bounds, but the true offset always lies within them. The
//! clock alarm uses the bound that is closer to zero, so a delay cannot raise the alarm.

use labkeeper_model::Timestamp;
use std::collections::VecDeque;
use std::time::Duration;

/// The offset at which a clock is reported, in ms. It is a typical poll interval; beyond it, the
/// samples of two nodes change their order.
const SKEW_ALARM_MS: f64 = 100.0;
/// The offset below which the alarm clears, in ms. It is half of `SKEW_ALARM_MS`. Slewing takes
/// 100 s from one threshold to the other, so the alarm does not chatter.
const SKEW_CLEAR_MS: f64 = 50.0;
/// The number of round trips that are kept. They cover ten seconds, so some of them are fast even
/// on a busy host.
const ROUND_TRIPS_MAX: usize = 20;

/// The estimated offset of a remote clock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ClockOffset {
    /// How far the remote clock is ahead of the local one, in ms.
    pub ahead_ms: f64,
    /// The maximum error of the estimate, in ms: half of the round-trip time.
    pub uncertainty_ms: f64,
}

/// The latest round trips to one other node.
#[derive(Debug, Default)]
pub struct RoundTrips(VecDeque<(Duration, Option<ClockOffset>)>);

impl RoundTrips {
    /// Records a round trip that started at the local time `sent` and lasted `took`. `remote` is
    /// the remote clock's time in the response.
    pub fn record(&mut self, sent: Timestamp, took: Duration, remote: Option<Timestamp>) {
        let ms = |span: Duration| span.as_secs_f64() * 1e3;
        let middle = sent.saturating_add(took / 2);
        let ahead_ms = remote.map(|remote| {
            ms(remote.saturating_since(middle)) - ms(middle.saturating_since(remote))
        });

        self.0.truncate(ROUND_TRIPS_MAX - 1);
        self.0.push_front((
            took,
            ahead_ms.map(|ahead_ms| ClockOffset {
                ahead_ms,
                uncertainty_ms: ms(took / 2),
            }),
        ));
    }

    /// Returns the median round-trip time.
    pub fn median(&self) -> Option<Duration> {
        let mut took: Vec<Duration> = self.0.iter().map(|(took, _)| *took).collect();
        took.sort_unstable();
        took.get(took.len() / 2).copied()
    }

    /// Returns the offset that the fastest round trip measured.
    pub fn offset(&self) -> Option<ClockOffset> {
        self.0.iter().min_by_key(|(took, _)| *took)?.1
    }
}

/// Returns a lower bound of how far the local clock is ahead, in ms, if it deviates from more than
/// half of the other clocks. `previous` is the last result. `others` has `None` for each node that
/// does not respond. While the result depends on such a node, the previous result is kept.
pub fn clock_skew_ms(others: &[Option<ClockOffset>], previous: Option<f64>) -> Option<f64> {
    let lower_bound = |other: &ClockOffset| {
        (other.ahead_ms.abs() - other.uncertainty_ms)
            .max(0.0)
            .copysign(-other.ahead_ms)
    };
    let mut ahead: Vec<f64> = others.iter().flatten().map(lower_bound).collect();
    ahead.sort_by(f64::total_cmp);

    let half = others.len() / 2;
    let offset_beyond = |bound: f64, rank: usize| {
        let behind = ahead.get(rank).filter(|ms| **ms <= -bound);
        behind
            .or_else(|| ahead.iter().rev().nth(rank).filter(|ms| **ms >= bound))
            .copied()
    };

    let unresponsive = others.len() - ahead.len();
    let may_be_skewed = half
        .checked_sub(unresponsive)
        .is_none_or(|rank| offset_beyond(SKEW_CLEAR_MS, rank).is_some());

    offset_beyond(SKEW_ALARM_MS, half).or(previous.filter(|_| may_be_skewed))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measures a clock that is ahead by `ahead`, over round trips with the given outbound and
    /// return delays. All times are in ms.
    fn measured(ahead: i64, delays: &[(i64, i64)]) -> Option<ClockOffset> {
        let mut trips = RoundTrips::default();
        for (outbound, inbound) in delays {
            let took = Duration::from_millis((outbound + inbound).unsigned_abs());
            trips.record(
                Timestamp::from_millis(9_000),
                took,
                Some(Timestamp::from_millis(9_000 + outbound + ahead)),
            );
        }
        trips.offset()
    }

    #[test]
    fn network_delay_never_raises_the_clock_alarm() {
        for delays in [(399, 0), (0, 399), (200, 200), (5_000, 1)] {
            for ahead in [-99, 0, 99] {
                assert_eq!(
                    clock_skew_ms(&[measured(ahead, &[delays]); 2], None),
                    None,
                    "{ahead} {delays:?}"
                );
            }
        }
    }

    #[test]
    fn one_fast_round_trip_among_the_latest_is_enough() {
        let mut delays = vec![(1, 1)];
        delays.extend([(0, 300); ROUND_TRIPS_MAX - 1]);
        assert_eq!(
            clock_skew_ms(&[measured(110, &delays); 2], None).map(f64::round),
            Some(-109.0)
        );
        delays.push((0, 300));
        assert_eq!(clock_skew_ms(&[measured(110, &delays); 2], None), None);
    }

    #[test]
    fn clock_that_deviates_from_most_is_reported_until_it_converges() {
        let offset_of = |ahead_ms| {
            Some(ClockOffset {
                ahead_ms,
                uncertainty_ms: 0.0,
            })
        };
        assert_eq!(
            clock_skew_ms(&[offset_of(-150.0), offset_of(-140.0)], None),
            Some(140.0)
        );
        assert_eq!(
            clock_skew_ms(&[offset_of(150.0), offset_of(0.0)], None),
            None,
            "another node's clock is wrong"
        );
        assert_eq!(
            clock_skew_ms(&[offset_of(150.0), offset_of(-150.0)], Some(1.0)),
            None,
            "the local clock is the median"
        );
        assert_eq!(
            clock_skew_ms(&[offset_of(150.0)], None),
            Some(-150.0),
            "with two nodes, both are reported"
        );
        for previous in [None, Some(-150.0)] {
            assert_eq!(
                clock_skew_ms(&[offset_of(150.0), None], previous),
                previous,
                "the result depends on the unresponsive node"
            );
            assert_eq!(
                clock_skew_ms(&[offset_of(70.0), offset_of(70.0)], previous),
                previous
            );
            assert_eq!(clock_skew_ms(&[offset_of(40.0), None], previous), None);
            assert_eq!(clock_skew_ms(&[], previous), None);
        }
    }
}

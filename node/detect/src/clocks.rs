//! How far the clocks of nodes are apart, from questions and answers between them.
//!
//! ```text
//!   here    asked ─────────────────────── answered       the other clock was read somewhere in between, so it is ahead by
//!   there                  told                          at least `told - answered`, and at most `told - asked`
//! ```
//!
//! A busy machine or a slow link widens these bounds and never moves the truth out of them. An alarm goes by the bound that is nearer to
//! zero, so no delay raises it.

use labkeeper_model::Timestamp;
use std::collections::VecDeque;
use std::time::Duration;

/// From how far apart on a clock is told of, in ms: one usual poll, beyond which samples of two nodes change their order.
const APART_MS: f64 = 100.0;
/// It is well again below half of that: slewing takes 100 s from one to the other, so it does not come and go.
const NEAR_MS: f64 = 50.0;
/// Answers that count: those of ten seconds, of which some are quick also on a busy machine.
const ANSWERS: usize = 20;

/// What is known of another clock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Offset {
    /// How far it is ahead of this one, in ms.
    pub ahead_ms: f64,
    /// By how much that may be wrong, in ms: half of the round trip.
    pub doubt_ms: f64,
}

/// The latest answers of one other node.
#[derive(Debug, Default)]
pub struct RoundTrips(VecDeque<(Duration, Option<Offset>)>);

impl RoundTrips {
    /// Takes an answer that came `took` after this clock showed `asked`, and what it told of the other clock.
    pub fn hear(&mut self, asked: Timestamp, took: Duration, told: Option<Timestamp>) {
        let ms = |span: Duration| span.as_secs_f64() * 1e3;
        let middle = asked.saturating_add(took / 2);
        let ahead_ms = told.map(|told| ms(told.saturating_since(middle)) - ms(middle.saturating_since(told)));
        self.0.truncate(ANSWERS - 1);
        self.0.push_front((took, ahead_ms.map(|ahead_ms| Offset { ahead_ms, doubt_ms: ms(took / 2) })));
    }

    /// The median of what they took.
    #[must_use]
    pub fn usual(&self) -> Option<Duration> {
        let mut took: Vec<Duration> = self.0.iter().map(|(took, _)| *took).collect();
        took.sort_unstable();
        took.get(took.len() / 2).copied()
    }

    /// The other clock by the quickest of them.
    #[must_use]
    pub fn offset(&self) -> Option<Offset> {
        self.0.iter().min_by_key(|(took, _)| *took)?.1
    }
}

/// How far this clock is ahead at least, in ms, if it is apart from more than half of the others; `was` is what was found last. `others` has
/// `None` for a node that does not answer: while the verdict hangs on that one, it stays.
#[must_use]
pub fn apart_ms(others: &[Option<Offset>], was: Option<f64>) -> Option<f64> {
    let sure = |other: &Offset| (other.ahead_ms.abs() - other.doubt_ms).max(0.0).copysign(-other.ahead_ms);
    let mut ahead: Vec<f64> = others.iter().flatten().map(sure).collect();
    ahead.sort_by(f64::total_cmp);
    let half = others.len() / 2;
    let beyond = |bound: f64, at: usize| {
        let behind = ahead.get(at).filter(|ms| **ms <= -bound);
        behind.or_else(|| ahead.iter().rev().nth(at).filter(|ms| **ms >= bound)).copied()
    };
    let silent = others.len() - ahead.len();
    let may_be_apart = half.checked_sub(silent).is_none_or(|at| beyond(NEAR_MS, at).is_some());
    beyond(APART_MS, half).or(was.filter(|_| may_be_apart))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock that is so far ahead, by answers whose ways there and back took so long; all in ms.
    fn measured(ahead: i64, ways: &[(i64, i64)]) -> Option<Offset> {
        let mut trips = RoundTrips::default();
        for (there, back) in ways {
            let took = Duration::from_millis((there + back).unsigned_abs());
            trips.hear(Timestamp::from_millis(9_000), took, Some(Timestamp::from_millis(9_000 + there + ahead)));
        }
        trips.offset()
    }

    #[test]
    fn no_delay_either_way_makes_a_clock_wrong() {
        for ways in [(399, 0), (0, 399), (200, 200), (5_000, 1)] {
            for ahead in [-99, 0, 99] {
                assert_eq!(apart_ms(&[measured(ahead, &[ways]); 2], None), None, "{ahead} {ways:?}");
            }
        }
    }

    #[test]
    fn one_quick_answer_among_the_latest_is_enough() {
        let mut ways = vec![(1, 1)];
        ways.extend([(0, 300); ANSWERS - 1]);
        assert_eq!(apart_ms(&[measured(110, &ways); 2], None).map(f64::round), Some(-109.0));
        ways.push((0, 300));
        assert_eq!(apart_ms(&[measured(110, &ways); 2], None), None);
    }

    #[test]
    fn the_clock_that_is_apart_from_most_is_named_until_it_is_near_them() {
        let at = |ahead_ms| Some(Offset { ahead_ms, doubt_ms: 0.0 });
        assert_eq!(apart_ms(&[at(-150.0), at(-140.0)], None), Some(140.0));
        assert_eq!(apart_ms(&[at(150.0), at(0.0)], None), None, "another one is wrong");
        assert_eq!(apart_ms(&[at(150.0), at(-150.0)], Some(1.0)), None, "it is the middle one");
        assert_eq!(apart_ms(&[at(150.0)], None), Some(-150.0), "of two, both are named");
        for was in [None, Some(-150.0)] {
            assert_eq!(apart_ms(&[at(150.0), None], was), was, "the third would decide");
            assert_eq!(apart_ms(&[at(70.0), at(70.0)], was), was);
            assert_eq!(apart_ms(&[at(40.0), None], was), None);
            assert_eq!(apart_ms(&[], was), None);
        }
    }
}

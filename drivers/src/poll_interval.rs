//! Adapts the poll interval: it becomes longer than configured while polls take longer than the
//! configured interval.
//!
//! A slow device, or a bus with too many devices, cannot keep up with its interval. Without
//! adaptation, polls would run back to back at an uneven rate, and commands would always find the
//! bus busy. The interval therefore grows to a multiple of the configured one in which a poll fits
//! with some headroom. It shrinks again when polls become short.
//!
//! ```text
//!             3 overruns in a row                               10 polls in a row would fit less
//!   interval ─────────────────────► smallest multiple that fits ────────────────────────────────► smallest multiple that fits all of them
//!                                                                (this count doubles each time
//!                                                                 the interval grows)
//! ```
//!
//! The caller passes in the durations, so this module does not depend on devices or clocks.

use std::time::Duration;

/// The number of consecutive overruns that lengthens the interval. One or two can be caused by a
/// lost packet, or by another device on the bus that did not respond.
const OVERRUNS_IN_A_ROW: u32 = 3;
/// The initial and the maximum number of consecutive short polls that shorten the interval. The
/// number doubles each time the interval grows. It is halved after the same number of polls at the
/// configured interval without an overrun. A bus at the limit of its capacity therefore changes its
/// interval every 640 polls instead of every 13.
const SHORT_POLLS_IN_A_ROW: (u32, u32) = (10, 640);
/// The longest interval, as a multiple of the configured one: 100 ms can grow to 6 s. Anything
/// slower is a fault rather than overload, and timeouts handle it.
const MULTIPLIER_MAX: u32 = 60;

/// The effect of a completed poll on the interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PollTiming {
    /// The poll took longer than the interval.
    pub(crate) overrun: bool,
    /// The new interval, if it changed.
    pub(crate) changed: Option<Duration>,
}

/// The effective interval of one poll group.
#[derive(Clone, Debug)]
pub(crate) struct AdaptiveInterval {
    configured: Duration,
    multiplier: u32,
    overruns: u32,
    short_polls: u32,
    /// The longest duration among the consecutive short polls.
    longest_short_poll: Duration,
    /// The number of consecutive short polls that shortens the interval.
    short_polls_needed: u32,
}

impl AdaptiveInterval {
    /// Starts at the configured interval, which must not be zero.
    pub(crate) const fn new(configured: Duration) -> Self {
        Self {
            configured,
            multiplier: 1,
            overruns: 0,
            short_polls: 0,
            longest_short_poll: Duration::ZERO,
            short_polls_needed: SHORT_POLLS_IN_A_ROW.0,
        }
    }

    /// Returns the effective interval.
    pub(crate) fn interval(&self) -> Duration {
        self.configured * self.multiplier
    }

    /// Records a completed poll. `took` is measured from the earliest time at which the poll could
    /// have started.
    pub(crate) fn record_poll(&mut self, took: Duration) -> PollTiming {
        let overrun = took > self.interval();
        PollTiming {
            overrun,
            changed: if overrun {
                self.record_overrun(took)
            } else {
                self.record_on_time(took)
            },
        }
    }

    fn record_overrun(&mut self, took: Duration) -> Option<Duration> {
        self.reset_short_polls();
        self.overruns += 1;
        if self.overruns < OVERRUNS_IN_A_ROW {
            return None;
        }
        self.short_polls_needed = (self.short_polls_needed * 2).min(SHORT_POLLS_IN_A_ROW.1);
        self.set_multiplier(self.multiplier_for(took))
    }

    fn record_on_time(&mut self, took: Duration) -> Option<Duration> {
        self.overruns = 0;
        let may_shrink = self.multiplier > 1;
        if may_shrink && self.multiplier_for(took) >= self.multiplier {
            self.reset_short_polls();
            return None;
        }
        self.short_polls += 1;
        self.longest_short_poll = self.longest_short_poll.max(took);
        if self.short_polls < self.short_polls_needed {
            return None;
        }
        if may_shrink {
            return self.set_multiplier(self.multiplier_for(self.longest_short_poll));
        }
        self.reset_short_polls();
        self.short_polls_needed = (self.short_polls_needed / 2).max(SHORT_POLLS_IN_A_ROW.0);
        None
    }

    const fn reset_short_polls(&mut self) {
        self.short_polls = 0;
        self.longest_short_poll = Duration::ZERO;
    }

    fn set_multiplier(&mut self, multiplier: u32) -> Option<Duration> {
        self.overruns = 0;
        self.reset_short_polls();
        let is_changed = multiplier != self.multiplier;
        self.multiplier = multiplier;
        is_changed.then(|| self.interval())
    }

    /// Returns the smallest multiplier at which a poll of this duration takes at most four fifths
    /// of the interval. The rest is headroom for commands, and lets the next poll start on time.
    fn multiplier_for(&self, took: Duration) -> u32 {
        let budget_ns = (self.configured.as_nanos() * 4 / 5).max(1);
        u32::try_from(took.as_nanos().div_ceil(budget_ns))
            .unwrap_or(MULTIPLIER_MAX)
            .clamp(1, MULTIPLIER_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn record_polls(interval: &mut AdaptiveInterval, polls: &[u64]) -> Vec<Option<Duration>> {
        polls
            .iter()
            .map(|took| interval.record_poll(ms(*took)).changed)
            .collect()
    }

    #[test]
    fn three_consecutive_overruns_lengthen_the_interval() {
        let mut interval = AdaptiveInterval::new(ms(100));
        assert_eq!(
            record_polls(&mut interval, &[150, 150, 90, 150, 150]),
            [None; 5],
            "a short poll in between resets the overrun count"
        );
        assert_eq!(
            record_polls(&mut interval, &[250]),
            [Some(ms(400))],
            "400 ms is the shortest multiple with 250 ms within four fifths"
        );
        assert_eq!(interval.interval(), ms(400));
        assert_eq!(
            record_polls(&mut interval, &[300, 300, 300]),
            [None; 3],
            "these polls fit into the interval"
        );
    }

    #[test]
    fn interval_shrinks_only_after_enough_short_polls() {
        let mut interval = AdaptiveInterval::new(ms(100));
        record_polls(&mut interval, &[250; 3]);
        assert_eq!(record_polls(&mut interval, &[10; 19]), [None; 19]);
        assert_eq!(
            record_polls(&mut interval, &[350]),
            [None],
            "a long poll restarts the count"
        );
        record_polls(&mut interval, &[10; 19]);
        assert_eq!(
            record_polls(&mut interval, &[120]),
            [Some(ms(200))],
            "the longest of the twenty polls determines the interval"
        );
        assert_eq!(record_polls(&mut interval, &[10; 20])[19], Some(ms(100)));
        assert_eq!(
            record_polls(&mut interval, &[10; 100]),
            [None; 100],
            "never below the configured interval"
        );
    }

    #[test]
    fn shrink_threshold_grows_when_flapping_and_resets_when_stable() {
        let mut interval = AdaptiveInterval::new(ms(100));
        let polls_until_shorter = |interval: &mut AdaptiveInterval| {
            record_polls(interval, &[150; 3]);
            (1..)
                .find(|_| interval.record_poll(ms(10)).changed.is_some())
                .unwrap_or(0)
        };
        let waits: Vec<i32> = (0..8).map(|_| polls_until_shorter(&mut interval)).collect();
        assert_eq!(waits, [20, 40, 80, 160, 320, 640, 640, 640]);
        record_polls(&mut interval, &[10; 2_000]);
        assert_eq!(polls_until_shorter(&mut interval), 20);
    }

    #[test]
    fn overruns_are_reported_and_the_interval_is_capped() {
        let mut interval = AdaptiveInterval::new(ms(100));
        assert!(interval.record_poll(ms(101)).overrun && !interval.record_poll(ms(100)).overrun);
        record_polls(&mut interval, &[1_000_000; 3]);
        assert_eq!(interval.interval(), ms(6_000));
        assert_eq!(
            record_polls(&mut interval, &[1_000_000; 3]),
            [None; 3],
            "the interval stays at the maximum"
        );
    }
}

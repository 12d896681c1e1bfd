//! The recorder's clock. It runs on the boot clock, so it never jumps by itself, and it tracks the
//! wall clock.
//!
//! A small correction of the wall clock is slewed in gradually, so samples stay in the order in
//! which they were taken. A step of more than a second is applied at once and reported, because the
//! timestamps of the samples around it are uncertain.

use labkeeper_model::{Moment, Timestamp};
use std::time::Duration;

/// Maximum slew rate in parts per million. 1% is the largest drift that a clock is allowed to have.
const SLEW_PPM_MAX: i64 = 10_000;
/// A larger offset is applied as a step instead of being slewed.
const STEP_NS: i64 = 1_000_000_000;
/// Two nodes can each be a second from the site time. A larger difference means that the site time
/// was set back, and the new owner then replaces the earlier records on purpose.
const LEAD_MAX: Duration = Duration::from_secs(2);
/// A lead shrinks by one part in this many of the elapsed time, which is the maximum slew rate.
const LEAD_DIVISOR: u32 = 100;

/// How far one stream's times are ahead of a slow clock. A query ends each owner's samples at the
/// first record of its successor, which must therefore not be dated earlier.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lead {
    since: Moment,
    initial: Duration,
}

impl Lead {
    /// Returns the lead of a stream that starts now. `earlier` has the times that other clocks have
    /// given to past events.
    pub fn after(earlier: &[Timestamp], now: Moment, wall: Timestamp) -> Self {
        let mut initial = Duration::ZERO;
        for time in earlier {
            // The history has whole milliseconds.
            let start = time.saturating_add(Duration::from_millis(1));
            let lead = start.saturating_since(wall);
            if lead <= LEAD_MAX {
                initial = initial.max(lead);
            }
        }

        Self {
            since: now,
            initial,
        }
    }

    fn at(self, moment: Moment) -> Duration {
        let elapsed = moment.saturating_since(self.since);
        self.initial.saturating_sub(elapsed / LEAD_DIVISOR)
    }
}

/// Converts boot clock moments to timestamps.
#[derive(Clone, Copy, Debug)]
pub struct RecorderClock {
    at: Moment,
    time: Timestamp,
    slew_ppm: i64,
    lead: Option<Lead>,
}

/// A step of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockStep {
    /// This clock's time before the step.
    pub from: Timestamp,
    /// This clock's time after the step.
    pub to: Timestamp,
}

impl RecorderClock {
    /// Creates a clock that starts at the wall clock's time.
    pub const fn new(at: Moment, wall: Timestamp) -> Self {
        Self {
            at,
            time: wall,
            slew_ppm: 0,
            lead: None,
        }
    }

    /// Returns the clock of a stream with this lead.
    #[must_use]
    pub const fn with_lead(self, lead: Lead) -> Self {
        Self {
            lead: Some(lead),
            ..self
        }
    }

    /// Returns the moment of the last synchronization with the wall clock.
    pub const fn synced_at(&self) -> Moment {
        self.at
    }

    /// Returns the timestamp of a moment shortly before or after the last synchronization.
    pub fn time(&self, at: Moment) -> Timestamp {
        let nanos = |later: Moment, earlier: Moment| {
            i64::try_from(later.0.saturating_sub(earlier.0)).unwrap_or(i64::MAX)
        };
        let since = if at >= self.at {
            nanos(at, self.at)
        } else {
            -nanos(self.at, at)
        };

        let corrected = since.saturating_add(since / 1_000_000 * self.slew_ppm);
        let lead = self.lead.map_or(Duration::ZERO, |lead| lead.at(at));
        Timestamp(self.time.0.saturating_add(corrected)).saturating_add(lead)
    }

    /// Synchronizes with the wall clock. Returns the step if the wall clock has jumped.
    pub fn sync(&mut self, at: Moment, wall: Timestamp) -> Option<ClockStep> {
        let time = self.time(at);
        let behind = wall.0.saturating_sub(time.0);
        if behind.abs() > STEP_NS {
            *self = Self::new(at, wall);
            return Some(ClockStep {
                from: time,
                to: wall,
            });
        }

        // Correct the offset within the next second, if the maximum slew rate allows it.
        *self = Self {
            at,
            time,
            slew_ppm: (behind / 1_000).clamp(-SLEW_PPM_MAX, SLEW_PPM_MAX),
            lead: self.lead,
        };
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn at(seconds: i64) -> Moment {
        Moment(u64::try_from(100 * SECOND + seconds * SECOND).expect("a positive moment"))
    }

    #[test]
    fn small_correction_is_slewed_without_a_jump() {
        let mut clock = RecorderClock::new(at(0), Timestamp(0));
        let mut last = clock.time(at(0));
        // The wall clock was set back by half a second, which is slewed in at 1%.
        for second in 1..=60 {
            assert_eq!(
                clock.sync(at(second), Timestamp(second * SECOND - SECOND / 2)),
                None
            );
            let now = clock.time(at(second));
            assert!(now.0 - last.0 >= SECOND * 99 / 100, "{second}");
            last = now;
        }
        assert!(
            (last.0 - (60 * SECOND - SECOND / 2)).abs() < SECOND / 1000,
            "{last:?}"
        );
    }

    #[test]
    fn lead_shrinks_to_zero_and_ignores_a_time_that_was_set_back() {
        let earlier = [-5_000, 899, 60_000].map(Timestamp::from_millis);
        let lead = Lead::after(&earlier, at(0), Timestamp(0));
        let clock = RecorderClock::new(at(0), Timestamp(0)).with_lead(lead);

        let times = [0, 10, 100].map(|second| clock.time(at(second)).as_millis());
        assert_eq!(times, [900, 10_800, 100_000]);
    }

    #[test]
    fn step_is_applied_at_once_and_reported() {
        for wall in [3_600 * SECOND, -3_600 * SECOND] {
            let mut clock = RecorderClock::new(at(0), Timestamp(0));
            assert_eq!(
                clock.sync(at(1), Timestamp(wall)),
                Some(ClockStep {
                    from: Timestamp(SECOND),
                    to: Timestamp(wall)
                })
            );
            assert_eq!(clock.time(at(2)), Timestamp(wall + SECOND));
        }
    }

    #[test]
    fn moment_before_the_last_sync_has_an_earlier_timestamp() {
        assert_eq!(
            RecorderClock::new(at(0), Timestamp(0)).time(at(-1)),
            Timestamp(-SECOND)
        );
    }
}

//! The recorder's clock. It runs on the boot clock, so it never jumps by itself, and it tracks the
//! wall clock.
//!
//! A small correction of the wall clock is slewed in gradually, so samples stay in the order in
//! which they were taken. A step of more than a second is applied at once and reported, because the
//! timestamps of the samples around it are uncertain.

use labkeeper_model::{Moment, Timestamp};

/// Maximum slew rate in parts per million. 1% is the largest drift that a clock is allowed to have.
const SLEW_PPM_MAX: i64 = 10_000;
/// A larger offset is applied as a step instead of being slewed.
const STEP_NS: i64 = 1_000_000_000;

/// Converts boot clock moments to timestamps.
#[derive(Clone, Copy, Debug)]
pub struct RecorderClock {
    at: Moment,
    time: Timestamp,
    slew_ppm: i64,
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
    #[must_use]
    pub const fn new(at: Moment, wall: Timestamp) -> Self {
        Self {
            at,
            time: wall,
            slew_ppm: 0,
        }
    }

    /// Returns the moment of the last synchronization with the wall clock.
    #[must_use]
    pub const fn synced_at(&self) -> Moment {
        self.at
    }

    /// Returns the timestamp of a moment shortly before or after the last synchronization.
    #[must_use]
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
        Timestamp(self.time.0.saturating_add(corrected))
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

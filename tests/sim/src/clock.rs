//! True time, which no simulated node can read, and the two inaccurate clocks of a node.
//!
//! The boot clock drifts and is never set. Leases are measured with it. The wall clock has the same
//! drift, and is occasionally stepped forwards or backwards. Log timestamps, deadlines and reports
//! use it.

use labkeeper_model::Timestamp;
use labkeeper_ownership::Moment;
use std::fmt;
use std::time::Duration;

/// True time since the start of the run, in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimTime(pub u64);

impl SimTime {
    /// Creates a time from whole milliseconds.
    pub const fn ms(ms: u64) -> Self {
        Self(ms * 1_000_000)
    }

    /// Returns this time plus `duration`. A run lasts 82 s, so this cannot overflow.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0 + nanos(duration))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is not earlier.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for SimTime {
    /// Formats the time as seconds with microseconds: `12.345678`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>2}.{:06}",
            self.0 / 1_000_000_000,
            self.0 / 1_000 % 1_000_000
        )
    }
}

/// Converts a duration to nanoseconds. It saturates at 584 years, far above any simulated duration.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

const MILLION: u64 = 1_000_000;
/// The wall clock time at the start of a run, in Unix nanoseconds (autumn 2026).
const WALL_START_NS: i64 = 1_790_000_000_000_000_000;

/// The clocks of one node.
#[derive(Clone, Debug)]
pub struct Clock {
    /// The boot clock's value at the start of the run.
    boot_begin: u64,
    /// The clock's rate in millionths of true time. An exact clock has the rate 1,000,000.
    rate: u64,
    /// The sum of all steps of the wall clock, in nanoseconds.
    step: i64,
}

impl Clock {
    /// Creates a clock that runs fast by `drift_ppm` parts per million, or slow if it is negative.
    pub const fn new(boot_begin: u64, drift_ppm: i64) -> Self {
        Self {
            boot_begin,
            rate: MILLION.saturating_add_signed(drift_ppm),
            step: 0,
        }
    }

    /// Returns the boot clock's value at true time `now`.
    pub const fn boot(&self, now: SimTime) -> Moment {
        Moment(self.boot_begin + self.elapsed(now))
    }

    /// Returns the earliest true time at which the boot clock reaches `moment`.
    pub const fn true_time_of(&self, moment: Moment) -> SimTime {
        let elapsed = moment.0.saturating_sub(self.boot_begin) as u128;
        // Use 128 bits and saturate, so that far-future moments stay in the far future. One minute
        // already gives a product of 6e16.
        let at = (elapsed * MILLION as u128).div_ceil(self.rate as u128);
        SimTime(if at > u64::MAX as u128 {
            u64::MAX
        } else {
            at as u64
        })
    }

    /// Returns the wall clock's value at true time `now`.
    pub const fn wall(&self, now: SimTime) -> Timestamp {
        Timestamp(WALL_START_NS + self.elapsed(now).cast_signed() + self.step)
    }

    /// Steps the wall clock by `step_ns` nanoseconds.
    pub const fn step_wall(&mut self, step_ns: i64) {
        self.step += step_ns;
    }

    const fn elapsed(&self, now: SimTime) -> u64 {
        // A run of 82 s is 8.2e10 ns. Multiplied by a rate of at most 1.1 million, this is far
        // below 2^64.
        now.0 * self.rate / MILLION
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn true_time_of_is_the_first_time_the_boot_clock_reaches_a_moment() {
        for drift in [-100_000, -1, 0, 1, 9_999, 100_000] {
            let clock = Clock::new(7_000, drift);
            for ns in [0, 1, 999, 1_500_000_000, 59_999_999_999] {
                let moment = Moment(7_000 + ns);
                let at = clock.true_time_of(moment);
                assert!(clock.boot(at) >= moment, "{drift} {ns}");
                assert!(
                    at.0 == 0 || clock.boot(SimTime(at.0 - 1)) < moment,
                    "{drift} {ns}"
                );
            }
        }
        assert!(
            Clock::new(0, 100).true_time_of(Moment(1_000_000))
                < Clock::new(0, -100).true_time_of(Moment(1_000_000))
        );
    }

    #[test]
    fn stepping_the_wall_clock_does_not_change_the_boot_clock() {
        let mut clock = Clock::new(0, 0);
        let boot = clock.boot(SimTime::ms(5));
        let wall = clock.wall(SimTime::ms(5));
        clock.step_wall(-1_000);
        assert_eq!(
            (clock.boot(SimTime::ms(5)), clock.wall(SimTime::ms(5)).0),
            (boot, wall.0 - 1_000)
        );
    }
}

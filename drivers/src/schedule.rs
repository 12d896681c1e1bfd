//! Computes when a poll is due, how late it starts, and how many polls were skipped.
//!
//! Ticks are evenly spaced, one period apart. A poll that starts after several ticks have passed
//! serves the newest one. The other ticks are skipped and counted. They are never queued, because
//! reading a value twice in a row gains nothing, and queued polls would delay all later ones.
//!
//! ```text
//!   tick 0     tick 1     tick 2     tick 3
//!     |          |          |          |
//!    due                    |         due next
//!                           |<->| late; a poll begins here: ticks 0 and 1 are skipped, tick 2 is served
//! ```
//!
//! The caller passes in the time, so this module does not depend on devices or clocks.

use std::time::{Duration, Instant};

/// The shortest supported period, which prevents a division by zero. Site validation requires a
/// longer one.
const PERIOD_MIN: Duration = Duration::from_millis(1);
/// The number of slots in one period; see [`Schedule::align`]. A slot is then half as long as the
/// lateness that [`Schedule::is_late`] tolerates. With 200 buses, ten share each wake-up. Half as
/// many slots would double the wait of the last bus in a slot.
const SLOTS_PER_PERIOD: u32 = 20;
/// The bounds of a slot's length. Shorter slots would wake the process more than 1,000 times a
/// second for one period. The upper bound is the slot of a 200 ms period, so that a slower poll is
/// not delayed by more than a fast one.
const SLOT_LENGTH: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(10));

/// The timing of a poll that has just begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tick {
    /// How long after its tick the poll began. Always less than one period.
    pub late: Duration,
    /// The number of earlier ticks that were skipped.
    pub skipped: u64,
}

/// The ticks of one poll group.
#[derive(Clone, Debug)]
pub struct Schedule {
    period: Duration,
    due: Instant,
}

impl Schedule {
    /// Creates a schedule whose first tick is at `first`.
    pub fn new(period: Duration, first: Instant) -> Self {
        Self {
            period: period.max(PERIOD_MIN),
            due: first,
        }
    }

    /// Returns the oldest tick that has not been served yet.
    pub const fn due(&self) -> Instant {
        self.due
    }

    /// Begins a poll, if one is due. The next poll is then due at the first tick after `now`.
    pub fn begin(&mut self, now: Instant) -> Option<Tick> {
        let overdue = now.checked_duration_since(self.due)?;

        let period_ns = self.period.as_nanos();
        let late =
            Duration::from_nanos(u64::try_from(overdue.as_nanos() % period_ns).unwrap_or(u64::MAX));
        let skipped = u64::try_from(overdue.as_nanos() / period_ns).unwrap_or(u64::MAX);

        self.due = now - late + self.period;
        Some(Tick { late, skipped })
    }

    /// Returns whether a poll counts as late. The threshold is a tenth of the period, at which the
    /// points of a trend become visibly uneven.
    pub fn is_late(&self, tick: Tick) -> bool {
        tick.late > self.period / 10
    }

    /// Returns the time between two ticks.
    pub const fn period(&self) -> Duration {
        self.period
    }

    /// Changes the period, starting after the next tick.
    pub fn set_period(&mut self, period: Duration) {
        self.period = period.max(PERIOD_MIN);
    }

    /// Moves the ticks earlier by a fraction (0 to 1) of the period, but not into the past.
    pub fn shift(&mut self, fraction: f64, now: Instant) {
        self.due -= self
            .period
            .mul_f64(fraction)
            .min(self.due.saturating_duration_since(now));
    }

    /// Delays the ticks to the start of the next slot, unless they are at the start of one. Periods
    /// are counted from `origin`, and each is divided into slots. Schedules with the same period
    /// and origin therefore have their ticks at a few common times.
    pub fn align(&mut self, origin: Instant) {
        let period_ns = self.period.as_nanos();
        let slot_ns = (self.period / SLOTS_PER_PERIOD)
            .clamp(SLOT_LENGTH.0, SLOT_LENGTH.1)
            .as_nanos();

        let offset_ns = self.due.saturating_duration_since(origin).as_nanos() % period_ns;
        // The last slot is shorter if the period is not a multiple of the slot length.
        let delay_ns = offset_ns.next_multiple_of(slot_ns).min(period_ns) - offset_ns;
        self.due += Duration::from_nanos(u64::try_from(delay_ns).unwrap_or(0));
    }

    /// Restarts the schedule at `until`. The ticks before that time do not count as skipped.
    pub const fn postpone_until(&mut self, until: Instant) {
        self.due = until;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    #[test]
    fn punctual_poll_is_not_late_and_skips_nothing() {
        let start = Instant::now();
        let mut schedule = Schedule::new(ms(100), start);
        assert_eq!(
            schedule.begin(start),
            Some(Tick {
                late: ms(0),
                skipped: 0
            })
        );
        assert_eq!(schedule.begin(start + ms(99)), None);
        let tick = schedule.begin(start + ms(103)).unwrap();
        assert_eq!(
            tick,
            Tick {
                late: ms(3),
                skipped: 0
            }
        );
        assert!(!schedule.is_late(tick));
        assert_eq!(
            schedule.due(),
            start + ms(200),
            "a late poll does not move later ticks"
        );
    }

    #[test]
    fn missed_ticks_are_skipped_and_counted_but_not_queued() {
        let start = Instant::now();
        let mut schedule = Schedule::new(ms(100), start);
        let tick = schedule.begin(start + ms(250)).unwrap();
        assert_eq!(
            tick,
            Tick {
                late: ms(50),
                skipped: 2
            }
        );
        assert!(schedule.is_late(tick));
        assert_eq!(
            schedule.begin(start + ms(260)),
            None,
            "the skipped ticks are gone"
        );
        assert_eq!(schedule.due(), start + ms(300));
    }

    #[test]
    fn begun_and_skipped_polls_add_up_to_all_ticks() {
        let start = Instant::now();
        let mut schedule = Schedule::new(ms(10), start);
        let mut begun = 0;
        let mut skipped = 0;
        for at in (0..10_000).step_by(7).chain((10_000..50_000).step_by(43)) {
            if let Some(tick) = schedule.begin(start + ms(at)) {
                begun += 1;
                skipped += tick.skipped;
            }
        }
        let tick_count = (schedule.due() - start).as_millis() / 10;
        assert_eq!(u128::from(begun + skipped), tick_count);
    }

    #[test]
    fn postponed_ticks_are_not_counted_as_skipped() {
        let start = Instant::now();
        let mut schedule = Schedule::new(ms(100), start);
        schedule.postpone_until(start + ms(1_000));
        assert_eq!(schedule.begin(start + ms(999)), None);
        assert_eq!(
            schedule.begin(start + ms(1_001)),
            Some(Tick {
                late: ms(1),
                skipped: 0
            })
        );
    }

    #[test]
    fn new_period_starts_at_the_next_due_tick() {
        let start = Instant::now();
        let mut schedule = Schedule::new(ms(100), start);
        schedule.begin(start).unwrap();
        schedule.set_period(ms(250));
        assert_eq!(schedule.due(), start + ms(100));
        assert_eq!(
            schedule.begin(start + ms(100)),
            Some(Tick {
                late: ms(0),
                skipped: 0
            })
        );
        assert_eq!(schedule.due(), start + ms(350));
    }

    #[test]
    fn aligned_schedules_share_twenty_ticks_per_period() {
        let origin = Instant::now();
        let mut ticks = std::collections::BTreeSet::new();
        for n in 1..=200 {
            let first = origin + Duration::from_micros(499 * n);
            let mut schedule = Schedule::new(ms(100), first);
            schedule.align(origin);
            assert!(
                (first..first + ms(5)).contains(&schedule.due()),
                "schedule {n} must move by less than a slot"
            );
            ticks.insert(schedule.due());
        }
        assert!(
            ticks
                .into_iter()
                .eq((1..=20).map(|slot| origin + ms(5 * slot)))
        );
    }

    #[test]
    fn repeated_alignment_keeps_the_period() {
        let origin = Instant::now();
        for period in [
            ms(1),
            Duration::from_micros(2_500),
            Duration::from_nanos(33_333_333),
            ms(100),
            ms(1_005),
        ] {
            for first in [origin, origin + period / 3, origin + period * 999 / 1_000] {
                let mut schedule = Schedule::new(period, first);
                schedule.align(origin);
                let aligned = schedule.due();
                assert!(aligned - first < ms(10), "{period:?}");
                for n in 1..=50 {
                    schedule.begin(schedule.due() + period / 7).unwrap();
                    schedule.align(origin);
                    assert_eq!(schedule.due(), aligned + period * n, "{period:?}");
                }
            }
        }
    }

    #[test]
    fn a_long_sleep_does_not_overflow() {
        let start = Instant::now();
        let mut schedule = Schedule::new(Duration::ZERO, start);
        let tick = schedule
            .begin(start + Duration::from_secs(86_400 * 365))
            .unwrap();
        assert_eq!(tick.skipped, 86_400 * 365 * 1_000);
    }
}

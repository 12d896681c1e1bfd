//! Detects that the whole process was suspended, by a signal or together with its host. No device
//! was read during that time, so the last values must not be assumed to have held.
//!
//! A task ticks several times per second. A much longer pause between two ticks means that the rest
//! of the process was stalled too.

use labkeeper_model::Moment;
use parking_lot::Mutex;
use std::ops::Range;
use std::time::Duration;

/// The interval between ticks. This much of a stall goes undetected.
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum delay of a tick. It is the worst delay of a short sleep on a busy host. A process
/// that stalls for longer has also lost its lease.
const LATE_MAX: Duration = Duration::from_millis(1_500);

/// The time of the last tick, and a stall that `take` has not returned yet.
#[derive(Debug, Default)]
pub(crate) struct StallDetector(Mutex<(Option<Moment>, Option<Range<Moment>>)>);

impl StallDetector {
    /// Notes that the process is running.
    pub(crate) fn tick(&self, now: Moment) {
        let (last, stall) = &mut *self.0.lock();
        let due = last.map_or(now, |last| last.saturating_add(TICK_INTERVAL));
        if now.saturating_since(due) > LATE_MAX {
            *stall = Some(due..now);
        }
        *last = Some(now);
    }

    /// Returns the last stall. Each stall is returned only once.
    pub(crate) fn take(&self) -> Option<Range<Moment>> {
        self.0.lock().1.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    #[test]
    fn stall_is_reported_once_and_a_late_tick_is_ignored() {
        let detector = StallDetector::default();
        [9_000, 9_250, 9_900, 10_000]
            .into_iter()
            .for_each(|now| detector.tick(ms(now)));
        assert_eq!(detector.take(), None);
        [12_367, 12_400]
            .into_iter()
            .for_each(|now| detector.tick(ms(now)));
        assert_eq!(
            (detector.take(), detector.take()),
            (Some(ms(10_250)..ms(12_367)), None)
        );
    }
}

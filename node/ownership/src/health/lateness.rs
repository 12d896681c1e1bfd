//! Detects that this node lacks processor time, from how late its own timers fire.
//!
//! Everything that a starved process times looks slow, including its disk and its network. A timer
//! needs neither, so it tells these causes apart. It also sees the pauses of a virtual machine,
//! which the guest's load figures do not show.

use std::collections::VecDeque;
use std::time::Duration;

/// The duration of the measured timer. A pause that makes a response count as late (200 ms) then
/// shows as at least 150 ms.
pub const LATENESS_TIMER: Duration = Duration::from_millis(50);
/// A busy scheduler delays a timer by a few time slices. Only a longer delay counts as lost time.
const LATE_MIN: Duration = Duration::from_millis(100);
/// How long a measurement counts. The interruptions of a link count equally long.
const WINDOW: Duration = Duration::from_secs(10);
/// The lost time from which a node is starved. The three shortest pauses that look like a flapping
/// link add up to this.
pub(super) const STARVED_FROM: Duration = Duration::from_millis(300);

/// The delays of the latest timers, which ran one after another.
#[derive(Clone, Debug, Default)]
pub struct Lateness {
    /// Newest first. At most 200 timers end within the window.
    delays: VecDeque<Duration>,
}

impl Lateness {
    /// Records how long a timer of [`LATENESS_TIMER`] has really taken.
    pub fn record(&mut self, took: Duration) {
        self.delays.push_front(took.saturating_sub(LATENESS_TIMER));
        self.delays.truncate(timers_in(WINDOW));
    }

    /// Returns for how long the process has recently not run. The longest pause is left out,
    /// because a single freeze says nothing about the time after it.
    pub fn lost_time(&self) -> Duration {
        let pauses = self.delays.iter().filter(|delay| **delay >= LATE_MIN);
        let total: Duration = pauses.sum();

        total.saturating_sub(self.longest_within(WINDOW))
    }

    /// Returns the longest delay within the last `period` of running time.
    pub fn longest_within(&self, period: Duration) -> Duration {
        let recent = self.delays.iter().take(timers_in(period));
        recent.copied().max().unwrap_or_default()
    }
}

/// Returns the number of timers in a period of running time. Pauses do not count, or a long one
/// would push its predecessor out of the window.
fn timers_in(period: Duration) -> usize {
    let count = period.as_millis() / LATENESS_TIMER.as_millis();
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(delays_ms: &[u64]) -> Lateness {
        let mut lateness = Lateness::default();
        for delay_ms in delays_ms {
            lateness.record(LATENESS_TIMER + Duration::from_millis(*delay_ms));
        }
        lateness
    }

    #[test]
    fn busy_scheduler_and_single_freeze_are_not_starvation() {
        assert_eq!(after(&[99; 500]).lost_time(), Duration::ZERO);
        assert_eq!(after(&[0, 8_000, 0]).lost_time(), Duration::ZERO);
    }

    #[test]
    fn pauses_that_are_longer_than_the_window_add_up() {
        assert_eq!(
            after(&[12_000, 0, 15_000]).lost_time(),
            Duration::from_secs(12)
        );
    }

    #[test]
    fn repeated_pauses_count_for_ten_seconds() {
        let mut lateness = after(&[150, 0, 150, 0, 150]);
        assert_eq!(lateness.lost_time(), STARVED_FROM);

        for _ in 0..200 {
            lateness.record(LATENESS_TIMER);
        }
        assert_eq!(lateness.lost_time(), Duration::ZERO);
        assert_eq!(lateness.delays.len(), 200);
    }
}

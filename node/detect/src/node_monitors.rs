//! A node's self-checks. They detect that its wall clock deviates from the site's time, that its
//! disk is nearly full, or that its history is running out of space.

use crate::inputs::Now;
use crate::trigger::Trigger;
use labkeeper_model::{Moment, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

/// The offset at which a clock is reported. Users notice it when they compare the displays of two
/// nodes, and it is a third of the shortest sensible command deadline. Leases are not affected,
/// because they use the boot clock.
pub const CLOCK_SKEW_S: f64 = 1.0;
/// The deadband of the clock alarm. The alarm clears below half of `CLOCK_SKEW_S`. Clocks are
/// slewed by half a millisecond per second, so the alarm does not chatter.
const CLOCK_DEADBAND_S: f64 = 0.5;
/// How long a clock is compared before there is a result. The site's time arrives in log entries,
/// delayed by their commit. Within ten seconds some commits are fast, even on a busy disk.
const COMPARISON_WINDOW: Duration = Duration::from_secs(10);
/// How many comparisons are kept regardless of their age. After a partition, the window alone could
/// hold only the old entries that the node is catching up on.
const COMPARISONS_MIN: usize = 6;
/// The fraction of used disk space at which the alarm is raised. On a 20 GB disk that leaves 1 GB,
/// which the log of a busy site fills in days.
pub const DISK_USED: f64 = 0.95;
/// The alarm clears 2 % below the limit.
const DISK_DEADBAND: f64 = 0.02;
/// The used fraction of the history's space at which the alarm is raised. With a month of history,
/// that leaves six days to add space.
pub const HISTORY_USED: f64 = 0.8;
/// The alarm clears 5 % below the limit, because merged files are that much smaller.
const HISTORY_DEADBAND: f64 = 0.05;

/// Compares a node's wall clock with the site's time.
#[derive(Debug)]
pub struct ClockMonitor {
    /// The latest offsets, in seconds. At most one per second is kept, so there are at most eleven.
    offsets: VecDeque<(Moment, f64)>,
    since: Option<Moment>,
    trigger: Trigger,
}

impl ClockMonitor {
    /// Creates a monitor that continues from the last reported state.
    pub const fn new(is_skewed: bool) -> Self {
        let trigger = Trigger::at(CLOCK_SKEW_S, CLOCK_DEADBAND_S).with_state(is_skewed);
        Self {
            offsets: VecDeque::new(),
            since: None,
            trigger,
        }
    }

    /// Handles the site time of an entry that has just been applied. Returns whether the clock
    /// deviates, and by how many seconds it is ahead. Returns `None` until the clock has been
    /// compared for long enough.
    pub fn handle(&mut self, now: Now, site_time: Timestamp) -> Option<(bool, f64)> {
        let ahead = if now.time >= site_time {
            now.time.saturating_since(site_time).as_secs_f64()
        } else {
            -site_time.saturating_since(now.time).as_secs_f64()
        };

        if self
            .offsets
            .back()
            .is_none_or(|(at, _)| now.moment.saturating_since(*at) >= Duration::from_secs(1))
        {
            self.offsets.push_back((now.moment, ahead));
        }

        let outdated = self
            .offsets
            .iter()
            .take_while(|(at, _)| now.moment.saturating_since(*at) > COMPARISON_WINDOW)
            .count();
        self.offsets
            .drain(..outdated.min(self.offsets.len().saturating_sub(COMPARISONS_MIN)));

        let since = *self.since.get_or_insert(now.moment);
        (now.moment.saturating_since(since) >= COMPARISON_WINDOW).then_some(())?;

        // Use the smallest deviation that all entries confirm.
        let offset_min = self
            .offsets
            .iter()
            .map(|(_, ahead)| *ahead)
            .fold(f64::INFINITY, f64::min);
        let offset_max = self
            .offsets
            .iter()
            .map(|(_, ahead)| *ahead)
            .fold(f64::NEG_INFINITY, f64::max);
        let ahead = if offset_min > 0.0 {
            offset_min
        } else {
            offset_max.min(0.0)
        };

        Some((self.trigger.feed(ahead.abs()), ahead))
    }
}

/// Monitors how full a node's disk is.
#[derive(Debug)]
pub struct DiskMonitor(Trigger);

impl DiskMonitor {
    /// Creates a monitor that continues from the last reported state.
    pub const fn new(is_full: bool) -> Self {
        Self(Trigger::at(DISK_USED, DISK_DEADBAND).with_state(is_full))
    }

    /// Handles the used fraction of the disk, from 0 to 1. Returns whether the disk is too full.
    pub fn handle(&mut self, used: f64) -> bool {
        self.0.feed(used)
    }
}

/// Monitors whether a node has enough space for its history's retention period.
#[derive(Debug)]
pub struct HistoryMonitor(Trigger);

impl HistoryMonitor {
    /// Creates a monitor that continues from the last reported state.
    pub const fn new(is_low_on_space: bool) -> Self {
        Self(Trigger::at(HISTORY_USED, HISTORY_DEADBAND).with_state(is_low_on_space))
    }

    /// Returns whether samples are about to be deleted before the end of their retention period.
    /// `used` is the used fraction of the history's space, from 0 to 1. `has_all_days` means that
    /// the history covers the whole retention period, so it has stopped growing.
    pub fn handle(&mut self, used: f64, has_all_days: bool) -> bool {
        self.0.feed(used) && !has_all_days
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a monitor's results for a clock that is `ahead_s` seconds ahead, and entries that
    /// arrive `late_s` seconds late.
    fn clock_results(ahead_s: f64, late_s: &[f64]) -> Vec<Option<bool>> {
        let mut monitor = ClockMonitor::new(false);
        let verdict = |(second, late): (u64, &f64)| {
            let nanos = |s: f64| Duration::from_secs_f64(s).as_nanos() as i64;
            let true_time_ns =
                1_000_000_000_000 + i64::try_from(second).expect("small") * 1_000_000_000;
            let time = Timestamp(if ahead_s < 0.0 {
                true_time_ns - nanos(-ahead_s)
            } else {
                true_time_ns + nanos(ahead_s)
            });
            monitor
                .handle(
                    Now {
                        time,
                        moment: Moment(second * 1_000_000_000),
                    },
                    Timestamp(true_time_ns - nanos(*late)),
                )
                .map(|(is_skewed, _)| is_skewed)
        };
        (0..).zip(late_s).map(verdict).collect()
    }

    #[test]
    fn clock_is_skewed_if_every_entry_confirms_it() {
        assert_eq!(clock_results(1.2, &[0.1; 11])[10], Some(true));
        assert_eq!(clock_results(-1.2, &[0.1; 11])[10], Some(true));
        assert_eq!(clock_results(0.7, &[0.1; 11])[10], Some(false));
        assert!(
            clock_results(5.0, &[0.1; 10]).iter().all(Option::is_none),
            "not compared for long enough"
        );
    }

    #[test]
    fn slow_commits_are_not_mistaken_for_clock_skew() {
        let mut late = [4.0; 11];
        late[3] = 0.2;
        assert_eq!(clock_results(0.0, &late)[10], Some(false));
        assert_eq!(
            clock_results(0.0, &[4.0; 11])[10],
            Some(true),
            "ten seconds of slow commits are indistinguishable from clock skew"
        );
    }

    #[test]
    fn old_entries_after_a_partition_are_not_mistaken_for_clock_skew() {
        let results = |ahead_s: u32, healed: u32| {
            let mut monitor = ClockMonitor::new(false);
            let time = |second: u32| Timestamp::from_millis(i64::from(second) * 1_000);
            let compare = |second: u32| {
                // The partition starts at 20 s. After it, the node applies old entries for three
                // seconds.
                let stamped = if second < healed + 3 {
                    second.min(20)
                } else {
                    second
                };
                let now = Now {
                    time: time(second + ahead_s),
                    moment: Moment(u64::from(second) * 1_000_000_000),
                };
                monitor
                    .handle(now, time(stamped))
                    .map(|(is_skewed, _)| is_skewed)
            };
            (0..=20)
                .chain(healed..=healed + 10)
                .map(compare)
                .collect::<Vec<_>>()
        };
        for healed in 21..60 {
            assert!(
                !results(0, healed).contains(&Some(true)),
                "healed at {healed} s"
            );
            let wrong_clock = results(2, healed);
            assert!(
                !wrong_clock.contains(&Some(false)) && wrong_clock.ends_with(&[Some(true)]),
                "healed at {healed} s"
            );
        }
    }

    #[test]
    fn rare_entries_still_raise_and_clear_the_clock_alarm() {
        let mut monitor = ClockMonitor::new(false);
        let compare = |(step, ahead_s): (u32, u32)| {
            let time = |second: u32| Timestamp::from_millis(i64::from(second) * 1_000);
            let now = Now {
                time: time(step * 12 + ahead_s),
                moment: Moment(u64::from(step) * 12_000_000_000),
            };
            monitor
                .handle(now, time(step * 12))
                .map(|(is_skewed, _)| is_skewed)
        };
        let results: Vec<_> = (0..).zip([0, 2, 2, 2, 2, 2, 2, 0]).map(compare).collect();
        assert_eq!(results[6..], [Some(true), Some(false)]);
    }

    #[test]
    fn low_history_space_is_reported_unless_retention_is_met() {
        let mut history = HistoryMonitor::new(false);
        let results: Vec<bool> = [0.79, 0.8, 0.76, 0.74, 0.79]
            .into_iter()
            .map(|used| history.handle(used, false))
            .collect();
        assert_eq!(results, [false, true, true, false, false]);
        assert!(
            !history.handle(0.9, true),
            "the history covers the whole retention period"
        );
    }

    #[test]
    fn full_disk_is_reported_until_space_is_freed() {
        let mut disk = DiskMonitor::new(false);
        let results: Vec<bool> = [0.94, 0.95, 0.94, 0.925, 0.94]
            .into_iter()
            .map(|used| disk.handle(used))
            .collect();
        assert_eq!(results, [false, true, true, false, false]);
    }
}

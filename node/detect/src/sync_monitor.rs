//! Detects a disk that is too slow for the lease. A disk is too slow if more than one sync in a
//! hundred exceeds the limit, throughout a minute.
//!
//! The minute is divided into windows. All of them must be slow to raise the alarm, and none may be
//! slow to clear it. So a single slow moment does not cause a leadership transfer.

use std::time::Duration;

/// The number of checks per window, at one check per second. An idle node makes about 36 syncs in
/// that time.
const CHECKS_PER_WINDOW: u32 = 10;
const WINDOWS_PER_MINUTE: u32 = 6;

/// Statistics of a disk's latest syncs.
#[derive(Clone, Debug, Default)]
pub struct SyncMonitor {
    limit: Duration,
    is_slow: bool,
    checks: u32,
    syncs: usize,
    slow_syncs: usize,
    /// The number of consecutive windows that contradict `is_slow`.
    contradicting_windows: u32,
}

impl SyncMonitor {
    /// Creates a monitor for syncs that may take up to `limit`. It continues from the last reported
    /// state.
    pub fn new(limit: Duration, is_slow: bool) -> Self {
        Self {
            limit,
            is_slow,
            ..Self::default()
        }
    }

    /// Handles the durations of the last second's syncs, and returns whether the disk is slow.
    pub fn handle(&mut self, syncs: &[Duration]) -> bool {
        self.checks += 1;
        self.syncs += syncs.len();
        self.slow_syncs += syncs.iter().filter(|took| **took > self.limit).count();

        if self.checks >= CHECKS_PER_WINDOW && self.syncs > 0 {
            let contradicting_windows = if (self.slow_syncs * 100 > self.syncs) == self.is_slow {
                0
            } else {
                self.contradicting_windows + 1
            };
            *self = Self {
                contradicting_windows: contradicting_windows % WINDOWS_PER_MINUTE,
                ..Self::new(
                    self.limit,
                    self.is_slow != (contradicting_windows == WINDOWS_PER_MINUTE),
                )
            };
        }

        self.is_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_slow_after(monitor: &mut SyncMonitor, seconds: usize, slow_percent: usize) -> bool {
        let syncs: Vec<_> = (0..100)
            .map(|n| Duration::from_millis(if n < slow_percent { 41 } else { 40 }))
            .collect();
        (0..seconds).fold(false, |_, _| monitor.handle(&syncs))
    }

    #[test]
    fn alarm_takes_a_full_minute_to_raise_and_to_clear() {
        let monitor = &mut SyncMonitor::new(Duration::from_millis(40), false);
        assert!(!is_slow_after(monitor, 120, 1));
        assert!(!is_slow_after(monitor, 50, 100));
        assert!(!is_slow_after(monitor, 10, 0));
        assert!(!is_slow_after(monitor, 59, 2));
        assert!(is_slow_after(monitor, 1, 2));
        assert!(is_slow_after(monitor, 59, 0));
        assert!(!is_slow_after(monitor, 1, 0));
    }
}

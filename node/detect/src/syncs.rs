//! Whether a disk is too slow for the lease: more than one sync in a hundred is, all through a minute.
//!
//! The minute is judged in spans, of which every one must be slow to raise the alarm, and none to end it: a single bad moment moves no leader.

use std::time::Duration;

/// Looks of a span, one a second: some 36 syncs of an idle node.
const LOOKS: u32 = 10;
/// Spans of a minute.
const SPANS: u32 = 6;

/// What is known of a disk's latest syncs.
#[derive(Clone, Debug, Default)]
pub struct SyncWatch {
    limit: Duration,
    is_slow: bool,
    looks: u32,
    syncs: usize,
    slow: usize,
    /// Spans in a row that contradict `is_slow`.
    against: u32,
}

impl SyncWatch {
    /// A watch over syncs that may take `limit`, which begins with what was said last.
    #[must_use]
    pub fn new(limit: Duration, is_slow: bool) -> Self {
        Self { limit, is_slow, ..Self::default() }
    }

    /// Takes how long the syncs of a second took, and says whether the disk is slow.
    pub fn handle(&mut self, syncs: &[Duration]) -> bool {
        self.looks += 1;
        self.syncs += syncs.len();
        self.slow += syncs.iter().filter(|took| **took > self.limit).count();
        if self.looks >= LOOKS && self.syncs > 0 {
            let against = if (self.slow * 100 > self.syncs) == self.is_slow { 0 } else { self.against + 1 };
            *self = Self { against: against % SPANS, ..Self::new(self.limit, self.is_slow != (against == SPANS)) };
        }
        self.is_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(watch: &mut SyncWatch, seconds: usize, slow_of_100: usize) -> bool {
        let syncs: Vec<_> = (0..100).map(|n| Duration::from_millis(if n < slow_of_100 { 41 } else { 40 })).collect();
        (0..seconds).fold(false, |_, _| watch.handle(&syncs))
    }

    #[test]
    fn a_minute_raises_it_a_minute_ends_it_and_a_bad_moment_does_neither() {
        let watch = &mut SyncWatch::new(Duration::from_millis(40), false);
        assert!(!after(watch, 120, 1));
        assert!(!after(watch, 50, 100));
        assert!(!after(watch, 10, 0));
        assert!(!after(watch, 59, 2));
        assert!(after(watch, 1, 2));
        assert!(after(watch, 59, 0));
        assert!(!after(watch, 1, 0));
    }
}

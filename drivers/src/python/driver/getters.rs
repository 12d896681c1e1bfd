//! Remembers how a device's getters have behaved. Does no I/O.

use super::ERRORS_MAX;
use crate::python::failed_getters::FailedGetters;
use std::collections::BTreeMap;
use std::time::Duration;

/// The record of a device's getters, by the indexes of their tags.
#[derive(Default)]
pub(super) struct Getters {
    pub(super) failed: FailedGetters,
    /// The number of consecutive exceptions of each getter that raises.
    refusing: BTreeMap<usize, usize>,
    /// The longest time that a getter has needed to return.
    slowest: Duration,
}

impl Getters {
    pub(super) fn record_reading(&mut self, tag: usize) {
        self.failed.record_return(tag);
        self.refusing.remove(&tag);
    }

    /// Records that a getter has raised. Returns whether all `polled` getters keep raising, and
    /// then starts to count again.
    pub(super) fn record_refusal(&mut self, tag: usize, polled: &[usize]) -> bool {
        self.failed.record_return(tag);
        let count = self.refusing.entry(tag).or_default();
        *count = count.saturating_add(1);

        let do_all_refuse =
            polled.contains(&tag) && polled.iter().all(|tag| self.refusing.contains_key(tag));
        if !do_all_refuse || self.refusing.values().sum::<usize>() < ERRORS_MAX {
            return false;
        }

        self.refusing.clear();
        true
    }

    pub(super) fn record_duration(&mut self, duration: Duration) {
        self.slowest = self.slowest.max(duration);
    }

    pub(super) const fn slowest(&self) -> Duration {
        self.slowest
    }
}

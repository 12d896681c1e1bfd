//! Counts the changes of a condition that recurs too often to report each change.
//!
//! The owner learns of an acknowledgement only when it next reads the replicated state. An episode
//! therefore remembers the rises since its last reading, which may have followed one.

use crate::condition::ConditionLevel;
use labkeeper_model::{Moment, Value};

/// A change to a more severe level.
#[derive(Clone, Debug)]
pub(crate) struct Rise {
    pub(crate) from: ConditionLevel,
    pub(crate) to: ConditionLevel,
    pub(crate) value: Option<Value>,
}

/// A period in which the repeats of an alarm are merged.
#[derive(Clone, Debug)]
pub(crate) struct ChatterEpisode {
    /// How often the condition has become active since the last report.
    pub(crate) cycles: u32,
    /// The highest level since the last report.
    pub(crate) peak: ConditionLevel,
    /// The time of the last change.
    pub(crate) edge_at: Moment,
    /// The highest level that only repeats what has been announced.
    pub(crate) merges_up_to: ConditionLevel,
    /// Spans the rises that are not yet known to be repeats.
    pub(crate) rise: Option<Rise>,
    /// Whether the replicated state has shown that the merging must end.
    pub(crate) is_over: bool,
}

impl ChatterEpisode {
    pub(crate) const fn new(now: Moment) -> Self {
        Self {
            cycles: 0,
            peak: ConditionLevel::Clear,
            edge_at: now,
            merges_up_to: ConditionLevel::Clear,
            rise: None,
            is_over: false,
        }
    }

    /// Counts a change between two different levels.
    pub(crate) fn count(
        &mut self,
        from: ConditionLevel,
        to: ConditionLevel,
        value: Option<&Value>,
        now: Moment,
    ) {
        self.edge_at = now;
        self.peak = self.peak.max(to);
        if to < from {
            return;
        }

        if !from.is_active() {
            self.cycles = self.cycles.saturating_add(1);
        }

        let rise = self.rise.get_or_insert(Rise {
            from,
            to,
            value: None,
        });
        rise.from = rise.from.min(from);
        if to >= rise.to {
            rise.to = to;
            rise.value = value.cloned();
        }
    }

    /// Returns whether the condition has been worse than what has been announced.
    pub(crate) fn has_worsened(&self) -> bool {
        self.rise
            .as_ref()
            .is_some_and(|rise| rise.to > self.merges_up_to)
    }

    /// Starts a new count after a report. `level` is the current level.
    pub(crate) fn mark_reported(&mut self, level: ConditionLevel) {
        if self.has_worsened() {
            self.merges_up_to = self.peak;
            self.rise = None;
        }

        self.cycles = 0;
        self.peak = level;
    }

    /// Takes the highest level that the replicated state treats as a repeat.
    pub(crate) fn reconcile(&mut self, merges_up_to: ConditionLevel) {
        self.merges_up_to = merges_up_to;
        self.is_over = !merges_up_to.is_active() || self.has_worsened();

        if !self.is_over {
            self.rise = None;
        }
    }
}

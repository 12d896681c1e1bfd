//! Decides what counts as a repeat of an announced occurrence, and ends a chatter episode before it
//! can hide anything else.

use super::Step;
use crate::{Ack, Condition, Merging};
use std::time::Duration;

impl Step<'_> {
    pub(super) fn merges_all_cycles(&self) -> bool {
        self.rules.merging == Merging::AllCycles
    }

    /// Returns whether a new occurrence only repeats an unacknowledged one of the last minute.
    pub(super) fn is_repeat(&self, severity: u8) -> bool {
        let alarm = &self.alarm;
        let is_quick_cycle = alarm.ack == Ack::Unacked && alarm.chatter.has_recent_cycle(self.now);
        let is_hidden = alarm.withheld || alarm.overrides.any();

        match self.rules.merging {
            Merging::AllCycles => is_quick_cycle,
            Merging::Repeats => is_quick_cycle && !is_hidden && severity <= alarm.max_severity,
            Merging::Never => false,
        }
    }

    /// Returns the severity above which an active alarm is announced again. An acknowledgement
    /// covers an outer limit only until the value has returned from it.
    pub(super) fn known_severity(&self) -> u8 {
        match self.alarm.condition {
            Condition::Active { severity, .. } | Condition::OffDelay { severity, .. }
                if self.alarm.is_seen() && !self.merges_all_cycles() =>
            {
                severity
            }
            _ => self.alarm.max_severity,
        }
    }

    /// Returns whether the alarm may be in a chatter episode.
    pub(super) fn may_chatter(&self) -> bool {
        match self.rules.merging {
            Merging::AllCycles => true,
            Merging::Repeats => !self.alarm.is_seen(),
            Merging::Never => false,
        }
    }

    pub(super) fn end_episode_unless_allowed(&mut self) {
        if !self.may_chatter() {
            self.end_episode_early();
        }
    }

    /// Ends the episode if a report starts a delay. An episode has no delays, so it would count
    /// noise as cycles and never end.
    pub(super) fn end_episode_for_delay(&mut self, is_active: bool, delay: Duration) {
        let episode = self.alarm.chatter.episode;
        let is_change = episode.is_some_and(|episode| episode.active != is_active);

        if is_change && !delay.is_zero() && !self.merges_all_cycles() {
            self.end_episode_early();
        }
    }

    /// Ends a chatter episode and an off-delay after the last override. Both would treat the next
    /// cycle as part of an occurrence that nobody may have been told of.
    pub(super) fn end_merging_after_override(&mut self) {
        if self.merges_all_cycles() || self.alarm.overrides.any() {
            return;
        }

        self.end_episode_early();
        if matches!(self.alarm.condition, Condition::OffDelay { .. }) {
            self.return_to_normal();
        }
    }

    fn end_episode_early(&mut self) {
        let Some(episode) = self.alarm.chatter.episode else {
            return;
        };

        if episode.cycles > 0 {
            self.write_chatter_row();
        }
        self.end_chatter_episode();

        // The next occurrence may still be a repeat.
        self.alarm.chatter.recent = vec![episode.last];
    }
}

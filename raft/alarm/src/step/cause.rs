//! Announces a new cause of an alarm.

use super::Step;
use crate::{Ack, Alarm, AlarmReport};
use labkeeper_model::Timestamp;

impl Alarm {
    /// Returns whether operators must be told of this cause. One that returns at once is still
    /// covered by its unacknowledged announcement.
    pub fn is_new_cause(&self, cause: &str, now: Timestamp) -> bool {
        if self.causes.present.contains(cause) {
            return false;
        }

        self.ack != Ack::Unacked || !self.causes.has_just_ended(cause, now)
    }
}

impl Step<'_> {
    /// Begins a new occurrence, so that a late acknowledgement of the last one does not cover it.
    pub(super) fn announce_new_cause(&mut self) {
        // The cycles of other causes must not hide this one.
        self.alarm.chatter.episode = None;
        self.alarm.chatter.recent.clear();

        if self.alarm.condition.is_active() {
            self.raise(1);
        } else {
            self.apply_report(AlarmReport::Active {
                severity: 1,
                value: None,
            });
        }
    }
}

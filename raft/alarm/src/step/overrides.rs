//! Handles suppression by rules and takeovers, and the end of overrides. When an override ends, the
//! underlying state is shown again. That state is announced only if no operator could have known
//! about it.

use super::{Step, automatic};
use crate::{Ack, Condition, Transition};
use labkeeper_model::{Message, Timestamp, msg};

impl Step<'_> {
    pub(super) fn suppress(&mut self, suppressed: bool) {
        if self.alarm.overrides.rule == suppressed {
            return;
        }

        self.alarm.overrides.rule = suppressed;
        if suppressed {
            self.write(Transition::Suppressed, automatic(msg!(suppression_true)));
        } else {
            self.end_suppression(msg!(suppression_false));
        }
    }

    /// Suppresses an unreachable-device alarm during a takeover, unless the alarm was already
    /// active.
    pub(super) fn begin_takeover(&mut self, until: Timestamp) {
        let is_active_or_suppressed =
            self.alarm.condition.is_active() || self.alarm.overrides.takeover_until.is_some();
        if !is_active_or_suppressed && until > self.now {
            self.alarm.overrides.takeover_until = Some(until);
            self.write(
                Transition::Suppressed,
                automatic(msg!(takeover_in_progress)),
            );
        }
    }

    pub(super) fn end_takeover(&mut self) {
        if self.alarm.overrides.takeover_until.take().is_some() {
            self.end_suppression(msg!(takeover_ended));
        }
    }

    fn end_suppression(&mut self, reason: Message) {
        self.write(Transition::Unsuppressed, automatic(reason));
        self.restart_after_override();
    }

    /// Restarts the alarm after a suppression or a time out of service, during which no operator
    /// saw the condition. If the condition is still present, it begins again as a new occurrence.
    pub(super) fn restart_after_override(&mut self) {
        if self.alarm.overrides.any() {
            return;
        }

        self.end_merging_after_override();
        match self.alarm.condition {
            Condition::OnDelay { severity, .. } | Condition::Active { severity, .. }
                if self.rules.on_delay.is_zero() =>
            {
                self.raise(severity);
            }
            Condition::OnDelay { severity, .. } | Condition::Active { severity, .. } => {
                self.alarm.chatter.episode = None;
                self.alarm.condition = Condition::OnDelay {
                    since: self.now,
                    severity,
                };
                self.auto_acknowledge();
            }
            Condition::OffDelay { .. } | Condition::Normal => self.auto_acknowledge(),
        }
    }

    /// Ends a shelving automatically. No operator has looked at the alarm, so if it is active it
    /// needs a new acknowledgement.
    pub(super) fn unshelve_automatically(&mut self) {
        if self.alarm.overrides.shelf.take().is_none() {
            return;
        }

        if self.alarm.condition.is_active() && !self.alarm.overrides.any() {
            self.alarm.ack = Ack::Unacked;
            self.announce(Transition::UnshelvedAuto, automatic(""));
        } else {
            self.auto_acknowledge();
            self.write(Transition::UnshelvedAuto, automatic(""));
        }
    }

    /// Acknowledges an occurrence that began and ended under an override. Such an occurrence
    /// appears only in the alarm journal.
    pub(super) fn auto_acknowledge(&mut self) {
        let is_over = !self.alarm.condition.is_active() && !self.alarm.latched;
        if is_over && !self.alarm.overrides.any() && self.alarm.ack == Ack::Unacked {
            self.alarm.ack = self.acked(String::new());
        }
    }

    pub(super) fn acked(&self, by: String) -> Ack {
        Ack::Acked { at: self.now, by }
    }
}

//! Applies an owner's reports to an alarm: the condition starts, changes or ends, and the quality
//! of the inputs becomes good or bad.

use super::{Step, automatic};
use crate::{Ack, AlarmReport, Attribution, Condition, Quality, Transition};
use labkeeper_model::site::Priority;
use labkeeper_model::{Message, Value};
use std::time::Duration;

/// A condition that lasted for less than this is fleeting: too short for an operator to look at.
const FLEETING: Duration = Duration::from_secs(2);

impl Step<'_> {
    pub(super) fn apply_report(&mut self, report: AlarmReport) {
        match report {
            AlarmReport::Active { severity, value } => {
                self.set_quality_good(value);
                self.condition_began(severity);
            }
            AlarmReport::Clear { value } => {
                self.set_quality_good(value);
                self.condition_ended();
            }
            AlarmReport::DelayPassed => self.complete_delay(),
            AlarmReport::DelayElapsed { ms } => self.backdate_on_delay(ms),
            AlarmReport::Bad { cause } => self.set_quality_bad(cause),
            AlarmReport::Good => self.set_quality_good(None),
            AlarmReport::Suppressed(suppressed) => self.suppress(suppressed),
            AlarmReport::Chattering {
                cycles,
                active,
                severity,
                value,
            } => {
                self.set_quality_good(value);
                self.apply_chatter_report(cycles, active, severity);
            }
        }
    }

    /// Handles a good reading. If the quality was bad, a running delay starts again, because the
    /// state of the condition during that time is unknown. From feature level 5 on, a short gap
    /// only pauses an on-delay, as it does at the owner.
    fn set_quality_good(&mut self, value: Option<Value>) {
        if value.is_some() {
            self.alarm.value = value;
        }

        let Quality::Bad {
            since: bad_since, ..
        } = self.alarm.quality
        else {
            return;
        };

        let gap = self.now.saturating_since(bad_since);
        let is_pause = gap <= AlarmReport::PAUSE_MAX && !self.merges_all_cycles();

        self.alarm.quality = Quality::Good;
        match &mut self.alarm.condition {
            Condition::OnDelay { since, .. } if is_pause => {
                *since = since.saturating_add(gap).min(self.now);
            }
            Condition::OnDelay { since, .. } | Condition::OffDelay { since, .. } => {
                *since = self.now
            }
            Condition::Normal | Condition::Active { .. } => {}
        }

        self.write(Transition::Quality, automatic("good"));
    }

    /// Marks the quality as bad. The condition keeps its state, because missing data shows neither
    /// that it has ended nor that it has begun.
    fn set_quality_bad(&mut self, cause: Message) {
        if self.alarm.quality == Quality::Good {
            self.alarm.quality = Quality::Bad {
                cause: cause.clone(),
                since: self.now,
            };
            self.write(Transition::Quality, automatic(cause));
        }
    }

    fn condition_began(&mut self, severity: u8) {
        self.end_episode_for_delay(true, self.rules.on_delay);

        let known = self.known_severity();
        if let Some(episode) = &mut self.alarm.chatter.episode {
            episode.active = true;
            episode.severity = severity;
            return self.escalate(known, severity);
        }

        match self.alarm.condition {
            Condition::Normal if self.may_raise_at_once() => self.raise(severity),
            Condition::Normal => {
                self.alarm.condition = Condition::OnDelay {
                    since: self.now,
                    severity,
                }
            }
            Condition::OnDelay { since, .. } => {
                self.alarm.condition = Condition::OnDelay { since, severity }
            }
            Condition::Active { since, .. } => {
                self.alarm.condition = Condition::Active { since, severity };
                self.escalate(known, severity);
            }
            Condition::OffDelay { .. } => {
                self.alarm.condition = Condition::Active {
                    since: self.now,
                    severity,
                };
                self.alarm.chatter.total = self.alarm.chatter.total.saturating_add(1);
                self.escalate(known, severity);
            }
        }
    }

    fn may_raise_at_once(&self) -> bool {
        self.rules.on_delay.is_zero() && self.alarm.overrides.takeover_until.is_none()
    }

    fn condition_ended(&mut self) {
        self.end_episode_for_delay(false, self.rules.off_delay);

        let now = self.now;
        if let Some(episode) = self.alarm.chatter.episode.as_mut() {
            let was_active = episode.active;
            episode.active = false;
            if was_active {
                episode.count(1, now);
                self.alarm.chatter.total = self.alarm.chatter.total.saturating_add(1);
            }
            return;
        }

        match self.alarm.condition {
            Condition::Normal | Condition::OffDelay { .. } => {}
            Condition::OnDelay { .. } => {
                self.alarm.condition = Condition::Normal;
                self.alarm.chatter.fleeting = self.alarm.chatter.fleeting.saturating_add(1);
            }
            Condition::Active { .. } if self.rules.off_delay.is_zero() => self.clear(),
            Condition::Active { severity, .. } => {
                self.alarm.condition = Condition::OffDelay {
                    since: now,
                    severity,
                }
            }
        }
    }

    /// Begins an occurrence. It is announced unless it is a repeat.
    pub(super) fn raise(&mut self, severity: u8) {
        let already_announced = self.is_repeat(severity);

        // The counter saturates after 2^64 occurrences, which takes half a million years at one per
        // microsecond.
        self.alarm.occurrence = self.alarm.occurrence.saturating_add(1);
        self.alarm.condition = Condition::Active {
            since: self.now,
            severity,
        };
        self.alarm.raised = self.now;
        self.alarm.max_severity = severity;
        self.alarm.ack = if self.rules.priority == Priority::Diagnostic {
            self.acked(String::new())
        } else {
            Ack::Unacked
        };

        if already_announced {
            self.write(Transition::Raised, Attribution::default())
        } else {
            self.announce(Transition::Raised, Attribution::default())
        }
    }

    /// Announces the alarm again, and requires a new acknowledgement, if the severity exceeds the
    /// `known` one.
    fn escalate(&mut self, known: u8, severity: u8) {
        if known < severity && self.alarm.condition.is_active() {
            self.alarm.max_severity = self.alarm.max_severity.max(severity);
            if self.rules.priority != Priority::Diagnostic {
                self.alarm.ack = Ack::Unacked;
            }
            self.announce(Transition::Escalated, Attribution::default());
        }
    }

    /// Ends the condition, unless this cycle starts a chatter episode.
    pub(super) fn clear(&mut self) {
        let (Condition::Active { severity, .. } | Condition::OffDelay { severity, .. }) =
            self.alarm.condition
        else {
            return;
        };

        let has_enough_cycles = self.alarm.chatter.record_cycle(self.now);
        if has_enough_cycles && self.may_chatter() {
            self.alarm.condition = Condition::Active {
                since: self.alarm.raised,
                severity,
            };
            self.alarm
                .chatter
                .begin_episode(self.now, 1, false, severity);
            return;
        }

        self.return_to_normal();
    }

    pub(super) fn return_to_normal(&mut self) {
        if self.now.saturating_since(self.alarm.raised) < FLEETING {
            self.alarm.chatter.fleeting = self.alarm.chatter.fleeting.saturating_add(1);
        }

        self.alarm.condition = Condition::Normal;
        self.alarm.latched |= self.rules.latching;
        let transition = if self.rules.latching {
            Transition::ClearedLatched
        } else {
            Transition::Cleared
        };
        self.write(transition, Attribution::default());

        let shelf = self.alarm.overrides.shelf.as_ref();
        if shelf.is_some_and(|shelf| shelf.one_shot) {
            self.unshelve_automatically();
        }
    }

    /// Handles an owner's summary of the cycles that it did not report one by one. If no occurrence
    /// is in progress, the result depends on the on-delay. With an on-delay (or during a takeover),
    /// the cycling condition has not lasted long enough to raise the alarm. Without an on-delay,
    /// the alarm is raised.
    fn apply_chatter_report(&mut self, cycles: u32, active: bool, severity: u8) {
        let known = self.known_severity();
        let now = self.now;
        self.alarm.chatter.total = self.alarm.chatter.total.saturating_add(cycles.into());

        if let Some(episode) = self.alarm.chatter.episode.as_mut() {
            episode.count(cycles, now);
            episode.active = active;
            if active {
                episode.severity = severity;
            }
            return self.escalate(known, severity);
        }

        match self.alarm.condition {
            Condition::Normal | Condition::OnDelay { .. } if !self.may_raise_at_once() => {
                self.alarm.condition = Condition::Normal;
                self.alarm.chatter.fleeting =
                    self.alarm.chatter.fleeting.saturating_add(cycles.into());
                return;
            }
            Condition::Normal | Condition::OnDelay { .. } => self.raise(severity),
            Condition::Active { .. } | Condition::OffDelay { .. } => self.escalate(known, severity),
        }

        self.alarm.condition = Condition::Active {
            since: self.alarm.raised,
            severity,
        };
        self.alarm
            .chatter
            .begin_episode(now, cycles, active, severity);
    }
}

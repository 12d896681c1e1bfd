//! The site's alarms and the operators' actions on them. `labkeeper-alarm` implements the life
//! cycle of one alarm. This module checks which node may report on which alarm, and updates the
//! alarm journal, the floods and the notifications.
//!
//! ```text
//!   an owner's report (report) --------+
//!   an operator's action (operation) --+--> apply_alarm_event --> Alarm::step --> record, journal, flood, notifications
//!   a deadline (FireTimers) -----------+
//!   the state machine itself (system) -+
//! ```
//!
//! **Owners report conditions, and the state machine decides what they mean.** A report is accepted
//! only from the segment's owner under its epoch. It is level-triggered: a report of the known
//! state changes nothing. So a takeover raises no alarm twice, and no alarm is lost with an owner.
//!
//! **Bounded.** Each configured or system alarm that has ever left the normal state has at most one
//! record. The journal and the list of floods have their own limits.

mod causes;
mod equipment;
mod flood;
mod health;
mod incidents;
mod journal;
mod lease_loss;
mod operation;
mod owner;
mod publish;
mod quorum_loss;
mod report;
mod rules;
mod segments;
mod store;
mod system;
mod system_report;
mod urgency;
mod view;
mod voter_replaced;

pub use flood::{FLOODS_MAX, Flood, FloodArea, Floods};
pub use journal::{JOURNAL_MAX, JournalEntry};
pub use labkeeper_alarm::CAUSES_MAX;
pub use operation::AlarmOp;
pub use owner::OWNER_REPORTS_MAX;
pub use quorum_loss::COMMIT_GAP_MAX;
pub use report::{CONDITION_REPORTS_MAX, ConditionReport, TAKEOVER_GRACE};
pub use rules::ConfiguredAlarm;
pub use store::Alarms;
pub use system::{SYSTEM_REPORTS_MAX, UNKNOWN_OUTCOME_ALARMS_MAX};
pub use system_report::SystemReport;

use crate::notifications::{Notification, REPEAT_TRANSITION};
use crate::reply::{Effect, Rejection, Reply};
use crate::text::MESSAGE_LEN_MAX;
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::{Alarm, Event, JournalRow, Refusal, Transition};
use labkeeper_model::message::Argument;
use labkeeper_model::{
    AlarmId, CommandId, Epoch, Message, NodeId, SessionId, TagPath, Timestamp, Value, msg,
};
use std::sync::Arc;

/// The smallest reading that a notification gives without an exponent. The zeros of a pressure such
/// as 0.00000002 mbar are easy to miscount.
const PLAIN_READING_MIN: f64 = 1e-3;

/// The alarm reports that nodes send.
#[derive(Clone, Debug, PartialEq)]
pub enum AlarmCommand {
    /// An owner reports the alarm conditions in its segment.
    Report {
        /// The owner.
        node: NodeId,
        segment: String,
        /// The epoch under which the node owns the segment.
        epoch: Epoch,
        /// In the order in which the events occurred. Each report is validated separately.
        reports: Vec<ConditionReport>,
    },
    /// A node reports alarms about itself, or the leader reports stalled nodes and uncontrolled
    /// segments.
    ReportSystem {
        node: NodeId,
        session: SessionId,
        reports: Vec<SystemReport>,
    },
    /// An owner reports the system alarms of its segment. From feature level 4 on.
    ReportOwner {
        node: NodeId,
        segment: String,
        /// The epoch under which the node owns the segment.
        epoch: Epoch,
        reports: Vec<SystemReport>,
    },
    /// A node reports that it wrote safe values because its lease was about to end. From feature
    /// level 4 on.
    ReportLeaseLoss {
        node: NodeId,
        /// When the writes started, by the node's clock.
        at: Timestamp,
        /// The tags whose writes were acknowledged.
        written: Vec<TagPath>,
        /// The tags whose writes were not acknowledged.
        unconfirmed: Vec<TagPath>,
    },
    /// A node has returned the failure of a command to its caller. From feature level 5 on.
    ReportFailureSeen { command: CommandId },
    /// A node could not confirm a stop for which no client waited. From feature level 5 on.
    ReportFailedStop { tag: TagPath, cause: String },
}

impl Machine {
    /// Adds `count` to the occurrence number of every alarm that has occurred.
    pub(crate) fn skip_occurrences(&mut self, count: u64) {
        for (id, mut alarm) in self.alarms.records().clone() {
            if alarm.occurrence == 0 {
                continue;
            }

            Arc::make_mut(&mut alarm).occurrence = alarm.occurrence.saturating_add(count);
            self.alarms.insert(id, alarm);
        }
    }

    pub(crate) fn alarms_command(
        &mut self,
        command: AlarmCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        match command {
            AlarmCommand::Report {
                node,
                segment,
                epoch,
                reports,
            } => self.report_conditions(node, &segment, epoch, reports, effects),
            AlarmCommand::ReportSystem {
                node,
                session,
                reports,
            } => self.report_system(node, session, reports, effects),
            AlarmCommand::ReportOwner {
                node,
                segment,
                epoch,
                reports,
            } => self.report_owner_alarms(node, &segment, epoch, reports, effects),
            AlarmCommand::ReportLeaseLoss {
                node,
                at,
                written,
                unconfirmed,
            } => self.report_lease_loss(node, at, &written, &unconfirmed, effects),
            AlarmCommand::ReportFailureSeen { command } => Ok(self.report_failure_seen(&command)),
            AlarmCommand::ReportFailedStop { tag, cause } => {
                Ok(self.report_failed_stop(&tag, &cause, effects))
            }
        }
    }

    /// Fires the alarm timers that are due at the site time.
    pub(crate) fn fire_alarms_timers(&mut self, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.due_by(self.time) {
            // `Due` is never refused, and an alarm without rules has no record.
            let _ = self.apply_alarm_event(&alarm, Event::Due, effects);
        }

        self.mark_unowned_alarms_bad(effects);
        self.alarms.end_floods(self.time);
    }

    /// Applies an event to an alarm, and updates the journal, the floods and the notifications.
    /// Returns whether the alarm changed.
    ///
    /// # Errors
    /// Returns the [`Refusal`] of an operator's action. Nothing has changed then.
    fn apply_alarm_event(
        &mut self,
        id: &AlarmId,
        event: Event,
        effects: &mut Vec<Effect>,
    ) -> Result<bool, Refusal> {
        let Some(rules) = self.alarm_rules(id) else {
            return Ok(false);
        };

        let stored = self.alarms.get(id);
        let mut alarm =
            stored.map_or_else(|| Alarm::new(rules.priority), |stored| Alarm::clone(stored));
        let outcome = match event {
            // An owner may send a report again. `apply_report` ignores such a duplicate.
            Event::Report { at, report } if self.is_field_alarm(id) => {
                alarm.apply_report(&rules, self.time, at, report)
            }
            event => alarm.step(&rules, self.time, event)?,
        };

        let unchanged = stored.map_or_else(
            || alarm == Alarm::new(rules.priority),
            |stored| **stored == alarm,
        );
        if unchanged {
            return Ok(false);
        }

        let was_active = stored.is_some_and(|stored| stored.condition.is_active());
        let is_active = alarm.condition.is_active();
        let raised = alarm.raised;
        self.record_segments(id, &mut alarm, was_active);
        for row in outcome.rows {
            self.update_repeats(id, &alarm, row.announced);
            self.write_journal_row(id, &alarm, row);
        }

        if alarm.is_idle() && !self.is_permanent_alarm(id) {
            self.alarms.remove(id);
        } else {
            self.alarms.insert(id.clone(), Arc::new(alarm));
        }
        effects.push(Effect::AlarmChanged { alarm: id.clone() });

        if is_active != was_active {
            self.suspend_for_fault(id, is_active, raised, effects);
        }

        Ok(true)
    }

    /// Appends a row to the journal, and queues the notifications for it.
    fn write_journal_row(&mut self, id: &AlarmId, alarm: &Alarm, row: JournalRow) {
        let is_raising = matches!(
            row.transition,
            Transition::Raised | Transition::Escalated | Transition::ReAlarm
        );
        let text = if row.by.text.as_stored().is_empty() && is_raising {
            alarm.text.clone()
        } else {
            row.by.text
        };

        let is_cleared = matches!(
            row.transition,
            Transition::Cleared | Transition::ClearedLatched
        );
        let is_for_resolved_routes =
            alarm.is_shown() && (is_cleared || row.transition == Transition::Raised);
        let is_sent = row.announced
            || (is_for_resolved_routes && self.site.routes.values().any(|route| route.resolved));
        if is_sent {
            let notification = Notification {
                alarm: id.clone(),
                occurrence: row.occurrence,
                transition: row.transition.as_str(),
                state: row.state.to_string(),
                priority: alarm.priority,
                segments: self.alarm_segments(id, alarm),
                text: if is_cleared {
                    self.notification_text(id, alarm, msg!(alarm_cleared), false)
                } else {
                    self.notification_text(id, alarm, text.clone(), true)
                },
            };
            if row.announced {
                self.notify(&notification);
            } else {
                self.notify_told_routes(&notification, alarm.raised, |route| route.resolved);
            }
        } else {
            self.update_incidents(id, alarm, row.transition, row.occurrence);
        }

        if row.announced && row.transition == Transition::Raised {
            self.alarms.count_for_flood(id, self.time);
        }

        let entry = JournalEntry {
            number: self.alarms.journal.next_number(),
            log_index: self.applied,
            time: self.time,
            alarm: id.clone(),
            occurrence: row.occurrence,
            transition: row.transition,
            state: row.state,
            priority: alarm.priority,
            severity: alarm.max_severity,
            value: alarm.value.clone(),
            announced: row.announced,
            actor: row.by.actor,
            text: self.stored(text, MESSAGE_LEN_MAX),
        };
        self.alarms.journal.push(entry);
    }

    /// Returns the notification that repeats an unacknowledged alarm.
    pub(crate) fn repeat_notification(&self, id: &AlarmId, alarm: &Alarm) -> Notification {
        let is_active = alarm.condition.is_active();
        let mut text = if is_active {
            msg!(repeat_of_active_alarm)
        } else {
            msg!(repeat_of_ended_alarm)
        };
        if !alarm.text.as_stored().is_empty() {
            text = Message::join([text, alarm.text.clone()], ": ");
        }

        Notification {
            alarm: id.clone(),
            occurrence: alarm.occurrence,
            transition: REPEAT_TRANSITION,
            state: alarm.state().to_string(),
            priority: alarm.priority,
            segments: self.alarm_segments(id, alarm),
            text: self.notification_text(id, alarm, text, is_active),
        }
    }

    fn needs_exponent(&self, reading: f64) -> bool {
        let is_small = reading != 0.0 && reading.abs() < PLAIN_READING_MIN;
        is_small && self.feature_level >= FeatureLevel::Five
    }

    /// Returns the text of a notification: the alarm id, the reading, `text`, and the configured
    /// guidance if `with_guidance` is set.
    fn notification_text(
        &self,
        id: &AlarmId,
        alarm: &Alarm,
        text: Message,
        with_guidance: bool,
    ) -> Message {
        let configured = self.configured_alarm(id);
        let tag = configured.as_ref().map(|configured| configured.tag);
        let unit = tag.map_or("", |tag| tag.unit.as_str());
        let has_bounds = tag.is_some_and(|tag| tag.range_bounds().next().is_some());

        let value = alarm.value.as_ref().map(|value| match value {
            // A number that is beyond its instrument's range is given in words, without a unit.
            Value::Text(side) if has_bounds => side.clone(),
            Value::F64(number) if self.needs_exponent(*number) => {
                crate::text::with_unit(&format!("{number:e}"), unit)
            }
            _ => crate::text::with_unit(&crate::text::tag_value(tag, value), unit),
        });

        let action = configured
            .map(|configured| configured.spec.guidance.action.clone())
            .filter(|action| with_guidance && !action.is_empty());
        let text = Some(text).filter(|text| !text.as_stored().is_empty());

        let parts = [
            Some(id.to_message()),
            value.map(Message::from),
            text,
            action.map(Message::from),
        ];
        self.stored(
            Message::join(parts.into_iter().flatten(), ": "),
            MESSAGE_LEN_MAX,
        )
    }
}

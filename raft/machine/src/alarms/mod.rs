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

mod announce;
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

pub(crate) use announce::repeat_notification;
pub use flood::{FLOODS_MAX, Flood, FloodArea, Floods};
pub use journal::{JOURNAL_MAX, JournalEntry};
pub use labkeeper_alarm::CAUSES_MAX;
pub use operation::AlarmOp;
pub use owner::OWNER_REPORTS_MAX;
pub use quorum_loss::COMMIT_GAP_MAX;
pub use report::{CONDITION_REPORTS_MAX, ConditionReport, TAKEOVER_GRACE};
pub use rules::ConfiguredAlarm;
pub(crate) use rules::{interlock_alarm_priority, is_field_alarm, is_permanent_alarm};
pub use store::Alarms;
pub use system::{SYSTEM_REPORTS_MAX, UNKNOWN_OUTCOME_ALARMS_MAX};
pub use system_report::SystemReport;

use crate::Machine;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::MESSAGE_LEN_MAX;
use labkeeper_alarm::{Alarm, Event, JournalRow, Refusal, Rules, Transition};
use labkeeper_model::{AlarmId, CommandId, Epoch, Message, NodeId, SessionId, TagPath, Timestamp};
use std::sync::Arc;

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

impl Alarms {
    /// Returns an alarm as an event leaves it, with the rows for the journal; `None` if the event
    /// changes nothing. It stores neither.
    fn step(
        &self,
        context: &Context,
        id: &AlarmId,
        rules: &Rules,
        event: Event,
    ) -> Result<Option<(Alarm, Vec<JournalRow>)>, Refusal> {
        let mut alarm = self.record_or_new(id, rules.priority);
        let outcome = match event {
            // An owner may send a report again. `apply_report` ignores such a duplicate.
            Event::Report { at, report } if is_field_alarm(&context.site, id) => {
                alarm.apply_report(rules, context.time, at, report)
            }
            event => alarm.step(rules, context.time, event)?,
        };

        let is_unchanged = match self.get(id) {
            Some(stored) => **stored == alarm,
            None => alarm == Alarm::new(rules.priority),
        };
        Ok((!is_unchanged).then_some((alarm, outcome.rows)))
    }

    /// Appends a row to the journal, and counts an announced alarm for the floods.
    fn write_journal_row(
        &mut self,
        context: &Context,
        id: &AlarmId,
        alarm: &Alarm,
        row: JournalRow,
    ) {
        if row.announced && row.transition == Transition::Raised {
            self.count_for_flood(id, context.time);
        }

        let text = row_text(alarm, &row);
        let entry = JournalEntry {
            number: self.journal.next_number(),
            log_index: context.applied,
            time: context.time,
            alarm: id.clone(),
            occurrence: row.occurrence,
            transition: row.transition,
            state: row.state,
            priority: alarm.priority,
            severity: alarm.max_severity,
            value: alarm.value.clone(),
            announced: row.announced,
            actor: row.by.actor,
            text: context.stored(text, MESSAGE_LEN_MAX),
        };
        self.journal.push(entry);
    }

    /// Adds `count` to the occurrence number of every alarm that has occurred.
    pub(crate) fn skip_occurrences(&mut self, count: u64) {
        for (id, mut alarm) in self.records().clone() {
            if alarm.occurrence == 0 {
                continue;
            }

            Arc::make_mut(&mut alarm).occurrence = alarm.occurrence.saturating_add(count);
            self.insert(id, alarm);
        }
    }
}

impl Machine {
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
            AlarmCommand::ReportFailureSeen { command } => {
                Ok(self.operate.report_failure_seen(&self.commands, &command))
            }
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

        let context = self.context();
        let Some((mut alarm, rows)) = self.alarms.step(&context, id, &rules, event)? else {
            return Ok(false);
        };

        let stored = self.alarms.get(id);
        let was_active = stored.is_some_and(|stored| stored.condition.is_active());
        let is_active = alarm.condition.is_active();
        let raised = alarm.raised;
        self.record_segments(id, &mut alarm, was_active);

        for row in rows {
            let segments = self.alarm_segments(id, &alarm);
            self.notifications
                .update_repeats(&context, id, &alarm, row.announced);
            self.notifications
                .announce(&context, &segments, id, &alarm, &row);
            self.alarms.write_journal_row(&context, id, &alarm, row);
        }

        if alarm.is_idle() && !is_permanent_alarm(&self.site, &self.nodes, id) {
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
}

/// Returns a row's text. A row without one that raises the alarm gets the alarm's text.
fn row_text(alarm: &Alarm, row: &JournalRow) -> Message {
    let is_raising = matches!(
        row.transition,
        Transition::Raised | Transition::Escalated | Transition::ReAlarm
    );
    if row.by.text.as_stored().is_empty() && is_raising {
        alarm.text.clone()
    } else {
        row.by.text.clone()
    }
}

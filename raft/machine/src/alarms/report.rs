//! Applies owners' reports of alarm conditions, and handles the effects of takeovers and
//! configuration changes on alarms.

use super::rules::{comm_fault_device, is_field_alarm, is_permanent_alarm};
use super::{Alarms, JournalEntry};
use crate::Machine;
use crate::context::Context;
use crate::ownership::takeover::Takeovers;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{MESSAGE_LEN_MAX, VALUE_LEN_MAX, truncate};
use labkeeper_alarm::{Alarm, AlarmReport, Condition, Event, State, Transition};
use labkeeper_model::{AlarmId, Epoch, ErrorCode, NodeId, Timestamp, Value, msg};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of condition reports in one command. A segment with 10,000 alarms reports all of
/// them in ten entries of about 100 kB.
pub const CONDITION_REPORTS_MAX: usize = 1_000;
/// How long a takeover suppresses communication faults. It is twice the duration of a takeover with
/// the slowest lease, plus the devices' own timeouts.
pub const TAKEOVER_GRACE: Duration = Duration::from_secs(60);
/// How far an owner's clock may be ahead of the site time. Command reports have the same bound.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(60);

/// An owner's report on the condition of one alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct ConditionReport {
    /// An alarm of a tag, or the communication fault of a device.
    pub alarm: AlarmId,
    /// When the condition was observed, by the owner's clock.
    pub at: Timestamp,
    pub report: AlarmReport,
}

impl Alarms {
    fn remove_unconfigured(
        &mut self,
        context: &Context,
        id: &AlarmId,
        alarm: &Alarm,
        effects: &mut Vec<Effect>,
    ) {
        self.remove(id);
        if alarm.state() != State::Normal || alarm.condition != Condition::Normal {
            let entry = JournalEntry {
                number: self.journal.next_number(),
                log_index: context.applied,
                time: context.time,
                alarm: id.clone(),
                occurrence: alarm.occurrence,
                transition: Transition::Removed,
                state: State::Normal,
                priority: alarm.priority,
                severity: alarm.max_severity,
                value: alarm.value.clone(),
                announced: false,
                actor: String::new(),
                text: context.stored(msg!(alarm_removed), MESSAGE_LEN_MAX),
            };
            self.journal.push(entry);
        }

        effects.push(Effect::AlarmChanged { alarm: id.clone() });
    }
}

impl Machine {
    pub(super) fn report_conditions(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        reports: Vec<ConditionReport>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        if reports.len() > CONDITION_REPORTS_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(
                    too_many_condition_reports,
                    reports.len(),
                    CONDITION_REPORTS_MAX
                ),
            ));
        }

        let is_owner = self
            .ownerships
            .require_owner(&self.nodes, node, segment, epoch)
            .is_ok();
        let mut refused: u32 = 0;
        for report in reports {
            if is_owner
                && report.alarm.area() == segment
                && is_field_alarm(&self.site, &report.alarm)
            {
                self.apply_condition_report(segment, epoch, report, effects);
            } else {
                // Bounded by the number of reports.
                refused = refused.saturating_add(1);
            }
        }

        Ok(Reply::Reported { refused })
    }

    fn apply_condition_report(
        &mut self,
        segment: &str,
        epoch: Epoch,
        condition: ConditionReport,
        effects: &mut Vec<Effect>,
    ) {
        let ConditionReport { alarm, at, report } = condition;
        let at = at.min(self.time.saturating_add(CLOCK_AHEAD_MAX));

        let may_raise = matches!(
            report,
            AlarmReport::Active { .. } | AlarmReport::Chattering { .. }
        );
        if may_raise
            && comm_fault_device(&self.site, &alarm).is_some()
            && let Some(until) = takeover_grace_until(&self.takeovers, segment, epoch)
        {
            let _ = self.apply_alarm_event(&alarm, Event::TakeoverBegan { until }, effects);
        }

        // Reports are never refused.
        let _ = self.apply_alarm_event(
            &alarm,
            Event::Report {
                at,
                report: sanitize(report),
            },
            effects,
        );
    }

    /// Ends the suppression of communication faults after a completed takeover. If a device is
    /// still unreachable, the takeover is not the cause.
    pub(crate) fn end_takeover_grace(&mut self, segment: &str, effects: &mut Vec<Effect>) {
        for alarm in self.alarms.ids_with_prefix(&format!("{segment}/")) {
            let record = self.alarms.get(&alarm);
            if record.is_some_and(|record| record.overrides.takeover_until.is_some()) {
                let _ = self.apply_alarm_event(&alarm, Event::TakeoverEnded, effects);
            }
        }
    }

    /// Removes the alarms that a new configuration does not have, and applies the current rules to
    /// the others.
    pub(super) fn apply_config_to_alarms(&mut self, effects: &mut Vec<Effect>) {
        for id in self.alarms.records().keys().cloned().collect::<Vec<_>>() {
            let Some(stored) = self.alarms.get(&id).cloned() else {
                continue;
            };

            let needs_config = id.area() != "system";
            if needs_config && !is_permanent_alarm(&self.site, &self.nodes, &id) {
                let context = self.context();
                let segments = self.alarm_segments(&id, &stored);
                self.notifications.update_incidents(
                    &context,
                    &segments,
                    &id,
                    &stored,
                    Transition::Removed,
                    stored.occurrence,
                );
                self.alarms
                    .remove_unconfigured(&context, &id, &stored, effects);
            } else if let Some(rules) = self.alarm_rules(&id) {
                let mut alarm = Alarm::clone(&stored);
                alarm.apply_rules(&rules);
                if alarm != *stored {
                    self.alarms.insert(id.clone(), Arc::new(alarm));
                    effects.push(Effect::AlarmChanged { alarm: id });
                }
            }
        }
    }
}

/// Drops an oversized text value, truncates the cause, and raises the severity to at least 1.
fn sanitize(report: AlarmReport) -> AlarmReport {
    let value = |value: Option<Value>| {
        value.filter(|value| !matches!(value, Value::Text(text) if text.len() > VALUE_LEN_MAX))
    };

    match report {
        AlarmReport::Active {
            severity,
            value: reading,
        } => AlarmReport::Active {
            severity: severity.max(1),
            value: value(reading),
        },
        AlarmReport::Clear { value: reading } => AlarmReport::Clear {
            value: value(reading),
        },
        AlarmReport::Bad { cause } => AlarmReport::Bad {
            cause: truncate(cause.as_stored().to_owned(), MESSAGE_LEN_MAX).into(),
        },
        AlarmReport::Chattering {
            cycles,
            active,
            severity,
            value: reading,
        } => AlarmReport::Chattering {
            cycles,
            active,
            severity: severity.max(1),
            value: value(reading),
        },
        AlarmReport::DelayPassed
        | AlarmReport::DelayElapsed { .. }
        | AlarmReport::Good
        | AlarmReport::Suppressed(_) => report,
    }
}

/// Returns until when the takeover under an epoch suppresses communication faults; `None` if
/// the owner has reported its completion.
fn takeover_grace_until(takeovers: &Takeovers, segment: &str, epoch: Epoch) -> Option<Timestamp> {
    let record = takeovers.under_epoch(segment, epoch)?;

    if record.report.is_some() {
        return None;
    }
    Some(record.assigned.saturating_add(TAKEOVER_GRACE))
}

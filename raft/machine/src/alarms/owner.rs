//! The system alarms that an owner reports about the devices of its segment, from feature level 4
//! on.
//!
//! A report is accepted only under the segment's current epoch, and a report of the known state
//! changes nothing. An alarm keeps its state across a takeover, until the new owner reports
//! otherwise. It is cleared when its subject leaves the site.

use super::SystemReport;
use super::system::parts;
use crate::Machine;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use labkeeper_alarm::Ack;
use labkeeper_model::system_alarm::RaisedBy;
use labkeeper_model::{AlarmId, Epoch, ErrorCode, Name, NodeId, SystemAlarm, msg};

/// Maximum number of reports in one command. With the longest texts, the entry has about 60 kB.
pub const OWNER_REPORTS_MAX: usize = 100;

impl Machine {
    /// Returns the text of an owner's alarm while it is active.
    pub fn owner_alarm_text(&self, kind: SystemAlarm, subject: &Name) -> Option<&str> {
        self.alarms.active_text(&kind.id(subject))
    }

    /// Returns whether an owner's alarm is active and acknowledged.
    pub fn is_owner_alarm_acknowledged(&self, kind: SystemAlarm, subject: &Name) -> bool {
        let alarm = self.alarms.get(&kind.id(subject));
        alarm.is_some_and(|alarm| {
            alarm.reported().active.is_some() && matches!(alarm.ack, Ack::Acked { .. })
        })
    }

    /// Returns the report to propose, or `None` if it would change nothing or would be refused.
    pub fn owner_alarm_change(&self, segment: &str, wanted: &SystemReport) -> Option<SystemReport> {
        let report = wanted.clone().for_level(self.feature_level);
        let has_new_text =
            report.active && self.alarms.active_text(&report.alarm) != Some(report.text.as_str());

        let is_due = has_new_text || self.changes_alarm_state(&report);
        (is_due && is_owner_alarm_of(&self.context(), segment, &report.alarm)).then_some(report)
    }

    pub(super) fn report_owner_alarms(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        reports: Vec<SystemReport>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.ownerships
            .require_owner(&self.nodes, node, segment, epoch)?;
        if reports.len() > OWNER_REPORTS_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(too_many_owner_reports, reports.len(), OWNER_REPORTS_MAX),
            ));
        }

        let mut refused: u32 = 0;
        for report in reports {
            if is_owner_alarm_of(&self.context(), segment, &report.alarm) {
                self.mark_lost_positions(&report);
                self.apply_system_report(report, effects);
            } else {
                refused = refused.saturating_add(1);
            }
        }

        Ok(Reply::Reported { refused })
    }

    /// Clears the alarms whose subject has left the site, because no owner reports on them any
    /// more.
    pub(super) fn clear_orphaned_owner_alarms(&mut self, effects: &mut Vec<Effect>) {
        for id in self.alarms.ids_with_prefix("system/") {
            let Some((kind, subject)) = parts(&id) else {
                continue;
            };

            let is_from_owner =
                kind == SystemAlarm::LeaseLoss || kind.raised_by() == RaisedBy::Owner;
            if is_from_owner && !self.site.devices.contains_key(subject) {
                self.set_system_alarm(&id, false, String::new(), effects);
            }
        }
    }
}

fn is_owner_alarm_of(context: &Context, segment: &str, id: &AlarmId) -> bool {
    let Some((kind, subject)) = parts(id) else {
        return false;
    };

    kind.raised_by() == RaisedBy::Owner
        && context.feature_level.has_alarm(kind)
        && context
            .site
            .devices
            .get(subject)
            .is_some_and(|device| device.segment.as_str() == segment)
}

//! The system alarms that an owner reports about the devices of its segment, from feature level 4
//! on.
//!
//! A report is accepted only under the segment's current epoch, and a report of the known state
//! changes nothing. An alarm keeps its state across a takeover, until the new owner reports
//! otherwise. It is cleared when its subject leaves the site.

use super::lease_loss::LEASE_LOSS;
use super::system::{self, parts};
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_alarm::Ack;
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, Epoch, ErrorCode, Name, NodeId, msg};

/// Maximum number of reports in one command. With the longest texts, the entry has about 60 kB.
pub const OWNER_REPORTS_MAX: usize = 100;

/// The kind of an alarm `system/KIND/DEVICE` that an owner reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OwnerAlarm {
    /// An output that an interlock forces is not confirmed safe.
    NotSafe,
    /// The owner's lease is too short for the device's `effect`.
    NotWritable,
    /// An alarm condition cannot be evaluated.
    NotEvaluated,
    /// The device has lost a verified setpoint.
    SetpointLost,
    /// The device has refused to send the changes of a tag.
    NotSubscribed,
    /// An integral lacks a period, or has lost its previous total.
    TotalIncomplete,
    /// The history lacks changes of the device, because they came too fast.
    SamplesLost,
}

impl OwnerAlarm {
    const ALL: &[Self] = &[
        Self::NotSafe,
        Self::NotWritable,
        Self::NotEvaluated,
        Self::SetpointLost,
        Self::NotSubscribed,
        Self::TotalIncomplete,
        Self::SamplesLost,
    ];

    /// Returns the kind as it appears in the alarm's id.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotSafe => "not-safe",
            Self::NotWritable => "not-writable",
            Self::NotEvaluated => "not-evaluated",
            Self::SetpointLost => "setpoint-lost",
            Self::NotSubscribed => "not-subscribed",
            Self::TotalIncomplete => "total-incomplete",
            Self::SamplesLost => "samples-lost",
        }
    }

    pub(super) const fn priority(self) -> Priority {
        match self {
            Self::NotSafe | Self::NotWritable => Priority::High,
            Self::NotSubscribed | Self::TotalIncomplete | Self::SamplesLost => Priority::Medium,
            Self::NotEvaluated | Self::SetpointLost => Priority::Low,
        }
    }

    pub(super) fn from_kind(kind: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|alarm| alarm.as_str() == kind)
    }
}

impl Machine {
    /// Returns the text of an owner's alarm while it is active.
    #[must_use]
    pub fn owner_alarm_text(&self, kind: OwnerAlarm, subject: &Name) -> Option<&str> {
        self.active_text(&system::id(kind.as_str(), subject.as_str())?)
    }

    /// Returns whether an owner's alarm is active and acknowledged.
    #[must_use]
    pub fn is_owner_alarm_acknowledged(&self, kind: OwnerAlarm, subject: &Name) -> bool {
        let alarm = system::id(kind.as_str(), subject.as_str()).and_then(|id| self.alarms.get(&id));
        alarm.is_some_and(|alarm| {
            alarm.reported().active.is_some() && matches!(alarm.ack, Ack::Acked { .. })
        })
    }

    /// Returns the report that makes an alarm active with `text`, or clears it if there is no text.
    /// Returns `None` if the report would change nothing or would be refused.
    #[must_use]
    pub fn owner_alarm_change(
        &self,
        segment: &str,
        kind: OwnerAlarm,
        subject: &Name,
        text: Option<&str>,
    ) -> Option<(AlarmId, bool, String)> {
        let id = system::id(kind.as_str(), subject.as_str())?;
        let text = text.map(|text| truncate(text.to_owned(), MESSAGE_LEN_MAX));
        let is_due =
            self.active_text(&id) != text.as_deref() && self.is_owner_alarm_of(segment, &id);
        is_due.then(|| (id, text.is_some(), text.unwrap_or_default()))
    }

    pub(super) fn report_owner_alarms(
        &mut self,
        node: NodeId,
        segment: &str,
        epoch: Epoch,
        reports: Vec<(AlarmId, bool, String)>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.require_owner(node, segment, epoch)?;
        if reports.len() > OWNER_REPORTS_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(too_many_owner_reports, reports.len(), OWNER_REPORTS_MAX),
            ));
        }
        let mut refused: u32 = 0;
        for (id, active, text) in reports {
            if self.is_owner_alarm_of(segment, &id) {
                self.set_system_alarm(&id, active, text, effects);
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
            let is_from_owner = kind == LEASE_LOSS || OwnerAlarm::from_kind(kind).is_some();
            if is_from_owner && !self.site.devices.contains_key(subject) {
                self.set_system_alarm(&id, false, String::new(), effects);
            }
        }
    }

    fn is_owner_alarm_of(&self, segment: &str, id: &AlarmId) -> bool {
        let Some((_, subject)) =
            parts(id).filter(|(kind, _)| OwnerAlarm::from_kind(kind).is_some())
        else {
            return false;
        };
        self.feature_level >= FeatureLevel::Four
            && self
                .site
                .devices
                .get(subject)
                .is_some_and(|device| device.segment.as_str() == segment)
    }
}

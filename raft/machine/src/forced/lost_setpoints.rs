//! Interprets the alarm `setpoint-lost`, which a segment's owner reports.
//!
//! Its causes are the paths of the tags. From feature level 6 on, a tag has a second cause if its
//! position has left the setpoint, and not only a slow readback.

use crate::alarms::SystemReport;
use crate::commands::safe_value::is_safe_value;
use crate::state::TakeoverCause;
use crate::{FeatureLevel, HoldReason, Machine};
use labkeeper_model::site::{OnLeaseLoss, POSITION_LAG_MAX, Priority, Takeover};
use labkeeper_model::{CommandState, SystemAlarm, TagPath};

const POSITION_PREFIX: &str = "position:";

/// Returns the cause which says that a tag's position has left its setpoint.
pub fn lost_position_cause(tag: &TagPath) -> String {
    format!("{POSITION_PREFIX}{tag}")
}

/// Returns the tag of a cause from [`lost_position_cause`].
fn tag_of_position_cause(cause: &str) -> Option<TagPath> {
    TagPath::parse(cause.strip_prefix(POSITION_PREFIX)?).ok()
}

impl Machine {
    /// Returns the priority with which a tag raises `setpoint-lost`. It is low if the loss is the
    /// result of an event that has had its own message.
    pub fn lost_setpoint_priority(&self, tag: &TagPath) -> Priority {
        let Some((_, spec)) = self.site.tag(tag) else {
            return Priority::Low;
        };

        // A reassertion that succeeds leaves no drift.
        let is_not_reasserted = spec.takeover == Takeover::Reassert && self.drifts.contains(tag);
        let has_declared_position =
            spec.position.is_some() && spec.measured_position(tag.tag()).is_some();
        let needs_user = spec.safe.is_some()
            || spec.ramp_per_s.is_some()
            || has_declared_position
            || is_not_reasserted;

        let is_held = self.holds.is_held_for(tag, HoldReason::Outage);
        let is_announced =
            is_held || self.drifts.was_driven_safe(tag) || self.was_found_after_lease_loss(tag);

        if needs_user && !is_announced {
            Priority::Medium
        } else {
            Priority::Low
        }
    }

    /// Returns whether `setpoint-lost` is active for a tag.
    pub fn is_setpoint_lost(&self, tag: &TagPath) -> bool {
        self.has_loss_cause(tag, tag.as_str())
    }

    /// Returns whether `setpoint-lost` is active for a tag's position.
    pub fn is_position_lost(&self, tag: &TagPath) -> bool {
        self.has_loss_cause(tag, &lost_position_cause(tag))
    }

    /// Returns whether a tag's readback shows the output itself, and not a slow effect of it.
    pub fn has_prompt_readback(&self, tag: &TagPath) -> bool {
        let Some((_, spec)) = self.site.tag(tag) else {
            return false;
        };
        let verify = spec.verify.as_ref();
        let Some(verify) = verify.filter(|verify| verify.readback.as_str() != tag.tag()) else {
            return true;
        };

        let position = spec.measured_position(tag.tag());
        position.is_some_and(|name| *name == verify.readback || verify.timeout <= POSITION_LAG_MAX)
    }

    /// Returns whether a cause only names the position of a loss that has been announced. An alarm
    /// from feature level 5 lacks that cause, although a prompt readback has shown the position.
    pub(crate) fn repeats_announced_loss(&self, cause: &str) -> bool {
        if self.feature_level < FeatureLevel::Six {
            return false;
        }

        tag_of_position_cause(cause)
            .is_some_and(|tag| self.is_setpoint_lost(&tag) && self.has_prompt_readback(&tag))
    }

    fn has_loss_cause(&self, tag: &TagPath, cause: &str) -> bool {
        let id = SystemAlarm::SetpointLost.try_id(tag.device());
        let alarm = id.and_then(|id| self.alarms.records().get(&id));
        alarm.is_some_and(|alarm| {
            alarm.reported().active.is_some() && alarm.causes.present.contains(cause)
        })
    }

    /// Tells the runs of the positions that have newly left their setpoints. Call it before the
    /// report is applied.
    pub(crate) fn mark_lost_positions(&mut self, report: &SystemReport) {
        let is_loss =
            report.active && report.alarm.system_kind() == Some(SystemAlarm::SetpointLost);
        if self.feature_level < FeatureLevel::Six || !is_loss {
            return;
        }

        for cause in &report.causes {
            let Some(tag) = tag_of_position_cause(cause) else {
                continue;
            };

            if self.would_loss_pause_runs(&tag) {
                self.outages.mark_lost_in_runs(&tag);
            }
        }
    }

    /// Returns whether a report that the tag's position is lost would be news to the runs. They
    /// have been told of a forcing, and a user may have resumed them since.
    pub fn would_loss_pause_runs(&self, tag: &TagPath) -> bool {
        let is_verified = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.state == CommandState::Verified);

        is_verified && !self.is_position_lost(tag) && !self.drifts.was_driven_safe(tag)
    }

    /// Returns whether the tag's drift has raised `lease-loss`. That alarm's record cannot show it,
    /// because an acknowledgement removes the record.
    fn was_found_after_lease_loss(&self, tag: &TagPath) -> bool {
        let Some(((device, _), drift)) = self.site.tag(tag).zip(self.drifts.get(tag)) else {
            return false;
        };
        let is_safe = drift
            .outcome
            .actual()
            .is_some_and(|actual| is_safe_value(&self.site, tag, actual));
        if device.on_lease_loss != OnLeaseLoss::Safe || !is_safe {
            return false;
        }

        let takeover = self
            .takeovers
            .of_segment(tag.segment())
            .find(|takeover| takeover.assigned <= drift.since);
        takeover.is_some_and(|takeover| {
            matches!(
                takeover.cause,
                TakeoverCause::SessionExpired | TakeoverCause::Restarted
            )
        })
    }
}

//! Keeps `takeover = "reassert"` from switching outputs on after a long outage. Such a tag gets a
//! write hold instead. The hold ends by itself if the device still has the setpoint.

use crate::runs::is_program;
use crate::{FeatureLevel, HoldReason, Machine, ReconcileOutcome};
use labkeeper_model::site::Takeover;
use labkeeper_model::{CommandState, Epoch, LogIndex, Name, TagPath, Timestamp};
use std::time::Duration;

/// An owner reads a device and reports the end of its fault in either order. Both happen within the
/// time limit of a takeover.
const RECONCILED_WITHIN: Duration = Duration::from_secs(10);

impl Machine {
    /// Returns whether the policy `reassert` must wait for a user, if the tag has been without
    /// control from `since` on.
    pub(crate) fn is_too_late_to_reassert(&self, tag: &TagPath, since: Timestamp) -> bool {
        self.time.saturating_since(since) > self.site.resume_within && self.has_reassert_limit(tag)
    }

    /// Returns whether a tag is reasserted only after an outage that is known to be short.
    pub fn has_reassert_limit(&self, tag: &TagPath) -> bool {
        if self.feature_level < FeatureLevel::Four || self.site.resume_unattended {
            return false;
        }

        let is_reasserted = self
            .site
            .tag(tag)
            .is_some_and(|(_, spec)| spec.takeover == Takeover::Reassert);
        let is_verified = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.state == CommandState::Verified);

        is_reasserted
            && is_verified
            && Name::new(tag.device()).is_ok_and(|device| !is_program(&self.site, &device))
    }

    /// Returns whether the policy `reassert` must wait for a user, because the device is returning
    /// from a long fault.
    pub fn has_fault_outdated_reassert(&self, tag: &TagPath) -> bool {
        self.alarms.comm_fault_of(tag).is_some_and(|fault| {
            let is_current = fault.condition.is_active()
                || self.time.saturating_since(fault.since) < RECONCILED_WITHIN;
            fault.occurrence > 0 && is_current && self.is_too_late_to_reassert(tag, fault.raised)
        })
    }

    /// Returns the latest takeover that may have reasserted a setpoint of a run. The check after the
    /// outage then passes, although the output may have been off during a long measurement.
    pub fn last_reassertion_of(&self, program: &Name) -> Option<LogIndex> {
        let tags = self.outages.programs.get(program)?.commands.keys();
        tags.filter_map(|tag| self.reasserting_takeover(tag)).max()
    }

    fn reasserting_takeover(&self, tag: &TagPath) -> Option<LogIndex> {
        let (_, spec) = self.site.tag(tag)?;
        if spec.takeover != Takeover::Reassert {
            return None;
        }

        let set_at = self.setpoints.get(tag)?.time?;
        let takeover = self.takeovers.of_segment(tag.segment()).next()?;
        (takeover.assigned > set_at).then_some(takeover.log_index)
    }

    /// Places or ends a hold when the owner has read a tag. Returns the outcome to store.
    pub(crate) fn review_outage_hold(
        &mut self,
        tag: &TagPath,
        outcome: ReconcileOutcome,
        epoch: Epoch,
    ) -> ReconcileOutcome {
        let ReconcileOutcome::Held { actual } = &outcome else {
            return outcome;
        };

        // The owner asks for this hold after a long fault, or if its clock has not counted the
        // outage.
        if self.has_reassert_limit(tag) && !self.holds.contains(tag) {
            self.holds
                .place(tag.clone(), HoldReason::Outage, epoch, self.time);
        }

        let is_kept = || {
            let wanted = &self.setpoints.get(tag)?.value;
            let (_, spec) = self.site.tag(tag)?;
            let tolerance = spec
                .verification(&Name::new(tag.tag()).ok()?, wanted)?
                .tolerance;
            Some(spec.takeover == Takeover::Reassert && actual.within(wanted, tolerance))
        };
        let has_outage_hold = self.holds.is_held_for(tag, HoldReason::Outage);
        if has_outage_hold && is_kept() == Some(true) {
            self.holds.remove(tag);
            return ReconcileOutcome::Matches;
        }

        outcome
    }
}

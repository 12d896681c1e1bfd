//! Recognizes an output of a `protect` interlock that a new owner has found at its safe value, and
//! has left there. No trip is recorded for it, so nothing else tells a user or ends its work.

use crate::interlocks::Verdict;
use crate::{FeatureLevel, Machine, ReconcileOutcome};
use labkeeper_model::TagPath;
use labkeeper_model::site::{InterlockStage, OnLeaseLoss, Takeover};

impl Machine {
    /// Returns whether an outcome reports such an output. Call it before the outcome is stored.
    pub(crate) fn is_found_safe(&self, tag: &TagPath, outcome: &ReconcileOutcome) -> bool {
        let Some(((device, spec), setpoint)) = self.site.tag(tag).zip(self.setpoints.get(tag))
        else {
            return false;
        };
        let is_reported_safe = matches!(outcome, ReconcileOutcome::DrivenSafe { .. });
        if self.feature_level < FeatureLevel::Six || !is_reported_safe {
            return false;
        }

        // These policies have the same outcome, and announce it themselves. A lost lease does not
        // explain why a setpoint is not reasserted.
        let has_safe_policy = match spec.takeover {
            Takeover::Safe => true,
            Takeover::Reassert => false,
            Takeover::Adopt | Takeover::Hold => device.on_lease_loss == OnLeaseLoss::Safe,
        };
        let is_known_safe = spec.is_safe(&setpoint.value) || self.drifts.was_driven_safe(tag);
        if has_safe_policy || is_known_safe || self.is_forcing_unfinished(tag) {
            return false;
        }

        let mut is_protected = false;
        for (_, view) in self.interlocks_of(tag) {
            if !view.spec.stage.forces_safe() || view.defeat().is_some() {
                continue;
            }
            if view.state.latched || matches!(view.state.verdict, Some(Verdict::Tripped { .. })) {
                return false;
            }
            is_protected |= view.spec.stage == InterlockStage::Protect;
        }
        is_protected
    }
}

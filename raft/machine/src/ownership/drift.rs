//! Drifts: the known differences between devices and their setpoints. `reconcile` and the
//! interlocks find them.

use super::hold::is_writable;
use crate::cluster::time_correction::TimeStep;
use crate::reply::Effect;
use crate::state::{Drift, ReconcileOutcome};
use labkeeper_model::site::{SiteSpec, Takeover};
use labkeeper_model::{TagPath, Value};
use std::collections::BTreeMap;

/// The tags whose devices are known to differ from their setpoints.
#[derive(Clone, Debug, Default)]
pub(crate) struct Drifts {
    by_tag: BTreeMap<TagPath, Drift>,
}

impl Drifts {
    pub(crate) fn restore(by_tag: BTreeMap<TagPath, Drift>) -> Self {
        Self { by_tag }
    }

    pub(crate) fn by_tag(&self) -> &BTreeMap<TagPath, Drift> {
        &self.by_tag
    }

    pub(crate) fn get(&self, tag: &TagPath) -> Option<&Drift> {
        self.by_tag.get(tag)
    }

    pub(crate) fn contains(&self, tag: &TagPath) -> bool {
        self.by_tag.contains_key(tag)
    }

    pub(crate) fn was_driven_safe(&self, tag: &TagPath) -> bool {
        self.get(tag)
            .is_some_and(|drift| matches!(drift.outcome, ReconcileOutcome::DrivenSafe { .. }))
    }

    /// Returns whether the `DrivenSafe` drift of a tag must be kept despite this outcome. An
    /// interlock may force the safe value during a takeover, before the takeover's reconciliation
    /// report arrives. If that report replaced the drift, the next takeover might write the earlier
    /// setpoint.
    pub(super) fn keeps_safe_drift(
        &self,
        site: &SiteSpec,
        tag: &TagPath,
        outcome: &ReconcileOutcome,
    ) -> bool {
        let has_safe_policy = site
            .tag(tag)
            .is_some_and(|(_, spec)| spec.takeover == Takeover::Safe);

        self.was_driven_safe(tag)
            && !has_safe_policy
            && !matches!(outcome, ReconcileOutcome::DrivenSafe { .. })
    }

    pub(crate) fn insert(&mut self, tag: TagPath, drift: Drift) {
        self.by_tag.insert(tag, drift);
    }

    pub(super) fn remove(&mut self, tag: &TagPath) {
        self.by_tag.remove(tag);
    }

    /// Clears a tag's drift. A drift refers to the previous setpoint, so it is meaningless once
    /// there is a new one.
    pub(crate) fn end(&mut self, tag: &TagPath, effects: &mut Vec<Effect>) {
        if self.by_tag.remove(tag).is_some() {
            effects.push(Effect::TagChanged { tag: tag.clone() });
        }
    }

    /// Moves a drift to a tag's new path, and converts its reading.
    pub(crate) fn carry_over(
        &mut self,
        tag: &TagPath,
        to: &TagPath,
        convert: impl Fn(&Value) -> Value,
    ) {
        let Some(mut drift) = self.by_tag.remove(tag) else {
            return;
        };

        match &mut drift.outcome {
            ReconcileOutcome::Adopted { actual }
            | ReconcileOutcome::Reasserted { actual }
            | ReconcileOutcome::DrivenSafe { actual }
            | ReconcileOutcome::Held { actual } => *actual = convert(actual),
            ReconcileOutcome::Matches | ReconcileOutcome::Unreadable => {}
        }
        self.by_tag.insert(to.clone(), drift);
    }

    /// Forgets the tags that the site does not have, or that are not writable.
    pub(crate) fn drop_unconfigured(&mut self, site: &SiteSpec) {
        self.by_tag.retain(|tag, _| is_writable(site, tag));
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        step.adjust_dates(self.by_tag.values_mut().map(|drift| &mut drift.since));
    }
}

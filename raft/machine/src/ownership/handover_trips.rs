//! Finds the interlocks that a handover of a segment would trip.

use crate::interlocks::Verdict;
use crate::{FeatureLevel, Machine};
use labkeeper_expression::{interlock_inputs, takeover_gaps};
use labkeeper_model::site::{DeviceSpec, InterlockSpec, PythonLink};
use labkeeper_model::{Name, TagPath};
use std::time::Duration;

impl Machine {
    /// Returns an input in the segment whose gap at a handover would trip the interlock.
    pub(super) fn tripping_input(&self, interlock: &Name, segment: &str) -> Option<TagPath> {
        let view = self.interlock(interlock.as_str())?;
        if self.feature_level < FeatureLevel::Six {
            return self.tripping_input_at_level_5(view.spec, segment);
        }

        // Any other trip counts, even with all outputs off. It raises an alarm, and blocks commands
        // until the input arrives.
        if matches!(view.state.verdict, Some(Verdict::Tripped { .. })) {
            return None;
        }

        // A handover does not restart the delay, so only its rest can cover a gap.
        let used = view.state.delay_used_at(view.spec.delay, self.time);
        let spec = InterlockSpec {
            delay: view.spec.delay.saturating_sub(used),
            ..view.spec.clone()
        };

        let retained = self.retained_inputs(segment);
        let gaps = takeover_gaps(&self.site, &spec, &|tag| retained.contains(tag));
        let mut inputs = gaps.into_iter().map(|gap| gap.input);
        inputs.find(|input| input.segment() == segment)
    }

    /// Nodes of version 0.5 place segments by this rule, so it must never change.
    fn tripping_input_at_level_5(
        &self,
        interlock: &InterlockSpec,
        segment: &str,
    ) -> Option<TagPath> {
        let is_at_risk = |tag: &TagPath| self.may_be_on(tag) || !self.setpoints.contains_key(tag);
        if !interlock.stage.forces_safe() || !interlock.tags.iter().any(is_at_risk) {
            return None;
        }

        interlock_inputs(&self.site, interlock)
            .into_iter()
            .filter(|input| input.path.segment() == segment)
            .find(|input| gap_at_level_5(input.device) > interlock.max_age)
            .map(|input| input.path)
    }
}

fn gap_at_level_5(device: &DeviceSpec) -> Duration {
    /// 2 s to close a Python driver, 1 s to start it and 1 s to read.
    const DRIVER_RESTART: Duration = Duration::from_secs(4);

    let counter = device.alive.as_ref().and_then(|alive| alive.changes_within);
    let mut gap = counter.unwrap_or_default();

    if let Some(python) = &device.python {
        gap = gap.saturating_add(DRIVER_RESTART);
        if python.link != PythonLink::None || python.open_timeout.is_some() {
            gap = gap.saturating_add(python.open_time_max(device.timeout));
        }
    }
    gap
}

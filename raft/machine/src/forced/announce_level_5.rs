//! The rules for `switched-off` at feature level 5, which raise it only if no other alarm seems to
//! cover the output. They must not change, because nodes of version 0.5 apply the same entries.

use crate::interlocks::Verdict;
use crate::reply::Effect;
use crate::runs::is_program;
use crate::{FeatureLevel, Machine, ReconcileOutcome, text};
use labkeeper_alarm::Alarm;
use labkeeper_model::site::{OnLeaseLoss, Takeover};
use labkeeper_model::{CommandState, Message, Name, SystemAlarm, TagPath, Value};

impl Machine {
    /// Returns whether an outcome switches an output off without another alarm. Call it before the
    /// outcome is stored.
    pub(crate) fn is_silent_switch_off(&self, tag: &TagPath, outcome: &ReconcileOutcome) -> bool {
        let ReconcileOutcome::DrivenSafe { actual } = outcome else {
            return false;
        };

        self.feature_level == FeatureLevel::Five
            && self.was_on(tag, actual) == Some(true)
            && !self.is_switch_off_announced(tag, actual)
    }

    /// Raises `system/switched-off/DEVICE` once for each device of these sorted tags. `describe`
    /// turns the list of a device's tags into the text.
    pub(crate) fn announce_switch_off(
        &mut self,
        tags: &[TagPath],
        describe: fn(Message) -> Message,
        effects: &mut Vec<Effect>,
    ) {
        for tag in tags {
            self.operate.forget_failed_setpoint(&self.setpoints, tag);
        }

        // Each repeat follows a new switching on, so none is merged.
        let cause = self.applied.to_string();
        let kind = SystemAlarm::SwitchedOff;
        for of_device in tags.chunk_by(|one, other| one.device() == other.device()) {
            let names: Vec<&str> = of_device.iter().map(TagPath::as_str).collect();
            let text = describe(text::short_list(&names));

            if let Some(alarm) = of_device.first().and_then(|tag| kind.try_id(tag.device())) {
                self.raise_event(&alarm, &cause, kind.priority(), text, effects);
            }
        }
    }

    /// Returns whether a user expects another value than the safe one of an output that the owner
    /// has found at `actual`.
    fn was_on(&self, tag: &TagPath, actual: &Value) -> Option<bool> {
        let (device, spec) = self.site.tag(tag)?;
        let setpoint = self.setpoints.get(tag)?;
        let safe = spec.safe_value()?;
        let is_set_on = setpoint.value != safe && !self.drifts.was_driven_safe(tag);

        let Some(verify) = spec.verification(&Name::new(tag.tag()).ok()?, &safe) else {
            return Some(is_set_on);
        };
        if !actual.within(&safe, verify.tolerance) {
            // A separate readback, such as a temperature, can follow hours later.
            let shows_output = verify.readback.as_str() == tag.tag();
            return Some(spec.takeover == Takeover::Safe && (is_set_on || shows_output));
        }

        // The device has lost the setpoint by itself, or could not be read.
        let keeps_setpoints = device.setpoint_alarm
            && spec.setpoint_alarm
            && !is_program(&self.site, &Name::new(tag.device()).ok()?);
        Some(is_set_on && keeps_setpoints && setpoint.state == CommandState::Verified)
    }

    /// Returns whether no default route learns that this interlock has forced a tag.
    pub(crate) fn is_silent_trip(&self, interlock: &Name, tag: &TagPath) -> bool {
        let spec = self.site.interlocks.get(interlock);
        let is_low = spec.is_some_and(|spec| spec.priority > SystemAlarm::SwitchedOff.priority());

        self.feature_level == FeatureLevel::Five && is_low && !self.has_urgent_trip(tag)
    }

    fn has_urgent_trip(&self, tag: &TagPath) -> bool {
        self.interlocks_of(tag).any(|(_, view)| {
            let has_tripped =
                view.state.latched || matches!(view.state.verdict, Some(Verdict::Tripped { .. }));
            let is_urgent = view.spec.priority <= SystemAlarm::SwitchedOff.priority();
            has_tripped && is_urgent && view.spec.stage.forces_safe() && view.defeat().is_none()
        })
    }

    fn is_switch_off_announced(&self, tag: &TagPath, actual: &Value) -> bool {
        // An owner whose lease was renewed after all reports the outcome before the lease loss.
        let is_by_lease_loss = self.site.tag(tag).is_some_and(|(device, spec)| {
            device.on_lease_loss == OnLeaseLoss::Safe && spec.takeover != Takeover::Safe
        });
        let is_cancelled = self
            .setpoints
            .get(tag)
            .is_some_and(|setpoint| setpoint.state == CommandState::Cancelled);

        // Both alarms belong to the device, so they may be about another of its outputs.
        let lease_loss = self.raised_since_setpoint(SystemAlarm::LeaseLoss, tag);
        let was_left_safe = lease_loss.is_some() && self.reads_as_on(tag, actual) != Some(true);
        let has_ramp_failed = self
            .raised_since_setpoint(SystemAlarm::RampFailed, tag)
            .is_some_and(|alarm| alarm.causes.ended.contains_key(tag.as_str()));

        let has_trip_alarm = self.has_urgent_trip(tag) || self.is_urgently_forced(tag);
        let has_lease_alarm = is_by_lease_loss || was_left_safe;
        let has_ramp_alarm = is_cancelled && has_ramp_failed;
        has_trip_alarm || has_lease_alarm || has_ramp_alarm
    }

    /// Returns whether a reading differs from the safe value; `None` if the tag has no readback.
    fn reads_as_on(&self, tag: &TagPath, actual: &Value) -> Option<bool> {
        let (_, spec) = self.site.tag(tag)?;
        let safe = spec.safe_value()?;
        let verify = spec.verification(&Name::new(tag.tag()).ok()?, &safe)?;

        Some(!actual.within(&safe, verify.tolerance))
    }

    /// Returns whether an announced trip has ended before the tag was safe.
    fn is_urgently_forced(&self, tag: &TagPath) -> bool {
        let priority = SystemAlarm::SwitchedOff.priority();
        self.is_forcing_unfinished(tag)
            && self
                .interlocks_of(tag)
                .any(|(_, view)| view.spec.priority <= priority)
    }

    fn raised_since_setpoint(&self, kind: SystemAlarm, tag: &TagPath) -> Option<&Alarm> {
        let id = kind.try_id(tag.device())?;
        let alarm = &**self.alarms.records().get(&id)?;
        let set_at = self.setpoints.get(tag).and_then(|setpoint| setpoint.time);

        (Some(alarm.raised) > set_at).then_some(alarm)
    }
}

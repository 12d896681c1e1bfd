//! Ramps a tag to the value that a takeover policy requires, if the tag has a ramp rate.
//!
//! The ramp has no command, so neither a client nor the device's commands wait for it. A newer setpoint for the tag ends the ramp
//! immediately. Like every ramp, it starts from the value that was read from the device.

use super::runner::sleep_unless_zero;
use crate::segment::Segment;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_host::clock;
use labkeeper_model::{LogIndex, Name, Revision, TagPath, Value};
use labkeeper_ownership::ramp::{Ramp, RampProfile, as_value};
use std::sync::Arc;

/// A ramp of one tag to the value of its takeover policy.
pub struct PolicyRamp {
    segment: Arc<Segment>,
    handle: BusHandle,
    device: Name,
    name: Name,
    tag: TagPath,
    target: Value,
    ramp: Ramp,
    /// The revision of the tag's setpoint when the ramp started.
    revision: Revision,
    /// The last applied log entry when the ramp started.
    began: LogIndex,
}

impl PolicyRamp {
    /// Creates a ramp from the tag's current reading to `target`. Returns `None` if the tag has no ramp rate or cannot be ramped.
    #[must_use]
    pub fn new(segment: &Arc<Segment>, device: &Name, tag: &TagPath, target: &Value) -> Option<Self> {
        let (device_spec, spec) = segment.site.tag(tag)?;
        let profile = RampProfile::of(device_spec, spec, None)?;
        let name = Name::new(tag.tag()).ok()?;
        let reading = segment.readings(device).get(&name)?.value.as_ref()?.as_f64()?;
        let ramp = Ramp::new(reading, target.as_f64()?, profile, clock::boot());
        let handle = segment.bus_of(device)?.clone();
        let revision = revision(segment, tag)?;
        Some(Self {
            segment: Arc::clone(segment),
            handle,
            device: device.clone(),
            name,
            tag: tag.clone(),
            target: target.clone(),
            ramp,
            revision,
            began: segment.context.cluster.read(labkeeper_machine::Machine::applied),
        })
    }

    /// Runs the ramp until it reaches its target.
    ///
    /// # Errors
    /// Returns the reason if the ramp ends early: a handover, a newer setpoint, or a failed or fenced write.
    pub async fn run(mut self) -> Result<(), String> {
        while !self.ramp.is_at_target(self.ramp.written()) {
            sleep_unless_zero(self.ramp.time_to_next_step(clock::boot())).await;
            if self.segment.is_stopping(&self.device) {
                return Err("the device is being reconfigured or handed over".into());
            }
            if let Some(step) = self.ramp.step(clock::boot()) {
                let value = as_value(step, &self.target);
                let condition = self.write_condition(&value);
                self.handle.write(&self.device, &self.name, value, condition).await.map_err(|error| error.to_string())?;
                self.ramp.handle_written(step);
            }
        }
        Ok(())
    }

    /// Returns the ramp's own condition for one step: no newer setpoint and no safe value has replaced it.
    fn write_condition(&self, value: &Value) -> impl Fn() -> Result<(), String> + Send + 'static {
        let segment = Arc::clone(&self.segment);
        let tag = self.tag.clone();
        let (value, began) = (value.clone(), self.began);
        let start_revision = self.revision;
        move || {
            if let Some((_, reason)) = segment.overrides.refusal(&tag, &value, began) {
                return Err(reason);
            }
            if revision(&segment, &tag) == Some(start_revision) { Ok(()) } else { Err("there is a newer setpoint".into()) }
        }
    }
}

fn revision(segment: &Segment, tag: &TagPath) -> Option<Revision> {
    segment.context.cluster.read(|machine| machine.setpoint(tag).map(|setpoint| setpoint.revision))
}

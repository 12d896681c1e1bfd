//! Ramps a tag to the value that a takeover policy requires, if the tag has a ramp rate. A single write that must wait for an interlock's
//! verdict also runs here.
//!
//! The ramp has no command, so neither a client nor the device's commands wait for it. A newer setpoint for the tag ends the ramp
//! immediately. Like every ramp, it starts from the value that was read from the device.

use super::runner::sleep_unless_zero;
use crate::segment::Segment;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_host::clock;
use labkeeper_model::{LogIndex, Name, Revision, TagPath, Value};
use labkeeper_ownership::job::current_value;
use labkeeper_ownership::ramp::{Ramp, RampProfile, as_value};
use std::sync::Arc;
use std::time::Duration;

/// How often a waiting write checks for a verdict. Interlocks are evaluated at the same interval.
const VERDICT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A ramp of one tag to the value of its takeover policy.
pub struct PolicyRamp {
    segment: Arc<Segment>,
    handle: BusHandle,
    device: Name,
    name: Name,
    tag: TagPath,
    target: Value,
    /// `None` for a single write.
    ramp: Option<Ramp>,
    /// The revision of the tag's setpoint when the ramp started.
    revision: Revision,
    /// The last applied log entry when the ramp started.
    began: LogIndex,
}

impl PolicyRamp {
    /// Creates a ramp from the tag's current reading to `target`. Returns `None` if the target can be written at once.
    #[must_use]
    pub fn new(segment: &Arc<Segment>, device: &Name, tag: &TagPath, target: &Value) -> Option<Self> {
        let (device_spec, spec) = segment.site.tag(tag)?;
        let name = Name::new(tag.tag()).ok()?;
        let ramp = RampProfile::of(device_spec, spec, None).and_then(|profile| {
            let reading = segment.readings(device).get(&name)?.value.as_ref()?.as_f64()?;
            Some(Ramp::new(reading, target.as_f64()?, profile, clock::boot()))
        });
        if ramp.is_none() && !is_undecided(segment, tag, target) {
            return None;
        }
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
    pub async fn run(self) -> Result<(), String> {
        let Some(mut ramp) = self.ramp else { return self.write(self.target.clone()).await };
        let mut interruptions = self.handle.interruptions(&self.device);
        while !ramp.is_at_target(ramp.written()) {
            sleep_unless_zero(ramp.time_to_next_step(clock::boot())).await;
            self.check_not_stopping()?;
            if let Some(restarted) = self.restart_if_interrupted(ramp.written(), &mut interruptions).await {
                ramp = restarted;
            } else if let Some(step) = ramp.step(clock::boot()) {
                self.write(as_value(step, &self.target)).await?;
                ramp.handle_written(step);
            }
        }
        Ok(())
    }

    /// Returns a ramp from the device's reading, if the device has lost the last step in an interruption. The read comes first, because
    /// only a request reveals a closed connection. A second read then uses the new one.
    async fn restart_if_interrupted(&self, written: f64, interruptions: &mut u64) -> Option<Ramp> {
        drop(self.handle.read_back(&self.device, &self.name).await);
        if *interruptions == self.handle.interruptions(&self.device) {
            return None;
        }
        let sample = self.handle.read_back(&self.device, &self.name).await.0.ok()?;
        let (reading, (device, spec)) = current_value(&sample).zip(self.segment.site.tag(&self.tag))?;
        *interruptions = self.handle.interruptions(&self.device);
        if reading.within(&as_value(written, &self.target), spec.verification(&self.name, reading)?.tolerance) {
            return None;
        }
        Some(Ramp::new(reading.as_f64()?, self.target.as_f64()?, RampProfile::of(device, spec, None)?, clock::boot()))
    }

    /// Writes one value. Like a command, it waits while an interlock has no verdict, which ends within the interlock's `max_age`.
    async fn write(&self, value: Value) -> Result<(), String> {
        loop {
            self.check_not_stopping()?;
            if !is_undecided(&self.segment, &self.tag, &value) {
                let result = self.handle.write(&self.device, &self.name, value.clone(), self.write_condition(&value)).await;
                if result.is_ok() || !is_undecided(&self.segment, &self.tag, &value) {
                    return result.map(drop).map_err(|error| error.to_string());
                }
            }
            sleep_unless_zero(VERDICT_CHECK_INTERVAL).await;
        }
    }

    fn check_not_stopping(&self) -> Result<(), String> {
        if self.segment.is_stopping(&self.device) { Err("the device is being reconfigured or handed over".into()) } else { Ok(()) }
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

fn is_undecided(segment: &Segment, tag: &TagPath, value: &Value) -> bool {
    segment.interlocks.check_write(tag, value).is_some_and(|blocked| !blocked.is_known)
}

fn revision(segment: &Segment, tag: &TagPath) -> Option<Revision> {
    segment.context.cluster.read(|machine| machine.setpoint(tag).map(|setpoint| setpoint.revision))
}

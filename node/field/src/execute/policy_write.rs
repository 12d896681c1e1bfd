//! Writes the value that a takeover policy requires, when one immediate write cannot do it. The tag has a ramp rate, an interlock has no
//! verdict yet, or the write of a safe value has failed.
//!
//! The write has no command, so neither a client nor the device's commands wait for it. A newer setpoint for the tag ends it immediately.
//! A safe value is tried again until it is written, and raises `not-safe` meanwhile. A reassertion ends at its first failure.

use super::position_tag;
use super::runner::sleep_unless_zero;
use crate::segment::Segment;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_host::clock;
use labkeeper_model::site::Takeover;
use labkeeper_model::{LogIndex, Name, Quality, Revision, TagPath, UncertainReason, Value};
use labkeeper_ownership::job::current_value;
use labkeeper_ownership::ramp::{Ramp, RampProfile, as_value};
use labkeeper_ownership::safe_check::SafeCheck;
use std::sync::Arc;
use std::time::Duration;

/// How often a waiting write checks for a verdict. Interlocks are evaluated at the same interval.
const VERDICT_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two attempts to write a safe value. An interlock repeats its safe value at the same interval.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The write of one tag's takeover policy.
pub struct PolicyWrite {
    segment: Arc<Segment>,
    handle: BusHandle,
    pub device: Name,
    name: Name,
    pub tag: TagPath,
    target: Value,
    /// Whether the target is the tag's safe value.
    pub is_safe_value: bool,
    /// `None` for a single write.
    ramp: Option<RampSettings>,
    /// The revision of the tag's setpoint at the takeover.
    revision: Revision,
    /// The last applied log entry at the takeover.
    began: LogIndex,
}

struct RampSettings {
    profile: RampProfile,
    /// The tag from which the position is read.
    position: Name,
}

impl PolicyWrite {
    /// Prepares the write. Returns `None` if the tag has no bus or no setpoint.
    #[must_use]
    pub fn new(segment: &Arc<Segment>, device: &Name, tag: &TagPath, target: Value) -> Option<Self> {
        let (device_spec, spec) = segment.site.tag(tag)?;
        let name = Name::new(tag.tag()).ok()?;
        // The steps get the target's type, and `safe = 0` is an integer even for a tag with fractions.
        let target = spec.accept(&target).unwrap_or(target);
        let verification = spec.verification(&name, &target);
        let ramp = RampProfile::of(device_spec, spec, None).zip(position_tag(name.clone(), spec, verification.as_ref()));
        Some(Self {
            segment: Arc::clone(segment),
            handle: segment.bus_of(device)?.clone(),
            device: device.clone(),
            name,
            tag: tag.clone(),
            target,
            is_safe_value: spec.takeover == Takeover::Safe,
            ramp: ramp.map(|(profile, position)| RampSettings { profile, position }),
            revision: revision(segment, tag)?,
            began: segment.context.cluster.read(labkeeper_machine::Machine::applied),
        })
    }

    /// Returns whether [`Self::attempt`] is one write that need not wait.
    #[must_use]
    pub fn is_immediate(&self) -> bool {
        self.ramp.is_none() && !is_undecided(&self.segment, &self.tag, &self.target)
    }

    /// Writes or ramps until the target is reached.
    ///
    /// # Errors
    /// Returns the reason for an early end: a handover, a newer setpoint, or a failure of a reassertion.
    pub async fn run(&self) -> Result<(), String> {
        let mut check = SafeCheck::default();
        while let Err(error) = self.attempt().await {
            if !self.is_safe_value {
                return Err(error);
            }
            self.check_not_stopping()?;
            self.write_condition(self.target.clone())()?;
            let doubt = format!("its takeover policy has not reached the safe value: {error}");
            self.segment.policy_doubts.lock().insert(self.tag.clone(), check.handle(Some(doubt), clock::boot()));
            sleep_unless_zero(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    /// Makes one attempt to reach the target.
    ///
    /// # Errors
    /// Returns the first failure.
    pub async fn attempt(&self) -> Result<(), String> {
        let Some(settings) = &self.ramp else { return self.write(self.target.clone()).await };
        let target = self.target.as_f64().ok_or("the target is not a number")?;
        let mut ramp = Ramp::new(self.read_position(settings).await?, target, settings.profile, clock::boot());
        let mut interruptions = self.handle.interruptions(&self.device);
        while !ramp.is_at_target(ramp.written()) {
            let last_step = clock::boot();
            sleep_unless_zero(ramp.time_to_next_step(last_step)).await;
            self.check_not_stopping()?;
            // Only a request reveals a closed connection, and a step that failed on it would end the ramp.
            drop(self.read_position(settings).await);
            if interruptions != self.handle.interruptions(&self.device) {
                // The device may have restarted, so no step follows without a reading.
                let position = self.read_position(settings).await?;
                interruptions = self.handle.interruptions(&self.device);
                if (position - ramp.written()).abs() > self.tolerance_at(position) {
                    ramp = Ramp::new(position, target, settings.profile, last_step);
                }
            }
            if let Some(step) = ramp.step(clock::boot()) {
                self.write(as_value(step, &self.target)).await?;
                ramp.handle_written(step);
            }
        }
        Ok(())
    }

    fn tolerance_at(&self, position: f64) -> f64 {
        let verification = self.segment.site.tag(&self.tag).and_then(|(_, spec)| spec.verification(&self.name, &Value::F64(position)));
        verification.map_or(0.0, |verify| verify.tolerance)
    }

    async fn read_position(&self, settings: &RampSettings) -> Result<f64, String> {
        let sample = self.handle.read_back(&self.device, &settings.position).await.0.map_err(|error| error.to_string())?;
        // A stopped PLC applies its outputs when it runs again, so they must still be made safe.
        let is_stopped = self.is_safe_value && sample.quality == Quality::Uncertain(UncertainReason::Source);
        let value = if is_stopped { sample.value.as_ref() } else { current_value(&sample) };
        value.and_then(Value::as_f64).ok_or_else(|| format!("a ramp needs a reading, and {} is {}", settings.position, sample.quality))
    }

    /// Writes one value. Like a command, it waits while an interlock has no verdict, which ends within the interlock's `max_age`.
    async fn write(&self, value: Value) -> Result<(), String> {
        loop {
            self.check_not_stopping()?;
            if !is_undecided(&self.segment, &self.tag, &value) {
                let result = self.handle.write(&self.device, &self.name, value.clone(), self.write_condition(value.clone())).await;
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

    /// Returns the policy's own condition for one write: no newer setpoint and no safe value has replaced it.
    fn write_condition(&self, value: Value) -> impl Fn() -> Result<(), String> + Send + 'static {
        let (segment, tag) = (Arc::clone(&self.segment), self.tag.clone());
        let (began, start_revision) = (self.began, self.revision);
        move || {
            if let Some((_, reason)) = segment.overrides.refusal(&tag, &value, began) {
                return Err(reason);
            }
            if revision(&segment, &tag) == Some(start_revision) { Ok(()) } else { Err("there is a newer setpoint".into()) }
        }
    }
}

impl Drop for PolicyWrite {
    fn drop(&mut self) {
        self.segment.policy_doubts.lock().remove(&self.tag);
    }
}

fn is_undecided(segment: &Segment, tag: &TagPath, value: &Value) -> bool {
    segment.interlocks.check_write(tag, value).is_some_and(|blocked| !blocked.is_known)
}

fn revision(segment: &Segment, tag: &TagPath) -> Option<Revision> {
    segment.context.cluster.read(|machine| machine.setpoint(tag).map(|setpoint| setpoint.revision))
}

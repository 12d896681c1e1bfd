//! Writes the value that a takeover policy requires, at once or with the tag's ramp.
//!
//! The write has no command, so no client waits for it. A newer setpoint for the tag ends it,
//! unless that setpoint fails. A safe value is tried again until it is confirmed, and raises
//! `not-safe` meanwhile. A reassertion ends at its first failure.

use super::position_tag;
use super::runner::sleep_unless_zero;
use crate::segment::Segment;
use labkeeper_drivers::bus::BusHandle;
use labkeeper_host::clock;
use labkeeper_model::site::{Takeover, Verify};
use labkeeper_model::{
    CommandId, CommandState, LogIndex, Name, Quality, Revision, TagPath, UncertainReason, Value,
};
use labkeeper_ownership::job::current_value;
use labkeeper_ownership::ramp::{Ramp, RampProfile, as_value};
use labkeeper_ownership::safe_check::SafeCheck;
use std::sync::Arc;
use std::time::Duration;

/// How often a waiting write checks for a verdict or a setpoint's outcome. Interlocks are evaluated
/// at the same interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two attempts to write a safe value. An interlock repeats its safe value at the
/// same interval.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The write of one tag's takeover policy.
pub struct PolicyWrite {
    segment: Arc<Segment>,
    handle: BusHandle,
    pub device: Name,
    name: Name,
    pub tag: TagPath,
    pub target: Value,
    /// Whether the target is the tag's safe value.
    pub is_safe_value: bool,
    /// `None` for a single write.
    ramp: Option<RampSettings>,
    /// The revision and the command of the setpoint that the policy acts on.
    revision: Revision,
    command: CommandId,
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
    pub fn new(
        segment: &Arc<Segment>,
        device: &Name,
        tag: &TagPath,
        target: Value,
    ) -> Option<Self> {
        let (device_spec, spec) = segment.site.tag(tag)?;
        let name = Name::new(tag.tag()).ok()?;
        // The steps get the target's type, and `safe = 0` is an integer even for a tag with
        // fractions.
        let target = spec.accept(&target).unwrap_or(target);
        let verification = spec.verification(&name, &target);
        let ramp = RampProfile::of(device_spec, spec, None).zip(position_tag(
            name.clone(),
            spec,
            verification.as_ref(),
        ));
        let (revision, command, _) = current_setpoint(segment, tag)?;
        Some(Self {
            segment: Arc::clone(segment),
            handle: segment.bus_of(device)?.clone(),
            device: device.clone(),
            name,
            tag: tag.clone(),
            target,
            is_safe_value: spec.takeover == Takeover::Safe,
            ramp: ramp.map(|(profile, position)| RampSettings { profile, position }),
            revision,
            command,
            began: segment
                .context
                .cluster
                .read(labkeeper_machine::Machine::applied),
        })
    }

    /// Returns whether [`Self::attempt`] is one write that need not wait.
    #[must_use]
    pub fn is_immediate(&self) -> bool {
        self.ramp.is_none() && !is_undecided(&self.segment, &self.tag, &self.target)
    }

    /// Writes or ramps until the target is reached, and a safe value is confirmed. `is_written`
    /// skips the first write.
    ///
    /// # Errors
    /// Returns the reason for an early end: a handover, a newer setpoint, or a failure of a
    /// reassertion.
    pub async fn run(&mut self, is_written: bool) -> Result<(), String> {
        let mut result = if is_written {
            Ok(())
        } else {
            self.attempt().await
        };
        if !self.is_safe_value {
            return result;
        }
        let mut check = SafeCheck::default();
        loop {
            if result.is_ok() {
                result = self.confirm().await;
            }
            let Err(error) = result else { return Ok(()) };
            self.await_newer_setpoint().await?;
            let doubt = format!("its takeover policy has not reached the safe value: {error}");
            self.segment
                .policy_doubts
                .lock()
                .insert(self.tag.clone(), check.handle(Some(doubt), clock::boot()));
            sleep_unless_zero(RETRY_INTERVAL).await;
            result = self.attempt().await;
        }
    }

    /// Waits until the readback shows the target, for as long as a setpoint would.
    async fn confirm(&self) -> Result<(), String> {
        let Some(verify) = self.verification(&self.target) else {
            return Ok(());
        };
        let until = clock::boot().saturating_add(verify.timeout);
        loop {
            let reading = self.read(&verify.readback).await;
            if reading
                .as_ref()
                .is_ok_and(|value| value.within(&self.target, verify.tolerance))
            {
                return Ok(());
            }
            self.check_not_stopping()?;
            self.write_condition(self.target.clone())()?;
            if clock::boot() >= until {
                return Err(reading
                    .err()
                    .unwrap_or_else(|| "its readback has another value".into()));
            }
            sleep_unless_zero(RETRY_INTERVAL).await;
        }
    }

    /// Waits for the outcome of a newer setpoint, if there is one. A failed setpoint leaves the
    /// output unchanged, so the policy goes on.
    async fn await_newer_setpoint(&mut self) -> Result<(), String> {
        loop {
            self.check_not_stopping()?;
            let newer = current_setpoint(&self.segment, &self.tag)
                .filter(|(_, command, _)| *command != self.command);
            match newer {
                Some((revision, command, CommandState::Failed | CommandState::Expired)) => {
                    (self.revision, self.command) = (revision, command)
                }
                Some((.., CommandState::Committed)) => sleep_unless_zero(CHECK_INTERVAL).await,
                // A ramp stays in this state until it arrives, and raises its own alarm if it
                // fails.
                Some((.., CommandState::Dispatched)) if self.ramp.is_none() => {
                    sleep_unless_zero(CHECK_INTERVAL).await
                }
                _ => return self.write_condition(self.target.clone())(),
            }
        }
    }

    /// Makes one attempt to reach the target.
    ///
    /// # Errors
    /// Returns the first failure.
    pub async fn attempt(&self) -> Result<(), String> {
        let Some(settings) = &self.ramp else {
            return self.write(self.target.clone()).await;
        };
        let target = self.target.as_f64().ok_or("the target is not a number")?;
        let mut ramp = Ramp::new(
            self.read_position(settings).await?,
            target,
            settings.profile,
            clock::boot(),
        );
        let mut interruptions = self.handle.interruptions(&self.device);
        while !ramp.is_at_target(ramp.written()) {
            let last_step = clock::boot();
            sleep_unless_zero(ramp.time_to_next_step(last_step)).await;
            self.check_not_stopping()?;
            // Only a request reveals a closed connection, and a step that failed on it would end
            // the ramp.
            drop(self.read_position(settings).await);
            if interruptions != self.handle.interruptions(&self.device) {
                // The device may have restarted, so no step follows without a reading.
                let position = self.read_position(settings).await?;
                interruptions = self.handle.interruptions(&self.device);
                let tolerance = self
                    .verification(&Value::F64(position))
                    .map_or(0.0, |verify| verify.tolerance);
                if (position - ramp.written()).abs() > tolerance {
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

    fn verification(&self, value: &Value) -> Option<Verify> {
        self.segment
            .site
            .tag(&self.tag)?
            .1
            .verification(&self.name, value)
    }

    async fn read_position(&self, settings: &RampSettings) -> Result<f64, String> {
        self.read(&settings.position)
            .await?
            .as_f64()
            .ok_or_else(|| format!("{} is not a number", settings.position))
    }

    async fn read(&self, name: &Name) -> Result<Value, String> {
        let sample = self
            .handle
            .read_back(&self.device, name)
            .await
            .0
            .map_err(|error| error.to_string())?;
        // A stopped PLC applies its outputs when it runs again, so they must still be made safe.
        let is_stopped =
            self.is_safe_value && sample.quality == Quality::Uncertain(UncertainReason::Source);
        let value = if is_stopped {
            sample.value.as_ref()
        } else {
            current_value(&sample)
        };
        value
            .cloned()
            .ok_or_else(|| format!("{name} is {}", sample.quality))
    }

    /// Writes one value. Like a command, it waits while an interlock has no verdict, which ends
    /// within the interlock's `max_age`.
    async fn write(&self, value: Value) -> Result<(), String> {
        loop {
            self.check_not_stopping()?;
            if !is_undecided(&self.segment, &self.tag, &value) {
                let result = self
                    .handle
                    .write(
                        &self.device,
                        &self.name,
                        value.clone(),
                        self.write_condition(value.clone()),
                    )
                    .await;
                if result.is_ok() || !is_undecided(&self.segment, &self.tag, &value) {
                    return result.map(drop).map_err(|error| error.to_string());
                }
            }
            sleep_unless_zero(CHECK_INTERVAL).await;
        }
    }

    fn check_not_stopping(&self) -> Result<(), String> {
        if self.segment.is_stopping(&self.device) {
            Err("the device is being reconfigured or handed over".into())
        } else {
            Ok(())
        }
    }

    /// Returns the policy's own condition for one write: no newer setpoint and no safe value has
    /// replaced it.
    fn write_condition(&self, value: Value) -> impl Fn() -> Result<(), String> + Send + 'static {
        let (segment, tag) = (Arc::clone(&self.segment), self.tag.clone());
        let (began, start_revision) = (self.began, self.revision);
        move || {
            if let Some((_, reason)) = segment.overrides.refusal(&tag, &value, began) {
                return Err(reason);
            }
            let is_current = current_setpoint(&segment, &tag)
                .is_some_and(|(revision, ..)| revision == start_revision);
            if is_current {
                Ok(())
            } else {
                Err("there is a newer setpoint".into())
            }
        }
    }
}

impl Drop for PolicyWrite {
    fn drop(&mut self) {
        self.segment.policy_doubts.lock().remove(&self.tag);
    }
}

fn is_undecided(segment: &Segment, tag: &TagPath, value: &Value) -> bool {
    segment
        .interlocks
        .check_write(tag, value)
        .is_some_and(|blocked| !blocked.is_known)
}

fn current_setpoint(
    segment: &Segment,
    tag: &TagPath,
) -> Option<(Revision, CommandId, CommandState)> {
    segment.context.cluster.read(|machine| {
        machine
            .setpoint(tag)
            .map(|setpoint| (setpoint.revision, setpoint.command_id, setpoint.state))
    })
}

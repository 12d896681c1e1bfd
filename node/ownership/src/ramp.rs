//! Computes a ramp's value at a given time, and decides which steps are worth writing. The module
//! does no I/O, and the caller supplies the time.
//!
//! ```text
//!   value                       target
//!     ^                  .------------
//!     |             .---'   rate: units per second, never exceeded, even after a delay
//!     |  ..........'  pause: time passes, the value stays
//!     | '
//!     +---------------------------------> time
//!       reading
//! ```
//!
//! A ramp always starts from a reading. So a node that continues another owner's ramp reads the
//! device's actual value, and does not rely on the recorded progress.
//!
//! This module does not deal with devices, commands or writes. The caller notifies it when a step
//! has been written.

use crate::Moment;
use labkeeper_model::site::{DeviceSpec, TagSpec};
use labkeeper_model::{Timestamp, Value};
use std::time::Duration;

/// The longest time between two updates of a ramp. A user does not wait longer for a pause.
const STEP_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The maximum number of step intervals by which one update advances the ramp. It allows for the
/// current step and one late step. A process that was frozen for a minute continues from where it
/// was, and does not jump ahead by a minute.
const CATCH_UP_STEPS_MAX: u32 = 2;

/// The ramp mode that users have requested, according to the replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RampControl {
    /// Move toward the target.
    #[default]
    Run,
    /// Stay at the current value, and keep the target.
    Pause,
    /// Stay at the current value, and drop the target.
    Stop,
}

/// The rate and the step timing of a tag's ramp.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RampProfile {
    /// Units per second; positive.
    pub rate_per_s: f64,
    /// The smallest step that the device's registers and `ramp_interval` allow, in the tag's unit;
    /// 0 if there is no minimum.
    pub resolution: f64,
    /// The interval between two updates. Each writes a step if that is large enough.
    pub step_interval: Duration,
}

impl RampProfile {
    /// Returns the profile for a move of a tag. It uses the requested rate, capped at the tag's rate
    /// for this target. Returns `None` if the value is written in one step.
    pub fn of(
        device: &DeviceSpec,
        tag: &TagSpec,
        target: &Value,
        requested_per_s: Option<f64>,
    ) -> Option<Self> {
        let rate_per_s = tag.ramp_rate(target, requested_per_s)?;
        let mut resolution = if tag.value_type.is_integer() {
            tag.scale.abs()
        } else {
            0.0
        };

        // A long `ramp_interval` makes the steps larger, but must not delay a pause or a stop.
        let write_interval = device.ramp_step_interval(tag, target);
        let updates = write_interval.div_duration_f64(STEP_INTERVAL_MAX).ceil();
        if updates > 1.0 {
            resolution = resolution.max(rate_per_s * write_interval.as_secs_f64());
        }

        Some(Self {
            rate_per_s,
            resolution,
            step_interval: write_interval.div_f64(updates.max(1.0)),
        })
    }

    /// Returns how long the ramp takes from one value to another. Saturates at `Duration::MAX`.
    pub fn duration(&self, from: f64, to: f64) -> Duration {
        Duration::try_from_secs_f64((to - from).abs() / self.rate_per_s).unwrap_or(Duration::MAX)
    }

    /// Returns when a ramp that is at the value `at` will reach its target.
    pub fn arrival(&self, at: f64, target: f64, now: Timestamp) -> Timestamp {
        now.saturating_add(self.duration(at, target))
    }
}

/// A ramp in progress.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ramp {
    profile: RampProfile,
    target: f64,
    /// The computed current value.
    position: f64,
    /// The time up to which the position has been advanced.
    advanced_until: Moment,
    /// The value that the device has.
    written: f64,
    is_paused: bool,
}

impl Ramp {
    /// Creates a ramp from a reading to a target.
    pub const fn new(reading: f64, target: f64, profile: RampProfile, now: Moment) -> Self {
        Self {
            profile,
            target,
            position: reading,
            advanced_until: now,
            written: reading,
            is_paused: false,
        }
    }

    /// Returns the value that the device is known to have: the reading at first, then the last
    /// written step.
    pub const fn written(&self) -> f64 {
        self.written
    }

    /// Returns the remaining time from the device's value to the target, or `None` while the ramp
    /// is paused.
    pub fn time_to_target(&self) -> Option<Duration> {
        (!self.is_paused).then(|| self.profile.duration(self.written, self.target))
    }

    /// Pauses or resumes the ramp. It does not advance while it is paused.
    pub fn set_paused(&mut self, is_paused: bool, now: Moment) {
        self.advance(now);
        if is_paused && !self.is_paused {
            // Discard the progress that has not been written.
            self.position = self.written;
        }
        self.is_paused = is_paused;
    }

    /// Continues from the last written step.
    pub(crate) fn discard_progress(&mut self, now: Moment) {
        self.advance(now);
        self.position = self.written;
    }

    /// Lets the next step cover one interval at most, if it is written now.
    pub(crate) fn limit_backlog(&mut self, now: Moment) {
        let earliest = now.saturating_sub(self.profile.step_interval);
        self.advanced_until = self.advanced_until.max(earliest);
    }

    /// Advances the ramp to `now`, and returns the value to write if a step is due. The last step
    /// is exactly the target.
    pub fn step(&mut self, now: Moment) -> Option<f64> {
        self.advance(now);
        if self.is_paused || self.position == self.written {
            return None;
        }

        let is_large_enough = (self.position - self.written).abs() >= self.profile.resolution;
        (is_large_enough || self.is_at_target(self.position)).then_some(self.position)
    }

    /// Records that the last step was written with this value.
    pub const fn handle_written(&mut self, value: f64) {
        self.written = value;
    }

    /// Returns the computed current value, which may not have been written yet.
    pub const fn position(&self) -> f64 {
        self.position
    }

    /// Returns how long to wait before the next call of [`Ramp::step`].
    pub fn time_to_next_step(&self, now: Moment) -> Duration {
        self.profile
            .step_interval
            .saturating_sub(now.saturating_since(self.advanced_until))
    }

    pub fn is_at_target(&self, value: f64) -> bool {
        value == self.target
    }

    fn advance(&mut self, now: Moment) {
        let elapsed = now
            .saturating_since(self.advanced_until)
            .min(self.profile.step_interval * CATCH_UP_STEPS_MAX);
        self.advanced_until = self.advanced_until.max(now);
        if self.is_paused {
            return;
        }

        let distance = self.profile.rate_per_s * elapsed.as_secs_f64();
        let remaining = self.target - self.position;
        self.position = if remaining.abs() <= distance {
            self.target
        } else {
            self.position + distance.copysign(remaining)
        };
    }
}

/// Converts a number to a value of the same type as `template`. Rounds toward zero for integer
/// types.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "casts of floats saturate, and a step lies between two values of that kind"
)]
pub fn as_value(number: f64, template: &Value) -> Value {
    match template {
        Value::I64(_) => Value::I64(number as i64),
        Value::U64(_) => Value::U64(number as u64),
        _ => Value::F64(number),
    }
}

#[cfg(test)]
#[path = "ramp_tests.rs"]
mod tests;

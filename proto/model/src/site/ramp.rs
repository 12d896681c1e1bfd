//! The rate and the timing of a setpoint's ramps, as they follow from the tag's keys.

use super::keys::kinds::*;
use super::{DeviceSpec, TagSpec};
use crate::Value;
use std::time::Duration;

/// The shortest interval between two steps. Ten steps per second are smoother than a thermostat can
/// follow, and use a tenth of the hundred requests per second that a bus handles.
pub(super) const STEP_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest interval without the key `ramp_interval`. It keeps a device that is polled once a
/// minute from moving in jumps.
const DEFAULT_STEP_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How a tag moves to its safe value, whatever the cause.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SafeRamp {
    /// In one write.
    Immediate,
    /// At this rate, in the tag's unit per second.
    PerSecond(f64),
}

impl SafeRamp {
    /// The keyword of [`SafeRamp::Immediate`] in a site file.
    pub const IMMEDIATE: &str = "immediate";

    /// Returns the rate in units per second, or `None` for one write.
    pub const fn rate_per_s(self) -> Option<f64> {
        match self {
            Self::Immediate => None,
            Self::PerSecond(rate) => Some(rate),
        }
    }
}

impl TagSpec {
    /// Returns the rate of a command or a takeover policy towards an accepted value, in units per
    /// second: the requested rate, capped at the configured one. `None` means one write.
    pub fn ramp_rate(&self, target: &Value, requested_per_s: Option<f64>) -> Option<f64> {
        let configured_per_s = match self.safe_ramp {
            Some(safe_ramp) if self.is_safe(target) => safe_ramp.rate_per_s(),
            _ => self.ramp_per_s,
        };

        [requested_per_s, configured_per_s]
            .into_iter()
            .flatten()
            .filter(|rate| rate.is_finite() && *rate > 0.0)
            .min_by(f64::total_cmp)
    }
}

impl DeviceSpec {
    /// Returns the interval between the writes of a ramp towards an accepted value.
    pub fn ramp_step_interval(&self, tag: &TagSpec, target: &Value) -> Duration {
        // The default follows the poll interval, because a step that is never read has no use.
        let default = self
            .poll
            .clamp(STEP_INTERVAL_MIN, DEFAULT_STEP_INTERVAL_MAX);
        let interval = tag.ramp_interval.unwrap_or(default);

        // Sparing the device never delays the safe value.
        if tag.is_safe(target) {
            return interval.min(default);
        }
        interval
    }

    /// Estimates the writes of a ramp from a position to an accepted value. Returns `None` if the
    /// value is not ramped.
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the number is whole and positive, and the cast saturates"
    )]
    pub fn ramp_writes(
        &self,
        tag: &TagSpec,
        position: f64,
        target: &Value,
        requested_per_s: Option<f64>,
    ) -> Option<u64> {
        let rate_per_s = tag.ramp_rate(target, requested_per_s)?;
        let distance = (target.as_f64()? - position).abs();

        let mut step = rate_per_s * self.ramp_step_interval(tag, target).as_secs_f64();
        if tag.value_type.is_integer() {
            // A step below the register's resolution is skipped.
            step = step.max(tag.scale.abs());
        }

        Some((distance / step).ceil().max(1.0) as u64)
    }
}

pub(super) fn safe_ramp() -> Kind<SafeRamp> {
    let get = |safe_ramp: &SafeRamp| match safe_ramp {
        SafeRamp::Immediate => Setting::word(SafeRamp::IMMEDIATE),
        SafeRamp::PerSecond(rate) => Setting::Number(*rate),
    };
    let make = |setting: Setting| match setting {
        Setting::Number(rate) => Some(SafeRamp::PerSecond(rate)),
        Setting::Word(_) => Some(SafeRamp::Immediate),
        _ => None,
    };
    kind(Format::SafeRamp, get, make)
}

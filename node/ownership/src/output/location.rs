//! Decides from a device's readings where its output is.

use super::{OutputSpec, PositionReadings};
use crate::arrival::Motion;
use crate::job::current_value;
use labkeeper_model::site::PositionSource;
use labkeeper_model::{Quality, Sample, UncertainReason, Value};

/// What the readings before a step say about an output.
#[derive(Clone, Debug)]
pub(super) struct Location {
    /// Where the output is. A ramp starts here.
    pub(super) value: f64,
    /// The tag's own reading, which is the target that the device has stored.
    pub(super) stored: Option<f64>,
    /// The reading of another tag, if that one is the position.
    pub(super) measured: Option<f64>,
    pub(super) motion: Motion,
}

impl Location {
    /// Returns `None` if the readings do not show the position.
    pub(super) fn of(
        readings: &PositionReadings,
        spec: &OutputSpec,
        target: f64,
        is_to_safe: bool,
    ) -> Option<Self> {
        let stored = number(readings.own.as_ref(), is_to_safe);
        let separate = number(readings.separate.as_ref(), is_to_safe);

        let measured = match spec.position_source()? {
            PositionSource::Own => None,
            PositionSource::Other(_) => Some(separate?),
            // Either reading may be the position. The nearer one never leads away from safety.
            PositionSource::Undeclared { .. } => {
                let stored = stored?;
                let tolerance = spec.tolerance(&Value::F64(stored));
                separate.filter(|separate| {
                    is_to_safe && (separate - target).abs() + tolerance < (stored - target).abs()
                })
            }
        };

        let mut location = Self {
            value: measured.or(stored)?,
            stored,
            measured,
            motion: readings.motion.clone(),
        };
        location.remove_noise(spec, target);
        Some(location)
    }

    /// Takes the stored target for the position, so that a dead sensor does not keep an output on.
    /// Returns `None` if the device may well be elsewhere.
    pub(super) fn without_sensor(
        readings: &PositionReadings,
        spec: &OutputSpec,
        safe: f64,
    ) -> Option<Self> {
        if spec.moves_by_itself() {
            return None;
        }

        // A target that has been reset reads safe, and writing it again would drop the output.
        let stored = number(readings.own.as_ref(), true)?;
        (stored != safe).then_some(Self {
            value: stored,
            stored: Some(stored),
            measured: None,
            motion: Motion::Unreported,
        })
    }

    /// Returns whether the device would stay at this position without a write.
    pub(super) fn is_steady(&self) -> bool {
        self.stored == Some(self.value) && !self.is_moving()
    }

    pub(super) fn is_moving(&self) -> bool {
        matches!(self.motion, Motion::Moving(_))
    }

    /// Replaces a measured value with an exact one that is within its tolerance. A ramp would
    /// otherwise write the noise, such as -0.02 A to a supply that has no negative currents.
    fn remove_noise(&mut self, spec: &OutputSpec, target: f64) {
        let Some((measured, stored)) = self.measured.zip(self.stored) else {
            return;
        };

        let limits = spec.tag().limits;
        let allowed = limits.map_or(measured, |limits| measured.max(limits.min).min(limits.max));
        let tolerance = spec.tolerance(&Value::F64(measured));

        let mut exact = [stored, target, allowed].into_iter();
        if let Some(value) = exact.find(|value| (value - measured).abs() <= tolerance) {
            self.value = value;
        }
    }
}

/// Returns the number that a reading shows. It may be outside the tag's `valid` range.
pub(super) fn number(reading: Option<&Result<Sample, String>>, is_to_safe: bool) -> Option<f64> {
    let sample = reading?.as_ref().ok()?;

    // A stopped PLC applies its outputs when it runs again, so they must still be made safe.
    let is_stopped = sample.quality == Quality::Uncertain(UncertainReason::Source);
    let value = if is_stopped && is_to_safe {
        sample.value.as_ref()
    } else {
        current_value(sample)
    };
    value?.as_f64().filter(|number| number.is_finite())
}

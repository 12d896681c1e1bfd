//! Follows both readings of an output during a ramp: its stored target, and its measured position.
//! Either can show that something else has moved the device.

use super::OutputSpec;
use super::location::Location;
use super::position::{Comparison, Digit, Position, Reading};
use crate::Moment;

/// The last digits of the two readings. They outlast a restart of the ramp.
#[derive(Debug, Default)]
pub(super) struct Digits {
    stored: Digit,
    measured: Digit,
}

/// The comparison that decides the next step, and the reading that it is about.
pub(super) struct Finding {
    pub(super) comparison: Comparison,
    pub(super) reading: f64,
    pub(super) is_measured: bool,
}

#[derive(Debug)]
pub(super) struct Tracking {
    stored: Option<Position>,
    measured: Option<Position>,
    /// The last step, or the start of the ramp.
    reached: f64,
    has_stepped: bool,
}

impl Tracking {
    pub(super) fn new(
        location: &Location,
        spec: &OutputSpec,
        rate_per_s: f64,
        is_to_safe: bool,
    ) -> Self {
        let track = |reading, kind| Position::new(reading, kind, rate_per_s, is_to_safe);
        // An undeclared readback may be a temperature, which need not follow the steps.
        let measured = spec.separate_position().and(location.measured);

        Self {
            stored: location.stored.map(|value| track(value, Reading::Stored)),
            measured: measured.map(|value| track(value, Reading::Measured)),
            reached: location.value,
            has_stepped: false,
        }
    }

    pub(super) fn reached(&self) -> f64 {
        self.reached
    }

    pub(super) fn has_stepped(&self) -> bool {
        self.has_stepped
    }

    pub(super) fn follows_measured_position(&self) -> bool {
        self.measured.is_some()
    }

    /// Returns whether a sensor that was dead at the start has returned.
    pub(super) fn lacks(&self, location: &Location, spec: &OutputSpec) -> bool {
        spec.separate_position().is_some() && location.measured.is_some() && self.measured.is_none()
    }

    pub(super) fn handle_step(&mut self, step: f64) {
        for position in self.stored.iter_mut().chain(&mut self.measured) {
            position.handle_step(step);
        }
        self.reached = step;
        self.has_stepped = true;
    }

    /// Like [`Self::handle_step`], for the last step of an earlier owner.
    pub(super) fn inherit_step(&mut self, step: f64) {
        self.handle_step(step);
        if let Some(position) = &mut self.measured {
            position.inherit_step(step);
        }
    }

    /// Counts the present readings as a step, so that a reset of the device is noticed. The
    /// device may not have shown `last_step` yet.
    pub(super) fn keep_readings(&mut self, last_step: Option<f64>) {
        for position in self.stored.iter_mut().chain(&mut self.measured) {
            position.handle_step(position.value());
            if let Some(step) = last_step {
                position.add_earlier_step(step);
            }
        }
        self.has_stepped = true;
    }

    /// Gives a device that was on its way elsewhere the time to turn around.
    pub(super) fn allow_turn(&mut self, spec: &OutputSpec, now: Moment) {
        if let Some(position) = &mut self.measured {
            position.allow_turn(spec, now);
        }
    }

    /// Returns the more serious of the two comparisons.
    pub(super) fn compare(
        &mut self,
        location: &Location,
        digits: &mut Digits,
        target: f64,
        spec: &OutputSpec,
        now: Moment,
    ) -> Finding {
        let mut worst = Finding {
            comparison: Comparison::Follows,
            reading: location.value,
            is_measured: false,
        };

        let readings = [
            (&mut self.stored, location.stored, &mut digits.stored, false),
            (
                &mut self.measured,
                location.measured,
                &mut digits.measured,
                true,
            ),
        ];
        for (position, reading, digit, is_measured) in readings {
            let (Some(position), Some(reading)) = (position, reading) else {
                continue;
            };

            let digit = digit.update(reading, target);
            let comparison = position.compare(reading, digit, &location.motion, spec, now);
            if comparison > worst.comparison {
                worst = Finding {
                    comparison,
                    reading,
                    is_measured,
                };
            }
        }
        worst
    }
}

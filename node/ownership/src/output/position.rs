//! Compares a ramp's steps with the readings of its device.
//!
//! ```text
//!            previous reading               last step
//!   ──────────────┼────────────────────────────┼──────────────► value
//!     left    │         lags          │    follows    │  left
//! ```

use super::OutputSpec;
use crate::Moment;
use crate::arrival::START_DELAY_MAX;
use labkeeper_model::Value;
use labkeeper_model::site::TagSpec;
use std::time::Duration;

/// The decimal places to which a device may round.
const DIGITS: [f64; 7] = [1.0, 0.1, 0.01, 1e-3, 1e-4, 1e-5, 1e-6];
/// The largest digit that is assumed, as a share of the ramp's values. It covers a bath that shows
/// 20.0 degC. A round reading alone proves nothing, and must not allow a large step.
const DIGIT_SHARE_MAX: f64 = 0.005;

/// The last digit that a device has shown. A slow ramp must lead by that much to move it at all.
#[derive(Debug, Default)]
pub(super) struct Digit(Option<f64>);

impl Digit {
    pub(super) fn update(&mut self, reading: f64, target: f64) -> f64 {
        let error_max = reading.abs() * f64::from(f32::EPSILON);
        let fits = |digit: &f64| (reading - (reading / digit).round() * digit).abs() <= error_max;
        let shown = DIGITS.into_iter().find(fits).unwrap_or(0.0);

        let largest = DIGIT_SHARE_MAX * reading.abs().max(target.abs());
        let digit = self.0.unwrap_or(largest).min(shown);
        self.0 = Some(digit);
        digit
    }
}

/// What a reading says about a ramp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The device is at the last step, so the next one may follow.
    Follows,
    /// The device is on its way to the last step.
    Lags,
    /// The device has not come closer to the last step for too long.
    Stalled,
    /// Something else has moved the device.
    Left,
}

/// Where a ramp has left its device.
#[derive(Debug)]
pub(super) struct Position {
    rate_per_s: f64,
    is_to_safe: bool,
    reading: f64,
    /// The last step that may have reached the device.
    step: Option<f64>,
    /// The smallest distance from that step while the device lags, and when it was read.
    closest: Option<(f64, Moment)>,
    /// The reading after its last change by more than the tolerance, and the step at that time.
    moved_to: f64,
    step_at_move: f64,
}

impl Position {
    pub(super) fn new(reading: f64, rate_per_s: f64, is_to_safe: bool) -> Self {
        Self {
            is_to_safe,
            rate_per_s,
            reading,
            step: None,
            closest: None,
            moved_to: reading,
            step_at_move: reading,
        }
    }

    /// Returns the last step, or the reading before the first one.
    pub(super) fn value(&self) -> f64 {
        self.step.unwrap_or(self.reading)
    }

    pub(super) fn has_stepped(&self) -> bool {
        self.step.is_some()
    }

    pub(super) fn handle_step(&mut self, step: f64) {
        self.step = Some(step);
        self.closest = None;
    }

    pub(super) fn compare(
        &mut self,
        reading: f64,
        digit: f64,
        spec: &OutputSpec,
        now: Moment,
    ) -> Comparison {
        let step = self.value();
        let tolerance = spec.tolerance(&Value::F64(step));
        let allowance =
            |time: Duration| tolerance + digit.max(self.rate_per_s * time.as_secs_f64());

        // A device may round a step, or show it late.
        let margin = allowance(START_DELAY_MAX);
        let way = (self.reading.min(step) - margin)..=(self.reading.max(step) + margin);
        if !way.contains(&reading) {
            return Comparison::Left;
        }

        if (reading - self.moved_to).abs() > tolerance {
            self.moved_to = reading;
            self.step_at_move = step;
        }
        let unanswered = (step - self.step_at_move).abs();
        let is_responding = unanswered <= tolerance + allowance(TagSpec::VERIFY_TIMEOUT_DEFAULT);

        // A separate readback, such as a temperature, may lag for as long as `verify` declares. One
        // that does not move at all may belong to a device that ignores the steps.
        let lag_max = if spec.own_reading().is_none() && is_responding {
            allowance(response_time(spec, self.is_to_safe))
        } else {
            margin
        };
        if self.has_stepped() {
            self.reading = reading;
        }

        let distance = (reading - step).abs();
        if distance <= lag_max {
            return Comparison::Follows;
        }

        match self.closest {
            Some((closest, since)) if distance >= closest => {
                if now.saturating_since(since) >= response_time(spec, self.is_to_safe) {
                    return Comparison::Stalled;
                }
            }
            _ => self.closest = Some((distance, now)),
        }
        Comparison::Lags
    }
}

/// Returns how long the position may take to respond to a write.
pub(super) fn response_time(spec: &OutputSpec, is_to_safe: bool) -> Duration {
    // A device that has ignored a step never catches up, and a safe value cannot wait for minutes.
    if is_to_safe && spec.own_reading().is_some() {
        return TagSpec::VERIFY_TIMEOUT_DEFAULT;
    }

    let tag = spec.tag();
    // With `done`, the timeout is that of a whole move, although the tag itself responds at once.
    let is_move_timeout = tag.done.is_some() && spec.own_reading().is_some();

    match &tag.verify {
        Some(verify) if Some(&verify.readback) == spec.position_tag() && !is_move_timeout => {
            verify.timeout.max(TagSpec::VERIFY_TIMEOUT_DEFAULT)
        }
        _ => TagSpec::VERIFY_TIMEOUT_DEFAULT,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Access, DeviceSpec, SiteSpec, Verify};
    use labkeeper_model::{Name, TagPath};

    fn output() -> OutputSpec {
        let name = Name::new("x").expect("a name");
        let tag = TagSpec {
            access: Access::ReadWrite,
            verify: Some(Verify {
                readback: name.clone(),
                timeout: Duration::from_secs(300),
                ..Verify::default()
            }),
            ..TagSpec::default()
        };
        let device = DeviceSpec {
            segment: name.clone(),
            tags: [(name.clone(), tag)].into(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name.clone(), device)].into(),
            ..SiteSpec::default()
        };
        OutputSpec::new(&site.into(), &TagPath::new(&name, &name, &name)).expect("a tag")
    }

    #[test]
    fn ramp_to_the_safe_value_does_not_wait_for_a_long_verify_timeout() {
        let later = Moment(0).saturating_add(Duration::from_secs(2));

        for (is_to_safe, expected) in [(true, Comparison::Stalled), (false, Comparison::Lags)] {
            let mut position = Position::new(30.0, 2.0, is_to_safe);
            position.handle_step(26.0);
            position.compare(30.0, 0.0, &output(), Moment(0));
            assert_eq!(position.compare(30.0, 0.0, &output(), later), expected);
        }
    }

    #[test]
    fn digit_lengthens_the_lead_of_a_slow_ramp_only() {
        for (rate_per_s, step, expected) in [
            (0.01, 30.09, Comparison::Follows),
            (0.01, 30.2, Comparison::Lags),
            (2.0, 32.02, Comparison::Lags),
        ] {
            let mut position = Position::new(30.0, rate_per_s, false);
            position.handle_step(step);
            assert_eq!(position.compare(30.0, 0.1, &output(), Moment(0)), expected);
        }
    }

    #[test]
    fn digit_is_the_finest_that_was_read_and_is_small_beside_the_values() {
        let mut furnace = Digit::default();
        let digits = [20.0, f64::from(20.1_f32), 21.0].map(|read| furnace.update(read, 900.0));
        assert_eq!(digits, [1.0, 0.1, 0.1]);

        assert_eq!(Digit::default().update(0.0, 2.0), 0.01);
    }
}

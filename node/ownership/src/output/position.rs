//! Compares a ramp's steps with one reading of its device.
//!
//! ```text
//!            previous reading               last step
//!   ──────────────┼────────────────────────────┼──────────────► value
//!     left    │         lags          │    follows    │  left
//! ```

use super::OutputSpec;
use crate::Moment;
use crate::arrival::{Motion, START_DELAY_MAX};
use labkeeper_model::Value;
use labkeeper_model::site::{POSITION_LAG_MAX, PositionSource, TagSpec};
use std::collections::VecDeque;
use std::time::Duration;

/// The decimal places to which a device may round.
const DIGITS: [f64; 7] = [1.0, 0.1, 0.01, 1e-3, 1e-4, 1e-5, 1e-6];
/// The largest digit that is assumed, as a share of the ramp's values. It covers a bath that shows
/// 20.0 degC. A round reading alone proves nothing, and must not allow a large step.
const DIGIT_SHARE_MAX: f64 = 0.005;
/// How long a device that reports a move may stay where it is. A magnet first heats its persistent
/// switch and ramps its leads, which takes a few minutes.
const PREPARATION_MAX: Duration = Duration::from_secs(300);
/// How many earlier steps a stored target may still show. They cover one second at the shortest
/// interval between steps.
const EARLIER_STEPS_MAX: usize = 10;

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

/// What a reading says about a ramp, from the least serious to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Comparison {
    /// The device is at the last step, or close behind it, so the next one may follow.
    Follows,
    /// The device is on its way to the last step.
    Lags,
    /// The device is away from the last step, and has not been seen to approach it.
    Undecided,
    /// The device has not come closer to the last step for too long.
    Stalled,
    /// Something else has moved the device.
    Left,
}

/// The kinds of reading that a ramp follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The tag's own reading, which shows a step at once.
    Stored,
    /// Another tag, which needs time to arrive.
    Measured,
}

/// Where a ramp has left one reading of its device.
#[derive(Debug)]
pub(super) struct Position {
    kind: Reading,
    rate_per_s: f64,
    is_to_safe: bool,
    /// The reading from which the device is on its way to the last step.
    reading: f64,
    /// The last step that may have reached the device.
    step: Option<f64>,
    /// The values before that step, oldest first.
    earlier_steps: VecDeque<f64>,
    /// The distance of the previous reading from that step, and the largest one since that step.
    distance: Option<f64>,
    farthest: f64,
    /// The smallest distance from that step while the device lags, and when it was read.
    closest: Option<(f64, Moment)>,
    /// Whether the device has been further from that step than it may lag.
    has_fallen_behind: bool,
    /// The previous reading, and whether it was nearer to the last step than the one before it.
    latest: f64,
    has_advanced: bool,
    /// The reading after its last change by more than the tolerance, and the step at that time.
    moved_to: f64,
    step_at_move: f64,
    /// Until then, the device may still be going towards an earlier target.
    turns_until: Option<Moment>,
}

impl Position {
    pub(super) fn new(reading: f64, kind: Reading, rate_per_s: f64, is_to_safe: bool) -> Self {
        Self {
            kind,
            is_to_safe,
            rate_per_s,
            reading,
            step: None,
            earlier_steps: VecDeque::new(),
            distance: None,
            farthest: 0.0,
            closest: None,
            has_fallen_behind: false,
            latest: reading,
            has_advanced: false,
            moved_to: reading,
            step_at_move: reading,
            turns_until: None,
        }
    }

    /// Returns the last step, or the reading before the first one.
    pub(super) fn value(&self) -> f64 {
        self.step.unwrap_or(self.reading)
    }

    /// Notes a step that the device may still show.
    pub(super) fn add_earlier_step(&mut self, step: f64) {
        if self.earlier_steps.len() == EARLIER_STEPS_MAX {
            self.earlier_steps.pop_front();
        }
        self.earlier_steps.push_back(step);
    }

    pub(super) fn handle_step(&mut self, step: f64) {
        self.add_earlier_step(self.value());
        self.step = Some(step);
        self.distance = None;
        self.farthest = 0.0;
        self.closest = None;
        self.has_fallen_behind = false;
    }

    /// Takes over the last step of an earlier owner. Nobody has seen which way the device is going,
    /// so it must catch up with that step first.
    pub(super) fn inherit_step(&mut self, step: f64) {
        self.handle_step(step);
        self.has_fallen_behind = true;
    }

    pub(super) fn allow_turn(&mut self, spec: &OutputSpec, now: Moment) {
        let time = measured_response_time(spec).min(POSITION_LAG_MAX);
        self.turns_until = Some(now.saturating_add(time));
    }

    pub(super) fn compare(
        &mut self,
        reading: f64,
        digit: f64,
        motion: &Motion,
        spec: &OutputSpec,
        now: Moment,
    ) -> Comparison {
        let step = self.value();
        let tolerance = spec.tolerance(&Value::F64(step));
        let rate_per_s = self.rate_per_s;
        let allowance = |time: Duration| tolerance + digit.max(rate_per_s * time.as_secs_f64());

        let is_measured = self.kind == Reading::Measured;
        let response_time = match self.kind {
            Reading::Stored => stored_response_time(spec, self.is_to_safe),
            Reading::Measured => measured_response_time(spec),
        };

        // A device may round a step, or show it late. Two measured values both have noise.
        let margin = allowance(START_DELAY_MAX);
        let noise = if is_measured { tolerance } else { 0.0 };
        let low = (self.reading - noise).min(step) - margin;
        let high = (self.reading + noise).max(step) + margin;
        if !(low..=high).contains(&reading) {
            let may_turn = self.turns_until.is_some_and(|until| now < until);
            return if may_turn {
                Comparison::Lags
            } else {
                Comparison::Left
            };
        }

        if (reading - self.moved_to).abs() > tolerance {
            self.moved_to = reading;
            self.step_at_move = step;
        }

        // Only the position can show that a write-only device ignores its steps.
        let unanswered = (step - self.step_at_move).abs();
        let is_responding = spec.own_reading().is_some()
            || unanswered <= tolerance + allowance(TagSpec::VERIFY_TIMEOUT_DEFAULT);

        let distance = (reading - step).abs();
        let has_advanced = distance < (self.latest - step).abs();
        let keeps_moving = has_advanced && self.has_advanced;
        self.has_advanced = has_advanced;
        self.latest = reading;

        // A device makes up for its lag at its own speed, so it may lag only as far as the site has
        // declared. After a stall, further steps would keep it at that speed. A smoothed reading
        // never stands still, and must not slow the way to safety.
        let is_true_position = is_measured && response_time <= POSITION_LAG_MAX;
        let is_lag_declared = !is_true_position || !has_move_timeout(spec);
        let may_lag = is_lag_declared || (self.is_to_safe && keeps_moving);
        let is_catching_up = is_true_position && self.has_fallen_behind;
        let lag_max = if is_measured && may_lag && is_responding && !is_catching_up {
            allowance(response_time)
        } else {
            margin
        };
        self.has_fallen_behind |= distance > lag_max;

        // A position that falls back slowly must not take the allowed way with it. A temperature,
        // which stands in for the position of a write-only tag, may drift.
        let has_fallen_back = distance > (self.reading - step).abs();
        if self.step.is_some() && !(is_true_position && has_fallen_back) {
            self.reading = reading;
        }

        // Each step starts a device that moves by itself again, also after a person has stopped it
        // or turned it around. So it must be at its last step, or be seen to approach it.
        let previous = self.distance.replace(distance);
        self.farthest = self.farthest.max(distance);
        let is_there = distance <= tolerance + digit;
        let can_pause = !self.is_to_safe && self.step.is_some();
        let needs_proof = is_measured && can_pause;
        let (is_obeying, stall_time) = match motion {
            // A stored target shows what was written, at worst late. Any other value is a person's.
            _ if can_pause && !is_measured && is_only_a_target(spec) => {
                let error_max = tolerance + digit + spec.rounding_error(&Value::F64(step));
                (self.was_written(reading, error_max), response_time)
            }
            Motion::AtRest if needs_proof => (is_there, response_time.min(POSITION_LAG_MAX)),
            Motion::Moving(_) if needs_proof => {
                let is_closer = previous.is_some_and(|previous| distance < previous)
                    && distance + tolerance < self.farthest;
                let is_settling = is_there && previous == Some(distance);
                let move_time = verify_timeout(spec).min(PREPARATION_MAX);
                (is_closer || is_settling, response_time.max(move_time))
            }
            Motion::Unreadable(_) if needs_proof => (false, response_time.min(POSITION_LAG_MAX)),
            _ => (true, response_time),
        };
        if is_obeying && distance <= lag_max {
            return Comparison::Follows;
        }

        match self.closest {
            Some((closest, since)) if distance >= closest => {
                if now.saturating_since(since) >= stall_time {
                    return Comparison::Stalled;
                }
            }
            _ => self.closest = Some((distance, now)),
        }
        if is_obeying {
            Comparison::Lags
        } else {
            Comparison::Undecided
        }
    }

    /// Returns whether a reading shows the last step, or one shortly before it.
    fn was_written(&self, reading: f64, error_max: f64) -> bool {
        let mut steps = self.earlier_steps.iter().chain(&self.step);
        steps.any(|step| (reading - step).abs() <= error_max)
    }
}

/// Returns whether the site has declared another tag as the position. The tag's own reading then
/// does not move by itself.
fn is_only_a_target(spec: &OutputSpec) -> bool {
    spec.tag().position.is_some() && spec.separate_position().is_some()
}

/// Returns how long the position may take to respond to a write.
pub(super) fn response_time(spec: &OutputSpec, is_to_safe: bool) -> Duration {
    match spec.position_source() {
        Some(PositionSource::Other(_)) => measured_response_time(spec),
        _ => stored_response_time(spec, is_to_safe),
    }
}

fn stored_response_time(spec: &OutputSpec, is_to_safe: bool) -> Duration {
    // A device that has ignored a step never catches up, and a safe value cannot wait for minutes.
    // With `done` or a separate readback, the timeout is that of the effect, not of the tag itself.
    if is_to_safe || spec.tag().done.is_some() || !spec.is_own_readback() {
        return TagSpec::VERIFY_TIMEOUT_DEFAULT;
    }
    verify_timeout(spec)
}

fn measured_response_time(spec: &OutputSpec) -> Duration {
    // A true position responds quickly, however long a whole move takes.
    // The site can shorten that time, because a supply that stalls makes up for it in one jump.
    if spec.tag().position.is_some() {
        let declared = spec.tag().verify.as_ref().map(|verify| verify.timeout);
        let response_time = declared.unwrap_or(TagSpec::VERIFY_TIMEOUT_DEFAULT);
        return response_time.min(POSITION_LAG_MAX);
    }
    verify_timeout(spec)
}

/// Returns whether the tag's timeout is that of a whole move, which says nothing about a lag.
fn has_move_timeout(spec: &OutputSpec) -> bool {
    spec.tag().done.is_some() || verify_timeout(spec) > POSITION_LAG_MAX
}

/// Returns the tag's verify timeout, but at least the default.
fn verify_timeout(spec: &OutputSpec) -> Duration {
    let declared = spec.tag().verify.as_ref().map(|verify| verify.timeout);
    declared
        .unwrap_or_default()
        .max(TagSpec::VERIFY_TIMEOUT_DEFAULT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::site::{Access, DeviceSpec, SiteSpec, Verify};
    use labkeeper_model::{Name, TagPath};

    fn output() -> OutputSpec {
        output_with_timeout(Duration::from_secs(300))
    }

    fn output_with_timeout(timeout: Duration) -> OutputSpec {
        let name = Name::new("x").expect("a name");
        let tag = TagSpec {
            access: Access::ReadWrite,
            verify: Some(Verify {
                readback: name.clone(),
                timeout,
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
            let mut position = Position::new(30.0, Reading::Stored, 2.0, is_to_safe);
            position.handle_step(26.0);
            position.compare(30.0, 0.0, &Motion::Unreported, &output(), Moment(0));
            assert_eq!(
                position.compare(30.0, 0.0, &Motion::Unreported, &output(), later),
                expected
            );
        }
    }

    #[test]
    fn ramp_goes_on_after_a_stall_only_when_the_device_has_caught_up() {
        let output = output_with_timeout(Duration::from_secs(2));
        let mut position = Position::new(30.0, Reading::Measured, 2.0, true);
        position.handle_step(25.0);

        let comparisons = [30.0, 28.5, 26.5]
            .map(|read| position.compare(read, 0.0, &Motion::Unreported, &output, Moment(0)));
        assert_eq!(
            comparisons,
            [Comparison::Lags, Comparison::Lags, Comparison::Follows]
        );
    }

    #[test]
    fn digit_lengthens_the_lead_of_a_slow_ramp_only() {
        for (rate_per_s, step, expected) in [
            (0.01, 30.09, Comparison::Follows),
            (0.01, 30.2, Comparison::Lags),
            (2.0, 32.02, Comparison::Lags),
        ] {
            let mut position = Position::new(30.0, Reading::Stored, rate_per_s, false);
            position.handle_step(step);
            assert_eq!(
                position.compare(30.0, 0.1, &Motion::Unreported, &output(), Moment(0)),
                expected
            );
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

//! Numerical building blocks for the models: time steps, a first-order lag and a PI controller.
//! Does no I/O.

/// The longest integration step in seconds. The fastest process in any model is a lag on the scale
/// of seconds, so a step of 0.05 s keeps the error of one step near a thousandth.
const STEP_S_MAX: f64 = 0.05;
/// The longest time that one call simulates, in seconds. After a laptop has slept, the plant
/// continues without catching up. At 0.05 s for each step, this is 1,200 steps.
const CALL_S_MAX: f64 = 60.0;

/// Divides `dt` seconds into equal steps that are short enough to integrate.
pub(super) fn steps(dt: f64) -> impl Iterator<Item = f64> {
    let dt = dt.clamp(0.0, CALL_S_MAX);
    let count = (dt / STEP_S_MAX).ceil().max(1.0);
    std::iter::repeat_n(dt / count, count as usize)
}

/// Applies a first-order lag: moves `current` towards `target` for `dt` seconds, with a time
/// constant of `tau` seconds. It is exact for any `dt`, so it cannot overshoot or oscillate.
pub(super) fn approach(current: f64, target: f64, dt: f64, tau: f64) -> f64 {
    target + (current - target) * (-dt / tau).exp()
}

/// A proportional-integral controller with anti-windup: the integral stops while the output is
/// saturated.
#[derive(Clone, Debug)]
pub(super) struct PiController {
    /// Output per unit of error.
    pub(super) gain: f64,
    /// Output per unit of error and second.
    pub(super) integral_gain: f64,
    /// The minimum and maximum output.
    pub(super) range: (f64, f64),
    integral: f64,
}

impl PiController {
    pub(super) const fn new(gain: f64, integral_gain: f64, range: (f64, f64)) -> Self {
        Self {
            gain,
            integral_gain,
            range,
            integral: 0.0,
        }
    }

    /// Returns the output for an error that lasts `dt` seconds.
    pub(super) fn step(&mut self, error: f64, dt: f64) -> f64 {
        let (low, high) = self.range;
        let proportional = self.gain * error;
        let integral = self.integral + self.integral_gain * error * dt;
        let unclamped = proportional + integral;
        // While the output is saturated, the integral may only move away from the limit.
        if (low..=high).contains(&unclamped)
            || (unclamped > high && error < 0.0)
            || (unclamped < low && error > 0.0)
        {
            self.integral = integral;
        }
        unclamped.clamp(low, high)
    }

    pub(super) const fn reset(&mut self) {
        self.integral = 0.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_short_and_add_up_to_the_duration() {
        for dt in [0.0, 0.01, 0.05, 0.123, 7.0] {
            let all: Vec<f64> = steps(dt).collect();
            assert!((all.iter().sum::<f64>() - dt).abs() < 1e-9);
            assert!(all.iter().all(|step| *step <= STEP_S_MAX + 1e-12));
        }
        assert!(steps(1e9).count() <= 1_200);
    }

    #[test]
    fn lag_covers_63_percent_in_one_time_constant() {
        assert!((approach(0.0, 1.0, 5.0, 5.0) - 0.632).abs() < 0.001);
        assert_eq!(approach(0.0, 1.0, 1e9, 5.0), 1.0);
    }

    #[test]
    fn saturated_controller_does_not_wind_up() {
        let mut pi = PiController::new(0.1, 1.0, (0.0, 1.0));
        for _ in 0..10_000 {
            assert_eq!(pi.step(100.0, 0.05), 1.0);
        }
        let recovery_steps = (0..100).take_while(|_| pi.step(-1.0, 0.05) > 0.0).count();
        assert!(
            recovery_steps <= 25,
            "the controller took {recovery_steps} steps to leave saturation"
        );
    }
}

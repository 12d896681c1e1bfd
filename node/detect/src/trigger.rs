//! A limit with a deadband. It is set at the limit, and reset only when the value is back below
//! `limit - deadband`, as in EPICS ("Limit Alarms" in its Process Database Concepts). So a value
//! that stays near the limit does not chatter.

/// An upper limit with hysteresis.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Trigger {
    limit: f64,
    /// How far below the limit the trigger resets.
    deadband: f64,
    /// Whether a value that equals the limit sets the trigger.
    inclusive: bool,
    is_set: bool,
}

impl Trigger {
    /// Creates a trigger that is set by values at or above `limit`.
    pub(crate) const fn at(limit: f64, deadband: f64) -> Self {
        Self {
            limit,
            deadband,
            inclusive: true,
            is_set: false,
        }
    }

    /// Creates a trigger that is set by values strictly above `limit`. It is meant for magnitudes,
    /// which are never negative. A deadband larger than the limit would never reset, so it is
    /// capped at the limit.
    pub(crate) const fn above(limit: f64, deadband: f64) -> Self {
        Self {
            limit,
            deadband: deadband.min(limit),
            inclusive: false,
            is_set: false,
        }
    }

    /// Sets the initial state, as the previous owner left it.
    pub(crate) const fn with_state(self, is_set: bool) -> Self {
        Self { is_set, ..self }
    }

    /// Updates the trigger with a value that is not NaN, and returns whether it is set.
    pub(crate) fn feed(&mut self, value: f64) -> bool {
        self.is_set = self.would_set(value);
        self.is_set
    }

    /// Returns whether a value would leave the trigger set, without updating it.
    pub(crate) fn would_set(&self, value: f64) -> bool {
        let bound = if self.is_set {
            self.limit - self.deadband
        } else {
            self.limit
        };
        if self.inclusive {
            value >= bound
        } else {
            value > bound
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed_all(mut trigger: Trigger, values: &[f64]) -> Vec<bool> {
        values.iter().map(|value| trigger.feed(*value)).collect()
    }

    #[test]
    fn deadband_applies_only_when_resetting() {
        let found = feed_all(
            Trigger::at(30.0, 1.0),
            &[29.9, 30.0, 29.5, 29.0, 28.9, 29.5, 30.1],
        );
        assert_eq!(found, [false, true, true, true, false, false, true]);
    }

    #[test]
    fn magnitude_equal_to_its_limit_does_not_trigger() {
        assert_eq!(
            feed_all(Trigger::above(2.0, 0.5), &[2.0, 2.1, 2.0, 1.6, 1.5, 1.9]),
            [false, true, true, true, false, false]
        );
        assert_eq!(
            feed_all(Trigger::above(2.0, 9.0), &[3.0, 0.1, 0.0]),
            [true, true, false],
            "a deadband that is larger than the limit"
        );
    }

    #[test]
    fn trigger_continues_from_the_previous_owners_state() {
        assert_eq!(
            feed_all(Trigger::at(30.0, 1.0).with_state(true), &[29.5, 28.5, 29.5]),
            [true, false, false]
        );
    }
}

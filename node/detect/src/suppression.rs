//! Suppression by design. A rule over tags defines when an alarm is meaningless, such as a low-flow
//! alarm while the pump is off.
//!
//! If a rule cannot be evaluated, the suppression ends, but only after a timeout. A new owner first
//! waits for readings, and keeps the recorded state until then.

use crate::freshness::{Freshness, FreshnessTracker};
use crate::inputs::Inputs;
use labkeeper_expression::Expression;
use labkeeper_model::Moment;
use std::time::Duration;

/// The suppression rule of one alarm, if it has one.
pub(crate) struct Suppression {
    rule: Option<Expression>,
    freshness: FreshnessTracker,
    holds: bool,
}

impl Suppression {
    pub(crate) fn new(rule: Option<Expression>, timeout: Duration, now: Moment) -> Self {
        Self {
            rule,
            freshness: FreshnessTracker::new(timeout, now),
            holds: false,
        }
    }

    /// Returns whether the alarm is suppressed, or `None` to keep the recorded state. An alarm
    /// without a rule is never suppressed.
    pub(crate) fn is_suppressed(&mut self, now: Moment, inputs: &dyn Inputs) -> Option<bool> {
        let Some(rule) = &self.rule else {
            return Some(false);
        };
        let Some(holds) = rule.eval(inputs).as_bool() else {
            return match self.freshness.state(now) {
                Freshness::Starting => None,
                Freshness::Fresh => Some(self.holds),
                Freshness::Bad(_) => Some(false),
            };
        };

        self.freshness.record_usable(now);
        self.holds = holds;
        Some(holds)
    }
}

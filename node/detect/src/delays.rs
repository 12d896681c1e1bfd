//! Decides whether a change of a condition has lasted for its on-delay or off-delay. This happens
//! before any rate limit, so noise that a delay filters cannot postpone an alarm.
//!
//! ```text
//!   clear ---- the input is active for the on-delay ----> active
//!         <--- the input is clear for the off-delay -----
//! ```
//!
//! A change of severity has no delay. This module does not depend on reports.

use crate::condition::{ConditionLevel, RecordedCondition};
use labkeeper_model::{AlarmReport, Moment};
use std::time::Duration;

/// The delays of one alarm.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Delays {
    on: Duration,
    off: Duration,
    /// The level before the delays; `None` until the first evaluation.
    input: Option<ConditionLevel>,
    /// The level after the delays.
    output: ConditionLevel,
    /// When the running delay began.
    since: Option<Moment>,
    updated_at: Moment,
}

impl Delays {
    pub(crate) fn new(on: Duration, off: Duration) -> Self {
        Self {
            on,
            off,
            ..Self::default()
        }
    }

    pub(crate) const fn input(&self) -> Option<ConditionLevel> {
        self.input
    }

    pub(crate) const fn output(&self) -> ConditionLevel {
        self.output
    }

    /// Returns the delay of a change between two levels.
    pub(crate) const fn between(&self, from: ConditionLevel, to: ConditionLevel) -> Duration {
        match (from.is_active(), to.is_active()) {
            (false, true) => self.on,
            (true, false) => self.off,
            _ => Duration::ZERO,
        }
    }

    /// Returns for how long a delay has been running, if one is.
    pub(crate) fn elapsed(&self, now: Moment) -> Option<Duration> {
        self.since.map(|since| now.saturating_since(since))
    }

    /// Sets the input, and passes it to the output if it has lasted long enough.
    pub(crate) fn update(&mut self, input: ConditionLevel, now: Moment) {
        self.input = Some(input);
        self.updated_at = now;

        let since = *self.since.get_or_insert(now);
        if now.saturating_since(since) >= self.between(self.output, input) {
            self.restart_from(input);
        }
    }

    /// Skips the time since the last update, in which the input was unknown. An off-delay begins
    /// again. An on-delay only pauses, or else a sensor with a loose contact would never raise its
    /// alarm.
    pub(crate) fn skip_gap(&mut self, gap_began: Moment, now: Moment) {
        if self.output.is_active() || now.saturating_since(gap_began) > AlarmReport::PAUSE_MAX {
            self.since = None;
        } else {
            let gap = now.saturating_since(self.updated_at);
            self.since = self.since.map(|since| since.saturating_add(gap));
        }
    }

    /// Sets the output. A delay begins again with the next update.
    pub(crate) const fn restart_from(&mut self, output: ConditionLevel) {
        self.output = output;
        self.since = None;
    }

    /// Continues from the replicated state, whose own timer may have ended a delay.
    pub(crate) fn follow(&mut self, recorded: RecordedCondition) {
        let output = match recorded.before_delay {
            // A communication fault has no delay, but waits in the same state during a takeover.
            Some(before) if !self.between(before, recorded.level).is_zero() => before,
            _ => recorded.level,
        };

        if output.is_active() != self.output.is_active() {
            self.since = None;
        }
        self.output = output;
    }
}

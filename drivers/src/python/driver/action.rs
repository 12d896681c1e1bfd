//! Follows a device's latest action from one step to the next. Does no I/O.

use crate::driver::{ActionReply, ActionStep, Delivery};
use labkeeper_model::{LogIndex, Name};
use std::time::Duration;
use tokio::time::Instant;

/// The action that a device has started last.
pub(super) struct LatestAction {
    started_at: Instant,
    /// The log entry that was applied when it started.
    began: LogIndex,
    /// Its tag, while it has yielded and waits for its next step.
    running: Option<Name>,
}

impl LatestAction {
    pub(super) fn new() -> Self {
        Self {
            started_at: Instant::now(),
            began: 0,
            running: None,
        }
    }

    /// Returns how long a step may take. The first step starts the action's `timeout`, which all
    /// steps share. Each later step gets at least `step_min`, so that the node can stop an overdue
    /// action between two steps.
    pub(super) fn time_step(
        &mut self,
        step: Option<&ActionStep>,
        timeout: Duration,
        step_min: Duration,
    ) -> Duration {
        match step {
            None | Some(ActionStep::Start(_)) => {
                self.started_at = Instant::now();
                timeout
            }
            Some(ActionStep::Resume | ActionStep::Stop) => timeout
                .saturating_sub(self.started_at.elapsed())
                .max(step_min),
        }
    }

    pub(super) const fn begin_at(&mut self, applied: LogIndex) {
        self.began = applied;
    }

    pub(super) const fn began(&self) -> LogIndex {
        self.began
    }

    /// Records the result of a step. Only an action that has yielded continues.
    pub(super) fn record_step(&mut self, tag: Name, delivery: &Delivery) {
        let has_yielded = matches!(delivery, Delivery::Step(ActionReply::Yielded(_)));
        self.running = has_yielded.then_some(tag);
    }

    pub(super) const fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Forgets the running action, and returns its tag.
    pub(super) const fn end(&mut self) -> Option<Name> {
        self.running.take()
    }
}

//! Logs the course of one demand at debug level. A controller is asked many times a second, so only
//! changes are logged. The bus logs each write.

use labkeeper_model::TagPath;
use labkeeper_ownership::job::Event;
use labkeeper_ownership::output::{Facts, Operation, Response, Suspension};
use labkeeper_ownership::ramp::RampControl;
use std::mem::{Discriminant, discriminant};
use tracing::Level;

/// The facts that can make a demand wait. The default lets it move.
#[derive(Default, PartialEq)]
struct Conditions {
    is_held: bool,
    is_blocked: bool,
    control: RampControl,
    suspension: Suspension,
}

/// What was last logged about a demand.
#[derive(Default)]
pub(super) struct DecisionLog {
    conditions: Conditions,
    /// The kind of the latest write's failure.
    failure: Option<Discriminant<Event>>,
}

impl DecisionLog {
    /// Logs the controller's next operation, and the facts from which it was chosen.
    pub(super) fn decision(&mut self, tag: &TagPath, facts: &Facts, operation: &Operation) {
        if !tracing::enabled!(Level::DEBUG) {
            return;
        }

        let conditions = Conditions {
            is_held: facts.is_held,
            is_blocked: facts.blocked.is_some(),
            control: facts.control,
            suspension: facts.suspension,
        };
        if conditions != self.conditions {
            self.conditions = conditions;
            tracing::debug!(
                %tag,
                is_held = facts.is_held,
                blocked = facts.blocked.as_deref(),
                control = ?facts.control,
                suspension = ?facts.suspension,
                "the conditions of a demand have changed"
            );
        }

        match operation {
            Operation::Stop { confirms } => tracing::debug!(%tag, confirms, "stopping an output"),
            Operation::Pause(reason) => tracing::debug!(%tag, reason, "pausing a demand's work"),
            Operation::End => tracing::debug!(%tag, "the controller has ended a demand"),
            _ => {}
        }
    }

    /// Logs a failed write, unless the previous one has failed in the same way.
    pub(super) fn response(&mut self, tag: &TagPath, response: &Response) {
        if !tracing::enabled!(Level::DEBUG) {
            return;
        }
        let Response::Write(event) = response else {
            return;
        };

        let failure = event.error().is_some().then(|| discriminant(event));
        if failure.is_some() && failure != self.failure {
            tracing::debug!(%tag, outcome = ?event, "a demand's write has failed");
        }
        self.failure = failure;
    }
}

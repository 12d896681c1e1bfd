//! Connects the controllers of a segment's outputs (`labkeeper_ownership::output`) to the buses.
//!
//! ```text
//!   execute/setpoint.rs ──┐
//!   policy.rs ────────────┤  demand                 request
//!   trips.rs ─────────────┼─────────► controller ───────────► link.rs ──► bus
//!   lease_loss.rs ────────┘              ▲─────── response ──────┘
//! ```
//!
//! Each of these sources adds its demand, and runs [`drive`] in its own task. It supplies facts and
//! passes reports on, but makes no decision about the move.

pub(crate) mod alarm;
mod controllers;
mod decision_log;
mod facts;
pub(crate) mod lease_loss;
mod link;
pub(crate) mod policy;
mod switch_offs;
pub(crate) mod trips;

pub use controllers::Controllers;
pub(crate) use link::{Link, output_spec};

use crate::execute::runner::sleep_unless_zero;
use decision_log::DecisionLog;
use labkeeper_ownership::output::{Facts, Operation, Report, Response};

/// The origin of a demand.
pub(crate) trait Source: Send {
    fn link(&self) -> &Link;

    fn facts(&mut self) -> Facts;

    /// Passes on the reports that precede the operation `next`. Returns whether the demand stands.
    fn report(
        &mut self,
        reports: Vec<Report>,
        next: &Operation,
    ) -> impl Future<Output = bool> + Send;

    fn perform(&mut self, operation: Operation) -> impl Future<Output = Response> + Send {
        self.link().perform(operation, || Ok(()))
    }
}

/// Performs a demand's requests. Returns `true` if the controller has ended it, and `false` if its
/// source has.
pub(crate) async fn drive(source: &mut impl Source) -> bool {
    let mut log = DecisionLog::default();
    let mut response = Response::Waited;
    loop {
        let facts = source.facts();
        let (request, reports) = source.link().demand.next(response, &facts);
        log.decision(source.link().spec.path(), &facts, &request.operation);

        let stands = source.report(reports, &request.operation).await;
        if request.operation == Operation::End {
            return true;
        }
        if !stands {
            tracing::debug!(tag = %source.link().spec.path(), "a demand's source has withdrawn it");
            return false;
        }

        sleep_unless_zero(request.delay).await;
        response = source.perform(request.operation).await;
        log.response(source.link().spec.path(), &response);
    }
}

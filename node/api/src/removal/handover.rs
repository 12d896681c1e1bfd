//! Drains a running node before its removal. It then records nothing more, so its last samples can
//! be copied. The drain also tells a simultaneous removal not to count on this node.

use crate::commit::{refuse_if_blocked, with_request_id};
use crate::drain::stuck_reason;
use crate::error::ApiError;
use crate::services::Services;
use crate::timeouts::COMMIT_TIMEOUT;
use crate::wire::propose_error;
use labkeeper_machine::access::{AuthenticatedCaller, Authentication};
use labkeeper_machine::{Machine, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// How long one request waits for the handover. With two checks, it fits into the 15 s that the
/// command line waits.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a sample takes to be listed. The recorder holds it for up to half a second, and writes
/// once a second.
const RECORDING_DELAY: Duration = Duration::from_secs(2);

/// Starts or ends the drain, and returns its log index. The removal is already authorized, and a
/// replacement has no user of the site, so the node acts under its own name.
pub(super) async fn set_draining(
    services: &Services,
    node: NodeId,
    draining: bool,
    actor: &str,
) -> Result<LogIndex, ApiError> {
    let cluster = &services.tags.cluster;
    refuse_if_blocked(cluster)?;

    let origin = RequestOrigin::new(actor, format!("removal by {actor}"));
    let operation = Operation::SetDraining { node, draining };
    let mut command = with_request_id("", operation.into_command(origin))?;
    if cluster.read(Machine::requires_auth) {
        let name = format!("removal@{}", services.membership.me.name);
        command = command.with_caller(AuthenticatedCaller {
            authentication: Authentication::Local(name),
            from: String::new(),
        });
    }

    let deadline = Instant::now() + COMMIT_TIMEOUT;
    let outcome = cluster
        .propose_with_retry(command, Some(deadline), |_| true)
        .await
        .map_err(propose_error)?;

    outcome.reply?;
    Ok(outcome.log_index)
}

/// Waits until this node has applied the drain, and the drained node has stored its last samples.
pub(super) async fn wait(
    services: &Services,
    node: NodeId,
    drain: LogIndex,
) -> Result<(), ApiError> {
    let cluster = &services.tags.cluster;
    let deadline = Instant::now() + HANDOVER_TIMEOUT;
    let mut applied = cluster.applied();

    while cluster.read(|machine| machine.applied() < drain || has_movable_segment(machine, node)) {
        let change = timeout_at(deadline, applied.changed()).await;
        if !matches!(change, Ok(Ok(()))) {
            let message = "still saving the newest samples (the node is handing over its segments)";
            return Err(ApiError::new(ErrorCode::StillSaving, message));
        }
    }

    sleep(RECORDING_DELAY).await;
    Ok(())
}

/// A segment that cannot move is left to the check for losses. Its devices may be switched off.
fn has_movable_segment(machine: &Machine, node: NodeId) -> bool {
    machine.ownerships().any(|(segment, ownership)| {
        ownership.owner == Some(node) && stuck_reason(machine, node, segment).is_none()
    })
}

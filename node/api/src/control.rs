//! API for control locks: lists them, and takes, renews, releases, requests and breaks them.
//!
//! The state machine decides who gets control. All operations are idempotent, so they can be
//! retried.

use super::commit::{Proposals, commit_and_wait, with_request_id};
use crate::error::ApiError;
use labkeeper_machine::commands::control_lock::{
    CONTROL_DURATION_DEFAULT, ControlLock, LockLoss, LockLossCause,
};
use labkeeper_machine::{ControlOp, LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, Scope};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::time::Duration;

/// Lists the control locks that are held, and those that were lost and why.
pub async fn list(
    cluster: &Cluster,
    _: v1::ListControlRequest,
) -> Result<v1::ListControlResponse, ApiError> {
    Ok(cluster.read(|machine| v1::ListControlResponse {
        held: machine
            .control_locks()
            .map(|(scope, control)| control_to_wire(scope, control))
            .collect(),
        lost: machine
            .control_losses()
            .map(|(scope, loss)| loss_to_wire(scope, loss))
            .collect(),
    }))
}

/// Takes the control lock of a scope.
///
/// # Errors
/// Fails if another user holds it, the scope does not exist, or no quorum commits the change in
/// time.
pub async fn take(
    cluster: &Proposals,
    request: v1::TakeControlRequest,
) -> Result<v1::ControlResponse, ApiError> {
    let scope = parse_scope(&request.scope)?;
    let duration = if request.hold_ms == 0 {
        CONTROL_DURATION_DEFAULT
    } else {
        Duration::from_millis(request.hold_ms.into())
    };

    let origin = RequestOrigin::new(request.actor, request.reason).with_client(request.client);
    let command =
        Operation::Control(scope.clone(), ControlOp::Take { duration }).into_command(origin);
    commit_and_respond(cluster, &scope, with_request_id(&request.id, command)?).await
}

/// Renews the caller's control lock.
///
/// # Errors
/// Fails if the caller does not hold the lock, the scope does not exist, or no quorum commits the
/// renewal in time.
pub async fn renew(
    cluster: &Proposals,
    request: v1::RenewControlRequest,
) -> Result<v1::ControlResponse, ApiError> {
    let scope = parse_scope(&request.scope)?;
    // A renewal needs no request id: a duplicate only extends the lock from the later time.
    let command = Operation::Control(scope.clone(), ControlOp::Renew)
        .into_command(RequestOrigin::new(request.actor, "").with_client(request.client));
    commit_and_respond(cluster, &scope, command).await
}

/// Releases the caller's control lock.
pub async fn release(
    cluster: &Proposals,
    request: v1::ControlDeedRequest,
) -> Result<v1::ControlResponse, ApiError> {
    let request = v1::ControlDeedRequest {
        reason: String::new(),
        ..request
    };
    run_simple_op(cluster, ControlOp::Give, request).await
}

/// Asks the holder to hand a control lock over.
pub async fn request_handover(
    cluster: &Proposals,
    request: v1::ControlDeedRequest,
) -> Result<v1::ControlResponse, ApiError> {
    run_simple_op(cluster, ControlOp::Ask, request).await
}

/// Takes a control lock away from its holder.
pub async fn break_lock(
    cluster: &Proposals,
    request: v1::ControlDeedRequest,
) -> Result<v1::ControlResponse, ApiError> {
    run_simple_op(cluster, ControlOp::Break, request).await
}

/// Runs an operation whose only arguments are a scope, an actor and a reason.
///
/// # Errors
/// Fails if the state machine rejects the operation, the scope does not exist, or no quorum commits
/// it in time.
async fn run_simple_op(
    cluster: &Proposals,
    op: ControlOp,
    request: v1::ControlDeedRequest,
) -> Result<v1::ControlResponse, ApiError> {
    let scope = parse_scope(&request.scope)?;
    let command = Operation::Control(scope.clone(), op)
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_respond(cluster, &scope, with_request_id(&request.id, command)?).await
}

async fn commit_and_respond(
    cluster: &Proposals,
    scope: &Scope,
    command: LogCommand,
) -> Result<v1::ControlResponse, ApiError> {
    commit_and_wait(cluster, command).await?;
    Ok(cluster.read(|machine| v1::ControlResponse {
        held: overlapping(machine, scope),
    }))
}

fn overlapping(machine: &Machine, scope: &Scope) -> Vec<v1::Control> {
    let overlapping = machine
        .control_locks()
        .filter(|(held, _)| held.overlaps(scope, machine.site()));
    overlapping
        .map(|(scope, control)| control_to_wire(scope, control))
        .collect()
}

fn parse_scope(text: &str) -> Result<Scope, ApiError> {
    let unknown = || {
        ApiError::new(
            ErrorCode::UnknownScope,
            format!("{text:?} is not device/NAME, segment/NAME or group/NAME"),
        )
    };
    Scope::parse(text).ok_or_else(unknown)
}

fn control_to_wire(scope: &Scope, control: &ControlLock) -> v1::Control {
    let handover_at = control.handover_at().unwrap_or_default();
    let request = control
        .handover_request
        .as_ref()
        .map(|request| v1::ControlAsked {
            actor: request.actor.clone(),
            reason: request.reason.clone(),
            at_unix_ms: request.at.as_millis(),
            yields_at_unix_ms: handover_at.as_millis(),
        });

    v1::Control {
        scope: scope.to_string(),
        holder: control.holder.clone(),
        client: control.client.clone(),
        reason: control.reason.clone(),
        since_unix_ms: control.since.as_millis(),
        until_unix_ms: control.until.as_millis(),
        // The duration is at most ten minutes, so it always fits.
        hold_ms: u64::try_from(control.duration.as_millis()).unwrap_or(u64::MAX),
        asked: request,
    }
}

fn loss_to_wire(scope: &Scope, loss: &LockLoss) -> v1::ControlLoss {
    let by = match &loss.cause {
        LockLossCause::Expired => String::new(),
        LockLossCause::Taken { by } | LockLossCause::Broken { by, .. } => by.clone(),
    };

    v1::ControlLoss {
        scope: scope.to_string(),
        holder: loss.holder.clone(),
        client: loss.client.clone(),
        at_unix_ms: loss.at.as_millis(),
        how: loss.cause.describe().into(),
        by,
    }
}

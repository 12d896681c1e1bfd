//! API for pausing, resuming and stopping ramps, and for select-before-operate.
//!
//! All operations are idempotent, so they can be retried.

use super::commit::{Proposals, commit_and_wait, with_request_id};
use super::{request, wire};
use crate::auth::caller;
use crate::error::ApiError;
use crate::services::Services;
use crate::stop::{self, Stop};
use labkeeper_machine::{
    Machine, Operation, RampOp, RampState, RequestOrigin, Selection, SelectionRequest,
};
use labkeeper_model::{ErrorCode, TagPath};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_raft::codec::steer_from_wire;
use tokio::time::timeout_at;

/// Pauses, resumes or stops a ramp. A stop waits until the owner reports the value at which the
/// ramp stopped. Returns the command that started the ramp. The stop of a ramp also runs the tag's
/// stop action. A halt is a [`Stop`], and needs no ramp.
///
/// # Errors
/// Fails if the tag is not ramping, a caller who may not set the tag resumes the ramp, or no quorum
/// commits the change in time.
pub async fn steer(
    services: &Services,
    request: v1::SteerRampRequest,
) -> Result<v1::SteerRampResponse, ApiError> {
    let cluster = &services.cluster;
    let tag = request::tag(&request.tag)?;
    let until = request::wait_until(request.wait_ms_max)?;
    let op = steer_from_wire(request.how()).ok_or_else(|| {
        ApiError::new(
            ErrorCode::BadRequest,
            "how: hold, resume or stop is missing",
        )
    })?;

    if op == RampOp::Halt {
        return Stop::commit(services, request).await?.confirm(until).await;
    }

    let actor = request.actor.clone();
    let reason = request.reason.clone();
    let steer = Operation::Ramp {
        tag: tag.clone(),
        op,
    }
    .into_command(RequestOrigin::new(actor, reason));
    commit_and_wait(cluster, with_request_id(&request.id, steer)?).await?;

    let mut unconfirmed = String::new();
    if op == RampOp::Stop && cluster.read(|machine| stop::action_of(machine, &tag).is_some()) {
        unconfirmed = Stop::commit(services, request)
            .await?
            .confirm(until)
            .await?
            .unconfirmed;
    }

    let is_stopping = || {
        cluster.read(|machine| {
            machine
                .ramp(&tag)
                .is_some_and(|ramp| ramp.state == RampState::Stopping)
        })
    };
    let mut applied = cluster.applied();
    while is_stopping() {
        if !matches!(timeout_at(until, applied.changed()).await, Ok(Ok(()))) {
            break;
        }
    }

    let superseded = || {
        ApiError::new(
            ErrorCode::NoRamp,
            format!("{tag}: another command has replaced the ramp"),
        )
    };
    let mut command = cluster
        .read(|machine| ramp_command(machine, &tag))
        .ok_or_else(superseded)?;
    if let Some(ramp) = command.ramp.as_mut().filter(|_| !unconfirmed.is_empty()) {
        ramp.set_state(v1::RampState::Stopping);
    }

    Ok(v1::SteerRampResponse {
        command: Some(command),
        unconfirmed,
        at_rest: false,
    })
}

fn ramp_command(machine: &Machine, tag: &TagPath) -> Option<v1::Command> {
    let record = machine.command(&machine.ramp(tag)?.command)?;
    Some(wire::command(machine, record))
}

/// Selects a tag for a command that follows with the same id.
///
/// # Errors
/// Fails if the command would be rejected, another user has selected the tag, the tag needs no
/// selection, or no quorum commits the selection in time.
pub async fn select(
    cluster: &Proposals,
    request: v1::SelectTagRequest,
) -> Result<v1::SelectTagResponse, ApiError> {
    let id = request::id(&request.id)?;
    let tag = request::tag(&request.tag)?;
    let bad_request = |error| ApiError::new(ErrorCode::BadRequest, format!("value: {error}"));
    let value = value_opt(request.value).map_err(bad_request)?;

    let needs_two_users = |machine: &Machine| {
        let Some((_, spec)) = machine.site().tag(&tag) else {
            return false;
        };
        spec.two_person
            && !value
                .as_ref()
                .is_some_and(|value| spec.accept(value).is_ok_and(|value| spec.is_safe(&value)))
    };
    // Fail early. Otherwise the state machine would reject the command only after a second user has
    // been called in.
    if caller().user().is_none() && cluster.read(needs_two_users) {
        return Err(ApiError::new(
            ErrorCode::Forbidden,
            format!("{tag} requires two users: log in, or use a personal token"),
        ));
    }

    let selection_request = SelectionRequest {
        id,
        tag: tag.clone(),
        value,
    };
    commit_and_wait(
        cluster,
        Operation::Select(selection_request)
            .into_command(RequestOrigin::new(request.actor, "").with_client(request.client)),
    )
    .await?;

    let stored = cluster.read(|machine| {
        machine
            .selection(&tag)
            .filter(|selection| selection.id == id)
            .cloned()
    });
    let expired = || {
        ApiError::new(
            ErrorCode::StaleSelection,
            format!("the selection of {tag} became invalid before it could be returned"),
        )
    };
    let stored = stored.ok_or_else(expired)?;

    let needs_countersignature = cluster.read(|machine| {
        machine
            .site()
            .tag(&tag)
            .is_some_and(|(_, spec)| spec.two_person && !spec.is_safe(&stored.value))
    });
    Ok(v1::SelectTagResponse {
        value: Some((&stored.value).into()),
        until_unix_ms: stored.until.as_millis(),
        needs_countersignature,
    })
}

/// Approves another user's selection (the two-person rule).
///
/// # Errors
/// Fails if the selection differs or is invalid, the caller is not a second user who has just
/// logged in, or no quorum commits the approval in time.
pub async fn countersign(
    cluster: &Proposals,
    request: v1::CountersignSelectionRequest,
) -> Result<v1::CountersignSelectionResponse, ApiError> {
    let id = request::id(&request.id)?;
    let tag = request::tag(&request.tag)?;
    let value = value_opt(request.value)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("value: {error}")))?;

    commit_and_wait(
        cluster,
        Operation::Countersign(SelectionRequest { id, tag, value })
            .into_command(RequestOrigin::default()),
    )
    .await?;
    Ok(v1::CountersignSelectionResponse {})
}

pub(crate) fn selection_to_wire(selection: &Selection) -> v1::TagSelection {
    v1::TagSelection {
        id: selection.id.to_string(),
        value: Some((&selection.value).into()),
        actor: selection.actor.clone(),
        client: selection.client.clone(),
        until_unix_ms: selection.until.as_millis(),
        countersigned_by: selection.countersigned_by.clone().unwrap_or_default(),
    }
}

/// Cancels a selection.
///
/// # Errors
/// Fails if the selection belongs to another user or no quorum commits the change in time.
pub async fn deselect(
    cluster: &Proposals,
    request: v1::DeselectTagRequest,
) -> Result<v1::DeselectTagResponse, ApiError> {
    let id = request::id(&request.id)?;
    let tag = request::tag(&request.tag)?;
    commit_and_wait(
        cluster,
        Operation::Deselect { id, tag }.into_command(RequestOrigin::new(request.actor, "")),
    )
    .await?;
    Ok(v1::DeselectTagResponse {})
}

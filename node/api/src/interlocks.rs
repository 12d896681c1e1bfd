//! API for interlocks: lists, resets, defeats and restores them, and explains why a tag cannot be
//! written.
//!
//! The owner of an interlock's tags evaluates its requirement. This module only reads the
//! replicated state.

use super::commit::{Proposals, commit_and_wait, with_request_id};
use super::request::tag;
use crate::error::ApiError;
use crate::tags::Tags;
use labkeeper_expression::Expression;
use labkeeper_field::telemetry::readings::Readings;
use labkeeper_machine::commands::explain::{Explanation, Impact};
use labkeeper_machine::interlocks::InterlockView;
use labkeeper_machine::{InterlockOp, LogCommand, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, Name, TagPath, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;

/// Lists the state of each interlock.
pub async fn list(
    cluster: &Cluster,
    _: v1::ListInterlocksRequest,
) -> Result<v1::ListInterlocksResponse, ApiError> {
    let interlocks = cluster.read(|machine| {
        machine
            .interlocks()
            .map(|(name, state)| status_to_wire(machine, name, &state))
            .collect()
    });
    Ok(v1::ListInterlocksResponse { interlocks })
}

/// Resets a latched interlock.
///
/// # Errors
/// Fails if the interlock does not exist, its requirement does not hold, or no quorum commits the
/// reset in time.
pub async fn reset(
    cluster: &Proposals,
    request: v1::ResetInterlockRequest,
) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = parse_name(&request.interlock)?;
    let command = Operation::Interlock(interlock.clone(), InterlockOp::Reset)
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_respond(cluster, &request.id, &interlock, command).await
}

/// Defeats (bypasses) an interlock until a given time.
///
/// # Errors
/// Fails if the interlock does not exist, the time is not within a day, the reason is missing, or
/// no quorum commits the change in time.
pub async fn defeat(
    cluster: &Proposals,
    request: v1::DefeatInterlockRequest,
) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = parse_name(&request.interlock)?;
    let until = Timestamp::from_millis(request.until_unix_ms);
    let command = Operation::Interlock(interlock.clone(), InterlockOp::Defeat { until })
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_respond(cluster, &request.id, &interlock, command).await
}

/// Ends the defeat of an interlock.
///
/// # Errors
/// Fails if the interlock does not exist or no quorum commits the change in time.
pub async fn restore(
    cluster: &Proposals,
    request: v1::RestoreInterlockRequest,
) -> Result<v1::InterlockResponse, ApiError> {
    let interlock = parse_name(&request.interlock)?;
    let command = Operation::Interlock(interlock.clone(), InterlockOp::EndDefeat)
        .into_command(RequestOrigin::new(request.actor, request.reason));
    commit_and_respond(cluster, &request.id, &interlock, command).await
}

/// Lists everything that affects an actor's commands to a tag.
pub async fn explain(
    tags: &Tags,
    request: v1::ExplainTagRequest,
) -> Result<v1::ExplainTagResponse, ApiError> {
    let tag = tag(&request.tag)?;
    let mut reasons = tags
        .cluster
        .read(|machine| machine.explain(&tag, &crate::auth::caller().name(&request.actor)));
    reasons.extend(
        tags.cluster
            .read(|machine| crate::computed::explanation(machine.site(), &tag)),
    );
    reasons.extend(tags.with_readings(|_, readings| read_error_reason(readings, &tag)));
    reasons.extend(
        tags.cluster
            .read(|machine| crate::setpoint_origin::explanation(machine, &tag)),
    );
    reasons.extend(
        tags.with_readings(|_, readings| crate::setpoint_origin::loss_explanation(readings, &tag)),
    );

    let refused = reasons
        .iter()
        .any(|reason| reason.impact == Impact::Refuses);
    let selection = tags.cluster.read(|machine| {
        machine
            .selection(&tag)
            .map(crate::operate::selection_to_wire)
    });
    let two_person = tags.cluster.read(|machine| {
        machine
            .site()
            .tag(&tag)
            .is_some_and(|(_, spec)| spec.two_person)
    });

    let quarantine_remedy = tags
        .cluster
        .read(|machine| machine.quarantine_remedy(tag.device()));
    let remedy_of = |code| {
        tags.cluster
            .read(|machine| crate::remedy::for_tag(machine, &tag, code).to_owned())
    };
    let to_wire = |reason: Explanation| match quarantine_remedy
        .clone()
        .filter(|_| (reason.topic, reason.impact) == ("device", Impact::Delays))
    {
        Some(remedy) => v1::ExplainReason {
            remedy,
            ..reason_to_wire(reason)
        },
        None => v1::ExplainReason {
            remedy: reason.code.map_or_else(String::new, remedy_of),
            ..reason_to_wire(reason)
        },
    };

    let stop_action = tags
        .cluster
        .read(|machine| machine.stop_action(&tag))
        .map(|action| action.to_string())
        .unwrap_or_default();

    Ok(v1::ExplainTagResponse {
        refused,
        reasons: reasons.into_iter().map(to_wire).collect(),
        selection,
        two_person,
        stop_action,
    })
}

/// Returns the error text of the device or driver for a tag whose reading is not good, if there is
/// one.
fn read_error_reason(readings: &Readings<'_>, tag: &TagPath) -> Option<Explanation> {
    let (device, _) = readings.machine.site().tag(tag)?;
    let quality = readings.sample(tag, device).quality;
    let error_text =
        Some(readings.quality_message(tag, quality)).filter(|error_text| !error_text.is_empty())?;

    Some(Explanation {
        impact: Impact::Informs,
        topic: "device",
        code: None,
        message: format!("{tag} reads {quality}: {error_text}"),
    })
}

async fn commit_and_respond(
    cluster: &Proposals,
    id: &str,
    interlock: &Name,
    command: LogCommand,
) -> Result<v1::InterlockResponse, ApiError> {
    commit_and_wait(cluster, with_request_id(id, command)?).await?;
    let after = cluster.read(|machine| {
        machine
            .interlock(interlock.as_str())
            .map(|state| status_to_wire(machine, interlock, &state))
    });
    Ok(v1::InterlockResponse { interlock: after })
}

fn parse_name(text: &str) -> Result<Name, ApiError> {
    Name::new(text)
        .map_err(|error| ApiError::new(ErrorCode::UnknownInterlock, format!("{text:?}: {error}")))
}

fn status_to_wire(
    machine: &labkeeper_machine::Machine,
    name: &Name,
    state: &InterlockView<'_>,
) -> v1::InterlockStatus {
    let defeat = state.defeat().map(|defeat| v1::InterlockDefeat {
        by: defeat.by.clone(),
        reason: defeat.reason.clone(),
        since_unix_ms: defeat.since.as_millis(),
        until_unix_ms: defeat.until.as_millis(),
    });

    // A ramp to the safe value can outlast its trip.
    let mut why: String = state.describe_requirement().into();
    let mut tags = state.spec.tags.iter();
    if !state.blocks()
        && let Some(tag) = tags.find(|tag| machine.is_forcing_unfinished(tag))
    {
        why = format!("{why}; {tag} is still being made safe after a trip");
    }

    let requirement = Expression::condition(&state.spec.require, machine.site().as_ref());
    let inputs = requirement.iter().flat_map(Expression::tags);

    v1::InterlockStatus {
        inputs: inputs.map(|tag| tag.to_string()).collect(),
        name: name.to_string(),
        description: state.spec.description.clone(),
        stage: state.spec.stage.as_str().to_owned(),
        require: state.spec.require.clone(),
        tags: state.spec.tags.iter().map(ToString::to_string).collect(),
        state: state.status().to_string(),
        blocks: state.blocks(),
        why,
        since_unix_ms: state.state.since.as_millis(),
        forced: state.state.forced.iter().map(ToString::to_string).collect(),
        defeat,
    }
}

fn reason_to_wire(reason: Explanation) -> v1::ExplainReason {
    v1::ExplainReason {
        weight: reason.impact.as_str().to_owned(),
        about: reason.topic.to_owned(),
        code: reason
            .code
            .map_or_else(String::new, |code| code.to_string()),
        message: reason.message,
        remedy: String::new(),
    }
}

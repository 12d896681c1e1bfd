//! Serves one point of a sweep in one call: sets several tags, waits until they are verified, and
//! measures (ADR 0072).
//!
//! The form of the request and the permission for each setpoint are checked before the first
//! commit. Later refusals are part of the response, because a refused call would tell the client
//! that nothing was written.

use crate::commit::{AuthorizedCommand, ProposalSlot};
use crate::error::ApiError;
use crate::request;
use crate::services::Services;
use futures::future::{join_all, try_join_all};
use labkeeper_host::clock;
use labkeeper_machine::Operation;
use labkeeper_machine::reply::Reply;
use labkeeper_model::{CommandId, CommandState, ErrorCode, TagPath, WaitLevel};
use labkeeper_proto::v1;
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Maximum setpoints per call. About this many fit into one log entry.
const SETPOINTS_MAX: usize = 100;

/// A setpoint that is ready to be proposed.
struct Prepared<'a> {
    id: CommandId,
    tag: TagPath,
    slot: ProposalSlot<'a>,
    command: AuthorizedCommand,
}

/// Serves `TagService.SetAndMeasure`.
///
/// # Errors
/// Fails without a write if the request is malformed, or the caller may not set one of the tags.
/// Also fails if too many requests are pending, or no quorum commits a setpoint in time. The client
/// then retries with the same ids.
pub async fn serve(
    services: &Services,
    request: v1::SetAndMeasureRequest,
) -> Result<v1::SetAndMeasureResponse, ApiError> {
    let until = request::wait_until(request.wait_ms_max)?;
    check_setpoints(&request.setpoints)?;

    // A retry must return its commands, even if an edit has removed a measured tag since.
    let is_retry = services.cluster.read(|machine| {
        request.setpoints.iter().any(|setpoint| {
            request::id(&setpoint.id).is_ok_and(|id| machine.command(&id).is_some())
        })
    });
    if !is_retry && let Some(measure) = &request.measure {
        request::wait_until(measure.wait_ms_max)?;
        services.tags.select_for_measurement(measure)?;
    }

    let preparations: Vec<_> = request
        .setpoints
        .into_iter()
        .map(|setpoint| prepare(services, setpoint))
        .collect();
    let mut executions = vec![];
    for prepared in try_join_all(preparations).await? {
        executions.push(execute(services, prepared, until));
    }

    let mut response = v1::SetAndMeasureResponse::default();
    let mut have_succeeded = true;
    for outcome in join_all(executions).await {
        let (command, has_succeeded) = outcome?;
        response.commands.push(command);
        have_succeeded &= has_succeeded;
    }

    if have_succeeded && let Some(measure) = &request.measure {
        match services
            .tags
            .measure_for_caller(&services.cluster, measure)
            .await
        {
            Ok(measured) => response.measured = Some(measured),
            Err(error) => response.measure_error = Some(error.to_wire()),
        }
    }

    Ok(response)
}

fn check_setpoints(setpoints: &[v1::SetSetpointRequest]) -> Result<(), ApiError> {
    if !(1..=SETPOINTS_MAX).contains(&setpoints.len()) {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!(
                "setpoints: expected 1 to {SETPOINTS_MAX}, got {}",
                setpoints.len()
            ),
        ));
    }

    let mut tags = BTreeSet::new();
    let mut ids = BTreeSet::new();
    for setpoint in setpoints {
        if !tags.insert(&setpoint.tag) || !ids.insert(request::id(&setpoint.id)?) {
            let message = format!(
                "setpoints: {:.200} repeats the tag or the id of another setpoint",
                setpoint.tag
            );
            return Err(ApiError::new(ErrorCode::BadRequest, message));
        }
    }

    Ok(())
}

async fn prepare(
    services: &Services,
    setpoint: v1::SetSetpointRequest,
) -> Result<Prepared<'_>, ApiError> {
    let slot = services.cluster.admit()?;
    services.commands.check_unit(&setpoint).await?;

    let (setpoint, origin) = request::setpoint(setpoint, clock::now())?;
    let id = setpoint.id;
    let tag = setpoint.tag.clone();
    let command = slot
        .authorize(Operation::Setpoint(setpoint).into_command(origin))
        .await?;
    Ok(Prepared {
        id,
        tag,
        slot,
        command,
    })
}

/// Commits a setpoint and waits for its end. Returns the command, and whether it has succeeded.
async fn execute(
    services: &Services,
    prepared: Prepared<'_>,
    until: Instant,
) -> Result<(v1::Command, bool), ApiError> {
    let Prepared {
        id,
        tag,
        slot,
        command,
    } = prepared;

    let record = match slot.propose(command).await?.reply {
        Ok(Reply::Command(record)) => record,
        Ok(_) => {
            return Err(ApiError::new(
                ErrorCode::Internal,
                "unexpected reply from the state machine to a command",
            ));
        }
        Err(rejection) => {
            let error = Some(ApiError::from(rejection).to_wire());
            let state = v1::CommandState::Rejected.into();
            return Ok((
                v1::Command {
                    id: id.to_string(),
                    tag: tag.to_string(),
                    state,
                    error,
                    ..Default::default()
                },
                false,
            ));
        }
    };

    let record = services
        .commands
        .wait_for(record, WaitLevel::Verified, until)
        .await;
    let command = services.commands.respond_with(&record);
    let has_succeeded = match record.state() {
        CommandState::Written => command.ends_when_written,
        state => state == CommandState::Verified,
    };
    Ok((command, has_succeeded))
}

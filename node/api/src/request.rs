//! Parses and validates the fields of client requests. Errors name the malformed field.

use crate::error::ApiError;
use labkeeper_machine::log_command::SetpointRequest;
use labkeeper_machine::{ActionRequest, ActionSender, RequestOrigin};
use labkeeper_model::{CommandId, ErrorCode, Revision, TagPath, Timestamp};
use labkeeper_proto::v1;
use std::time::Duration;
use tokio::time::Instant;

/// The deadline of a command if the client sets none.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(10);
/// How long to wait if the client sets no timeout.
const WAIT_DEFAULT: Duration = Duration::from_secs(5);
/// The longest wait that a client may request.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// Converts a requested wait to a deadline.
///
/// # Errors
/// Fails if the wait is longer than [`WAIT_MAX`].
pub fn wait_until(wait_ms_max: u32) -> Result<Instant, ApiError> {
    let wait = Duration::from_millis(wait_ms_max.into());
    if wait > WAIT_MAX {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!(
                "wait_ms_max is {wait_ms_max}, more than {}",
                WAIT_MAX.as_millis()
            ),
        ));
    }

    let wait = if wait.is_zero() { WAIT_DEFAULT } else { wait };
    Ok(Instant::now() + wait)
}

/// Parses a request id that the client generated.
pub fn id(text: &str) -> Result<CommandId, ApiError> {
    CommandId::parse(text).ok_or_else(|| {
        ApiError::new(
            ErrorCode::BadCommandId,
            format!("id: {text:?} is not a UUID"),
        )
    })
}

/// Parses a tag path.
pub fn tag(text: &str) -> Result<TagPath, ApiError> {
    TagPath::parse(text)
        .map_err(|error| ApiError::unknown_tag(text, format!("tag: {text:?}: {error}")))
}

fn deadline(unix_ms: i64, now: Timestamp) -> Timestamp {
    if unix_ms == 0 {
        now.saturating_add(DEADLINE_DEFAULT)
    } else {
        Timestamp::from_millis(unix_ms)
    }
}

fn bad_request(message: String) -> ApiError {
    ApiError::new(ErrorCode::BadRequest, message)
}

/// Parses a setpoint request. The default deadline counts from `now`.
pub fn setpoint(
    request: v1::SetSetpointRequest,
    now: Timestamp,
) -> Result<(SetpointRequest, RequestOrigin), ApiError> {
    let value = request
        .value
        .ok_or_else(|| bad_request("value: missing".into()))?;
    let parsed = SetpointRequest {
        id: id(&request.id)?,
        tag: tag(&request.tag)?,
        value: value
            .try_into()
            .map_err(|error| bad_request(format!("value: {error}")))?,
        expected_revision: request.expected_revision.map(Revision),
        deadline: deadline(request.deadline_unix_ms, now),
        ramp_per_s: request.ramp_per_s,
    };

    Ok((parsed, RequestOrigin::new(request.actor, request.reason)))
}

/// Parses an action request. The default deadline counts from `now`.
pub fn action(
    request: v1::RunActionRequest,
    now: Timestamp,
) -> Result<(ActionRequest, RequestOrigin), ApiError> {
    let parsed = ActionRequest {
        id: id(&request.id)?,
        tag: tag(&request.tag)?,
        value: request
            .value
            .map(TryInto::try_into)
            .transpose()
            .map_err(|error| bad_request(format!("value: {error}")))?,
        deadline: deadline(request.deadline_unix_ms, now),
        arguments: request.arguments_json,
        sender: ActionSender::Client,
    };

    Ok((parsed, RequestOrigin::new(request.actor, request.reason)))
}

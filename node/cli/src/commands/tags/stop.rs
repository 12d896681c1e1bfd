//! `labkeeper stop`: stops a tag's move, ramp or long action, and waits until the device is at
//! rest.

use crate::client::failure::Failure;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output};
use labkeeper_model::{ErrorCode, legacy_text};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use tokio::time::Instant;
use tonic::Response;

/// The wait of one request, in milliseconds. It is below the shortest timeout of an attempt.
const WAIT_MS: u32 = 500;

/// Stop a move, a ramp or a long action
///
/// Cancels the tag's open commands, and runs its stop action ahead of all other commands. No
/// control lock, hold or interlock blocks it. Fails if the device cannot be stopped, or is not at
/// rest within --timeout.
#[derive(Debug, clap::Args)]
pub(crate) struct StopArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the stop is refused or not confirmed in time, or if no node responds.
pub(crate) async fn run(args: StopArgs) -> Result<(), CliError> {
    let (how, actor) = (v1::RampSteer::Halt.into(), args.client.actor());
    let request = v1::SteerRampRequest {
        tag: args.tag,
        how,
        actor,
        reason: args.reason,
        wait_ms_max: WAIT_MS,
        id: new_id(),
    };
    let v1::SteerRampResponse {
        command: action,
        at_rest,
        ..
    } = steer(&Client::new(&args.client)?, &request).await?;
    let (output, tag) = (
        Output {
            json: args.client.json,
        },
        request.tag,
    );
    if output.json {
        let result = serde_json::json!({ "tag": tag, "command": action.map(|action| action.id), "at_rest": at_rest });
        return output.json(&result, JsonLayout::Document);
    }
    output.line(match (action, at_rest) {
        (Some(action), true) => format!("{tag}: stopped with {}", action.tag),
        (None, true) => format!("{tag}: no command is running, and the device is at rest"),
        (Some(action), false) => format!(
            "{tag}: the device has accepted {}; whether it is at rest is not known",
            action.tag
        ),
        (None, false) => format!(
            "{tag}: its ramp or action has ended; whether the device is at rest is not known"
        ),
    })
}

/// Sends a request, and repeats it for as long as the node reports an unconfirmed stop.
pub(super) async fn steer(
    client: &Client,
    request: &v1::SteerRampRequest,
) -> Result<v1::SteerRampResponse, CliError> {
    let until = Instant::now() + client.timeout();
    loop {
        let response = match send(client, request).await {
            Err(failure)
                if failure.code() == Some(ErrorCode::BadRequest)
                    && legacy_text::is_stop_unsupported(&failure.error.message) =>
            {
                return Err(stop_at_old_node(client, request).await);
            }
            response => response?,
        };
        if response.unconfirmed.is_empty() {
            return Ok(response);
        }
        if Instant::now() >= until {
            let (code, message) = (ErrorCode::NotStopped, response.unconfirmed);
            return Err(CliError::from_wire(&v1::Error {
                code: code.to_string(),
                message,
                remedy: code.remedy().to_owned(),
            }));
        }
    }
}

async fn send(
    client: &Client,
    request: &v1::SteerRampRequest,
) -> Result<v1::SteerRampResponse, Failure> {
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .steer_ramp(request.clone())
            .await
            .map(Response::into_inner)
    };
    client.call(Retry::Idempotent, call).await
}

/// Stops the tag's ramp, which is all that a node before version 0.4 can do.
async fn stop_at_old_node(client: &Client, request: &v1::SteerRampRequest) -> CliError {
    let outcome = match send(
        client,
        &v1::SteerRampRequest {
            how: v1::RampSteer::Stop.into(),
            ..request.clone()
        },
    )
    .await
    {
        Ok(_) => "its ramp is being stopped".to_owned(),
        Err(failure) => failure.error.message,
    };
    CliError::failed(
        ErrorCode::NotStopped,
        format!(
            "{} may still be moving: the node is too old to stop a device; {outcome}",
            request.tag
        ),
    )
}

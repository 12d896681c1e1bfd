//! Continues the wait of `set --wait` beyond the default timeout, for as long as the site allows
//! the setpoint to take.
//!
//! Each round lasts one timeout, so that a node that fails is noticed as soon as in any command.

use super::outcome::{self, CommandOutcome, RequestedCommand};
use super::typed_value;
use crate::client::{Client, ClientArgs};
use crate::commands::site::fetch_config;
use crate::error::CliError;
use crate::output::note;
use labkeeper_model::site::TagSpec;
use labkeeper_model::{TagPath, WaitLevel};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use std::time::Duration;
use tokio::time::Instant;

/// An owner sends a setpoint this often if the device does not confirm it.
const WRITES_MAX: u32 = 3;

/// Waits further for a setpoint whose wait has timed out. Returns any other outcome unchanged.
pub(super) async fn follow(
    args: &ClientArgs,
    client: &Client,
    request: &v1::SetSetpointRequest,
    level: WaitLevel,
    mut outcome: CommandOutcome,
) -> Result<CommandOutcome, CliError> {
    if !outcome.has_timed_out() {
        return Ok(outcome);
    }
    let Some(allowed) = allowed_time(args, &request.tag).await else {
        return Ok(outcome);
    };
    note(format!(
        "still waiting for {0}; Ctrl-C ends only the wait, and `labkeeper stop {0}` stops a ramp or a move",
        request.tag
    ));

    let requested = RequestedCommand {
        id: request.id.clone(),
        tag: request.tag.clone(),
        value: request.value.clone(),
    };
    // A query adds no entry to the log, which matters for a move that takes an hour.
    let query = async |channel, wait_ms_max| {
        let query = v1::GetCommandRequest {
            id: request.id.clone(),
            wait: request.wait,
            wait_ms_max,
        };
        let response = CommandServiceClient::new(channel)
            .get_command(query)
            .await?;
        Ok(response.into_inner().command)
    };

    let mut deadline = Instant::now() + allowed;
    while outcome.has_timed_out() && Instant::now() < deadline {
        let reading = typed_value::reading(client, &request.tag).await;
        let ramp = reading.and_then(|reading| reading.ramp);
        if ramp.as_ref().is_some_and(is_moving) {
            deadline = Instant::now() + client.timeout() + allowed;
        }

        let latest = outcome::send(client, &requested, level, &query).await?;
        // A failed query says nothing about the command, which is committed.
        if !latest.is_in_log() {
            note("the wait has ended, because no node reports the command's state");
            break;
        }
        outcome = latest;
    }
    Ok(outcome)
}

/// Checks whether a ramp has steps left. Its estimate reaches zero even if the device stalls.
pub(super) fn is_moving(ramp: &v1::Ramp) -> bool {
    ramp.state() == v1::RampState::Ramping && ramp.time_to_target_s.is_some_and(|left| left > 0.0)
}

/// Returns how long the owner may take to write and verify one value of the tag.
async fn allowed_time(args: &ClientArgs, tag: &str) -> Option<Duration> {
    let (_, site) = fetch_config(args).await.ok()?;
    let site = site?;
    let (device, tag) = site.tag(&TagPath::parse(tag).ok()?)?;

    let verify_timeout = match &tag.verify {
        Some(verify) => verify.timeout,
        None => TagSpec::default_verify_timeout(tag.done.is_some()),
    };
    Some((device.timeout + verify_timeout) * WRITES_MAX)
}

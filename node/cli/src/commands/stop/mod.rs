//! `labkeeper stop`: stops whatever it is given, and says what it has stopped.
//!
//! ```text
//! word ──► target ──┬─► tag, device, command id ──► tag: the stop of each tag
//!                   ├─► run, program ─────────────► runs stop
//!                   ├─► restore ──────────────────► preset stop
//!                   └─► work after an outage ─────► outage stop
//! ```

mod device;
pub(crate) mod tag;
mod target;

use super::tags::list_commands::CommandJson;
use super::tags::{outage, typed_value};
use super::{presets, runs};
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::JsonLayout;
use crate::output::reading::bad_response;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use target::Target;
use tokio::time::Instant;
use tonic::Response;

/// The wait of one request, in milliseconds. It is below the shortest timeout of an attempt.
const WAIT_MS: u32 = 500;

/// Stop a ramp, a move, an action, a device, a run or a restore
///
/// For a tag, it cancels the open commands, and calls the stop action ahead of all other commands.
/// No control lock, hold or interlock blocks that. Fails if the device cannot be stopped, or is not
/// at rest within --timeout. A device gets this for each tag that may be moving. A run executes
/// its cleanup. A name that could mean two things is refused.
#[derive(Debug, clap::Args)]
pub(crate) struct StopArgs {
    /// A tag, a device, a program, the number of a run, a preset that is being restored, the id of
    /// a command or a restore, or a name from `labkeeper outage`
    #[arg(value_name = "WHAT")]
    tag: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: StopArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;

    match target::find(&client, &args.client, &args.tag).await? {
        Target::Tag(tag) => stop_tag(&client, &args, &tag).await,
        Target::Device { path, tags } => device::stop(&client, &args, &path, tags).await,
        Target::Command(id) => stop_command(&client, &args, id).await,
        Target::Run(id) => runs::stop_run(id, args.reason, args.client).await,
        Target::Program(program) => runs::stop_program(program, args.reason, args.client).await,
        Target::Restore { id, .. } => {
            presets::stop_restore(Some(id), args.reason, &args.client).await
        }
        Target::PausedWork(name) => outage::stop(name, args.reason, args.client).await,
    }
}

async fn stop_tag(client: &Client, args: &StopArgs, tag: &str) -> Result<(), CliError> {
    let before = tag::look(client, tag).await;
    let stopped = tag::stop(client, args, tag, before).await?;

    let output = args.client.output();
    if output.json {
        return output.json(&stopped.json(), JsonLayout::Document);
    }
    output.line(stopped.describe())
}

/// Stops one command, and leaves the later commands of its tag alone.
async fn stop_command(client: &Client, args: &StopArgs, id: String) -> Result<(), CliError> {
    let mut command = fetch_command(client, &id, 0).await?;

    let is_setpoint = command.kind() != v1::CommandKind::Action;
    if is_setpoint {
        // The device may still be moving to a setpoint whose command has ended.
        let reading = typed_value::reading(client, &command.tag).await;
        let setpoint = reading.and_then(|reading| reading.setpoint);
        let is_latest = setpoint.is_some_and(|setpoint| setpoint.command_id == command.id);
        if is_latest || tag::is_open(command.state()) {
            return stop_tag(client, args, &command.tag).await;
        }
    }

    let was_open = tag::is_open(command.state());
    if was_open {
        command = stop_action(client, args, id).await?;
    }

    let output = args.client.output();
    let tag = command.tag.clone();
    let is_stopped = was_open && command.state() == v1::CommandState::Cancelled;
    let command = CommandJson::try_from(command)?;
    if output.json {
        return output.json(&command, JsonLayout::Document);
    }
    if is_stopped {
        return output.line(format!("{tag}: stopped the action"));
    }
    output.line(format!(
        "{tag}: nothing was stopped, because this command has ended as {}; `labkeeper stop {tag}` stops the tag",
        command.state
    ))
}

/// Asks an action to stop, and waits until it has ended.
async fn stop_action(
    client: &Client,
    args: &StopArgs,
    id: String,
) -> Result<v1::Command, CliError> {
    let request = v1::CancelCommandRequest {
        id,
        actor: args.client.actor(),
        reason: args.reason.clone(),
    };
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .cancel_command(request.clone())
            .await
            .map(drop)
    };
    client.call(Retry::Idempotent, call).await?;

    let until = Instant::now() + client.timeout();
    loop {
        let command = fetch_command(client, &request.id, WAIT_MS).await?;
        let problem = match command.state() {
            v1::CommandState::Unknown => "its outcome is unknown",
            state if !tag::is_open(state) => return Ok(command),
            _ if Instant::now() >= until => "it was asked to stop, but has not ended yet",
            _ => continue,
        };
        let message = format!("{} may still be running: {problem}", command.tag);
        return Err(CliError::failed(ErrorCode::NotStopped, message));
    }
}

async fn fetch_command(
    client: &Client,
    id: &str,
    wait_ms_max: u32,
) -> Result<v1::Command, CliError> {
    let request = v1::GetCommandRequest {
        id: id.to_owned(),
        wait: v1::WaitLevel::Written.into(),
        wait_ms_max,
    };
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .get_command(request.clone())
            .await
            .map(Response::into_inner)
    };
    let response = client.call(Retry::Idempotent, call).await?;
    response
        .command
        .ok_or_else(|| bad_response(&"missing command"))
}

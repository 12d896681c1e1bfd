//! `labkeeper cancel`: cancels a command that has not started yet.

use super::list_commands::CommandJson;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::JsonLayout;
use crate::output::reading::bad_response;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use tonic::Response;

/// Cancel a command that has not started yet
///
/// A long action that has started is asked to stop. `labkeeper stop` also waits until it has ended.
#[derive(Debug, clap::Args)]
pub(crate) struct CancelArgs {
    /// UUID of the command, as shown by `labkeeper commands --json`
    id: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the command is unknown, has started or has finished, or if no node responds.
pub(crate) async fn run(args: CancelArgs) -> Result<(), CliError> {
    let request = v1::CancelCommandRequest {
        id: args.id,
        actor: args.client.actor(),
        reason: args.reason,
    };

    // Cancelling is idempotent.
    let response = Client::new(&args.client)?
        .call(Retry::Idempotent, async |channel, _| {
            CommandServiceClient::new(channel)
                .cancel_command(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;
    let command = CommandJson::try_from(
        response
            .command
            .ok_or_else(|| bad_response(&"missing command"))?,
    )?;

    let output = args.client.output();
    if output.json {
        output.json(&command, JsonLayout::Document)
    } else {
        output.line(command.describe())
    }
}

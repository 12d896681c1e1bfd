//! The two-person rule: `labkeeper countersign` for the second user, and the first user's wait for
//! the countersignature.

use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::value;
use crate::output::{JsonLayout, note};
use labkeeper_model::ErrorCode;
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use serde::Serialize;
use std::time::Duration;
use tonic::Response;

/// How often the first user's command polls for the countersignature. The delay is too short to
/// notice.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Approve a write that another user has selected (two-person rule)
///
/// Required for tags with `two_person = true`. You must have logged in with your password within
/// the last 5 minutes.
#[derive(Debug, clap::Args)]
pub(crate) struct CountersignArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Value that you approve [default for an action: true or 1]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Treat VALUE as text, even if it looks like a number or a boolean
    #[arg(long, requires = "value")]
    text: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// The JSON output of `countersign`. Its keys are stable.
#[derive(Serialize)]
struct CountersignJson {
    id: String,
    tag: String,
    value: serde_json::Value,
    selected_by: String,
}

/// Runs the command.
///
/// # Errors
/// Fails if the tag is not selected or is selected for another value, if the caller may not
/// countersign, or if no node responds.
pub(crate) async fn run(
    CountersignArgs {
        tag,
        value,
        text,
        client,
    }: CountersignArgs,
) -> Result<(), CliError> {
    let output = client.output();
    let client = Client::new(&client)?;
    let not_selected =
        || CliError::failed(ErrorCode::StaleSelection, format!("{tag} is not selected"));
    let selection = explain(&client, &tag)
        .await?
        .selection
        .ok_or_else(not_selected)?;

    let approved = super::typed_value::parse_optional(&client, &tag, value, text).await;
    let request = v1::CountersignSelectionRequest {
        id: selection.id.clone(),
        tag: tag.clone(),
        value: approved.as_ref().map(Into::into),
    };
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .countersign_selection(request.clone())
            .await
            .map(Response::into_inner)
    };
    client.call(Retry::Idempotent, call).await?;

    let selected = value_opt(selection.value).map_err(|error| bad_response(&error))?;
    if output.json {
        let value = value::to_json(selected.as_ref());
        return output.json(
            &CountersignJson {
                id: selection.id,
                tag,
                value,
                selected_by: selection.actor,
            },
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "countersigned: {} may write {} to {tag}",
        selection.actor,
        value::to_text(selected.as_ref())
    ))
}

/// Waits until a selection is countersigned.
pub(crate) async fn wait_for_countersignature(
    client: &Client,
    tag: &str,
    id: &str,
    value: &str,
) -> Result<(), CliError> {
    note(format!(
        "waiting for a second user to run: labkeeper countersign {tag} {value}"
    ));

    while let Some(selection) = explain(client, tag)
        .await?
        .selection
        .filter(|selection| selection.id.eq_ignore_ascii_case(id))
    {
        if !selection.countersigned_by.is_empty() {
            note(format!("countersigned by {}", selection.countersigned_by));
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    Err(CliError::failed(
        ErrorCode::CountersignatureNeeded,
        format!("the selection of {tag} ended before it was countersigned; nothing was sent"),
    ))
}

async fn explain(client: &Client, tag: &str) -> Result<v1::ExplainTagResponse, CliError> {
    let request = v1::ExplainTagRequest {
        tag: tag.to_owned(),
        actor: String::new(),
    };
    let call = async |channel, _| {
        InterlockServiceClient::new(channel)
            .explain_tag(request.clone())
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?)
}

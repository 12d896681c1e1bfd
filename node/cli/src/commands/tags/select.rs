//! Select before operate: `labkeeper select`, and the `--select` option of `set` and `run`.
//!
//! ```text
//!   select ──► show the planned write ──► prompt: y ──► send the command with the same id
//!     '─ rejected: nothing is sent            '── n ──► cancel the selection, nothing is sent
//! ```

use super::countersign;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::prompt;
use crate::output::reading::{Reading, bad_response};
use crate::output::value;
use crate::output::{JsonLayout, note};
use labkeeper_host::clock;
use labkeeper_model::{ErrorCode, Timestamp, Value};
use labkeeper_proto::convert::value_opt;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use serde::Serialize;
use tonic::Response;

/// Reserve a tag for a specific write (select before operate)
///
/// Prints the id for the command that follows: `labkeeper set TAG VALUE --id ID` or
/// `labkeeper call TAG --id ID`. No other client can write to the tag until the selection is used,
/// is cancelled or expires.
#[derive(Debug, clap::Args)]
pub(crate) struct SelectArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Value to write [default for an action: true or 1]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Treat VALUE as text, even if it looks like a number or a boolean
    #[arg(long, requires = "value")]
    text: bool,
    /// Cancel the selection with this id
    #[arg(long, value_name = "UUID", conflicts_with_all = ["value", "id"])]
    drop: Option<String>,
    /// UUID for the command that follows [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The select-before-operate options of `set` and `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct SelectOptions {
    /// Select the tag, show the planned write and prompt for confirmation before sending it
    #[arg(long)]
    select: bool,
    /// Do not prompt for confirmation
    #[arg(long, requires = "select")]
    yes: bool,
}

/// The JSON output of `select`. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct SelectJson {
    id: String,
    tag: String,
    value: serde_json::Value,
    until: String,
}

/// Runs the command.
///
/// # Errors
/// Fails if the command would be rejected, another client has selected the tag, or no node
/// responds.
pub(crate) async fn run(args: SelectArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let actor = args.client.actor();

    if let Some(id) = args.drop {
        deselect(
            &client,
            v1::DeselectTagRequest {
                id,
                tag: args.tag,
                actor,
            },
        )
        .await?;
        return if output.json {
            Ok(())
        } else {
            output.line("selection cancelled")
        };
    }

    let requested =
        super::typed_value::parse_optional(&client, &args.tag, args.value, args.text).await;
    let id = args.id.unwrap_or_else(new_id);
    let value = requested.as_ref().map(Into::into);
    let request = v1::SelectTagRequest {
        id,
        tag: args.tag,
        value,
        actor,
        client: client_name(),
    };
    let selection = select(&client, &request).await?;

    if output.json {
        let value = value::to_json(selection.value.as_ref());
        let until = value::time(selection.until);
        return output.json(
            &SelectJson {
                id: request.id,
                tag: request.tag,
                value,
                until,
            },
            JsonLayout::Document,
        );
    }

    let value = value::to_text(selection.value.as_ref());
    let until = value::time(selection.until);
    if selection.needs_countersignature {
        note(format!(
            "a second user must approve first: labkeeper countersign {} {value}",
            request.tag
        ));
    }
    output.line(format!(
        "{} is selected for {value} until {until}; the command id is {}",
        request.tag, request.id
    ))
}

struct Selection {
    value: Option<Value>,
    until: Timestamp,
    needs_countersignature: bool,
}

impl SelectOptions {
    /// With `--select`, selects the tag and prompts for confirmation. Returns whether the command
    /// should be sent.
    ///
    /// # Errors
    /// Fails if the command would be rejected, another client has selected the tag, there is no
    /// terminal for the prompt, or no node responds.
    pub(crate) async fn select_and_confirm(
        &self,
        client: &Client,
        target: SelectTarget<'_>,
    ) -> Result<bool, CliError> {
        if !self.select {
            return Ok(true);
        }
        if !self.yes && !prompt::can_prompt() {
            let message = "--select prompts for confirmation, but standard input is not a terminal";
            return Err(CliError::usage(
                ErrorCode::BadRequest,
                message,
                "pass --yes to confirm",
            ));
        }

        let SelectTarget {
            id,
            tag,
            value,
            actor,
        } = target;
        let id = id.to_owned();
        let tag = tag.to_owned();
        let actor = actor.to_owned();
        let request = v1::SelectTagRequest {
            id,
            tag,
            value,
            actor,
            client: client_name(),
        };
        let selection = select(client, &request).await?;

        let current = match current_reading(client, &request.tag).await {
            Ok(current) => current,
            Err(error) => {
                deselect(client, deselect_request(&request)).await?;
                return Err(error);
            }
        };

        note(format!(
            "{current}; about to write {}, selected until {}",
            value::to_text(selection.value.as_ref()),
            value::time(selection.until)
        ));
        crate::commands::logbook::print_pinned_notes(client, &[request.tag.as_str()]).await;

        if self.yes || prompt::ask_yes_no("continue?")? {
            if selection.needs_countersignature {
                countersign::wait_for_countersignature(
                    client,
                    &request.tag,
                    &request.id,
                    &value::to_text(selection.value.as_ref()),
                )
                .await?;
            }
            return Ok(true);
        }

        deselect(client, deselect_request(&request)).await?;
        note("nothing was sent");
        Ok(false)
    }
}

/// The write for which a tag is selected.
pub(crate) struct SelectTarget<'a> {
    pub(crate) id: &'a str,
    pub(crate) tag: &'a str,
    pub(crate) value: Option<v1::Value>,
    pub(crate) actor: &'a str,
}

fn deselect_request(request: &v1::SelectTagRequest) -> v1::DeselectTagRequest {
    v1::DeselectTagRequest {
        id: request.id.clone(),
        tag: request.tag.clone(),
        actor: request.actor.clone(),
    }
}

async fn select(client: &Client, request: &v1::SelectTagRequest) -> Result<Selection, CliError> {
    // Selecting is idempotent for the same id.
    let response = client
        .call(Retry::Idempotent, async |channel, _| {
            CommandServiceClient::new(channel)
                .select_tag(request.clone())
                .await
                .map(Response::into_inner)
        })
        .await?;

    let value = value_opt(response.value).map_err(|error| bad_response(&error))?;
    Ok(Selection {
        value,
        until: Timestamp::from_millis(response.until_unix_ms),
        needs_countersignature: response.needs_countersignature,
    })
}

async fn deselect(client: &Client, request: v1::DeselectTagRequest) -> Result<(), CliError> {
    let call = async |channel, _| {
        CommandServiceClient::new(channel)
            .deselect_tag(request.clone())
            .await
            .map(Response::into_inner)
    };
    client.call(Retry::Idempotent, call).await?;
    Ok(())
}

/// Returns the tag's current reading, formatted like a row of `get`.
async fn current_reading(client: &Client, tag: &str) -> Result<String, CliError> {
    let request = v1::GetTagsRequest {
        selectors: vec![tag.to_owned()],
        linearizable: false,
        ..Default::default()
    };
    let call = async |channel, _| {
        TagServiceClient::new(channel)
            .get_tags(request.clone())
            .await
            .map(Response::into_inner)
    };
    let tags = client.call(Retry::Idempotent, call).await?.tags;

    let first = tags
        .into_iter()
        .next()
        .ok_or_else(|| bad_response(&"missing reading"))?;
    Ok(Reading::try_from(first)?
        .row(clock::now())
        .into_iter()
        .filter(|cell| !cell.is_empty())
        .collect::<Vec<_>>()
        .join("  "))
}

/// Returns the name of this process, as shown to other clients that try to write to the tag.
fn client_name() -> String {
    format!("labkeeper {}", std::process::id())
}

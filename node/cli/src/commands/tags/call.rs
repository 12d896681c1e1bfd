//! `labkeeper run`: runs an action at most once, and waits until it reaches the requested wait
//! level.
//!
//! The action gets its id before the first attempt. Repeating the command line runs a new action.
//! Repeating it with the same `--id` only returns the outcome of the first one.

use super::outcome::{self, RequestedCommand, Wait};
use super::select::{SelectOptions, SelectTarget};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::Output;
use labkeeper_model::{ErrorCode, WaitLevel};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use std::sync::atomic::{AtomicBool, Ordering};

/// The longest wait of one request, in milliseconds. An action reports its progress at most once a
/// second.
const WAIT_MS_MAX: u32 = 1_000;

/// Run an action, at most once
///
/// An action is a tag whose write must not be repeated, such as starting a run. Exits with status 0
/// only if the --wait level was reached. If it is not known whether the action was executed, it
/// ends as `unknown` and is never sent again.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Value to write [default: true or 1, unless the action needs a value]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Treat VALUE as text, even if it looks like a number or a boolean
    #[arg(long, requires = "value")]
    text: bool,
    /// Named argument for an action of a Python driver; VALUE is JSON, or else text; may be
    /// repeated
    #[arg(long = "arg", value_name = "NAME=VALUE", value_parser = parse_argument, conflicts_with = "value")]
    arguments: Vec<(String, serde_json::Value)>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    /// State to wait for
    #[arg(long, value_enum, default_value_t = Wait::Written)]
    wait: Wait,
    /// UUID of the command; repeat an earlier one to get its outcome [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    #[command(flatten)]
    selection: SelectOptions,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the action is rejected, does not reach the wait level in time, or no node responds.
pub(crate) async fn run(args: RunArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let level = WaitLevel::from(args.wait);
    let value = super::typed_value::parse_optional(&client, &args.tag, args.value, args.text).await;
    let arguments_json = arguments_json(&client, &args.tag, &args.arguments).await?;
    let mut request = v1::RunActionRequest {
        arguments_json,
        id: args.id.unwrap_or_else(new_id),
        tag: args.tag,
        value: value.as_ref().map(Into::into),
        deadline_unix_ms: 0,
        wait: v1::WaitLevel::from(level).into(),
        wait_ms_max: 0,
        actor: args.client.actor(),
        reason: args.reason,
        messaging: Some(v1::Messaging {
            is_cast: level == WaitLevel::Committed,
            ..v1::Messaging::default()
        }),
    };
    let target = SelectTarget {
        id: &request.id,
        tag: &request.tag,
        value: request.value.clone(),
        actor: &request.actor,
    };
    if !args.selection.select_and_confirm(&client, target).await? {
        return Ok(());
    }

    // The wait for a confirmation or a second user must not use up the deadline.
    let deadline = crate::commands::cluster::site_time::after(&client, client.timeout()).await;
    request.deadline_unix_ms = deadline.as_millis();

    let requested = RequestedCommand {
        id: request.id.clone(),
        tag: request.tag.clone(),
        value: request.value.clone(),
    };
    let is_committed = AtomicBool::new(false);
    let call = async |channel, wait_ms_max: u32| {
        let (mut service, wait_ms_max) = (
            CommandServiceClient::new(channel),
            wait_ms_max.min(WAIT_MS_MAX),
        );
        // A query adds no entry to the log, which matters for an action that runs for hours.
        if is_committed.load(Ordering::Relaxed) {
            let query = v1::GetCommandRequest {
                id: request.id.clone(),
                wait: request.wait,
                wait_ms_max,
            };
            if let Ok(response) = service.get_command(query).await {
                return Ok(response.into_inner().command);
            }
        }
        let command = service
            .run_action(v1::RunActionRequest {
                wait_ms_max,
                ..request.clone()
            })
            .await?
            .into_inner()
            .command;
        is_committed.store(true, Ordering::Relaxed);
        Ok(command)
    };
    outcome::send(&client, &requested, level, call)
        .await?
        .with_retry_advice(&client)
        .await
        .print(Output {
            json: args.client.json,
        })
}

/// Parses `NAME=VALUE`. A value that is not valid JSON is a text.
fn parse_argument(text: &str) -> Result<(String, serde_json::Value), String> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("write it as NAME=VALUE, like exposure=0.5")?;
    Ok((
        name.to_owned(),
        serde_json::from_str(value).unwrap_or_else(|_| value.into()),
    ))
}

/// Returns the arguments as a JSON object, or an empty text if there are none.
///
/// A node of version 0.2 would run the action without its arguments. Such a node lists no
/// parameters, so the tag is read first.
async fn arguments_json(
    client: &Client,
    tag: &str,
    arguments: &[(String, serde_json::Value)],
) -> Result<String, CliError> {
    if arguments.is_empty() {
        return Ok(String::new());
    }
    let bad_request = |message: String, remedy: &str| {
        CliError::from_wire(&v1::Error {
            code: ErrorCode::BadRequest.to_string(),
            message,
            remedy: remedy.to_owned(),
        })
    };
    let object: serde_json::Map<String, serde_json::Value> = arguments.iter().cloned().collect();
    if object.len() < arguments.len() {
        return Err(bad_request(
            "two --arg options have the same name".to_owned(),
            "Give each argument once.",
        ));
    }
    let request = v1::GetTagsRequest {
        selectors: vec![tag.to_owned()],
        ..Default::default()
    };
    let call = async |channel, _| {
        TagServiceClient::new(channel)
            .get_tags(request.clone())
            .await
            .map(tonic::Response::into_inner)
    };
    if client
        .call(Retry::Idempotent, call)
        .await?
        .tags
        .iter()
        .any(|reading| reading.parameters.is_empty())
    {
        let remedy = "Pass a plain value, or generate the tags of the Python driver with `labkeeper driver tags`.";
        return Err(bad_request(
            format!("{tag} takes no named arguments"),
            remedy,
        ));
    }
    Ok(serde_json::Value::Object(object).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn argument_is_json_or_else_text() {
        for (text, value) in [
            ("a=0.5", json!(0.5)),
            ("a=[1, 2]", json!([1, 2])),
            ("a=x=y", json!("x=y")),
            (r#"a="1""#, json!("1")),
        ] {
            assert_eq!(parse_argument(text), Ok(("a".to_owned(), value)));
        }
        assert!(parse_argument("a").is_err() && parse_argument("=1").is_err());
    }
}

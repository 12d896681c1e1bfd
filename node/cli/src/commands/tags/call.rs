//! `labkeeper call`: calls an action at most once, and waits until it reaches the requested wait
//! level.
//!
//! The action gets its id before the first attempt. Repeating the command line calls it again.
//! Repeating it with the same `--id` only returns the outcome of the first one.

use super::outcome::{self, RequestedCommand, Wait};
use super::select::{SelectOptions, SelectTarget};
use super::{action_argument, typed_value};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use labkeeper_model::site::ActionParameter;
use labkeeper_model::{ErrorCode, Value, WaitLevel};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use std::sync::atomic::{AtomicBool, Ordering};

/// The longest wait of one request, in milliseconds. An action reports its progress at most once a
/// second.
const WAIT_MS_MAX: u32 = 1_000;

/// Call an action of a device, at most once
///
/// An action is a tag whose write must not be repeated, such as opening a shutter. Exits with status 0
/// only if the --wait level was reached. If it is not known whether the action was executed, it
/// ends as `unknown` and is never sent again.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Tag as segment/device/tag
    tag: String,
    /// Value to write [default: the default of the action's parameter, or else true or 1]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Treat VALUE as text, even if it looks like a number or a boolean
    #[arg(long, requires = "value")]
    text: bool,
    /// Named argument for an action of a Python driver; VALUE is read by the parameter's type, and
    /// a list is JSON; may be repeated
    #[arg(long = "arg", value_name = "NAME=VALUE", value_parser = split_argument, conflicts_with = "value")]
    arguments: Vec<(String, String)>,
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
    let value = parse_value(&client, &args.tag, args.value, args.text).await?;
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
        let mut service = CommandServiceClient::new(channel);
        let wait_ms_max = wait_ms_max.min(WAIT_MS_MAX);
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
        .print(args.client.output())
}

fn split_argument(text: &str) -> Result<(String, String), String> {
    let (name, value) = text
        .split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or("write it as NAME=VALUE, like exposure=0.5")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn bad_request(message: String, remedy: &str) -> CliError {
    CliError::from_wire(&v1::Error {
        code: ErrorCode::BadRequest.to_string(),
        message,
        remedy: remedy.to_owned(),
    })
}

/// Parses the value of the action's tag. It stays a text if the tag is one.
async fn parse_value(
    client: &Client,
    tag: &str,
    text: Option<String>,
    is_text: bool,
) -> Result<Option<Value>, CliError> {
    let Some(text) = text else {
        return Ok(None);
    };
    let reading = typed_value::reading(client, tag).await;

    // A 1 would be read as true, and the method would get its defaults instead of that number.
    let names = reading.as_ref().map(named_parameters).unwrap_or_default();
    if !names.is_empty() && text != "true" {
        return Err(bad_request(
            format!("{tag} takes only named arguments: {}", names.join(", ")),
            "Pass each one as --arg NAME=VALUE.",
        ));
    }

    let has_text_type = reading.is_some_and(|reading| reading.r#type.starts_with("string"));

    let value = typed_value::parse(client, tag, text, is_text || has_text_type).await;
    Ok(Some(value))
}

/// Returns the parameters of a Python action whose tag passes no value to its method.
fn named_parameters(reading: &v1::TagReading) -> Vec<String> {
    let is_flag = match reading.signature.as_slice() {
        [only] => only.r#type == "bool" && only.choices.is_empty(),
        _ => false,
    };
    if is_flag || reading.r#type != "bool" {
        return Vec::new();
    }

    let parameters = reading.signature.iter();
    parameters.map(|parameter| parameter.name.clone()).collect()
}

/// Returns the arguments as a JSON object, or an empty text if there are none.
///
/// The tag is read first, for the types of its parameters. A node of version 0.2 lists no
/// parameters, and would call the action without its arguments.
async fn arguments_json(
    client: &Client,
    tag: &str,
    arguments: &[(String, String)],
) -> Result<String, CliError> {
    if arguments.is_empty() {
        return Ok(String::new());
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
    let readings = client.call(Retry::Idempotent, call).await?.tags;
    if readings.iter().any(|reading| reading.parameters.is_empty()) {
        let remedy = "Pass a plain value, or generate the tags of the Python driver with `labkeeper driver tags`.";
        return Err(bad_request(
            format!("{tag} takes no named arguments"),
            remedy,
        ));
    }

    let signature: Vec<ActionParameter> = readings
        .into_iter()
        .flat_map(|reading| reading.signature)
        .filter_map(|parameter| parameter.try_into().ok())
        .collect();
    let mut object = serde_json::Map::new();
    for (name, text) in arguments {
        let parameter = signature.iter().find(|parameter| parameter.name == *name);
        let value = action_argument::parse(parameter, text).map_err(|problem| {
            bad_request(format!("{tag}: {problem}"), "Correct that --arg option.")
        })?;

        if object.insert(name.clone(), value).is_some() {
            return Err(bad_request(
                "two --arg options have the same name".to_owned(),
                "Give each argument once.",
            ));
        }
    }
    Ok(serde_json::Value::Object(object).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_value_reaches_only_a_parameter_of_the_tags_type() {
        let names = |tag_type: &str, parameter_type: &str| {
            let parameter = v1::ActionParameter {
                name: "x".to_owned(),
                r#type: parameter_type.to_owned(),
                ..Default::default()
            };
            named_parameters(&v1::TagReading {
                r#type: tag_type.to_owned(),
                signature: vec![parameter],
                ..Default::default()
            })
        };

        assert_eq!(names("bool", "duration"), ["x"]);
        assert!(names("bool", "bool").is_empty());
        assert!(names("f64", "f64").is_empty());
    }

    #[test]
    fn argument_is_a_name_and_a_text() {
        let expected = ("a".to_owned(), "x=y".to_owned());
        assert_eq!(split_argument("a=x=y"), Ok(expected));
        assert!(split_argument("a").is_err() && split_argument("=1").is_err());
    }
}

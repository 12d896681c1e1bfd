//! Starts a run, and waits for its end.

use super::{fetch, fetch_programs, list, service};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::tags::select::{SelectOptions, SelectTarget};
use crate::commands::tags::typed_value::switch_state;
use crate::error::CliError;
use crate::output::{JsonLayout, note, value};
use labkeeper_model::{ErrorCode, Value};
use labkeeper_proto::v1;
use std::time::Duration;
use tonic::Response;

/// How often a wait reads the record. A user does not notice a shorter delay.
const POLL_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct StartArgs {
    /// SEGMENT/DEVICE of the program
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    program: String,
    /// Parameters for this run; the others take the values of their tags at its start
    #[arg(value_name = "NAME=VALUE")]
    parameters: Vec<String>,
    /// Label of the run, such as the name of the sample
    #[arg(long, default_value = "")]
    label: String,
    /// Queue the run if the program is busy or its queue is paused; otherwise a busy program
    /// refuses it
    #[arg(long)]
    queue: bool,
    /// Wait until the run has ended; exit with 1 unless it is done
    #[arg(long)]
    wait: bool,
    /// UUID of the request; repeat an earlier one to get its run [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    selection: SelectOptions,
    #[command(flatten)]
    client: ClientArgs,
}

/// Parses `NAME=VALUE` arguments by the types of the program's parameters, so that `sample=007`
/// stays a text.
pub(super) fn parse_parameters(
    arguments: &[String],
    program: &v1::ProgramInfo,
) -> Result<Vec<v1::RunParameter>, CliError> {
    let parse = |argument: &String| {
        let malformed = || {
            CliError::usage(
                ErrorCode::BadRequest,
                format!("{argument:?} is not a parameter"),
                "write it as NAME=VALUE",
            )
        };
        let (name, text) = argument.split_once('=').ok_or_else(malformed)?;

        let value = match program.parameters.iter().find(|known| known.name == name) {
            Some(known)
                if known.r#type.starts_with("string")
                    || known.choices.iter().any(|choice| choice == text) =>
            {
                Value::Text(text.to_owned())
            }
            Some(known) if known.r#type == "bool" => {
                switch_state(text).map_or_else(|| value::parse(text), Value::Bool)
            }
            _ => value::parse(text),
        };
        Ok(v1::RunParameter {
            name: name.to_owned(),
            value: Some((&value).into()),
            unit: String::new(),
        })
    };

    arguments.iter().map(parse).collect()
}

pub(super) async fn start(args: StartArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let program = fetch_programs(&client, args.program.clone())
        .await?
        .pop()
        .unwrap_or_default();
    let request = v1::StartRunRequest {
        request_id: args.id.unwrap_or_else(new_id),
        program: args.program,
        label: args.label,
        parameters: parse_parameters(&args.parameters, &program)?,
        queue: args.queue,
        actor: args.client.actor(),
        reason: args.reason,
        ..Default::default()
    };

    let tag = format!("{}/{}/running", program.segment, program.program);
    let target = SelectTarget {
        id: &request.request_id,
        tag: &tag,
        value: Some((&Value::Bool(true)).into()),
        actor: &request.actor,
    };
    if !args.selection.select_and_confirm(&client, target).await? {
        return Ok(());
    }

    let call = async |channel, _| {
        service(channel)
            .start_run(request.clone())
            .await
            .map(Response::into_inner)
    };
    let run = client
        .call(Retry::Idempotent, call)
        .await?
        .run
        .unwrap_or_default();

    if args.wait {
        wait(&args.client, run.id).await
    } else {
        print_state(&args.client, &run)
    }
}

/// Prints the state of a run after a change.
pub(super) fn print_state(args: &ClientArgs, run: &v1::RunRecord) -> Result<(), CliError> {
    let output = args.output();
    if output.json {
        output.json(&list::to_json(run), JsonLayout::Document)
    } else {
        output.line(describe_state(run))
    }
}

fn describe_state(run: &v1::RunRecord) -> String {
    let state = format!("run {} is {}", run.id, list::state(run));
    // For another ending, the error of `wait` has the message.
    if run.state == "done" && !run.message.is_empty() {
        return format!("{state}: {}", run.message);
    }
    if run.pause_cause.is_empty() {
        return state;
    }

    format!(
        "{state}: {}; continue with `labkeeper runs resume {}/{}`",
        run.pause_cause, run.segment, run.program
    )
}

pub(super) async fn wait(args: &ClientArgs, id: u64) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let mut shown = String::new();

    let run = loop {
        let run = fetch(&client, id).await?;
        if run.ended_unix_ns.is_some() {
            break run;
        }

        let state = describe_state(&run);
        if state != shown {
            note(&state);
            shown = state;
        }
        tokio::time::sleep(POLL_EVERY).await;
    };

    print_state(args, &run)?;
    if run.state == "done" {
        return Ok(());
    }

    let cause = if run.message.is_empty() {
        String::new()
    } else {
        format!(": {}", run.message)
    };
    Err(CliError::failed(
        ErrorCode::RunNotDone,
        format!("run {id} has ended as {}{cause}", run.state),
    ))
}

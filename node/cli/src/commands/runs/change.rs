//! Stops, edits and deletes runs, and pauses and resumes queues.

use super::start::{parse_parameters, print_state};
use super::{fetch, fetch_programs, service};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::tags::get::fetch_wire;
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::{JsonLayout, Output, note, value};
use labkeeper_machine::run_records::DELETED_RUNS_MAX;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use serde_json::json;
use tonic::Response;

#[derive(Debug, clap::Args)]
pub(super) struct StopArgs {
    /// Id of the run
    id: u64,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct EditArgs {
    /// Id of the run
    id: u64,
    /// Parameters to add or replace
    #[arg(value_name = "NAME=VALUE", required_unless_present_any = ["label", "position"])]
    parameters: Vec<String>,
    /// New label
    #[arg(long)]
    label: Option<String>,
    /// New place in the queue; 1 is next
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    position: Option<u32>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct PauseArgs {
    /// SEGMENT/DEVICE of the program
    program: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(super) struct DeleteArgs {
    /// Ids of the runs
    #[arg(required = true)]
    ids: Vec<u64>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

/// Stops a run for `labkeeper stop`.
pub(crate) async fn stop_run(id: u64, reason: String, client: ClientArgs) -> Result<(), CliError> {
    stop(StopArgs { id, reason, client }).await
}

/// Stops the current run of a program. The site then pauses its queue.
pub(crate) async fn stop_program(
    program: String,
    reason: String,
    args: ClientArgs,
) -> Result<(), CliError> {
    let client = Client::new(&args)?;
    let found = fetch_programs(&client, program.clone()).await?.pop();
    let info = found.unwrap_or_default();
    if let Some(run) = info.current {
        return stop_run(run.id, reason, args).await;
    }

    // A program with an old runtime has no records of its runs.
    let switch = format!("{program}/running");
    let readings = fetch_wire(&client, std::slice::from_ref(&switch), true).await?;
    let on = v1::Value::from(&labkeeper_model::Value::Bool(true));
    let is_on = |reading: &v1::TagReading| {
        let sample = reading.sample.as_ref();
        sample.is_some_and(|sample| sample.value.as_ref() == Some(&on))
    };
    if readings.iter().any(is_on) {
        return Err(CliError::failed_with(
            ErrorCode::NotStopped,
            format!("{program} may be running, but the site has no record of that run"),
            &format!("stop it with `labkeeper set {switch} false`"),
        ));
    }
    if !info.queue.is_empty() && info.pause_cause.is_empty() {
        return Err(CliError::failed_with(
            ErrorCode::NotStopped,
            format!("{program} has no run under way, but a queued run is about to start"),
            &format!("pause the queue with `labkeeper runs pause {program}`, and stop it again"),
        ));
    }

    let output = args.output();
    if output.json {
        return output.json(
            &json!({ "program": program, "id": null }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "{program}: nothing was stopped, because no run is under way"
    ))
}

pub(super) async fn stop(args: StopArgs) -> Result<(), CliError> {
    let request = v1::StopRunRequest {
        id: args.id,
        actor: args.client.actor(),
        reason: args.reason,
    };
    let call = async |channel, _| {
        service(channel)
            .stop_run(request.clone())
            .await
            .map(Response::into_inner)
    };
    let run = Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?
        .run
        .unwrap_or_default();

    if run.ended_unix_ns.is_none() && !args.client.json {
        return Output { json: false }.line(format!(
            "run {0} is stopping ({1}/{2}); `labkeeper runs wait {0}` waits for its cleanup",
            run.id, run.segment, run.program
        ));
    }
    print_state(&args.client, &run)
}

pub(super) async fn edit(args: EditArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let mut program = v1::ProgramInfo::default();
    if !args.parameters.is_empty() {
        program = fetch_programs(&client, fetch(&client, args.id).await?.program)
            .await?
            .pop()
            .unwrap_or_default();
    }

    let request = v1::EditRunRequest {
        id: args.id,
        label: args.label,
        parameters: parse_parameters(&args.parameters, &program)?,
        position: args.position.unwrap_or_default(),
        // The request has only the values that the user has named.
        expected_revision: None,
        request_id: new_id(),
        actor: args.client.actor(),
        reason: args.reason,
    };
    let call = async |channel, _| {
        service(channel)
            .edit_run(request.clone())
            .await
            .map(Response::into_inner)
    };

    super::list::show(
        &args.client,
        &client
            .call(Retry::Idempotent, call)
            .await?
            .run
            .unwrap_or_default(),
    )
}

pub(super) async fn set_paused(args: PauseArgs, paused: bool) -> Result<(), CliError> {
    let request = v1::SetQueuePausedRequest {
        program: args.program,
        paused,
        request_id: new_id(),
        actor: args.client.actor(),
        reason: args.reason,
    };
    let call = async |channel, _| {
        service(channel)
            .set_queue_paused(request.clone())
            .await
            .map(Response::into_inner)
    };
    let cause = Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?
        .pause_cause;

    if !paused && !cause.is_empty() {
        return Err(CliError::failed_with(
            ErrorCode::RunStateConflict,
            format!("the queue has paused again: {cause}"),
            "remove the cause, or edit or cancel that run",
        ));
    }

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "program": request.program, "paused": paused }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "the queue of {} is {}",
        request.program,
        if paused { "paused" } else { "resumed" }
    ))
}

pub(super) async fn delete(args: DeleteArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let count = value::count(args.ids.len(), "run");
    for id in &args.ids {
        fetch(&client, *id).await?;
    }

    note(format!(
        "this permanently deletes {count}, with all rows, settings and steps"
    ));
    args.consent.require()?;

    for ids in args.ids.chunks(DELETED_RUNS_MAX) {
        let request = v1::DeleteRunsRequest {
            ids: ids.to_vec(),
            actor: args.client.actor(),
            reason: args.reason.clone(),
        };
        client
            .call(Retry::Idempotent, async |channel, _| {
                service(channel)
                    .delete_runs(request.clone())
                    .await
                    .map(drop)
            })
            .await?;
    }

    let output = args.client.output();
    if output.json {
        output.json(&json!({ "deleted": args.ids }), JsonLayout::Document)
    } else {
        output.line(format!("deleted {count}"))
    }
}

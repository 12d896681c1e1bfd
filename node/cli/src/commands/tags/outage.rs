//! `labkeeper outage`: lists the ramps, restores and programs that wait after an outage, and
//! resumes or stops them.

use crate::client::identity::new_id;
use crate::client::{Channel, Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, value};
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use labkeeper_proto::v1::outage_service_client::OutageServiceClient;
use serde_json::json;
use std::time::Duration;
use tonic::Response;

/// List, resume or stop the work that waits after an outage
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct OutageArgs {
    #[command(subcommand)]
    command: Option<OutageCommand>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum OutageCommand {
    /// List the work that waits
    Ls(ClientArgs),
    /// Continue a ramp, a restore or a program, even if values still differ
    Resume(ResolveArgs),
    /// Stop a ramp or a restore, or stop a program and execute its cleanup
    Stop(ResolveArgs),
    /// The older name of `stop`
    #[command(hide = true)]
    End(ResolveArgs),
}

#[derive(Debug, clap::Args)]
struct ResolveArgs {
    /// Name in the list: program/DEVICE, actor/DEVICE, restore/ID or ramp/TAG
    name: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: OutageArgs) -> Result<(), CliError> {
    match args.command {
        None => list(&args.client).await,
        Some(OutageCommand::Resume(args)) => resolve(args, true).await,
        Some(OutageCommand::Ls(client)) => list(&client).await,
        Some(OutageCommand::Stop(args) | OutageCommand::End(args)) => resolve(args, false).await,
    }
}

fn service(channel: Channel) -> OutageServiceClient<Channel> {
    OutageServiceClient::new(channel)
}

/// Stops paused work for `labkeeper stop`.
pub(crate) async fn stop(name: String, reason: String, client: ClientArgs) -> Result<(), CliError> {
    resolve(
        ResolveArgs {
            name,
            reason,
            client,
        },
        false,
    )
    .await
}

pub(crate) async fn fetch(client: &Client) -> Result<v1::ListSuspendedWorkResponse, CliError> {
    let call = async |channel, _| {
        service(channel)
            .list_suspended_work(v1::ListSuspendedWorkRequest {})
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?)
}

async fn list(args: &ClientArgs) -> Result<(), CliError> {
    let v1::ListSuspendedWorkResponse { work, total, .. } = fetch(&Client::new(args)?).await?;
    let output = args.output();
    if output.json {
        return output.json(
            &json!({ "work": work.iter().map(to_json).collect::<Vec<_>>(), "total": total }),
            JsonLayout::Document,
        );
    }
    if work.is_empty() {
        return output.line("no work is waiting after an outage");
    }

    for item in &work {
        output.line(&item.name)?;
        output.line(format!("  {}", item.description))?;
        output.line(format!("  interrupted at {}", terminal::time(&since(item))))?;
        if item.outage_ms > 0 {
            let length = value::span(Duration::from_millis(item.outage_ms));
            output.line(format!("  without control for {length}"))?;
        }
        output.line(format!("  {}: {}", item.state, item.cause))?;
        output.line(format!(
            "  {} now",
            value::count(item.difference_count as usize, "difference")
        ))?;
        for v1::WorkDifference {
            tag,
            expected,
            actual,
        } in &item.differences
        {
            output.line(format!("    {tag} is {actual}, and should be {expected}"))?;
        }
        output.line("")?;
    }

    let count = value::count(total as usize, "item");
    output.line(format!("{count} waiting; check the devices, then run `labkeeper outage resume NAME` or `labkeeper outage stop NAME`"))
}

fn since(item: &v1::SuspendedWork) -> String {
    value::time(Timestamp::from_millis(item.since_unix_ms))
}

/// Returns an item as JSON. Its keys are stable.
fn to_json(item: &v1::SuspendedWork) -> serde_json::Value {
    let differences = item.differences.iter().map(
        |found| json!({ "tag": found.tag, "expected": found.expected, "actual": found.actual }),
    );
    json!({
        "name": item.name,
        "description": item.description,
        "state": item.state,
        "cause": item.cause,
        "since": since(item),
        "outage_ms": (item.outage_ms > 0).then_some(item.outage_ms),
        "differences": differences.collect::<Vec<_>>(),
        "difference_count": item.difference_count,
    })
}

async fn resolve(args: ResolveArgs, resume: bool) -> Result<(), CliError> {
    let request = v1::ResolveWorkRequest {
        name: args.name,
        id: new_id(),
        actor: args.client.actor(),
        reason: args.reason,
    };

    let call = async |channel, _| {
        let mut service = service(channel);
        let response = if resume {
            service.resume_work(request.clone()).await
        } else {
            service.end_work(request.clone()).await
        };
        response.map(Response::into_inner)
    };
    Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?;

    let output = args.client.output();
    let state = if resume { "resumed" } else { "ending" };
    if output.json {
        return output.json(
            &json!({ "name": request.name, "state": state }),
            JsonLayout::Document,
        );
    }
    let state = if resume { state } else { "stopping" };
    output.line(format!("{} is {state}", request.name))
}

//! `labkeeper interlocks`: lists interlocks, resets a latched one, and defeats (bypasses) one for a
//! limited time.

use crate::client::identity::new_id;
use crate::client::{Channel, Client, ClientArgs, Retry, positive_duration};
use crate::error::CliError;
use crate::output::reading::bad_response;
use crate::output::terminal;
use crate::output::value;
use crate::output::{JsonLayout, row};
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use labkeeper_proto::v1::interlock_service_client::InterlockServiceClient;
use serde::Serialize;
use std::time::Duration;
use tonic::{Response, Status};

/// List, reset or temporarily defeat interlocks
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct InterlocksArgs {
    #[command(subcommand)]
    command: Option<InterlocksCommand>,
    #[command(flatten)]
    list: LsArgs,
}

#[derive(Debug, clap::Subcommand)]
enum InterlocksCommand {
    /// List the interlocks and their states
    Ls(LsArgs),
    /// Reset a latched interlock
    Reset(OperationArgs),
    /// Defeat (bypass) an interlock for a limited time; this raises an alarm
    Defeat(DefeatArgs),
    /// Re-enable a defeated interlock
    Restore(OperationArgs),
}

#[derive(Debug, clap::Args)]
struct LsArgs {
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
struct OperationArgs {
    /// Name of the interlock
    interlock: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
struct DefeatArgs {
    /// Name of the interlock
    interlock: String,
    /// How long to defeat it, at most one day
    #[arg(long = "for", value_name = "DURATION", value_parser = positive_duration)]
    time: Duration,
    /// Reason, for the audit log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// An interlock as JSON. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct InterlockJson {
    name: String,
    description: String,
    stage: String,
    require: String,
    tags: Vec<String>,
    state: String,
    blocks: bool,
    why: String,
    /// Null before the first evaluation.
    since: Option<String>,
    forced: Vec<String>,
    defeat: Option<DefeatJson>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct DefeatJson {
    by: String,
    reason: String,
    since: String,
    until: String,
}

impl From<v1::InterlockStatus> for InterlockJson {
    fn from(status: v1::InterlockStatus) -> Self {
        let format_time = |unix_ms| value::time(Timestamp::from_millis(unix_ms));
        Self {
            name: status.name,
            description: status.description,
            stage: status.stage,
            require: status.require,
            tags: status.tags,
            state: status.state,
            blocks: status.blocks,
            why: status.why,
            since: (status.since_unix_ms != 0).then(|| format_time(status.since_unix_ms)),
            forced: status.forced,
            defeat: status.defeat.map(|defeat| DefeatJson {
                by: defeat.by,
                reason: defeat.reason,
                since: format_time(defeat.since_unix_ms),
                until: format_time(defeat.until_unix_ms),
            }),
        }
    }
}

impl InterlockJson {
    fn describe(&self) -> String {
        let defeat = self.defeat.as_ref().map(|defeat| {
            format!(
                ", defeated by {} until {}: {}",
                defeat.by,
                terminal::time(&defeat.until),
                defeat.reason
            )
        });
        format!(
            "{} is {}{}: {}",
            self.name,
            self.state,
            defeat.unwrap_or_default(),
            self.why
        )
    }

    fn cells(&self) -> Vec<String> {
        let defeated = self.defeat.as_ref().map_or_else(
            || "-".to_owned(),
            |defeat| format!("by {} until {}", defeat.by, terminal::time(&defeat.until)),
        );
        row([
            &self.name,
            &self.stage,
            &self.state,
            if self.blocks { "yes" } else { "no" },
            &defeated,
            &self.why,
        ])
    }
}

/// Runs the command.
pub(crate) async fn run(args: InterlocksArgs) -> Result<(), CliError> {
    match args.command {
        None => list(&args.list).await,
        Some(InterlocksCommand::Ls(args)) => list(&args).await,
        Some(InterlocksCommand::Reset(args)) => {
            let request = v1::ResetInterlockRequest {
                interlock: args.interlock,
                actor: args.client.actor(),
                reason: args.reason,
                id: new_id(),
            };
            run_operation(&args.client, async |mut service| {
                service.reset_interlock(request.clone()).await
            })
            .await
        }
        Some(InterlocksCommand::Defeat(args)) => {
            // Send an absolute time instead of a duration, so that a retry is the same request.
            let until_unix_ms =
                crate::commands::cluster::site_time::after(&Client::new(&args.client)?, args.time)
                    .await
                    .as_millis();
            let request = v1::DefeatInterlockRequest {
                interlock: args.interlock,
                until_unix_ms,
                actor: args.client.actor(),
                reason: args.reason,
                id: new_id(),
            };
            run_operation(&args.client, async |mut service| {
                service.defeat_interlock(request.clone()).await
            })
            .await
        }
        Some(InterlocksCommand::Restore(args)) => {
            let request = v1::RestoreInterlockRequest {
                interlock: args.interlock,
                actor: args.client.actor(),
                reason: args.reason,
                id: new_id(),
            };
            run_operation(&args.client, async |mut service| {
                service.restore_interlock(request.clone()).await
            })
            .await
        }
    }
}

async fn list(args: &LsArgs) -> Result<(), CliError> {
    let call = async |channel, _| {
        service(channel)
            .list_interlocks(v1::ListInterlocksRequest {})
            .await
            .map(Response::into_inner)
    };
    let response = Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?;
    let interlocks: Vec<InterlockJson> = response.interlocks.into_iter().map(Into::into).collect();

    let output = args.client.output();
    if output.json {
        return output.json(
            &serde_json::json!({ "interlocks": interlocks }),
            JsonLayout::Document,
        );
    }
    if interlocks.is_empty() {
        return output.line("the site has no interlocks");
    }

    let header = row([
        "INTERLOCK",
        "STAGE",
        "STATE",
        "BLOCKS",
        "DEFEATED",
        "REASON",
    ]);
    output.table(
        &std::iter::once(header)
            .chain(interlocks.iter().map(InterlockJson::cells))
            .collect::<Vec<_>>(),
    )
}

async fn run_operation(
    args: &ClientArgs,
    call: impl AsyncFn(
        InterlockServiceClient<Channel>,
    ) -> Result<Response<v1::InterlockResponse>, Status>,
) -> Result<(), CliError> {
    let call = async |channel, _| call(service(channel)).await.map(Response::into_inner);
    let response = Client::new(args)?.call(Retry::Idempotent, call).await?;
    let interlock = InterlockJson::from(
        response
            .interlock
            .ok_or_else(|| bad_response(&"missing interlock"))?,
    );

    let output = args.output();
    if output.json {
        output.json(&interlock, JsonLayout::Document)
    } else {
        output.line(interlock.describe())
    }
}

pub(crate) fn service(channel: Channel) -> InterlockServiceClient<Channel> {
    InterlockServiceClient::new(channel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interlock_json_keys_and_description_are_stable() {
        let format_time = |unix_ms| value::time(Timestamp::from_millis(unix_ms));
        let status = v1::InterlockStatus {
            name: "quench".into(),
            stage: "protect".into(),
            require: "x < 1".into(),
            tags: vec!["cryo/magnet/current".into()],
            state: "tripped".into(),
            why: "x is 2".into(),
            since_unix_ms: 1_000,
            forced: vec!["cryo/magnet/current".into()],
            defeat: Some(v1::InterlockDefeat {
                by: "ann".into(),
                reason: "test".into(),
                since_unix_ms: 2_000,
                until_unix_ms: 3_000,
            }),
            ..v1::InterlockStatus::default()
        };
        let json = InterlockJson::from(status);
        let expected = serde_json::json!({
            "name": "quench", "description": "", "stage": "protect", "require": "x < 1", "tags": ["cryo/magnet/current"],
            "state": "tripped", "blocks": false, "why": "x is 2", "since": format_time(1_000), "forced": ["cryo/magnet/current"],
            "defeat": { "by": "ann", "reason": "test", "since": format_time(2_000), "until": format_time(3_000) }
        });
        assert_eq!(serde_json::to_value(&json).expect("JSON"), expected);
        assert_eq!(
            json.describe(),
            format!(
                "quench is tripped, defeated by ann until {}: test: x is 2",
                format_time(3_000)
            )
        );
        let unknown = InterlockJson::from(v1::InterlockStatus::default());
        assert_eq!((unknown.since, unknown.defeat), (None, None));
    }
}

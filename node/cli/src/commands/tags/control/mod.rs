//! `labkeeper control`: takes, releases, requests and breaks control locks on devices.
//!
//! The holder is the `--as` name, or the user and host. A scope is written as device/NAME,
//! segment/NAME or group/NAME. The nodes decide which operations are allowed.

mod json;
mod renewal;

use crate::client::identity::new_id;
use crate::client::{Channel, Client, ClientArgs, Retry, positive_duration};
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, Output, columns, row};
use json::{ControlJson, ListJson};
use labkeeper_proto::v1;
use labkeeper_proto::v1::control_service_client::ControlServiceClient;
use std::time::Duration;
use tonic::{Response, Status};

/// The default duration of a control lock that is not renewed. It is the maximum that the site
/// allows.
const DURATION_DEFAULT: Duration = Duration::from_secs(600);
/// The default duration with `take --keep`, which renews the lock. If the process crashes, it
/// blocks others for at most this long.
const DURATION_WITH_RENEWAL: Duration = Duration::from_secs(30);

/// The subcommands of `control`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ControlCommand {
    /// List the control locks, and recently lost ones with the cause
    Ls(LsArgs),
    /// Take exclusive control, so that setpoints from other users are rejected
    Take(TakeArgs),
    /// Release control
    Give(OperationArgs),
    /// Ask the current holder to release control; you may take it 30 seconds later
    Ask(OperationArgs),
    /// Revoke another user's control; the reason is shown to that user and recorded
    Break(OperationArgs),
}

impl ControlCommand {
    /// Returns the command that `control` alone stands for.
    pub(crate) fn list(client: ClientArgs) -> Self {
        Self::Ls(LsArgs { client })
    }
}

/// Arguments of `ls`.
#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `take`.
#[derive(Debug, clap::Args)]
pub(crate) struct TakeArgs {
    /// Scope: device/NAME, segment/NAME or group/NAME
    scope: String,
    /// Reason, for the audit log
    #[arg(long)]
    reason: String,
    /// How long control lasts without a renewal, 5s to 10m [default: 10m, or 30s with --keep]
    #[arg(long = "for", value_name = "DURATION", value_parser = positive_duration)]
    hold: Option<Duration>,
    /// Keep renewing control until interrupted, then release it
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `give`, `ask` and `break`.
#[derive(Debug, clap::Args)]
pub(crate) struct OperationArgs {
    /// Scope: device/NAME, segment/NAME or group/NAME
    scope: String,
    /// Reason, for the audit log; required for `break`
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(command: ControlCommand) -> Result<(), CliError> {
    match command {
        ControlCommand::Ls(args) => list(&args).await,
        ControlCommand::Take(args) => take(&args).await,
        ControlCommand::Give(args) => {
            run_operation(&args, "released", async |mut service, request| {
                service.give_control(request).await
            })
            .await
        }
        ControlCommand::Ask(args) => {
            run_operation(&args, "requested", async |mut service, request| {
                service.ask_for_control(request).await
            })
            .await
        }
        ControlCommand::Break(args) => {
            run_operation(&args, "revoked", async |mut service, request| {
                service.break_control(request).await
            })
            .await
        }
    }
}

async fn list(args: &LsArgs) -> Result<(), CliError> {
    let call = async |channel, _| {
        service(channel)
            .list_control(v1::ListControlRequest {})
            .await
            .map(Response::into_inner)
    };
    let list = ListJson::from(
        Client::new(&args.client)?
            .call(Retry::Idempotent, call)
            .await?,
    );

    let output = args.client.output();
    if output.json {
        return output.json(&list, JsonLayout::Document);
    }

    if list.held.is_empty() {
        output.line("no control locks are held")?;
    } else {
        let header = row(["SCOPE", "HOLDER", "UNTIL", "REQUESTED BY", "REASON"]);
        output.table(
            &std::iter::once(header)
                .chain(list.held.iter().map(cells))
                .collect::<Vec<_>>(),
        )?;
    }
    list.lost
        .iter()
        .try_for_each(|loss| output.line(loss.describe()))
}

fn cells(control: &ControlJson) -> Vec<String> {
    let requester = control
        .asked
        .as_ref()
        .map_or("-", |requester| requester.actor.as_str());
    row([
        &control.scope,
        &control.holder,
        &terminal::time(&control.until),
        requester,
        &control.reason,
    ])
}

async fn take(args: &TakeArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    let duration = args.hold.unwrap_or(if args.keep {
        DURATION_WITH_RENEWAL
    } else {
        DURATION_DEFAULT
    });
    let request = v1::TakeControlRequest {
        scope: args.scope.clone(),
        actor: args.client.actor(),
        // With `--keep`, include the process id, so that two such processes do not renew each
        // other's lock.
        client: if args.keep {
            format!("labkeeper control {}", std::process::id())
        } else {
            "labkeeper control".to_owned()
        },
        reason: args.reason.clone(),
        hold_ms: u32::try_from(duration.as_millis()).unwrap_or(u32::MAX),
        id: new_id(),
    };

    let call = async |channel, _| {
        service(channel)
            .take_control(request.clone())
            .await
            .map(Response::into_inner)
    };
    let held = client.call(Retry::Idempotent, call).await?.held;

    print_result(output, held, &format!("took control of {}", args.scope))?;
    if args.keep {
        renewal::renew_until_interrupted(&client, output, &request, duration).await
    } else {
        Ok(())
    }
}

async fn run_operation(
    args: &OperationArgs,
    verb: &str,
    call: impl AsyncFn(
        ControlServiceClient<Channel>,
        v1::ControlDeedRequest,
    ) -> Result<Response<v1::ControlResponse>, Status>,
) -> Result<(), CliError> {
    let request = v1::ControlDeedRequest {
        scope: args.scope.clone(),
        actor: args.client.actor(),
        reason: args.reason.clone(),
        id: new_id(),
    };

    let call = async |channel, _| {
        call(service(channel), request.clone())
            .await
            .map(Response::into_inner)
    };
    let held = Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?
        .held;

    print_result(
        args.client.output(),
        held,
        &format!("control of {} was {verb}", args.scope),
    )
}

/// Prints the result of an operation, followed by one line for each control lock that is held.
fn print_result(output: Output, held: Vec<v1::Control>, summary: &str) -> Result<(), CliError> {
    let held: Vec<ControlJson> = held.into_iter().map(Into::into).collect();
    if output.json {
        return output.json(&serde_json::json!({ "held": held }), JsonLayout::Line);
    }

    output.line(summary)?;
    let rows: Vec<Vec<String>> = held
        .iter()
        .map(|control| vec![format!("  {}", control.describe())])
        .collect();
    columns(&rows).iter().try_for_each(|line| output.line(line))
}

fn service(channel: Channel) -> ControlServiceClient<Channel> {
    ControlServiceClient::new(channel)
}

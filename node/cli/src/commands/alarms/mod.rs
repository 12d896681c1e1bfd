//! `labkeeper alarms`: lists and watches alarms, and performs operator actions on them.
//!
//! An alarm is identified by its path. An event is identified by the path and an occurrence number
//! (`cryo/chiller-1/temperature/high#3`), so an acknowledgement can refer to exactly the occurrence
//! that the operator saw. The output is text or JSON. The nodes decide which actions are allowed.

pub(crate) mod acknowledge;
mod journal;
mod json;
mod name;
mod operations;
mod show;
mod watch;

use crate::client::{Channel, Client, ClientArgs, PAGE_SIZE, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::JsonLayout;
use crate::output::terminal;
use labkeeper_proto::convert::urgency;
use labkeeper_proto::v1;
use labkeeper_proto::v1::alarm_service_client::AlarmServiceClient;
use tonic::Response;

/// List, watch, acknowledge and shelve alarms
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct AlarmsArgs {
    #[command(subcommand)]
    command: Option<AlarmsCommand>,
    #[command(flatten)]
    list: ListArgs,
}

/// Arguments of `ls`.
#[derive(Debug, clap::Args)]
struct ListArgs {
    /// Include alarms in the normal state
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Subcommand)]
enum AlarmsCommand {
    /// List the alarms that are not in the normal state, most urgent first
    Ls(ListArgs),
    /// List the alarms, then print changes until interrupted
    Watch(watch::WatchArgs),
    /// Show the details of an alarm
    Show(show::ShowArgs),
    /// Acknowledge an alarm, or all of them
    #[command(alias = "acknowledge")]
    Ack(acknowledge::AckArgs),
    /// Shelve (suppress) an alarm for a limited time, or until its condition clears
    Shelve(operations::ShelveArgs),
    /// Unshelve an alarm
    Unshelve(operations::SimpleOpArgs),
    /// Take an alarm out of service
    Oos(operations::SimpleOpArgs),
    /// Return an alarm to service
    Rts(operations::SimpleOpArgs),
    /// Reset a latched alarm
    Reset(operations::SimpleOpArgs),
    /// Add a comment to an alarm
    Comment(operations::SimpleOpArgs),
    /// List the state changes of alarms, newest first
    #[command(alias = "history", alias = "log")]
    Journal(journal::JournalArgs),
}

/// Runs the command.
///
/// # Errors
/// Fails if the arguments are invalid, the cluster rejects the request, or no node responds.
pub(crate) async fn run(args: AlarmsArgs) -> Result<(), CliError> {
    match args.command {
        None => list(&args.list).await,
        Some(AlarmsCommand::Ls(args)) => list(&args).await,
        Some(AlarmsCommand::Watch(args)) => watch::run(args).await,
        Some(AlarmsCommand::Show(args)) => show::run(args).await,
        Some(AlarmsCommand::Ack(args)) => acknowledge::run(args).await,
        Some(AlarmsCommand::Shelve(args)) => operations::shelve(args).await,
        Some(AlarmsCommand::Unshelve(args)) => {
            operations::run_simple(operations::SimpleAlarmOp::Unshelve, args).await
        }
        Some(AlarmsCommand::Oos(args)) => {
            operations::run_simple(operations::SimpleAlarmOp::OutOfService, args).await
        }
        Some(AlarmsCommand::Rts(args)) => {
            operations::run_simple(operations::SimpleAlarmOp::ReturnToService, args).await
        }
        Some(AlarmsCommand::Reset(args)) => {
            operations::run_simple(operations::SimpleAlarmOp::Reset, args).await
        }
        Some(AlarmsCommand::Comment(args)) => {
            operations::run_simple(operations::SimpleAlarmOp::Comment, args).await
        }
        Some(AlarmsCommand::Journal(args)) => journal::run(args).await,
    }
}

async fn list(args: &ListArgs) -> Result<(), CliError> {
    let response = fetch(
        &Client::new(&args.client)?,
        v1::ListAlarmsRequest {
            all: args.all,
            ..Default::default()
        },
    )
    .await?;

    let output = args.client.output();
    let mut list = json::ListJson::try_from(response)?;
    if output.json {
        return output.json(&list, JsonLayout::Document);
    }
    if terminal::is_terminal() {
        show::apply_digits(&Client::new(&args.client)?, &mut list.alarms).await;
    }

    for flood in list.floods.iter().filter(|flood| flood.ended.is_none()) {
        output.line(flood.describe())?;
    }
    if list.alarms.is_empty() {
        output.line("no alarms need attention")
    } else {
        output.table(&show::rows(&list.alarms))
    }
}

/// Fetches all pages, and sorts the alarms with the most urgent first.
pub(crate) async fn fetch(
    client: &Client,
    mut request: v1::ListAlarmsRequest,
) -> Result<v1::ListAlarmsResponse, CliError> {
    request.page_size = PAGE_SIZE;
    let mut alarms = vec![];
    loop {
        let call = async |channel, _| {
            service(channel)
                .list_alarms(request.clone())
                .await
                .map(Response::into_inner)
        };
        let mut response = client.call(Retry::Idempotent, call).await?;
        alarms.append(&mut response.alarms);

        if response.next_page_token.is_empty() {
            alarms.sort_by_cached_key(urgency);
            return Ok(v1::ListAlarmsResponse { alarms, ..response });
        }
        request.page_token = response.next_page_token;
    }
}

fn service(channel: Channel) -> AlarmServiceClient<Channel> {
    AlarmServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

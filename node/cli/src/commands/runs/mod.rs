//! `labkeeper runs`: starts, queues, lists and edits runs.

mod change;
mod data;
mod list;
mod start;

use crate::client::{Channel, Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
pub(crate) use change::{stop_program, stop_run};
use labkeeper_proto::v1;
use labkeeper_proto::v1::run_record_service_client::RunRecordServiceClient;
use tonic::Response;

/// Start, queue, list and search the runs of programs
///
/// Without a subcommand, lists the latest runs.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct RunsArgs {
    #[command(subcommand)]
    command: Option<RunsCommand>,
    #[command(flatten)]
    list: list::ListArgs,
}

#[derive(Debug, clap::Subcommand)]
enum RunsCommand {
    /// List the latest runs, newest first
    #[command(alias = "list")]
    Ls(list::ListArgs),
    /// List the latest runs that contain all given words
    Search {
        /// Words to find in the label, the program, the user, the reason, the message or a
        /// parameter
        #[arg(required = true)]
        words: Vec<String>,
        #[command(flatten)]
        list: list::ListArgs,
    },
    /// Show the record of a run
    Show(IdArgs),
    /// List the programs with their parameters and their queues
    Queue(list::QueueArgs),
    /// Start or queue a run of a program, and print its id
    Start(start::StartArgs),
    /// Wait until a run has ended; exit with 1 unless it is done
    Wait(IdArgs),
    /// Print the rows of a run as CSV, and follow it until it has ended
    Follow(data::FollowArgs),
    /// Save the rows of a run as a Parquet or CSV file
    Download(data::DownloadArgs),
    /// Stop a run and execute its cleanup, or cancel a queued run
    #[command(alias = "cancel")]
    Stop(change::StopArgs),
    /// Change the label of a run, or the parameters or the position of a queued run
    Edit(change::EditArgs),
    /// Keep a program's queued runs from starting; the current run continues
    Pause(change::PauseArgs),
    /// Let a program's queued runs start again
    Resume(change::PauseArgs),
    /// Delete finished runs with their data
    Delete(change::DeleteArgs),
}

#[derive(Debug, clap::Args)]
struct IdArgs {
    /// Id of the run
    id: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
///
/// # Errors
/// Fails if the site rejects the request, an awaited run does not end as done, or no node responds.
pub(crate) async fn run(args: RunsArgs) -> Result<(), CliError> {
    match args.command.unwrap_or(RunsCommand::Ls(args.list)) {
        RunsCommand::Ls(args) => list::list(args, String::new()).await,
        RunsCommand::Search { words, list: args } => list::list(args, words.join(" ")).await,
        RunsCommand::Show(args) => {
            let client = Client::new(&args.client)?;
            let mut run = fetch(&client, args.id).await?;
            // JSON has the run's record, as in the released versions.
            if !args.client.json {
                list::count_rows_so_far(&client, &mut run).await;
            }
            list::show(&args.client, &run)
        }
        RunsCommand::Queue(args) => list::queues(args).await,
        RunsCommand::Start(args) => start::start(args).await,
        RunsCommand::Wait(args) => start::wait(&args.client, args.id).await,
        RunsCommand::Follow(args) => data::follow(args).await,
        RunsCommand::Download(args) => data::download(args).await,
        RunsCommand::Stop(args) => change::stop(args).await,
        RunsCommand::Edit(args) => change::edit(args).await,
        RunsCommand::Pause(args) => change::set_paused(args, true).await,
        RunsCommand::Resume(args) => change::set_paused(args, false).await,
        RunsCommand::Delete(args) => change::delete(args).await,
    }
}

/// Arguments of `programs`.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ProgramsArgs {
    #[command(subcommand)]
    command: Option<ProgramsCommand>,
    #[command(flatten)]
    list: list::QueueArgs,
}

#[derive(Debug, clap::Subcommand)]
enum ProgramsCommand {
    /// List the programs, with their parameters and their queues
    Ls(list::QueueArgs),
}

/// Runs `programs`.
pub(crate) async fn programs(args: ProgramsArgs) -> Result<(), CliError> {
    match args.command {
        Some(ProgramsCommand::Ls(args)) => list::queues(args).await,
        None => list::queues(args.list).await,
    }
}

fn service(channel: Channel) -> RunRecordServiceClient<Channel> {
    RunRecordServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

async fn fetch(client: &Client, id: u64) -> Result<v1::RunRecord, CliError> {
    let request = v1::GetRunRecordRequest {
        id,
        linearizable: true,
    };
    let call = async |channel, _| {
        service(channel)
            .get_run_record(request)
            .await
            .map(Response::into_inner)
    };
    Ok(client
        .call(Retry::Idempotent, call)
        .await?
        .run
        .unwrap_or_default())
}

pub(crate) async fn fetch_programs(
    client: &Client,
    program: String,
) -> Result<Vec<v1::ProgramInfo>, CliError> {
    let request = v1::ListProgramsRequest {
        program,
        linearizable: true,
    };
    let call = async |channel, _| {
        service(channel)
            .list_programs(request.clone())
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?.programs)
}

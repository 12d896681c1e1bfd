//! `labkeeper audit`: lists and exports the audit log, and verifies its hash chain.

mod row;
mod verify;

use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::audit_service_client::AuditServiceClient;
use row::AuditRow;
use std::path::PathBuf;
use tonic::Response;

/// The number of entries per request, which is the most that a node returns. At 4 KB for the largest entry, a page has at most 4 MB.
const PAGE_SIZE: u32 = 1_000;

/// List, verify and export the audit log
#[derive(Debug, clap::Args)]
pub(crate) struct AuditArgs {
    #[command(subcommand)]
    command: Option<AuditCommand>,
    #[command(flatten)]
    ls: LsArgs,
}

/// The subcommands of `audit`.
#[derive(Debug, clap::Subcommand)]
enum AuditCommand {
    /// List the most recent entries, oldest first (the default)
    Ls(LsArgs),
    /// Check that no entry was changed, removed or reordered, in an exported file or on every node
    Verify(VerifyArgs),
    /// Write all entries to standard output
    Export(ExportArgs),
}

/// Arguments of `ls`.
#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    /// Maximum number of entries to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// File written by `audit export`; without it, every node that responds is checked, and a warning names the others
    file: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `export`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Output format
    #[arg(long, value_enum, default_value_t = ExportFormat::Jsonl)]
    format: ExportFormat,
    #[command(flatten)]
    client: ClientArgs,
}

/// The output format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ExportFormat {
    /// One JSON object per line
    Jsonl,
    /// Comma-separated values with a header line
    Csv,
}

/// Runs the command.
///
/// # Errors
/// Fails if no node responds, the file cannot be read, or verification fails.
pub(crate) async fn run(args: AuditArgs) -> Result<(), CliError> {
    match args.command.unwrap_or(AuditCommand::Ls(args.ls)) {
        AuditCommand::Ls(args) => ls(&args).await,
        AuditCommand::Verify(args) => verify::run(&args).await,
        AuditCommand::Export(args) => export(&args).await,
    }
}

async fn ls(args: &LsArgs) -> Result<(), CliError> {
    let rows = chain_rows(fetch_page(&Client::new(&args.client)?, 0, args.limit).await?);
    let output = Output { json: args.client.json };
    if output.json { output.json(&rows, JsonLayout::Document) } else { output.table(&row::table(&rows)) }
}

async fn export(args: &ExportArgs) -> Result<(), CliError> {
    let rows = fetch_all(&Client::new(&args.client)?).await?;
    let text = match args.format {
        ExportFormat::Jsonl => row::to_jsonl(&rows),
        ExportFormat::Csv => row::to_csv(&rows),
    };
    Output { json: true }.text(&text?)
}

/// Fetches all entries from the responding node, oldest first.
///
/// # Errors
/// Fails if no node responds, or if the user may see only a part of the audit log.
async fn fetch_all(client: &Client) -> Result<Vec<AuditRow>, CliError> {
    let mut rows: Vec<AuditRow> = vec![];
    loop {
        let from = rows.last().map_or(1, |last| last.number.saturating_add(1));
        let response = fetch_page(client, from, PAGE_SIZE).await?;
        if response.partial {
            return Err(CliError::failed(
                ErrorCode::Forbidden,
                "you may see only a part of the audit log, but its hash chain needs all entries",
            ));
        }
        let last_number = response.last_number;
        let page = chain_rows(response);
        let is_last = page.last().is_none_or(|last| last.number >= last_number);
        rows.extend(page);
        if is_last {
            return Ok(rows);
        }
    }
}

async fn fetch_page(client: &Client, from: u64, limit: u32) -> Result<v1::ListAuditResponse, Failure> {
    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service = AuditServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service.list_audit(v1::ListAuditRequest { from, limit, ..Default::default() }).await.map(Response::into_inner)
        })
        .await
}

/// Converts the entries to rows, each with the hash of the previous entry.
fn chain_rows(response: v1::ListAuditResponse) -> Vec<AuditRow> {
    let mut previous_hash = response.hash_before;
    let mut rows = Vec::with_capacity(response.entries.len());
    for entry in response.entries {
        let hash = entry.hash.clone();
        rows.push(AuditRow::new(&previous_hash, entry));
        previous_hash = hash;
    }
    rows
}

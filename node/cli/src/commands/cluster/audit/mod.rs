//! `labkeeper audit`: lists and exports the audit log, and verifies its hash chain.

pub(crate) mod archive;
mod row;
mod verify;

use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, RESPONSE_BYTES_MAX, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note};
use labkeeper_machine::AUDIT_MAX;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::audit_service_client::AuditServiceClient;
use row::AuditRow;
use std::path::PathBuf;
use tonic::Response;

/// The number of entries per request, which is the most that a node returns. At 4 KB for the
/// largest entry, a page has at most 4 MB.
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
    /// List the entries from this number on, instead of the most recent ones
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    from: Option<u64>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `verify`.
#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// File written by `audit export`; without it, every node that responds is checked, and a
    /// warning names the others
    file: Option<PathBuf>,
    /// Start at the entry with this number
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    from: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `export`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Output format
    #[arg(long, value_enum, default_value_t = ExportFormat::Jsonl)]
    format: ExportFormat,
    /// Start at the entry with this number
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    from: u64,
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
pub(crate) async fn run(args: AuditArgs) -> Result<(), CliError> {
    match args.command.unwrap_or(AuditCommand::Ls(args.ls)) {
        AuditCommand::Ls(args) => ls(&args).await,
        AuditCommand::Verify(args) => verify::run(&args).await,
        AuditCommand::Export(args) => export(&args).await,
    }
}

async fn ls(args: &LsArgs) -> Result<(), CliError> {
    let page = fetch_page(
        &Client::new(&args.client)?,
        args.from.unwrap_or(0),
        args.limit,
    )
    .await?;
    warn_of_gap(args.from.unwrap_or(0), &page);
    if page.next_from > 0 {
        note(format!(
            "the list ends early; continue with --from {}",
            page.next_from
        ));
    }

    let mut rows = chain_rows(page);
    let output = args.client.output();
    if output.is_interactive() {
        rows = rows.into_iter().map(AuditRow::with_short_ids).collect();
    }

    if output.json {
        output.json(&rows, JsonLayout::Document)
    } else {
        output.table(&row::table(&rows))
    }
}

/// Warns if a page that was requested from a number skips entries that its node should have.
fn warn_of_gap(from: u64, page: &v1::ListAuditResponse) {
    let expected = from.max(page.expected_from);
    let first = page
        .entries
        .first()
        .map_or(page.next_from, |entry| entry.number);
    if from > 0 && page.expected_from > 0 && !page.partial && first > expected {
        note(format!(
            "warning: at this node, entries {expected} to {} are missing",
            first - 1
        ));
    }
}

/// Writes the entries in batches, because an archive does not fit in memory.
async fn export(args: &ExportArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let mut pages = Pages::new(&client, args.from);
    let mut is_first = true;

    while !pages.is_done {
        let mut rows = Vec::new();
        while !pages.is_done && rows.len() <= AUDIT_MAX {
            let (gap, page) = pages.fetch().await?;
            if let Some(gap) = gap {
                note(format!("warning: at this node, {gap}"));
            }
            rows.extend(page);
        }

        let text = match args.format {
            ExportFormat::Jsonl => row::to_jsonl(&rows),
            ExportFormat::Csv if is_first && pages.is_done => row::to_csv(&rows),
            // Any later batch may need the optional columns.
            ExportFormat::Csv => row::write_csv(&rows, is_first, true),
        };
        Output { json: true }.text(&text?)?;
        is_first = false;
    }
    Ok(())
}

/// Reads the audit log page by page, oldest first.
struct Pages<'a> {
    client: &'a Client,
    from: u64,
    /// The number of the newest entry at the first request. Reading ends there, even if a sweep
    /// adds entries faster.
    end: Option<u64>,
    is_done: bool,
}

impl<'a> Pages<'a> {
    fn new(client: &'a Client, from: u64) -> Self {
        Self {
            client,
            from,
            end: None,
            is_done: false,
        }
    }

    /// Returns the description of a gap before the next page, if there is one, and that page.
    async fn fetch(&mut self) -> Result<(Option<String>, Vec<AuditRow>), CliError> {
        let response = fetch_complete_page(self.client, self.from, PAGE_SIZE).await?;
        let expected = match (self.end, response.expected_from) {
            (Some(_), _) => self.from,
            // A node without an archive can start at any number.
            (None, 0) => u64::MAX,
            (None, expected_from) => self.from.max(expected_from),
        };
        let end = *self.end.get_or_insert(response.last_number);
        let next_from = response.next_from;
        let rows = chain_rows(response);

        let first = rows.first().map_or(next_from, |row| row.number);
        let next = rows
            .last()
            .map_or(next_from, |row| row.number.saturating_add(1));
        self.is_done = next <= self.from || next > end;
        self.from = next;

        Ok((
            (first > expected).then(|| format!("entries {expected} to {} are missing", first - 1)),
            rows,
        ))
    }
}

/// Like [`fetch_page`], but fails if the user may see only a part of the audit log.
async fn fetch_complete_page(
    client: &Client,
    from: u64,
    limit: u32,
) -> Result<v1::ListAuditResponse, CliError> {
    let response = fetch_page(client, from, limit).await?;
    if response.partial {
        return Err(CliError::failed(
            ErrorCode::Forbidden,
            "you may see only a part of the audit log, but its hash chain needs all entries",
        ));
    }
    Ok(response)
}

async fn fetch_page(
    client: &Client,
    from: u64,
    limit: u32,
) -> Result<v1::ListAuditResponse, Failure> {
    client
        .call(Retry::Idempotent, async |channel, _| {
            let mut service =
                AuditServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
            service
                .list_audit(v1::ListAuditRequest {
                    from,
                    limit,
                    ..Default::default()
                })
                .await
                .map(Response::into_inner)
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

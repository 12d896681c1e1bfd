//! `labkeeper logbook export` and `prune`. Pruning deletes a note only after its export has reached
//! the disk.

use super::entry::{CSV_HEADER, EntryJson};
use super::{FilterArgs, TimeArg, ZoneArgs, fetch_page, warn_of_audit_gap, warn_of_unknown_names};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::{JsonLayout, Output, note};
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::logbook_service_client::LogbookServiceClient;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use tonic::Response;

/// The number of entries per request, which is the most that a node returns.
const PAGE_SIZE: u32 = 1_000;

/// Write entries with all their versions to standard output, oldest first
#[derive(Debug, clap::Args)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Output format
    #[arg(long, value_enum, default_value_t = ExportFormat::Jsonl)]
    format: ExportFormat,
    #[command(flatten)]
    client: ClientArgs,
}

/// Free space: export old notes to a new file, and then delete them from the site
///
/// Pinned notes are kept. So are notes that change while the command runs.
#[derive(Debug, clap::Args)]
pub(super) struct PruneArgs {
    /// Delete the notes that ended before this time, such as -365d or 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    before: TimeArg,
    #[command(flatten)]
    zone: ZoneArgs,
    /// File for the deleted notes; it must not exist
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Format of the file
    #[arg(long, value_enum, default_value_t = ExportFormat::Jsonl)]
    format: ExportFormat,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

/// The format of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ExportFormat {
    /// One JSON object per line
    Jsonl,
    /// Comma-separated values, with one row for each version
    Csv,
}

pub(super) async fn export(args: ExportArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let about = args.filter.about.clone();
    let (entries, _) = fetch_all(&client, args.filter.into_request(&args.client).await?).await?;
    warn_of_unknown_names(&client, &about).await;
    Output { json: true }.text(&encode(entries, args.format)?)
}

pub(super) async fn prune(args: PruneArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let [before_unix_ms] = args
        .zone
        .unix_ms(&args.client, [Some(args.before)])
        .await?
        .map(Option::unwrap_or_default);

    let query = v1::ListLogbookRequest {
        kinds: vec!["note".to_owned()],
        to_unix_ms: Some(before_unix_ms),
        ..Default::default()
    };
    let (mut entries, exported_log_index) = fetch_all(&client, query).await?;
    let end_ms = |entry: &v1::LogbookEntry| {
        entry
            .content
            .as_ref()
            .and_then(|content| content.end_unix_ms)
    };
    entries.retain(|entry| !entry.pinned && end_ms(entry).is_none_or(|end| end < before_unix_ms));

    let count = entries.len();
    if count == 0 {
        let remedy = "choose a later time; pinned notes are never deleted";
        return Err(CliError::failed_with(
            ErrorCode::UnknownNote,
            "no note ended before that time",
            remedy,
        ));
    }

    let file = args.out.display().to_string();
    note(format!(
        "notes to write to {file} and to delete from the site: {count}"
    ));
    args.consent.require()?;

    write_durably(&args.out, &encode(entries, args.format)?).map_err(|error| {
        CliError::usage(
            ErrorCode::BadRequest,
            format!("{file}: {error}; no note was deleted"),
            "give a new file in a writable directory",
        )
    })?;

    let request = v1::PruneLogbookRequest {
        id: new_id(),
        before_unix_ms,
        exported_log_index,
        actor: args.client.actor(),
        reason: args.reason,
    };
    let call = async |channel, _| {
        LogbookServiceClient::new(channel)
            .prune_logbook(request.clone())
            .await
            .map(Response::into_inner)
    };
    let v1::PruneLogbookResponse {
        remaining,
        used_bytes,
    } = client.call(Retry::Idempotent, call).await?;

    if output.json {
        let result = serde_json::json!({ "file": file, "exported": count, "remaining": remaining, "used_bytes": used_bytes });
        return output.json(&result, JsonLayout::Document);
    }
    output.line(format!(
        "notes exported to {file}: {count}; remaining in the site: {remaining} ({} KiB)",
        used_bytes.div_ceil(1_024)
    ))
}

/// Fetches all matching entries, oldest first. Also returns a log index whose changes all pages
/// contain. Pages may come from several nodes.
async fn fetch_all(
    client: &Client,
    query: v1::ListLogbookRequest,
) -> Result<(Vec<v1::LogbookEntry>, u64), CliError> {
    let mut request = v1::ListLogbookRequest {
        limit: PAGE_SIZE,
        ..query
    };
    let mut entries = Vec::new();
    let mut log_index = u64::MAX;
    let mut has_audit_gap = false;

    loop {
        let page = fetch_page(client, &request).await?;
        log_index = log_index.min(page.log_index);
        has_audit_gap |= page.has_audit_gap;
        entries.extend(page.entries);
        if page.next_page_token.is_empty() {
            warn_of_audit_gap(has_audit_gap);
            entries.reverse();
            return Ok((entries, log_index));
        }

        note(format!("{} entries read", entries.len()));
        request.page_token = page.next_page_token;
    }
}

fn encode(entries: Vec<v1::LogbookEntry>, format: ExportFormat) -> Result<String, CliError> {
    let encode_all = || -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let entries = entries.into_iter().map(EntryJson::from);
        if format == ExportFormat::Csv {
            let mut writer = csv::Writer::from_writer(&mut bytes);
            writer.write_record(CSV_HEADER)?;
            for row in entries.flat_map(|entry| entry.csv_rows()) {
                writer.write_record(row)?;
            }
            writer.flush()?;
        } else {
            for entry in entries {
                serde_json::to_writer(&mut bytes, &entry)?;
                bytes.push(b'\n');
            }
        }
        Ok(bytes)
    };

    let bytes =
        encode_all().map_err(|error| CliError::internal(format!("writing the export: {error}")))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Creates a file, and waits until its contents and its name are on the disk.
fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;

    let directory = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

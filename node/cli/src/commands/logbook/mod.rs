//! `labkeeper note` and `labkeeper logbook`: writes, lists, edits and exports notes.

mod entry;
mod export;
pub(crate) mod write;

use super::history::time_arg::TimeArg;
use super::history::zone::ZoneArgs;
use crate::client::failure::Failure;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, note, note_lines};
use entry::EntryJson;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::logbook_service_client::LogbookServiceClient;
use labkeeper_proto::v1::tag_service_client::TagServiceClient;
use std::collections::BTreeSet;
use tonic::Response;

/// List, search, edit and export the logbook: notes, reasons, comments, and changed limits and parameters
///
/// Without a subcommand, lists the latest entries. Use `labkeeper note` to write a note.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct LogbookArgs {
    #[command(subcommand)]
    command: Option<LogbookCommand>,
    #[command(flatten)]
    list: ListArgs,
}

#[derive(Debug, clap::Subcommand)]
enum LogbookCommand {
    /// List the latest entries, oldest first
    #[command(alias = "list")]
    Ls(ListArgs),
    /// List the latest entries that contain all given words
    Search {
        /// Words to find in the text, the author, or the names of tags and devices
        #[arg(required = true)]
        words: Vec<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show a note with its earlier versions
    Show(NumberArgs),
    Edit(write::EditArgs),
    /// Show a note on its devices and in their setpoint reviews
    Pin(write::PinArgs),
    /// Stop showing a note on its devices; it stays in the logbook
    Unpin(write::PinArgs),
    Export(export::ExportArgs),
    Prune(export::PruneArgs),
}

/// The options that select entries.
#[derive(Debug, clap::Args)]
struct FilterArgs {
    /// Only entries about these tags, devices or segments
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    about: Vec<String>,
    /// Only entries of these kinds
    #[arg(long, value_delimiter = ',', value_parser = ["note", "command", "alarm", "change"])]
    kind: Vec<String>,
    /// Only entries from this time on, such as -7d, 18:00 or 2026-12-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    from: Option<TimeArg>,
    /// Only entries before this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    to: Option<TimeArg>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// Only pinned notes
    #[arg(long)]
    pinned: bool,
}

impl FilterArgs {
    async fn into_request(self, client: &ClientArgs) -> Result<v1::ListLogbookRequest, CliError> {
        let [from_unix_ms, to_unix_ms] = self.zone.unix_ms(client, [self.from, self.to]).await?;
        Ok(v1::ListLogbookRequest {
            about: self.about,
            kinds: self.kind,
            from_unix_ms,
            to_unix_ms,
            pinned: self.pinned,
            ..Default::default()
        })
    }
}

#[derive(Debug, clap::Args)]
struct ListArgs {
    #[command(flatten)]
    filter: FilterArgs,
    /// Maximum number of entries to list
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
struct NumberArgs {
    /// Number of the note
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    number: u64,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command.
pub(crate) async fn run(args: LogbookArgs) -> Result<(), CliError> {
    match args.command.unwrap_or(LogbookCommand::Ls(args.list)) {
        LogbookCommand::Ls(args) => list(args, String::new()).await,
        LogbookCommand::Search { words, list: args } => list(args, words.join(" ")).await,
        LogbookCommand::Show(args) => show(&args).await,
        LogbookCommand::Edit(args) => write::edit(args).await,
        LogbookCommand::Pin(args) => write::set_pinned(args, true).await,
        LogbookCommand::Unpin(args) => write::set_pinned(args, false).await,
        LogbookCommand::Export(args) => export::export(args).await,
        LogbookCommand::Prune(args) => export::prune(args).await,
    }
}

async fn list(args: ListArgs, search: String) -> Result<(), CliError> {
    let request = v1::ListLogbookRequest {
        search,
        limit: args.limit,
        ..args.filter.into_request(&args.client).await?
    };
    let client = Client::new(&args.client)?;
    let mut response = fetch_page(&client, &request).await?;

    // A node ends a page early after a long search of the audit archive.
    while !response.next_page_token.is_empty() && response.entries.len() < request.limit as usize {
        let limit = request.limit - response.entries.len() as u32;
        let next = v1::ListLogbookRequest {
            limit,
            page_token: response.next_page_token.clone(),
            ..request.clone()
        };
        let page = fetch_page(&client, &next).await?;
        response.entries.extend(page.entries);
        response.next_page_token = page.next_page_token;
        response.has_audit_gap |= page.has_audit_gap;
    }

    warn_of_audit_gap(response.has_audit_gap);
    warn_of_unknown_names(&client, &request.about).await;
    if !response.next_page_token.is_empty() {
        note("older entries are not shown; raise --limit, or use `labkeeper logbook export`");
    }

    let entries: Vec<EntryJson> = response
        .entries
        .into_iter()
        .rev()
        .map(EntryJson::from)
        .collect();
    let output = args.client.output();
    if output.json {
        return output.json(&entries, JsonLayout::Document);
    }

    if entries.is_empty() {
        note("no entries were found");
    }
    entries
        .iter()
        .try_for_each(|entry| output.lines(entry.describe()))
}

fn warn_of_audit_gap(has_gap: bool) {
    if has_gap {
        note(
            "warning: this node's audit archive has a gap, so reasons and comments may be missing; `labkeeper audit verify` names it",
        );
    }
}

async fn show(args: &NumberArgs) -> Result<(), CliError> {
    let entry = EntryJson::from(fetch_note(&Client::new(&args.client)?, args.number).await?);
    let output = args.client.output();
    if output.json {
        output.json(&entry, JsonLayout::Document)
    } else {
        output.lines(entry.describe_with_versions())
    }
}

/// Prints the notes that are pinned to the devices of these tags on standard error, for the review
/// of a write. A failure is only a warning, because the logbook must never prevent a write.
pub(crate) async fn print_pinned_notes(client: &Client, tags: &[&str]) {
    let request = v1::ListLogbookRequest {
        pinned: true,
        limit: u32::MAX,
        ..Default::default()
    };

    let device = |path: &str| path.split('/').nth(1).map(str::to_owned);
    let devices: BTreeSet<String> = tags.iter().copied().filter_map(device).collect();
    let is_relevant = |entry: &v1::LogbookEntry| {
        entry
            .content
            .iter()
            .flat_map(|content| &content.about)
            .any(|path| device(path).is_some_and(|name| devices.contains(&name)))
    };

    let call = async |channel, _| match LogbookServiceClient::new(channel)
        .list_logbook(request.clone())
        .await
    {
        // A node of an earlier version has no logbook, so its site has no notes.
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Vec::new()),
        response => response.map(|response| response.into_inner().entries),
    };

    match client.call(Retry::Idempotent, call).await {
        Ok(entries) => entries
            .into_iter()
            .filter(is_relevant)
            .for_each(|entry| note_lines(&EntryJson::from(entry).describe())),
        Err(failure) => note(format!(
            "the pinned notes could not be read: {}",
            CliError::from(failure)
        )),
    }
}

/// Warns of each name in `--about` that selects no tag. It is not an error, because notes can name
/// removed devices.
async fn warn_of_unknown_names(client: &Client, names: &[String]) {
    for name in names {
        // The logbook ignores the segment of a device. A single word is a segment or a device.
        let selectors = match name.split_once('/') {
            Some((_, rest)) => vec![format!("*/{rest}")],
            None => vec![format!("{name}/*"), format!("*/{name}")],
        };
        let request = v1::GetTagsRequest {
            selectors,
            page_size: 1,
            ..Default::default()
        };
        let call = async |channel, _| {
            TagServiceClient::new(channel)
                .get_tags(request.clone())
                .await
                .map(Response::into_inner)
        };

        if client
            .call(Retry::Idempotent, call)
            .await
            .is_ok_and(|response| response.tags.is_empty())
        {
            note(format!(
                "warning: --about {name} matches no current tag, device or segment; check its spelling"
            ));
        }
    }
}

async fn fetch_page(
    client: &Client,
    request: &v1::ListLogbookRequest,
) -> Result<v1::ListLogbookResponse, Failure> {
    let call = async |channel, _| {
        LogbookServiceClient::new(channel)
            .list_logbook(request.clone())
            .await
            .map(Response::into_inner)
    };
    client.call(Retry::Idempotent, call).await
}

async fn fetch_note(client: &Client, number: u64) -> Result<v1::LogbookEntry, CliError> {
    let response = fetch_page(
        client,
        &v1::ListLogbookRequest {
            number,
            ..Default::default()
        },
    )
    .await?;
    response.entries.into_iter().next().ok_or_else(|| {
        CliError::failed(
            ErrorCode::UnknownNote,
            format!("the logbook has no note {number}"),
        )
    })
}

//! The commands that write notes: `labkeeper note`, and `labkeeper logbook edit`, `pin` and
//! `unpin`.

use super::entry::EntryJson;
use super::{TimeArg, ZoneArgs, fetch_note};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::JsonLayout;
use crate::output::reading::bad_response;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::logbook_service_client::LogbookServiceClient;
use tonic::Response;

/// Write a note in the logbook
///
/// The note appears as a mark in trends. A pinned note also appears on its devices and in their
/// setpoint reviews, until it is unpinned.
#[derive(Debug, clap::Args)]
pub(crate) struct NoteArgs {
    /// Plain text of at most 4,096 bytes
    text: String,
    #[command(flatten)]
    options: ContentOptions,
    /// Pin the note to its devices
    #[arg(long, requires = "about")]
    pin: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Change a note; its earlier versions are kept
#[derive(Debug, clap::Args)]
pub(super) struct EditArgs {
    /// Number of the note
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    number: u64,
    /// New text [default: unchanged]
    text: Option<String>,
    #[command(flatten)]
    options: ContentOptions,
    #[command(flatten)]
    client: ClientArgs,
}

/// Arguments of `pin` and `unpin`.
#[derive(Debug, clap::Args)]
pub(super) struct PinArgs {
    /// Number of the note
    number: u64,
    /// UUID of the request; repeating it changes nothing [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The options that a new note and an edit share.
#[derive(Debug, clap::Args)]
struct ContentOptions {
    /// Tags (segment/device/tag) or devices (segment/device) that the note is about
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    about: Vec<String>,
    /// Time of the event or start of its span, such as -20m, 14:30 or 2026-12-01T08:00+01:00 [default for
    /// a new note: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<TimeArg>,
    /// End of the span, in the same formats or "now"
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<TimeArg>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// URL of a view of the trends page, which the note links to
    #[arg(long, value_name = "URL")]
    trend: Option<String>,
    /// UUID of the request; repeating it changes nothing [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
}

impl ContentOptions {
    /// Returns `content` with the parts that these options replace.
    async fn apply(
        &self,
        client: &ClientArgs,
        content: v1::NoteContent,
    ) -> Result<v1::NoteContent, CliError> {
        let [at, until] = self.zone.unix_ms(client, [self.at, self.until]).await?;
        let query = |url: &str| {
            url.split_once('?')
                .map_or(url, |(_, query)| query)
                .to_owned()
        };
        Ok(v1::NoteContent {
            text: content.text,
            at_unix_ms: at.or(content.at_unix_ms),
            end_unix_ms: until.or(content.end_unix_ms),
            about: if self.about.is_empty() {
                content.about
            } else {
                self.about.clone()
            },
            trend: self.trend.as_deref().map_or(content.trend, query),
        })
    }
}

/// Runs `labkeeper note`.
pub(crate) async fn add(args: NoteArgs) -> Result<(), CliError> {
    if matches!(args.text.as_str(), "list" | "ls" | "search") {
        let message = format!(
            "`labkeeper note` only writes notes, and {:?} was not saved as one",
            args.text
        );
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "read notes with `labkeeper logbook` or `labkeeper logbook search`",
        ));
    }

    let content = args
        .options
        .apply(
            &args.client,
            v1::NoteContent {
                text: args.text,
                ..Default::default()
            },
        )
        .await?;

    let id = args.options.id.unwrap_or_else(new_id);
    let request = v1::AddNoteRequest {
        id,
        content: Some(content),
        pinned: args.pin,
        actor: args.client.actor(),
    };
    let call = async |channel, _| {
        LogbookServiceClient::new(channel)
            .add_note(request.clone())
            .await
            .map(Response::into_inner)
    };
    let response = Client::new(&args.client)?
        .call(Retry::Idempotent, call)
        .await?;

    print_result(response, &args.client, "saved")
}

pub(super) async fn edit(args: EditArgs) -> Result<(), CliError> {
    let options = &args.options;
    if args.text.is_none()
        && options.about.is_empty()
        && options.at.is_none()
        && options.until.is_none()
        && options.trend.is_none()
    {
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            "no change was given",
            "give a new text, --about, --at, --until or --trend",
        ));
    }

    let client = Client::new(&args.client)?;
    let stored = fetch_note(&client, args.number).await?;
    let previous = stored.content.clone().unwrap_or_default();
    let mut content = options.apply(&args.client, previous.clone()).await?;
    if let Some(text) = args.text {
        content.text = text;
    }

    // A repeated command finds its own change. Sending it again would be another request, because
    // it is based on another revision.
    if content == previous {
        return print_result(
            v1::NoteResponse { note: Some(stored) },
            &args.client,
            "is unchanged",
        );
    }

    let request = v1::EditNoteRequest {
        id: options.id.clone().unwrap_or_else(new_id),
        number: args.number,
        content: Some(content),
        expected_revision: u32::try_from(stored.earlier.len() + 1).unwrap_or(u32::MAX),
        pinned: None,
        actor: args.client.actor(),
    };
    print_result(send_edit(&client, &request).await?, &args.client, "edited")
}

pub(super) async fn set_pinned(args: PinArgs, pinned: bool) -> Result<(), CliError> {
    let id = args.id.unwrap_or_else(new_id);
    let request = v1::EditNoteRequest {
        id,
        number: args.number,
        pinned: Some(pinned),
        actor: args.client.actor(),
        ..Default::default()
    };
    let response = send_edit(&Client::new(&args.client)?, &request).await?;
    print_result(
        response,
        &args.client,
        if pinned { "pinned" } else { "unpinned" },
    )
}

async fn send_edit(
    client: &Client,
    request: &v1::EditNoteRequest,
) -> Result<v1::NoteResponse, CliError> {
    let call = async |channel, _| {
        LogbookServiceClient::new(channel)
            .edit_note(request.clone())
            .await
            .map(Response::into_inner)
    };
    Ok(client.call(Retry::Idempotent, call).await?)
}

fn print_result(
    response: v1::NoteResponse,
    client: &ClientArgs,
    change: &str,
) -> Result<(), CliError> {
    let entry = EntryJson::from(response.note.ok_or_else(|| bad_response(&"missing note"))?);
    let output = client.output();
    if output.json {
        output.json(&entry, JsonLayout::Document)
    } else {
        output.line(format!("note {} {change}", entry.number))
    }
}

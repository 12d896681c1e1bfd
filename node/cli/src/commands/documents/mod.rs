//! `labkeeper screen`, and the commands that screens and presets share.
//!
//! `remote` calls the site, `folder` reads and writes the files, and `sync` compares the two for
//! `pull`, `diff` and `push`.

mod folder;
mod line_diff;
pub(crate) mod remote;
pub(crate) mod sync;
mod warnings;

use crate::client::{Client, ClientArgs};
use crate::error::CliError;
use crate::output::terminal;
use crate::output::{JsonLayout, note, row, value};
use labkeeper_machine::documents::DocumentKind;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::v1;
use remote::Remote;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ScreenCommand {
    /// List the screens
    #[command(alias = "ls")]
    List(ClientArgs),
    /// Write the site's screens and their images into a directory
    Pull(sync::PullArgs),
    /// Show how the files in a directory differ from the site's screens
    Diff(sync::DirArgs),
    /// Save the files of a directory in the site, unless the site's screens have changed since the
    /// pull
    Push(sync::PushArgs),
    /// Check the files of a directory, without a node
    Check(sync::DirArgs),
    /// Delete a screen. `revert` brings it back
    Rm(RemoveArgs),
    /// List the stored revisions of a screen
    History(NameArgs),
    /// Save an earlier revision of a screen as its newest revision
    Revert(RevertArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct NameArgs {
    /// The name, as `list` shows it
    name: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArgs {
    /// The name, as `list` shows it
    name: String,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RevertArgs {
    /// The name, as `list` shows it
    name: String,
    /// The revision, as `history` shows it
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    revision: u64,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// A revision as JSON. Its keys are stable.
#[derive(Debug, Serialize)]
struct RevisionJson {
    name: String,
    revision: u64,
    author: String,
    time: String,
    deleted: bool,
}

impl RevisionJson {
    fn new(name: &str, saved: v1::DocumentRevision) -> Self {
        let time = value::time(Timestamp::from_millis(
            Timestamp(saved.time_unix_ns).as_millis(),
        ));
        Self {
            name: name.to_owned(),
            revision: saved.revision,
            author: saved.author,
            time,
            deleted: saved.deleted,
        }
    }

    fn cells(&self) -> Vec<String> {
        let revision = format!(
            "{}{}",
            self.revision,
            if self.deleted { " (deleted)" } else { "" }
        );
        vec![
            self.name.clone(),
            revision,
            self.author.clone(),
            terminal::time(&self.time),
        ]
    }
}

/// Runs a `labkeeper screen` command.
pub(crate) async fn run_screen(command: ScreenCommand) -> Result<(), CliError> {
    let kind = DocumentKind::Screen;
    match command {
        ScreenCommand::List(args) => list(kind, &args).await,
        ScreenCommand::Pull(args) => sync::pull(kind, &args).await,
        ScreenCommand::Diff(args) => sync::diff(kind, &args).await,
        ScreenCommand::Push(args) => sync::push(kind, &args).await,
        ScreenCommand::Check(args) => sync::check(kind, &args),
        ScreenCommand::Rm(args) => remove(kind, &args).await,
        ScreenCommand::History(args) => history(kind, &args).await,
        ScreenCommand::Revert(args) => revert(kind, &args).await,
    }
}

fn print_revisions(
    args: &ClientArgs,
    revisions: &[RevisionJson],
    if_empty: &str,
) -> Result<(), CliError> {
    let output = args.output();
    if output.json {
        return output.json(&revisions, JsonLayout::Document);
    }
    if revisions.is_empty() {
        return output.line(if_empty);
    }

    let header = row(["NAME", "REVISION", "AUTHOR", "SAVED"]);
    output.table(
        &std::iter::once(header)
            .chain(revisions.iter().map(RevisionJson::cells))
            .collect::<Vec<_>>(),
    )
}

async fn list(kind: DocumentKind, args: &ClientArgs) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let documents = Remote {
        client: &client,
        kind,
    }
    .list()
    .await?;

    let revisions: Vec<RevisionJson> = documents
        .into_iter()
        .map(|(name, saved)| RevisionJson::new(&name, saved))
        .collect();
    print_revisions(args, &revisions, &format!("the site has no {kind}s"))
}

/// Lists the stored revisions of a document, newest first.
pub(crate) async fn history(kind: DocumentKind, args: &NameArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let document = Remote {
        client: &client,
        kind,
    }
    .get(&args.name, 0)
    .await?;

    let revisions: Vec<RevisionJson> = document
        .revisions
        .into_iter()
        .map(|saved| RevisionJson::new(&args.name, saved))
        .collect();
    print_revisions(&args.client, &revisions, "")
}

/// Deletes a document.
///
/// # Errors
/// Fails if the document is unknown, the cluster rejects the request, or no node responds.
pub(crate) async fn remove(kind: DocumentKind, args: &RemoveArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    Remote {
        client: &client,
        kind,
    }
    .delete(&args.name, &args.client.actor(), &args.reason)
    .await?;

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "name": args.name, "deleted": true }),
            JsonLayout::Document,
        );
    }
    output.line(format!("deleted {kind} {}", args.name))
}

/// Names the author of a revision that a command has replaced, unless it is the command's user.
pub(crate) fn note_replaced(replaced: &v1::DocumentRevision, client: &ClientArgs) {
    if replaced.author != client.actor() {
        note(format!(
            "note: this replaces revision {} by {}",
            replaced.revision, replaced.author
        ));
    }
}

/// Saves an earlier revision of a document as its newest revision.
///
/// # Errors
/// Fails if the revision is not stored, the cluster rejects the request, or no node responds.
pub(crate) async fn revert(kind: DocumentKind, args: &RevertArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let remote = Remote {
        client: &client,
        kind,
    };

    let earlier = remote.get(&args.name, args.revision).await?;
    if earlier.revision.as_ref().is_some_and(|saved| saved.deleted) {
        let message = format!("revision {} deleted {kind} {}", args.revision, args.name);
        return Err(CliError::usage(
            ErrorCode::BadRequest,
            message,
            "choose the revision before it",
        ));
    }

    let mut images = BTreeMap::new();
    for (file, hash) in &earlier.images {
        images.insert(file.clone(), remote.image(hash).await?);
    }

    let request = v1::SaveDocumentRequest {
        name: args.name.clone(),
        expected_revision: earlier
            .revisions
            .first()
            .map(|last| if last.deleted { 0 } else { last.revision }),
        text: earlier.text,
        images,
        actor: args.client.actor(),
        reason: if args.reason.is_empty() {
            format!("back to revision {}", args.revision)
        } else {
            args.reason.clone()
        },
        ..Default::default()
    };

    let revision = remote.save(request).await?.revision;
    for undone in &earlier.revisions {
        if undone.revision > args.revision {
            note_replaced(undone, &args.client);
        }
    }

    let output = args.client.output();
    if output.json {
        return output.json(
            &json!({ "name": args.name, "revision": revision }),
            JsonLayout::Document,
        );
    }
    output.line(format!(
        "{kind} {}: revision {revision} has the content of revision {}",
        args.name, args.revision
    ))
}

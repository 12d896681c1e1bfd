//! `labkeeper preset`: saves, lists and compares presets. `restore` writes them, and `documents`
//! handles their files and revisions.

mod restore;
mod review;

use super::documents::{self, sync};
use super::history::time_arg::TimeArg;
use super::history::zone::ZoneArgs;
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::{JsonLayout, Output, note, row, value};
use labkeeper_host::clock;
use labkeeper_machine::documents::DocumentKind;
use labkeeper_model::{ErrorCode, Timestamp};
use labkeeper_proto::v1;
use labkeeper_proto::v1::preset_service_client::PresetServiceClient;
use restore::RestoreOptions;
pub(crate) use restore::{fetch_restores, is_under_way, stop as stop_restore};
use serde_json::json;

/// The subcommands of `preset`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum PresetCommand {
    /// Save the current values of some tags as a preset
    ///
    /// Each tag is saved with the value that its device has. A new preset switches outputs off
    /// first, and on last. Saving an existing preset again keeps the order of its rows.
    Save(SaveArgs),
    /// List the presets, or their restores
    #[command(alias = "ls")]
    List {
        /// List the running and the latest restores instead
        #[arg(long)]
        restores: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show the rows of a preset
    Show {
        /// The preset's name
        name: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Compare a preset with the lab or another preset, or a directory with the site's presets
    Diff(DiffArgs),
    /// Review a preset, and write its rows in their order
    ///
    /// Nothing is written if a row would be refused. Each row waits until the one before is
    /// verified, and the first failure stops the restore. Exits with status 0 only if every row
    /// succeeded.
    Restore {
        /// The preset's name
        name: String,
        #[command(flatten)]
        options: RestoreOptions,
    },
    /// Review and write back the values from before a restore, in reverse order
    Undo {
        /// The restore's id [default: the latest restore]
        restore: Option<String>,
        #[command(flatten)]
        options: RestoreOptions,
    },
    /// Stop a restore, and leave its ramps at their current values
    Stop(StopArgs),
    /// The older name of `stop`
    #[command(hide = true)]
    Cancel(StopArgs),
    /// Delete a preset. `revert` brings it back
    Rm(documents::RemoveArgs),
    /// Write the site's presets into a directory
    Pull(sync::PullArgs),
    /// Save the files of a directory in the site, unless the site's presets have changed since the
    /// pull
    Push(sync::PushArgs),
    /// Check the files of a directory, without a node
    Check(sync::DirArgs),
    /// List the stored revisions of a preset
    History(documents::NameArgs),
    /// Save an earlier revision of a preset as its newest revision
    Revert(documents::RevertArgs),
}

impl PresetCommand {
    /// Returns the command that `preset` alone stands for.
    pub(crate) fn list(client: ClientArgs) -> Self {
        Self::List {
            restores: false,
            client,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct StopArgs {
    /// The restore's id, or its preset's name [default: the only running restore]
    restore: Option<String>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SaveArgs {
    /// The preset's name: lowercase letters, digits, - and _
    name: String,
    /// Globs over segment/device/tag, such as 'cryo/**' [default: the tags of the existing preset]
    #[arg(value_name = "GLOB")]
    selectors: Vec<String>,
    /// Take the values from the history, at a time such as -8h, 18:00 or 2026-12-01T08:00
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    at: Option<TimeArg>,
    #[command(flatten)]
    zone: ZoneArgs,
    /// A description of the preset
    #[arg(long)]
    description: Option<String>,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiffArgs {
    /// The preset's name, or a directory with a slash, such as presets/
    name: String,
    /// Another preset to compare with [default: the lab]
    other: Option<String>,
    /// Also show the rows that are equal
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs a `labkeeper preset` command.
pub(crate) async fn run(command: PresetCommand) -> Result<(), CliError> {
    let kind = DocumentKind::Preset;
    match command {
        PresetCommand::Save(args) => save(args).await,
        PresetCommand::List {
            restores: true,
            client,
        } => restore::list(&Client::new(&client)?, client.output()).await,
        PresetCommand::List {
            restores: false,
            client,
        } => list(&client).await,
        PresetCommand::Show { name, client } => show(name, &client).await,
        PresetCommand::Diff(args) if args.other.is_none() && args.name.contains(['/', '.']) => {
            sync::diff(
                kind,
                &sync::DirArgs {
                    dir: args.name.into(),
                    client: args.client,
                },
            )
            .await
        }
        PresetCommand::Diff(args) => diff(args).await,
        PresetCommand::Restore { name, options } => restore::restore(name, &options).await,
        PresetCommand::Undo {
            restore: id,
            options,
        } => restore::undo(id, &options).await,
        PresetCommand::Stop(args) | PresetCommand::Cancel(args) => {
            restore::stop(args.restore, args.reason, &args.client).await
        }
        PresetCommand::Rm(args) => documents::remove(kind, &args).await,
        PresetCommand::Pull(args) => sync::pull(kind, &args).await,
        PresetCommand::Push(args) => sync::push(kind, &args).await,
        PresetCommand::Check(args) => sync::check(kind, &args),
        PresetCommand::History(args) => documents::history(kind, &args).await,
        PresetCommand::Revert(args) => documents::revert(kind, &args).await,
    }
}

async fn save(args: SaveArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();

    let [at] = args.zone.unix_ms(&args.client, [args.at]).await?;
    // The time 0 would mean the current values.
    let at_unix_ms = at.map_or(0, |at| at.max(1));
    let query = v1::CapturePresetRequest {
        selectors: args.selectors,
        at_unix_ms,
        name: args.name.clone(),
    };
    let capture = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .capture_preset(query.clone())
            .await?
            .into_inner())
    };
    let v1::CapturePresetResponse {
        preset,
        omitted,
        revision: previous,
        differences,
    } = client.call(Retry::Idempotent, capture).await?;

    for tag in &omitted {
        note(format!("omitted {}: {}", tag.tag, tag.reason));
    }
    for (tag, difference) in &differences {
        note(format!("warning: {tag}: {difference}"));
    }

    let mut preset = preset.unwrap_or_default();
    if preset.rows.is_empty() {
        return Err(CliError::failed_with(
            ErrorCode::DocumentInvalid,
            "no selected tag has a value to save",
            "select other tags",
        ));
    }

    preset.description = args.description.unwrap_or(preset.description);
    let request = v1::SavePresetRequest {
        name: args.name.clone(),
        preset: Some(preset.clone()),
        expected_revision: Some(previous),
        id: new_id(),
        actor: args.client.actor(),
        reason: args.reason,
    };
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .save_preset(request.clone())
            .await?
            .into_inner())
    };
    let revision = client.call(Retry::Idempotent, send).await?.revision;

    if previous > 0 && previous != revision {
        let remote = documents::remote::Remote {
            client: &client,
            kind: DocumentKind::Preset,
        };
        // The preset is saved, so a failure of this look-up must not fail the command.
        let earlier = remote.get(&args.name, previous).await.ok();
        if let Some(replaced) = earlier.and_then(|earlier| earlier.revision) {
            documents::note_replaced(&replaced, &args.client);
        }
    }

    if output.json {
        let mut document = preset_json(&args.name, revision, &preset);
        document["differences"] = json!(differences);
        document["omitted"] = omitted
            .iter()
            .map(|tag| json!({ "tag": tag.tag, "reason": tag.reason }))
            .collect();
        return output.json(&document, JsonLayout::Document);
    }

    print_rows(&client, output, &args.name, &preset).await?;
    let replaced = if previous > 0 && previous != revision {
        format!(", which replaces revision {previous}")
    } else {
        String::new()
    };
    output.line(format!(
        "saved preset {} with {} as revision {revision}{replaced}",
        args.name,
        value::count(preset.rows.len(), "row")
    ))
}

async fn list(args: &ClientArgs) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let output = args.output();
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .list_presets(v1::ListPresetsRequest {})
            .await?
            .into_inner())
    };
    let presets = client.call(Retry::Idempotent, send).await?.presets;

    let mut table = vec![row(["NAME", "ROWS", "SAVED", "BY", "DESCRIPTION"])];
    let mut documents = Vec::new();
    for preset in presets {
        let saved = preset.revision.unwrap_or_default();
        let time = Timestamp::from_millis(Timestamp(saved.time_unix_ns).as_millis());
        documents.push(json!({
            "name": preset.name,
            "description": preset.description,
            "row_count": preset.row_count,
            "revision": saved.revision,
            "author": saved.author,
            "time": value::time(time),
        }));
        let age = format!("{} ago", value::age(time, clock::now()));
        table.push(vec![
            preset.name,
            preset.row_count.to_string(),
            age,
            saved.author,
            preset.description,
        ]);
    }

    if output.json {
        output.json(&documents, JsonLayout::Document)
    } else if documents.is_empty() {
        output.line("the site has no presets; save one with `labkeeper preset save NAME GLOB`")
    } else {
        output.table(&table)
    }
}

async fn show(name: String, args: &ClientArgs) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let output = args.output();
    let request = v1::GetPresetRequest { name };
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .get_preset(request.clone())
            .await?
            .into_inner())
    };
    let response = client.call(Retry::Idempotent, send).await?;
    let preset = response.preset.unwrap_or_default();
    let saved = response.revision.unwrap_or_default();

    if output.json {
        return output.json(
            &preset_json(&request.name, saved.revision, &preset),
            JsonLayout::Document,
        );
    }

    let age = value::age(Timestamp(saved.time_unix_ns), clock::now());
    output.line(format!(
        "preset {}, revision {}, saved {age} ago by {}",
        request.name, saved.revision, saved.author
    ))?;
    if !preset.description.is_empty() {
        output.line(&preset.description)?;
    }
    print_rows(&client, output, &request.name, &preset).await
}

async fn diff(args: DiffArgs) -> Result<(), CliError> {
    let client = Client::new(&args.client)?;
    let output = args.client.output();
    let other = args.other.unwrap_or_default();
    let actor = args.client.actor();
    let query = v1::ComparePresetRequest {
        name: args.name,
        other,
        actor,
        ..Default::default()
    };

    let v1::ComparePresetResponse { name, mut rows } = match compare(&client, &query).await {
        Err(error)
            if error.has_code(ErrorCode::UnknownDocument)
                && std::path::Path::new(&query.name).is_dir() =>
        {
            return Err(error.with_hint(&format!(
                "to compare the directory, add a slash: `labkeeper preset diff {}/`",
                query.name
            )));
        }
        response => response?,
    };

    if output.json {
        return output.json(&review::json(&name, &rows), JsonLayout::Document);
    }

    review::warn(rows.iter());
    let total = rows.len();
    let equal = rows.iter().filter(|compared| compared.equal).count();
    rows.retain(|compared| args.all || !compared.equal);
    if !rows.is_empty() {
        let heading = if query.other.is_empty() {
            "CURRENT".to_owned()
        } else {
            query.other.to_uppercase()
        };
        review::lines(&rows, &heading)
            .iter()
            .try_for_each(|line| output.line(line))?;
    }

    output.line(format!("{equal} of {} equal", value::count(total, "row")))
}

async fn compare(
    client: &Client,
    query: &v1::ComparePresetRequest,
) -> Result<v1::ComparePresetResponse, CliError> {
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .compare_preset(query.clone())
            .await?
            .into_inner())
    };
    Ok(client.call(Retry::Idempotent, send).await?)
}

fn preset_json(name: &str, revision: u64, preset: &v1::Preset) -> serde_json::Value {
    let rows: Vec<serde_json::Value> = preset.rows.iter().map(review::row_json).collect();
    json!({ "name": name, "revision": revision, "description": preset.description, "rows": rows })
}

/// Prints the rows of a stored preset. Its comparison with itself supplies the labels, and without
/// that the codes are shown.
async fn print_rows(
    client: &Client,
    output: Output,
    name: &str,
    preset: &v1::Preset,
) -> Result<(), CliError> {
    let query = v1::ComparePresetRequest {
        name: name.to_owned(),
        other: name.to_owned(),
        ..Default::default()
    };
    let compared = compare(client, &query).await.unwrap_or_default().rows;

    let code = |saved: &v1::PresetRow| review::quantity(saved.value.as_ref(), "", "");
    let cells = |saved: &v1::PresetRow| {
        let is_same = |other: &v1::PresetRow| other.tag == saved.tag && code(other) == code(saved);
        let label = compared
            .iter()
            .find(|found| found.saved.as_ref().is_some_and(is_same))
            .map_or("", |found| found.saved_label.as_str());
        row([
            saved.tag.as_str(),
            review::quantity(saved.value.as_ref(), label, &saved.unit).as_str(),
            if saved.no_wait { "no" } else { "yes" },
        ])
    };

    output.table(
        &std::iter::once(row(["TAG", "VALUE", "WAIT"]))
            .chain(preset.rows.iter().map(cells))
            .collect::<Vec<_>>(),
    )
}

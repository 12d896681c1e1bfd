//! `labkeeper preset restore`, `undo` and `stop`: the review, the start, and the progress of each
//! row.
//!
//! The site runs a restore. This command only follows it, so Ctrl-C does not stop it.

use super::{compare, review};
use crate::client::identity::new_id;
use crate::client::{Client, ClientArgs, Retry};
use crate::error::CliError;
use crate::output::consent::Consent;
use crate::output::{JsonLayout, Output, note, row, value};
use labkeeper_model::{ErrorCode, Selector, TagPath, Timestamp};
use labkeeper_proto::convert::command_state;
use labkeeper_proto::v1;
use labkeeper_proto::v1::preset_service_client::PresetServiceClient;
use serde_json::json;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the progress is queried. A row without a ramp takes about this long.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the time left of a ramp is printed. A ramp of an hour then prints two screens.
const RAMP_REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How long a restore is followed without an answer. It covers an election and a restart of the
/// only node that was named.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(30);

/// The options of `restore` and `undo`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreOptions {
    /// Leave out the rows that match this glob; may be repeated
    #[arg(long, value_name = "GLOB", value_parser = Selector::parse)]
    skip: Vec<Selector>,
    /// Write only the rows that match this glob; may be repeated
    #[arg(long, value_name = "GLOB", value_parser = Selector::parse)]
    only: Vec<Selector>,
    /// Also write the rows that are already equal
    #[arg(long)]
    all: bool,
    /// Show the review, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Return as soon as the restore has started
    #[arg(long)]
    detach: bool,
    /// Reason, for the audit log
    #[arg(long, default_value = "")]
    reason: String,
    /// UUID of the restore; repeat an earlier one to follow that restore [default: a new UUID]
    #[arg(long, value_name = "UUID")]
    id: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

/// Restores a preset.
pub(super) async fn restore(name: String, options: &RestoreOptions) -> Result<(), CliError> {
    review_and_run(
        &Client::new(&options.client)?,
        v1::ComparePresetRequest {
            name,
            ..Default::default()
        },
        options,
    )
    .await
}

/// Undoes a restore, by default the latest one.
pub(super) async fn undo(
    restore: Option<String>,
    options: &RestoreOptions,
) -> Result<(), CliError> {
    let client = Client::new(&options.client)?;
    let found = fetch(&client, &restore.unwrap_or_default())
        .await?
        .into_iter()
        .next();
    let undone = found.ok_or_else(|| {
        CliError::failed(ErrorCode::UnknownRestore, "there is no restore to undo")
    })?;

    let age = value::age(
        Timestamp::from_millis(undone.started_unix_ms),
        labkeeper_host::clock::now(),
    );
    note(format!(
        "undoing the {} that {} started {age} ago",
        title(&undone),
        undone.actor
    ));

    review_and_run(
        &client,
        v1::ComparePresetRequest {
            undo: undone.id,
            ..Default::default()
        },
        options,
    )
    .await
}

async fn review_and_run(
    client: &Client,
    query: v1::ComparePresetRequest,
    options: &RestoreOptions,
) -> Result<(), CliError> {
    let output = options.client.output();
    let id = options.id.clone().unwrap_or_else(new_id);
    if options.id.is_some()
        && let Some(earlier) = fetch(client, "")
            .await?
            .into_iter()
            .find(|restore| restore.id.eq_ignore_ascii_case(&id))
    {
        return follow(client, earlier, options).await;
    }

    let query = v1::ComparePresetRequest {
        actor: options.client.actor(),
        ..query
    };
    let v1::ComparePresetResponse {
        name,
        rows: all_rows,
    } = compare(client, &query).await?;
    let rows = select_rows(&all_rows, options)?;
    let refusal = rows.iter().flat_map(|compared| &compared.refusals).next();

    if !output.json {
        print_review(output, &rows, all_rows.len())?;
        let tags: Vec<&str> = rows
            .iter()
            .filter_map(|compared| compared.saved.as_ref())
            .map(|saved| saved.tag.as_str())
            .collect();
        crate::commands::logbook::print_pinned_notes(client, &tags).await;
    } else if options.dry_run || rows.is_empty() || refusal.is_some() {
        output.json(&review::json(&name, &rows), JsonLayout::Document)?;
    }

    // An equal row has a warning only if it is never restored.
    review::warn(
        all_rows
            .iter()
            .filter(|compared| compared.equal || rows.contains(compared)),
    );

    if let Some(refusal) = refusal {
        let message = format!("nothing was written: {}", refusal.message);
        let remedy = "remove the cause, or leave the row out with --skip TAG".to_owned();
        return Err(CliError::from_wire(&v1::Error {
            code: refusal.code.clone(),
            message,
            remedy,
        }));
    }
    if options.dry_run || rows.is_empty() {
        return Ok(());
    }

    options.consent.require()?;
    let rows = rows
        .into_iter()
        .filter_map(|compared| compared.saved)
        .collect();
    let request = v1::StartRestoreRequest {
        id,
        name,
        rows,
        undo: query.undo,
        actor: query.actor,
        reason: options.reason.clone(),
    };
    let start = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .start_restore(request.clone())
            .await?
            .into_inner())
    };
    let response = client.call(Retry::Idempotent, start).await?;

    let unknown = || v1::PresetRestore {
        id: request.id.clone(),
        name: request.name.clone(),
        state: "running".into(),
        ..Default::default()
    };
    follow(client, response.restore.unwrap_or_else(unknown), options).await
}

/// Returns the rows to write. A glob that matches no row is an error, because a mistyped `--skip`
/// would write the row.
fn select_rows(
    rows: &[v1::ComparedRow],
    options: &RestoreOptions,
) -> Result<Vec<v1::ComparedRow>, CliError> {
    let is_match = |glob: &Selector, compared: &v1::ComparedRow| {
        compared
            .saved
            .as_ref()
            .and_then(|saved| TagPath::parse(&saved.tag).ok())
            .is_some_and(|tag| glob.matches(&tag))
    };

    for (flag, globs) in [("--skip", &options.skip), ("--only", &options.only)] {
        if let Some(index) = globs
            .iter()
            .position(|glob| !rows.iter().any(|compared| is_match(glob, compared)))
        {
            let message = format!("glob {} of {flag} matches no row", index + 1);
            return Err(CliError::usage(
                ErrorCode::BadSelector,
                message,
                "list the rows with `labkeeper preset show NAME`",
            ));
        }
    }

    let is_selected = |compared: &&v1::ComparedRow| {
        let is_in = |globs: &[Selector]| globs.iter().any(|glob| is_match(glob, compared));
        (options.all || !compared.equal)
            && !is_in(&options.skip)
            && (options.only.is_empty() || is_in(&options.only))
    };
    Ok(rows.iter().filter(is_selected).cloned().collect())
}

fn print_review(output: Output, rows: &[v1::ComparedRow], total: usize) -> Result<(), CliError> {
    if rows.is_empty() {
        return output.line("nothing to write: every selected row is already equal");
    }

    review::lines(rows, "CURRENT")
        .iter()
        .try_for_each(|line| output.line(line))?;
    let ramp_time = review::ramp_time(rows);
    let ramps = if ramp_time.is_zero() {
        String::new()
    } else {
        format!("; the ramps take about {}", value::span(ramp_time))
    };
    output.line(format!(
        "{} of {} to write, in this order{ramps}",
        rows.len(),
        value::count(total, "row")
    ))
}

/// Prints each change of a row until the restore ends.
async fn follow(
    client: &Client,
    mut restore: v1::PresetRestore,
    options: &RestoreOptions,
) -> Result<(), CliError> {
    let output = options.client.output();
    let id = restore.id.clone();

    if restore.state == "running" {
        let subject = if output.is_interactive() {
            "the restore".to_owned()
        } else {
            format!("restore {id}")
        };
        note(format!(
            "{subject} runs on the site, also after Ctrl-C; stop it with `labkeeper preset stop {}`",
            restore.name
        ));
    }

    let mut printed: Vec<(String, Instant)> = Vec::new();
    loop {
        printed.resize(restore.rows.len(), (String::new(), Instant::now()));
        for (number, (restored, (last, at))) in restore.rows.iter().zip(&mut printed).enumerate() {
            let state = row_state(restored);
            let is_due = *last != state
                || (restored.ramp_left_ms > 0 && at.elapsed() >= RAMP_REPORT_INTERVAL);
            if !output.json
                && is_due
                && (!restored.command_id.is_empty() || restore.state != "running")
            {
                output.line(format!(
                    "[{}/{}] {}",
                    number + 1,
                    restore.rows.len(),
                    row_line(restored)
                ))?;
                *last = state;
                *at = Instant::now();
            }
        }

        if restore.state != "running" || options.detach {
            return finish(output, &restore);
        }

        sleep(POLL_INTERVAL).await;
        let latest = fetch_until(
            client,
            &id,
            Instant::now() + client.timeout().max(FOLLOW_TIMEOUT),
        )
        .await;
        let latest = latest.inspect_err(|_| {
            note("the restore continues on the site; see `labkeeper preset list --restores`")
        })?;
        restore = latest.into_iter().next().unwrap_or(restore);
    }
}

fn finish(output: Output, restore: &v1::PresetRestore) -> Result<(), CliError> {
    if output.json {
        output.json(&restore_json(restore), JsonLayout::Document)?;
    }

    // Without an id, `undo` takes the latest restore, and names it before it asks.
    let undo = if output.is_interactive() {
        "undo it with `labkeeper preset undo`".to_owned()
    } else {
        format!("undo it with `labkeeper preset undo {}`", restore.id)
    };
    if let Some(error) = &restore.error {
        let message = format!("the {} has stopped: {}", title(restore), error.message);
        return Err(CliError::from_wire(&v1::Error {
            code: error.code.clone(),
            message,
            remedy: format!("restore again to continue, or {undo}"),
        }));
    }

    if output.json || restore.state == "running" {
        Ok(())
    } else {
        output.line(format!("the {} is done; {undo}", title(restore)))
    }
}

/// Stops a restore, by default the only one that is running.
pub(crate) async fn stop(
    restore: Option<String>,
    reason: String,
    args: &ClientArgs,
) -> Result<(), CliError> {
    let client = Client::new(args)?;
    let output = args.output();
    let id = match restore {
        Some(id) if labkeeper_model::CommandId::parse(&id).is_some() => id,
        name => only_active(fetch(&client, "").await?, name.as_deref())?,
    };

    let request = v1::CancelRestoreRequest {
        id,
        actor: args.actor(),
        reason,
    };
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .cancel_restore(request.clone())
            .await?
            .into_inner())
    };
    let restore = client
        .call(Retry::Idempotent, send)
        .await?
        .restore
        .unwrap_or_default();

    if output.json {
        return output.json(&restore_json(&restore), JsonLayout::Document);
    }

    restore
        .rows
        .iter()
        .try_for_each(|restored| output.line(row_line(restored)))?;
    if restore.state == "cancelled" {
        return output.line(format!("the {} is stopped", title(&restore)));
    }
    output.line(format!("{}: {}", title(&restore), restore.state))
}

/// Checks whether a restore is running, or still has a command in progress.
pub(crate) fn is_under_way(restore: &v1::PresetRestore) -> bool {
    let is_in_progress =
        |restored: &v1::RestoredRow| !restored.command_id.is_empty() && !restored.ended;
    restore.state == "running" || restore.rows.iter().any(is_in_progress)
}

fn only_active(
    mut restores: Vec<v1::PresetRestore>,
    name: Option<&str>,
) -> Result<String, CliError> {
    restores.retain(is_under_way);
    restores.retain(|restore| name.is_none_or(|name| restore.name == name));
    match restores.as_slice() {
        [only] => Ok(only.id.clone()),
        [] => Err(CliError::failed(
            ErrorCode::UnknownRestore,
            "no such restore is running",
        )),
        several => {
            let listed: Vec<String> = several
                .iter()
                .map(|restore| format!("{} ({})", restore.id, restore.name))
                .collect();
            Err(CliError::usage(
                ErrorCode::BadRequest,
                format!("several restores are running: {}", listed.join(", ")),
                "name one of them",
            ))
        }
    }
}

/// Lists the retained restores.
pub(super) async fn list(client: &Client, output: Output) -> Result<(), CliError> {
    let restores = fetch(client, "").await?;
    if output.json {
        return output.json(
            &restores.iter().map(restore_json).collect::<Vec<_>>(),
            JsonLayout::Document,
        );
    }

    let mut table = vec![row([
        "ID", "PRESET", "STATE", "ROWS", "STARTED", "BY", "ERROR",
    ])];
    for restore in restores {
        let done = restore
            .rows
            .iter()
            .filter(|restored| restored.ended && restored.error.is_none())
            .count();
        table.push(vec![
            restore.id,
            if restore.undo.is_empty() {
                restore.name
            } else {
                format!("{} (undo)", restore.name)
            },
            restore.state,
            format!("{done}/{}", restore.rows.len()),
            format!(
                "{} ago",
                value::age(
                    Timestamp::from_millis(restore.started_unix_ms),
                    labkeeper_host::clock::now()
                )
            ),
            restore.actor,
            restore.error.map(|error| error.message).unwrap_or_default(),
        ]);
    }

    output.table(&table)
}

/// Returns the running and the latest restores.
pub(crate) async fn fetch_restores(client: &Client) -> Result<Vec<v1::PresetRestore>, CliError> {
    fetch(client, "").await
}

/// Returns one restore, or all of them if `id` is empty.
async fn fetch(client: &Client, id: &str) -> Result<Vec<v1::PresetRestore>, CliError> {
    fetch_until(client, id, Instant::now() + client.timeout()).await
}

async fn fetch_until(
    client: &Client,
    id: &str,
    deadline: Instant,
) -> Result<Vec<v1::PresetRestore>, CliError> {
    let request = v1::ListRestoresRequest {
        id: id.to_owned(),
        name: String::new(),
    };
    let send = async |channel, _| {
        Ok(PresetServiceClient::new(channel)
            .list_restores(request.clone())
            .await?
            .into_inner())
    };
    Ok(client
        .call_until(deadline, Retry::Idempotent, send)
        .await?
        .restores)
}

fn title(restore: &v1::PresetRestore) -> String {
    format!(
        "{} of {}",
        if restore.undo.is_empty() {
            "restore"
        } else {
            "undo"
        },
        restore.name
    )
}

fn state_name(restored: &v1::RestoredRow) -> &'static str {
    command_state("state", restored.state)
        .map_or("not_started", labkeeper_model::CommandState::as_str)
}

/// Describes the state of a row, without the time left. The short steps of a command count as one
/// state.
fn row_state(restored: &v1::RestoredRow) -> String {
    match restored.ramp.as_str() {
        _ if restored.command_id.is_empty() => "not started".to_owned(),
        _ if restored.ended => state_name(restored).to_owned(),
        "" => "writing".to_owned(),
        "held" => "the ramp is held; continue it with `labkeeper ramp resume TAG`".to_owned(),
        "stalled" => "the ramp has stalled after a takeover; see `labkeeper why TAG`".to_owned(),
        other => other.to_owned(),
    }
}

fn row_line(restored: &v1::RestoredRow) -> String {
    let saved = restored.row.clone().unwrap_or_default();
    let detail = match &restored.error {
        Some(error) => format!(" ({} {})", error.code, error.message),
        None if restored.ramp_left_ms > 0 => format!(
            ", {} left",
            value::span(Duration::from_millis(restored.ramp_left_ms))
        ),
        None => String::new(),
    };
    format!(
        "{} = {}: {}{detail}",
        saved.tag,
        review::quantity(saved.value.as_ref(), &restored.label, &saved.unit),
        row_state(restored)
    )
}

fn restore_json(restore: &v1::PresetRestore) -> serde_json::Value {
    let restored_json = |restored: &v1::RestoredRow| {
        let mut json = review::row_json(&restored.row.clone().unwrap_or_default());
        json["before"] = value::to_json(review::from_wire(restored.before.as_ref()).as_ref());
        json["command_id"] =
            json!((!restored.command_id.is_empty()).then_some(&restored.command_id));
        json["state"] = json!(state_name(restored));
        json["ramp"] = json!((!restored.ramp.is_empty()).then_some(&restored.ramp));
        json["error"] = json!(restored.error.as_ref().map(review::error_json));
        json
    };

    let time = |unix_ms: i64| (unix_ms != 0).then(|| value::time(Timestamp::from_millis(unix_ms)));
    json!({
        "id": restore.id,
        "name": restore.name,
        "undoes": (!restore.undo.is_empty()).then_some(&restore.undo),
        "state": restore.state,
        "error": restore.error.as_ref().map(review::error_json),
        "actor": restore.actor,
        "reason": restore.reason,
        "started": time(restore.started_unix_ms),
        "ended": time(restore.ended_unix_ms),
        "rows": restore.rows.iter().map(restored_json).collect::<Vec<_>>(),
    })
}

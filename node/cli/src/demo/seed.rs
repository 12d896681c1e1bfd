//! Stores the contents of a new demo: its screens, a preset, notes, the simulated history, and a
//! running ramp. A resumed demo keeps the user's changes.

use super::history;
use crate::client::identity::new_id;
use crate::client::{Client, Retry};
use crate::error::CliError;
use crate::output::note;
use futures::stream;
use labkeeper_host::clock;
use labkeeper_model::Value;
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_service_client::CommandServiceClient;
use labkeeper_proto::v1::document_service_client::DocumentServiceClient;
use labkeeper_proto::v1::history_service_client::HistoryServiceClient;
use labkeeper_proto::v1::logbook_service_client::LogbookServiceClient;
use prost::Message as _;
use std::path::Path;
use std::time::Duration;
use tonic::Status;

/// The kind, name and text of each document.
const DOCUMENTS: &[(&str, &str, &str)] = &[
    (
        "screen",
        "lab",
        include_str!("../../../../deploy/demo/screens/lab.toml"),
    ),
    (
        "screen",
        "pumpdown",
        include_str!("../../../../deploy/demo/screens/pumpdown.toml"),
    ),
    (
        "screen",
        "furnace",
        include_str!("../../../../deploy/demo/screens/furnace.toml"),
    ),
    (
        "preset",
        "standby",
        include_str!("../../../../deploy/demo/presets/standby.toml"),
    ),
];

/// The age in minutes, the devices and the text of each note. The ages match the script of the
/// simulated history.
const NOTES: &[(i64, &[&str], &str)] = &[
    (
        47,
        &["stand-1"],
        "Turbo pump at speed, gate valve opened (simulated).",
    ),
    (
        0,
        &[],
        "The demo starts here. The hour before is simulated history.",
    ),
];

/// The time from applying the site until the owners record their first readings. The history
/// extends that far, so that it leaves no gap.
const FIRST_READING_MS: i64 = 1_000;

/// How long a command waits for the first owner of its device. It allows for a busy host.
const FIRST_OWNER_WAIT: Duration = Duration::from_secs(30);

/// Stores everything. The demo also works without these contents, so a failure is only a warning.
pub(super) async fn store(client: &Client, history_file: &Path) {
    if let Err(error) = import_history(client, history_file).await {
        note(format!(
            "warning: the simulated history was not imported: {error}"
        ));
    }

    for &(kind, name, text) in DOCUMENTS {
        if let Err(error) = save_document(client, kind, name, text).await {
            note(format!("warning: the {kind} {name} was not saved: {error}"));
        }
    }

    if let Err(error) = start_ramp(client).await {
        note(format!("warning: the ramp was not started: {error}"));
    }

    for &(age_minutes, about, text) in NOTES {
        if let Err(error) = add_note(client, age_minutes, about, text).await {
            note(format!("warning: a note was not added: {error}"));
        }
    }
}

/// Starts the ramp that the start screen shows during a failover. It takes 50 minutes.
async fn start_ramp(client: &Client) -> Result<(), CliError> {
    let request = v1::SetSetpointRequest {
        id: new_id(),
        tag: "furnace/furnace-1/zone2_setpoint".to_owned(),
        value: Some((&Value::F64(550.0)).into()),
        ramp_per_s: Some(0.1),
        deadline_unix_ms: clock::now().saturating_add(FIRST_OWNER_WAIT).as_millis(),
        wait: v1::WaitLevel::Committed.into(),
        actor: "demo".to_owned(),
        ..Default::default()
    };

    // `labkeeper set` would warn of the wear of a device, which a simulated one does not have.
    let call = async |channel, _| {
        let mut service = CommandServiceClient::new(channel);
        service.set_setpoint(request.clone()).await
    };
    client.call(Retry::Idempotent, call).await?;
    Ok(())
}

async fn add_note(
    client: &Client,
    age_minutes: i64,
    about: &[&str],
    text: &str,
) -> Result<(), CliError> {
    let content = v1::NoteContent {
        text: text.to_owned(),
        at_unix_ms: Some(clock::now().as_millis() - age_minutes * 60_000),
        about: about.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };
    let request = v1::AddNoteRequest {
        id: new_id(),
        content: Some(content),
        actor: "demo".to_owned(),
        ..Default::default()
    };

    client
        .call(Retry::Idempotent, async |channel, _| {
            LogbookServiceClient::new(channel)
                .add_note(request.clone())
                .await
        })
        .await?;
    Ok(())
}

async fn save_document(
    client: &Client,
    kind: &str,
    name: &str,
    text: &str,
) -> Result<(), CliError> {
    let request = v1::SaveDocumentRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
        text: text.to_owned(),
        expected_revision: Some(0),
        id: new_id(),
        actor: "demo".to_owned(),
        ..Default::default()
    };

    client
        .call(Retry::Idempotent, async |channel, _| {
            DocumentServiceClient::new(channel)
                .save_document(request.clone())
                .await
        })
        .await?;
    Ok(())
}

async fn import_history(client: &Client, file: &Path) -> Result<(), CliError> {
    let unreadable = |reason: String| CliError::internal(format!("{}: {reason}", file.display()));
    let bytes = std::fs::read(file).map_err(|error| unreadable(error.to_string()))?;
    let mut request = v1::IngestHistoryRequest::decode(bytes.as_slice())
        .map_err(|error| unreadable(error.to_string()))?;
    history::set_times(&mut request, clock::now().as_millis() + FIRST_READING_MS);

    let call = async |channel, _| {
        let responses = HistoryServiceClient::new(channel)
            .ingest_history(stream::iter([request.clone()]))
            .await;
        responses?
            .into_inner()
            .message()
            .await?
            .ok_or_else(|| Status::unavailable("the node did not confirm the import"))
    };
    client.call(Retry::Idempotent, call).await?;
    Ok(())
}

//! API for presets. They are stored as documents, and this module offers them as typed messages.
//!
//! `lab` determines the present values, `capture` turns them into a preset, `compare` makes the
//! review, and `restores` starts the writes. `order` and `programs` have the rules for the order of
//! rows and for programs.

pub mod capture;
pub mod compare;
pub(crate) mod lab;
mod order;
mod programs;
pub mod restores;

use crate::commit::Proposals;
use crate::error::ApiError;
use crate::{documents, request, wire};
use labkeeper_config::{Preset, PresetRow};
use labkeeper_machine::documents::DocumentKind;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{ErrorCode, TagPath, Value};
use labkeeper_proto::v1;
use labkeeper_raft::Cluster;
use std::time::Duration;
use tokio::time::Instant;

/// How long a read waits to catch up with the leader. It covers most elections, and leaves a client
/// time to try another node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(800);

/// Waits until this node has applied everything that is committed. Most reads ignore a failure, so
/// that they work without a quorum.
pub(crate) async fn try_catch_up(cluster: &Cluster) -> Result<(), ApiError> {
    cluster
        .read_barrier(Instant::now() + CATCH_UP_TIMEOUT)
        .await
        .map(drop)
        .map_err(wire::propose_error)
}

/// Lists the presets.
pub async fn list(
    cluster: &Proposals,
    _: v1::ListPresetsRequest,
) -> Result<v1::ListPresetsResponse, ApiError> {
    let _ = try_catch_up(cluster).await;
    let store = documents::local(cluster);

    let mut presets = Vec::new();
    for (name, revision, content) in store.list(DocumentKind::Preset) {
        let (description, row_count) = Preset::summarize(&content.text);
        let row_count = u32::try_from(row_count).unwrap_or(u32::MAX);
        let revision = Some(documents::revision_to_wire(revision));
        presets.push(v1::PresetSummary {
            name: name.to_owned(),
            description,
            row_count,
            revision,
        });
    }

    Ok(v1::ListPresetsResponse { presets })
}

/// # Errors
/// Fails if the preset does not exist.
pub async fn get(
    cluster: &Proposals,
    request: v1::GetPresetRequest,
) -> Result<v1::GetPresetResponse, ApiError> {
    let _ = try_catch_up(cluster).await;
    let (preset, revision) = load(cluster, &request.name)?;
    Ok(v1::GetPresetResponse {
        preset: Some(preset_to_wire(&preset)),
        revision: Some(revision),
    })
}

/// # Errors
/// Fails if the preset is invalid, exceeds a limit or was changed in the meantime, or if no quorum
/// commits it in time.
pub async fn save(
    cluster: &Proposals,
    request: v1::SavePresetRequest,
) -> Result<v1::SavePresetResponse, ApiError> {
    let v1::SavePresetRequest {
        name,
        preset,
        expected_revision,
        id,
        actor,
        reason,
    } = request;
    let v1::Preset { description, rows } = preset.unwrap_or_default();
    let preset = Preset {
        description,
        rows: rows
            .into_iter()
            .map(row_from_wire)
            .collect::<Result<_, _>>()?,
    };

    let kind = DocumentKind::Preset.as_str().to_owned();
    let text = preset.to_toml();
    let document = v1::SaveDocumentRequest {
        kind,
        name,
        text,
        expected_revision,
        id,
        actor,
        reason,
        ..Default::default()
    };
    Ok(v1::SavePresetResponse {
        revision: documents::save(cluster, document).await?.revision,
    })
}

/// Returns the current revision of a preset from this node's replica, with the current names of its
/// tags.
fn load(cluster: &Proposals, name: &str) -> Result<(Preset, v1::DocumentRevision), ApiError> {
    if name.is_empty() {
        return Err(ApiError::new(ErrorCode::BadRequest, "name: missing"));
    }

    let store = documents::local(cluster);
    let unknown = || {
        ApiError::new(
            ErrorCode::UnknownDocument,
            format!("preset {name:.64} does not exist"),
        )
    };
    let (revision, content) = store
        .current(DocumentKind::Preset, name)
        .ok_or_else(unknown)?;

    let mut preset = Preset::parse(name, &content.text)
        .map_err(|error| ApiError::new(ErrorCode::DocumentInvalid, error.to_string()))?;
    documents::renames::follow_in_rows(
        &cluster.read(|machine| machine.site().clone()),
        &mut preset.rows,
    );
    Ok((preset, documents::revision_to_wire(revision)))
}

fn preset_to_wire(preset: &Preset) -> v1::Preset {
    let row_to_wire = |row: &PresetRow| v1::PresetRow {
        tag: row.tag.to_string(),
        value: Some((&row.value).into()),
        unit: row.unit.clone(),
        no_wait: !row.wait,
    };
    v1::Preset {
        description: preset.description.clone(),
        rows: preset.rows.iter().map(row_to_wire).collect(),
    }
}

fn row_from_wire(row: v1::PresetRow) -> Result<PresetRow, ApiError> {
    let tag = request::tag(&row.tag)?;
    let value = row.value.and_then(|value| Value::try_from(value).ok());
    let value = value.ok_or_else(|| {
        ApiError::new(
            ErrorCode::BadRequest,
            format!("the row of {tag} has no value"),
        )
    })?;

    if value.as_f64().is_some_and(|number| !number.is_finite()) {
        return Err(ApiError::new(
            ErrorCode::NotFinite,
            format!("the value of {tag} is {value}"),
        ));
    }

    Ok(PresetRow {
        tag,
        value,
        unit: row.unit,
        wait: !row.no_wait,
    })
}

/// Returns the label of a tag's value; empty if it has none.
fn label(site: &SiteSpec, tag: &TagPath, value: Option<&Value>) -> String {
    value
        .and_then(|value| site.label(tag, value))
        .unwrap_or_default()
        .to_owned()
}

//! Starts, lists and cancels restores. The state machine runs them (ADR 0045).

use super::lab::{LabValue, ReadFrom, is_equal, lab_values};
use super::programs::{CONTROL_REASON, is_control_tag};
use super::{label, load, row_from_wire, try_catch_up};
use crate::commit::{Proposals, commit_and_wait};
use crate::documents::renames::follow_in_rows;
use crate::error::ApiError;
use crate::pagination::PageBudget;
use crate::request;
use crate::services::Services;
use crate::stop::Stop;
use futures::future::join_all;
use labkeeper_config::PresetRow;
use labkeeper_host::clock;
use labkeeper_machine::outage::Work;
use labkeeper_machine::restores::{RESTORE_ROWS_MAX, Restore, RestoreRequest, RestoreRow};
use labkeeper_machine::{FeatureLevel, Machine, Operation, RampState, RequestOrigin};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{CommandId, ErrorCode, Name, Revision, TagPath, Value};
use labkeeper_proto::v1;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A restore starts only if it is committed within this time. It equals the default deadline of a
/// setpoint.
const START_DEADLINE: Duration = Duration::from_secs(10);
/// How long a cancellation waits for a device to refuse its stop. It is half of the shortest
/// timeout of a client's attempt.
const STOP_WAIT: Duration = Duration::from_millis(500);

/// Reads the current values for a later undo, and commits the start of the restore.
///
/// # Errors
/// Fails if the request is malformed, a row is refused, or no quorum commits the request in time.
pub async fn start(
    services: &Services,
    request: v1::StartRestoreRequest,
) -> Result<v1::StartRestoreResponse, ApiError> {
    let cluster = &services.cluster;
    let id = request::id(&request.id)?;
    let preset = Name::new(&request.name)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, format!("name: {error}")))?;
    let undoes = if request.undo.is_empty() {
        None
    } else {
        Some(request::id(&request.undo)?)
    };
    let rows = parse_rows(request.rows)?;

    try_catch_up(cluster).await?;
    if cluster.read(Machine::feature_level) < FeatureLevel::Three {
        return Err(ApiError::new(
            ErrorCode::LevelNeeded,
            "restoring a preset needs feature level 3",
        ));
    }

    let site = cluster.read(|machine| machine.site().clone());
    let rows = without_control_tags(&site, rows)?;

    let mut paths: BTreeSet<TagPath> = rows.iter().map(|row| row.tag.clone()).collect();
    // Clients omit the rows that are equal. The restore still relies on them.
    let mut omitted = Vec::new();
    if cluster.read(Machine::feature_level) >= FeatureLevel::Four {
        omitted = match &undoes {
            Some(undone) => cluster.read(|machine| earlier_values(machine, undone)),
            None => load(cluster, &request.name)
                .map(|(saved, _)| saved.rows)
                .unwrap_or_default(),
        };
        follow_in_rows(&site, &mut omitted);
        omitted.retain(|row| !is_control_tag(&site, &row.tag) && paths.insert(row.tag.clone()));
    }

    let lab = lab_values(&services.tags, paths, ReadFrom::Devices).await;
    let restore = RestoreRequest {
        id,
        preset,
        undoes,
        deadline: clock::now().saturating_add(START_DEADLINE),
        rows: rows_to_write(&site, &lab, rows),
        equal_rows: equal_rows(&site, &lab, omitted),
    };

    commit_and_wait(
        cluster,
        Operation::StartRestore(restore)
            .into_command(RequestOrigin::new(request.actor, request.reason)),
    )
    .await?;
    Ok(v1::StartRestoreResponse {
        restore: read(cluster, &id),
    })
}

fn parse_rows(rows: Vec<v1::PresetRow>) -> Result<Vec<PresetRow>, ApiError> {
    if rows.len() > RESTORE_ROWS_MAX {
        return Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("too many rows: {} (limit {RESTORE_ROWS_MAX})", rows.len()),
        ));
    }

    rows.into_iter().map(row_from_wire).collect()
}

/// Removes the rows of the tags that control programs. Fails if that removes all rows.
fn without_control_tags(
    site: &SiteSpec,
    mut rows: Vec<PresetRow>,
) -> Result<Vec<PresetRow>, ApiError> {
    if !rows.is_empty() && rows.iter().all(|row| is_control_tag(site, &row.tag)) {
        return Err(ApiError::new(
            ErrorCode::BadRequest,
            format!("no row can be written, because {CONTROL_REASON}"),
        ));
    }

    rows.retain(|row| !is_control_tag(site, &row.tag));
    Ok(rows)
}

/// Adds to each row the value that an undo would restore.
fn rows_to_write(
    site: &SiteSpec,
    lab: &BTreeMap<TagPath, LabValue>,
    rows: Vec<PresetRow>,
) -> Vec<RestoreRow> {
    let mut to_write = Vec::new();
    for row in rows {
        let known = lab.get(&row.tag).cloned().unwrap_or_default();
        let before = site
            .tag(&row.tag)
            .and_then(|(_, spec)| known.current(&row.tag, spec))
            .or(known.setpoint.as_ref())
            .cloned();
        to_write.push(restore_row(row, before, known.revision));
    }
    to_write
}

/// Returns those of the omitted rows whose tags are at rest, and read as the row's value.
fn equal_rows(
    site: &SiteSpec,
    lab: &BTreeMap<TagPath, LabValue>,
    omitted: Vec<PresetRow>,
) -> Vec<RestoreRow> {
    let mut equal = Vec::new();
    for row in omitted {
        let Some(((_, spec), known)) = site.tag(&row.tag).zip(lab.get(&row.tag)) else {
            continue;
        };

        if !known.is_in_progress
            && let Some(reading) = &known.reading
            && is_equal(&row.tag, spec, &row.value, reading)
        {
            equal.push(restore_row(row, None, known.revision));
        }
    }
    equal
}

fn restore_row(row: PresetRow, before: Option<Value>, revision: Revision) -> RestoreRow {
    RestoreRow {
        tag: row.tag,
        value: row.value,
        unit: row.unit,
        wait: row.wait,
        before,
        revision,
    }
}

/// Returns the values that the tags of a restore had before it.
fn earlier_values(machine: &Machine, id: &CommandId) -> Vec<PresetRow> {
    let rows = machine
        .find_restore(id)
        .into_iter()
        .flat_map(|restore| &restore.request.rows);
    rows.filter_map(|row| {
        Some(PresetRow {
            tag: row.tag.clone(),
            value: row.before.clone()?,
            unit: row.unit.clone(),
            wait: true,
        })
    })
    .collect()
}

/// Cancels a restore, and stops the moves that it has started.
///
/// # Errors
/// Fails if the restore is unknown, a stop is refused, or no quorum commits the request in time.
pub async fn cancel(
    services: &Services,
    request: v1::CancelRestoreRequest,
) -> Result<v1::CancelRestoreResponse, ApiError> {
    let cluster = &services.cluster;
    let id = request::id(&request.id)?;
    let v1::CancelRestoreRequest { actor, reason, .. } = request;
    commit_and_wait(
        cluster,
        Operation::CancelRestore { id }
            .into_command(RequestOrigin::new(actor.clone(), reason.clone())),
    )
    .await?;

    let mut stops = Vec::new();
    for (tag, stop) in cluster.read(|machine| moves(machine, &id)) {
        let actor = actor.clone();
        let reason = reason.clone();
        stops.push(stop_move(
            services,
            v1::SteerRampRequest {
                id: stop.to_string(),
                tag: tag.to_string(),
                actor,
                reason,
                ..Default::default()
            },
        ));
    }

    if let Some(error) = join_all(stops).await.into_iter().find_map(Result::err) {
        return Err(ApiError::new(
            ErrorCode::NotStopped,
            format!(
                "the restore is cancelled, but a move was not stopped: {}",
                error.message
            ),
        ));
    }

    Ok(v1::CancelRestoreResponse {
        restore: read(cluster, &id),
    })
}

/// Returns the tags with a stop action that a restore may have left moving. Each has an id for its
/// stop, which is the same in a retry.
fn moves(machine: &Machine, id: &CommandId) -> Vec<(TagPath, CommandId)> {
    let Some(restore) = machine.find_restore(id) else {
        return vec![];
    };

    let request = &restore.request;
    let mut moves = Vec::new();
    for (number, (row, result)) in request.rows.iter().zip(&restore.results).enumerate() {
        let ramp = machine.ramp(&row.tag).filter(|ramp| {
            ramp.state == RampState::Stopped && ramp.command == request.command_id(number)
        });
        if (!result.is_ended || ramp.is_some()) && machine.stop_action(&row.tag).is_some() {
            moves.push((
                row.tag.clone(),
                request.command_id(request.rows.len() + number),
            ));
        }
    }

    moves
}

async fn stop_move(services: &Services, request: v1::SteerRampRequest) -> Result<(), ApiError> {
    let stop = Stop::commit(services, request).await?;
    let until = Instant::now() + STOP_WAIT;
    timeout_at(until, stop.confirm(until))
        .await
        .map_or(Ok(()), |outcome| outcome.map(drop))
}

/// # Errors
/// Fails if the request names an unknown restore.
pub async fn list(
    cluster: &Proposals,
    request: v1::ListRestoresRequest,
) -> Result<v1::ListRestoresResponse, ApiError> {
    let mut ids: Vec<CommandId> = Vec::new();
    if request.id.is_empty() {
        let _ = try_catch_up(cluster).await;
        let all = cluster.read(|machine| machine.restores().to_vec());
        let is_wanted = |restore: &&Arc<Restore>| {
            request.name.is_empty() || restore.request.preset.as_str() == request.name
        };
        ids.extend(
            all.iter()
                .rev()
                .filter(is_wanted)
                .map(|restore| restore.request.id),
        );
    } else {
        ids.push(find(cluster, &request.id).await?.request.id);
    }

    let mut budget = PageBudget::new(u32::MAX);
    let restores = ids
        .iter()
        .filter_map(|id| read(cluster, id))
        .take_while(|restore| budget.try_add(restore.encoded_len()))
        .collect();
    Ok(v1::ListRestoresResponse { restores })
}

/// Returns a restore. A node that cannot reach the leader fails, so that a client which follows the
/// restore asks another node.
pub(super) async fn find(cluster: &Proposals, id: &str) -> Result<Arc<Restore>, ApiError> {
    let id = request::id(id)?;
    try_catch_up(cluster).await?;
    let found = cluster.read(|machine| machine.find_restore(&id).cloned());
    found.ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownRestore,
            format!("no restore {id} is known"),
        )
    })
}

fn read(cluster: &Proposals, id: &CommandId) -> Option<v1::PresetRestore> {
    let (restore, site) = cluster.read(|machine| {
        Some((
            Arc::clone(machine.find_restore(id)?),
            machine.site().clone(),
        ))
    })?;

    let mut rows = Vec::new();
    for (number, row) in restore.request.rows.iter().enumerate() {
        let saved = v1::PresetRow {
            tag: row.tag.to_string(),
            value: Some((&row.value).into()),
            unit: row.unit.clone(),
            no_wait: !row.wait,
        };
        let mut wire = v1::RestoredRow {
            row: Some(saved),
            before: row.before.as_ref().map(v1::Value::from),
            label: label(&site, &row.tag, Some(&row.value)),
            ..Default::default()
        };

        if let Some(result) = restore.results.get(number) {
            let command = restore.request.command_id(number);
            wire.command_id = command.to_string();
            wire.state = v1::CommandState::from(result.state).into();
            wire.ended = result.is_ended;
            wire.error = result.error.as_ref().map(v1::Error::from);
            if !result.is_ended {
                (wire.ramp, wire.ramp_left_ms) = cluster
                    .read(|machine| ramp_progress(machine, &row.tag, &command))
                    .unwrap_or_default();
            }
        }
        rows.push(wire);
    }

    Some(v1::PresetRestore {
        id: id.to_string(),
        name: restore.request.preset.to_string(),
        undo: restore
            .request
            .undoes
            .map(|undone| undone.to_string())
            .unwrap_or_default(),
        state: restore.state.as_str().to_owned(),
        error: restore.error.as_ref().map(v1::Error::from),
        actor: restore.actor.clone(),
        reason: restore.reason.clone(),
        started_unix_ms: restore.started.as_millis(),
        ended_unix_ms: restore
            .ended
            .map_or(0, labkeeper_model::Timestamp::as_millis),
        rows,
    })
}

/// Returns the state of a command's ramp and the time left, in milliseconds.
fn ramp_progress(machine: &Machine, tag: &TagPath, command: &CommandId) -> Option<(String, u64)> {
    let ramp = machine
        .ramp(tag)
        .filter(|ramp| ramp.command == *command && ramp.state != RampState::Done)?;
    if machine.is_paused_by_outage(&Work::Ramp(tag.clone())) {
        return Some((RampState::Paused.as_str().to_owned(), 0));
    }
    if ramp.state == RampState::Ramping && machine.is_ramp_held(tag) {
        return Some(("stalled".to_owned(), 0));
    }

    let left = ramp.arrival().map_or(Duration::ZERO, |arrival| {
        arrival.saturating_since(clock::now())
    });
    Some((
        ramp.state.as_str().to_owned(),
        u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
    ))
}

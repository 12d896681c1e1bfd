//! API for the logbook: lists its entries, and adds, edits and prunes notes.
//!
//! Every user with the view permission can read all notes, because a pinned note must reach all
//! operators of its device. Reasons and comments come from the audit log, so a user sees only those
//! that the audit log shows to that user.

mod query;
mod restores;

use crate::audit::{archive_error, visible_to};
use crate::auth::caller;
use crate::commit::{Proposals, commit_and_wait, with_request_id};
use crate::error::ApiError;
use labkeeper_audit::Block;
use labkeeper_host::task::spawn_blocking;
use labkeeper_machine::logbook::{LOGBOOK_ALARM_BYTES, LOGBOOK_BYTES_MAX, Logbook, Note};
use labkeeper_machine::{LogCommand, Operation};
use labkeeper_model::{ErrorCode, LogIndex};
use labkeeper_proto::v1;
use labkeeper_raft::codec::logbook::{add_from_wire, edit_from_wire, prune_from_wire};
use query::Query;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Limits the scans of the logbook that run at once. A search of a full logbook keeps a core busy,
/// and a small node has four cores.
static SCANS: Semaphore = Semaphore::const_new(2);

/// Returns one page of entries. The state is locked only to copy references: one for the logbook,
/// and one for each audit entry.
///
/// # Errors
/// Fails if the request is malformed or exceeds a limit, or if the audit archive cannot be read.
pub async fn list(
    cluster: &Proposals,
    request: v1::ListLogbookRequest,
) -> Result<v1::ListLogbookResponse, ApiError> {
    let mut query = Query::new(request)?;
    // Setpoint reviews must not wait behind searches. Their scan is short, because it skips each
    // note that is not pinned.
    let permit = if query.is_pinned_only() {
        None
    } else {
        SCANS.acquire().await.ok()
    };

    let (logbook, audit, site, log_index, time) = cluster.read(|machine| {
        let audit = if query.is_notes_only() {
            Block::default()
        } else {
            Block::of_state(machine)
        };
        (
            machine.logbook().clone(),
            audit,
            Arc::clone(machine.site()),
            machine.applied(),
            machine.time(),
        )
    });

    query.add_former_names(&site);
    let used_bytes = logbook.bytes() as u64;
    let archive = cluster.audit_archive();
    let reader = caller();

    let scan = spawn_blocking(move || {
        let _permit = permit;
        let view = archive.view(audit.clone());
        let reasons = query.find_reasons(&view, visible_to(&site, &reader))?;
        let starts = restores::find_starts(&view, &reasons.entries)?;
        let (mut entries, next_page_token) = query.page(&logbook, &reasons);
        for entry in entries
            .iter_mut()
            .filter(|entry| entry.kind == query::COMMAND)
        {
            entry.restore = starts.get(&entry.number).copied().unwrap_or(0);
        }

        // A new view also lacks the damaged files that the search has found.
        Ok::<_, std::io::Error>((entries, next_page_token, archive.view(audit).has_gap()))
    });
    let (entries, next_page_token, has_audit_gap) = scan
        .await
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?
        .map_err(archive_error)?;

    Ok(v1::ListLogbookResponse {
        entries,
        next_page_token,
        log_index,
        time_unix_ms: time.as_millis(),
        used_bytes,
        alarm_bytes: LOGBOOK_ALARM_BYTES as u64,
        max_bytes: LOGBOOK_BYTES_MAX as u64,
        has_audit_gap,
    })
}

/// Adds a note.
///
/// # Errors
/// Fails if the note is invalid, the logbook is full, or no quorum commits the note in time.
pub async fn add(
    cluster: &Proposals,
    mut request: v1::AddNoteRequest,
) -> Result<v1::NoteResponse, ApiError> {
    if request.id.is_empty() {
        request.id = uuid::Uuid::now_v7().to_string();
    }
    let id = crate::request::id(&request.id)?;
    request.id = id.to_string();

    let command = add_from_wire(request)
        .map_err(|error| ApiError::new(ErrorCode::BadRequest, error.to_string()))?;
    let logbook = commit_change(cluster, command.with_request_id(id)).await?;
    let note = logbook.notes().rfind(|note| note.request_id == id);
    respond_with(note)
}

/// Edits, pins or unpins a note.
///
/// # Errors
/// Fails if the note is unknown or has a newer revision, the change is invalid, or no quorum
/// commits it in time.
pub async fn edit(
    cluster: &Proposals,
    request: v1::EditNoteRequest,
) -> Result<v1::NoteResponse, ApiError> {
    let id = request.id.clone();
    let number = request.number;
    let logbook = commit_change(cluster, with_request_id(&id, edit_from_wire(request))?).await?;
    respond_with(logbook.note(number))
}

/// Deletes old notes.
pub async fn prune(
    cluster: &Proposals,
    request: v1::PruneLogbookRequest,
) -> Result<v1::PruneLogbookResponse, ApiError> {
    let id = request.id.clone();
    let logbook = commit_change(cluster, with_request_id(&id, prune_from_wire(request))?).await?;
    Ok(v1::PruneLogbookResponse {
        remaining: logbook.count() as u64,
        used_bytes: logbook.bytes() as u64,
    })
}

/// Commits a change, and returns the logbook after it. An oversized change is refused before it
/// reaches the log.
async fn commit_change(cluster: &Proposals, command: LogCommand) -> Result<Logbook, ApiError> {
    if let Some(Operation::Logbook(op)) = command.operation() {
        op.check()?;
    }

    let index: LogIndex = commit_and_wait(cluster, command).await?;
    let logbook =
        cluster.read(|machine| (machine.applied() >= index).then(|| machine.logbook().clone()));
    logbook.ok_or_else(|| {
        ApiError::new(
            ErrorCode::WaitTimedOut,
            "the change was committed, but this node has not applied it yet",
        )
    })
}

fn respond_with(note: Option<&Note>) -> Result<v1::NoteResponse, ApiError> {
    let note = note.ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownNote,
            "the note was saved, but has been pruned since",
        )
    })?;
    Ok(v1::NoteResponse {
        note: Some(query::note_to_wire(note)),
    })
}

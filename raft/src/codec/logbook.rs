//! Encodes and decodes the logbook. The API and the log use the same request messages.

use super::pieces::Sink;
use super::snapshot::convert_all;
use labkeeper_machine::logbook::{Logbook, LogbookOp, Note, NoteContent, NoteVersion};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::CommandId;
use labkeeper_proto::convert::{ConvertError, command_id, required, uuid_parse};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_record::Kind;
use prost::Message as _;

/// Encodes an operation. Only a new note repeats its request id, because the note stores it.
pub(super) fn op_to_wire(op: &LogbookOp, actor: String, reason: String) -> Kind {
    match op {
        LogbookOp::Add {
            request_id,
            content,
            pinned,
        } => Kind::AddNote(v1::AddNoteRequest {
            id: request_id.to_string(),
            content: Some(content_to_wire(content)),
            pinned: *pinned,
            actor,
        }),
        LogbookOp::Edit {
            number,
            content,
            expected_revision,
            pinned,
        } => Kind::EditNote(v1::EditNoteRequest {
            id: String::new(),
            number: *number,
            content: content.as_ref().map(content_to_wire),
            expected_revision: *expected_revision,
            pinned: *pinned,
            actor,
        }),
        LogbookOp::Prune {
            before_ms,
            exported,
        } => Kind::PruneLogbook(v1::PruneLogbookRequest {
            id: String::new(),
            before_unix_ms: *before_ms,
            exported_log_index: *exported,
            actor,
            reason,
        }),
    }
}

/// Decodes a request to add a note.
pub fn add_from_wire(request: v1::AddNoteRequest) -> Result<LogCommand, ConvertError> {
    let v1::AddNoteRequest {
        id,
        content,
        pinned,
        actor,
    } = request;
    let op = LogbookOp::Add {
        request_id: CommandId(uuid_parse("id", &id)?),
        content: content_from_wire(content.unwrap_or_default()),
        pinned,
    };
    Ok(Operation::Logbook(op).into_command(RequestOrigin::new(actor, "")))
}

/// Decodes a request to edit a note, without its request id.
pub fn edit_from_wire(request: v1::EditNoteRequest) -> LogCommand {
    let v1::EditNoteRequest {
        id: _,
        number,
        content,
        expected_revision,
        pinned,
        actor,
    } = request;
    let op = LogbookOp::Edit {
        number,
        content: content.map(content_from_wire),
        expected_revision,
        pinned,
    };
    Operation::Logbook(op).into_command(RequestOrigin::new(actor, ""))
}

/// Decodes a request to delete old notes, without its request id.
pub fn prune_from_wire(request: v1::PruneLogbookRequest) -> LogCommand {
    let op = LogbookOp::Prune {
        before_ms: request.before_unix_ms,
        exported: request.exported_log_index,
    };
    Operation::Logbook(op).into_command(RequestOrigin::new(request.actor, request.reason))
}

/// Encodes the content of a note.
pub fn content_to_wire(content: &NoteContent) -> v1::NoteContent {
    let NoteContent {
        text,
        at_ms,
        end_ms,
        about,
        trend,
    } = content.clone();
    v1::NoteContent {
        text,
        at_unix_ms: at_ms,
        end_unix_ms: end_ms,
        about,
        trend,
    }
}

fn content_from_wire(content: v1::NoteContent) -> NoteContent {
    let v1::NoteContent {
        text,
        at_unix_ms,
        end_unix_ms,
        about,
        trend,
    } = content;
    NoteContent {
        text,
        at_ms: at_unix_ms,
        end_ms: end_unix_ms,
        about,
        trend,
    }
}

/// Encodes one version of a note.
pub fn version_to_wire(version: &NoteVersion) -> v1::NoteVersion {
    v1::NoteVersion {
        content: Some(content_to_wire(&version.content)),
        author: version.author.clone(),
        written_unix_ms: version.written_ms,
    }
}

fn version_from_wire(version: v1::NoteVersion) -> NoteVersion {
    NoteVersion {
        content: content_from_wire(version.content.unwrap_or_default()),
        author: version.author,
        written_ms: version.written_unix_ms,
    }
}

/// Writes a `v1::LogbookRecord`, one note at a time.
pub(super) fn write_state(logbook: &Logbook, sink: &mut Sink<'_>) {
    let note_to_wire = |note: &Note| v1::NoteRecord {
        number: note.number,
        request_id: note.request_id.0.to_vec(),
        earlier: note.earlier.iter().map(version_to_wire).collect(),
        current: Some(version_to_wire(&note.current)),
        pinned: note.pinned,
        log_index: note.log_index,
    };
    for note in logbook.notes() {
        sink(
            &v1::LogbookRecord {
                notes: vec![note_to_wire(note)],
                last_number: 0,
            }
            .encode_to_vec(),
        );
    }
    sink(
        &v1::LogbookRecord {
            notes: vec![],
            last_number: logbook.last_number(),
        }
        .encode_to_vec(),
    );
}

pub(super) fn state_from_wire(record: Option<v1::LogbookRecord>) -> Result<Logbook, ConvertError> {
    let v1::LogbookRecord { notes, last_number } = record.unwrap_or_default();
    let notes: Vec<Note> = convert_all(notes, note_from_wire)?;
    Ok(Logbook::restore(notes, last_number))
}

fn note_from_wire(record: v1::NoteRecord) -> Result<Note, ConvertError> {
    Ok(Note {
        number: record.number,
        request_id: command_id("logbook.notes.request_id", &record.request_id)?,
        earlier: record.earlier.into_iter().map(version_from_wire).collect(),
        current: version_from_wire(required("logbook.notes.current", record.current)?),
        pinned: record.pinned,
        log_index: record.log_index,
    })
}

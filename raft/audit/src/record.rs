//! Converts audit entries to and from the record that snapshots and archive files store.

use labkeeper_machine::AuditEntry;
use labkeeper_machine::chain::Hash;
use labkeeper_model::{ErrorCode, Message, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id};
use labkeeper_proto::v1;

/// Converts an entry to its stored form.
pub fn to_wire(entry: &AuditEntry) -> v1::AuditRecord {
    v1::AuditRecord {
        number: entry.number,
        log_index: entry.log_index,
        time_unix_ns: entry.time.0,
        actor: entry.actor.clone(),
        action: entry.action.clone(),
        target: entry.target.clone(),
        detail: entry.detail.as_stored().to_owned(),
        detail_has_id: entry.detail.has_id(),
        reason: entry.reason.clone(),
        command_id: entry.command_id.map_or_else(Vec::new, |id| id.0.to_vec()),
        error_code: entry.refused.map_or(0, |code| code.number().into()),
        before: entry.before.clone(),
        after: entry.after.clone(),
        proof: entry.auth_method.clone(),
        from: entry.from.clone(),
        hash: entry.hash.map_or_else(Vec::new, |hash| hash.to_vec()),
    }
}

/// Decodes a SHA-256 hash. Returns `None` for an empty field, which versions without hashes wrote.
///
/// # Errors
/// Fails if the length is wrong.
pub fn hash(field: &'static str, bytes: &[u8]) -> Result<Option<Hash>, ConvertError> {
    let wrong_length = |_| {
        ConvertError::new(
            field,
            format!("a SHA-256 hash has 32 bytes, not {}", bytes.len()),
        )
    };
    (!bytes.is_empty())
        .then(|| bytes.try_into().map_err(wrong_length))
        .transpose()
}

/// Converts a stored entry.
pub fn from_wire(record: v1::AuditRecord) -> Result<AuditEntry, ConvertError> {
    Ok(AuditEntry {
        number: record.number,
        log_index: record.log_index,
        time: Timestamp(record.time_unix_ns),
        actor: record.actor,
        action: record.action,
        target: record.target,
        detail: Message::from_stored(record.detail, record.detail_has_id),
        reason: record.reason,
        command_id: (!record.command_id.is_empty())
            .then(|| command_id("audit.command_id", &record.command_id))
            .transpose()?,
        refused: (record.error_code != 0)
            .then(|| error_code("audit.error_code", record.error_code))
            .transpose()?,
        before: record.before,
        after: record.after,
        auth_method: record.proof,
        from: record.from,
        hash: hash("audit.hash", &record.hash)?,
    })
}

fn error_code(field: &str, number: u32) -> Result<ErrorCode, ConvertError> {
    let code = u16::try_from(number).ok().and_then(ErrorCode::from_number);
    code.ok_or_else(|| {
        ConvertError::new(
            field,
            format!("{number} is not an error code that this version knows"),
        )
    })
}

//! Encodes and decodes the restores of presets, for the log and for snapshots.

use super::access::{caller_from_wire, caller_to_wire};
use labkeeper_machine::restores::{Restore, RestoreRequest, RestoreRow, RestoreState, RowResult};
use labkeeper_machine::{LogCommand, Operation, RequestOrigin};
use labkeeper_model::{CommandId, ErrorCode, Message, Revision, Timestamp, Value};
use labkeeper_proto::convert::{
    ConvertError, command_id, command_state, name, required, tag_path, value_opt,
};
use labkeeper_proto::v1;
use std::sync::Arc;

pub(super) fn start_to_wire(
    request: &RestoreRequest,
    actor: String,
    reason: String,
) -> v1::StartRestoreRecord {
    let row_to_wire = |row: &RestoreRow| v1::RestoreRowRecord {
        tag: row.tag.to_string(),
        value: Some((&row.value).into()),
        unit: row.unit.clone(),
        wait: row.wait,
        before: row.before.as_ref().map(Into::into),
        revision: row.revision.0,
    };
    v1::StartRestoreRecord {
        id: request.id.0.to_vec(),
        preset: request.preset.to_string(),
        undoes: request.undoes.map(|id| id.0.to_vec()),
        deadline_unix_ns: request.deadline.0,
        rows: request.rows.iter().map(row_to_wire).collect(),
        equal_rows: request.equal_rows.iter().map(row_to_wire).collect(),
        actor,
        reason,
    }
}

pub(super) fn start_from_wire(record: v1::StartRestoreRecord) -> Result<LogCommand, ConvertError> {
    let (request, origin) = request_from_wire(record)?;
    Ok(Operation::StartRestore(request).into_command(origin))
}

fn request_from_wire(
    record: v1::StartRestoreRecord,
) -> Result<(RestoreRequest, RequestOrigin), ConvertError> {
    let request = RestoreRequest {
        id: command_id("restore.id", &record.id)?,
        preset: name("restore.preset", &record.preset)?,
        undoes: record
            .undoes
            .map(|id| command_id("restore.undoes", &id))
            .transpose()?,
        deadline: Timestamp(record.deadline_unix_ns),
        rows: record
            .rows
            .into_iter()
            .map(row_from_wire)
            .collect::<Result<_, _>>()?,
        equal_rows: record
            .equal_rows
            .into_iter()
            .map(row_from_wire)
            .collect::<Result<_, _>>()?,
    };
    Ok((request, RequestOrigin::new(record.actor, record.reason)))
}

fn row_from_wire(record: v1::RestoreRowRecord) -> Result<RestoreRow, ConvertError> {
    Ok(RestoreRow {
        tag: tag_path("restore.tag", &record.tag)?,
        value: Value::try_from(required("restore.value", record.value)?)?,
        unit: record.unit,
        wait: record.wait,
        before: value_opt(record.before)?,
        revision: Revision(record.revision),
    })
}

pub(super) fn cancel_to_wire(
    id: &CommandId,
    actor: String,
    reason: String,
) -> v1::CancelRestoreRecord {
    v1::CancelRestoreRecord {
        id: id.0.to_vec(),
        actor,
        reason,
    }
}

pub(super) fn cancel_from_wire(
    record: v1::CancelRestoreRecord,
) -> Result<LogCommand, ConvertError> {
    let id = command_id("cancel_restore.id", &record.id)?;
    Ok(Operation::CancelRestore { id }
        .into_command(RequestOrigin::new(record.actor, record.reason)))
}

pub(super) fn restore_to_wire(restore: &Restore) -> v1::RestoreRecord {
    let result_to_wire = |result: &RowResult| {
        let (error_code, error_message, error_message_has_id) =
            error_to_wire(result.error.as_ref());
        v1::RestoreResultRecord {
            state: v1::CommandState::from(result.state).into(),
            ended: result.is_ended,
            error_code,
            error_message,
            error_message_has_id,
        }
    };
    let (error_code, error_message, error_message_has_id) = error_to_wire(restore.error.as_ref());
    v1::RestoreRecord {
        start: Some(start_to_wire(
            &restore.request,
            restore.actor.clone(),
            restore.reason.clone(),
        )),
        caller: restore.caller.as_ref().map(caller_to_wire),
        started_unix_ns: restore.started.0,
        ended_unix_ns: restore.ended.map(|time| time.0),
        state: restore.state.as_str().to_owned(),
        error_code,
        error_message,
        error_message_has_id,
        results: restore.results.iter().map(result_to_wire).collect(),
    }
}

pub(super) fn restore_from_wire(record: v1::RestoreRecord) -> Result<Arc<Restore>, ConvertError> {
    let (request, origin) = request_from_wire(required("restores.start", record.start)?)?;
    let state = RestoreState::ALL
        .into_iter()
        .find(|state| state.as_str() == record.state);
    Ok(Arc::new(Restore {
        request: Arc::new(request),
        actor: origin.actor,
        reason: origin.reason,
        caller: record.caller.map(caller_from_wire).transpose()?,
        started: Timestamp(record.started_unix_ns),
        ended: record.ended_unix_ns.map(Timestamp),
        state: required("restores.state", state)?,
        error: error_from_wire(
            record.error_code,
            Message::from_stored(record.error_message, record.error_message_has_id),
        )?,
        results: record
            .results
            .into_iter()
            .map(result_from_wire)
            .collect::<Result<_, _>>()?,
    }))
}

fn result_from_wire(record: v1::RestoreResultRecord) -> Result<RowResult, ConvertError> {
    Ok(RowResult {
        state: command_state("restores.results.state", record.state)?,
        is_ended: record.ended,
        error: error_from_wire(
            record.error_code,
            Message::from_stored(record.error_message, record.error_message_has_id),
        )?,
    })
}

fn error_to_wire(error: Option<&(ErrorCode, Message)>) -> (u32, String, bool) {
    error
        .map(|(code, message)| {
            (
                u32::from(code.number()),
                message.as_stored().to_owned(),
                message.has_id(),
            )
        })
        .unwrap_or_default()
}

fn error_from_wire(
    number: u32,
    message: Message,
) -> Result<Option<(ErrorCode, Message)>, ConvertError> {
    if number == 0 {
        return Ok(None);
    }
    let code = u16::try_from(number).ok().and_then(ErrorCode::from_number);
    Ok(Some((required("restores.error_code", code)?, message)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{command, levels, snapshot};
    use labkeeper_machine::access::{AuthenticatedCaller, Authentication};
    use labkeeper_machine::{Dump, FeatureLevel};
    use labkeeper_model::{CommandState, Name, TagPath};

    fn request() -> RestoreRequest {
        let row = RestoreRow {
            tag: TagPath::parse("cryo/chiller/setpoint").expect("a path"),
            value: Value::F64(12.5),
            unit: "degC".into(),
            wait: true,
            before: Some(Value::F64(18.0)),
            revision: Revision(3),
        };
        let preset = Name::new("night").expect("a name");
        RestoreRequest {
            id: CommandId([1; 16]),
            preset,
            undoes: Some(CommandId([2; 16])),
            deadline: Timestamp(4),
            rows: vec![row],
            equal_rows: vec![],
        }
    }

    #[test]
    fn start_and_cancel_round_trip_and_require_level_3() {
        for operation in [
            Operation::StartRestore(request()),
            Operation::CancelRestore {
                id: CommandId([1; 16]),
            },
        ] {
            let original = operation.into_command(RequestOrigin::new("ann", "evening"));
            let bytes = command::encode(&original);
            assert_eq!(command::decode(&bytes), Ok(original));
            assert_eq!(
                levels::required_level(&bytes).map(|requirement| requirement.level),
                Ok(FeatureLevel::Three)
            );
        }
    }

    #[test]
    fn equal_rows_round_trip_and_require_level_4() {
        let original = Operation::StartRestore(RestoreRequest {
            equal_rows: request().rows,
            ..request()
        })
        .into_command(RequestOrigin::new("ann", ""));
        let bytes = command::encode(&original);
        assert_eq!(command::decode(&bytes), Ok(original));
        assert_eq!(
            levels::required_level(&bytes).map(|requirement| requirement.level),
            Ok(FeatureLevel::Four)
        );
    }

    #[test]
    fn snapshot_contains_the_restores() {
        let error = Some((
            ErrorCode::WriteFailed,
            labkeeper_model::msg!(reported_failed),
        ));
        let restore = Restore {
            request: Arc::new(request()),
            actor: "ann".into(),
            reason: "evening".into(),
            caller: Some(AuthenticatedCaller {
                authentication: Authentication::Local("root@a".into()),
                from: "here".into(),
            }),
            started: Timestamp(1),
            ended: Some(Timestamp(2)),
            state: RestoreState::Failed,
            error: error.clone(),
            results: vec![RowResult {
                state: CommandState::Failed,
                is_ended: true,
                error,
            }],
        };
        let dump = Dump {
            feature_level: FeatureLevel::Three,
            restores: vec![Arc::new(restore)],
            ..Dump::default()
        };
        assert_eq!(
            snapshot::decode(&snapshot::encode(&dump))
                .expect("a snapshot")
                .restores,
            dump.restores
        );
    }
}

//! Encodes and decodes the records of runs, and the requests about them. The API, the log and
//! snapshots use the same messages.

use super::access::{caller_from_wire, caller_to_wire};
use super::run_outputs::{outputs_from_stored, outputs_to_stored};
use super::runs::device_from_wire;
use labkeeper_machine::RequestOrigin;
use labkeeper_machine::run_records::{
    Parameter, Parameters, RunChange, RunEdit, RunOp, RunQueue, RunRecord, RunRecords, RunReport,
    RunStart, RunState,
};
use labkeeper_model::{CommandId, Message, Name, Timestamp, Value};
use labkeeper_proto::convert::{ConvertError, command_id, name, required, uuid_parse};
use labkeeper_proto::v1;
use labkeeper_proto::v1::run_op_record::Kind;
use std::collections::BTreeMap;

pub(super) fn op_to_wire(op: &RunOp, actor: String, reason: String) -> v1::RunOpRecord {
    let kind = match op {
        RunOp::Start(start) => Kind::Start(v1::StartRunRequest {
            request_id: start.request_id.to_string(),
            program: text_of(start.program.as_ref()),
            label: start.label.clone(),
            parameters: parameters_to_wire(&start.parameters),
            queue: start.queue,
            segment: text_of(start.segment.as_ref()),
            code: start.code.clone(),
            actor,
            reason,
        }),
        RunOp::Stop { id } => Kind::Stop(v1::StopRunRequest {
            id: *id,
            actor,
            reason,
        }),
        RunOp::Edit(edit) => Kind::Edit(v1::EditRunRequest {
            id: edit.id,
            label: edit.label.clone(),
            parameters: parameters_to_wire(&edit.parameters),
            position: edit.position,
            expected_revision: edit.expected_revision,
            request_id: String::new(),
            actor,
            reason,
        }),
        RunOp::SetPaused { program, paused } => Kind::SetPaused(v1::SetQueuePausedRequest {
            program: program.to_string(),
            paused: *paused,
            request_id: String::new(),
            actor,
            reason,
        }),
        RunOp::Report(report) => Kind::Report(v1::ReportRunRequest {
            id: report.id,
            rows: report.rows,
            parameters: parameters_to_wire(&report.parameters),
            warning: report.warning.clone(),
            end: report.end.map_or("", RunState::as_str).to_owned(),
            message: report.message.clone(),
            actor,
        }),
        RunOp::Delete { ids } => Kind::Delete(v1::DeleteRunsRequest {
            ids: ids.clone(),
            actor,
            reason,
        }),
    };
    v1::RunOpRecord { kind: Some(kind) }
}

/// Decodes a request. Its origin has no request id.
pub fn op_from_wire(kind: Kind) -> Result<(RunOp, RequestOrigin), ConvertError> {
    Ok(match kind {
        Kind::Start(request) => {
            let start = RunStart {
                request_id: CommandId(uuid_parse("request_id", &request.request_id)?),
                program: (!request.program.is_empty())
                    .then(|| device_from_wire(&request.program))
                    .transpose()?,
                label: request.label,
                parameters: parameters_from_wire(request.parameters)?,
                queue: request.queue,
                segment: optional_name("segment", &request.segment)?,
                code: request.code,
            };
            (
                RunOp::Start(start),
                RequestOrigin::new(request.actor, request.reason),
            )
        }
        Kind::Stop(request) => (
            RunOp::Stop { id: request.id },
            RequestOrigin::new(request.actor, request.reason),
        ),
        Kind::Edit(v1::EditRunRequest {
            id,
            label,
            parameters,
            position,
            expected_revision,
            actor,
            reason,
            ..
        }) => (
            RunOp::Edit(RunEdit {
                id,
                label,
                parameters: parameters_from_wire(parameters)?,
                position,
                expected_revision,
            }),
            RequestOrigin::new(actor, reason),
        ),
        Kind::SetPaused(v1::SetQueuePausedRequest {
            program,
            paused,
            actor,
            reason,
            ..
        }) => (
            RunOp::SetPaused {
                program: device_from_wire(&program)?,
                paused,
            },
            RequestOrigin::new(actor, reason),
        ),
        Kind::Report(v1::ReportRunRequest {
            id,
            rows,
            parameters,
            warning,
            end,
            message,
            actor,
        }) => {
            let end = (!end.is_empty())
                .then(|| state_from_wire("end", &end))
                .transpose()?;
            let report = RunReport {
                id,
                rows,
                parameters: parameters_from_wire(parameters)?,
                warning,
                end,
                message,
            };
            (RunOp::Report(report), RequestOrigin::new(actor, ""))
        }
        Kind::Delete(request) => (
            RunOp::Delete { ids: request.ids },
            RequestOrigin::new(request.actor, request.reason),
        ),
    })
}

/// Parses the name of a state.
pub fn state_from_wire(field: &str, text: &str) -> Result<RunState, ConvertError> {
    RunState::parse(text).ok_or_else(|| {
        ConvertError::new(
            field,
            format!(
                "must be one of {}",
                RunState::ALL.map(RunState::as_str).join(", ")
            ),
        )
    })
}

fn text_of(name: Option<&Name>) -> String {
    name.map(ToString::to_string).unwrap_or_default()
}

fn optional_name(field: &str, text: &str) -> Result<Option<Name>, ConvertError> {
    (!text.is_empty()).then(|| name(field, text)).transpose()
}

fn parameters_to_wire(parameters: &Parameters) -> Vec<v1::RunParameter> {
    let to_wire = |(name, parameter): (&String, &Parameter)| v1::RunParameter {
        name: name.clone(),
        value: Some((&parameter.value).into()),
        unit: parameter.unit.clone(),
    };
    parameters.iter().map(to_wire).collect()
}

fn parameters_from_wire(wire: Vec<v1::RunParameter>) -> Result<Parameters, ConvertError> {
    let mut parameters = Parameters::new();
    for v1::RunParameter { name, value, unit } in wire {
        let value = Value::try_from(required("parameters.value", value)?)?;
        if name.is_empty() || parameters.insert(name, Parameter { value, unit }).is_some() {
            return Err(ConvertError::new(
                "parameters.name",
                "each parameter needs a name of its own",
            ));
        }
    }
    Ok(parameters)
}

/// Encodes a record for clients, without the fields that follow from its queue.
pub fn record_to_wire(record: &RunRecord) -> v1::RunRecord {
    let has_journal = record.program.is_some() && record.state != RunState::Queued;
    v1::RunRecord {
        id: record.id,
        program: text_of(record.program.as_ref()),
        segment: text_of(record.segment.as_ref()),
        label: record.label.clone(),
        parameters: parameters_to_wire(&record.parameters),
        user: record.user.clone(),
        reason: record.reason.clone(),
        code: record.code.clone(),
        state: record.state.as_str().to_owned(),
        message: record.message.to_string(),
        warning: record.warning.clone(),
        requested_unix_ns: record.requested.0,
        started_unix_ns: record.started.map(|time| time.0),
        ended_unix_ns: record.ended.map(|time| time.0),
        rows: record.rows,
        request_id: record.request_id.to_string(),
        journal_id: if has_journal {
            record.request_id.to_string()
        } else {
            String::new()
        },
        position: 0,
        pause_cause: String::new(),
        revision: record.revision,
        edited_by: record.edited_by.clone(),
        changes: record.changes.iter().map(change_to_wire).collect(),
        paused_because: String::new(),
        waiting_for: String::new(),
    }
}

fn change_to_wire(change: &RunChange) -> v1::RunChange {
    v1::RunChange {
        time_unix_ns: change.time.0,
        user: change.user.clone(),
        reason: change.reason.clone(),
        parameter: change.parameter.clone(),
        before: change.before.clone(),
        after: change.after.clone(),
    }
}

fn change_from_wire(change: v1::RunChange) -> RunChange {
    RunChange {
        time: Timestamp(change.time_unix_ns),
        user: change.user,
        reason: change.reason,
        parameter: change.parameter,
        before: change.before,
        after: change.after,
    }
}

pub(super) fn records_to_stored(records: &RunRecords) -> impl Iterator<Item = v1::StoredRunRecord> {
    records.iter().map(|record| v1::StoredRunRecord {
        record: Some(v1::RunRecord {
            message: record.message.as_stored().to_owned(),
            journal_id: String::new(),
            ..record_to_wire(record)
        }),
        message_has_id: record.message.has_id(),
        request_hash: record.request_hash,
        caller: record.caller.as_ref().map(caller_to_wire),
        deadline_unix_ns: records.deadlines.get(&record.id).map(|deadline| deadline.0),
        outputs: records.outputs.get(&record.id).map(outputs_to_stored),
    })
}

pub(super) fn queues_to_stored(records: &RunRecords) -> Vec<v1::RunQueueRecord> {
    let to_stored = |(program, queue): (&Name, &RunQueue)| v1::RunQueueRecord {
        program: program.to_string(),
        current: queue.current,
        waiting: queue.waiting.clone(),
        pause: queue
            .pause
            .as_ref()
            .map(|cause| cause.as_stored().to_owned()),
        pause_has_id: queue.pause.as_ref().is_some_and(Message::has_id),
        last_start: queue.last_start.map(|id| id.0.to_vec()),
    };
    records.queues.iter().map(to_stored).collect()
}

pub(super) fn state_from_stored(
    last_id: u64,
    records: Vec<v1::StoredRunRecord>,
    queues: Vec<v1::RunQueueRecord>,
) -> Result<RunRecords, ConvertError> {
    let deadlines = records
        .iter()
        .filter_map(|stored| {
            Some((
                stored.record.as_ref()?.id,
                Timestamp(stored.deadline_unix_ns?),
            ))
        })
        .collect();

    let mut outputs = BTreeMap::new();
    for stored in &records {
        if let Some((record, of_run)) = stored.record.as_ref().zip(stored.outputs.clone()) {
            outputs.insert(record.id, outputs_from_stored(of_run)?);
        }
    }

    let mut table = RunRecords::new(
        last_id,
        records
            .into_iter()
            .map(record_from_stored)
            .collect::<Result<Vec<RunRecord>, _>>()?,
    );
    table.deadlines = deadlines;
    table.outputs = outputs;
    for v1::RunQueueRecord {
        program,
        current,
        waiting,
        pause,
        pause_has_id,
        last_start,
    } in queues
    {
        let pause = pause.map(|cause| Message::from_stored(cause, pause_has_id));
        let last_start = last_start
            .map(|id| command_id("run_queues.last_start", &id))
            .transpose()?;
        table.queues.insert(
            name("run_queues.program", &program)?,
            RunQueue {
                current,
                waiting,
                pause,
                last_start,
            },
        );
    }
    Ok(table)
}

fn record_from_stored(stored: v1::StoredRunRecord) -> Result<RunRecord, ConvertError> {
    let record = required("run_records.record", stored.record)?;
    Ok(RunRecord {
        id: record.id,
        request_id: CommandId(uuid_parse("run_records.request_id", &record.request_id)?),
        request_hash: stored.request_hash,
        program: optional_name("run_records.program", &record.program)?,
        segment: optional_name("run_records.segment", &record.segment)?,
        label: record.label,
        parameters: parameters_from_wire(record.parameters)?,
        user: record.user,
        caller: stored.caller.map(caller_from_wire).transpose()?,
        reason: record.reason,
        code: record.code,
        state: state_from_wire("run_records.state", &record.state)?,
        message: Message::from_stored(record.message, stored.message_has_id),
        warning: record.warning,
        requested: Timestamp(record.requested_unix_ns),
        started: record.started_unix_ns.map(Timestamp),
        ended: record.ended_unix_ns.map(Timestamp),
        changes: record.changes.into_iter().map(change_from_wire).collect(),
        rows: record.rows,
        revision: record.revision,
        edited_by: record.edited_by,
    })
}

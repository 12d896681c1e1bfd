//! Encodes and decodes the log commands for alarms. `state` handles their snapshot records.

mod state;

pub(super) use state::{priority_from_wire, priority_to_wire, state_from_wire, state_to_wire};

use labkeeper_alarm::AlarmReport;
use labkeeper_machine::alarms::{AlarmCommand, ConditionReport, SystemReport};
use labkeeper_machine::{AlarmOp, LogCommand, Operation, RequestOrigin};
use labkeeper_model::{AlarmId, Epoch, NodeId, SessionId, Timestamp};
use labkeeper_proto::convert::{ConvertError, command_id, required, tag_path, value_opt};
use labkeeper_proto::v1;
use labkeeper_proto::v1::alarm_command_record::Kind;
use labkeeper_proto::v1::condition_word_record::Word as Wire;

pub(super) fn command_to_wire(command: &AlarmCommand) -> v1::AlarmCommandRecord {
    let kind = match command {
        AlarmCommand::Report {
            node,
            segment,
            epoch,
            reports,
        } => Kind::Report(v1::ReportConditions {
            node_id: node.0,
            segment: segment.clone(),
            epoch: epoch.0,
            words: reports.iter().map(condition_report_to_wire).collect(),
        }),
        AlarmCommand::ReportSystem {
            node,
            session,
            reports,
        } => Kind::ReportSystem(v1::ReportSystem {
            node_id: node.0,
            session_id: session.0,
            words: system_reports_to_wire(reports),
        }),
        AlarmCommand::ReportOwner {
            node,
            segment,
            epoch,
            reports,
        } => Kind::ReportOwner(v1::ReportOwnerAlarms {
            node_id: node.0,
            segment: segment.clone(),
            epoch: epoch.0,
            reports: system_reports_to_wire(reports),
        }),
        AlarmCommand::ReportLeaseLoss {
            node,
            at,
            written,
            unconfirmed,
        } => Kind::ReportLeaseLoss(v1::ReportLeaseLoss {
            node_id: node.0,
            at_unix_ns: at.0,
            written: written.iter().map(ToString::to_string).collect(),
            unconfirmed: unconfirmed.iter().map(ToString::to_string).collect(),
        }),
        AlarmCommand::ReportFailureSeen { command } => Kind::FailureSeen(command.0.to_vec()),
        AlarmCommand::ReportFailedStop { tag, cause } => {
            Kind::ReportFailedStop(v1::ReportFailedStop {
                tag: tag.to_string(),
                cause: cause.clone(),
            })
        }
    };
    v1::AlarmCommandRecord { kind: Some(kind) }
}

fn system_reports_to_wire(reports: &[SystemReport]) -> Vec<v1::SystemWord> {
    reports
        .iter()
        .map(|report| v1::SystemWord {
            alarm: report.alarm.to_string(),
            active: report.active,
            text: report.text.clone(),
            causes: report.causes.iter().cloned().collect(),
            priority: report.priority.map(priority_to_wire),
        })
        .collect()
}

fn system_reports_from_wire(
    field: &str,
    reports: Vec<v1::SystemWord>,
) -> Result<Vec<SystemReport>, ConvertError> {
    reports
        .into_iter()
        .map(|report| {
            Ok(SystemReport {
                alarm: alarm_id(field, &report.alarm)?,
                active: report.active,
                text: report.text,
                causes: report.causes.into_iter().collect(),
                priority: report.priority.map(priority_from_wire).transpose()?,
            })
        })
        .collect()
}

pub(super) fn op_to_wire(
    alarm: String,
    op: AlarmOp,
    actor: String,
    reason: String,
) -> v1::AlarmCommandRecord {
    let kind = match op {
        AlarmOp::Acknowledge { occurrence } => Kind::Acknowledge(v1::AcknowledgeAlarm {
            alarm,
            occurrence,
            actor,
            comment: reason,
        }),
        AlarmOp::Shelve { until } => Kind::Shelve(v1::ShelveAlarm {
            alarm,
            until_unix_ns: until.map(|until| until.0),
            actor,
            reason,
        }),
        AlarmOp::Unshelve => Kind::Unshelve(v1::AlarmDeed {
            alarm,
            actor,
            reason,
        }),
        AlarmOp::OutOfService => Kind::OutOfService(v1::AlarmDeed {
            alarm,
            actor,
            reason,
        }),
        AlarmOp::ReturnToService => Kind::ReturnToService(v1::AlarmDeed {
            alarm,
            actor,
            reason,
        }),
        AlarmOp::Reset => Kind::Reset(v1::AlarmDeed {
            alarm,
            actor,
            reason,
        }),
        AlarmOp::Comment => Kind::Comment(v1::AlarmDeed {
            alarm,
            actor,
            reason,
        }),
    };
    v1::AlarmCommandRecord { kind: Some(kind) }
}

pub(super) fn command_from_wire(
    record: v1::AlarmCommandRecord,
) -> Result<LogCommand, ConvertError> {
    let decode_simple_op = |op, record: v1::AlarmDeed| {
        alarm_id("alarm.deed.alarm", &record.alarm).map(|alarm| {
            Operation::Alarm(alarm, op)
                .into_command(RequestOrigin::new(record.actor, record.reason))
        })
    };
    Ok(match required("alarm.kind", record.kind)? {
        Kind::Report(report) => LogCommand::Alarm(AlarmCommand::Report {
            node: NodeId(report.node_id),
            segment: report.segment,
            epoch: Epoch(report.epoch),
            reports: report
                .words
                .into_iter()
                .map(condition_report_from_wire)
                .collect::<Result<_, _>>()?,
        }),
        Kind::ReportSystem(report) => {
            let reports = system_reports_from_wire("report_system.words.alarm", report.words)?;
            LogCommand::Alarm(AlarmCommand::ReportSystem {
                node: NodeId(report.node_id),
                session: SessionId(report.session_id),
                reports,
            })
        }
        Kind::ReportOwner(report) => LogCommand::Alarm(AlarmCommand::ReportOwner {
            node: NodeId(report.node_id),
            segment: report.segment,
            epoch: Epoch(report.epoch),
            reports: system_reports_from_wire("report_owner.reports.alarm", report.reports)?,
        }),
        Kind::FailureSeen(id) => LogCommand::Alarm(AlarmCommand::ReportFailureSeen {
            command: command_id("failure_seen", &id)?,
        }),
        Kind::ReportFailedStop(report) => LogCommand::Alarm(AlarmCommand::ReportFailedStop {
            tag: tag_path("report_failed_stop.tag", &report.tag)?,
            cause: report.cause,
        }),
        Kind::ReportLeaseLoss(report) => LogCommand::Alarm(AlarmCommand::ReportLeaseLoss {
            node: NodeId(report.node_id),
            at: Timestamp(report.at_unix_ns),
            written: report
                .written
                .iter()
                .map(|tag| tag_path("report_lease_loss.written", tag))
                .collect::<Result<_, _>>()?,
            unconfirmed: report
                .unconfirmed
                .iter()
                .map(|tag| tag_path("report_lease_loss.unconfirmed", tag))
                .collect::<Result<_, _>>()?,
        }),
        Kind::Acknowledge(v1::AcknowledgeAlarm {
            alarm,
            occurrence,
            actor,
            comment,
        }) => Operation::Alarm(
            alarm_id("acknowledge.alarm", &alarm)?,
            AlarmOp::Acknowledge { occurrence },
        )
        .into_command(RequestOrigin::new(actor, comment)),
        Kind::Shelve(v1::ShelveAlarm {
            alarm,
            until_unix_ns,
            actor,
            reason,
        }) => Operation::Alarm(
            alarm_id("shelve.alarm", &alarm)?,
            AlarmOp::Shelve {
                until: until_unix_ns.map(Timestamp),
            },
        )
        .into_command(RequestOrigin::new(actor, reason)),
        Kind::Unshelve(record) => decode_simple_op(AlarmOp::Unshelve, record)?,
        Kind::OutOfService(record) => decode_simple_op(AlarmOp::OutOfService, record)?,
        Kind::ReturnToService(record) => decode_simple_op(AlarmOp::ReturnToService, record)?,
        Kind::Reset(record) => decode_simple_op(AlarmOp::Reset, record)?,
        Kind::Comment(record) => decode_simple_op(AlarmOp::Comment, record)?,
    })
}

fn condition_report_to_wire(report: &ConditionReport) -> v1::ConditionWordRecord {
    let condition = match &report.report {
        AlarmReport::Active { severity, value } => Wire::Active(v1::ActiveWord {
            severity: (*severity).into(),
            value: value.as_ref().map(Into::into),
        }),
        AlarmReport::Clear { value } => Wire::Clear(v1::ClearWord {
            value: value.as_ref().map(Into::into),
        }),
        AlarmReport::Bad { cause } => Wire::Bad(cause.to_string()),
        AlarmReport::DelayPassed => Wire::DelayPassed(true),
        AlarmReport::DelayElapsed { ms } => Wire::DelayElapsedMs(*ms),
        AlarmReport::Good => Wire::Good(true),
        AlarmReport::Suppressed(suppressed) => Wire::Suppressed(*suppressed),
        AlarmReport::Chattering {
            cycles,
            active,
            severity,
            value,
        } => Wire::Chattering(v1::ChatteringWord {
            cycles: *cycles,
            active: *active,
            severity: (*severity).into(),
            value: value.as_ref().map(Into::into),
        }),
    };
    v1::ConditionWordRecord {
        alarm: report.alarm.to_string(),
        at_unix_ns: report.at.0,
        word: Some(condition),
    }
}

fn condition_report_from_wire(
    record: v1::ConditionWordRecord,
) -> Result<ConditionReport, ConvertError> {
    let condition = match required("words.word", record.word)? {
        Wire::Active(condition) => AlarmReport::Active {
            severity: to_u8("words.severity", condition.severity)?,
            value: value_opt(condition.value)?,
        },
        Wire::Clear(condition) => AlarmReport::Clear {
            value: value_opt(condition.value)?,
        },
        Wire::Bad(cause) => AlarmReport::Bad {
            cause: cause.into(),
        },
        Wire::DelayPassed(_) => AlarmReport::DelayPassed,
        Wire::DelayElapsedMs(ms) => AlarmReport::DelayElapsed { ms },
        Wire::Good(_) => AlarmReport::Good,
        Wire::Suppressed(suppressed) => AlarmReport::Suppressed(suppressed),
        Wire::Chattering(condition) => AlarmReport::Chattering {
            cycles: condition.cycles,
            active: condition.active,
            severity: to_u8("words.severity", condition.severity)?,
            value: value_opt(condition.value)?,
        },
    };
    Ok(ConditionReport {
        alarm: alarm_id("words.alarm", &record.alarm)?,
        at: Timestamp(record.at_unix_ns),
        report: condition,
    })
}

pub(super) fn alarm_id(field: &str, text: &str) -> Result<AlarmId, ConvertError> {
    AlarmId::parse(text)
        .ok_or_else(|| ConvertError::new(field, format!("{text:?} is not an alarm id")))
}

fn to_u8(field: &str, number: u32) -> Result<u8, ConvertError> {
    u8::try_from(number).map_err(|_| ConvertError::new(field, format!("{number} is more than 255")))
}

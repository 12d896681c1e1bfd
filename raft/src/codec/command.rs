//! Encodes and decodes log commands and batches of them.

use super::CodecError;
use super::field::{tag_outcome_from_wire, tag_outcome_to_wire};
use super::ownership::{self, terms_from_wire, terms_to_wire};
use super::{
    access, alarms, client_request, control_lock, interlocks, keys, notifications, operate, site,
};
use crate::site_clock::SiteTime;
use bytes::Bytes;
use labkeeper_machine::{
    ClientRequest, CommandReport, FeatureLevel, LogCommand, NodeInfo, Operation, RequestOrigin,
    SetpointRequest, TakeoverReport,
};
use labkeeper_model::{
    Epoch, ErrorCode, Message, Name, NodeId, Revision, SessionId, Timestamp, Value,
};
use labkeeper_proto::convert::{
    ConvertError, command_id, command_state, name, required, tag_path, uuid, value_opt,
};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_record::Kind;
use prost::Message as _;
use std::collections::BTreeSet;

/// Encodes a command as a `v1::CommandRecord`.
pub fn encode(command: &LogCommand) -> Bytes {
    if let LogCommand::Request(request) = command
        && let Operation::ApplySite {
            site: spec,
            expected_version,
        } = &request.operation
    {
        let encoded = site::encode(spec, site::IN_COMMAND, |site| {
            let operation = Operation::ApplySite {
                site,
                expected_version: *expected_version,
            };
            let request = ClientRequest {
                caller: request.caller.clone(),
                origin: request.origin.clone(),
                operation,
            };
            record(&LogCommand::Request(Box::new(request))).encode_to_vec()
        });
        return encoded.into();
    }
    record(command).encode_to_vec().into()
}

/// Decodes a `v1::CommandRecord`.
pub fn decode(bytes: &[u8]) -> Result<LogCommand, CodecError> {
    decode_by_device(bytes).map_or_else(|| decode_whole(bytes), Ok)
}

/// Decodes a command that applies a site configuration. Returns `None` for other commands and for
/// invalid bytes.
fn decode_by_device(bytes: &[u8]) -> Option<LogCommand> {
    let (devices, rest) = site::take_devices(bytes, site::IN_COMMAND)?;
    let LogCommand::Request(mut request) = decode_whole(&rest).ok()? else {
        return None;
    };
    let Operation::ApplySite { site, .. } = &mut request.operation else {
        return None;
    };
    site.devices = devices;
    Some(LogCommand::Request(request))
}

pub(super) fn decode_whole(bytes: &[u8]) -> Result<LogCommand, CodecError> {
    let record = v1::CommandRecord::decode(bytes)?;
    Ok(from_wire(required("kind", record.kind)?)?)
}

/// Encodes the leader's timestamp and several encoded commands as a `v1::Batch`.
pub fn encode_batch(time: Timestamp, commands: Vec<Bytes>) -> Bytes {
    encode_stamped_batch(
        SiteTime {
            corrections: 0,
            time,
        },
        commands,
    )
}

/// Like [`encode_batch`], but also stores the number of time corrections that preceded the
/// timestamp.
pub(crate) fn encode_stamped_batch(stamp: SiteTime, commands: Vec<Bytes>) -> Bytes {
    v1::Batch {
        time_unix_ns: stamp.time.0,
        commands,
        time_corrections: stamp.corrections,
    }
    .encode_to_vec()
    .into()
}

/// Decodes a `v1::Batch` into its timestamp and its encoded commands, without copying the commands.
pub fn decode_batch(bytes: Bytes) -> Result<(Timestamp, Vec<Bytes>), CodecError> {
    decode_stamped_batch(bytes).map(|(stamp, commands)| (stamp.time, commands))
}

/// Like [`decode_batch`], but also returns the number of time corrections that preceded the
/// timestamp.
pub(crate) fn decode_stamped_batch(bytes: Bytes) -> Result<(SiteTime, Vec<Bytes>), CodecError> {
    let batch = v1::Batch::decode(bytes)?;
    Ok((
        SiteTime {
            corrections: batch.time_corrections,
            time: Timestamp(batch.time_unix_ns),
        },
        batch.commands,
    ))
}

fn record(command: &LogCommand) -> v1::CommandRecord {
    v1::CommandRecord {
        kind: Some(to_wire(command)),
    }
}

fn to_wire(command: &LogCommand) -> Kind {
    match command {
        LogCommand::Request(request) => client_request::to_wire(request),
        LogCommand::InitializeSite {
            site_id,
            node,
            level,
        } => Kind::FoundSite(v1::FoundSite {
            site_id: site_id.to_vec(),
            node: Some(node_to_wire(node)),
            level: level_to_wire(*level),
        }),
        LogCommand::AdmitNode { node, level } => Kind::AdmitNode(v1::AdmitNode {
            node: Some(node_to_wire(node)),
            level: level_to_wire(*level),
            ticket: None,
        }),
        LogCommand::UpdateNode { id, node } => Kind::UpdateNode(v1::UpdateNode {
            node_id: id.0,
            node: Some(node_to_wire(node)),
        }),
        LogCommand::ReportCommands { node, reports } => Kind::ReportCommands(v1::ReportCommands {
            node_id: node.0,
            reports: reports.iter().map(report_to_wire).collect(),
        }),
        LogCommand::ExpireCommands => Kind::ExpireCommands(v1::ExpireCommands {}),
        LogCommand::OpenSession { node, after, terms } => Kind::OpenSession(v1::OpenSession {
            node_id: node.0,
            after: after.0,
            terms: Some(terms_to_wire(terms)),
        }),
        LogCommand::RenewSession { node, session, seq } => Kind::RenewSession(v1::RenewSession {
            node_id: node.0,
            session_id: session.0,
            seq: *seq,
        }),
        LogCommand::ExpireSession { node, session, seq } => {
            Kind::ExpireSession(v1::ExpireSession {
                node_id: node.0,
                session_id: session.0,
                seq: *seq,
            })
        }
        LogCommand::EndSession { node, session } => Kind::EndSession(v1::EndSession {
            node_id: node.0,
            session_id: session.0,
        }),
        LogCommand::ReleaseSegment {
            node,
            session,
            segment,
            epoch,
        } => Kind::ReleaseSegment(v1::ReleaseSegment {
            node_id: node.0,
            session_id: session.0,
            segment: segment.clone(),
            epoch: epoch.0,
        }),
        LogCommand::PlaceSegments => Kind::PlaceSegments(v1::PlaceSegments {}),
        LogCommand::ReportPaths(update) => Kind::ReportPaths(super::paths::update_to_wire(update)),
        LogCommand::ReportReach {
            node,
            session,
            segment,
            epoch,
            reached,
            total,
        } => Kind::ReportReach(v1::ReportReach {
            node_id: node.0,
            session_id: session.0,
            segment: segment.clone(),
            epoch: (*epoch).map(|id| id.0),
            reached: *reached,
            of: *total,
        }),
        LogCommand::ReportTakeover {
            node,
            segment,
            epoch,
            connected,
            read,
            enabled,
            devices_reached,
            devices,
        } => {
            let connected = *connected;
            let read = *read;
            let enabled = *enabled;
            let devices_reached = *devices_reached;
            let devices = *devices;
            let report = Some(ownership::report_to_wire(&TakeoverReport {
                connected,
                read,
                enabled,
                devices_reached,
                devices,
            }));
            Kind::ReportTakeover(v1::ReportTakeover {
                node_id: node.0,
                segment: segment.clone(),
                epoch: epoch.0,
                report,
            })
        }
        LogCommand::ReportReconciled {
            node,
            segment,
            epoch,
            outcomes,
        } => Kind::ReportReconciled(v1::ReportReconciled {
            node_id: node.0,
            segment: segment.clone(),
            epoch: epoch.0,
            outcomes: outcomes.iter().map(tag_outcome_to_wire).collect(),
        }),
        LogCommand::SetQuarantine {
            node,
            device,
            epoch,
            reason,
        } => Kind::SetQuarantine(v1::SetQuarantine {
            node_id: node.0,
            device: device.to_string(),
            epoch: epoch.0,
            reason: reason.clone(),
        }),
        LogCommand::Access(command) => Kind::Access(access::command_to_wire(command)),
        LogCommand::Keys(command) => keys::command_to_wire(command),
        LogCommand::ReportOutageCheck(check) => {
            Kind::OutageCheck(super::outage::check_to_wire(check))
        }
        LogCommand::FireTimers => Kind::FireTimers(v1::Blank {}),
        LogCommand::Part(part) => Kind::Part(super::uploads::part_to_wire(part)),
        LogCommand::ConfirmSite {
            node,
            session,
            version,
        } => Kind::ConfirmSite(ownership::confirmation_to_wire(*node, *session, *version)),
        LogCommand::Alarm(command) => Kind::Alarm(alarms::command_to_wire(command)),
        LogCommand::Interlock(command) => Kind::Interlock(interlocks::command_to_wire(command)),
        LogCommand::Operate(command) => Kind::Operate(operate::command_to_wire(command)),
        LogCommand::Notification(command) => Kind::Notice(notifications::command_to_wire(command)),
    }
}

pub(super) fn from_wire(kind: Kind) -> Result<LogCommand, ConvertError> {
    Ok(match kind {
        Kind::FoundSite(init) => {
            let site_id = uuid("site_id", &init.site_id)?;
            let node = node_from_wire(required("node", init.node)?)?;
            LogCommand::InitializeSite {
                site_id,
                node,
                level: level_from_wire(init.level)?,
            }
        }
        Kind::AdmitNode(admit) => keys::admission_from_wire(admit)?,
        Kind::Keys(record) => LogCommand::Keys(keys::command_from_wire(record)?),
        Kind::RaiseLevel(raise) => Operation::RaiseFeatureLevel {
            level: level_from_wire(raise.level)?,
            members: raise.member_ids.into_iter().map(NodeId).collect(),
        }
        .into_command(RequestOrigin::new(raise.actor, "")),
        Kind::AddNote(request) => super::logbook::add_from_wire(request)?,
        Kind::EditNote(request) => super::logbook::edit_from_wire(request),
        Kind::PruneLogbook(request) => super::logbook::prune_from_wire(request),
        Kind::ChangeDocument(record) => super::documents::change_from_wire(record)?,
        Kind::StartRestore(record) => super::restores::start_from_wire(record)?,
        Kind::CancelRestore(record) => super::restores::cancel_from_wire(record)?,
        Kind::OutageCheck(record) => super::outage::check_from_wire(record)?,
        Kind::ResolveOutage(record) => super::outage::resolve_from_wire(record)?,
        Kind::CorrectTime(v1::CorrectTimeRecord {
            to_unix_ns,
            corrections,
            actor,
            reason,
        }) => Operation::CorrectTime {
            to: Timestamp(to_unix_ns),
            corrections,
        }
        .into_command(RequestOrigin::new(actor, reason)),
        Kind::AppendRun(request) => {
            let (append, actor) = super::runs::append_from_wire(request)?;
            Operation::AppendRun(append).into_command(RequestOrigin::new(actor, ""))
        }
        Kind::RunOp(record) => {
            let (op, origin) =
                super::run_records::op_from_wire(required("run_op.kind", record.kind)?)?;
            Operation::Run(op).into_command(origin)
        }
        Kind::UpdateNode(update) => LogCommand::UpdateNode {
            id: NodeId(update.node_id),
            node: node_from_wire(required("node", update.node)?)?,
        },
        Kind::SetAllowedVoters(v1::AllowedVotersRecord {
            nodes,
            actor,
            reason,
        }) => Operation::SetAllowedVoters {
            nodes: voters_from_wire(&nodes)?,
        }
        .into_command(RequestOrigin::new(actor, reason)),
        Kind::RemoveNode(remove) => Operation::RemoveNode {
            id: NodeId(remove.node_id),
        }
        .into_command(RequestOrigin::new(remove.actor, "")),
        Kind::ApplySite(apply) => Operation::ApplySite {
            site: required("site", apply.site)?.try_into()?,
            expected_version: apply.expected_version,
        }
        .into_command(RequestOrigin::new(apply.actor, apply.reason).with_client(apply.client)),
        Kind::SubmitSetpoint(submit) => setpoint_from_wire(submit)?,
        Kind::ReportCommands(report) => LogCommand::ReportCommands {
            node: NodeId(report.node_id),
            reports: report
                .reports
                .into_iter()
                .map(report_from_wire)
                .collect::<Result<_, _>>()?,
        },
        Kind::ExpireCommands(_) => LogCommand::ExpireCommands,
        Kind::OpenSession(open) => LogCommand::OpenSession {
            node: NodeId(open.node_id),
            after: SessionId(open.after),
            terms: terms_from_wire(required("terms", open.terms)?),
        },
        Kind::RenewSession(renew) => LogCommand::RenewSession {
            node: NodeId(renew.node_id),
            session: SessionId(renew.session_id),
            seq: renew.seq,
        },
        Kind::ExpireSession(expire) => LogCommand::ExpireSession {
            node: NodeId(expire.node_id),
            session: SessionId(expire.session_id),
            seq: expire.seq,
        },
        Kind::EndSession(end) => LogCommand::EndSession {
            node: NodeId(end.node_id),
            session: SessionId(end.session_id),
        },
        Kind::ReleaseSegment(release) => LogCommand::ReleaseSegment {
            node: NodeId(release.node_id),
            session: SessionId(release.session_id),
            segment: release.segment,
            epoch: Epoch(release.epoch),
        },
        Kind::SetDraining(drain) => Operation::SetDraining {
            node: NodeId(drain.node_id),
            draining: drain.draining,
        }
        .into_command(RequestOrigin::new(drain.actor, drain.reason)),
        Kind::PlaceSegments(_) => LogCommand::PlaceSegments,
        Kind::ReportPaths(message) => {
            LogCommand::ReportPaths(super::paths::update_from_wire(message)?)
        }
        Kind::ReportReach(message) => LogCommand::ReportReach {
            node: NodeId(message.node_id),
            session: SessionId(message.session_id),
            segment: message.segment,
            epoch: message.epoch.map(Epoch),
            reached: message.reached,
            total: message.of,
        },
        Kind::ReportTakeover(message) => takeover_from_wire(message)?,
        Kind::ReportReconciled(message) => LogCommand::ReportReconciled {
            node: NodeId(message.node_id),
            segment: message.segment,
            epoch: Epoch(message.epoch),
            outcomes: message
                .outcomes
                .into_iter()
                .map(tag_outcome_from_wire)
                .collect::<Result<_, _>>()?,
        },
        Kind::ReleaseHold(release) => Operation::ReleaseHold {
            tag: tag_path("tag", &release.tag)?,
            adopt: value_opt(release.adopt)?,
        }
        .into_command(RequestOrigin::new(release.actor, release.reason)),
        Kind::SetQuarantine(set) => LogCommand::SetQuarantine {
            node: NodeId(set.node_id),
            device: name("device", &set.device)?,
            epoch: Epoch(set.epoch),
            reason: set.reason,
        },
        Kind::Once(once) => client_request::idempotent_from_wire(*once)
            .map(|(id, request)| LogCommand::Request(request).with_request_id(id))?,
        Kind::By(by) => client_request::authenticated_from_wire(*by)?,
        Kind::AccessDeed(record) => access::op_from_wire(record)?,
        Kind::Access(record) => LogCommand::Access(access::command_from_wire(record)?),
        Kind::FireTimers(_) => LogCommand::FireTimers,
        Kind::Part(record) => LogCommand::Part(super::uploads::part_from_wire(record)?),
        Kind::ConfirmSite(site) => LogCommand::ConfirmSite {
            node: NodeId(site.node_id),
            session: SessionId(site.session_id),
            version: site.version,
        },
        Kind::Alarm(record) => alarms::command_from_wire(record)?,
        Kind::Authority(record) => control_lock::command_from_wire(record)?,
        Kind::Interlock(record) => interlocks::command_from_wire(record)?,
        Kind::Operate(record) => operate::command_from_wire(record)?,
        Kind::Notice(record) => notifications::command_from_wire(record)?,
    })
}

fn takeover_from_wire(message: v1::ReportTakeover) -> Result<LogCommand, ConvertError> {
    let TakeoverReport {
        connected,
        read,
        enabled,
        devices_reached,
        devices,
    } = ownership::report_from_wire(required("report", message.report)?);
    let node = message.node_id;
    let segment = message.segment;
    let epoch = message.epoch;
    Ok(LogCommand::ReportTakeover {
        node: NodeId(node),
        segment,
        epoch: Epoch(epoch),
        connected,
        read,
        enabled,
        devices_reached,
        devices,
    })
}

/// Encodes a feature level. Level 1 is stored as 0, so that the bytes equal those of versions
/// without feature levels.
pub(super) fn level_to_wire(level: FeatureLevel) -> u32 {
    if level == FeatureLevel::One {
        0
    } else {
        level.number()
    }
}

/// Decodes a feature level. 0 means level 1.
pub(super) fn level_from_wire(number: u32) -> Result<FeatureLevel, ConvertError> {
    let newer = || {
        ConvertError::new(
            "level",
            format!(
                "{number} is newer than {}, the newest that this version knows",
                FeatureLevel::NEWEST
            ),
        )
    };
    if number == 0 {
        Ok(FeatureLevel::One)
    } else {
        FeatureLevel::from_number(number).ok_or_else(newer)
    }
}

pub(super) fn node_to_wire(node: &NodeInfo) -> v1::NodeRecord {
    v1::NodeRecord {
        name: node.name.to_string(),
        instance: node.instance.to_vec(),
        grpc: node.grpc.clone(),
        http: node.http.clone(),
        reach: node.reach.clone(),
        codes: node.driver_digests.iter().cloned().collect(),
    }
}

pub(super) fn node_from_wire(node: v1::NodeRecord) -> Result<NodeInfo, ConvertError> {
    let instance = uuid("node.instance", &node.instance)?;
    Ok(NodeInfo {
        name: name("node.name", &node.name)?,
        instance,
        grpc: node.grpc,
        http: node.http,
        reach: node.reach,
        driver_digests: node.codes.into_iter().collect(),
    })
}

fn setpoint_from_wire(submit: v1::SubmitSetpoint) -> Result<LogCommand, ConvertError> {
    let request = SetpointRequest {
        id: command_id("id", &submit.id)?,
        tag: tag_path("tag", &submit.tag)?,
        value: value_required("value", submit.value)?,
        expected_revision: submit.expected_revision.map(Revision),
        deadline: Timestamp(submit.deadline_unix_ns),
        ramp_per_s: submit.ramp_per_s,
    };
    Ok(Operation::Setpoint(request).into_command(RequestOrigin::new(submit.actor, submit.reason)))
}

fn report_to_wire(report: &CommandReport) -> v1::CommandReport {
    let error = report.error.as_ref();

    v1::CommandReport {
        id: report.id.0.to_vec(),
        epoch: report.epoch.0,
        state: v1::CommandState::from(report.state).into(),
        time_unix_ns: report.time.0,
        error: error
            .map(|(code, message)| labkeeper_proto::convert::error(*code, message.as_stored())),
        error_message_has_id: error.is_some_and(|(_, message)| message.has_id()),
        mark: report.probe_before.as_ref().map(Into::into),
        output: report.output.clone(),
        assignments: report
            .assignments
            .iter()
            .map(super::operate::assignment_to_wire)
            .collect(),
    }
}

fn report_from_wire(report: v1::CommandReport) -> Result<CommandReport, ConvertError> {
    let has_id = report.error_message_has_id;
    let error = report
        .error
        .map(<(ErrorCode, String)>::try_from)
        .transpose()
        .map_err(|e| e.within("reports.error"))?;

    Ok(CommandReport {
        id: command_id("reports.id", &report.id)?,
        epoch: Epoch(report.epoch),
        state: command_state("reports.state", report.state)?,
        time: Timestamp(report.time_unix_ns),
        error: error.map(|(code, stored)| (code, Message::from_stored(stored, has_id))),
        probe_before: value_opt(report.mark)?,
        output: report.output,
        assignments: report
            .assignments
            .into_iter()
            .map(super::operate::assignment_from_wire)
            .collect::<Result<_, _>>()?,
    })
}

/// Decodes a value field, and fails if it is missing.
pub(super) fn value_required(field: &str, value: Option<v1::Value>) -> Result<Value, ConvertError> {
    required(field, value_opt(value)?)
}

pub(super) fn voters_from_wire(names: &[String]) -> Result<BTreeSet<Name>, ConvertError> {
    names
        .iter()
        .map(|text| name("allowed_voters", text))
        .collect()
}

#[cfg(test)]
#[path = "command_tests.rs"]
pub(crate) mod tests;

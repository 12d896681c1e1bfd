//! Encodes and decodes client requests for the log. Each record holds only the origin fields that
//! its operation uses. A request id wraps the operation in a `v1::OnceRecord`, and a credential
//! wraps that in a `v1::ByRecord`.

use super::command::{from_wire, level_to_wire};
use super::{access, alarms, control_lock, interlocks, operate};
use labkeeper_machine::{ClientRequest, LogCommand, Operation, RequestOrigin};
use labkeeper_model::CommandId;
use labkeeper_proto::convert::{ConvertError, command_id, required};
use labkeeper_proto::v1;
use labkeeper_proto::v1::command_record::Kind;
use labkeeper_proto::v1::notice_command_record::Kind as Notice;
use labkeeper_proto::v1::operate_command_record::Kind as Operate;

pub(super) fn to_wire(request: &ClientRequest) -> Kind {
    let inner = match &request.origin.id {
        Some(id) => Kind::Once(Box::new(idempotent_to_wire(id, request))),
        None => op_to_wire(request),
    };
    let Some(caller) = &request.caller else {
        return inner;
    };
    Kind::By(Box::new(v1::ByRecord {
        who: Some(access::caller_to_wire(caller)),
        deed: Some(Box::new(v1::CommandRecord { kind: Some(inner) })),
    }))
}

/// Decodes a request that carries the credential of an authenticated user.
pub(super) fn authenticated_from_wire(by: v1::ByRecord) -> Result<LogCommand, ConvertError> {
    match from_wire(required("by.deed", by.deed.and_then(|op| op.kind))?)? {
        LogCommand::Request(request) if request.caller.is_none() => {
            Ok(LogCommand::Request(request)
                .with_caller(access::caller_from_wire(required("by.who", by.who)?)?))
        }
        _ => Err(ConvertError::new(
            "by.deed",
            "it must be a client request that is not already wrapped",
        )),
    }
}

/// Encodes a request with its request id.
pub(super) fn idempotent_to_wire(id: &CommandId, request: &ClientRequest) -> v1::OnceRecord {
    v1::OnceRecord {
        id: id.0.to_vec(),
        deed: Some(Box::new(v1::CommandRecord {
            kind: Some(op_to_wire(request)),
        })),
    }
}

/// Decodes a request with its request id.
pub(super) fn idempotent_from_wire(
    once: v1::OnceRecord,
) -> Result<(CommandId, Box<ClientRequest>), ConvertError> {
    match from_wire(required("once.deed", once.deed.and_then(|op| op.kind))?)? {
        LogCommand::Request(request) if request.origin.id.is_none() && request.caller.is_none() => {
            Ok((command_id("once.id", &once.id)?, request))
        }
        _ => Err(ConvertError::new(
            "once.deed",
            "it must be a client request that is not already wrapped",
        )),
    }
}

fn op_to_wire(
    ClientRequest {
        origin,
        operation: op,
        ..
    }: &ClientRequest,
) -> Kind {
    let RequestOrigin {
        actor,
        client,
        reason,
        ..
    } = origin.clone();
    let operate = |kind| Kind::Operate(v1::OperateCommandRecord { kind: Some(kind) });
    match op {
        Operation::Setpoint(request) => Kind::SubmitSetpoint(v1::SubmitSetpoint {
            id: request.id.0.to_vec(),
            tag: request.tag.to_string(),
            value: Some((&request.value).into()),
            expected_revision: request.expected_revision.map(|id| id.0),
            deadline_unix_ns: request.deadline.0,
            actor,
            reason,
            ramp_per_s: request.ramp_per_s,
        }),
        Operation::Action(request) => {
            let id = request.id.0.to_vec();
            let tag = request.tag.to_string();
            let value = request.value.as_ref().map(Into::into);
            operate(Operate::SubmitAction(v1::SubmitAction {
                id,
                tag,
                value,
                deadline_unix_ns: request.deadline.0,
                actor,
                reason,
                arguments: request.arguments.clone(),
                sender: operate::sender_to_wire(&request.sender),
            }))
        }
        Operation::Cancel { id } => operate(Operate::Cancel(v1::CancelRecord {
            id: id.0.to_vec(),
            actor,
            reason,
        })),
        Operation::Ramp { tag, op: ramp_op } => operate(Operate::Steer(v1::SteerRecord {
            tag: tag.to_string(),
            how: operate::steer_to_wire(*ramp_op).into(),
            actor,
            reason,
        })),
        Operation::Select(request) => operate(Operate::Select(operate::select_to_wire(
            request, actor, client,
        ))),
        Operation::Countersign(request) => operate(Operate::Countersign(operate::select_to_wire(
            request, actor, client,
        ))),
        Operation::Deselect { id, tag } => operate(Operate::Deselect(v1::DeselectRecord {
            id: id.0.to_vec(),
            tag: tag.to_string(),
            actor,
        })),
        Operation::ReleaseHold { tag, adopt } => Kind::ReleaseHold(v1::ReleaseHold {
            tag: tag.to_string(),
            actor,
            reason,
            adopt: adopt.as_ref().map(Into::into),
        }),
        Operation::Logbook(op) => super::logbook::op_to_wire(op, actor, reason),
        Operation::Alarm(alarm, op) => {
            Kind::Alarm(alarms::op_to_wire(alarm.to_string(), *op, actor, reason))
        }
        Operation::Control(scope, op) => Kind::Authority(control_lock::op_to_wire(
            scope.to_string(),
            *op,
            actor,
            client,
            reason,
        )),
        Operation::Interlock(name, op) => {
            Kind::Interlock(interlocks::op_to_wire(name.to_string(), *op, actor, reason))
        }
        Operation::ChangeDocument(change) => {
            Kind::ChangeDocument(super::documents::change_to_wire(change, actor, reason))
        }
        Operation::TestRoute { route } => {
            let test = v1::TestNoticeRoute {
                route: route.to_string(),
                actor,
                reason,
            };
            Kind::Notice(v1::NoticeCommandRecord {
                kind: Some(Notice::Test(test)),
            })
        }
        Operation::ApplySite {
            site,
            expected_version,
        } => Kind::ApplySite(v1::ApplySite {
            site: Some(site.into()),
            expected_version: *expected_version,
            actor,
            reason,
            client,
        }),
        Operation::SetDraining { node, draining } => Kind::SetDraining(v1::SetDraining {
            node_id: node.0,
            draining: *draining,
            actor,
            reason,
        }),
        Operation::Access(op) => Kind::AccessDeed(v1::AccessDeedRecord {
            actor,
            reason,
            kind: Some(access::op_to_wire(op)),
        }),
        Operation::Permit {
            permission,
            place,
            call,
            target,
        } => {
            let permit = v1::PermitRecord {
                right: permission.to_string(),
                place: place.to_string(),
                call: call.clone(),
                target: target.clone(),
            };
            Kind::AccessDeed(v1::AccessDeedRecord {
                actor,
                reason,
                kind: Some(v1::access_deed_record::Kind::Permit(permit)),
            })
        }
        Operation::CorrectTime { to, corrections } => Kind::CorrectTime(v1::CorrectTimeRecord {
            to_unix_ns: to.0,
            corrections: *corrections,
            actor,
            reason,
        }),
        Operation::AppendRun(append) => Kind::AppendRun(super::runs::append_to_wire(append, actor)),
        Operation::Run(op) => Kind::RunOp(super::run_records::op_to_wire(op, actor, reason)),
        Operation::StartRestore(request) => {
            Kind::StartRestore(super::restores::start_to_wire(request, actor, reason))
        }
        Operation::CancelRestore { id } => {
            Kind::CancelRestore(super::restores::cancel_to_wire(id, actor, reason))
        }
        Operation::ResolveOutage { work, resume } => Kind::ResolveOutage(v1::ResolveOutageRecord {
            work: work.to_string(),
            resume: *resume,
            actor,
            reason,
        }),
        Operation::SetAllowedVoters { nodes } => Kind::SetAllowedVoters(v1::AllowedVotersRecord {
            nodes: nodes.iter().map(ToString::to_string).collect(),
            actor,
            reason,
        }),
        Operation::RemoveNode { id } => Kind::RemoveNode(v1::RemoveNode {
            node_id: id.0,
            actor,
        }),
        Operation::RaiseFeatureLevel { level, members } => Kind::RaiseLevel(v1::RaiseLevel {
            level: level_to_wire(*level),
            member_ids: members.iter().map(|id| id.0).collect(),
            actor,
        }),
    }
}

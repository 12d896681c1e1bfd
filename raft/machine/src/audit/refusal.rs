//! Writes audit entries for refused requests: who tried what, and why it was refused.
//!
//! Refusals are audited in this one place for all operations, so that no operation can omit the
//! audit entry. Automatic commands are not audited. These are owners' reports, session commands,
//! and a program's renewal of a control lock. A setpoint that fails validation is stored as a
//! command, and audited with that command.

use super::{AuditEvent, AuditLog};
use crate::access::{AccessState, RefusedRequest};
use crate::context::Context;
use crate::reply::Rejection;
use crate::text::{ACTOR_LEN_MAX, REASON_LEN_MAX, truncate};
use crate::{AlarmOp, ClientRequest, ControlOp, InterlockOp, Operation};
use labkeeper_model::{ErrorCode, joined};

/// Maximum length of a target, in bytes. It equals the maximum length of a tag path. The limit is
/// needed because a refused request can name any target.
pub(crate) const TARGET_LEN_MAX: usize = 194;

/// A request, summarized for the audit log in case it is refused.
pub(crate) struct RequestSummary {
    actor: String,
    action: &'static str,
    target: String,
    verb: &'static str,
    reason: String,
}

impl RequestSummary {
    /// Summarizes a request; `None` if its refusal is not audited.
    pub(crate) fn from_request(request: &ClientRequest) -> Option<Self> {
        let (action, target, verb) = audit_fields(&request.operation)?;
        let actor = truncate(request.origin.actor.clone(), ACTOR_LEN_MAX);
        let reason = truncate(request.origin.reason.clone(), REASON_LEN_MAX);
        Some(Self {
            actor,
            action,
            target: truncate(target, TARGET_LEN_MAX),
            verb,
            reason,
        })
    }
}

/// Returns the action, target and verb of an operation for the audit log.
fn audit_fields(operation: &Operation) -> Option<(&'static str, String, &'static str)> {
    Some(match operation {
        Operation::Setpoint(request) => ("setpoint", request.tag.to_string(), "set"),
        Operation::Action(request) => ("action", request.tag.to_string(), "run"),
        Operation::Cancel { id } => ("command", format!("command {id}"), "cancel"),
        Operation::Ramp { tag, op } => ("ramp", tag.to_string(), op.as_str()),
        Operation::Select(request) => ("select", request.tag.to_string(), "select"),
        Operation::Countersign(request) => ("select", request.tag.to_string(), "countersign"),
        Operation::Deselect { tag, .. } => ("select", tag.to_string(), "deselect"),
        Operation::ReleaseHold { tag, .. } => ("hold", tag.to_string(), "confirm"),
        Operation::Logbook(operation) => operation.audit_fields(),
        Operation::Alarm(alarm, operation) => ("alarm", alarm.to_string(), alarm_verb(*operation)),
        Operation::Control(_, ControlOp::Renew) => return None,
        Operation::Control(scope, ControlOp::Take { .. }) => ("control", scope.to_string(), "take"),
        Operation::Control(scope, ControlOp::Give) => ("control", scope.to_string(), "give"),
        Operation::Control(scope, ControlOp::Ask) => ("control", scope.to_string(), "ask"),
        Operation::Control(scope, ControlOp::Break) => ("control", scope.to_string(), "break"),
        Operation::Interlock(name, InterlockOp::Reset) => ("interlock", name.to_string(), "reset"),
        Operation::Interlock(name, InterlockOp::Defeat { .. }) => {
            ("interlock", name.to_string(), "defeat")
        }
        Operation::Interlock(name, InterlockOp::EndDefeat) => {
            ("interlock", name.to_string(), "end the defeat")
        }
        Operation::ChangeDocument(change) => (
            change.kind.as_str(),
            change.target(),
            if change.content.is_some() {
                "save"
            } else {
                "delete"
            },
        ),
        Operation::StartRestore(request) => ("preset", request.audit_target(), "restore"),
        Operation::CancelRestore { id } => ("preset", format!("restore {id}"), "cancel"),
        Operation::ResolveOutage { work, resume } => (
            "outage",
            work.audit_target(),
            if *resume { "resume" } else { "end" },
        ),
        Operation::TestRoute { route } => ("notify", route.to_string(), "test"),
        Operation::AppendRun(append) => (
            "program",
            format!("device/{}", append.device),
            "append to the run journal",
        ),
        Operation::Run(operation) => operation.audit_fields(),
        Operation::ApplySite { .. } => ("site", "site".to_owned(), "apply"),
        Operation::SetDraining { node, draining } => (
            "drain",
            format!("node {node}"),
            if *draining { "drain" } else { "undrain" },
        ),
        Operation::SetAllowedVoters { .. } => ("node", "site".to_owned(), "choose the voters"),
        Operation::RemoveNode { id } => ("node", format!("node {id}"), "remove"),
        Operation::RaiseFeatureLevel { .. } => ("level", "site".to_owned(), "raise"),
        Operation::CorrectTime { .. } => ("time", "site".to_owned(), "correct"),
        Operation::Access(operation) => operation.audit_fields(),
        Operation::Permit { call, target, .. } => ("permit", format!("{call} {target}"), "ask"),
    })
}

const fn alarm_verb(op: AlarmOp) -> &'static str {
    match op {
        AlarmOp::Acknowledge { .. } => "acknowledge",
        AlarmOp::Shelve { .. } => "shelve",
        AlarmOp::Unshelve => "unshelve",
        AlarmOp::OutOfService => "take out of service",
        AlarmOp::ReturnToService => "return to service",
        AlarmOp::Reset => "reset",
        AlarmOp::Comment => "comment",
    }
}

impl AuditLog {
    /// Writes an audit entry that says why a request was refused.
    pub(crate) fn write_refused_request(
        &mut self,
        context: &Context,
        summary: &RequestSummary,
        rejection: &Rejection,
    ) {
        let RequestSummary {
            actor,
            action,
            target,
            verb,
            reason,
        } = summary;
        self.write_refusal(
            context,
            AuditEvent {
                actor,
                action,
                target,
                detail: joined!(verb, ": ", rejection.message),
                reason,
            },
            rejection.code,
        );
    }
}

impl AccessState {
    /// Counts a request that failed authentication among the refusals of unauthenticated clients.
    pub(crate) fn audit_unauthenticated(
        &mut self,
        context: &Context,
        request: &ClientRequest,
        code: ErrorCode,
        audit: &mut AuditLog,
    ) {
        let Some((_, target, verb)) = audit_fields(&request.operation) else {
            return;
        };
        let actor = request.origin.actor.clone();
        let from = request
            .caller
            .as_ref()
            .map(|caller| caller.from.clone())
            .unwrap_or_default();
        self.count_refusal(
            context,
            &RefusedRequest {
                actor,
                auth_method: String::new(),
                from,
                call: format!("{verb} {target}"),
                code,
                count: 1,
            },
            audit,
        );
    }
}

//! Client requests: the operations that users and their programs ask for, with their origin. The
//! nodes' own commands are in `log_command`.

use crate::Machine;
use crate::access::{AccessOp, AuthenticatedCaller, Authentication};
use crate::alarms::AlarmOp;
use crate::audit::{AuditIdentity, RequestSummary};
use crate::cluster::feature_level::FeatureLevel;
use crate::commands::control_lock::ControlOp;
use crate::commands::operate::{ActionRequest, RampOp, SelectionRequest};
use crate::interlocks::InterlockOp;
use crate::log_command::{LogCommand, SetpointRequest};
use crate::reply::{Effect, Rejection, Reply};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{AlarmId, CommandId, Name, NodeId, Scope, TagPath, Timestamp};
use std::collections::BTreeSet;

/// A client's request for an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientRequest {
    /// The authenticated caller. If present, its name replaces the actor that the client claimed.
    pub caller: Option<AuthenticatedCaller>,
    pub origin: RequestOrigin,
    pub operation: Operation,
}

impl ClientRequest {
    /// Returns the device whose process has made the request with its own credential.
    pub(crate) fn program_device(&self) -> Option<&Name> {
        match &self.caller.as_ref()?.authentication {
            Authentication::Program(device) => Some(device),
            Authentication::Credential(_) | Authentication::Local(_) => None,
        }
    }
}

/// The request id, actor, client and reason of a request. Fields that an operation does not use are
/// not stored with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestOrigin {
    /// The request id, which makes the operation [idempotent](crate::dedup) across retries.
    pub id: Option<CommandId>,
    /// The name of the user or program that makes the request.
    pub actor: String,
    /// The program through which the request is made. Control locks and selections belong to one
    /// client.
    pub client: String,
    /// The reason for the request. For an acknowledgement or a comment, the comment text.
    pub reason: String,
}

impl RequestOrigin {
    /// Creates an origin without a request id or a client.
    pub fn new(actor: impl Into<String>, reason: impl Into<String>) -> Self {
        Self {
            actor: actor.into(),
            reason: reason.into(),
            ..Self::default()
        }
    }

    /// Sets the client.
    #[must_use]
    pub fn with_client(self, client: impl Into<String>) -> Self {
        Self {
            client: client.into(),
            ..self
        }
    }
}

/// Every operation that users and their programs can request.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Sets a setpoint.
    Setpoint(SetpointRequest),
    /// Executes an action, at most once.
    Action(ActionRequest),
    /// Cancels a command that has not been started.
    Cancel { id: CommandId },
    /// Pauses, resumes or stops a ramp.
    Ramp { tag: TagPath, op: RampOp },
    /// Selects a tag and a value before the command that writes it (select before operate).
    Select(SelectionRequest),
    /// Approves another user's selection, as the second person of the two-person rule.
    Countersign(SelectionRequest),
    /// Cancels a selection.
    Deselect {
        /// The id under which the selection was made.
        id: CommandId,
        tag: TagPath,
    },
    /// Releases a write hold, so that the tag may be written again.
    ReleaseHold {
        tag: TagPath,
        /// The tag's current reading, if it should become the setpoint.
        adopt: Option<labkeeper_model::Value>,
    },
    /// An operator's action on an alarm.
    Alarm(AlarmId, AlarmOp),
    /// An operation on the control lock of a device, segment or group.
    Control(Scope, ControlOp),
    /// An operator's action on an interlock.
    Interlock(Name, InterlockOp),
    /// Saves or deletes a screen or preset.
    ChangeDocument(crate::documents::DocumentChange),
    /// Adds, edits or prunes notes.
    Logbook(crate::logbook::LogbookOp),
    /// Starts to restore rows of a preset.
    StartRestore(crate::restores::RestoreRequest),
    /// Cancels a restore.
    CancelRestore { id: CommandId },
    /// Resumes or ends work that waits after an outage.
    ResolveOutage {
        work: crate::outage::Work,
        resume: bool,
    },
    /// Sends a test notification through a route.
    TestRoute { route: Name },
    /// Changes a program's run journal.
    AppendRun(crate::runs::RunAppend),
    /// Starts, changes or deletes runs, or pauses a queue.
    Run(crate::run_records::RunOp),
    /// Applies a site configuration atomically.
    ApplySite {
        site: SiteSpec,
        /// Reject the request unless this version is the applied one.
        expected_version: Option<u64>,
    },
    /// Starts or ends the drain of a node.
    SetDraining { node: NodeId, draining: bool },
    /// Chooses the nodes that may vote. An empty set allows all nodes.
    SetAllowedVoters { nodes: BTreeSet<Name> },
    /// Removes a node permanently.
    RemoveNode { id: NodeId },
    /// Raises the site's feature level.
    RaiseFeatureLevel {
        level: FeatureLevel,
        /// The nodes that have confirmed that they support the level.
        members: BTreeSet<NodeId>,
    },
    /// Corrects the site's time after the clocks have jumped.
    CorrectTime {
        /// The new time.
        to: Timestamp,
        /// The number of corrections that the sender knew of. Nothing changes if there has been
        /// another correction since.
        corrections: u64,
    },
    /// Manages users, tokens and secrets.
    Access(AccessOp),
    /// Requests permission for a call that does not go through the log, so that the call is
    /// authorized and audited like any other operation.
    Permit {
        /// The permission that the call needs.
        permission: Permission,
        /// The part of the site on which the permission is needed.
        place: AccessTarget,
        /// The name of the call.
        call: String,
        /// The object that the call acts on.
        target: String,
    },
}

impl Operation {
    /// Wraps the operation in a log command, without an authenticated caller.
    pub fn into_command(self, origin: RequestOrigin) -> LogCommand {
        LogCommand::Request(Box::new(ClientRequest {
            caller: None,
            origin,
            operation: self,
        }))
    }
}

impl LogCommand {
    /// Sets the request id that makes a client request [idempotent](crate::dedup). Other commands
    /// are returned unchanged.
    #[must_use]
    pub fn with_request_id(mut self, id: CommandId) -> Self {
        if let Self::Request(request) = &mut self {
            request.origin.id = Some(id);
        }
        self
    }

    /// Sets the authenticated caller of a client request. Other commands are returned unchanged.
    #[must_use]
    pub fn with_caller(mut self, caller: AuthenticatedCaller) -> Self {
        if let Self::Request(request) = &mut self {
            request.caller = Some(caller);
        }
        self
    }

    /// Returns the operation of a client request; `None` for a node's own command.
    pub fn operation(&self) -> Option<&Operation> {
        if let Self::Request(request) = self {
            Some(&request.operation)
        } else {
            None
        }
    }
}

impl Machine {
    /// Identifies and authorizes the caller, and executes the request under the authenticated name.
    pub(crate) fn handle_request(
        &mut self,
        mut request: ClientRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let caller = match self.identify_caller(&request, self.time) {
            Ok(Some(caller)) => caller,
            Ok(None) => return self.execute_or_audit_refusal(request, Ok(()), effects),
            Err(rejection) => {
                self.access.audit_unauthenticated(
                    &self.context(),
                    &request,
                    rejection.code,
                    &mut self.audit,
                );
                return Err(rejection);
            }
        };
        let authorization = self.authorize_operation(&caller, &request.operation, self.time);

        // The caller is removed from the request, so that a retry after a new login still counts as
        // the same request.
        let from = request
            .caller
            .take()
            .map(|caller| caller.from)
            .unwrap_or_default();
        let audit_identity = AuditIdentity::of(&caller, &from);
        request.origin.actor.clone_from(&audit_identity.actor);

        // The web UI renews control automatically, even when no user is present. So a renewal does
        // not count as a use of the credential.
        let is_renewal = matches!(request.operation, Operation::Control(_, ControlOp::Renew));
        let credential = audit_identity.credential;
        let reply = self.with_identity(Some(audit_identity), |machine| {
            machine.execute_or_audit_refusal(request, authorization, effects)
        })?;
        if !is_renewal && let Some(id) = credential {
            self.access.mark_used(self.time, id);
        }

        Ok(reply)
    }

    /// Executes an authorized request, and writes an audit entry if the request is denied or
    /// rejected.
    fn execute_or_audit_refusal(
        &mut self,
        request: ClientRequest,
        authorization: Result<(), Rejection>,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let summary = RequestSummary::from_request(&request);
        let reply = authorization.and_then(|()| self.execute_once(request, effects));
        if let (Some(summary), Err(rejection)) = (&summary, &reply) {
            self.audit
                .write_refused_request(&self.context(), summary, rejection);
        }
        reply
    }

    pub(crate) fn execute(
        &mut self,
        ClientRequest {
            origin, operation, ..
        }: ClientRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let RequestOrigin { actor, reason, .. } = &origin;
        match operation {
            Operation::Setpoint(request) => self.submit_setpoint(request, origin, effects),
            Operation::Action(request) => self.submit_action(request, origin, effects),
            Operation::Cancel { id } => self.cancel_command(&id, actor, reason, effects),
            Operation::Ramp { tag, op } => {
                if op == RampOp::Resume {
                    self.resume_paused_ramp(&tag, &origin, effects)?;
                }
                self.ramp_op(&tag, op, (actor, reason), effects)
            }
            Operation::Select(request) => self.select(request, origin, effects),
            Operation::Countersign(request) => {
                self.operate
                    .countersign(&self.context(), &request, actor, &mut self.audit, effects)
            }
            Operation::Deselect { id, tag } => {
                self.operate
                    .deselect(&self.context(), &id, &tag, actor, &mut self.audit, effects)
            }
            Operation::ReleaseHold { tag, adopt } => {
                self.release_hold(&tag, adopt, (actor, reason), effects)
            }
            Operation::Alarm(alarm, operation) => self.alarm_op(&alarm, operation, origin, effects),
            Operation::Control(scope, operation) => self.control_locks.apply(
                &self.context(),
                scope,
                operation,
                origin,
                &mut self.audit,
                effects,
            ),
            Operation::Interlock(interlock, operation) => {
                self.interlock_op(&interlock, operation, &origin, effects)
            }
            Operation::Logbook(operation) => self.logbook_op(operation, &origin, effects),
            Operation::ChangeDocument(change) => {
                self.documents
                    .apply(&self.context(), change, actor, reason, &mut self.audit)
            }
            Operation::StartRestore(request) => self.start_restore(request, origin, effects),
            Operation::CancelRestore { id } => self.cancel_restore(&id, &origin, effects),
            Operation::ResolveOutage { work, resume } => {
                self.resolve_outage(&work, resume, &origin, effects)
            }
            Operation::TestRoute { route } => self.notifications.test_route(
                &self.context(),
                &route,
                actor,
                reason,
                &mut self.audit,
            ),
            Operation::AppendRun(append) => self.append_run(append, actor, effects),
            Operation::Run(operation) => self.run_op(operation, &origin, effects),
            Operation::ApplySite {
                site,
                expected_version,
            } => self.apply_site(site, expected_version, &origin, effects),
            Operation::SetDraining { node, draining } => {
                self.set_draining(node, draining, actor, reason, effects)
            }
            Operation::SetAllowedVoters { nodes } => self.set_allowed_voters(nodes, actor, reason),
            Operation::RemoveNode { id } => self.remove_node(id, actor, effects),
            Operation::RaiseFeatureLevel { level, members } => {
                self.raise_feature_level(level, &members, actor, effects)
            }
            Operation::CorrectTime { to, corrections } => {
                self.correct_time(to, corrections, &origin, effects)
            }
            Operation::Access(operation) => self.access_op(operation, &origin, effects),
            Operation::Permit { call, target, .. } => self.audit_permit(call, target, &origin),
        }
    }
}

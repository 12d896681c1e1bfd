//! Proposes client operations to the Raft log. All of them pass through [`Proposals`], which limits
//! the number of pending proposals (admission control).
//!
//! Deduplication: [`with_request_id`] gives an operation a request id, which makes retries
//! idempotent.

use super::{request, wire};
use crate::auth::{Authenticator, caller};
use crate::command_span;
use crate::error::ApiError;
use crate::timeouts::COMMIT_TIMEOUT;
use labkeeper_machine::reply::Reply;
use labkeeper_machine::{FeatureLevel, LogCommand, Machine, Operation, RequestOrigin};
use labkeeper_model::access::{AccessTarget, Permission};
use labkeeper_model::{CommandId, ErrorCode, LogIndex};
use labkeeper_raft::{Cluster, ProposalOutcome, ProposeError};
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument as _, Span};

/// Maximum pending client proposals per node. At 1 kB each they take 4 MB, and at 5,000 commits per
/// second they clear in less than a second. Further requests are rejected immediately.
const PENDING_MAX: usize = 4_096;

/// The client services' handle to the cluster. Reads are unrestricted. Proposals are authorized and
/// limited in number.
#[derive(Clone)]
pub struct Proposals {
    auth: Arc<Authenticator>,
    permits: Arc<Semaphore>,
}

impl Deref for Proposals {
    type Target = Cluster;
    fn deref(&self) -> &Cluster {
        self.auth.cluster()
    }
}

impl Proposals {
    /// Creates the handle. Each node has one, so that all clients share the limit.
    pub fn new(auth: Arc<Authenticator>) -> Self {
        Self {
            auth,
            permits: Arc::new(Semaphore::new(PENDING_MAX)),
        }
    }

    pub const fn auth(&self) -> &Arc<Authenticator> {
        &self.auth
    }

    /// Reserves a slot for a client's request. The request counts as pending until the slot is
    /// dropped.
    ///
    /// # Errors
    /// Fails if too many requests are pending, or if this node has stopped following the log or has
    /// no quorum.
    pub(super) fn admit(&self) -> Result<ProposalSlot<'_>, ApiError> {
        refuse_if_blocked(self).inspect_err(|error| {
            tracing::debug!(code = %error.code, "refusing a request, because this node does not follow the log");
        })?;
        if self.lacks_quorum() {
            tracing::debug!("refusing a request, because this node reaches no quorum");
            let message = "this node reaches no quorum and no leader, so it has not accepted the request; use another node";
            return Err(ApiError::new(ErrorCode::NoLeader, message));
        }

        self.admit_even_if_blocked()
    }

    /// Like [`Proposals::admit`], for a request whose outcome the caller gets from another node.
    ///
    /// # Errors
    /// Fails if too many requests are pending.
    pub(super) fn admit_even_if_blocked(&self) -> Result<ProposalSlot<'_>, ApiError> {
        let limit_error = |_| {
            tracing::debug!(
                limit = PENDING_MAX,
                "refusing a request, because too many are pending"
            );
            ApiError::new(
                ErrorCode::Overloaded,
                format!("too many pending commands at this node (limit {PENDING_MAX})"),
            )
        };

        let permit = self.permits.try_acquire().map_err(limit_error)?;
        Ok(ProposalSlot {
            auth: &self.auth,
            _permit: permit,
        })
    }
}

/// Rejects a request if this node has stopped following the log, so that the client uses another
/// node. This node could commit the client's commands, but would never see their outcomes.
///
/// # Errors
/// [`ErrorCode::NoLeader`], on which every client tries its next endpoint.
pub(super) fn refuse_if_blocked(cluster: &Cluster) -> Result<(), ApiError> {
    if cluster.is_removed() {
        return Err(ApiError::node_removed());
    }

    match cluster.blocked() {
        Some(reason) => Err(ApiError::new(
            ErrorCode::NoLeader,
            format!("this node {reason}; use another node"),
        )),
        None => Ok(()),
    }
}

/// A command that this node has authorized, with the caller's identity.
pub(super) struct AuthorizedCommand {
    command: LogCommand,
    span: Span,
}

/// A reserved slot for one pending proposal.
pub(super) struct ProposalSlot<'a> {
    auth: &'a Authenticator,
    _permit: SemaphorePermit<'a>,
}

impl ProposalSlot<'_> {
    /// Authorizes a command, attaches the caller's identity and commits it. Returns the reply and
    /// the log index.
    ///
    /// Retries if the outcome is unknown, for example because the leader died. The command must
    /// therefore be idempotent.
    ///
    /// # Errors
    /// Fails if the caller is not authorized, the state machine rejects the command, or no quorum
    /// commits it in time.
    pub(super) async fn commit(&self, command: LogCommand) -> Result<(Reply, LogIndex), ApiError> {
        let command = self.authorize(command).await?;
        let proposed = self.propose(command).await?;
        Ok((proposed.reply?, proposed.log_index))
    }

    /// The first step of [`Self::commit`]. It lets a request authorize all of its commands before
    /// it proposes one.
    pub(super) async fn authorize(
        &self,
        command: LogCommand,
    ) -> Result<AuthorizedCommand, ApiError> {
        let span = command_span::open(&command);

        match self.auth.authorize_command(command).await {
            Ok(command) => Ok(AuthorizedCommand { command, span }),
            Err(error) => {
                command_span::log_failure(&span, &error);
                Err(error)
            }
        }
    }

    /// The second step of [`Self::commit`]. A rejection by the state machine is part of the
    /// outcome.
    pub(super) async fn propose(
        &self,
        command: AuthorizedCommand,
    ) -> Result<ProposalOutcome, ApiError> {
        let AuthorizedCommand { command, span } = command;
        let until = Instant::now() + COMMIT_TIMEOUT;
        let proposed = self
            .auth
            .cluster()
            .propose_with_retry(command, Some(until), ProposeError::in_doubt)
            .instrument(span.clone())
            .await
            .map_err(wire::propose_error);

        match &proposed {
            Ok(outcome) => command_span::log_outcome(&span, outcome),
            Err(error) => command_span::log_failure(&span, error),
        }
        proposed
    }
}

/// Makes an operation idempotent by attaching the client's request id, by which the state machine
/// deduplicates retries. If the client sent no id, generates one, so that at least this node's own
/// retries are deduplicated.
pub(super) fn with_request_id(id: &str, command: LogCommand) -> Result<LogCommand, ApiError> {
    let id = if id.is_empty() {
        CommandId(uuid::Uuid::now_v7().into_bytes())
    } else {
        request::id(id)?
    };
    Ok(command.with_request_id(id))
}

/// Commits a command and returns its log index.
///
/// # Errors
/// Fails if too many requests are pending. See also [`ProposalSlot::commit`].
pub(super) async fn commit(
    proposals: &Proposals,
    command: LogCommand,
) -> Result<LogIndex, ApiError> {
    let slot = proposals.admit()?;
    let (_, index) = slot.commit(command).await?;
    Ok(index)
}

/// Like [`commit`], but also waits until this node has applied the entry, so that the next local
/// read sees the outcome. If the node does not catch up in time, the call still succeeds, and reads
/// return the older state.
pub(super) async fn commit_and_wait(
    proposals: &Proposals,
    command: LogCommand,
) -> Result<LogIndex, ApiError> {
    let index = commit(proposals, command).await?;

    let until = Instant::now() + COMMIT_TIMEOUT;
    let mut applied = proposals.applied();
    let caught_up = applied.wait_for(|applied| *applied >= index);
    if timeout_at(until, caught_up).await.is_err() {
        tracing::debug!(
            index,
            "responding before this node has applied the entry, because it lags"
        );
    }

    Ok(index)
}

/// Authorizes a call that does not otherwise go through the log, by committing a permit entry. This
/// records the call in the audit log. It also keeps a partitioned node from accepting a token that
/// has expired or was revoked.
///
/// Unauthenticated callers are checked locally, because they are accepted only on a site without
/// authentication. At feature level 1, all callers are checked locally.
pub(super) async fn authorize_via_log(
    proposals: &Proposals,
    permission: Permission,
    call: &str,
    target: &str,
    reason: &str,
) -> Result<(), ApiError> {
    authorize_via_log_at(
        proposals,
        permission,
        AccessTarget::Site,
        call,
        target,
        reason,
    )
    .await
}

/// Like [`authorize_via_log`], for a part of the site.
pub(super) async fn authorize_via_log_at(
    proposals: &Proposals,
    permission: Permission,
    access_target: AccessTarget,
    call: &str,
    target: &str,
    reason: &str,
) -> Result<(), ApiError> {
    if !caller().is_authenticated() || proposals.read(Machine::feature_level) == FeatureLevel::One {
        return proposals
            .auth
            .require_permission(permission, &access_target);
    }

    let permit = Operation::Permit {
        permission,
        place: access_target,
        call: call.to_owned(),
        target: target.to_owned(),
    };
    let command = permit.into_command(RequestOrigin::new(caller().name(""), reason));
    commit(proposals, with_request_id("", command)?).await?;
    Ok(())
}

/// Like [`authorize_via_log_at`], but also writes the audit entry on a site without authentication.
/// Feature level 1 has no such entry, so the node logs the call instead.
pub(super) async fn audit_call(
    proposals: &Proposals,
    permission: Permission,
    place: AccessTarget,
    call: String,
    target: String,
    actor: &str,
) -> Result<(), ApiError> {
    if proposals.read(Machine::feature_level) == FeatureLevel::One {
        tracing::warn!(actor, "{call}");
        return proposals.auth.require_permission(permission, &place);
    }

    let permit = Operation::Permit {
        permission,
        place,
        call,
        target,
    };
    let command = permit.into_command(RequestOrigin::new(actor.to_owned(), ""));
    commit(proposals, with_request_id("", command)?).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Name;
    use labkeeper_raft::Options;

    #[tokio::test]
    async fn all_client_proposals_share_one_limit() {
        let dir = tempfile::tempdir().expect("a directory");
        let name = Name::new("lab-a").expect("a name");
        let proposals = Proposals::new(Authenticator::new(
            Cluster::open(Options::new(dir.path(), name))
                .await
                .expect("a node"),
            Default::default(),
        ));
        let operation =
            || with_request_id("", LogCommand::ExpireCommands).expect("a valid request id");
        let pending: Vec<_> = (0..PENDING_MAX)
            .map(|_| proposals.admit().expect("a free slot"))
            .collect();
        assert_eq!(
            commit(&proposals, operation())
                .await
                .expect_err("a refusal")
                .code,
            ErrorCode::Overloaded
        );
        drop(pending);
        assert_eq!(
            commit(&proposals, operation())
                .await
                .expect_err("a refusal")
                .code,
            ErrorCode::NotInitialised,
            "the request passes admission control"
        );
    }
}

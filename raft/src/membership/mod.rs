//! Cluster membership: initializing a site, joining, leaving and transferring leadership.
//!
//! ```text
//!   (no site) --initialize--> only voter, with node id 1
//!   (no site) --address verified--> admitted, with a node id --> learner --caught up--> voter --removed--> cannot return under that id
//! ```
//!
//! Every step can be repeated after a crash. A node id is assigned to the instance id of a data
//! directory, not to a request. Changing the voters is not part of a request either: [`reconciler`]
//! does it on the current leader, by the rules in [`voters`].

mod discovery;
mod join;
mod leave;
mod precedence;
pub mod readiness;
pub(crate) mod reconciler;
mod service_record;
pub(crate) mod site_conflict;
pub mod voters;

pub use join::JoinStage;

use crate::cluster::{Cluster, RunningMember};
use crate::error::{ClusterError, ProposeError};
use crate::start;
use crate::store::data_dir::Identity;
use crate::types;
use labkeeper_machine::{LogCommand, Machine, NodeInfo, Reply};
use labkeeper_model::{ErrorCode, NodeId};
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Timeout for one command or RPC of a membership change. It is long enough for several leader
/// elections.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The id of the node that initializes a site. Other ids are the indexes of admission entries. They
/// cannot collide with it, because initialization alone takes three entries.
pub(crate) const FIRST_NODE_ID: NodeId = NodeId(1);

impl Cluster {
    /// Initializes a site with this node as its first voter, with id 1. Resumes an initialization
    /// that a crash interrupted.
    ///
    /// # Errors
    /// Returns [`ClusterError::AlreadyInitialised`], or the error of the step that failed.
    pub async fn initialize(&self, node: NodeInfo) -> Result<Identity, ClusterError> {
        let _guard = self.shared.setup_lock.lock().await;
        if self.keyring().is_entering() {
            let message =
                "`cluster init --closed` or `cluster join --code` was started on this node and did not finish: run it again".into();
            return Err(ClusterError::Remote {
                code: ErrorCode::AlreadyInitialised,
                message,
            });
        }

        self.initialize_site(node, false).await
    }

    /// Like [`Cluster::initialize`], but creates the site's keys before consensus serves any call.
    /// The node stays protected until the caller has enabled authentication. Until then, this may
    /// be called again.
    pub async fn initialize_with_keys(
        &self,
        node: NodeInfo,
        actor: &str,
    ) -> Result<Identity, ClusterError> {
        let _guard = self.shared.setup_lock.lock().await;
        if self
            .identity()
            .is_some_and(|me| me.node_id != FIRST_NODE_ID || !self.keyring().is_entering())
        {
            return Err(ClusterError::AlreadyInitialised);
        }

        // An earlier call may have initialized the site and then failed. It can be continued until
        // authentication has been enabled.
        let identity = match (self.initialize_site(node, true).await, self.identity()) {
            (Err(ClusterError::AlreadyInitialised), Some(identity))
                if !self.read(Machine::requires_auth) =>
            {
                identity
            }
            (result, _) => result?,
        };

        self.secure(actor).await?;
        // Activate the keys before the caller can invite another node, which copies them.
        self.sync_keys().await?;
        Ok(identity)
    }

    async fn initialize_site(
        &self,
        node: NodeInfo,
        with_keys: bool,
    ) -> Result<Identity, ClusterError> {
        if self.read(|machine| machine.site_id().is_some()) {
            return Err(ClusterError::AlreadyInitialised);
        }

        let identity = match self.identity() {
            None => Identity {
                node_id: FIRST_NODE_ID,
                site_id: *uuid::Uuid::new_v4().as_bytes(),
            },
            Some(identity) if identity.node_id == FIRST_NODE_ID => identity,
            Some(_) => return Err(ClusterError::AlreadyInitialised),
        };

        self.shared.dir.raise_format(self.shared.options.level)?;
        if self.shared.member.get().is_none() {
            if with_keys {
                self.initialize_keys(identity)?;
            }
            start::start(&self.shared, identity).await?;
        }
        self.shared.addresses.announce(&node.grpc);

        let raft = &self.member()?.raft;
        let stopped = |_| ProposeError::Stopped(self.stop_reason());
        if !raft.is_initialized().await.map_err(stopped)? {
            let members = BTreeMap::from([(
                FIRST_NODE_ID,
                types::Member {
                    grpc: node.grpc.as_str().into(),
                },
            )]);
            raft.initialize(members)
                .await
                .map_err(|e| ProposeError::Stopped(e.to_string()))?;
        }

        timeout(STEP_TIMEOUT, self.wait_until_recovered())
            .await
            .map_err(|_| ClusterError::TimedOut("initializing the site"))?;
        // The log may contain the initialization from before a crash, which has only been applied
        // by this point.
        if self.read(|machine| machine.site_id().is_some()) {
            return Err(ClusterError::AlreadyInitialised);
        }

        self.commit_command(LogCommand::InitializeSite {
            site_id: identity.site_id,
            node,
            level: self.shared.options.level,
        })
        .await?;
        Ok(identity)
    }

    /// Announces this node's addresses: immediately in its outgoing RPCs, and then to all nodes
    /// through the log. Call it at every startup of a node that belongs to a site, because its
    /// address may have changed.
    ///
    /// # Errors
    /// Returns [`ClusterError`]. It is always safe to retry.
    pub async fn announce(&self, node: NodeInfo) -> Result<(), ClusterError> {
        let id = self.member()?.identity.node_id;
        self.shared.addresses.announce(&node.grpc);
        timeout(STEP_TIMEOUT, self.wait_until_recovered())
            .await
            .map_err(|_| ClusterError::TimedOut("catching up"))?;

        let registered = self.read(|machine| machine.nodes().get(&id).cloned());
        // Keep the recorded `driver_digests`. They are reported separately whenever they change.
        let node = NodeInfo {
            driver_digests: registered
                .as_ref()
                .map(|registered| registered.driver_digests.clone())
                .unwrap_or_default(),
            ..node
        };

        if registered.as_ref() != Some(&node) {
            self.commit_command(LogCommand::UpdateNode { id, node })
                .await?;
        }
        Ok(())
    }

    /// Proposes a command, and converts a rejection by the state machine to an error.
    async fn commit_command(&self, command: LogCommand) -> Result<Reply, ClusterError> {
        self.propose(command, Instant::now() + STEP_TIMEOUT)
            .await?
            .reply
            .map_err(ClusterError::Rejected)
    }

    pub(crate) fn require_leader(&self) -> Result<&RunningMember, ClusterError> {
        let member = self
            .shared
            .member
            .get()
            .ok_or(ClusterError::NotInitialised)?;
        let leader = self.status().leader;
        if leader == Some(member.identity.node_id) {
            Ok(member)
        } else {
            Err(ClusterError::NotLeader { leader })
        }
    }

    /// Waits until this node's Raft status satisfies a condition.
    async fn wait_for_status(&self, condition: impl Fn(&crate::RaftStatus, NodeId) -> bool) {
        let mut changes = self.status_changes();
        let wait =
            changes.wait_for(|status| status.node_id.is_some_and(|me| condition(status, me)));
        // The sender lives as long as this handle.
        let _ = wait.await;
    }
}

/// Converts the Raft core's error for a membership change.
fn membership_error(
    cluster: &Cluster,
    error: &RaftError<types::TypeConfig, ClientWriteError<types::TypeConfig>>,
) -> ClusterError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => ClusterError::NotLeader {
            leader: to.leader_id,
        },
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => ClusterError::MembershipChanging,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::EmptyMembership(_),
        )) => ClusterError::LastVoter,
        RaftError::APIError(_) => ClusterError::Propose(ProposeError::TimedOut { in_doubt: true }),
        RaftError::Fatal(_) => ClusterError::Propose(ProposeError::Stopped(cluster.stop_reason())),
    }
}

/// Awaits an RPC to another node, with a timeout.
pub(crate) async fn call_with_timeout<T>(
    address: &str,
    limit: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, ClusterError> {
    match timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Cluster::from_status(address, &status)),
        Err(_) => Err(ClusterError::Unreachable {
            address: address.to_owned(),
            cause: "the request timed out".to_owned(),
        }),
    }
}

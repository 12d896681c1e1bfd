//! Joining a site: the requests of the new node, and the handlers on the existing nodes.
//!
//! Before a node gets an id, the site contacts it at its advertised address. Otherwise a node that
//! advertises an unreachable address, or another node's address, would count towards a quorum in
//! which it can never take part.

use super::{STEP_TIMEOUT, call_with_timeout};
use crate::cluster::Cluster;
use crate::error::{ClusterError, ProposeError};
use crate::store::data_dir::Identity;
use crate::{run_blocking, start};
use futures::future::BoxFuture;
use labkeeper_keys::{JoinCode, Route, is_untrusted};
use labkeeper_machine::cluster::keys::{JoinTicket, KeyCommand};
use labkeeper_machine::{FeatureLevel, LogCommand, Machine, NodeInfo, Reply};
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::convert::{uuid_parse, uuid_text};
use labkeeper_proto::v1;
use labkeeper_proto::v1::peer_service_client::PeerServiceClient;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;

/// How long a learner may take to catch up. A snapshot of 100 MB takes 80 s at 10 Mbit/s, and may
/// have to be sent again.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout for contacting a joining node at its address. It allows two connection attempts across a
/// continent.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between checks whether a node has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Delay between automatic rejoin attempts. It is long enough for a user to follow the log output.
const REJOIN_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The progress of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinStage {
    /// The node has been assigned an id.
    Admitted { node_id: NodeId },
    /// The node receives the log, but does not vote.
    Learner,
    /// The node has caught up and may own segments. It has no vote, because it may not vote or the
    /// site needs no further voter.
    Standby,
    /// The node is a voter.
    Voter,
}

impl JoinStage {
    /// Returns the stable name: "admitted", "learner" or "voter".
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Admitted { .. } => "admitted",
            Self::Learner | Self::Standby => "learner",
            Self::Voter => "voter",
        }
    }
}

impl Cluster {
    /// Joins this node to the site of the node at `to`. It joins as a learner, and becomes a voter
    /// as soon as the number of voters can stay odd. Resumes a join that a crash interrupted.
    ///
    /// The node must already serve [`Cluster::service`] and its `PeerService` at its gRPC address.
    ///
    /// # Errors
    /// Returns [`ClusterError`]. It is always safe to retry.
    pub async fn join(
        &self,
        to: &str,
        node: NodeInfo,
        progress: impl FnMut(JoinStage) + Send,
    ) -> Result<Identity, ClusterError> {
        self.join_with(to, None, node, progress).await
    }

    /// Like [`Cluster::join`], with the join code that a site with keys requires.
    pub async fn join_with(
        &self,
        to: &str,
        code: Option<&JoinCode>,
        node: NodeInfo,
        mut progress: impl FnMut(JoinStage) + Send,
    ) -> Result<Identity, ClusterError> {
        self.refuse_in_rehearsal()?;
        let _guard = self.shared.setup_lock.lock().await;

        let identity = self.request_admission(to, code, &node).await?;
        if self.shared.member.get().is_none() {
            start::start(&self.shared, identity).await?;
        }
        self.shared.addresses.announce(&node.grpc);
        progress(JoinStage::Admitted {
            node_id: identity.node_id,
        });

        let mut peer = self.peer(to)?;
        let request = v1::PromoteRequest {
            node_id: identity.node_id.0,
            grpc: node.grpc,
        };
        let promoted =
            call_with_timeout(
                to,
                CATCH_UP_TIMEOUT,
                async move { peer.promote(request).await },
            );
        let mut promoted = std::pin::pin!(promoted);
        // Report the learner stage if it begins before the promotion returns.
        let promoted = tokio::select! {
            promoted = &mut promoted => promoted?,
            () = self.wait_for_status(|status, me| status.learners.contains(&me)) => {
                progress(JoinStage::Learner);
                promoted.await?
            }
        };

        let member = self.wait_for_status(|status, me| {
            status.voters.contains(&me) || promoted.learner && status.learners.contains(&me)
        });
        // The leader promotes the node as soon as it has nearly caught up. On a slow link, the
        // entry that records the promotion can take much longer to arrive here.
        timeout(CATCH_UP_TIMEOUT, member)
            .await
            .map_err(|_| ClusterError::TimedOut("becoming a member"))?;
        timeout(CATCH_UP_TIMEOUT, self.wait_until_recovered())
            .await
            .map_err(|_| ClusterError::TimedOut("catching up"))?;

        if self.keyring().is_entering() {
            run_blocking(|| self.keyring().set_entering(false))?;
        }
        self.keyring().end_setup();

        let is_voter = self.status().voters.contains(&identity.node_id);
        progress(if is_voter {
            JoinStage::Voter
        } else {
            JoinStage::Standby
        });
        Ok(identity)
    }

    /// Rejoins automatically if `labkeeper rejoin` has stored an address to join. Retries until it
    /// succeeds.
    pub async fn rejoin_if_pending(&self, node: &NodeInfo) {
        while let Some((to, code)) = self.shared.dir.pending_rejoin() {
            let progress = |stage: JoinStage| {
                tracing::info!(stage = stage.as_str(), to, "joining as a new node")
            };
            match self
                .join_with(&to, code.as_ref(), node.clone(), progress)
                .await
            {
                Ok(_) => match self.shared.dir.clear_pending_rejoin() {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::warn!(%error, "cannot record in the data directory that this node has joined")
                    }
                },
                Err(error) => {
                    tracing::warn!(code = %error.code(), %error, to, "joining failed; retrying")
                }
            }
            sleep(REJOIN_RETRY_DELAY).await;
        }
    }

    /// Returns this node's identity in the site of the node at `to`. Requests admission if the node
    /// has no identity yet.
    async fn request_admission(
        &self,
        to: &str,
        code: Option<&JoinCode>,
        node: &NodeInfo,
    ) -> Result<Identity, ClusterError> {
        let mut peer = match code {
            Some(code) => self.connect_to_issuer(code, to).await?,
            None => self.peer(to)?,
        };

        let state = call_with_timeout(
            to,
            STEP_TIMEOUT,
            peer.get_node_state(v1::GetNodeStateRequest {}),
        )
        .await?;
        if state.site_id.is_empty() {
            return Err(ClusterError::Remote {
                code: ErrorCode::NotInitialised,
                message: format!("{to} does not belong to a cluster"),
            });
        }

        if let Some(identity) = self.identity() {
            let is_same_site = state.site_id == uuid_text(identity.site_id);
            return if is_same_site {
                Ok(identity)
            } else {
                Err(ClusterError::OtherSite {
                    address: to.to_owned(),
                })
            };
        }

        let request = v1::AdmitRequest {
            name: node.name.to_string(),
            instance: uuid_text(node.instance),
            grpc: node.grpc.clone(),
            http: node.http.clone(),
            reach: node.reach.clone(),
            level: FeatureLevel::NEWEST.number(),
            code: code.map(|code| code.secret().to_vec()).unwrap_or_default(),
        };
        let admission = call_with_timeout(to, STEP_TIMEOUT, peer.admit(request)).await?;

        // The site has admitted this node, so this version supports the site's feature level.
        self.shared
            .dir
            .raise_format(FeatureLevel::from_number(admission.level).unwrap_or_default())?;

        let invalid_response =
            |e: labkeeper_proto::convert::ConvertError| ClusterError::Unreachable {
                address: to.to_owned(),
                cause: e.to_string(),
            };
        let me = Identity {
            node_id: NodeId(admission.node_id),
            site_id: uuid_parse("site_id", &admission.site_id).map_err(invalid_response)?,
        };

        if code.is_some() {
            run_blocking(|| {
                self.keyring().adopt(
                    admission.keys.unwrap_or_default(),
                    me.site_id,
                    me.node_id,
                    self.site_now(),
                )
            })?;
        }

        Ok(me)
    }

    /// Connects to the node at `to`, and verifies that it belongs to the site that issued the join
    /// code.
    async fn connect_to_issuer(
        &self,
        code: &JoinCode,
        to: &str,
    ) -> Result<PeerServiceClient<Channel>, ClusterError> {
        run_blocking(|| self.keyring().persist_key())?;
        let mut peer =
            self.peer_unpooled(to, &Route::Tls(self.keyring().client_tls_for_join(code)))?;

        let call = peer.get_node_state(v1::GetNodeStateRequest {});
        let problem = match timeout(STEP_TIMEOUT, call).await {
            Ok(Err(status)) if is_untrusted(&status) => {
                "does not have the keys of the site that issued the join code"
            }
            Ok(Err(status)) => {
                let mut plain = self.peer_unpooled(to, &Route::Plaintext)?;
                let state = call_with_timeout(
                    to,
                    STEP_TIMEOUT,
                    plain.get_node_state(v1::GetNodeStateRequest {}),
                )
                .await?;
                // Only a node with keys withholds its name. The handshake has failed for another
                // reason, such as a busy host.
                if state.name.is_empty() {
                    return Err(Self::from_status(to, &status));
                }
                "responds only without TLS, so it does not belong to a site that has keys"
            }
            _ => return Ok(peer),
        };

        Err(ClusterError::Remote {
            code: ErrorCode::JoinCodeOfOther,
            message: format!("{to} {problem}"),
        })
    }

    /// Verifies a joining node's address and assigns its id. `newest` is the highest feature level
    /// that the node supports. Returns the node's identity and the site's feature level. Works on
    /// any node.
    ///
    /// # Errors
    /// Returns [`ClusterError`]. A retry returns the same id.
    pub fn admit(
        &self,
        node: NodeInfo,
        newest: FeatureLevel,
        ticket: Option<JoinTicket>,
    ) -> BoxFuture<'_, Result<(Identity, FeatureLevel), ClusterError>> {
        Box::pin(self.admit_unboxed(node, newest, ticket))
    }

    async fn admit_unboxed(
        &self,
        node: NodeInfo,
        newest: FeatureLevel,
        ticket: Option<JoinTicket>,
    ) -> Result<(Identity, FeatureLevel), ClusterError> {
        self.refuse_in_rehearsal()?;
        let site_id = self.member()?.identity.site_id;

        if ticket.is_some() || self.keyring().step() > 0 {
            // Catch up first, because the join code may be very recent. A request without a valid
            // code causes no outgoing call and no log entry.
            self.catch_up().await?;
            self.read(|machine| machine.check_ticket(&node, ticket))
                .map_err(ClusterError::Rejected)?;
        }

        // The node has no certificate yet, so it is contacted without TLS. The request contains no
        // information.
        self.verify_address(&node, &Route::Plaintext).await?;

        // Cap the level at the site's, because every node must be able to decode the entry. If the
        // site's level has been raised in the meantime, the state machine rejects the entry, and
        // the node retries.
        let level = newest.min(self.read(Machine::feature_level));
        let admission = match ticket {
            Some(ticket) => LogCommand::Keys(KeyCommand::Admit {
                node,
                level,
                ticket,
            }),
            None => LogCommand::AdmitNode { node, level },
        };

        match self.commit_command(admission).await? {
            Reply::Node(node_id) => Ok((Identity { node_id, site_id }, level)),
            other => Err(ProposeError::Malformed(format!(
                "unexpected reply to an admission: {other:?}"
            ))
            .into()),
        }
    }

    /// Adds an admitted node as a learner. Waits until it has caught up and, if the number of
    /// voters allows it, has become a voter. Returns whether it is a voter. Must run on the leader.
    ///
    /// # Errors
    /// Returns [`ClusterError::NotLeader`] on other nodes, or the error of the step that failed. It
    /// is safe to retry.
    pub fn promote<'a>(
        &'a self,
        id: NodeId,
        grpc: &'a str,
    ) -> BoxFuture<'a, Result<bool, ClusterError>> {
        Box::pin(self.promote_unboxed(id, grpc))
    }

    async fn promote_unboxed(&self, id: NodeId, grpc: &str) -> Result<bool, ClusterError> {
        self.refuse_in_rehearsal()?;
        self.require_leader()?;

        let registered = self
            .read(|machine| machine.nodes().get(&id).cloned())
            .ok_or(ClusterError::Removed(id))?;
        let node = NodeInfo {
            grpc: grpc.to_owned(),
            ..registered.clone()
        };

        // Verify the address again, because the leader may be on a different network than the node
        // that handled the admission.
        self.verify_address(&node, &Route::Node(self.keyring().clone()))
            .await?;
        if node != registered {
            self.commit_command(LogCommand::UpdateNode { id, node })
                .await?;
        }

        let status = self.status();
        if !status.voters.contains(&id) && !status.learners.contains(&id) {
            self.add_learner(id, grpc).await?;
        }

        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let mut ready_since = None;
        // The reconciler makes the change. This loop only waits for it.
        loop {
            let view = self
                .membership_view(self.require_leader()?)
                .ok_or(ClusterError::NotLeader { leader: None })?;
            if view.voter_sets.iter().all(|voters| voters.contains(&id)) {
                return Ok(true);
            }
            if view.ready.contains(&id) && view.next_change().is_none() {
                // Wait for other learners that are briefly unresponsive, if this node would be
                // promoted together with them.
                let waited = ready_since.get_or_insert_with(Instant::now).elapsed();
                if view.when_all_are_ready().next_change().is_none() || waited > STEP_TIMEOUT {
                    return Ok(false);
                }
            }

            if Instant::now() > deadline {
                return Err(ClusterError::TimedOut("catching up"));
            }
            sleep(CATCH_UP_POLL_INTERVAL).await;
        }
    }

    /// Checks that a node responds at its advertised address. The node is identified by its
    /// instance id, or by its name if its version does not report an instance id.
    pub(super) async fn verify_address(
        &self,
        node: &NodeInfo,
        route: &Route,
    ) -> Result<(), ClusterError> {
        let not_at_address = |cause: String| ClusterError::NotAtAddress {
            name: node.name.clone(),
            address: node.grpc.clone(),
            cause,
        };

        let mut peer = self
            .peer_unpooled(&node.grpc, route)
            .map_err(|error| not_at_address(error.to_string()))?;
        let state = call_with_timeout(
            &node.grpc,
            RESPONSE_TIMEOUT,
            peer.get_node_state(v1::GetNodeStateRequest {}),
        )
        .await;
        let state = state.map_err(|error| match error {
            ClusterError::Unreachable { cause, .. } => {
                not_at_address(format!("no response ({cause})"))
            }
            other => not_at_address(other.to_string()),
        })?;

        let is_same_node = if state.instance.is_empty() {
            state.name == node.name.as_str()
        } else {
            state.instance == uuid_text(node.instance)
        };
        if is_same_node {
            Ok(())
        } else {
            Err(not_at_address(format!(
                "node {} responds instead",
                state.name
            )))
        }
    }
}

//! Removes nodes from the cluster, and transfers leadership.

use super::voters::NodeSet;
use super::{STEP_TIMEOUT, call_with_timeout};
use crate::cluster::Cluster;
use crate::error::{ClusterError, ProposeError};
use crate::store::data_dir::Identity;
use futures::future::{BoxFuture, join_all};
use labkeeper_keys::Route;
use labkeeper_machine::{NodeInfo, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, NodeId};
use labkeeper_proto::convert::uuid_text;
use labkeeper_proto::v1;
use openraft::ServerState;
use openraft_rt::WatchReceiver as _;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Interval at which a leader that removes itself asks the other nodes whether the removal is
/// complete.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for their responses. It is long enough for a connection across a continent, including
/// the handshake.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Removes a node permanently. Must run on the leader, which may remove itself. The removal is
    /// first committed to the state machine. The current leader then removes the node from the Raft
    /// membership. Returns when that is done.
    ///
    /// # Errors
    /// Returns [`ClusterError::NotLeader`] on other nodes, or the error of the step that failed. It
    /// is safe to retry.
    pub fn remove<'a>(
        &'a self,
        id: NodeId,
        actor: &'a str,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(self.remove_unboxed(id, actor))
    }

    async fn remove_unboxed(&self, id: NodeId, actor: &str) -> Result<(), ClusterError> {
        let member = self.require_leader()?;
        let view = self
            .membership_view(member)
            .ok_or(ClusterError::NotLeader { leader: None })?;

        if view.site.contains(&id) {
            let others: NodeSet = view
                .site
                .iter()
                .copied()
                .filter(|other| *other != id)
                .collect();
            if !view.excluded.is_empty() && view.excluded == others {
                let message = "no other node may vote; allow others with `labkeeper cluster voters set` first".to_owned();
                return Err(ClusterError::Remote {
                    code: ErrorCode::LastVoter,
                    message,
                });
            }
            if view.voters_of(&others).is_empty() {
                return Err(ClusterError::LastVoter);
            }

            self.commit_command(
                Operation::RemoveNode { id }.into_command(RequestOrigin::new(actor.to_owned(), "")),
            )
            .await?;
        } else if !view.learners.contains(&id)
            && !view.voter_sets.iter().any(|voters| voters.contains(&id))
        {
            return Err(ClusterError::UnknownNode(id));
        }

        let removal = async {
            // Watch the metrics that the membership view is built from. The Raft core publishes
            // them last, so the next caller also sees the node as removed.
            let mut changes = member.raft.metrics();
            loop {
                let metrics = changes.borrow_watched().clone();
                let members = metrics.committed_membership_config.membership();
                let is_removed = if metrics.id == id {
                    // A leader that removes itself stays leader until another node takes over. It
                    // never receives the entry that finally drops it from the membership.
                    metrics.state != ServerState::Leader
                        && !members.voter_ids().any(|voter| voter == id)
                } else {
                    members.get_node(&id).is_none()
                };
                if is_removed || changes.changed().await.is_err() {
                    return;
                }
            }
        };

        tokio::select! {
            () = removal => Ok(()),
            () = self.wait_for_confirmed_removal(member.identity, actor), if id == member.identity.node_id => Ok(()),
            () = sleep(STEP_TIMEOUT) => Err(ClusterError::TimedOut("removing the node")),
        }
    }

    /// Waits until another node confirms that this node has been removed. The next leader may stop
    /// replicating to this node before sending the commit of the membership change. In that case,
    /// the local log never shows the removal.
    async fn wait_for_confirmed_removal(&self, me: Identity, actor: &str) {
        let confirms = |(_, address): (NodeId, String)| async move {
            let Ok(mut peer) = self.peer(&address) else {
                return false;
            };

            // A node of another site may have taken over the address, and that site may use the
            // same node id.
            let state = call_with_timeout(
                &address,
                RESPONSE_TIMEOUT,
                peer.get_node_state(v1::GetNodeStateRequest {}),
            )
            .await;
            if !state.is_ok_and(|state| state.site_id == uuid_text(me.site_id)) {
                return false;
            }

            let request = v1::RemoveRequest {
                node_id: me.node_id.0,
                actor: actor.to_owned(),
            };
            match call_with_timeout(&address, RESPONSE_TIMEOUT, peer.remove(request)).await {
                Ok(_) => true,
                // Once this node has been dropped, the leader does not know its id, and a node with
                // keys rejects its calls.
                Err(error) => matches!(
                    error.code(),
                    ErrorCode::UnknownNode | ErrorCode::NodeRemoved
                ),
            }
        };

        loop {
            sleep(CONFIRM_INTERVAL).await;
            let confirmations = join_all(self.other_nodes().into_iter().map(confirms)).await;
            if confirmations.contains(&true) {
                return;
            }
        }
    }

    /// Transfers leadership before a shutdown, if this node is the leader. The only voter also
    /// transfers its vote.
    pub(crate) async fn hand_over(&self) -> Result<(), ClusterError> {
        if let Some(to) = self.most_up_to_date_voter() {
            return self.transfer(to).await.map(drop);
        }

        let Some((to, node)) = self.learner_to_take_vote() else {
            return Ok(());
        };

        // The learner may have died within the last second. Once the change has begun, this node
        // cannot lead without it.
        self.verify_address(&node, &Route::Node(self.keyring().clone()))
            .await?;
        tracing::info!(to = %node.name, "handing over the only vote; the site now depends on that node");
        self.transfer(to).await.map(drop)
    }

    /// Returns a learner that can keep control after this leader has stopped. A node that is
    /// stopping too has ended its session.
    fn learner_to_take_vote(&self) -> Option<(NodeId, NodeInfo)> {
        let member = self.require_leader().ok()?;
        // After a fatal fault, this node's log and state cannot be trusted.
        if self.fault().is_some() {
            return None;
        }

        let view = self.membership_view(member)?;
        self.read(|machine| {
            view.learners
                .intersection(&view.ready)
                .filter(|id| !view.excluded.contains(id))
                .find_map(|id| {
                    let node = machine.nodes().get(id)?;
                    let is_running = machine.session(*id).is_some_and(|session| session.alive)
                        && machine.stall_cause(*id).is_none();
                    (is_running && !node.reach.is_empty()).then(|| (*id, node.clone()))
                })
        })
    }

    /// Transfers leadership to another node, and returns the new term. If that node is a learner,
    /// it first replaces this node as a voter. Must run on the leader.
    ///
    /// # Errors
    /// Returns [`ClusterError::NotLeader`] on other nodes, [`ClusterError::UnknownNode`] if the
    /// target is not a member, or [`ClusterError::TimedOut`].
    pub fn transfer(&self, to: NodeId) -> BoxFuture<'_, Result<u64, ClusterError>> {
        Box::pin(self.transfer_unboxed(to))
    }

    async fn transfer_unboxed(&self, to: NodeId) -> Result<u64, ClusterError> {
        let member = self.require_leader()?;
        let status = self.status();
        if to == member.identity.node_id {
            return Ok(status.term);
        }

        if !status.voters.contains(&to) {
            self.swap_vote_with_learner(to).await?;
        }

        member
            .raft
            .trigger()
            .transfer_leader(to)
            .await
            .map_err(|_| ProposeError::Stopped(self.stop_reason()))?;

        // The target may need to catch up and then win an election. Three times the longest
        // election timeout covers both.
        let moved = timeout(
            self.shared.options.timing.election_max * 3,
            self.wait_for_status(|status, _| status.leader == Some(to)),
        );
        moved
            .await
            .map_err(|_| ClusterError::TimedOut("transferring leadership"))?;
        Ok(self.status().term)
    }
}

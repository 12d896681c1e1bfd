//! Protects a cluster with a single voter against a rollback of that voter's disk, and against a
//! clone of that voter.
//!
//! A lone voter becomes leader without any other vote. If it started from an older copy of its
//! disk, it would make all learners discard the entries that it has lost. It therefore queries them
//! before it stands for election. A learner that is ahead sends it a snapshot, as a leader does to
//! a follower that is far behind.
//!
//! ```text
//!  the only voter: "my log ends at entry 40" ──► each other node
//!     none has applied more, or none responds .. the voter becomes leader
//!     one has applied entry 70 ................. that node sends a snapshot, and is queried again
//! ```
//!
//! Entries that only the voter had stored are lost. At most, these are the entries that it
//! committed after its last message to the other nodes, one heartbeat interval before it stopped.
//!
//! A clone also has an older log. The voter therefore calls the addresses at which the site knows
//! it, and stops if another process responds there under its identity.

use crate::cluster::{Cluster, Shared};
use crate::network::MESSAGE_BYTES_MAX;
use crate::network::pool::Lane;
use crate::network::rpc_metadata::{ExpectedLog, RpcMetadata};
use crate::network::snapshot;
use crate::types::{Raft, StoredMembership, Vote};
use futures::future::join_all;
use labkeeper_keys::Route;
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::raft_service_client::RaftServiceClient;
use openraft_rt::WatchReceiver as _;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long the voter waits for the other nodes to respond. This covers the startup time of a node
/// whose power returned at the same moment.
const PEER_WAIT_TIMEOUT: Duration = Duration::from_secs(3);
const QUERY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of one query.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the voter waits for the missing entries, counted from the start of the check. Sending a
/// snapshot of 100 MB at 100 Mbit/s takes 8 s. Building it and installing it each take about as
/// long.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

/// Allows this node to stand for election. A lone voter first checks that no other node has applied
/// more of the log than it holds. Returns false if the node stops instead.
pub(crate) async fn enable_elections(shared: Weak<Shared>, raft: Raft, me: NodeId) -> bool {
    let started = Instant::now();
    let mut highest_applied: LogIndex = 0;
    loop {
        let state = raft.with_raft_state(move |state| {
            let membership = state.membership_state.effective();
            (
                state.vote_ref().leader_id.term,
                membership.membership().voter_ids().eq([me]),
                learners_of_lone_voter(me, membership),
            )
        });
        let (Ok((term, is_only_voter, others)), Some(shared)) = (state.await, shared.upgrade())
        else {
            return false;
        };

        // A node that knows other members has a log, so a missing index means that the Raft core
        // has not published it yet.
        let log_end = raft.metrics().borrow_watched().last_log_index;
        if log_end.is_none() && !others.is_empty() {
            sleep(QUERY_INTERVAL).await;
            continue;
        }

        let log_end = log_end.unwrap_or(0);
        let voter = v1::LoneVoter {
            node_id: me.0,
            term,
            log_end,
        };
        let cluster = Cluster { shared };

        // This comes before the queries, because a learner of version 0.3 reacts to a clone's query
        // by deposing the real voter.
        let recorded_address = cluster.address_of(me).unwrap_or_default();
        if is_only_voter && cluster.stop_if_running_at(&recorded_address).await {
            return false;
        }

        let responses = join_all(others.iter().map(|id| cluster.query_learner(*id, voter))).await;
        let have_all_responded = responses.iter().all(Option::is_some);
        for response in responses.into_iter().flatten() {
            if response.voter_address != recorded_address
                && cluster.stop_if_running_at(&response.voter_address).await
            {
                return false;
            }
            highest_applied = highest_applied.max(response.applied);
        }

        let waited = started.elapsed();
        if log_end >= highest_applied && (have_all_responded || waited >= PEER_WAIT_TIMEOUT) {
            raft.runtime_config().elect(true);
            return true;
        }
        if log_end < highest_applied && waited >= RESTORE_TIMEOUT {
            let message = format!(
                "this node's log ends at entry {log_end}, but it had stored entry {highest_applied}: the data directory is an older copy, and the nodes that have the missing entries did not send them"
            );
            cluster.shared.faults.report(ErrorCode::DataDirOld, message);
            return false;
        }

        cluster.yield_then_drop().await;
        sleep(QUERY_INTERVAL).await;
    }
}

/// Returns the learners if this node is the only voter. Otherwise returns an empty list, because an
/// election consults the other voters.
fn learners_of_lone_voter(me: NodeId, membership: &StoredMembership) -> Vec<NodeId> {
    let membership = membership.membership();
    if membership.voter_ids().eq([me]) {
        membership.non_write_voter_ids().collect()
    } else {
        vec![]
    }
}

impl Cluster {
    /// Stops this node if another process responds under its identity at an address. Returns
    /// whether it does.
    async fn stop_if_running_at(&self, address: &str) -> bool {
        let Some(me) = self.identity() else {
            return false;
        };
        if address.is_empty() || self.is_rehearsal() {
            return false;
        }
        let Ok(mut peer) = self.peer_unpooled(address, &Route::Node(self.keyring().clone())) else {
            return false;
        };

        // Any other node rejects this request.
        let request = v1::CompareRequest {
            index: 0,
            site_id: me.site_id.to_vec(),
            node_id: me.node_id.0,
            lone_voter: None,
        };
        let Ok(Ok(response)) = timeout(RESPONSE_TIMEOUT, peer.compare(request)).await else {
            return false;
        };

        let is_other_process = response.get_ref().process_id != self.shared.process_id;
        if is_other_process {
            let message = format!(
                "{} is already running at {address}, and this data directory is a copy",
                self.shared.options.name
            );
            self.report_fatal(ErrorCode::DataDirCopied, &message);
        }
        is_other_process
    }

    /// Asks a learner for its applied index, which this node's log must once have reached. Returns
    /// `None` if it does not respond.
    async fn query_learner(
        &self,
        id: NodeId,
        lone_voter: v1::LoneVoter,
    ) -> Option<v1::CompareResponse> {
        let mut peer = self.peer(&self.address_of(id)?).ok()?;
        let site_id = self.identity()?.site_id.to_vec();
        let request = v1::CompareRequest {
            index: 0,
            site_id,
            node_id: id.0,
            lone_voter: Some(lone_voter),
        };

        let response = timeout(RESPONSE_TIMEOUT, peer.compare(request))
            .await
            .ok()?
            .ok()?;
        Some(response.into_inner())
    }

    /// Returns this node's applied index to a lone voter, and starts sending it a snapshot if its
    /// log is shorter. Every committed entry was once on the voter's disk.
    pub(crate) fn handle_lone_voter(&self, voter: v1::LoneVoter) -> LogIndex {
        let applied = self.read(labkeeper_machine::Machine::applied);

        // If the caller is not the only voter, the membership has changed since, and the current
        // voters will update it.
        let status = self.status();
        let is_only_voter = status.voters == [NodeId(voter.node_id)];
        // While the voter sends heartbeats, the caller is a clone. The snapshot would go to the
        // real voter, and depose it.
        let needs_snapshot = voter.log_end < applied && is_only_voter && status.leader.is_none();

        if !needs_snapshot {
            return applied;
        }

        let was_restoring = self
            .shared
            .is_restoring_lone_voter
            .swap(true, Ordering::Relaxed);
        if !was_restoring {
            let cluster = Self::clone(self);
            self.runtime().spawn(async move {
                tracing::warn!(log_end = voter.log_end, applied, "the only voter has lost log entries; sending it a snapshot");
                if let Err(error) = cluster.restore_lone_voter(voter, applied).await {
                    tracing::warn!(%error, "cannot send a snapshot to the only voter, which has lost log entries");
                }
                cluster.shared.is_restoring_lone_voter.store(false, Ordering::Relaxed);
            });
        }
        applied
    }

    /// Sends a snapshot to a lone voter, in a term above both nodes' current terms. No other node
    /// can have been elected in that term. If the voter was elected in it, the voter has lost its
    /// record of that election.
    async fn restore_lone_voter(
        &self,
        voter: v1::LoneVoter,
        applied: LogIndex,
    ) -> Result<(), String> {
        let member = self
            .shared
            .member
            .get()
            .ok_or("this node does not belong to a site")?;
        let raft = &member.raft;

        raft.trigger()
            .snapshot()
            .await
            .map_err(|error| error.to_string())?;
        let wait = raft.wait(Some(RESTORE_TIMEOUT / 3));
        let built = wait.metrics(
            move |metrics| metrics.snapshot.is_some_and(|id| id.index >= applied),
            "snapshot covers the applied index",
        );
        built.await.map_err(|error| error.to_string())?;
        let snapshot = raft
            .get_snapshot()
            .await
            .map_err(|error| error.to_string())?
            .ok_or("there is no snapshot")?;

        let own_term = raft
            .with_raft_state(|state| state.vote_ref().leader_id.term)
            .await
            .map_err(|error| error.to_string())?;
        let vote = Vote::new_committed(
            own_term.max(voter.term).saturating_add(1),
            member.identity.node_id,
        );

        let address = self
            .address_of(NodeId(voter.node_id))
            .ok_or("the voter's address is unknown")?;
        let channel = self
            .shared
            .pool
            .channel(&address, Lane::Snapshot)
            .map_err(|error| error.to_string())?;

        // Do not send the voter's known durable index. The voter would detect the rollback and
        // stop.
        let metadata = RpcMetadata::new(
            member.identity,
            &self.shared.addresses,
            NodeId(voter.node_id),
            &ExpectedLog::default(),
        );
        let client = RaftServiceClient::with_interceptor(channel, metadata);
        let client = client
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);

        let sent = snapshot::send(
            client,
            vote,
            snapshot,
            RESTORE_TIMEOUT / 3,
            self.shared.stall_timeout(),
        );
        sent.await.map(drop).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Member;
    use std::collections::BTreeMap;

    fn queried_nodes(voters: &[&[NodeId]], all: &[NodeId]) -> Vec<NodeId> {
        let nodes: BTreeMap<NodeId, Member> =
            all.iter().map(|id| (*id, Member::default())).collect();
        let voters = voters
            .iter()
            .map(|ids| ids.iter().copied().collect())
            .collect();
        let membership = openraft::Membership::new(voters, nodes).expect("a membership");
        learners_of_lone_voter(NodeId(1), &StoredMembership::new(None, membership))
    }

    #[test]
    fn only_a_lone_voter_queries_the_other_nodes() {
        assert_eq!(
            queried_nodes(&[&[NodeId(1)]], &[NodeId(1), NodeId(2), NodeId(3)]),
            [NodeId(2), NodeId(3)]
        );
        assert_eq!(queried_nodes(&[&[NodeId(1)]], &[NodeId(1)]), [NodeId(0); 0]);
        assert_eq!(
            queried_nodes(&[&[NodeId(2)]], &[NodeId(1), NodeId(2)]),
            [NodeId(0); 0]
        );
        assert_eq!(
            queried_nodes(
                &[&[NodeId(1), NodeId(2), NodeId(3)]],
                &[NodeId(1), NodeId(2), NodeId(3)]
            ),
            [NodeId(0); 0]
        );
        assert_eq!(
            queried_nodes(
                &[&[NodeId(1)], &[NodeId(1), NodeId(2), NodeId(3)]],
                &[NodeId(1), NodeId(2), NodeId(3)]
            ),
            [NodeId(0); 0],
            "a joint configuration also needs the other nodes' votes"
        );
    }
}

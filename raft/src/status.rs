//! The Raft status of this node, as plain data.

use crate::types::{Metrics, ServerMetrics, time_since_quorum_ack};
use labkeeper_model::{LogIndex, NodeId};
use openraft::ServerState;
use openraft_rt::AsyncRuntime;
use std::time::Duration;

/// A node's Raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The node does not belong to a site, or consensus has stopped.
    #[default]
    None,
    Leader,
    /// A voter that follows the leader.
    Follower,
    /// Receives the log, but does not vote.
    Learner,
    /// A voter that is requesting votes.
    Candidate,
}

impl Role {
    /// Returns the stable name: "leader", "follower", "learner", "candidate" or "none".
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Candidate => "candidate",
        }
    }
}

/// The Raft status of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// `None` if the node does not belong to a site.
    pub node_id: Option<NodeId>,
    /// The role according to the node itself. For a leader, [`RaftStatus::quorum_acked_ago`] shows
    /// how recently a quorum confirmed it.
    pub role: Role,
    /// The election term.
    pub term: u64,
    /// The leader according to this node.
    pub leader: Option<NodeId>,
    /// The ids of the voters, in ascending order.
    pub voters: Vec<NodeId>,
    /// The ids of the learners, in ascending order.
    pub learners: Vec<NodeId>,
    /// Whether a membership change is in progress.
    pub is_membership_changing: bool,
    /// Index of the last entry in the node's log.
    pub last_log: LogIndex,
    /// Index of the last applied entry.
    pub applied: LogIndex,
    /// Index of the last entry in the node's snapshot, or 0 if it has no snapshot.
    pub snapshot: LogIndex,
    /// On the leader, the time since a quorum last acknowledged it.
    pub quorum_acked_ago: Option<Duration>,
}

impl RaftStatus {
    /// Replaces this status, and returns whether more than the progress of the log has changed. On
    /// a follower, openraft signals every message from the leader as a change.
    pub(crate) fn update(&mut self, next: Self) -> bool {
        // The previous status takes the new progress, so that only the other fields can differ.
        let Self {
            last_log,
            applied,
            snapshot,
            quorum_acked_ago,
            ..
        } = next;
        let previous = Self {
            last_log,
            applied,
            snapshot,
            quorum_acked_ago,
            ..std::mem::replace(self, next)
        };
        previous != *self
    }

    /// Builds the status from openraft's metrics, which it publishes in two consecutive messages.
    /// Role, leader and membership are taken from `server`, because only that message signals when
    /// they change.
    pub(crate) fn from_metrics<Rt: AsyncRuntime>(
        server: &ServerMetrics<Rt>,
        metrics: &Metrics<Rt>,
    ) -> Self {
        let membership = server.membership_config.membership();
        // `voter_ids` builds a set, and the status is read several times for each log entry.
        let voters: Vec<NodeId> = match membership.get_joint_config().as_slice() {
            [only] => only.iter().copied().collect(),
            _ => membership.voter_ids().collect(),
        };

        Self {
            node_id: Some(server.id),
            role: role(server.state),
            term: server.vote.leader_id.term,
            leader: server.current_leader,
            voters,
            learners: membership.non_write_voter_ids().collect(),
            is_membership_changing: membership.get_joint_config().len() > 1
                || server.committed_membership_config != server.membership_config,
            last_log: metrics.last_log_index.unwrap_or(0),
            applied: metrics.last_applied.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
            quorum_acked_ago: time_since_quorum_ack::<Rt>(metrics),
        }
    }
}

const fn role(state: ServerState) -> Role {
    match state {
        ServerState::Leader => Role::Leader,
        ServerState::Follower => Role::Follower,
        ServerState::Learner => Role::Learner,
        ServerState::Candidate => Role::Candidate,
        ServerState::Shutdown => Role::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_of_the_log_is_not_a_status_change() {
        let mut status = RaftStatus::default();
        assert!(!status.update(RaftStatus {
            last_log: 8,
            applied: 7,
            ..RaftStatus::default()
        }));
        assert_eq!(status.applied, 7);
        assert!(status.update(RaftStatus {
            leader: Some(NodeId(1)),
            ..RaftStatus::default()
        }));
    }
}

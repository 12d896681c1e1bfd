//! The interface to the node's health check: consensus reports its progress, and receives the
//! check's findings.
//!
//! Nothing here reads the replicated state, because the check must work when the state machine
//! hangs while it holds the lock.

use crate::cluster::Cluster;
use labkeeper_model::{NodeId, Progress};
use openraft_rt::WatchReceiver as _;
use std::collections::BTreeSet;
use std::time::Duration;

/// The results of the health check that concern consensus.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthFindings {
    /// Why this node is not keeping up with the log. The text is a predicate that follows the
    /// node's name in a message.
    pub blocked: Option<String>,
    /// The term and the leader according to the peers. A Raft core that is blocked on a hung disk
    /// does not learn of a new leader.
    pub leader: Option<(u64, NodeId)>,
    /// The peers that are less healthy than this node. Leadership must not be transferred to them.
    pub less_healthy: BTreeSet<NodeId>,
}

impl Cluster {
    /// Samples this node's progress.
    pub fn progress(&self) -> Progress {
        let committed = self
            .shared
            .member
            .get()
            .and_then(|member| member.raft.metrics().borrow_watched().local_committed);
        Progress {
            committed: committed.map_or(0, |id| id.index),
            applied: *self.applied().borrow(),
            is_applying_large: self.shared.replica.is_applying_large(),
            ..self.shared.metrics.sync_progress()
        }
    }

    /// Returns the other voters that respond and are up to date. The list is empty unless this node
    /// is the leader and has a quorum.
    pub fn transfer_candidates(&self) -> Vec<NodeId> {
        let Some(member) = self.shared.member.get() else {
            return vec![];
        };
        if !self.is_leader() {
            return vec![];
        }

        let ready =
            crate::membership::readiness::ready_nodes(&member.raft.metrics().borrow_watched());
        self.status()
            .voters
            .into_iter()
            .filter(|id| *id != member.identity.node_id && ready.contains(id))
            .collect()
    }

    /// Stores the results of a health check.
    pub fn set_findings(&self, mut findings: HealthFindings) {
        // Only a blocked node depends on its peers to know the leader.
        if findings.blocked.is_none() {
            findings.leader = None;
        }

        let leader = findings.leader;
        let before = std::mem::replace(&mut *self.shared.findings.lock(), findings);
        if before.leader != leader {
            self.shared.publish_status();
        }
    }

    /// Sets the value of [`Cluster::unreported_outage`].
    pub fn set_unreported_outage(&self, duration: Option<Duration>) {
        *self.shared.unreported_outage.lock() = duration;
    }

    /// Returns how long a segment has been uncontrolled, if the cluster has failed to commit the
    /// alarm for that outage.
    pub fn unreported_outage(&self) -> Option<Duration> {
        *self.shared.unreported_outage.lock()
    }

    /// Returns why this node is not keeping up with the log. The text follows the node's name in a
    /// message. While a reason is set, the node's replicated state is out of date.
    pub fn blocked(&self) -> Option<String> {
        self.shared.findings.lock().blocked.clone()
    }
}

//! The interface to the node's health check: consensus reports its progress, and receives the
//! check's findings.
//!
//! Nothing here reads the replicated state, because the check must work when the state machine
//! hangs while it holds the lock.

use crate::cluster::Cluster;
use labkeeper_model::{LogIndex, NodeId, Progress};
use openraft_rt::WatchReceiver as _;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The least time that an election gets before clients are refused. With the default timing, it
/// allows two split votes on a busy host.
const ELECTION_GRACE_MIN: Duration = Duration::from_secs(2);

/// What a node sees of the leader and of the other voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderSight {
    Leader,
    /// There is no leader, but enough voters respond to elect one.
    Majority,
    Minority,
}

/// A time in which this node has seen no leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderAbsence {
    since: Instant,
    sight: LeaderSight,
    /// The applied index at the last check. Any later entry shows a leader before the next check.
    applied: LogIndex,
}

impl LeaderAbsence {
    /// A node with a minority waits for one election timeout, in which it may find its peers.
    fn outlasts_election(&self, now: Instant, election_max: Duration) -> bool {
        let grace = if self.sight == LeaderSight::Minority {
            election_max
        } else {
            ELECTION_GRACE_MIN.max(2 * election_max)
        };
        now.saturating_duration_since(self.since) >= grace
    }
}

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

    /// Records the result of a periodic check for [`Cluster::lacks_quorum`].
    pub fn set_leader_sight(&self, sight: LeaderSight) {
        let applied = *self.applied().borrow();
        let mut absence = self.shared.leader_absence.lock();

        let since = absence.map_or_else(Instant::now, |absence| absence.since);
        *absence = (sight != LeaderSight::Leader).then_some(LeaderAbsence {
            since,
            sight,
            applied,
        });
    }

    /// Returns whether this node has been without a leader for longer than an election takes.
    pub fn lacks_quorum(&self) -> bool {
        let Some(absence) = *self.shared.leader_absence.lock() else {
            return false;
        };

        absence.applied == *self.applied().borrow()
            && absence.outlasts_election(Instant::now(), self.shared.options.timing.election_max)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_of_normal_length_is_no_loss_of_the_quorum() {
        let since = Instant::now();
        let is_lost = |sight, after_ms, election_ms| {
            let absence = LeaderAbsence {
                since,
                sight,
                applied: 0,
            };
            let [after, election] = [after_ms, election_ms].map(Duration::from_millis);
            absence.outlasts_election(since + after, election)
        };

        assert!(!is_lost(LeaderSight::Majority, 1_900, 400));
        assert!(is_lost(LeaderSight::Majority, 2_000, 400));
        assert!(!is_lost(LeaderSight::Majority, 3_900, 2_000));
        assert!(!is_lost(LeaderSight::Minority, 300, 400));
        assert!(is_lost(LeaderSight::Minority, 400, 400));
    }
}

//! The leader's observations of the other nodes: which are ready, and for how long. The simulation
//! runs this code unchanged.
//!
//! Durations are counted in checks, so a leader that was frozen does not take the other nodes for
//! dead.

use super::voters::{MembershipView, NodeSet};
use crate::types::Metrics;
use labkeeper_model::{LogIndex, NodeId};
use openraft_rt::{AsyncRuntime, Instant as _};
use std::collections::BTreeMap;
use std::time::Duration;

/// Interval between checks, which take microseconds each. A joining node waits up to this long for
/// its promotion.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A node counts as responsive if its last message arrived within this time, which is ten
/// heartbeats of 100 ms.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(1);
/// For how many checks a node must have been ready before it replaces a voter, or a leader that has
/// a slow disk. These ten seconds are longer than a flapping link stays up. A leader that
/// disappears interrupts every lease, which is worse than a slow disk.
pub(super) const STEADY_CHECKS: u32 = 100;
/// How many entries a node may lag and still count as caught up. This is about 16 requests of 64
/// entries. That many are in flight to a node that keeps up with a loaded leader.
const LAG_MAX: LogIndex = 1_000;

/// Returns the leader and the nodes that respond to it and have caught up with its log.
pub(crate) fn ready_nodes<Rt: AsyncRuntime>(metrics: &Metrics<Rt>) -> NodeSet {
    let last = metrics.last_log_index.unwrap_or(0);
    let is_ready = |id: &NodeId| {
        let matched = metrics
            .replication
            .as_ref()
            .and_then(|per_node| per_node.get(id).copied().flatten());
        let last_ack = metrics
            .heartbeat
            .as_ref()
            .and_then(|per_node| per_node.get(id).copied().flatten());
        let is_responsive = last_ack.is_some_and(|at| {
            Rt::Instant::now().saturating_duration_since(at.into_inner()) < SILENCE_MAX
        });
        *id == metrics.id
            || is_responsive && matched.is_some_and(|matched| matched.index + LAG_MAX >= last)
    };

    metrics
        .membership_config
        .membership()
        .nodes()
        .map(|(id, _)| *id)
        .filter(is_ready)
        .collect()
}

/// Returns the part of the view that the Raft core knows, if this node is the leader.
pub fn observe<Rt: AsyncRuntime>(metrics: &Metrics<Rt>) -> Option<MembershipView> {
    if metrics.replication.is_none() || metrics.heartbeat.is_none() {
        return None;
    }

    let membership = metrics.membership_config.membership();
    Some(MembershipView {
        leader: metrics.id,
        voter_sets: membership.get_joint_config().clone(),
        learners: membership.non_write_voter_ids().collect(),
        ready: ready_nodes::<Rt>(metrics),
        ..MembershipView::default()
    })
}

/// Counts for how many consecutive checks each node has been ready, and each voter has not.
#[derive(Clone, Debug, Default)]
pub struct ReadyChecks {
    ready: BTreeMap<NodeId, u32>,
    missing: BTreeMap<NodeId, u32>,
}

impl ReadyChecks {
    /// Records one check. A loss of the quorum restarts the voters' timeouts, so that all of them
    /// have time to boot after a power cut.
    pub fn record(&mut self, view: &MembershipView) {
        let increment = |counts: &BTreeMap<NodeId, u32>, id: NodeId| {
            (
                id,
                counts.get(&id).map_or(1, |count| count.saturating_add(1)),
            )
        };
        self.ready = view
            .ready
            .iter()
            .map(|id| increment(&self.ready, *id))
            .collect();

        let missing = view
            .voter_sets
            .iter()
            .flatten()
            .filter(|id| !view.ready.contains(id) && view.has_quorum());
        self.missing = missing.map(|id| increment(&self.missing, *id)).collect();
    }

    /// Returns the view with its dead voters and its steady nodes. Both need at most
    /// `voter_timeout` to count as such.
    pub fn classify(&self, view: MembershipView, voter_timeout: Duration) -> MembershipView {
        let lasting = |counts: &BTreeMap<NodeId, u32>, duration: Duration| -> NodeSet {
            counts
                .iter()
                .filter(|(_, count)| CHECK_INTERVAL * **count >= duration)
                .map(|(id, _)| *id)
                .collect()
        };

        let dead = &lasting(&self.missing, voter_timeout) - &view.ready;
        let steady_after = voter_timeout.min(CHECK_INTERVAL * STEADY_CHECKS);
        let steady = &lasting(&self.ready, steady_after) & &view.ready;
        MembershipView {
            dead,
            steady,
            ..view
        }
    }

    /// Returns for how many checks a node has been ready.
    pub(super) fn count(&self, id: NodeId) -> u32 {
        self.ready.get(&id).copied().unwrap_or(0)
    }

    /// Makes every node prove again that it is steady.
    pub(super) fn restart_ready_counts(&mut self) {
        self.ready.clear();
    }
}

//! Decides when the leader transfers leadership to a healthier voter.
//!
//! Raft replaces a leader only when its heartbeats stop. A leader still sends them when its disk
//! hangs, when it cannot apply entries, and when a firewall blocks calls to it. Every lease renewal
//! passes through the leader, so it must step down by itself.

use super::{LINGER, NodeHealth, PeerMap, checks};
use labkeeper_model::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long another voter must be healthier before leadership is transferred. Two nodes may notice
/// the start or the loss of a third node up to a second apart. This is also the pause after a
/// transfer, which takes at most three election timeouts.
const SETTLE: u32 = checks(Duration::from_secs(2));

/// Ranks a node's health; smaller is healthier. Nodes of equal rank never transfer leadership to
/// each other, so it does not oscillate.
fn rank(health: &NodeHealth) -> (bool, Reverse<u32>, bool) {
    (
        health.is_blocked,
        Reverse(health.links),
        health.stall.is_some(),
    )
}

/// Returns the peers that are less healthy than this node. This node must not transfer leadership
/// to them for other reasons, or they would transfer it back.
pub fn less_healthy(local_health: &NodeHealth, peers: &PeerMap) -> BTreeSet<NodeId> {
    peers
        .iter()
        .filter(|(_, peer)| rank(&peer.health) > rank(local_health))
        .map(|(id, _)| *id)
        .collect()
}

/// The state of one node's decision to transfer leadership.
#[derive(Clone, Copy, Debug, Default)]
pub struct Handover {
    /// For how many checks a healthier voter has existed.
    outranked: u32,
    /// How many checks remain of the pause after a transfer.
    pause: u32,
    /// For how many more checks the last status of any peer is recent.
    recent_status: u32,
}

impl Handover {
    /// Runs one check, and returns the node that should become the leader, if any. `candidates`
    /// lists the other voters whose log is up to date. The list is empty unless this node is the
    /// leader.
    pub fn check(
        &mut self,
        local_health: &NodeHealth,
        peers: &PeerMap,
        candidates: &[NodeId],
    ) -> Option<NodeId> {
        self.recent_status = if peers.is_empty() {
            self.recent_status.saturating_sub(1)
        } else {
            LINGER
        };

        // A voter that acknowledges entries but sends no status is still a better choice than a
        // blocked leader. It is also better than a leader that has just lost all of its links. The
        // second rule expires, so that a fault of all nodes does not rotate leadership.
        let without_status = NodeHealth {
            links: u32::from(local_health.links == 0 && self.recent_status > 0),
            ..NodeHealth::default()
        };
        let rank_of =
            |id: &NodeId| rank(peers.get(id).map_or(&without_status, |peer| &peer.health));

        // A leader that no peer can call is worse than a voter with equally few links, because no
        // lease can be renewed through it.
        let (is_blocked, links, has_stall) = rank(local_health);
        let is_unreachable = peers.len() > 1 && peers.values().all(|peer| !peer.reaches_us);
        let better = candidates
            .iter()
            .copied()
            .min_by_key(rank_of)
            .filter(|id| rank_of(id) < (is_blocked, links, has_stall || is_unreachable));

        // A leader whose link flaps has no candidates while the link is down. That must not restart
        // the count.
        if !candidates.is_empty() {
            self.outranked = if better.is_some() {
                self.outranked.saturating_add(1)
            } else {
                0
            };
        }

        self.pause = self.pause.saturating_sub(1);
        let to = better?;
        let is_due = local_health.is_blocked || self.outranked >= SETTLE;
        if self.pause > 0 || !is_due {
            return None;
        }

        self.outranked = 0;
        self.pause = SETTLE;
        Some(to)
    }
}

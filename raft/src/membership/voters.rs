//! Decides which nodes should be voters. This module does no I/O. It takes one view of the cluster, and returns the leader's next change,
//! if there is one.
//!
//! ```text
//!   admitted to the site --added--> learner --responds, caught up--> ready --the voter count would be odd--> voter
//!   removed from the site --> demoted to learner --> dropped
//! ```
//!
//! The decision depends only on the current view. A new leader therefore continues any change that another leader started: a joint
//! configuration, a removal, or a learner that was added but never promoted.

use labkeeper_model::{LogIndex, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of voters. With seven, each entry waits for the fourth fastest disk. More voters would only tolerate failures that no lab
/// has seen.
const VOTERS_MAX: usize = 7;
/// How many entries a node may lag and still count as caught up. This is about 16 requests of 64 entries. That many are in flight to a node
/// that keeps up with a loaded leader.
pub(super) const LAG_MAX: LogIndex = 1_000;

type NodeSet = BTreeSet<NodeId>;

/// Counts for how many consecutive checks each node has been ready.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadyChecks(BTreeMap<NodeId, u32>);

impl ReadyChecks {
    /// Records the nodes that are ready at one check.
    pub(super) fn record(&mut self, ready: &NodeSet) {
        self.0 = ready.iter().map(|id| (*id, self.count(*id).saturating_add(1))).collect();
    }

    pub(super) fn count(&self, id: NodeId) -> u32 {
        self.0.get(&id).copied().unwrap_or(0)
    }
}

/// The leader's view of the cluster's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MembershipView {
    pub(super) leader: NodeId,
    /// The voters. In a joint configuration there are two sets, the old one first.
    pub(super) voter_sets: Vec<NodeSet>,
    pub(super) learners: NodeSet,
    /// The nodes that are registered in the state machine.
    pub(super) site: NodeSet,
    /// The nodes that currently respond and have caught up.
    pub(super) ready: NodeSet,
}

/// One change of the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MembershipChange {
    /// Leaves a joint configuration, and keeps the newer set of voters.
    Finish,
    /// Makes exactly these nodes the voters.
    SetVoters(NodeSet),
    /// Removes these learners, so that they stop receiving the log.
    RemoveLearners(NodeSet),
}

impl MembershipView {
    /// Returns the next change to make. Returns `None` if the membership is already correct, or if no change is possible at the moment.
    pub(super) fn next_change(&self) -> Option<MembershipChange> {
        let [voters] = &self.voter_sets[..] else { return (self.voter_sets.len() > 1).then_some(MembershipChange::Finish) };
        let removed_learners: NodeSet = self.learners.difference(&self.site).copied().collect();
        if !voters.is_subset(&self.site) {
            let voters = self.voters_of(&self.site);
            return (!voters.is_empty()).then_some(MembershipChange::SetVoters(voters));
        }
        if !removed_learners.is_empty() {
            return Some(MembershipChange::RemoveLearners(removed_learners));
        }
        let candidates = self.voters_of(&self.site);
        (candidates.len() > voters.len()).then_some(MembershipChange::SetVoters(candidates))
    }

    /// Returns a ready voter with a lower penalty than the leader's, if there is one. Equal penalties never cause a transfer, so leadership
    /// settles.
    pub(super) fn better_leader<R: Ord>(&self, penalty: impl Fn(NodeId) -> R) -> Option<NodeId> {
        let [voters] = &self.voter_sets[..] else { return None };
        voters.intersection(&self.ready).copied().min_by_key(|id| penalty(*id)).filter(|id| penalty(*id) < penalty(self.leader))
    }

    /// Returns this view as it would be if every member were responsive and caught up.
    pub(super) fn when_all_are_ready(&self) -> Self {
        Self { ready: self.voter_sets.iter().flatten().chain(&self.learners).copied().collect(), ..self.clone() }
    }

    /// Returns the nodes that should be voters if the site had only the given nodes. Picks the largest odd number of eligible nodes,
    /// preferring the leader and then the current voters.
    pub(super) fn voters_of(&self, site: &NodeSet) -> NodeSet {
        let voters = self.voter_sets.last().into_iter().flatten().filter(|id| site.contains(id));
        let learners = self.learners.iter().filter(|id| site.contains(id) && self.ready.contains(id));
        let rank = |id: &NodeId| (*id != self.leader, self.learners.contains(id), !self.ready.contains(id), *id);
        let mut eligible: Vec<NodeId> = voters.chain(learners).copied().collect();
        eligible.sort_by_key(rank);
        eligible.truncate(voter_count(eligible.len()));
        eligible.into_iter().collect()
    }
}

/// Returns how many of `nodes` nodes should be voters. The number is odd, because one more voter tolerates no more failures. Two voters are
/// even less available than one, because the loss of either stops the site.
fn voter_count(nodes: usize) -> usize {
    let capped = nodes.min(VOTERS_MAX);
    capped - usize::from(capped > 0 && capped.is_multiple_of(2))
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;

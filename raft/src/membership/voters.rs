//! Decides which nodes should be voters. This module does no I/O. It takes one view of the cluster,
//! and returns the leader's next change, if there is one.
//!
//! ```text
//!   admitted to the site --added--> learner --responds, caught up--> ready --the voter count would be odd--> voter
//!   removed from the site --> demoted to learner --> dropped
//!   voter --stays dead, or may not vote--> learner, in exchange for a healthy learner that may vote
//! ```
//!
//! The decision depends only on the current view. A new leader therefore continues any change that
//! another leader started: a joint configuration, a removal, or a learner that was added but never
//! promoted.

use crate::types::Member;
use labkeeper_model::NodeId;
use openraft::ChangeMembers;
use std::collections::BTreeSet;

/// Maximum number of voters. With seven, each entry waits for the fourth fastest disk. More voters
/// would only tolerate failures that no lab has seen.
const VOTERS_MAX: usize = 7;

/// A set of nodes.
pub type NodeSet = BTreeSet<NodeId>;

/// The leader's view of the cluster's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipView {
    pub leader: NodeId,
    /// The voters. In a joint configuration there are two sets, the old one first.
    pub voter_sets: Vec<NodeSet>,
    pub learners: NodeSet,
    /// The nodes that are registered in the state machine.
    pub site: NodeSet,
    /// The nodes that currently respond and have caught up.
    pub ready: NodeSet,
    /// The nodes that the administrator does not allow to vote.
    pub excluded: NodeSet,
    /// The nodes with an active `node-stalled` alarm.
    pub stalled: NodeSet,
    /// The voters that have not been ready for a long time.
    pub dead: NodeSet,
    /// The nodes that have been ready for long enough to take over a vote.
    pub steady: NodeSet,
}

/// One change of the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// Leaves a joint configuration, and keeps the newer set of voters.
    Finish,
    /// Makes exactly these nodes the voters.
    SetVoters(NodeSet),
    /// Removes these learners, so that they stop receiving the log.
    RemoveLearners(NodeSet),
}

impl MembershipChange {
    /// Returns the request to the Raft core, which changes the voters through a joint
    /// configuration.
    pub fn into_request(self) -> ChangeMembers<NodeId, Member> {
        match self {
            Self::Finish => ChangeMembers::AddVoterIds(NodeSet::new()),
            Self::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(voters),
            Self::RemoveLearners(nodes) => ChangeMembers::RemoveNodes(nodes),
        }
    }
}

impl MembershipView {
    /// Returns the next change to make. Returns `None` if the membership is already correct, or if
    /// no change is possible at the moment.
    pub fn next_change(&self) -> Option<MembershipChange> {
        let [voters] = &self.voter_sets[..] else {
            return (self.voter_sets.len() > 1).then_some(MembershipChange::Finish);
        };

        // A removed node first loses its vote. It is dropped as a learner in a later change.
        let removed_learners: NodeSet = self.learners.difference(&self.site).copied().collect();
        if !voters.is_subset(&self.site) {
            let voters = self.voters_of(&self.site);
            return (!voters.is_empty()).then_some(MembershipChange::SetVoters(voters));
        }
        if !removed_learners.is_empty() {
            return Some(MembershipChange::RemoveLearners(removed_learners));
        }

        let candidates = self.voters_of(&self.site);
        if candidates.len() > voters.len() && voters.is_disjoint(&self.excluded) {
            return Some(MembershipChange::SetVoters(candidates));
        }

        if !self.has_quorum() {
            return None;
        }
        self.without_excluded(voters)
            .or_else(|| self.with_one_replaced(voters))
            .map(MembershipChange::SetVoters)
    }

    /// Returns the dead voter that a change replaces, and the node that gets its vote. A removed
    /// node does not count.
    pub(super) fn replacement_in(&self, change: &MembershipChange) -> Option<(NodeId, NodeId)> {
        let MembershipChange::SetVoters(voters) = change else {
            return None;
        };

        let old = self
            .voter_sets
            .last()?
            .difference(voters)
            .find(|id| self.dead.contains(id) && self.site.contains(id))?;
        Some((*old, *voters.intersection(&self.learners).next()?))
    }

    /// Returns whether a majority of each voter set is ready.
    pub(super) fn has_quorum(&self) -> bool {
        self.voter_sets
            .iter()
            .all(|voters| voters.intersection(&self.ready).count() * 2 > voters.len())
    }

    fn can_take_vote(&self, id: NodeId) -> bool {
        self.steady.contains(&id) && !self.stalled.contains(&id) && !self.excluded.contains(&id)
    }

    /// Returns the smaller set of voters that the administrator's choice asks for, once all of its
    /// nodes vote and are healthy.
    fn without_excluded(&self, voters: &NodeSet) -> Option<NodeSet> {
        let count = voter_count(self.site.difference(&self.excluded).count());
        if count == 0 || voters.is_disjoint(&self.excluded) {
            return None;
        }

        let mut remaining: Vec<NodeId> = voters
            .iter()
            .copied()
            .filter(|id| self.can_take_vote(*id))
            .collect();
        // `false` sorts first, so the leader keeps its vote if it is among these nodes.
        remaining.sort_by_key(|id| *id != self.leader);
        Some(remaining.get(..count)?.iter().copied().collect())
    }

    /// Returns the voters with one dead or excluded voter replaced. The leader is replaced last.
    fn with_one_replaced(&self, voters: &NodeSet) -> Option<NodeSet> {
        let unwanted = voters
            .iter()
            .copied()
            .filter(|id| self.dead.contains(id) || self.excluded.contains(id));
        let outgoing = unwanted.min_by_key(|id| (self.ready.contains(id), *id == self.leader))?;
        let incoming = self
            .learners
            .iter()
            .copied()
            .find(|id| self.can_take_vote(*id))?;

        Some(
            voters
                .iter()
                .copied()
                .filter(|id| *id != outgoing)
                .chain([incoming])
                .collect(),
        )
    }

    /// Returns a ready voter with a lower penalty than the leader's, if there is one. Equal
    /// penalties never cause a transfer, so leadership settles. A leader that has lost its vote by
    /// the administrator's choice hands over whatever the penalties are.
    pub fn better_leader<R: Ord>(&self, penalty: impl Fn(NodeId) -> R) -> Option<NodeId> {
        let [voters] = &self.voter_sets[..] else {
            return None;
        };
        let must_hand_over = self.excluded.contains(&self.leader) && !voters.contains(&self.leader);
        voters
            .intersection(&self.ready)
            .copied()
            .min_by_key(|id| penalty(*id))
            .filter(|id| must_hand_over || penalty(*id) < penalty(self.leader))
    }

    /// Returns this view as it would be if every member were responsive and caught up.
    pub(super) fn when_all_are_ready(&self) -> Self {
        Self {
            ready: self
                .voter_sets
                .iter()
                .flatten()
                .chain(&self.learners)
                .copied()
                .collect(),
            ..self.clone()
        }
    }

    /// Returns the nodes that should be voters if the site had only the given nodes. Picks the
    /// largest odd number of eligible nodes, preferring the leader and then the current voters.
    pub(super) fn voters_of(&self, site: &NodeSet) -> NodeSet {
        let voters = self
            .voter_sets
            .last()
            .into_iter()
            .flatten()
            .filter(|id| site.contains(id));
        let learners = self.learners.iter().filter(|id| {
            site.contains(id) && self.ready.contains(id) && !self.excluded.contains(id)
        });

        let rank = |id: &NodeId| {
            (
                *id != self.leader,
                self.learners.contains(id),
                !self.ready.contains(id),
                *id,
            )
        };

        let mut eligible: Vec<NodeId> = voters.chain(learners).copied().collect();
        eligible.sort_by_key(rank);
        eligible.truncate(voter_count(eligible.len()));
        eligible.into_iter().collect()
    }
}

/// Returns how many of `nodes` nodes should be voters. The number is odd, because one more voter
/// tolerates no more failures. Two voters are even less available than one, because the loss of
/// either stops the site.
fn voter_count(nodes: usize) -> usize {
    let capped = nodes.min(VOTERS_MAX);
    if capped > 0 && capped.is_multiple_of(2) {
        capped - 1
    } else {
        capped
    }
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;

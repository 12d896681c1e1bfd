//! Who has a vote: what the leader must change next, if anything. Pure: looks at one view of the cluster, answers with one change.
//!
//! ```text
//!   the site knows it --added--> learner --answers, has the log--> counted --an odd number together--> votes
//!   the site has removed it --> loses its vote --> is dropped
//! ```
//!
//! Nothing here remembers how a state came about, so that whoever leads goes on with what another began: with a joint configuration, a
//! removal, a node that was added and never counted.

use labkeeper_model::{LogIndex, NodeId};
use std::collections::BTreeSet;

/// Most votes. Each entry waits for the fourth fastest disk of seven; more votes would survive what no lab has seen.
const VOTES_MAX: usize = 7;
/// How far behind a node may be that counts as having the log: 16 requests of 64 entries, which is what is on its way to a node that
/// keeps up with a loaded leader.
pub(super) const LAG_MAX: LogIndex = 1_000;

type Nodes = BTreeSet<NodeId>;

/// What a leader sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// The leader itself.
    pub(super) leader: NodeId,
    /// The votes; while a change is under way, those before it and those after it.
    pub(super) votes: Vec<Nodes>,
    /// Who gets the log without a vote.
    pub(super) learners: Nodes,
    /// Whom the site knows.
    pub(super) site: Nodes,
    /// Who answers now and has the log.
    pub(super) ready: Nodes,
}

/// The next change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// Ends a change that was begun: from two sets of votes to the newer one.
    Finish,
    /// These shall vote, and nobody else.
    Votes(Nodes),
    /// These get no more of the log.
    Drop(Nodes),
}

impl View {
    /// The next change that is due. `None` once everything is as it should be, or while nothing can be done.
    pub(super) fn due(&self) -> Option<Change> {
        let [votes] = &self.votes[..] else { return (self.votes.len() > 1).then_some(Change::Finish) };
        let strangers: Nodes = self.learners.difference(&self.site).copied().collect();
        if !votes.is_subset(&self.site) {
            let votes = self.voters_of(&self.site);
            return (!votes.is_empty()).then_some(Change::Votes(votes));
        }
        if !strangers.is_empty() {
            return Some(Change::Drop(strangers));
        }
        let more = self.voters_of(&self.site);
        (more.len() > votes.len()).then_some(Change::Votes(more))
    }

    /// The voter that should lead instead, if one is ready that has less against it. Equals never hand over, so leadership comes to rest.
    pub(super) fn better_leader<R: Ord>(&self, against: impl Fn(NodeId) -> R) -> Option<NodeId> {
        let [votes] = &self.votes[..] else { return None };
        votes.intersection(&self.ready).copied().min_by_key(|id| against(*id)).filter(|id| against(*id) < against(self.leader))
    }

    /// The same with every node there and up to date.
    pub(super) fn when_all_are_ready(&self) -> Self {
        Self { ready: self.votes.iter().flatten().chain(&self.learners).copied().collect(), ..self.clone() }
    }

    /// Who would vote if the site had only these nodes: as many of those who can as make sense, those who do already before others, the
    /// leader first.
    pub(super) fn voters_of(&self, site: &Nodes) -> Nodes {
        let votes = self.votes.last().into_iter().flatten().filter(|id| site.contains(id));
        let learners = self.learners.iter().filter(|id| site.contains(id) && self.ready.contains(id));
        let rank = |id: &NodeId| (*id != self.leader, self.learners.contains(id), !self.ready.contains(id), *id);
        let mut able: Vec<NodeId> = votes.chain(learners).copied().collect();
        able.sort_by_key(rank);
        able.truncate(sensible(able.len()));
        able.into_iter().collect()
    }
}

/// How many of so many nodes vote: an odd number, as one vote more survives no more. Two even survive less than one: either's loss would
/// stop the site.
fn sensible(nodes: usize) -> usize {
    let most = nodes.min(VOTES_MAX);
    most - usize::from(most > 0 && most.is_multiple_of(2))
}

#[cfg(test)]
#[path = "votes_tests.rs"]
mod tests;

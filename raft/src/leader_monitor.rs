//! Starts an election as soon as a quorum of voters suspects that the leader has failed (ADR 0048).
//! openraft's own timer waits for the leader lease plus an election timeout, and remains as the
//! fallback.
//!
//! ```text
//!   following --- a stream breaks, or two heartbeats are missing ---> probe the leader --- it responds ---> following
//!       |                                                                   | the calls fail
//!       +-------- the leader is silent for its whole lease -----------> suspected --- a message from the leader ---> following
//!                                                                           | a quorum grants the pre-vote
//!                                                                        election
//! ```
//!
//! A suspicion changes no Raft state. A voter that does not suspect the leader rejects the pre-vote
//! until the leader's lease ends, and so does every voter of version 0.2. A wrong suspicion in a
//! minority therefore has no effect. A wrong suspicion in a majority costs one election.
//!
//! The election can replace a running leader within its lease. No safety rule may therefore depend
//! on that lease; see [`crate::options::READ_POLICY`].

use crate::options::Timing;
use crate::types::{LogId, Membership, RaftOf, Types, Vote};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use labkeeper_model::NodeId;
use openraft::RaftNetworkFactory;
use openraft::errors::{Fatal, RaftError};
use openraft::network::{NetVote, RPCOption};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft_rt::{AsyncRuntime, Instant as _};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The number of consecutive probes that must fail. The first may only report that a pooled
/// connection has broken. The second uses a new connection.
const PROBE_ATTEMPTS: usize = 2;

/// A follower's failure detector for its leader. It is generic over the async runtime, so that the
/// simulation runs it unchanged.
pub struct LeaderMonitor<Rt: AsyncRuntime = TokioRuntime> {
    hint: Notify,
    /// The last contact with the suspected leader. Any later contact makes the suspicion invalid.
    suspicion: Mutex<Option<Contact<Rt::Instant>>>,
}

/// The leader's vote, and the time of its last message.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Contact<I> {
    vote: Vote,
    at: I,
}

/// The Raft state of a voter that follows a leader.
struct Follower<I> {
    id: NodeId,
    contact: Contact<I>,
    last_log_id: Option<LogId>,
    membership: Membership,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Wait for this time, or until a hint arrives.
    Wait(Duration),
    /// Call the leader with this timeout.
    Probe(Duration),
    /// Request pre-votes.
    Campaign,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PreVoteResult {
    Granted,
    Rejected,
    Failed,
    TimedOut,
}

impl<Rt: AsyncRuntime> Default for LeaderMonitor<Rt> {
    fn default() -> Self {
        Self {
            hint: Notify::new(),
            suspicion: Mutex::new(None),
        }
    }
}

impl<Rt: AsyncRuntime> LeaderMonitor<Rt> {
    /// Reports a sign that the leader may have died, such as a broken connection. The monitor then
    /// probes the leader.
    pub fn hint(&self) {
        self.hint.notify_one();
    }

    /// Returns whether this node suspects that `leader` has failed. The result stays true after
    /// another leader has been elected.
    pub(crate) fn suspects(&self, leader: NodeId) -> bool {
        self.suspicion
            .lock()
            .is_some_and(|contact| contact.vote.leader_id.node_id == leader)
    }

    /// Handles a pre-vote request. If the request comes from another monitor and this node also
    /// suspects the leader, the leader's lease is ignored.
    pub async fn handle_pre_vote(
        &self,
        raft: &RaftOf<Rt>,
        request: VoteRequest<Types<Rt>>,
    ) -> Result<VoteResponse<Types<Rt>>, RaftError<Types<Rt>>> {
        let is_from_monitor = request.leadership_transfer_from.is_some();
        let candidate_log = request.last_log_id;
        let mut response = raft.pre_vote(request).await?;

        // A node that suspects the leader grants what the lease made openraft reject, but only to a
        // candidate whose log is at least as complete as its own.
        if is_from_monitor && !response.vote_granted && candidate_log >= response.last_log_id {
            let contact = read_follower(raft).await?.map(|follower| follower.contact);
            response.vote_granted = contact.is_some() && contact == *self.suspicion.lock();
        }
        Ok(response)
    }

    /// Monitors the leader until the Raft core stops. Call it only when this node may stand for
    /// election. While `is_unsuitable` returns true, the other followers campaign first.
    pub async fn run<N: RaftNetworkFactory<Types<Rt>>>(
        self: Arc<Self>,
        raft: RaftOf<Rt>,
        mut network: N,
        timing: Timing,
        is_unsuitable: impl Fn() -> bool + Sync,
    ) {
        let mut is_hinted = false;
        loop {
            let Ok(follower) = read_follower(&raft).await else {
                return;
            };
            let pause = match follower {
                Some(follower) => {
                    self.check_leader(
                        &raft,
                        &mut network,
                        timing,
                        &follower,
                        is_hinted,
                        &is_unsuitable,
                    )
                    .await
                }
                // A node that becomes a follower in the meantime must check its leader as early as
                // any other follower.
                None => (timing.heartbeat * 2).min(timing.election_min),
            };
            is_hinted = Rt::timeout(pause, self.hint.notified()).await.is_ok();
        }
    }

    /// Takes the next step, and returns the time until the following one.
    async fn check_leader<N: RaftNetworkFactory<Types<Rt>>>(
        &self,
        raft: &RaftOf<Rt>,
        network: &mut N,
        timing: Timing,
        follower: &Follower<Rt::Instant>,
        is_hinted: bool,
        is_unsuitable: &(dyn Fn() -> bool + Sync),
    ) -> Duration {
        let contact = follower.contact;
        let leader = contact.vote.leader_id.node_id;
        let is_suspected = self.review_suspicion(contact);
        let silence = Rt::Instant::now().saturating_duration_since(contact.at);

        match next_step(timing, silence, is_hinted, is_suspected) {
            Step::Wait(pause) => return pause,
            Step::Probe(timeout) => match probe::<Rt, N>(network, follower, timeout).await {
                PreVoteResult::Granted | PreVoteResult::Rejected => return timing.heartbeat,
                PreVoteResult::Failed => *self.suspicion.lock() = Some(contact),
                PreVoteResult::TimedOut => {}
            },
            Step::Campaign => {
                *self.suspicion.lock() = Some(contact);
                let delay = campaign_delay(
                    timing,
                    &follower.membership,
                    follower.id,
                    leader,
                    is_unsuitable(),
                );
                Rt::sleep(delay).await;
                if win_pre_vote::<Rt, N>(network, follower, timing.election_min).await {
                    start_election(raft, contact).await;
                }
            }
        }
        Duration::ZERO
    }

    /// Ends the suspicion if the suspected leader has sent another message. Returns whether the
    /// current leader is suspected.
    fn review_suspicion(&self, contact: Contact<Rt::Instant>) -> bool {
        let mut suspicion = self.suspicion.lock();
        let has_resumed = suspicion.is_some_and(|earlier| {
            earlier != contact && earlier.vote.leader_id.node_id == contact.vote.leader_id.node_id
        });
        if has_resumed {
            *suspicion = None;
        }
        *suspicion == Some(contact)
    }
}

/// Handles a vote request. An early election or a planned transfer overrides the lease of whichever
/// leader this node follows. openraft requires the request to name that leader, but the protocol
/// between nodes has only a flag (ADR 0068).
pub async fn handle_vote<Rt: AsyncRuntime>(
    raft: &RaftOf<Rt>,
    mut request: VoteRequest<Types<Rt>>,
) -> Result<VoteResponse<Types<Rt>>, RaftError<Types<Rt>>> {
    if request.leadership_transfer_from.is_some() {
        request.leadership_transfer_from =
            Some(raft.with_raft_state(|state| *state.vote_ref()).await?);
    }
    raft.vote(request).await
}

/// Decides the next step from the time since the leader's last message.
fn next_step(timing: Timing, silence: Duration, is_hinted: bool, is_suspected: bool) -> Step {
    let lease = timing.election_max;
    // One heartbeat may be late on a busy host. The silence also reveals a dead leader that had no
    // open stream to this node.
    let probe_after = (timing.heartbeat * 2).min(lease);

    if silence >= lease + timing.election_min {
        // From this time on, openraft's timer starts the elections. This bounds the number of
        // pre-vote rounds.
        Step::Wait(timing.election_min)
    } else if is_suspected || silence >= lease {
        Step::Campaign
    } else if is_hinted || silence >= probe_after {
        Step::Probe(lease.saturating_sub(silence))
    } else {
        Step::Wait(probe_after.saturating_sub(silence))
    }
}

/// Returns the delay before each pre-vote round. The followers detect a failure at the same time,
/// so each gets a different delay. They differ by a quarter of a heartbeat interval, which is
/// enough for a candidate to store its vote and send its request. The first delay lets the other
/// followers finish their probes. An unsuitable node, which would hand leadership over again, waits
/// for all the others.
fn campaign_delay(
    timing: Timing,
    membership: &Membership,
    me: NodeId,
    leader: NodeId,
    is_unsuitable: bool,
) -> Duration {
    // The highest id goes first, because openraft prefers it among the candidates of one term.
    let mut position = membership
        .voter_ids()
        .filter(|id| *id != leader && *id >= me)
        .count();
    if is_unsuitable {
        position += membership.voter_ids().count() - 1;
    }
    timing.heartbeat / 4 * u32::try_from(position).unwrap_or(1)
}

/// Returns whether the nodes are a majority of each voter set. There are two sets during a
/// membership change.
fn is_quorum(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    membership
        .get_joint_config()
        .iter()
        .all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
}

/// Reads this node's Raft state. Returns `None` unless the node is a voter that follows another
/// node.
async fn read_follower<Rt: AsyncRuntime>(
    raft: &RaftOf<Rt>,
) -> Result<Option<Follower<Rt::Instant>>, Fatal<Types<Rt>>> {
    let id = *raft.node_id();
    raft.with_raft_state(move |state| {
        let contact = Contact {
            vote: *state.vote_ref(),
            at: state.vote_last_modified()?,
        };
        let membership = state.membership_state.effective().membership();
        let is_following = contact.vote.committed && contact.vote.leader_id.node_id != id;
        let is_voter = membership.voter_ids().any(|voter| voter == id);
        let last_log_id = state.log_ids.last().copied();
        (is_following && is_voter).then(|| Follower {
            id,
            contact,
            last_log_id,
            membership: membership.clone(),
        })
    })
    .await
}

/// Checks whether the leader's process responds. The probe is a pre-vote request, because every
/// version serves it and it changes nothing.
async fn probe<Rt: AsyncRuntime, N: RaftNetworkFactory<Types<Rt>>>(
    network: &mut N,
    follower: &Follower<Rt::Instant>,
    timeout: Duration,
) -> PreVoteResult {
    let vote = follower.contact.vote;
    let leader = vote.leader_id.node_id;
    let member = follower
        .membership
        .get_node(&leader)
        .cloned()
        .unwrap_or_default();

    for _ in 0..PROBE_ATTEMPTS {
        let link = network.new_client(leader, &member).await;
        let (_, result) = send_pre_vote::<Rt, N::Network>(
            link,
            leader,
            pre_vote_request::<Rt>(follower),
            vote,
            timeout,
        )
        .await;
        if result != PreVoteResult::Failed {
            return result;
        }
    }
    PreVoteResult::Failed
}

/// Requests pre-votes from the other followers. Returns whether a quorum granted them.
async fn win_pre_vote<Rt: AsyncRuntime, N: RaftNetworkFactory<Types<Rt>>>(
    network: &mut N,
    follower: &Follower<Rt::Instant>,
    timeout: Duration,
) -> bool {
    let vote = follower.contact.vote;
    let others: Vec<NodeId> = follower
        .membership
        .voter_ids()
        .filter(|id| *id != follower.id && *id != vote.leader_id.node_id)
        .collect();

    let mut calls = FuturesUnordered::new();
    for id in others {
        let member = follower
            .membership
            .get_node(&id)
            .cloned()
            .unwrap_or_default();
        let link = network.new_client(id, &member).await;
        calls.push(send_pre_vote::<Rt, N::Network>(
            link,
            id,
            pre_vote_request::<Rt>(follower),
            vote,
            timeout,
        ));
    }

    let mut granted = BTreeSet::from([follower.id]);
    while let Some((id, result)) = calls.next().await {
        if result != PreVoteResult::Granted {
            continue;
        }
        granted.insert(id);
        if is_quorum(&follower.membership, &granted) {
            return true;
        }
    }
    false
}

/// Builds a pre-vote request. `leadership_transfer_from` marks it as a monitor's request. openraft
/// ignores that field in a pre-vote.
fn pre_vote_request<Rt: AsyncRuntime>(follower: &Follower<Rt::Instant>) -> VoteRequest<Types<Rt>> {
    let vote = Vote::new(
        follower.contact.vote.leader_id.term.saturating_add(1),
        follower.id,
    );
    VoteRequest {
        vote,
        last_log_id: follower.last_log_id,
        leadership_transfer_from: Some(follower.contact.vote),
    }
}

/// Sends one pre-vote request. A grant counts only if the voter still follows `leader_vote`.
/// Otherwise another election has begun.
async fn send_pre_vote<Rt: AsyncRuntime, L: NetVote<Types<Rt>>>(
    mut link: L,
    to: NodeId,
    request: VoteRequest<Types<Rt>>,
    leader_vote: Vote,
    timeout: Duration,
) -> (NodeId, PreVoteResult) {
    // The transport's own deadline is later than the timeout, because the transport reports a
    // missed deadline as a failure.
    let option = RPCOption::new(timeout * 2);
    let result = match Rt::timeout(timeout, link.pre_vote(request, option)).await {
        Ok(Ok(response)) if response.vote_granted && response.vote == leader_vote => {
            PreVoteResult::Granted
        }
        Ok(Ok(_)) => PreVoteResult::Rejected,
        Ok(Err(_)) => PreVoteResult::Failed,
        Err(_) => PreVoteResult::TimedOut,
    };
    (to, result)
}

/// Starts an election, unless the leader has sent a message since `contact`. A leadership transfer
/// to this node is openraft's only election in which the voters ignore the leader's lease. openraft
/// drops the transfer if this node has voted in the meantime.
async fn start_election<Rt: AsyncRuntime>(raft: &RaftOf<Rt>, contact: Contact<Rt::Instant>) {
    let current = read_follower(raft)
        .await
        .ok()
        .flatten()
        .map(|follower| follower.contact);

    if current == Some(contact) {
        tracing::info!(
            leader = contact.vote.leader_id.node_id.0,
            "a quorum has lost contact with the leader; starting an election"
        );
        // If the transfer is rejected, the next round or openraft's timer starts the election.
        let _ = raft
            .handle_transfer_leader(TransferLeaderRequest::new(
                contact.vote,
                *raft.node_id(),
                None,
            ))
            .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Member;
    use std::collections::BTreeMap;

    fn ids(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    fn membership(voter_sets: Vec<BTreeSet<NodeId>>) -> Membership {
        let nodes: BTreeMap<NodeId, Member> =
            (1..=5).map(|id| (NodeId(id), Member::default())).collect();
        Membership::new(voter_sets, nodes).expect("a membership")
    }

    #[test]
    fn campaign_needs_a_failed_probe_or_a_whole_lease_of_silence() {
        let ms = Duration::from_millis;
        let step = |silence, is_hinted, is_suspected| {
            next_step(Timing::default(), ms(silence), is_hinted, is_suspected)
        };
        assert_eq!(step(50, false, false), Step::Wait(ms(150)));
        assert_eq!(step(50, true, false), Step::Probe(ms(550)));
        assert_eq!(step(50, false, true), Step::Campaign);
        assert_eq!(step(200, false, false), Step::Probe(ms(400)));
        assert_eq!(step(599, true, false), Step::Probe(ms(1)));
        assert_eq!(step(600, false, false), Step::Campaign);
        assert_eq!(step(900, true, true), Step::Wait(ms(300)));
    }

    #[test]
    fn suspicion_outlasts_an_election_but_not_a_message_from_the_suspected_leader() {
        let monitor = LeaderMonitor::<TokioRuntime>::default();
        let start = <TokioRuntime as AsyncRuntime>::Instant::now();
        let contact = |term, leader, ms| Contact {
            vote: Vote::new_committed(term, NodeId(leader)),
            at: start + Duration::from_millis(ms),
        };
        *monitor.suspicion.lock() = Some(contact(1, 1, 0));
        assert!(monitor.review_suspicion(contact(1, 1, 0)));
        assert!(!monitor.review_suspicion(contact(2, 2, 10)));
        assert!(monitor.suspects(NodeId(1)) && !monitor.suspects(NodeId(2)));
        assert!(!monitor.review_suspicion(contact(3, 1, 20)));
        assert!(!monitor.suspects(NodeId(1)));
    }

    #[test]
    fn followers_campaign_at_different_times() {
        let membership = membership(vec![ids(&[1, 2, 3, 4, 5])]);
        let delays = [5, 3, 2, 1].map(|id| {
            campaign_delay(Timing::default(), &membership, NodeId(id), NodeId(4), false).as_millis()
        });
        assert_eq!(delays, [25, 50, 75, 100]);
        assert_eq!(
            campaign_delay(Timing::default(), &membership, NodeId(5), NodeId(4), true).as_millis(),
            125
        );
    }

    #[test]
    fn quorum_needs_a_majority_of_each_voter_set() {
        let joint = membership(vec![ids(&[1, 2, 3]), ids(&[1, 2, 3, 4, 5])]);
        assert!(is_quorum(&joint, &ids(&[1, 2, 4])));
        assert!(!is_quorum(&joint, &ids(&[1, 2])));
        assert!(!is_quorum(&joint, &ids(&[1, 4, 5])));
    }
}

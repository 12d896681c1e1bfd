//! Detects a node whose disk was rolled back to an older copy, by tracking how much of the log each
//! node must have stored. A node with a shorter log has lost entries that it acknowledged, and must
//! not vote.
//!
//! A node renews its session only if the entry of its last confirmed renewal is on its own disk
//! (see [`Cluster::durable_index`]). Its lease expires unless a renewal is confirmed within the
//! lease duration. A renewal therefore proves that the node has stored the renewal from one lease
//! duration earlier. The first renewal proves that it has stored the entry that opened its session.
//!
//! Each node derives these lower bounds from the entries that it applies; they are not replicated.
//! A node that has just started from a snapshot needs one lease duration of renewals to rebuild
//! them. The leader has better bounds, because it also records which entries each node has
//! acknowledged.
//!
//! [`Cluster::durable_index`]: crate::Cluster::durable_index

use crate::types::RaftOf;
use labkeeper_machine::state::Session;
use labkeeper_model::{LeaseTerms, LogIndex, NodeId, SessionId};
use openraft_rt::{AsyncRuntime, WatchReceiver as _};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// How long to wait for the Raft core to publish its last log index. It does so after startup and
/// after each write.
const LOG_END_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether this node's log reaches `durable_index`. Another node knows that this node once
/// stored the log up to that index.
pub fn log_reaches<Rt: AsyncRuntime>(raft: &RaftOf<Rt>, durable_index: LogIndex) -> bool {
    durable_index == 0 || raft.metrics().borrow_watched().last_log_index >= Some(durable_index)
}

/// Waits briefly for this node's log to reach `durable_index`. If it does not, returns the index at
/// which the log ends.
pub async fn detect_rollback<Rt: AsyncRuntime>(
    raft: &RaftOf<Rt>,
    durable_index: LogIndex,
) -> Option<LogIndex> {
    let reached = raft
        .wait(Some(LOG_END_TIMEOUT))
        .metrics(
            move |metrics| metrics.last_log_index >= Some(durable_index),
            "log reaches the acknowledged index",
        )
        .await;
    if reached.is_ok() {
        return None;
    }

    let metrics = raft.metrics().borrow_watched().clone();
    // A Raft core that has not published an index yet is still starting on a busy host. An emptied
    // log is detected when it is opened.
    metrics
        .last_log_index
        .filter(|last| *last < durable_index && metrics.running_state.is_ok())
}

/// For each node, a lower bound on the log index that it has stored durably.
#[derive(Debug, Default)]
pub(crate) struct DurableIndexes(BTreeMap<NodeId, Renewals>);

#[derive(Debug, Default)]
struct Renewals {
    session: SessionId,
    /// The log indexes of the session's opening and its latest renewals, covering one lease
    /// duration.
    entries: VecDeque<LogIndex>,
    /// Whether the first element of `entries` is the session's opening.
    starts_at_opening: bool,
    /// The highest index that the node is known to have stored.
    durable_index: LogIndex,
}

impl DurableIndexes {
    /// Records that an entry has opened or renewed a node's session.
    pub(crate) fn record_renewal(&mut self, node: NodeId, session: &Session, entry: LogIndex) {
        let renewals = self.0.entry(node).or_default();
        if renewals.session != session.id {
            *renewals = Renewals {
                session: session.id,
                starts_at_opening: session.seq == 0,
                durable_index: renewals.durable_index,
                entries: VecDeque::new(),
            };
        }
        renewals.entries.push_back(entry);

        // Keep as many renewals as fit into one lease, given that nodes renew slightly early in
        // order to share a log entry. Keep three more: one that was brought forward for the same
        // reason, and one in flight at each end of the lease.
        let interval_ms = session
            .terms
            .renew
            .saturating_sub(LeaseTerms::RENEWAL_WAIT)
            .as_millis()
            .max(1);
        let renewals_per_lease = session.terms.lease.as_millis().div_ceil(interval_ms);

        let first = renewals.entries.front().copied().unwrap_or_default();
        let entries_max = usize::try_from(renewals_per_lease)
            .unwrap_or(usize::MAX)
            .saturating_add(3);
        if renewals.entries.len() > entries_max {
            renewals.entries.pop_front();
            renewals.starts_at_opening = false;
            renewals.durable_index = renewals.durable_index.max(first);
        } else if renewals.starts_at_opening && renewals.entries.len() > 1 {
            renewals.durable_index = renewals.durable_index.max(first);
        }
    }

    /// Records that a node has acknowledged a committed entry. Only the leader has this
    /// information.
    pub(crate) fn confirm(&mut self, node: NodeId, entry: LogIndex) {
        let renewals = self.0.entry(node).or_default();
        renewals.durable_index = renewals.durable_index.max(entry);
    }

    /// Returns the index up to which a node is known to have stored the log, or 0 if it is unknown.
    pub(crate) fn get(&self, node: NodeId) -> LogIndex {
        self.0
            .get(&node)
            .map_or(0, |renewals| renewals.durable_index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Timestamp;
    use std::time::Duration;

    fn session(id: SessionId, seq: u64) -> Session {
        let terms = LeaseTerms {
            lease: Duration::from_millis(1_500),
            renew: Duration::from_millis(300),
            guard: Duration::from_millis(400),
            drift_ppm: 10_000,
        };
        let at = Timestamp::from_millis(0);
        Session {
            id,
            seq,
            alive: true,
            opened: at,
            renewed: at,
            lapse: Duration::ZERO,
            ended: None,
            terms,
        }
    }

    #[test]
    fn renewal_proves_the_opening_and_the_renewal_one_lease_earlier() {
        let mut indexes = DurableIndexes::default();
        indexes.record_renewal(NodeId(7), &session(SessionId(1), 0), 100);
        assert_eq!(
            indexes.get(NodeId(7)),
            0,
            "the node may have lost power before it stored this entry"
        );
        indexes.record_renewal(NodeId(7), &session(SessionId(1), 1), 110);
        assert_eq!(indexes.get(NodeId(7)), 100);
        for seq in 2..=20 {
            indexes.record_renewal(NodeId(7), &session(SessionId(1), seq), 100 + 10 * seq);
        }
        assert_eq!(
            indexes.get(NodeId(7)),
            210,
            "nine renewals before entry 300"
        );
        indexes.record_renewal(NodeId(7), &session(SessionId(2), 0), 400);
        assert_eq!(
            indexes.get(NodeId(7)),
            210,
            "the new session's process uses the same disk"
        );
        assert_eq!(indexes.get(NodeId(8)), 0);
    }

    #[test]
    fn tracking_that_starts_mid_session_needs_one_lease_of_renewals() {
        let mut indexes = DurableIndexes::default();
        for seq in 50..=58 {
            indexes.record_renewal(NodeId(7), &session(SessionId(1), seq), seq);
            assert_eq!(indexes.get(NodeId(7)), 0);
        }
        indexes.record_renewal(NodeId(7), &session(SessionId(1), 59), 59);
        assert_eq!(indexes.get(NodeId(7)), 50);
    }
}

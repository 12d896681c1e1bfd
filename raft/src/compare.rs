//! Detects diverged replicas and clock skew. Once a second, each node compares its state hash and
//! its clock with the voters'.
//!
//! ```text
//!   every second: request the running hash at entry N ──► each other voter
//!      all hashes are equal ............. nothing happens
//!      a majority has another hash ...... this node stops and marks its data directory; the remedy is `labkeeper rejoin`
//!      a majority has this node's hash .. the diverged nodes detect it themselves
//!      no hash has a majority ........... an alarm is raised, and no node stops
//! ```
//!
//! N is the index that this node had applied at the previous comparison, so most other nodes have
//! reached it by now. The hash of the full state, which is taken once an hour, is compared in the
//! same way. [`evaluate_hashes`] does no I/O.

use crate::cluster::{Cluster, Shared};
use crate::error::ClusterError;
use crate::majority_time::{ClockSample, majority_time};
use crate::site_clock::{ClockComparison, SiteTime};
use futures::future::join_all;
use labkeeper_machine::{FeatureLevel, Machine, Operation, RequestOrigin};
use labkeeper_model::{ErrorCode, LogIndex, NodeId, Timestamp};
use labkeeper_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tonic::Code;

/// Interval between comparisons. At 4,000 entries a second, the 65,536 hashes in the history cover
/// 16 s.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between comparisons until the node knows the clocks of a majority. It is a third of the
/// shortest election timeout, because the node may become leader right after that timeout.
const STARTUP_COMPARE_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a comparison request. It is half of the tolerated clock skew.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The result of comparing this node's state with that of the other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateAgreement {
    /// No node that responded has a different state.
    Same,
    /// This node's state differs from the majority's.
    ThisDiverged,
    /// This node agrees with the majority, and the listed nodes do not.
    OthersDiverged(BTreeSet<NodeId>),
    /// States differ, and none has a majority.
    Split,
}

/// Evaluates the hashes that several nodes have for one entry. Only voters count towards the
/// majority, but a learner can be found to have diverged.
fn evaluate_hashes(
    me: NodeId,
    hashes: &BTreeMap<NodeId, u64>,
    voters: &BTreeSet<NodeId>,
) -> StateAgreement {
    let Some(own_hash) = hashes.get(&me) else {
        return StateAgreement::Same;
    };

    let others: BTreeSet<NodeId> = hashes
        .iter()
        .filter(|(_, hash)| *hash != own_hash)
        .map(|(id, _)| *id)
        .collect();
    if others.is_empty() {
        return StateAgreement::Same;
    }

    let majority = voters.len() / 2 + 1;
    let voters_with = |hash: &u64| {
        voters
            .iter()
            .filter(|id| hashes.get(*id) == Some(hash))
            .count()
    };
    match hashes.values().find(|hash| voters_with(hash) >= majority) {
        Some(majority_hash) if majority_hash == own_hash => StateAgreement::OthersDiverged(others),
        Some(_) => StateAgreement::ThisDiverged,
        None => StateAgreement::Split,
    }
}

/// Runs comparisons until the node is dropped.
pub(crate) async fn run(shared: Weak<Shared>) {
    let mut index = 0;
    loop {
        let Some(shared) = shared.upgrade() else {
            return;
        };
        let cluster = Cluster { shared };

        let next = cluster.read(Machine::applied);
        cluster.compare_with_voters(index).await;
        cluster.accept_clock_jump().await;
        index = next;

        let pause = if cluster.shared.clock.is_unknown() {
            STARTUP_COMPARE_INTERVAL
        } else {
            COMPARE_INTERVAL
        };
        cluster.yield_then_drop().await;
        sleep(pause).await;
    }
}

/// Another node's response to a comparison request.
struct PeerComparison {
    id: NodeId,
    hash: Option<u64>,
    state_hash: Option<v1::WholeState>,
    clock: ClockSample,
    site_time: Option<SiteTime>,
    start_window: Duration,
    received_at: Instant,
}

impl Cluster {
    /// Handles `PeerService.Compare`: returns this node's running hash at an entry, and its clock.
    ///
    /// # Errors
    /// Fails if the request is for another node, which happens when an address is reassigned.
    pub fn serve_compare(
        &self,
        request: &v1::CompareRequest,
    ) -> Result<v1::CompareResponse, ClusterError> {
        let me = self.identity().ok_or(ClusterError::NotInitialised)?;
        if (me.site_id.as_slice(), me.node_id)
            != (request.site_id.as_slice(), NodeId(request.node_id))
        {
            return Err(ClusterError::UnknownNode(NodeId(request.node_id)));
        }

        let hash = self.shared.replica.hash_at(request.index);
        let state_hash = self.shared.replica.hourly_hash().latest();
        let applied = request
            .lone_voter
            .map_or(0, |voter| self.handle_lone_voter(voter));
        let voter_address = request
            .lone_voter
            .and_then(|voter| self.address_of(NodeId(voter.node_id)))
            .unwrap_or_default();

        let site_time = self.shared.clock.confirmed_time();
        let start_window_s = self.shared.clock.start_window().as_secs();
        let site_time = site_time.map(|site| v1::PeerSiteTime {
            unix_ns: site.time.0,
            corrections: site.corrections,
            start_window_s,
        });

        Ok(v1::CompareResponse {
            hash,
            time_unix_ns: (self.shared.options.clock)().0,
            whole: state_hash,
            applied,
            site_time,
            process_id: self.shared.process_id,
            voter_address,
        })
    }

    /// Returns the result of the last state comparison.
    pub fn agreement(&self) -> StateAgreement {
        self.shared.agreement.lock().clone()
    }

    /// Returns the site clock, which follows the clocks of a majority. Use it for any time that is
    /// compared with timestamps from other nodes.
    pub fn site_clock(&self) -> crate::SiteClock {
        self.shared.clock.clone()
    }

    async fn compare_with_voters(&self, index: LogIndex) {
        let status = self.status();
        let Some(me) = status.node_id else { return };
        let voters: BTreeSet<NodeId> = status.voters.into_iter().collect();

        let others = voters.iter().filter(|id| **id != me);
        let responses: Vec<PeerComparison> =
            join_all(others.map(|id| self.request_comparison(*id, index)))
                .await
                .into_iter()
                .flatten()
                .collect();
        self.compare_clocks(me, &responses, &voters);

        let hashes = responses
            .iter()
            .filter_map(|response| Some((response.id, response.hash?)));
        let mut hashes: BTreeMap<NodeId, u64> = hashes.collect();
        if let Some(own_hash) = self.shared.replica.hash_at(index) {
            hashes.insert(me, own_hash);
        }

        let (index, agreement) = match evaluate_hashes(me, &hashes, &voters) {
            StateAgreement::Same => self
                .compare_state_hashes(me, &responses, &voters)
                .unwrap_or((index, StateAgreement::Same)),
            disagreement => (index, disagreement),
        };
        self.handle_agreement(index, agreement);
    }

    fn compare_clocks(&self, me: NodeId, responses: &[PeerComparison], voters: &BTreeSet<NodeId>) {
        // Reading the state can take long, so it comes before the clocks are read.
        let log_time = self.read(Machine::time);
        let leader = self.status().leader;
        let now = Instant::now();
        let own_clock = (self.shared.options.clock)();

        // Each reading is advanced by its age, so that all of them refer to the same moment.
        let clock_of = |response: &PeerComparison| match response.clock {
            ClockSample::Time(time) => (
                response.id,
                ClockSample::Time(time.saturating_add(now - response.received_at)),
            ),
            ClockSample::Unreported => (response.id, ClockSample::Unreported),
        };
        let clocks = responses.iter().map(clock_of).collect();
        let site_time_of = |response: &PeerComparison| {
            response.site_time.map(|site| SiteTime {
                time: site.time.saturating_add(now - response.received_at),
                ..site
            })
        };

        self.shared.clock.on_comparison(ClockComparison {
            majority: majority_time((me, own_clock), &clocks, voters, log_time),
            median: majority_time((me, own_clock), &clocks, voters, Timestamp(i64::MIN)),
            leader: responses
                .iter()
                .find(|response| Some(response.id) == leader)
                .and_then(site_time_of),
            peer: responses.iter().filter_map(site_time_of).max(),
            start_window: responses
                .iter()
                .map(|response| response.start_window)
                .max()
                .unwrap_or_default(),
        });
    }

    /// On the leader, corrects the site time after a jump that needs no administrator. A failure is
    /// retried after the next comparison.
    async fn accept_clock_jump(&self) {
        let Some(jump) = self.shared.clock.jump_to_accept() else {
            return;
        };
        if !self.is_leader() {
            return;
        }
        if self.read(Machine::feature_level) < FeatureLevel::Three {
            return self.shared.clock.accept_forward();
        }
        if self.read(|machine| machine.action_delaying_correction(jump.clocks).is_some()) {
            return;
        }

        let reason = if jump.ahead_ms() > 0 && !self.shared.clock.start_window().is_zero() {
            "the clocks were set after the start"
        } else if jump.ahead_ms() > 0 {
            "the clocks stayed ahead"
        } else {
            "the clocks went back soon after the site's time had skipped ahead"
        };
        let correction = Operation::CorrectTime {
            to: jump.clocks,
            corrections: jump.corrections,
        }
        .into_command(RequestOrigin::new("labkeeper", reason));

        if let Err(error) = self
            .propose(correction, tokio::time::Instant::now() + COMPARE_INTERVAL)
            .await
        {
            tracing::debug!(%error, "site time correction failed; retrying");
        }
    }

    /// Compares the latest hourly state hashes. Returns the index at which they were taken, and the
    /// result. Returns `None` until this node has computed its own hash.
    fn compare_state_hashes(
        &self,
        me: NodeId,
        responses: &[PeerComparison],
        voters: &BTreeSet<NodeId>,
    ) -> Option<(LogIndex, StateAgreement)> {
        let hourly_hash = self.shared.replica.hourly_hash();
        hourly_hash.hash_pending();
        let own_hash = hourly_hash.latest()?;

        let others = responses
            .iter()
            .filter_map(|response| Some((response.id, response.state_hash.as_ref()?)));
        // Hashes are comparable only if the same version took them at the same entry.
        let comparable = others.filter(|(_, state_hash)| {
            (state_hash.index, &state_hash.version) == (own_hash.index, &own_hash.version)
        });
        let hashes = comparable
            .map(|(id, state_hash)| (id, state_hash.hash))
            .chain([(me, own_hash.hash)])
            .collect();
        Some((own_hash.index, evaluate_hashes(me, &hashes, voters)))
    }

    fn handle_agreement(&self, index: LogIndex, agreement: StateAgreement) {
        let before = std::mem::replace(&mut *self.shared.agreement.lock(), agreement.clone());
        if agreement == before {
            return;
        }

        if before == StateAgreement::Same {
            self.shared.metrics.mismatches.inc_by(1);
        }

        let names = |ids: &BTreeSet<NodeId>| {
            self.read(|machine| {
                ids.iter()
                    .map(|id| machine.node_name(*id))
                    .collect::<Vec<_>>()
                    .join(", ")
            })
        };
        match &agreement {
            StateAgreement::Same => {
                tracing::info!(index, "all responding nodes have the same state")
            }
            StateAgreement::OthersDiverged(others) => {
                tracing::error!(index, nodes = %names(others), "nodes have diverged from the majority's state and will stop");
            }
            StateAgreement::Split => {
                tracing::error!(index, "the nodes' states differ, and none has a majority")
            }
            StateAgreement::ThisDiverged => {
                // The mark prevents this node from controlling devices or voting after a restart,
                // when it would not yet have compared its state again.
                if let Err(error) = self.shared.dir.mark_diverged() {
                    tracing::error!(%error, "cannot record in the data directory that this node's state has diverged");
                }
                let message =
                    format!("this node's state has diverged from the majority's at entry {index}");
                self.shared
                    .faults
                    .report(ErrorCode::ReplicaDiffers, message);
            }
        }
    }

    async fn request_comparison(&self, id: NodeId, index: LogIndex) -> Option<PeerComparison> {
        let mut peer = self.peer(&self.address_of(id)?).ok()?;
        let sent_at = Instant::now();
        let request = v1::CompareRequest {
            index,
            site_id: self.identity()?.site_id.to_vec(),
            node_id: id.0,
            lone_voter: None,
        };

        let response = timeout(RESPONSE_TIMEOUT, peer.compare(request))
            .await
            .ok()?;
        let received_at = Instant::now();
        // A process that was frozen receives the response long after the timeout. The clock reading
        // in it would look like a jump.
        if received_at - sent_at > 2 * RESPONSE_TIMEOUT {
            return None;
        }

        match response {
            Ok(response) => {
                let v1::CompareResponse {
                    hash,
                    time_unix_ns,
                    whole: state_hash,
                    site_time,
                    ..
                } = response.into_inner();
                // Assume that the peer read its clock halfway through the round trip.
                let on_arrival =
                    |unix_ns| Timestamp(unix_ns).saturating_add((received_at - sent_at) / 2);
                let start_window =
                    Duration::from_secs(site_time.as_ref().map_or(0, |site| site.start_window_s));
                let site_time = site_time.map(|site| SiteTime {
                    corrections: site.corrections,
                    time: on_arrival(site.unix_ns),
                });
                Some(PeerComparison {
                    id,
                    hash,
                    state_hash,
                    clock: ClockSample::Time(on_arrival(time_unix_ns)),
                    site_time,
                    start_window,
                    received_at,
                })
            }
            // An older version has no such call. The node responds, but reports no hash and no
            // clock.
            Err(status) if status.code() == Code::Unimplemented => Some(PeerComparison {
                id,
                hash: None,
                state_hash: None,
                clock: ClockSample::Unreported,
                site_time: None,
                start_window: Duration::ZERO,
                received_at,
            }),
            Err(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluate(hashes: &[(NodeId, u64)], voters: &[NodeId]) -> StateAgreement {
        evaluate_hashes(
            NodeId(1),
            &hashes.iter().copied().collect(),
            &voters.iter().copied().collect(),
        )
    }

    #[tokio::test]
    async fn comparison_that_outlives_the_node_does_not_panic() {
        for _ in 0..20 {
            let dir = tempfile::tempdir().expect("a directory");
            let options =
                crate::Options::new(dir.path(), labkeeper_model::Name::new("a").expect("a name"));
            let cluster = Cluster::open(options).await.expect("it opens");
            let mut comparison = None;
            cluster.shared.replica.clone().corrupt(|_| {
                comparison = Some(
                    cluster
                        .runtime()
                        .spawn(run(std::sync::Arc::downgrade(&cluster.shared))),
                );
                // Long enough for the comparison to enter `run_blocking` while it waits for the
                // state. It then holds the last handle.
                std::thread::sleep(Duration::from_millis(20));
                drop(cluster);
            });
            let ended = comparison.expect("it was started").await;
            assert!(
                !ended.as_ref().is_err_and(tokio::task::JoinError::is_panic),
                "{ended:?}"
            );
        }
    }

    #[test]
    fn majority_hash_wins_and_no_majority_is_a_split() {
        let three = [1, 2, 3].map(NodeId);
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 7), (NodeId(3), 7)], &three),
            StateAgreement::Same
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 8), (NodeId(3), 8)], &three),
            StateAgreement::ThisDiverged
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 7), (NodeId(3), 8)], &three),
            StateAgreement::OthersDiverged([NodeId(3)].into())
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 8)], &three),
            StateAgreement::Split,
            "the node that did not respond may have either hash"
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 8), (NodeId(3), 9)], &three),
            StateAgreement::Split
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7)], &three),
            StateAgreement::Same,
            "no node reports a different hash"
        );
        assert_eq!(
            evaluate(&[(NodeId(2), 8), (NodeId(3), 8)], &three),
            StateAgreement::Same,
            "this node has not applied that entry yet"
        );
        assert_eq!(
            evaluate(&[(NodeId(1), 7), (NodeId(2), 8)], &[NodeId(2)]),
            StateAgreement::ThisDiverged,
            "a learner beside the only voter"
        );
    }
}

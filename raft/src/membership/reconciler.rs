//! Reconciles the Raft membership with the site's nodes. On the leader, it builds a
//! [`MembershipView`] and makes the next change that the view asks for.
//!
//! The task runs on every node, but acts only on the leader. If a leader dies during a change, the
//! next leader therefore finishes it. A request to add or remove a node commits an admission or a
//! removal to the state machine, and then waits for this task.

use super::readiness::{CHECK_INTERVAL, ReadyChecks, SILENCE_MAX, STEADY_CHECKS, observe};
use super::voters::MembershipView;
use super::{STEP_TIMEOUT, membership_error};
use crate::cluster::{Cluster, RunningMember, Shared};
use crate::error::ClusterError;
use crate::status::Role;
use crate::types;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use labkeeper_machine::{FeatureLevel, Machine};
use labkeeper_model::{ErrorCode, NodeId};
use openraft::ChangeMembers;
use openraft::errors::{ClientWriteError, RaftError};
use openraft_rt::{Instant as _, WatchReceiver as _};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

/// Retry delay while the leader cannot change the membership yet. Committing a new leader's first
/// entry takes a few times this long.
const CHANGE_RETRY_DELAY: Duration = Duration::from_millis(50);

type RaftMembershipChange = ChangeMembers<NodeId, types::Member>;
type RaftWriteError = RaftError<types::TypeConfig, ClientWriteError<types::TypeConfig>>;

/// Reconciles the membership for as long as the node runs.
pub(crate) async fn run(shared: Weak<Shared>) {
    let mut ticks = interval(CHECK_INTERVAL);
    // Checks that were missed during a transfer must not count towards `STEADY_CHECKS`.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut ready_checks = ReadyChecks::default();
    loop {
        ticks.tick().await;
        let Some(shared) = shared.upgrade() else {
            return;
        };

        let cluster = Cluster { shared };
        cluster.detect_leader_loss().await;
        if let Err(error) = cluster.reconcile_membership(&mut ready_checks).await {
            tracing::warn!(%error, "membership change failed; retrying");
        }
        cluster.yield_then_drop().await;
    }
}

impl Cluster {
    /// On a learner, detects that there is no leader. Voters detect this through an election, in
    /// which a learner takes no part.
    async fn detect_leader_loss(&self) {
        let Some(member) = self.shared.member.get() else {
            return;
        };
        if self.status().role != Role::Learner {
            return;
        }
        let Ok(last_contact) = member
            .raft
            .with_raft_state(openraft::RaftState::vote_last_modified)
            .await
        else {
            return;
        };

        let is_leaderless = last_contact
            .is_none_or(|at| TokioInstant::now().saturating_duration_since(at) >= SILENCE_MAX);
        let was_leaderless = self
            .shared
            .is_leaderless
            .swap(is_leaderless, Ordering::Relaxed);
        if was_leaderless != is_leaderless {
            self.shared.publish_status();
        }
    }

    /// Makes the next membership change, if this node is the leader and a change is needed.
    async fn reconcile_membership(
        &self,
        ready_checks: &mut ReadyChecks,
    ) -> Result<(), ClusterError> {
        let Ok(member) = self.require_leader() else {
            *ready_checks = ReadyChecks::default();
            return Ok(());
        };

        self.record_acknowledged_indexes(member);
        let Some(view) = self.membership_view(member) else {
            return Ok(());
        };

        ready_checks.record(&view);
        let voter_timeout = self.shared.options.voter_timeout;
        let view = ready_checks.classify(view, voter_timeout);
        if view.next_change().is_none() {
            return self.transfer_to_better_leader(&view, ready_checks).await;
        }

        // A new leader may not yet have applied all committed entries. Without the barrier, it
        // could drop a node that was just admitted.
        let barrier = self.read_barrier(Instant::now() + STEP_TIMEOUT).await;
        if barrier.is_err() {
            return Ok(());
        }

        // The view may have changed during the barrier, or while another change held the lock.
        let _guard = self.shared.membership_lock.lock().await;
        let Some(view) = self
            .membership_view(member)
            .map(|view| ready_checks.classify(view, voter_timeout))
        else {
            return Ok(());
        };
        let Some(change) = view.next_change() else {
            return Ok(());
        };

        if let Some((old, new)) = view.replacement_in(&change) {
            // The report comes first, because the next leader would finish the change without
            // knowing its cause.
            if self.read(Machine::feature_level) >= FeatureLevel::Four {
                let Some(report) =
                    self.read(|machine| machine.voter_replacement_report(view.leader, old, new))
                else {
                    return Ok(());
                };
                self.commit_command(report).await?;
            }
            let (old, new) = self.read(|machine| (machine.node_name(old), machine.node_name(new)));
            tracing::warn!(%old, %new, "replacing a dead voter");
        }

        tracing::info!(?change, "changing the Raft membership");
        self.change_members(member, change.into_request()).await
    }

    /// Transfers leadership to a more suitable voter, because every command passes through the
    /// leader. A node with a slow disk is the least suitable, followed by a witness node. Such a
    /// node leads only while no better node can. Leadership never moves to a less healthy node for
    /// this reason.
    async fn transfer_to_better_leader(
        &self,
        view: &MembershipView,
        ready_checks: &mut ReadyChecks,
    ) -> Result<(), ClusterError> {
        let less_healthy = self.shared.findings.lock().less_healthy.clone();
        let preferred = self.read(|machine| {
            let is_slow = |id: NodeId| {
                machine
                    .nodes()
                    .get(&id)
                    .is_none_or(|node| machine.has_slow_disk(&node.name))
            };
            let is_unproven =
                |id: NodeId| is_slow(view.leader) && ready_checks.count(id) < STEADY_CHECKS;
            let is_witness = |id: NodeId| {
                machine
                    .nodes()
                    .get(&id)
                    .is_none_or(|node| node.reach.is_empty())
            };
            let is_stalled = |id: NodeId| id != view.leader && view.stalled.contains(&id);

            // The penalties are compared in this order, and `false` is better than `true`.
            view.better_leader(|id| {
                (
                    less_healthy.contains(&id) || is_stalled(id),
                    is_slow(id) || is_unproven(id),
                    is_witness(id),
                )
            })
        });

        let Some(to) = preferred else { return Ok(()) };
        // A leader accepts no command during a transfer, so a transfer that fails must not be
        // repeated at once.
        ready_checks.restart_ready_counts();
        tracing::info!(to = to.0, "handing leadership to a more suitable node");
        self.transfer(to).await.map(drop)
    }

    /// Records the index that each node has acknowledged. Only committed entries count, because a
    /// node may later have to truncate the others.
    fn record_acknowledged_indexes(&self, member: &RunningMember) {
        let metrics = member.raft.metrics().borrow_watched().clone();
        let committed = metrics.last_applied.map_or(0, |last| last.index);
        let confirmed = metrics.replication.into_iter().flatten();
        for (id, matched) in confirmed.filter_map(|(id, matched)| Some((id, matched?.index))) {
            self.shared
                .replica
                .confirm_durable(id, matched.min(committed));
        }
    }

    /// Returns the current membership view, if this node is the leader.
    pub(super) fn membership_view(&self, member: &RunningMember) -> Option<MembershipView> {
        let metrics = member.raft.metrics().borrow_watched().clone();
        let view = observe::<TokioRuntime>(&metrics)?;
        Some(self.read(|machine| {
            MembershipView {
                site: machine.nodes().keys().copied().collect(),
                excluded: machine.excluded_from_voting(),
                stalled: machine
                    .nodes()
                    .keys()
                    .copied()
                    .filter(|id| machine.stall_cause(*id).is_some())
                    .collect(),
                ..view
            }
        }))
    }

    /// Adds a node to the Raft membership as a learner.
    pub(super) async fn add_learner(&self, id: NodeId, grpc: &str) -> Result<(), ClusterError> {
        let member = self.require_leader()?;
        let _guard = self.shared.membership_lock.lock().await;
        let nodes = BTreeMap::from([(id, types::Member { grpc: grpc.into() })]);
        self.change_members(member, ChangeMembers::AddNodes(nodes))
            .await
    }

    /// Makes an up-to-date learner a voter in place of this leader.
    pub(super) async fn swap_vote_with_learner(&self, id: NodeId) -> Result<(), ClusterError> {
        let member = self.require_leader()?;
        let _guard = self.shared.membership_lock.lock().await;
        let view = self
            .membership_view(member)
            .ok_or(ClusterError::NotLeader { leader: None })?;

        if !view.learners.contains(&id) {
            return Err(ClusterError::UnknownNode(id));
        }
        if view.excluded.contains(&id) {
            let name = self.read(|machine| machine.node_name(id));
            let message = format!(
                "{name} may not vote, so it cannot lead; allow it with `labkeeper cluster voters set`"
            );
            return Err(ClusterError::Remote {
                code: ErrorCode::BadRequest,
                message,
            });
        }
        if !view.ready.contains(&id) {
            return Err(ClusterError::TimedOut("catching up"));
        }

        let others = view
            .voter_sets
            .into_iter()
            .flatten()
            .filter(|voter| *voter != view.leader);
        let voters: BTreeSet<NodeId> = others.chain([id]).collect();
        self.change_members(member, ChangeMembers::ReplaceAllVoters(voters))
            .await
    }

    /// Enters a joint configuration and stays in it, as if this node had died between the two
    /// entries of a membership change. For tests.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or if the Raft core rejects the change.
    #[doc(hidden)]
    pub async fn begin_joint_config(
        &self,
        voters: &[NodeId],
    ) -> Result<OwnedMutexGuard<()>, ClusterError> {
        let member = self.require_leader()?;
        let guard = self.shared.membership_lock.clone().lock_owned().await;

        let current = member
            .raft
            .metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .clone();
        let joint = [
            current.get_joint_config().clone(),
            vec![voters.iter().copied().collect()],
        ]
        .concat();
        let nodes: BTreeMap<_, _> = current
            .nodes()
            .map(|(id, node)| (*id, node.clone()))
            .collect();
        let joint = types::Membership::new(joint, nodes).map_err(|_| ClusterError::LastVoter)?;

        self.retry_membership_change(|| {
            member
                .raft
                .append_membership(joint.clone(), types::Payload::Blank, [])
        })
        .await?;
        Ok(guard)
    }

    /// Changes the learners or the voters. The future is boxed for the same reason as in
    /// [`start`](crate::start::start).
    fn change_members<'a>(
        &'a self,
        member: &'a RunningMember,
        change: RaftMembershipChange,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        async move {
            self.retry_membership_change(|| member.raft.change_membership(change.clone(), true))
                .await
        }
        .boxed()
    }

    /// Runs a membership change. Retries for up to [`STEP_TIMEOUT`] while the leader is newly
    /// elected or another change is in progress. No step is applied twice, because the Raft core
    /// accepts one only when no other is in progress.
    async fn retry_membership_change<T, F>(&self, step: impl Fn() -> F) -> Result<(), ClusterError>
    where
        F: Future<Output = Result<T, RaftWriteError>>,
    {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            let result = timeout_at(deadline, step())
                .await
                .map_err(|_| ClusterError::TimedOut("the membership change"))?;
            let Err(error) = result else { return Ok(()) };

            let error = membership_error(self, &error);
            let is_transient = match &error {
                ClusterError::MembershipChanging => true,
                ClusterError::NotLeader { leader: None } => self.require_leader().is_ok(),
                _ => false,
            };

            if !is_transient || Instant::now() + CHANGE_RETRY_DELAY > deadline {
                return Err(error);
            }
            tokio::time::sleep(CHANGE_RETRY_DELAY).await;
        }
    }
}

//! Moves votes in clusters of up to eleven nodes, under partitions and power cuts. A client writes
//! and reads throughout, and the oracle checks the results. The observations, the decisions and the
//! Raft core are the real ones.

use crate::disk::{SimDisk, random};
use crate::network::Raft;
use crate::runtime::{SimInstant, SimRuntime};
use crate::site::{apply_site_command, initialize_command};
use crate::world::{PlantedBugs, World};
use labkeeper_model::NodeId;
use labkeeper_raft::options::READ_POLICY;
use labkeeper_raft::readiness::{CHECK_INTERVAL, ReadyChecks, observe};
use labkeeper_raft::types::Member;
use labkeeper_raft::voters::{MembershipChange, MembershipView, NodeSet};
use openraft::ChangeMembers;
use openraft_rt::{AsyncRuntime as _, Instant as _, WatchReceiver as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Much shorter than the default, because a whole run lasts less than a minute.
const VOTER_TIMEOUT: Duration = Duration::from_secs(1);
/// A node that is absent for this long is replaced. It covers an election, a second of silence, and
/// [`VOTER_TIMEOUT`].
const LONG_ABSENCE: Duration = Duration::from_secs(4);
/// The time within which the voters must be as expected. It allows for several elections and
/// replacements.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone)]
struct Site {
    world: World,
    seed: u64,
    nodes: NodeSet,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The nodes that may not vote. They are not taken from the log, because the simulation's Raft
    /// ids are not those of a site.
    excluded: NodeSet,
    /// The voters before and after each change that a leader has started.
    changes: Vec<(NodeSet, NodeSet)>,
    /// Whether the network is partitioned anew in the middle of each change.
    interrupts_changes: bool,
}

fn ids(numbers: impl IntoIterator<Item = u64>) -> NodeSet {
    numbers.into_iter().map(NodeId).collect()
}

fn seeds() -> Range<u64> {
    crate::seeds_from_env().unwrap_or(0..crate::effort::quick_or_full(2, 12))
}

/// Runs a scenario with each seed, on a site whose first nodes vote. Then ends all faults, and runs
/// the oracle's final checks.
fn run_scenario(size: u64, voters: u64, scenario: impl AsyncFn(Site)) {
    for seed in seeds() {
        SimRuntime::with_seed(seed).block_on(async {
            let site = Site::start(seed, size, voters).await;
            scenario(site.clone()).await;
            site.restore_power().await;
            site.world.recover_and_check().await;
            let oracle = site.world.oracle.lock();
            assert!(
                oracle.violations.is_empty() && oracle.acknowledged() > 0,
                "seed {seed}: {:?}",
                oracle.violations
            );
        });
    }
}

impl Site {
    async fn start(seed: u64, size: u64, voters: u64) -> Self {
        let world = World::new(PlantedBugs::default(), 0, None);
        for id in 1..=size {
            world.disks.lock().insert(id, SimDisk::new(false));
            world.start(id).await;
        }
        let members = |nodes: NodeSet| {
            nodes
                .into_iter()
                .map(|id| {
                    (
                        id,
                        Member {
                            grpc: format!("node-{id}:7400").into(),
                        },
                    )
                })
                .collect::<BTreeMap<_, _>>()
        };
        world
            .raft(1)
            .initialize(members(ids(1..=voters)))
            .await
            .expect("an empty node");
        while world.propose(initialize_command()).await.is_none() {}
        while world.propose(apply_site_command(0)).await.is_none() {}
        let site = Self {
            world,
            seed,
            nodes: ids(1..=size),
            state: Arc::default(),
        };
        let leader = site.wait_for("a leader", |_| true).await.leader;
        let learners: ChangeMembers<NodeId, Member> =
            ChangeMembers::AddNodes(members(ids(voters + 1..=size)));
        site.world
            .raft(leader.0)
            .change_membership(learners, true)
            .await
            .expect("learners");
        site.wait_for("all nodes to catch up", |view| view.ready == site.nodes)
            .await;
        for id in &site.nodes {
            let _detached = SimRuntime::spawn(site.clone().reconcile(*id));
        }
        let _detached = SimRuntime::spawn(site.world.clone().write(0));
        let _detached = SimRuntime::spawn(site.world.clone().read());
        let _detached = SimRuntime::spawn(site.world.clone().check_replicas_periodically());
        site
    }

    /// Returns a node's Raft core and its view, if the node runs and takes itself for the leader.
    fn leader_view(&self, id: NodeId) -> Option<(Raft, MembershipView)> {
        let raft = self.world.network.lock().nodes.get(&id.0).cloned()?;
        let metrics = raft.metrics().borrow_watched().clone();
        let view = observe::<SimRuntime>(&metrics)?;
        Some((
            raft,
            MembershipView {
                site: self.nodes.clone(),
                excluded: self.state.lock().excluded.clone(),
                ..view
            },
        ))
    }

    /// Does the work of a node's reconciler. It omits the read barrier, so the rules alone must
    /// restrain a leader that is cut off.
    async fn reconcile(self, id: NodeId) {
        let mut checks = ReadyChecks::default();
        while self.world.is_running() {
            SimRuntime::sleep(CHECK_INTERVAL).await;
            let Some((raft, view)) = self.leader_view(id) else {
                checks = ReadyChecks::default();
                continue;
            };
            checks.record(&view);
            let view = checks.classify(view, VOTER_TIMEOUT);
            if let Some(change) = view.next_change() {
                self.record_change(&view, &change);
                drop(
                    SimRuntime::timeout(
                        VOTER_TIMEOUT,
                        Box::pin(raft.change_membership(change.into_request(), true)),
                    )
                    .await,
                );
            } else if let Some(to) = view.better_leader(|_| 0) {
                drop(raft.trigger().transfer_leader(to).await);
            }
        }
    }

    fn record_change(&self, view: &MembershipView, change: &MembershipChange) {
        let MembershipChange::SetVoters(voters) = change else {
            return;
        };
        self.state
            .lock()
            .changes
            .push((view.voter_sets[0].clone(), voters.clone()));
        let site = self.clone();
        let _detached = SimRuntime::spawn(async move {
            // Committing the two entries of a change takes about this long.
            SimRuntime::sleep(Duration::from_millis(random(20))).await;
            if site.state.lock().interrupts_changes {
                site.partition(&site.random_nodes());
            }
        });
    }

    fn random_nodes(&self) -> NodeSet {
        self.nodes
            .iter()
            .copied()
            .filter(|_| random(3) == 0)
            .collect()
    }

    /// Separates some nodes from the others, and ends any earlier partition.
    fn partition(&self, side: &NodeSet) {
        let others = &self.nodes - side;
        self.world.network.lock().cut = side
            .iter()
            .flat_map(|a| others.iter().flat_map(move |b| [(a.0, b.0), (b.0, a.0)]))
            .collect();
    }

    async fn restore_power(&self) {
        for id in &self.nodes {
            let is_off = !self.world.network.lock().nodes.contains_key(&id.0);
            if is_off {
                self.world.start(id.0).await;
            }
        }
    }

    /// Waits for a confirmed leader that is changing no votes, and whose view satisfies a
    /// condition.
    async fn wait_for(
        &self,
        expected: &str,
        condition: impl Fn(&MembershipView) -> bool,
    ) -> MembershipView {
        let started = SimInstant::now();
        loop {
            let leaders: Vec<_> = self
                .nodes
                .iter()
                .filter_map(|id| self.leader_view(*id))
                .collect();
            for (raft, view) in &leaders {
                let metrics = raft.metrics().borrow_watched().clone();
                let is_settled = view.voter_sets.len() == 1
                    && metrics.committed_membership_config == metrics.membership_config;
                if is_settled && condition(view) && is_confirmed(raft).await {
                    return view.clone();
                }
            }
            let views: Vec<_> = leaders.into_iter().map(|(_, view)| view).collect();
            assert!(
                SimInstant::now() - started < SETTLE_TIMEOUT,
                "seed {}: waited for {expected}: {views:?}",
                self.seed
            );
            SimRuntime::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Checks that each change has exchanged exactly one voter, and returns the number of changes.
    fn count_replacements(&self) -> usize {
        let changes = self.state.lock().changes.clone();
        let is_single = |(before, after): &(NodeSet, NodeSet)| {
            before.len() == after.len() && before.difference(after).count() == 1
        };
        assert!(
            changes.iter().all(is_single),
            "seed {}: {changes:?}",
            self.seed
        );
        changes.len()
    }

    /// Injects random faults, also in the middle of changes, and then ends them.
    async fn inject_faults(&self) {
        self.state.lock().interrupts_changes = true;
        self.world.network.lock().loss = random(30);
        for _ in 0..6 {
            SimRuntime::sleep(Duration::from_millis(1_000 + random(3_000))).await;
            self.restore_power().await;
            self.partition(&self.random_nodes());
            match random(3) {
                0 => self
                    .random_nodes()
                    .iter()
                    .for_each(|id| self.world.switch_off(id.0)),
                // Some links work in one direction or in both, so the nodes disagree about who is
                // dead.
                1 => self.world.network.lock().cut.retain(|_| random(2) == 0),
                _ => {}
            }
        }
        self.state.lock().interrupts_changes = false;
        self.world.network.lock().heal();
        self.restore_power().await;
    }
}

async fn is_confirmed(raft: &Raft) -> bool {
    matches!(
        SimRuntime::timeout(CHECK_INTERVAL, raft.ensure_linearizable(READ_POLICY)).await,
        Ok(Ok(_))
    )
}

/// The four nodes are a majority of the original voters, and each still takes itself for a voter
/// when it returns.
#[test]
fn four_of_seven_voters_die_in_turn_and_cannot_form_a_second_cluster() {
    run_scenario(11, 7, async |site: Site| {
        let lost = ids(1..=4);
        for id in &lost {
            site.world.switch_off(id.0);
            site.wait_for("a replacement", |view| !view.voter_sets[0].contains(id))
                .await;
        }
        site.partition(&lost);
        site.restore_power().await;
        SimRuntime::sleep(LONG_ABSENCE).await;
        assert!(
            lost.iter().all(|id| site.leader_view(*id).is_none()),
            "seed {}",
            site.seed
        );
        site.world.network.lock().heal();
        site.wait_for("their return as learners", |view| {
            view.ready == site.nodes && view.learners == lost
        })
        .await;
        assert_eq!(site.count_replacements(), 4, "seed {}", site.seed);
    });
}

/// The leader's side has most of the nodes, but only three of the seven voters.
#[test]
fn leader_without_a_quorum_replaces_no_voter_although_it_reaches_all_learners() {
    run_scenario(9, 7, async |site: Site| {
        let view = site.wait_for("a leader", |_| true).await;
        let majority: NodeSet = view.voter_sets[0]
            .iter()
            .copied()
            .filter(|id| *id != view.leader)
            .take(4)
            .collect();
        site.partition(&majority);
        SimRuntime::sleep(LONG_ABSENCE).await;
        site.wait_for("a leader of the majority", |view| {
            majority.contains(&view.leader)
        })
        .await;
        assert_eq!(site.count_replacements(), 0, "seed {}", site.seed);
    });
}

#[test]
fn majority_replaces_two_partitioned_voters_one_at_a_time() {
    run_scenario(9, 7, async |site: Site| {
        site.partition(&ids([1, 2]));
        site.wait_for("two replacements", |view| view.voter_sets == [ids(3..=9)])
            .await;
        assert_eq!(site.count_replacements(), 2, "seed {}", site.seed);
    });
}

#[test]
fn replacements_are_safe_under_random_faults_and_continue_afterwards() {
    for (size, voters) in [(4, 3), (9, 7)] {
        run_scenario(size, voters, async |site: Site| {
            // This ensures that every seed interrupts a replacement.
            site.state.lock().interrupts_changes = true;
            site.world.switch_off(2);
            SimRuntime::sleep(LONG_ABSENCE).await;
            site.inject_faults().await;
            let leader = site
                .wait_for("all nodes to catch up", |view| view.ready == site.nodes)
                .await
                .leader;
            site.world.switch_off(leader.0);
            site.wait_for("a replacement", |view| {
                !view.voter_sets[0].contains(&leader)
            })
            .await;
            assert!(site.count_replacements() >= 2, "seed {}", site.seed);
        });
    }
}

#[test]
fn votes_and_leadership_move_to_the_chosen_nodes_under_random_faults() {
    run_scenario(9, 7, async |site: Site| {
        site.state.lock().excluded = ids(1..=6);
        site.inject_faults().await;
        site.wait_for("the chosen voters", |view| {
            view.voter_sets == [ids(7..=9)] && view.leader.0 >= 7
        })
        .await;
    });
}

//! Scenarios with a single fault, which check when the followers replace the leader. All times are
//! virtual.

use crate::disk::random;
use crate::runtime::{SimInstant, SimRuntime};
use crate::site::initialize_command;
use crate::world::{NODES, PlantedBugs, TIMING, World};
use labkeeper_raft::options::READ_POLICY;
use openraft::ReadPolicy;
use openraft_rt::{AsyncRuntime as _, Instant as _, WatchReceiver as _};
use std::time::Duration;

/// The number of seeds for each scenario. The seeds vary the delays and the time of the fault.
const SEEDS: u64 = 8;
/// The time within which a scenario must elect a leader. It allows for several rounds of openraft's
/// own timer.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// A running cluster on a network without packet loss.
struct Scenario {
    world: World,
    seed: u64,
    leader: u64,
    followers: Vec<u64>,
    term: u64,
}

/// Runs a scenario with each seed. If `has_old_node` is set, one of the nodes behaves like version
/// 0.2.
fn run_scenario(has_old_node: bool, check: impl AsyncFn(Scenario)) {
    for seed in 0..SEEDS {
        SimRuntime::with_seed(seed).block_on(async {
            let world = World::new(
                PlantedBugs::default(),
                0,
                has_old_node.then_some(1 + seed % 3),
            );
            world.start_cluster().await;
            while world.propose(initialize_command()).await.is_none() {}
            SimRuntime::sleep(TIMING.election_max + Duration::from_millis(random(100))).await;
            let (leader, term) =
                find_leader(&world, &NODES).expect("a leader has committed an entry");
            let followers = NODES.into_iter().filter(|id| *id != leader).collect();
            check(Scenario {
                world,
                seed,
                leader,
                followers,
                term,
            })
            .await;
        });
    }
}

fn term_of(world: &World, id: u64) -> u64 {
    world.raft(id).metrics().borrow_watched().current_term
}

/// Returns the id and the term of a leader among `nodes`.
fn find_leader(world: &World, nodes: &[u64]) -> Option<(u64, u64)> {
    let leader = nodes
        .iter()
        .copied()
        .find(|id| world.raft(*id).metrics().borrow_watched().state.is_leader())?;
    Some((leader, term_of(world, leader)))
}

impl Scenario {
    /// Kills the leader's process. The followers see their connections break after its last
    /// messages, which take up to 4 ms.
    async fn kill_leader(&self) {
        self.world.switch_off(self.leader);
        SimRuntime::sleep(Duration::from_millis(5)).await;
        self.world.hint(&self.followers);
    }

    /// Waits until a follower has become the leader. Returns the time that this took, and the
    /// number of terms.
    async fn wait_for_election(&self) -> (Duration, u64) {
        let started = SimInstant::now();
        loop {
            let elapsed = SimInstant::now() - started;
            if let Some((_, term)) = find_leader(&self.world, &self.followers) {
                return (elapsed, term - self.term);
            }
            assert!(
                elapsed < ELECTION_TIMEOUT,
                "seed {}: no leader was elected",
                self.seed
            );
            SimRuntime::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Gives every node a wrong hint five times per heartbeat interval, for longer than openraft's
    /// timer needs to start an election.
    async fn give_wrong_hints(&self) {
        for _ in 0..100 {
            self.world.hint(&NODES);
            SimRuntime::sleep(TIMING.heartbeat / 5).await;
        }
    }

    fn assert_no_election(&self) {
        assert_eq!(
            NODES.map(|id| term_of(&self.world, id)),
            [self.term; 3],
            "seed {}",
            self.seed
        );
        assert_eq!(
            find_leader(&self.world, &NODES),
            Some((self.leader, self.term)),
            "seed {}",
            self.seed
        );
    }
}

#[test]
fn killed_leader_is_replaced_within_its_lease_in_one_term() {
    run_scenario(false, async |scenario: Scenario| {
        scenario.kill_leader().await;
        let (elapsed, terms) = scenario.wait_for_election().await;
        assert!(
            elapsed < TIMING.heartbeat * 2 && terms == 1,
            "seed {}: {elapsed:?}, {terms} terms",
            scenario.seed
        );
    });
}

#[test]
fn silent_leader_is_replaced_when_its_lease_ends() {
    run_scenario(false, async |scenario: Scenario| {
        scenario.world.network.lock().silent.insert(scenario.leader);
        scenario.world.hint(&scenario.followers);
        let (elapsed, terms) = scenario.wait_for_election().await;
        // The lease began with the last heartbeat before the fault. openraft's timer alone would
        // add at least three heartbeat intervals.
        let expected = TIMING.election_max.saturating_sub(TIMING.heartbeat * 2)
            ..TIMING.election_max + TIMING.heartbeat * 2;
        assert!(
            expected.contains(&elapsed) && terms == 1,
            "seed {}: {elapsed:?}, {terms} terms",
            scenario.seed
        );
    });
}

#[test]
fn killed_leader_is_replaced_in_a_cluster_with_an_old_node() {
    run_scenario(true, async |scenario: Scenario| {
        scenario.kill_leader().await;
        let (elapsed, terms) = scenario.wait_for_election().await;
        assert!(
            elapsed < TIMING.election_max + TIMING.heartbeat * 2 && terms == 1,
            "seed {}: {elapsed:?}, {terms} terms",
            scenario.seed
        );
    });
}

#[test]
fn wrong_hints_cause_no_election() {
    run_scenario(false, async |scenario: Scenario| {
        scenario.give_wrong_hints().await;
        scenario.assert_no_election();
    });
}

/// Each follower in turn is cut off from the leader, so its probes fail. The first one's suspicion
/// must have ended when the second one requests its pre-vote.
#[test]
fn wrong_suspicion_of_one_follower_causes_no_election() {
    run_scenario(false, async |scenario: Scenario| {
        for follower in scenario.followers.iter().copied() {
            scenario
                .world
                .network
                .lock()
                .cut
                .extend([(follower, scenario.leader), (scenario.leader, follower)]);
            scenario.give_wrong_hints().await;
            scenario.world.network.lock().heal();
            SimRuntime::sleep(TIMING.election_max).await;
            scenario.assert_no_election();
        }
    });
}

/// The lease read is the planted bug: it succeeds at a leader that has been replaced.
#[test]
fn replaced_leader_confirms_no_read_although_its_lease_is_valid() {
    run_scenario(false, async |scenario: Scenario| {
        scenario.world.isolate(scenario.leader, true);
        scenario.world.hint(&scenario.followers);
        scenario.wait_for_election().await;
        let replaced = scenario.world.raft(scenario.leader);
        assert!(
            replaced
                .ensure_linearizable(ReadPolicy::LeaseRead)
                .await
                .is_ok(),
            "seed {}: the lease has ended",
            scenario.seed
        );
        assert!(
            replaced.ensure_linearizable(READ_POLICY).await.is_err(),
            "seed {}: a stale read was confirmed",
            scenario.seed
        );
    });
}

/// A leader that resumed in its term could reuse the ids of entries that its disk has lost.
#[test]
fn restarted_leader_does_not_resume_in_its_term() {
    run_scenario(false, async |scenario: Scenario| {
        scenario.world.switch_off(scenario.leader);
        scenario.world.start(scenario.leader).await;
        SimRuntime::sleep(ELECTION_TIMEOUT).await;
        let (_, term) = find_leader(&scenario.world, &NODES).expect("a leader");
        assert!(term > scenario.term, "seed {}", scenario.seed);
    });
}

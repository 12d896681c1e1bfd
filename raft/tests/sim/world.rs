//! One simulation run with three nodes and three clients. It injects twelve faults, lets the
//! cluster recover, and then runs the final checks.

use crate::disk::{DiskImage, SimDisk, random};
use crate::network::{NetworkState, Raft, SimNetwork};
use crate::oracle::Oracle;
use crate::runtime::{SimInstant, SimRuntime};
use crate::site::{admit_command, apply_site_command, initialize_command, setpoint_command};
use bytes::Bytes;
use labkeeper_machine::{LogCommand, Machine, Reply};
use labkeeper_model::{ErrorCode, NodeId, Revision, Timestamp};
use labkeeper_raft::codec::command::{encode, encode_batch};
use labkeeper_raft::leader_monitor::LeaderMonitor;
use labkeeper_raft::options::{READ_POLICY, config};
use labkeeper_raft::replica::{Replica, StateMachine};
use labkeeper_raft::store::log::LogStore;
use labkeeper_raft::store::snapshots::Snapshots;
use labkeeper_raft::types::{EncodedBatch, Member};
use labkeeper_raft::{ProposalOutcome, Timing};
use openraft_rt::{AsyncRuntime as _, Instant as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub(crate) const NODES: [u64; 3] = [1, 2, 3];
const CLIENTS: u64 = 3;
const FAULTS_PER_RUN: u64 = 12;
pub(crate) const TIMING: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_millis(150),
    election_max: Duration::from_millis(300),
};

/// Bugs that are deliberately planted in a run, to test that the oracle detects them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlantedBugs {
    /// Disks acknowledge writes before they are durable.
    pub(crate) acknowledge_before_sync: bool,
    /// No node checks whether a disk has been rolled back.
    pub(crate) trust_disks: bool,
}

/// The result of one run.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) violations: Vec<String>,
    pub(crate) acknowledged: usize,
    /// The number of commands that were refused because their token had been revoked.
    pub(crate) refused_as_revoked: usize,
    /// The number of nodes whose disk rollback was detected.
    pub(crate) old_disks: usize,
    pub(crate) history: String,
}

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) planted: PlantedBugs,
    pub(crate) network: Arc<Mutex<NetworkState>>,
    pub(crate) disks: Arc<Mutex<BTreeMap<u64, SimDisk>>>,
    pub(crate) replicas: Arc<Mutex<BTreeMap<u64, Replica>>>,
    /// Earlier copies of the nodes' disks.
    pub(crate) copies: Arc<Mutex<BTreeMap<u64, DiskImage>>>,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    /// The node that behaves like version 0.2, which has no leader monitor.
    old_node: Option<u64>,
    history: Arc<Mutex<String>>,
    started: SimInstant,
    is_finished: Arc<AtomicBool>,
}

/// Runs one seed to its end. With an even seed the site has authentication, unless a bug is
/// planted. With every third seed, one node behaves like version 0.2.
pub(crate) fn run_seed(seed: u64, planted: PlantedBugs) -> Outcome {
    SimRuntime::with_seed(seed).block_on(async move {
        let world = World::new(
            planted,
            random(60),
            seed.is_multiple_of(3).then(|| 1 + random(3)),
        );
        world
            .run(seed.is_multiple_of(2) && planted == PlantedBugs::default())
            .await;
        let mut oracle = world.oracle.lock();
        Outcome {
            violations: std::mem::take(&mut oracle.violations),
            acknowledged: oracle.acknowledged(),
            refused_as_revoked: oracle.refused_as_revoked,
            old_disks: world.network.lock().stopped.len(),
            history: std::mem::take(&mut world.history.lock()),
        }
    })
}

impl World {
    /// Creates three nodes that are switched off. The network loses `loss` messages per thousand.
    pub(crate) fn new(planted: PlantedBugs, loss: u64, old_node: Option<u64>) -> Self {
        Self {
            planted,
            network: Arc::new(Mutex::new(NetworkState {
                loss,
                ..NetworkState::default()
            })),
            disks: Arc::new(Mutex::new(
                NODES
                    .map(|id| (id, SimDisk::new(planted.acknowledge_before_sync)))
                    .into(),
            )),
            replicas: Arc::default(),
            copies: Arc::default(),
            oracle: Arc::default(),
            old_node,
            history: Arc::default(),
            started: SimInstant::now(),
            is_finished: Arc::default(),
        }
    }

    /// Starts all nodes, and makes them the voters of a new Raft cluster.
    pub(crate) async fn start_cluster(&self) {
        for id in NODES {
            self.start(id).await;
        }
        let members: BTreeMap<NodeId, Member> = NODES
            .map(|id| {
                (
                    NodeId(id),
                    Member {
                        grpc: format!("node-{id}:7400").into(),
                    },
                )
            })
            .into();
        let first = self.raft(1);
        first.initialize(members).await.expect("an empty node");
    }

    async fn run(&self, with_authentication: bool) {
        self.start_cluster().await;
        for (id, command) in
            NODES
                .into_iter()
                .zip([initialize_command(), admit_command(2), admit_command(3)])
        {
            let node_id = loop {
                if let Some(ProposalOutcome {
                    reply: Ok(Reply::Node(node_id)),
                    ..
                }) = self.propose(command.clone()).await
                {
                    break node_id;
                }
            };
            self.network.lock().node_ids.insert(id, node_id);
            let _detached = SimRuntime::spawn(self.clone().maintain_session(id, node_id));
        }
        while self.propose(apply_site_command(0)).await.is_none() {}
        if with_authentication {
            self.enable_authentication().await;
            let _detached = SimRuntime::spawn(self.clone().replace_tokens());
        }
        for client in 0..CLIENTS {
            let _detached = SimRuntime::spawn(self.clone().write(client));
        }
        let _detached = SimRuntime::spawn(self.clone().read());
        let _detached = SimRuntime::spawn(self.clone().check_replicas_periodically());
        for _ in 0..FAULTS_PER_RUN {
            SimRuntime::sleep(Duration::from_millis(100 + random(700))).await;
            self.inject_fault().await;
        }
        self.recover_and_check().await;
    }

    /// Starts a node from the contents of its disk.
    pub(crate) async fn start(&self, id: u64) {
        let disk = self.disks.lock()[&id].clone();
        let shared = Arc::new(disk.clone());
        let replica = Replica::default();
        let (log, name) = LogStore::open(shared.clone(), shared.clone()).expect("an intact log");
        let (snapshots, loaded) =
            Snapshots::open(shared.clone(), shared, name).expect("an intact snapshot");
        let machine =
            StateMachine::new(replica.clone(), snapshots, loaded).expect("an intact snapshot");
        // Take snapshots after few entries, so that nodes often have to use them.
        let config = config(TIMING, 40, 10).expect("valid timing");
        let network = SimNetwork {
            state: self.network.clone(),
            me: id,
            disk,
            replica: replica.clone(),
            trusts_disks: self.planted.trust_disks,
        };
        let raft = Raft::new(NodeId(id), config, network.clone(), log, machine)
            .await
            .expect("a Raft instance");
        if self.old_node != Some(id) {
            let monitor = Arc::new(LeaderMonitor::<SimRuntime>::default());
            self.network.lock().monitors.insert(id, monitor.clone());
            let _detached = SimRuntime::spawn(monitor.run(raft.clone(), network, TIMING, || false));
        }
        self.replicas.lock().insert(id, replica);
        let mut state = self.network.lock();
        state.nodes.insert(id, raft);
        *state.starts.entry(id).or_default() += 1;
    }

    pub(crate) fn raft(&self, id: u64) -> Raft {
        self.network.lock().nodes[&id].clone()
    }

    fn random_node(&self) -> Option<Raft> {
        let state = self.network.lock();
        let n = random(state.nodes.len().max(1) as u64);
        state
            .nodes
            .values()
            .nth(usize::try_from(n).unwrap_or(0))
            .cloned()
    }

    fn now(&self) -> Duration {
        SimInstant::now() - self.started
    }

    pub(crate) fn trace(&self, event: &str) {
        let _ = writeln!(
            self.history.lock(),
            "{:>10} us  {event}",
            self.now().as_micros()
        );
    }

    /// Proposes a command to a random node. Returns `None` if that fails or takes more than 400 ms.
    pub(crate) async fn propose(&self, command: LogCommand) -> Option<ProposalOutcome> {
        let Some(raft) = self.random_node() else {
            SimRuntime::sleep(Duration::from_millis(10)).await;
            return None;
        };
        let time = Timestamp(i64::try_from(self.now().as_nanos()).unwrap_or(0));
        let batch = EncodedBatch(encode_batch(time, vec![encode(&command)]));
        let written =
            SimRuntime::timeout(Duration::from_millis(400), raft.client_write(batch)).await;
        let written = written.ok().and_then(Result::ok);
        let Some(written) = written else {
            SimRuntime::sleep(Duration::from_millis(1 + random(10))).await;
            return None;
        };
        let log_index = written.log_id.index;
        let reply = written.data.0.into_iter().next()?;
        if let Ok(reply) = &reply {
            self.trace(&format!("acknowledged {log_index}"));
            self.oracle.lock().record_acknowledgement(log_index, reply);
        }
        Some(ProposalOutcome { reply, log_index })
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.is_finished.load(Ordering::Relaxed)
    }

    pub(crate) async fn write(self, client: u64) {
        let mut number = 0;
        while self.is_running() {
            number += 1;
            let command = match &self.oracle.lock().revocations {
                Some(revocations) => revocations.attach_token(setpoint_command(client, number)),
                None => setpoint_command(client, number),
            };
            if let Some(ProposalOutcome {
                reply: Err(rejection),
                ..
            }) = self.propose(command).await
            {
                self.oracle.lock().refused_as_revoked +=
                    usize::from(rejection.code == ErrorCode::TokenEnded);
            }
            SimRuntime::sleep(Duration::from_millis(1 + random(20))).await;
        }
    }

    /// Keeps making linearizable reads at random nodes, and checks those that succeed.
    pub(crate) async fn read(self) {
        while self.is_running() {
            SimRuntime::sleep(Duration::from_millis(5 + random(30))).await;
            let Some(raft) = self.random_node() else {
                continue;
            };
            let before = self.oracle.lock().newest();
            let barrier = SimRuntime::timeout(
                Duration::from_millis(400),
                raft.ensure_linearizable(READ_POLICY),
            )
            .await;
            let id = *raft.node_id();
            let replica = self.replicas.lock().get(&id.0).cloned();
            if let (Ok(Ok(_)), Some(replica)) = (barrier, replica)
                && self.network.lock().nodes.contains_key(&id.0)
            {
                let seen = replica.read(newest_revision);
                self.oracle.lock().check_read(before, seen);
            }
        }
    }

    /// Compares the states of all replicas periodically.
    pub(crate) async fn check_replicas_periodically(self) {
        while self.is_running() {
            SimRuntime::sleep(Duration::from_millis(150)).await;
            self.check_replicas();
        }
    }

    fn check_replicas(&self) {
        let replicas = self.replicas.lock().clone();
        for (id, replica) in &replicas {
            self.oracle.lock().check_replica(*id, replica);
        }
    }

    pub(crate) async fn recover_and_check(&self) {
        self.trace("all faults end");
        {
            let mut state = self.network.lock();
            state.heal();
            state.loss = 0;
        }
        SimRuntime::sleep(Duration::from_secs(3)).await;
        self.is_finished.store(true, Ordering::Relaxed);
        for _ in 0..100 {
            SimRuntime::sleep(Duration::from_millis(100)).await;
            let applied: Vec<_> = self
                .replicas
                .lock()
                .values()
                .map(|replica| replica.read(Machine::applied))
                .collect();
            if applied.windows(2).all(|w| w[0] == w[1]) {
                break;
            }
        }
        self.check_replicas();
        let replicas = self.replicas.lock().clone();
        let states: Vec<(u64, Bytes)> = replicas
            .iter()
            .map(|(id, replica)| {
                (
                    *id,
                    labkeeper_raft::codec::snapshot::encode(&replica.read(Machine::dump)),
                )
            })
            .collect();
        if states.windows(2).any(|w| w[0].1 != w[1].1) {
            let applied: Vec<_> = replicas
                .iter()
                .map(|(id, replica)| (*id, replica.read(Machine::applied)))
                .collect();
            self.oracle
                .lock()
                .add_violation(format!("the nodes' states differ at the end: {applied:?}"));
        }
        self.oracle.lock().check_final_state(&replicas);
        for (id, raft) in self.network.lock().nodes.clone() {
            let _detached = SimRuntime::spawn(async move { drop((id, raft.shutdown().await)) });
        }
    }
}

fn newest_revision(machine: &Machine) -> Revision {
    machine
        .setpoints()
        .map(|(_, setpoint)| setpoint.revision)
        .max()
        .unwrap_or(Revision(0))
}

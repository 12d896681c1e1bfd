//! Injects faults: partitions, slow links, power loss, needless elections, wrong hints that the
//! leader has died, large site configurations, and the rollback of a disk to an older copy.

use crate::disk::random;
use crate::runtime::SimRuntime;
use crate::site::apply_site_command;
use crate::world::{NODES, World};
use openraft_rt::AsyncRuntime as _;
use std::time::Duration;

/// The number of conditions in a large site configuration. They bring its size to 55 kB.
const LARGE_CONFIG_CONDITIONS: usize = 100;
/// The bandwidth of a slow link. At this rate, sending a large site configuration takes longer than
/// an election timeout.
const SLOW_LINK_BYTES_PER_S: u64 = 100_000;
/// The time within which a rolled-back node must stop. Another node has to call it, and then it
/// checks its log for one second.
const ROLLBACK_DETECTION_TIMEOUT: Duration = Duration::from_secs(3);

impl World {
    pub(crate) async fn inject_fault(&self) {
        self.inject_main_fault().await;
        // These hints are wrong if the leader is running. If the fault has cut it off, they cause
        // an election within its lease.
        let hinted: Vec<u64> = NODES.into_iter().filter(|_| random(2) == 0).collect();
        self.trace(&format!(
            "nodes {hinted:?} get a hint that the leader has died"
        ));
        self.hint(&hinted);
    }

    /// Gives nodes the hint that a broken connection would give them.
    pub(crate) fn hint(&self, nodes: &[u64]) {
        let monitors = self.network.lock().monitors.clone();
        for monitor in nodes.iter().filter_map(|id| monitors.get(id)) {
            monitor.hint();
        }
    }

    async fn inject_main_fault(&self) {
        match random(8) {
            0 if random(4) == 0 => {
                let id = 1 + random(3);
                self.trace(&format!("node {id} becomes silent"));
                self.network.lock().silent.insert(id);
            }
            0 => self.isolate(1 + random(3), random(3) > 0),
            1 => {
                self.trace("the network heals");
                self.network.lock().heal();
            }
            2 | 3 => {
                let targets = if random(3) == 0 {
                    NODES.to_vec()
                } else {
                    vec![1 + random(3)]
                };
                self.trace(&format!("nodes {targets:?} lose power"));
                self.lose_power(&targets).await;
            }
            4 => {
                let id = 1 + random(3);
                self.trace(&format!("node {id} starts an election"));
                let raft = self.network.lock().nodes.get(&id).cloned();
                if let Some(raft) = raft {
                    let _ = raft.trigger().elect(random(2) == 0).await;
                }
            }
            5 => {
                let id = 1 + random(3);
                self.trace(&format!("the links of node {id} become slow"));
                self.network
                    .lock()
                    .bandwidth
                    .insert(id, SLOW_LINK_BYTES_PER_S);
            }
            6 => {
                let conditions = LARGE_CONFIG_CONDITIONS * usize::try_from(random(2)).unwrap_or(0);
                self.trace(&format!(
                    "a client applies a configuration with {conditions} conditions"
                ));
                let world = self.clone();
                let _detached = SimRuntime::spawn(async move {
                    while world
                        .propose(apply_site_command(conditions))
                        .await
                        .is_none()
                        && world.is_running()
                    {}
                });
            }
            _ => self.roll_back_disk().await,
        }
    }

    /// Drops all messages from a node. If `both_directions` is set, also drops all messages to it.
    pub(crate) fn isolate(&self, isolated: u64, both_directions: bool) {
        self.trace(&format!("node {isolated} is isolated"));
        let mut state = self.network.lock();
        for other in NODES.into_iter().filter(|other| *other != isolated) {
            state.cut.insert((isolated, other));
            if both_directions {
                state.cut.insert((other, isolated));
            }
        }
    }

    async fn lose_power(&self, targets: &[u64]) {
        let targets: Vec<u64> = targets
            .iter()
            .copied()
            .filter(|id| !self.network.lock().stopped.contains(id))
            .collect();
        targets.iter().for_each(|id| self.switch_off(*id));
        // If only the processes have died, the other nodes see their connections break.
        if random(2) == 0 {
            self.hint(&NODES);
        }
        SimRuntime::sleep(Duration::from_millis(random(500))).await;
        for id in targets {
            self.start(id).await;
        }
    }

    pub(crate) fn switch_off(&self, id: u64) {
        let raft = self.network.lock().nodes.remove(&id);
        let next_boot = self.disks.lock()[&id].lose_power();
        self.disks.lock().insert(id, next_boot);
        self.replicas.lock().remove(&id);
        if let Some(raft) = raft {
            let _detached = SimRuntime::spawn(async move { drop(raft.shutdown().await) });
        }
    }

    /// Rolls a node's disk back to a copy that lacks entries which both other nodes know it has
    /// stored. Before the rollback, one of the other nodes is isolated, so that it misses the
    /// entries that the node acknowledges. After the rollback, the remaining one is isolated, so
    /// the node's vote could elect a leader without those entries. The rolled-back node must stop.
    /// No other fault is injected until it has stopped.
    async fn roll_back_disk(&self) {
        let id = 1 + random(3);
        let mut others: Vec<u64> = NODES.into_iter().filter(|other| *other != id).collect();
        if random(2) == 0 {
            others.reverse();
        }
        let node_id = self.network.lock().node_ids[&id];
        let copy = self.copies.lock().get(&id).cloned();
        let durable_index_at = |other: &u64| {
            self.replicas
                .lock()
                .get(other)
                .map_or(0, |replica| replica.durable_index_of(node_id))
        };
        let durable_index = others.iter().map(durable_index_at).min().unwrap_or(0);
        let Some(copy) = copy.filter(|copy| {
            copy.last_entry() < durable_index && self.network.lock().nodes.len() == NODES.len()
        }) else {
            return;
        };
        self.copies.lock().remove(&id);
        self.network.lock().heal();
        self.isolate(others[0], true);
        SimRuntime::sleep(Duration::from_millis(100 + random(400))).await;
        self.trace(&format!(
            "node {id}, known to have stored {durable_index}, is rolled back to a disk that ends at {}",
            copy.last_entry()
        ));
        self.switch_off(id);
        self.disks.lock()[&id].roll_back(copy);
        self.network.lock().heal();
        self.isolate(others[1], true);
        self.start(id).await;
        let stopped = async {
            while !self.network.lock().stopped.contains(&id) {
                SimRuntime::sleep(Duration::from_millis(10)).await;
            }
        };
        if SimRuntime::timeout(ROLLBACK_DETECTION_TIMEOUT, stopped)
            .await
            .is_err()
            && !self.planted.trust_disks
        {
            self.oracle
                .lock()
                .add_violation(format!("node {id} keeps running with a rolled-back disk"));
        }
        self.replicas.lock().remove(&id);
        self.network.lock().heal();
    }
}

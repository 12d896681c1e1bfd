//! Builds the cluster status as this node sees it: members, leader, segment owners and readiness.

mod disturbances;
pub mod elections;
pub(crate) mod keys;
mod nodes;
mod segments;
pub mod takeovers;

use crate::error::ApiError;
use labkeeper_field::health::Health;
use labkeeper_field::lease::handle::LeaseHandle;
use labkeeper_field::peers::Peers;
use labkeeper_field::segment::bus_registry::{self, BusRegistry};
use labkeeper_field::telemetry::history_sync;
use labkeeper_history::files::Tier;
use labkeeper_host::{VERSION, clock};
use labkeeper_machine::FeatureLevel;
use labkeeper_machine::log_command::NodeInfo;
use labkeeper_model::{CommandId, ErrorCode, NodeId, Timestamp};
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, LeaderSight, RaftStatus, Role};
use labkeeper_recorder::Recorder;
use labkeeper_supervision::System;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How often the node checks whether it has a leader. It is a quarter of an election timeout.
const LEADER_CHECK_EVERY: Duration = Duration::from_millis(100);
/// How many entries a node may lag behind the leader's last reported index and still relay live
/// data. Catching up on them takes a fraction of a second.
const LAG_MAX: u64 = 1_000;

/// The sources from which a node's status is built.
pub struct StatusSource {
    pub cluster: Cluster,
    /// This node's own name and addresses, which are known before it belongs to a cluster.
    pub me: NodeInfo,
    /// The last known state of the other nodes.
    pub peers: Arc<Peers>,
    /// The results of this node's self-check.
    pub health: Arc<Health>,
    /// The running buses.
    pub buses: Arc<BusRegistry>,
    /// The settings for connections to devices that are not configured yet.
    pub devices: labkeeper_field::explore::DeviceAccess,
    /// The number of readings taken since the node started.
    pub readings_taken: Arc<AtomicU64>,
    /// Readings per second, measured over the last second, in thousandths.
    pub rate_milli: Arc<AtomicU64>,
    /// When the node started.
    pub started: Instant,
    pub recorder: Arc<Recorder>,
    /// The node's lease, which allows it to control devices.
    pub lease_handle: LeaseHandle,
    /// The node's supervision tree, once it runs.
    pub tree: Arc<OnceLock<System>>,
    /// The last measurement of free space on the node's fullest disk. It is cached, so that a hung
    /// disk cannot block a response.
    pub disk: Arc<Mutex<Option<v1::DiskSpace>>>,
    /// When the node last made an automatic backup.
    pub last_backup: Mutex<Option<Timestamp>>,
    /// The node's election statistics.
    pub elections: Arc<elections::Elections>,
    /// Whether this node listens for EPICS clients.
    pub serves_epics: AtomicBool,
    /// The control address of the demo that started this node. Empty outside a demo.
    pub demo_address: String,
    /// The directory in which this node looks for Python drivers.
    pub drivers_dir: String,
}

impl StatusSource {
    /// Returns the leader if it is known to be active: this node while a quorum confirms it, or
    /// another node that responds. Raft's own value is not enough, because without a quorum there
    /// is no election and every node remembers the last leader.
    pub fn leader(&self) -> Option<NodeId> {
        let raft = self.cluster.status();
        let leader = raft.leader?;
        let is_leading = match self.peers.state(leader) {
            _ if raft.node_id == Some(leader) => self.cluster.is_leader(),
            Some(state) => state.role != Role::Candidate.as_str(),
            None => {
                self.peers.is_reachable(leader, raft.node_id)
                    && self.peers.forwarding(leader).is_none()
            }
        };
        is_leading.then_some(leader)
    }

    /// Keeps [`Cluster::lacks_quorum`] up to date. It never returns.
    pub async fn watch_leader(&self) {
        loop {
            self.cluster.set_leader_sight(self.leader_sight());
            tokio::time::sleep(LEADER_CHECK_EVERY).await;
        }
    }

    fn leader_sight(&self) -> LeaderSight {
        let raft = self.cluster.status();
        // A node without a site has its own refusal.
        if raft.node_id.is_none() || self.leader().is_some() {
            return LeaderSight::Leader;
        }

        let voters = raft.voters.iter();
        let responding = voters.filter(|id| self.peers.is_reachable(**id, raft.node_id));
        if 2 * responding.count() > raft.voters.len() {
            LeaderSight::Majority
        } else {
            LeaderSight::Minority
        }
    }

    /// Checks that there is a leader and that this node is nearly up to date with it.
    pub fn is_caught_up(&self) -> bool {
        let applied = self.cluster.status().applied;
        let is_within_lag_limit = |leader| {
            self.peers
                .state(leader)
                .is_none_or(|state| state.applied_index <= applied.saturating_add(LAG_MAX))
        };
        self.readiness().is_ok() && self.leader().is_some_and(is_within_lag_limit)
    }

    /// Checks whether the node can accept commands.
    ///
    /// # Errors
    /// Fails if the node belongs to no site, was removed, is replaying its own log, has stopped
    /// following the log, or knows no leader that a quorum confirms.
    pub fn readiness(&self) -> Result<(), ApiError> {
        if self.cluster.identity().is_none() {
            return Err(ApiError::new(
                ErrorCode::NotInitialised,
                "the node belongs to no cluster",
            ));
        }
        if self.cluster.is_removed() {
            return Err(ApiError::new(
                ErrorCode::NodeRemoved,
                "the site has removed this node; stop it and run `labkeeper rejoin` to let it join as a new node",
            ));
        }

        crate::commit::refuse_if_blocked(&self.cluster)?;
        if !self.cluster.is_recovered() {
            return Err(ApiError::new(
                ErrorCode::NoLeader,
                "catching up with the entries that were committed before the node started",
            ));
        }

        let no_leader = || {
            ApiError::new(
                ErrorCode::NoLeader,
                "no leader is known; a majority of the nodes must run and reach each other",
            )
        };
        self.leader().map(drop).ok_or_else(no_leader)
    }

    /// Returns the status of the whole cluster. With `why`, also explains for each segment why each
    /// node can or cannot own it.
    pub fn cluster_status(&self, why: bool) -> v1::GetClusterStatusResponse {
        let raft = RaftStatus {
            leader: self.leader(),
            ..self.cluster.status()
        };
        // This takes the state lock itself, so it must not be called inside `read`.
        let removed = self.cluster.is_removed();
        let own_state = self.node_state();

        self.cluster.read(|machine| {
            let mut states: BTreeMap<NodeId, v1::GetNodeStateResponse> = machine
                .nodes()
                .keys()
                .filter_map(|id| Some((*id, self.peers.state(*id)?)))
                .collect();
            if let Some(id) = raft.node_id {
                states.insert(id, own_state.clone());
            }

            let responding = raft
                .voters
                .iter()
                .filter(|id| states.get(id).is_some_and(follows_log))
                .count();

            v1::GetClusterStatusResponse {
                voters: nodes::names(machine, &raft.voters),
                allowed_voters: machine
                    .allowed_voters()
                    .iter()
                    .map(ToString::to_string)
                    .collect(),
                may_lose: u32::try_from(responding.saturating_sub(raft.voters.len() / 2 + 1))
                    .unwrap_or(u32::MAX),
                removed,
                leader: raft
                    .leader
                    .map(|id| machine.node_name(id))
                    .unwrap_or_default(),
                term: raft.term,
                nodes: nodes::statuses(machine, &raft, &states, &self.peers, why),
                segments: segments::statuses(self, machine, &states, why),
                takeovers: takeovers::latest(machine),
                answered_by: self.me.name.to_string(),
                site_name: machine.site().name.clone(),
                timezone: machine.site().timezone.clone(),
                site_version: machine.site_version(),
                site_id: own_state.site_id.clone(),
                initialised: self.cluster.identity().is_some(),
                level: machine.feature_level().number(),
                newest_level: FeatureLevel::NEWEST.number(),
                demonstration: self.demo_address.clone(),
                rehearsal: self.cluster.is_rehearsal(),
                other_site: self.cluster.other_site().unwrap_or_default(),
                raise_effects: if why {
                    let of_programs = machine.program_effects_of_raise();
                    [machine.attachment_effects_of_raise(), of_programs].concat()
                } else {
                    Vec::new()
                },
                time: Some(crate::site_time::status(&self.cluster, machine)),
                keys: keys::status(machine, self.cluster.keyring()),
            }
        })
    }

    /// Returns the state of this node alone.
    pub fn node_state(&self) -> v1::GetNodeStateResponse {
        let raft = self.cluster.status();
        // A leader counts as a candidate until a quorum confirms it.
        let role = if raft.role == Role::Leader && !self.cluster.is_leader() {
            Role::Candidate
        } else {
            raft.role
        };

        let identity = self.cluster.identity();
        let mut devices_online: BTreeMap<String, u32> = BTreeMap::new();
        for (key, bus) in self.buses.lock().iter() {
            let online =
                u32::try_from(bus.read_stats(bus_registry::devices_online)).unwrap_or(u32::MAX);
            *devices_online.entry(key.segment.clone()).or_default() += online;
        }
        let members: Vec<NodeId> = self
            .cluster
            .read(|machine| machine.nodes().keys().copied().collect());

        v1::GetNodeStateResponse {
            node_id: identity.as_ref().map_or(0, |identity| identity.node_id.0),
            name: self.me.name.to_string(),
            role: role.as_str().to_owned(),
            term: raft.term,
            applied_index: raft.applied,
            version: VERSION.to_owned(),
            samples_per_s: self.samples_per_s(),
            uptime_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            devices_online,
            // The site id is a UUID, so it is formatted like a command id.
            site_id: identity
                .map(|identity| CommandId(identity.site_id).to_string())
                .unwrap_or_default(),
            level: FeatureLevel::NEWEST.number(),
            instance: CommandId(self.me.instance).to_string(),
            unreached: members
                .iter()
                .copied()
                .filter(|id| self.peers.is_unreached(*id))
                .map(|id| id.0)
                .collect(),
            members: members.iter().map(|id| id.0).collect(),
            history: history_sync::positions_to_wire(self.recorder.available_positions()),
            clock_unix_ns: Some(clock::host_time().0),
            disk: *self.disk.lock(),
            backup_unix_ms: self.last_backup.lock().map(Timestamp::as_millis),
            election: self.elections.last(),
            health: Some(self.health.to_wire()),
            samples_from_day: self.recorder.oldest_day(Tier::Samples),
            kept_history: Some(v1::KeptHistory::from(&self.recorder.placement().local)),
            serves_epics: self.serves_epics.load(Ordering::Relaxed),
            drivers_dir: self.drivers_dir.clone(),
        }
    }

    #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
    fn samples_per_s(&self) -> f64 {
        self.rate_milli.load(Ordering::Relaxed) as f64 / 1000.0
    }
}

/// Checks whether a responding node counts towards a quorum. A node whose disk hangs responds, but
/// acknowledges no entries.
pub(crate) fn follows_log(state: &v1::GetNodeStateResponse) -> bool {
    !state.health.as_ref().is_some_and(|health| health.blocked)
}

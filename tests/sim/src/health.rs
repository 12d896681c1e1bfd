//! Runs the product's health checks on every node, and models the status requests that they depend
//! on.

use crate::clock::SimTime;
use crate::event::Event;
use crate::half_alive::HalfAliveKind;
use crate::mutation::Mutation;
use crate::world::World;
use labkeeper_machine::LogCommand;
use labkeeper_machine::alarms::AlarmCommand;
use labkeeper_model::NodeId;
use labkeeper_ownership::health::{
    CHECK_EVERY, Handover, NodeHealth, OwnLink, Peer, PeerMap, Resources, SelfCheck, SiteCheck,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// As in the product, a status is requested twice a second and stays valid for two seconds. A
/// caller is remembered for one second.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
const STATUS_TTL: Duration = Duration::from_secs(2);
const CALLER_TTL: Duration = Duration::from_secs(1);

/// The health checks of one process.
#[derive(Debug)]
pub(crate) struct HealthChecks {
    own: NodeHealth,
    own_link: OwnLink,
    self_check: SelfCheck,
    handover: Handover,
    site_check: SiteCheck,
    /// The peer statuses that are still valid. The site check adds this node's own status, and the
    /// next round drops it.
    peers: PeerMap,
    responded: BTreeMap<NodeId, SimTime>,
    requested_by: BTreeMap<NodeId, SimTime>,
    next_request_at: SimTime,
}

impl HealthChecks {
    pub(crate) fn new(lease: Duration) -> Self {
        Self {
            own: NodeHealth::default(),
            own_link: OwnLink::default(),
            self_check: SelfCheck::new(lease),
            handover: Handover::default(),
            site_check: SiteCheck::default(),
            peers: PeerMap::new(),
            responded: BTreeMap::new(),
            requested_by: BTreeMap::new(),
            next_request_at: SimTime::default(),
        }
    }
}

impl World {
    pub(crate) fn check_health(&mut self, index: usize) {
        self.env.after(CHECK_EVERY, Event::Health(index));
        if self.nodes[index].is_running() {
            self.request_peer_statuses(index);
            self.check_node(index);
            self.check_site(index);
        }
    }

    fn request_peer_statuses(&mut self, index: usize) {
        let now = self.env.now;
        let own_id = self.nodes[index].id;
        if now >= self.nodes[index].process.checks.next_request_at {
            self.nodes[index].process.checks.next_request_at = now.after(STATUS_INTERVAL);
            let responded = (0..self.nodes.len()).filter(|other| {
                self.nodes[index]
                    .process
                    .checks
                    .responded
                    .contains_key(&self.nodes[*other].id)
            });
            let is_late: Vec<bool> = responded
                .map(|other| !self.network.linked(index, other))
                .collect();
            self.nodes[index]
                .process
                .checks
                .own_link
                .record_round(&is_late, true);
            for other in 0..self.nodes.len() {
                if other != index
                    && self.nodes[other].is_running()
                    && self.network.linked(index, other)
                    && self.may_call(index, other)
                {
                    let id = self.nodes[other].id;
                    let status = self.status_of(other, own_id);
                    self.nodes[other]
                        .process
                        .checks
                        .requested_by
                        .insert(own_id, now);
                    self.nodes[index].process.checks.peers.insert(id, status);
                    self.nodes[index].process.checks.responded.insert(id, now);
                }
            }
        }
        let HealthChecks {
            peers,
            responded,
            requested_by,
            ..
        } = &mut self.nodes[index].process.checks;
        responded.retain(|_, time| now.since(*time) < STATUS_TTL);
        requested_by.retain(|_, time| now.since(*time) < CALLER_TTL);
        peers.retain(|id, _| responded.contains_key(id));
    }

    fn status_of(&self, index: usize, requester: NodeId) -> Peer {
        let node = &self.nodes[index];
        let polled = node
            .process
            .owned
            .iter()
            .filter(|(_, owned)| owned.responds.values().any(|responds| *responds));
        Peer {
            health: node.process.checks.own.clone(),
            applied: node.replica.applied(),
            reaches_us: requester == node.id
                || node.process.checks.responded.contains_key(&requester),
            polled: polled
                .map(|(segment, _)| self.plant.segments[*segment].clone())
                .collect(),
        }
    }

    fn check_node(&mut self, index: usize) {
        let is_leader = self.log.leader().0 == Some(index)
            && self.has_majority(index)
            && self.env.config.mutation != Some(Mutation::NoHandover);
        let candidates = (0..self.nodes.len())
            .filter(|other| is_leader && *other != index && self.acknowledges(index, *other));
        let candidates: Vec<NodeId> = candidates.map(|other| self.nodes[other].id).collect();
        let is_link_flapping = self.nodes[index].process.checks.own_link.check();
        let resources = Resources {
            is_out_of_files: self.has_fault(index, HalfAliveKind::NoFiles),
            is_link_flapping,
            ..Resources::default()
        };
        let node = &mut self.nodes[index];
        let progress = node.process.storage.progress(node.replica.applied());
        let checks = &mut node.process.checks;
        checks.own = checks.self_check.check(progress, &checks.peers, resources);
        let successor = checks
            .handover
            .check(&checks.own, &checks.peers, &candidates);
        if let Some(successor) = self
            .nodes
            .iter()
            .position(|node| Some(node.id) == successor)
        {
            self.env
                .log(|| format!("n{index} hands leadership to n{successor}"));
            self.env.counts.handovers += 1;
            self.elect(successor);
        }
    }

    fn check_site(&mut self, index: usize) {
        let own_status = self.status_of(index, self.nodes[index].id);
        let node = &mut self.nodes[index];
        let session = node.process.lease.session();
        let checks = &mut node.process.checks;
        checks.peers.insert(node.id, own_status);
        checks.site_check.check(
            &node.replica,
            node.id,
            session,
            &checks.peers,
            &checks.requested_by.keys().copied().collect(),
        );
        let Some(session) = session.filter(|_| {
            node.process.is_leader && self.env.config.mutation != Some(Mutation::NoHealthAlarms)
        }) else {
            return;
        };
        let reports = checks.site_check.changes(&node.replica, &checks.peers);
        if !reports.is_empty() {
            node.propose_once(
                &mut self.env,
                LogCommand::Alarm(AlarmCommand::ReportSystem {
                    node: node.id,
                    session,
                    reports,
                }),
            );
        }
    }
}

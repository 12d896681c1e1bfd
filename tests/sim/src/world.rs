//! The simulated world: owns all components, dispatches events, and models leader election and
//! replication.

use crate::RunOptions;
use crate::client::{Client, DesiredState};
use crate::clock::SimTime;
use crate::config::SimConfig;
use crate::env::Env;
use crate::event::{
    DeviceRequest, DeviceResponse, Event, NodeEvent, Proposal, ProposalOutcome, Purpose,
};
use crate::fault::FaultEvent;
use crate::field::Field;
use crate::half_alive::{HalfAlive, HalfAliveKind};
use crate::log::Log;
use crate::network::Network;
use crate::node::Node;
use crate::observation::{Observation, WriteRecord};
use crate::plant::Plant;
use crate::rng::SimRng;
use crate::trace::Trace;
use labkeeper_machine::{LogCommand, Reply};
use std::sync::Arc;
use std::time::Duration;

/// The interval of the consensus model's periodic tick.
const TICK: Duration = Duration::from_millis(50);
/// The connections over a flapping link survive its outages, and TCP retransmits after this time at
/// the earliest.
const RETRANSMIT_AFTER: Duration = Duration::from_millis(200);
/// The number of clients that submit setpoints.
const CLIENTS: usize = 2;

/// The complete state of one run.
#[derive(Debug)]
pub struct World {
    /// The state that all components share.
    pub env: Env,
    pub plant: Arc<Plant>,
    pub nodes: Vec<Node>,
    /// The replicated log.
    pub log: Log,
    /// The links between nodes.
    pub network: Network,
    /// The devices.
    pub field: Field,
    /// The active faults that leave nodes half alive.
    pub(crate) half_alive: Vec<HalfAlive>,
    pub(crate) clients: Vec<Client>,
    /// The state that the operator works towards.
    pub(crate) desired: DesiredState,
    /// The time since which no leader has had a majority, and the election timeout.
    pub(crate) leaderless: Option<(SimTime, Duration)>,
    /// Whether a slow leadership transfer is in progress. The leader refuses all proposals until
    /// another node is elected.
    pub(crate) is_transferring: bool,
}

impl World {
    /// Creates the initial world of a seed.
    pub fn new(seed: u64, options: RunOptions, trace: Trace) -> Self {
        let mut rng = SimRng::new(seed);
        let config = SimConfig::draw(seed, options, &mut rng);
        let plant = Arc::new(Plant::new(&config));
        let mut env = Env::new(config, rng, trace);
        let clocks = env.config.clocks.clone();
        let mut nodes: Vec<Node> = clocks
            .into_iter()
            .enumerate()
            .map(|(index, clock)| Node::new(index, clock, &plant, &env))
            .collect();
        nodes.iter_mut().for_each(|node| node.poll_all(&mut env));
        env.after(Duration::ZERO, Event::Tick);
        let clients = (0..CLIENTS).map(Client::new).collect();
        (0..CLIENTS).for_each(|client| {
            env.at(
                SimTime::ms(1_000),
                Event::Client(client, crate::event::ClientEvent::NextRequest),
            )
        });
        env.at(SimTime::ms(2_000), Event::Operator);
        for index in 0..nodes.len() {
            let phase = env.rng.ms(0, 500);
            env.after(phase, Event::Health(index));
        }
        let first_fault_start = env.rng.ms(4_000, 5_000);
        if let Some(scenario) = options.scenario {
            env.after(
                first_fault_start + scenario.delay(),
                Event::Fault(FaultEvent::BeginScenario(scenario)),
            );
        } else {
            env.after(
                first_fault_start,
                Event::Fault(FaultEvent::BeginLastingFault),
            );
            env.at(
                env.config.random_faults_from,
                Event::Fault(FaultEvent::InjectRandom),
            );
            let faults_until = env.config.random_faults_until;
            env.at(faults_until, Event::Fault(FaultEvent::FaultsEnded));
        }
        let network = Network::new(nodes.len());
        let field = Field::new(&plant);
        let log = Log::new(plant.initial_state.clone());
        let desired = DesiredState {
            site: plant.initial_site.clone(),
            ..DesiredState::default()
        };
        Self {
            env,
            nodes,
            log,
            network,
            field,
            half_alive: vec![],
            clients,
            desired,
            plant,
            leaderless: None,
            is_transferring: false,
        }
    }

    /// Dispatches an event.
    pub(crate) fn handle(&mut self, event: Event) {
        match event {
            Event::Node(index, incarnation, event) => self.deliver(index, incarnation, event),
            Event::Propose(proposal) => self.route(proposal),
            Event::ProposalArrives(to, proposal) => self.receive_proposal(to, proposal),
            Event::Commit(term) => self.commit(term),
            Event::RequestArrives(request) => self.deliver_to_device(request),
            Event::Tick => self.tick(),
            Event::Health(index) => self.check_health(index),
            Event::Fault(fault) => self.handle_fault_event(fault),
            Event::Client(client, event) => self.handle_client_event(client, event),
            Event::Operator => self.run_operator(),
        }
    }

    fn deliver(&mut self, index: usize, incarnation: u32, event: NodeEvent) {
        // A node that the leader cannot reach receives no new entries.
        if matches!(event, NodeEvent::Apply) && !self.receive(index) {
            self.nodes[index].process.is_apply_due = false;
            return;
        }
        self.nodes[index].deliver(&mut self.env, &self.log, incarnation, event);
    }

    /// Gives a node the committed entries, if the leader reaches it. Returns whether it can apply
    /// them.
    fn receive(&mut self, index: usize) -> bool {
        if !self.is_reached_by_leader(index) {
            return false;
        }
        let sync_time = self.sync_time(index);
        let storage = &mut self.nodes[index].process.storage;
        storage.received = self.log.reference().applied();
        storage.advance(self.env.now, sync_time);
        !self.has_fault(index, HalfAliveKind::CannotApply)
    }

    /// Returns whether a node stores and acknowledges the entries that a leader sends.
    pub(crate) fn acknowledges(&self, leader: usize, index: usize) -> bool {
        self.nodes[index].is_running()
            && self.network.linked(leader, index)
            && self.may_call(leader, index)
            && !self.has_fault(index, HalfAliveKind::HungDisk)
    }

    /// Returns whether a node can win an election. A candidate must be able to store its vote, and
    /// must have the latest entries. A node behind an inbound firewall has not received them.
    pub(crate) fn can_be_elected(&self, index: usize) -> bool {
        self.has_majority(index)
            && !self.has_fault(index, HalfAliveKind::HungDisk)
            && !self.has_fault(index, HalfAliveKind::Inbound)
    }

    /// Returns whether a majority acknowledges this node's entries, so that it can commit.
    pub fn has_majority(&self, index: usize) -> bool {
        let acknowledging = (0..self.nodes.len()).filter(|other| self.acknowledges(index, *other));
        self.nodes[index].is_running() && acknowledging.count() * 2 > self.nodes.len()
    }

    fn is_reached_by_leader(&self, index: usize) -> bool {
        let (Some(leader), _) = self.log.leader() else {
            return index == 0;
        };
        self.nodes[leader].is_running()
            && self.network.passes(leader, index)
            && self.may_call(leader, index)
    }

    /// Sends a proposal to the node that the proposer believes is the leader.
    fn route(&mut self, proposal: Proposal) {
        let from = proposal.from;
        let is_stable = self.env.is_stable();
        let Some(to) = self.nodes[from].process.leader_hint else {
            return self.reply_not_leader(&proposal, Duration::from_millis(20));
        };
        if !self.network.passes(from, to) && (self.is_flapping(from) || self.is_flapping(to)) {
            return self.env.after(RETRANSMIT_AFTER, Event::Propose(proposal));
        }
        if let Some(after) = self.network.delay(from, to, is_stable, &mut self.env.rng) {
            self.env.after(after, Event::ProposalArrives(to, proposal));
        }
    }

    fn receive_proposal(&mut self, to: usize, proposal: Proposal) {
        if self.nodes[to].is_dead()
            || !self.network.passes(proposal.from, to)
            || !self.may_call(proposal.from, to)
        {
            return;
        }
        if self.nodes[to].is_frozen() {
            return self.env.after(TICK, Event::ProposalArrives(to, proposal));
        }
        let (leader, term) = self.log.leader();
        if leader == Some(to) && !self.is_transferring {
            let now = self.env.now;
            let is_stable = self.env.is_stable();
            let wall = self.nodes[to].clock.wall(now);
            if let Some(due) = self
                .log
                .append(proposal, wall, now, is_stable, &mut self.env.rng)
            {
                self.env.at(due, Event::Commit(term));
            }
            self.replicate_pending(to);
        } else if (self.is_transferring || !self.nodes[to].process.is_leader)
            && let Some(after) =
                self.network
                    .delay(to, proposal.from, self.env.is_stable(), &mut self.env.rng)
        {
            self.reply_not_leader(&proposal, after);
        }
    }

    /// Replicates the pending entries to every running node that the leader reaches.
    fn replicate_pending(&mut self, leader: usize) {
        let reached = (0..self.nodes.len())
            .filter(|to| self.nodes[*to].is_running() && self.is_reached_by_leader(*to));
        let reached = reached.fold(0, |bits, to| bits | 1 << to);
        self.log.replicate(if self.nodes[leader].is_running() {
            reached
        } else {
            0
        });
    }

    fn reply_not_leader(&mut self, proposal: &Proposal, after: Duration) {
        let response =
            NodeEvent::ProposalResponse(proposal.proposal_id, ProposalOutcome::NotLeader);
        self.env.after(
            after,
            Event::Node(proposal.from, proposal.incarnation, response),
        );
    }

    fn commit(&mut self, term: u64) {
        let (Some(leader), current) = self.log.leader() else {
            return;
        };
        if term != current {
            return;
        }
        if !self.has_majority(leader) {
            return self.env.after(TICK, Event::Commit(term));
        }
        if let Some(due) = self.log.commit(self.env.now, &self.env.config) {
            self.env.at(due, Event::Commit(term));
        }
        self.announce_commit(leader);
    }

    /// Sends the response for the newest entry to its proposer, and notifies the replicas of the
    /// commit.
    fn announce_commit(&mut self, leader: usize) {
        let Some(entry) = self.log.newest() else {
            return;
        };
        let can_respond = !self.has_fault(leader, HalfAliveKind::CannotApply);
        let env = &mut self.env;
        env.log(|| format!("commit {} {}", entry.stamp.index, summarize(&entry.command)));
        env.counts.entries += 1;
        env.counts.expiries += u64::from(entry.applied.reply == Ok(Reply::Expired { ended: true }));
        env.observations.push(Observation::Committed);
        let from = entry.from;
        let incarnation = entry.incarnation;
        let response = NodeEvent::ProposalResponse(
            entry.proposal_id,
            ProposalOutcome::Applied(entry.stamp.index, entry.applied.reply.clone()),
        );
        if let Some(after) = self
            .network
            .delay(leader, from, env.is_stable(), &mut env.rng)
            .filter(|_| can_respond)
        {
            env.after(after, Event::Node(from, incarnation, response));
        }
        for index in 0..self.nodes.len() {
            let lag = if index == leader {
                self.env.rng.us(50, 2_000)
            } else {
                self.env.rng.us(300, 15_000)
            };
            self.schedule_apply(index, lag);
        }
    }

    /// Schedules a node to apply the committed entries after `lag`, or occasionally much later.
    fn schedule_apply(&mut self, index: usize, lag: Duration) {
        let is_stable = self.env.is_stable();
        if self.nodes[index].process.is_apply_due
            || !self.nodes[index].is_running()
            || !self.is_reached_by_leader(index)
        {
            return;
        }
        let lag = if !is_stable && self.env.rng.permille(10) {
            self.env.rng.ms(50, 1_500)
        } else {
            lag
        };
        self.nodes[index].process.is_apply_due = true;
        self.env.after(
            lag,
            Event::Node(index, self.nodes[index].incarnation, NodeEvent::Apply),
        );
    }

    /// Delivers a request to its device and schedules the response. The request may be lost, and
    /// the response may be lost or late.
    fn deliver_to_device(&mut self, request: Box<DeviceRequest>) {
        let is_new_connection = matches!(request.op.purpose, Purpose::Connect | Purpose::Probe);
        let cannot_connect =
            is_new_connection && self.has_fault(request.node, HalfAliveKind::NoFiles);
        let node = request.node;
        let device = request.op.device;
        let env = &mut self.env;
        let respond = |env: &mut Env, at: SimTime, request: Box<DeviceRequest>, response| {
            env.at(
                at,
                Event::Node(
                    request.node,
                    request.incarnation,
                    NodeEvent::DeviceResponse(request, response),
                ),
            );
        };
        let timeout_at = request.sent.after(env.config.t_io);
        if cannot_connect
            || !self.field.reaches(node, device)
            || (!env.is_stable() && env.rng.permille(5))
        {
            return respond(env, timeout_at, request, DeviceResponse::Timeout);
        }
        let response = self.field.execute(&request, env.now);
        observe_request(env, &request, &response);
        let at = env.now.after(env.rng.us(300, 10_000));
        if at > timeout_at || (!env.is_stable() && env.rng.permille(10)) {
            respond(env, timeout_at, request, DeviceResponse::Timeout);
        } else {
            respond(env, at, request, response);
        }
    }

    /// Runs elections, announces the leader, and lets lagging replicas catch up.
    fn tick(&mut self) {
        self.env.after(TICK, Event::Tick);
        self.elect_if_leaderless();
        for index in 0..self.nodes.len() {
            let sync_time = self.sync_time(index);
            self.nodes[index]
                .process
                .storage
                .advance(self.env.now, sync_time);
        }
        let (Some(leader), term) = self.log.leader() else {
            return;
        };
        self.replicate_pending(leader);
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.term < term
                && self.nodes[index].is_running()
                && self.is_reached_by_leader(index)
            {
                let after = self.env.rng.us(100, 5_000);
                self.env.after(
                    after,
                    Event::Node(
                        index,
                        self.nodes[index].incarnation,
                        NodeEvent::Leader(leader, term),
                    ),
                );
            }
            if self.nodes[index].replica.applied() < self.log.reference().applied() {
                let lag = self.env.rng.us(300, 15_000);
                self.schedule_apply(index, lag);
            }
        }
    }

    fn elect_if_leaderless(&mut self) {
        let (leader, _) = self.log.leader();
        if !self.is_transferring && leader.is_some_and(|leader| self.has_majority(leader)) {
            self.leaderless = None;
            return;
        }
        let (timeout_min, timeout_max) = self.env.config.election_timeout_ms;
        let timeout = self.env.rng.ms(timeout_min, timeout_max);
        let (since, timeout) = *self.leaderless.get_or_insert((self.env.now, timeout));
        if self.env.now.since(since) >= timeout {
            let electable: Vec<usize> = (0..self.nodes.len())
                .filter(|index| Some(*index) != leader && self.can_be_elected(*index))
                .collect();
            if !electable.is_empty() {
                let next = *self.env.rng.pick(&electable);
                self.elect(next);
            }
        }
    }

    /// Makes `leader` the leader of a new term.
    pub(crate) fn elect(&mut self, leader: usize) {
        self.log.elect(leader, &mut self.env.rng);
        self.leaderless = None;
        self.is_transferring = false;
        let (_, term) = self.log.leader();
        self.env.log(|| format!("n{leader} leads in term {term}"));
        self.env.counts.elections += 1;
        if let Some(due) = self.log.next_due(self.env.now) {
            self.env.at(due, Event::Commit(term));
        }
        let incarnation = self.nodes[leader].incarnation;
        self.deliver(leader, incarnation, NodeEvent::Leader(leader, term));
        let lag = self.env.rng.ms(0, 50);
        self.schedule_apply(leader, lag);
    }
}

/// Records the effect of a device request as observations for the invariants.
fn observe_request(env: &mut Env, request: &DeviceRequest, response: &DeviceResponse) {
    let node = request.node;
    let incarnation = request.incarnation;
    let epoch = request.op.epoch;
    let device = request.op.device;
    let command = match &request.op.purpose {
        Purpose::FirstReading => {
            return env.observations.push(Observation::FirstReading {
                device,
                node,
                incarnation,
                epoch,
            });
        }
        Purpose::Claim if matches!(response, DeviceResponse::Done) => {
            return env
                .observations
                .push(Observation::FenceClaimed { device, epoch });
        }
        Purpose::ReadOnlyPoll => {
            env.counts.read_only_polls += 1;
            return env
                .observations
                .push(Observation::NonOwnerConnected { device, node });
        }
        Purpose::Connect
        | Purpose::Claim
        | Purpose::Poll
        | Purpose::Probe
        | Purpose::JobReading(..) => return,
        Purpose::JobWrite(id) => Some(*id),
        Purpose::Policy(..) | Purpose::GoSafe | Purpose::Heartbeat => None,
    };
    if matches!(response, DeviceResponse::Refused) {
        env.counts.refused += 1;
        return env.log(|| format!("d{device} refuses n{node} under epoch {epoch}"));
    }
    if request.write.is_some() {
        env.log(|| {
            format!(
                "d{device} accepts {:?} from n{node} under epoch {epoch}",
                request.write
            )
        });
    }
    env.counts.writes += 1;
    let value = request.write.as_ref().map(|write| write.1.clone());
    let DeviceRequest {
        session,
        checked,
        wall,
        sent,
        ..
    } = *request;
    let effective = env.now;
    env.observations.push(Observation::Wrote(WriteRecord {
        device,
        node,
        incarnation,
        session,
        epoch,
        checked,
        wall,
        sent,
        effective,
        command,
        value,
    }));
}

/// Formats a command for the trace, truncated to 600 characters.
fn summarize(command: &LogCommand) -> String {
    let text = format!("{command:?}");
    text.chars().take(600).collect()
}

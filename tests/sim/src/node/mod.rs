//! A simulated node: its clocks, its replica, and a process that can run, freeze and exit. All
//! decisions come from the product's ownership logic. This module only connects that logic to the
//! simulated world, as the product's I/O code does to the real one.
//!
//! ```text
//!            kill, stop                start: new incarnation, empty process state, same replica
//!   running -----------> dead ---------------------------------------------------> running
//!      |  ^
//!      +--+ freeze, unfreeze: the events queued in between are delivered at once, in random order
//! ```

mod background;
mod device_io;
mod jobs;
mod outbox;
mod process;
mod reach;
mod read_only;
mod segment;
mod storage;

pub(crate) use process::Process;
pub(crate) use segment::OwnedSegment;

use crate::clock::{Clock, SimTime};
use crate::env::Env;
use crate::event::{Event, Incarnation, NodeEvent, Purpose};
use crate::log::Log;
use crate::observation::Observation;
use crate::plant::Plant;
use labkeeper_machine::{Effect, LogCommand, Machine};
use labkeeper_model::{NodeId, Timestamp};
use labkeeper_ownership::Moment;
use std::sync::Arc;

#[derive(Debug)]
pub struct Node {
    /// Its index in the world's list of nodes.
    pub index: usize,
    /// Its node id in the site.
    pub id: NodeId,
    pub clock: Clock,
    /// The number of times that it was started.
    pub incarnation: Incarnation,
    /// Its copy of the replicated state, which may lag behind the log.
    pub replica: Machine,
    /// Its replica at the time of the latest disk copy.
    disk_copy: Option<Machine>,
    pub(crate) state: ProcessState,
    pub(crate) process: Process,
    pub(crate) plant: Arc<Plant>,
}

/// The state of a node's process.
#[derive(Debug)]
pub(crate) enum ProcessState {
    Running,
    Frozen {
        since: SimTime,
        waiting: Vec<NodeEvent>,
    },
    Dead,
}

impl Node {
    pub(crate) fn new(index: usize, clock: Clock, plant: &Arc<Plant>, env: &Env) -> Self {
        let process = Process::new(plant.nodes[index], &clock, env);
        let replica = plant.initial_state.clone();
        Self {
            index,
            id: plant.nodes[index],
            clock,
            incarnation: 1,
            replica,
            disk_copy: None,
            state: ProcessState::Running,
            process,
            plant: Arc::clone(plant),
        }
    }

    /// Returns whether its process is running.
    pub fn is_running(&self) -> bool {
        matches!(self.state, ProcessState::Running)
    }

    /// Returns whether its process is frozen.
    pub fn is_frozen(&self) -> bool {
        matches!(self.state, ProcessState::Frozen { .. })
    }

    /// Returns whether it has no process.
    pub fn is_dead(&self) -> bool {
        matches!(self.state, ProcessState::Dead)
    }

    /// Returns the current value of its boot clock.
    pub fn boot(&self, env: &Env) -> Moment {
        self.clock.boot(env.now)
    }

    /// Returns the current value of its wall clock.
    pub fn wall(&self, env: &Env) -> Timestamp {
        self.clock.wall(env.now)
    }

    /// Returns whether the node believes that it may control `segment` at true time `now`.
    pub fn believes_it_controls(&self, segment: usize, now: SimTime) -> bool {
        !self.is_dead()
            && self.process.owned.contains_key(&segment)
            && self.process.lease.may_write(self.clock.boot(now))
    }

    /// Delivers an event to the process. Events for an earlier incarnation are dropped.
    pub(crate) fn deliver(
        &mut self,
        env: &mut Env,
        log: &Log,
        incarnation: Incarnation,
        event: NodeEvent,
    ) {
        if incarnation != self.incarnation {
            return;
        }
        match &mut self.state {
            ProcessState::Dead => {}
            ProcessState::Frozen { waiting, .. } => waiting.push(event),
            ProcessState::Running => self.handle(env, log, event),
        }
    }

    /// Kills the process. Messages that it has already sent stay in flight.
    pub(crate) fn kill(&mut self, env: &mut Env) {
        env.log(|| format!("n{} is killed", self.index));
        env.counts.process_exits += 1;
        self.state = ProcessState::Dead;
    }

    /// Starts a new process on the disk of the previous one.
    pub(crate) fn start(&mut self, env: &mut Env) {
        self.incarnation += 1;
        env.log(|| format!("n{} starts incarnation {}", self.index, self.incarnation));
        self.replica = Machine::restore(self.replica.dump());
        self.state = ProcessState::Running;
        self.process = Process::new(self.id, &self.clock, env);
        self.poll_all(env);
    }

    pub(crate) fn copy_disk(&mut self) {
        self.disk_copy = Some(self.replica.clone());
    }

    /// Rolls the stopped node's disk back to its latest copy. The product would stop such a node
    /// once the rollback is detected. The simulation has no such detection, so the node receives
    /// the lost entries again.
    pub(crate) fn roll_back_disk(&mut self, env: &mut Env) {
        if let Some(copy) = self.disk_copy.take() {
            env.log(|| {
                format!(
                    "n{} is rolled back from entry {} to {}",
                    self.index,
                    self.replica.applied(),
                    copy.applied()
                )
            });
            env.counts.disk_rollbacks += 1;
            self.replica = copy;
        }
    }

    pub(crate) fn freeze(&mut self, env: &mut Env) {
        env.log(|| format!("n{} freezes", self.index));
        env.counts.freezes += 1;
        self.state = ProcessState::Frozen {
            since: env.now,
            waiting: vec![],
        };
    }

    pub(crate) fn unfreeze(&mut self, env: &mut Env) {
        let ProcessState::Frozen { since, waiting } = &mut self.state else {
            return;
        };
        let since = *since;
        let waiting = std::mem::take(waiting);
        self.state = ProcessState::Running;
        let frozen = env.now.since(since);
        env.log(|| format!("n{} resumes after {frozen:?}", self.index));
        for event in waiting {
            let after = env.rng.us(0, 2_000);
            env.after(after, Event::Node(self.index, self.incarnation, event));
        }
        env.observations.push(Observation::Unfrozen {
            node: self.index,
            frozen,
        });
    }

    fn handle(&mut self, env: &mut Env, log: &Log, event: NodeEvent) {
        let is_routine = self.is_routine(&event);
        match event {
            NodeEvent::Wake if self.process.wake_at != Some(env.now) => return,
            NodeEvent::Wake => self.process.wake_at = None,
            NodeEvent::Apply => self.apply(env, log),
            NodeEvent::Leader(leader, term) => self.handle_leader(env, leader, term),
            NodeEvent::ProposalResponse(proposal_id, outcome) => {
                self.handle_proposal_outcome(env, proposal_id, outcome)
            }
            NodeEvent::ProposalTimeout(proposal_id) => {
                self.handle_proposal_timeout(env, proposal_id)
            }
            NodeEvent::Send(request) => self.send(env, request),
            NodeEvent::DeviceResponse(request, response) => {
                self.handle_device_response(env, &request, response)
            }
            NodeEvent::RunDeviceOp(op) => self.run_device_op(env, op),
            NodeEvent::Submit(client, attempt, command) => {
                self.propose(env, outbox::ProposalKind::Client(client, attempt), command)
            }
        }
        if !is_routine || self.process.has_work(env.now) {
            self.poll_all(env);
        }
    }

    /// Returns whether an event needs no follow-up work beyond the hints that it sets. Most events
    /// are routine: entries that renew sessions, outgoing requests, heartbeat responses, and
    /// timeouts of proposals that were already answered.
    fn is_routine(&self, event: &NodeEvent) -> bool {
        match event {
            NodeEvent::Apply | NodeEvent::Send(_) => true,
            NodeEvent::RunDeviceOp(op) => matches!(op.purpose, Purpose::Heartbeat | Purpose::Poll),
            NodeEvent::DeviceResponse(request, _) => {
                matches!(request.op.purpose, Purpose::Heartbeat | Purpose::Poll)
            }
            NodeEvent::ProposalTimeout(proposal_id) => {
                !self.process.outbox.is_in_flight(*proposal_id)
            }
            _ => false,
        }
    }

    /// Applies the committed entries to the replica, and sets hints from their effects.
    fn apply(&mut self, env: &mut Env, log: &Log) {
        self.process.is_apply_due = false;
        let mut renewed = Vec::new();
        for entry in log.since(self.replica.applied()) {
            let applied = self
                .replica
                .apply(entry.stamp, LogCommand::clone(&entry.command));
            if applied != entry.applied {
                env.observations.push(Observation::Diverged {
                    node: self.index,
                    index: entry.stamp.index,
                });
            }
            for effect in applied.effects {
                match effect {
                    Effect::SessionRenewed { node } => renewed.push(node),
                    Effect::SessionChanged { node } => {
                        renewed.push(node);
                        self.process.hints.assignments = true;
                    }
                    Effect::OwnershipChanged { .. } | Effect::SiteChanged => {
                        self.process.hints.assignments = true
                    }
                    Effect::CommandChanged { .. } | Effect::TagChanged { .. } => {
                        self.process.hints.jobs = true
                    }
                    _ => {}
                }
            }
        }
        if !renewed.is_empty() {
            let now = self.boot(env);
            self.process
                .timers
                .handle_view(self.replica.sessions(), &renewed, now);
        }
    }

    fn handle_leader(&mut self, env: &mut Env, leader: usize, term: u64) {
        let process = &mut self.process;
        if term <= process.term {
            return;
        }
        process.term = term;
        process.leader_hint = Some(leader);
        process.is_leader = leader == self.index;
        let now = self.clock.boot(env.now);
        process
            .timers
            .handle_leadership(process.is_leader, term, now);
        process
            .timers
            .handle_view(self.replica.sessions(), &[], now);
    }
}

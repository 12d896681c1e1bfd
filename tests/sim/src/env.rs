//! The state that all parts of the simulation share: the time, the event queue, the random number
//! generator, the trace and the observations for the invariants.

use crate::clock::SimTime;
use crate::config::SimConfig;
use crate::event::Event;
use crate::event_queue::EventQueue;
use crate::observation::Observation;
use crate::rng::SimRng;
use crate::trace::Trace;
use std::fmt::Display;
use std::time::Duration;

/// The shared part of a world.
#[derive(Debug)]
pub struct Env {
    /// True time.
    pub now: SimTime,
    /// The constants of this run.
    pub config: SimConfig,
    pub rng: SimRng,
    /// The observations that the invariants have not checked yet.
    pub observations: Vec<Observation>,
    /// Event counters. They show whether a run exercised enough behaviour.
    pub counts: Counts,
    trace: Trace,
    queue: EventQueue,
    last_id: u64,
}

/// How often each kind of event occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Entries committed.
    pub entries: u64,
    /// Segments granted to a different node than their previous owner.
    pub takeovers: u64,
    /// Sessions that expired because they were not renewed.
    pub expiries: u64,
    /// Writes that took effect.
    pub writes: u64,
    /// Setpoints acknowledged to clients.
    pub acknowledged: u64,
    /// Leaders elected.
    pub elections: u64,
    /// Processes killed or stopped.
    pub process_exits: u64,
    /// Nodes whose disk was rolled back to an older copy.
    pub disk_rollbacks: u64,
    /// Processes frozen.
    pub freezes: u64,
    /// Times that a node fenced itself because its lease or session ended.
    pub fences: u64,
    /// Writes that a device's fence refused.
    pub refused: u64,
    /// Reports about commands that came with a stale epoch.
    pub stale_reports: u64,
    /// Setpoints written by a takeover policy.
    pub policy_writes: u64,
    /// Read-only polls by nodes that could not control the device.
    pub read_only_polls: u64,
    /// Gray failures, which leave a node running but unable to do part of its work.
    pub half_alive: u64,
    /// Leadership transfers to a healthier node.
    pub handovers: u64,
}

impl Counts {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.entries += other.entries;
        self.takeovers += other.takeovers;
        self.expiries += other.expiries;
        self.writes += other.writes;
        self.acknowledged += other.acknowledged;
        self.elections += other.elections;
        self.process_exits += other.process_exits;
        self.disk_rollbacks += other.disk_rollbacks;
        self.freezes += other.freezes;
        self.fences += other.fences;
        self.refused += other.refused;
        self.stale_reports += other.stale_reports;
        self.policy_writes += other.policy_writes;
        self.read_only_polls += other.read_only_polls;
        self.half_alive += other.half_alive;
        self.handovers += other.handovers;
    }
}

impl Env {
    pub(crate) fn new(config: SimConfig, rng: SimRng, trace: Trace) -> Self {
        let now = SimTime::default();
        let queue = EventQueue::default();
        Self {
            now,
            config,
            rng,
            observations: vec![],
            counts: Counts::default(),
            trace,
            queue,
            last_id: 0,
        }
    }

    /// Schedules an event at the current time plus `after`.
    pub fn after(&mut self, after: Duration, event: Event) {
        self.at(self.now.after(after), event);
    }

    /// Schedules an event at time `at`. A time in the past is treated as the current time.
    pub fn at(&mut self, at: SimTime, event: Event) {
        self.queue.schedule(at.max(self.now), event);
    }

    /// Advances the time to the next event and returns it. Returns `None` if the run ends first.
    pub(crate) fn next(&mut self) -> Option<Event> {
        self.now = self.queue.next_at().filter(|at| *at <= self.config.end)?;
        self.queue.pop()
    }

    /// Returns a new unique id for a proposal, a client attempt or a segment instance.
    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns whether the run is outside the phase of random faults, message losses and long
    /// delays.
    pub fn is_stable(&self) -> bool {
        self.now < self.config.random_faults_from || self.now >= self.config.random_faults_until
    }

    /// Adds a line to the trace.
    pub fn log<T: Display>(&mut self, message: impl FnOnce() -> T) {
        self.trace.log(self.now, message);
    }

    pub(crate) fn trace(&self) -> &Trace {
        &self.trace
    }
}

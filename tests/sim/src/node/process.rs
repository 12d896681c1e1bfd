//! The in-memory state of a process, and the order in which it polls its components. All of this
//! state is lost when the process exits.

use super::storage::Storage;
use super::{Node, OwnedSegment};
use crate::clock::{Clock, SimTime};
use crate::env::Env;
use crate::event::{Event, NodeEvent};
use crate::health::HealthChecks;
use crate::lease::SimLease;
use crate::mutation::Mutation;
use crate::node::outbox::{Outbox, ProposalKind};
use crate::node::reach::Paths;
use crate::timers::ExpiryTimers;
use labkeeper_model::{Epoch, NodeId};
use labkeeper_ownership::lease::{Lease, LeaseAction};
use labkeeper_ownership::read_only::ReadOnlyPolling;
use labkeeper_ownership::{Moment, assignment};
use std::collections::BTreeMap;
use std::time::Duration;

/// The in-memory state of a process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) lease: SimLease,
    pub(crate) timers: ExpiryTimers,
    pub(crate) storage: Storage,
    pub(crate) checks: HealthChecks,
    /// The segments that it controls, by segment index.
    pub(crate) owned: BTreeMap<usize, OwnedSegment>,
    /// The segments that it polls read-only, with their epochs.
    pub(crate) read_only_segments: BTreeMap<usize, Epoch>,
    pub(crate) read_only: ReadOnlyPolling,
    pub(crate) paths: BTreeMap<usize, Paths>,
    /// When to update `paths` next.
    pub(crate) reach_at: Moment,
    pub(crate) outbox: Outbox,
    /// The newest term that it knows.
    pub(crate) term: u64,
    /// The node that it believes is the leader.
    pub(crate) leader_hint: Option<usize>,
    /// Whether it believes that it is the leader.
    pub(crate) is_leader: bool,
    /// The segments and epochs whose release was proposed. The value is true while the proposal has
    /// no response.
    pub(crate) released: BTreeMap<(usize, Epoch), bool>,
    /// Whether a planned stop is in progress: it releases everything and then exits.
    pub(crate) is_stopping: bool,
    pub(crate) hints: Hints,
    pub(crate) wake_at: Option<SimTime>,
    pub(crate) is_apply_due: bool,
    /// The time until which the writes of a crashed segment task may still take effect.
    pub(crate) orphaned_writes_until: Option<SimTime>,
    /// When to check everything again, regardless of hints.
    pub(crate) review_at: Moment,
    /// When its next timer is due.
    pub(crate) due_at: SimTime,
}

/// The components that may have work to do. These are only hints: all components are checked every
/// [`REVIEW_EVERY`] in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Hints {
    pub(crate) assignments: bool,
    pub(crate) jobs: bool,
}

impl Hints {
    const ALL: Self = Self {
        assignments: true,
        jobs: true,
    };
}

/// How often the process checks all components without a hint, as the product does.
const REVIEW_EVERY: Duration = Duration::from_secs(1);

impl Process {
    pub(crate) fn new(id: NodeId, clock: &Clock, env: &Env) -> Self {
        let config = &env.config;
        let now = clock.boot(env.now);
        let lease = Lease::new(id, config.terms, config.t_io, now);
        Self {
            lease: SimLease::new(lease, config.t_io, config.mutation),
            timers: ExpiryTimers::new(config.mutation),
            storage: Storage::default(),
            checks: HealthChecks::new(config.terms.lease),
            owned: BTreeMap::new(),
            read_only_segments: BTreeMap::new(),
            read_only: ReadOnlyPolling::new(config.terms, now),
            paths: BTreeMap::new(),
            reach_at: now,
            outbox: Outbox::default(),
            term: 0,
            leader_hint: None,
            is_leader: false,
            released: BTreeMap::new(),
            is_stopping: false,
            hints: Hints::ALL,
            wake_at: None,
            is_apply_due: false,
            orphaned_writes_until: None,
            review_at: now,
            due_at: env.now,
        }
    }

    /// Returns whether the process has work after a routine event, which is the case if a timer is
    /// due or a hint is set. A process without a session always has work, because it may start
    /// read-only polling at any time. A stopping process also always has work, because it waits for
    /// its writes in flight.
    pub(crate) fn has_work(&self, now: SimTime) -> bool {
        now >= self.due_at
            || self.hints != Hints::default()
            || self.is_stopping
            || self.lease.session().is_none()
    }
}

impl Node {
    /// Polls every component once, and schedules the next wake-up.
    pub(crate) fn poll_all(&mut self, env: &mut Env) {
        let now = self.boot(env);
        if now >= self.process.review_at {
            self.process.review_at = now.saturating_add(REVIEW_EVERY);
            self.process.hints = Hints::ALL;
        }
        if self
            .process
            .orphaned_writes_until
            .is_some_and(|at| env.now >= at)
        {
            self.process.orphaned_writes_until = None;
            self.process.hints.assignments = true;
        }
        self.poll_lease(env);
        self.poll_timers(env);
        self.poll_assignments(env);
        self.update_read_only_polling(env);
        self.poll_takeovers(env);
        self.poll_reach(env);
        self.poll_jobs(env);
        self.poll_stop(env);
        self.flush(env);
        self.schedule_wake(env);
    }

    fn poll_lease(&mut self, env: &mut Env) {
        let now = self.boot(env);
        self.process
            .lease
            .handle_progress(self.process.storage.stored, self.replica.applied());
        if let Some(newest) = self.replica.session(self.id) {
            let fence = self.process.lease.handle_view(newest.id, newest.alive, now);
            fence
                .into_iter()
                .for_each(|action| self.execute_lease_action(env, action));
        }
        while let Some(action) = self.process.lease.handle_timeout(now) {
            self.execute_lease_action(env, action);
        }
    }

    /// Executes an action that the lease requested.
    pub(crate) fn execute_lease_action(&mut self, env: &mut Env, action: LeaseAction) {
        let now = self.boot(env);
        let command = Lease::new(self.id, env.config.terms, env.config.t_io, now).command(action);
        match action {
            LeaseAction::Open { .. } => {
                env.log(|| format!("n{} requests a session", self.index));
                command
                    .into_iter()
                    .for_each(|command| self.propose(env, ProposalKind::Open(now), command));
            }
            LeaseAction::Renew { seq, .. } => command
                .into_iter()
                .for_each(|command| self.propose(env, ProposalKind::Renew(seq), command)),
            LeaseAction::GoSafe => self.go_safe(env),
            LeaseAction::Fence { reason } => {
                env.log(|| format!("n{} is fenced: {reason}", self.index));
                env.counts.fences += 1;
                self.process.owned.clear();
                self.process.hints.assignments = true;
            }
        }
    }

    fn poll_assignments(&mut self, env: &mut Env) {
        if !std::mem::take(&mut self.process.hints.assignments) || self.process.is_stopping {
            return;
        }
        let assignments =
            assignment::assignments(&self.replica, self.id, self.process.lease.session());
        for (index, owned) in &mut self.process.owned {
            // A successor may be withdrawn before the release was proposed.
            let assignment = assignments.get(&self.plant.segments[*index]);
            owned.is_releasing = assignment
                .is_some_and(|assignment| assignment.mode == assignment::AssignmentMode::HandOver);
        }
        let plant = std::sync::Arc::clone(&self.plant);
        self.process.released.retain(|(index, epoch), _| {
            assignments
                .get(&plant.segments[*index])
                .is_some_and(|assignment| assignment.epoch == *epoch)
        });
        let released = self.process.released.clone();
        let is_binding = env.config.mutation != Some(Mutation::TakeReleaseBack);
        let was_released = |segment: &str, epoch: Epoch| {
            is_binding && released.contains_key(&(plant.segment(segment), epoch))
        };
        let owned_epochs = self
            .process
            .owned
            .iter()
            .map(|(index, owned)| (self.plant.segments[*index].clone(), owned.epoch))
            .collect();
        for step in assignment::steps(&assignments, &owned_epochs, was_released) {
            match step {
                assignment::Step::Disconnect { segment, epoch } => {
                    self.stop_controlling(env, self.plant.segment(&segment), epoch)
                }
                assignment::Step::TakeOver { segment, epoch } => {
                    self.begin_takeover(env, self.plant.segment(&segment), epoch)
                }
                assignment::Step::Release { segment, epoch } => {
                    self.release(env, self.plant.segment(&segment), epoch)
                }
            }
        }
    }

    /// Completes a planned stop once no write is in flight.
    fn poll_stop(&mut self, env: &mut Env) {
        if !self.process.is_stopping
            || (0..self.plant.segments.len())
                .any(|segment| !self.has_no_writes_in_flight(env, segment))
        {
            return;
        }
        self.process.owned.clear();
        if let Some(session) = self.process.lease.close() {
            let node = self.id;
            self.propose(
                env,
                ProposalKind::End,
                labkeeper_machine::LogCommand::EndSession { node, session },
            );
        }
    }

    fn schedule_wake(&mut self, env: &mut Env) {
        let process = &self.process;
        let timeouts = [
            process.lease.poll_timeout(),
            process.timers.poll_timeout(),
            Some(process.reach_at),
        ];
        let segments = process
            .owned
            .values()
            .filter_map(OwnedSegment::poll_timeout);
        let due = timeouts
            .into_iter()
            .flatten()
            .chain(segments)
            .chain([process.review_at])
            .min();
        let Some(due) = due
            .map(|due| self.clock.true_time_of(due))
            .into_iter()
            .chain(process.orphaned_writes_until)
            .min()
        else {
            return;
        };
        self.process.due_at = due;
        let due = due.max(env.now);
        if self
            .process
            .wake_at
            .is_none_or(|at| at > due.after(Duration::from_millis(1)))
        {
            // A real task runs slightly after its timer expires.
            let at = due.after(env.rng.us(10, 1_000));
            self.process.wake_at = Some(at);
            env.at(
                at,
                Event::Node(self.index, self.incarnation, NodeEvent::Wake),
            );
        }
    }
}

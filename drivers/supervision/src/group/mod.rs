//! The state machine for the children of one supervisor. It decides which of them run, and in which
//! order they start and stop. Does no I/O.
//!
//! The supervisor's async shell (`tree.rs`) reports events (`ready`, `ended`, `tick` and user
//! commands), and executes the effects that [`Group::next_effect`] returns. In between,
//! [`Group::advance`] acts only on the current state, regardless of how that state was reached:
//!
//! ```text
//!   group stop?    ──yes──► the last affected child that is alive is asked to stop; nothing else until it has exited
//!      │ no                 (the group stop is complete when no affected child is alive)
//!      ▼
//!   shutting down? ──yes──► done
//!      │ no
//!      ▼
//!   the first child in the queue is started, unless a child that it waits for blocks it
//! ```
//!
//! A *group stop* stops all children from one key onwards, in reverse order. While it runs, it may
//! be extended to earlier children, a child may crash, or a user may send a command. Each of these
//! only changes the state that the next `advance` sees.
//!
//! This module uses no tasks and no clock. `decide.rs` contains the restart policy.

mod transitions;

use crate::decide::Scope;
use crate::exit::Reason;
use crate::intensity::RestartWindow;
use crate::member::{AfterStop, Member, Phase, SharedSpec};
use crate::spec::{Strategy, SupervisorSpec};
use crate::status::State;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A child's position in the start order. Keys are never reused.
pub(crate) type Key = u64;

/// How long an aborted child may take to exit. It is dropped at its next await point, which is
/// microseconds later unless it blocks its thread. One second is long enough for a loaded host, and
/// short enough for a user who waits while each blocked child times out.
pub(crate) const ABORT_GRACE: Duration = Duration::from_secs(1);

/// An instruction from the group to the shell.
#[derive(Clone, Debug)]
pub(crate) enum Effect {
    /// Spawn a task for the child's current generation.
    Spawn(Key),
    /// Ask the child to stop.
    Cancel(Key),
    /// Abort the child's task.
    Abort(Key),
    /// The child's state has changed.
    StateChanged(Key),
    /// The child's restart count has changed.
    RestartCountChanged(Key),
    /// An incarnation has exited, with this generation and reason.
    Ended(Key, u64, Reason),
    /// The child was aborted but has not exited, because it blocks its thread.
    Stuck(Key),
    /// The child has been removed from the tree.
    Removed(Key),
}

/// The reason why a group shuts down.
#[derive(Clone, Debug)]
pub(crate) enum ShutdownReason {
    /// The supervisor was asked to stop.
    Requested,
    /// A child failed too often.
    GaveUp {
        child: Arc<str>,
        reason: Reason,
        restarts: usize,
    },
}

/// The children of one supervisor.
pub(crate) struct Group {
    strategy: Strategy,
    intensity: u32,
    period: Duration,
    members: BTreeMap<Key, Member>,
    next_key: Key,
    /// The children that have a task and that a group stop waits for. Stuck children are excluded.
    alive: BTreeSet<Key>,
    /// The stopped children that wait to be started, in start order.
    queue: BTreeSet<Key>,
    /// The children that some queued children must wait for, because they are not ready, have
    /// failed or are quarantined.
    blockers: BTreeSet<Key>,
    timers: BTreeSet<(Instant, Key)>,
    /// The first key of the current group stop. All children from this key onwards must stop before
    /// any child is started.
    stop_from: Option<Key>,
    shutdown_reason: Option<ShutdownReason>,
    /// The restart window shared by all escalating children.
    window: RestartWindow,
    /// The effects that the shell has not executed yet. The shell drains them after each call, so
    /// there are at most a few per child.
    effects: VecDeque<Effect>,
}

/// Events from the shell.
impl Group {
    /// Creates a group with the initial children, whose keys count from zero. Each child waits
    /// until the previous one is ready. With `OneForOne`, it waits only until the previous child's
    /// first incarnation is ready or has exited.
    pub(crate) fn new(spec: &Arc<SupervisorSpec>, now: Instant) -> Self {
        let initial =
            (0..spec.children.len()).map(|index| SharedSpec::Initial(Arc::clone(spec), index));
        let members: BTreeMap<_, _> = (Key::MIN..)
            .zip(initial.map(|child| Member::new(child, now)))
            .collect();
        let queue: BTreeSet<_> = members.keys().copied().collect();
        let (alive, blockers, timers, window, effects) = Default::default();
        let SupervisorSpec {
            strategy,
            intensity,
            period,
            ..
        } = **spec;
        let next_key = members.len() as Key;
        let stop_from = None;
        let shutdown_reason = None;

        let mut group = Self {
            strategy,
            intensity,
            period,
            members,
            next_key,
            alive,
            queue,
            blockers,
            timers,
            stop_from,
            shutdown_reason,
            window,
            effects,
        };

        group.advance(now);
        group
    }

    /// Adds a child at run time, under [`Self::next_key`]. It waits only for the children that it
    /// depends on.
    pub(crate) fn add(&mut self, spec: SharedSpec, now: Instant) {
        let key = self.next_key;
        self.next_key += 1;
        self.members.insert(key, Member::new(spec, now));
        self.apply_after_stop(key, AfterStop::Start, now);
        self.advance(now);
    }

    /// Handles a child's report that it is ready.
    pub(crate) fn ready(&mut self, key: Key, generation: u64, now: Instant) {
        let Some(member) = self.members.get(&key) else {
            return;
        };
        if member.generation != generation || !matches!(member.phase, Phase::Starting) {
            return;
        }

        let due = member
            .spec
            .hang_after
            .and_then(|hang_after| now.checked_add(hang_after));
        self.set_phase(key, Phase::Running, due);
        self.blockers.remove(&key);
        self.advance(now);
    }

    /// Handles the exit of an incarnation, which has been fully dropped. A stale report is ignored.
    /// `jitter` is a random number from 0 to 1.
    pub(crate) fn ended(
        &mut self,
        key: Key,
        generation: u64,
        reason: Reason,
        now: Instant,
        jitter: f64,
    ) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };
        if member.generation != generation || !member.phase.is_alive() {
            return;
        }

        let after_stop = member.after_stop.take();
        let reason = match &mut member.phase {
            // The supervisor stopped the child because of this failure, so the failure is reported
            // as the reason.
            Phase::Stopping {
                failure: Some(failure),
                ..
            } => failure.clone(),
            _ => reason,
        };

        self.alive.remove(&key);
        if self.strategy == Strategy::OneForOne {
            self.blockers.remove(&key);
        }
        self.effects
            .push_back(Effect::Ended(key, generation, reason.clone()));

        match after_stop {
            Some(AfterStop::Remove) => self.apply_after_stop(key, AfterStop::Remove, now),
            _ if self.shutdown_reason.is_some() => {
                self.apply_after_stop(key, AfterStop::StayStopped, now)
            }
            Some(after_stop) => self.apply_after_stop(key, after_stop, now),
            None => self.apply_restart_policy(key, reason, now, jitter),
        }

        self.advance(now);
    }

    /// Handles expired timers. `progress` returns when a child last reported progress.
    pub(crate) fn tick(&mut self, now: Instant, progress: impl Fn(Key) -> Option<Instant>) {
        while let Some((at, key)) = self.timers.first().copied()
            && at <= now
        {
            self.timers.pop_first();
            self.handle_timeout(key, progress(key), now);
        }
        self.advance(now);
    }

    /// Handles a request to stop the supervisor.
    pub(crate) fn shutdown(&mut self, now: Instant) {
        self.begin_shutdown(ShutdownReason::Requested);
        self.advance(now);
    }
}

/// User commands. The key must belong to a member.
impl Group {
    /// Stops a child and removes it. Its siblings are not affected.
    pub(crate) fn stop(&mut self, key: Key, now: Instant) {
        self.stop_then(key, AfterStop::Remove, Scope::One, now);
    }

    /// Restarts a child and its dependents, and resets the child's failure count. Also works on a
    /// quarantined or finished child.
    pub(crate) fn restart(&mut self, key: Key, now: Instant) {
        if let Some(member) = self.members.get_mut(&key) {
            member.reset_failures();
            self.effects.push_back(Effect::RestartCountChanged(key));
        }
        self.stop_then(key, AfterStop::Start, self.strategy.scope(), now);
    }

    /// Stops a child as if it had failed. Returns `false` if it is not starting or running.
    ///
    /// The child gets its full shutdown time. After an immediate abort, one of its threads might
    /// still be writing when the next incarnation starts.
    pub(crate) fn kill(&mut self, key: Key, reason: Arc<str>, now: Instant) -> bool {
        let Some(member) = self
            .member(key)
            .filter(|member| matches!(member.phase, Phase::Starting | Phase::Running))
        else {
            return false;
        };

        let due = now.checked_add(member.spec.shutdown);
        self.block(key);
        self.set_phase(
            key,
            Phase::Stopping {
                failure: Some(Reason::Failed(reason)),
                aborted: false,
            },
            due,
        );
        self.effects.push_back(Effect::Cancel(key));
        true
    }

    /// Stops a child and its dependents until a user restarts the child.
    pub(crate) fn quarantine(&mut self, key: Key, reason: Arc<str>, now: Instant) {
        if let Some(member) = self.members.get_mut(&key) {
            member.is_quarantine_automatic = false;
        }

        self.stop_then(
            key,
            AfterStop::Quarantine(reason),
            self.strategy.scope(),
            now,
        );
    }

    fn stop_then(&mut self, key: Key, after_stop: AfterStop, scope: Scope, now: Instant) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };

        let alive = member.phase.is_alive();
        let stopping = matches!(member.phase, Phase::Stopping { .. });
        if alive {
            member.after_stop = Some(after_stop);
        } else {
            self.apply_after_stop(key, after_stop, now);
        }

        match scope {
            Scope::One if alive && !stopping => self.request_stop(key, now),
            scope => self.stop_group(key, scope),
        }
        if alive && !self.alive.contains(&key) {
            self.mark_stuck(key);
        }

        self.advance(now);
    }
}

/// Queries from the shell.
impl Group {
    /// Returns the next effect. The shell must execute effects in this order.
    pub(crate) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the key that the next added child gets.
    pub(crate) const fn next_key(&self) -> Key {
        self.next_key
    }

    /// Returns when [`Self::tick`] must be called next.
    pub(crate) fn next_tick(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Returns whether all initial children have been started: no child is queued or blocking, and
    /// no group stop is in progress.
    pub(crate) fn is_settled(&self) -> bool {
        self.queue.is_empty() && self.blockers.is_empty() && self.stop_from.is_none()
    }

    /// Returns whether the group has begun to shut down.
    pub(crate) const fn is_shutting_down(&self) -> bool {
        self.shutdown_reason.is_some()
    }

    /// Returns the reason for the shutdown, once all children have stopped.
    pub(crate) fn completed_shutdown(&self) -> Option<&ShutdownReason> {
        self.shutdown_reason
            .as_ref()
            .filter(|_| self.stop_from.is_none())
    }

    pub(crate) fn member(&self, key: Key) -> Option<&Member> {
        self.members.get(&key)
    }

    pub(crate) fn state(&self, key: Key) -> Option<State> {
        self.member(key).map(|member| member.phase.state())
    }

    /// Returns the restart window shared by all escalating children.
    pub(crate) const fn window(&self) -> &RestartWindow {
        &self.window
    }
}

#[cfg(test)]
mod tests;

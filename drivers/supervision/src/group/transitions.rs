//! The transitions of a [`Group`]: handling an exit, stopping dependents, starting queued children,
//! and handling expired timers.

use super::{ABORT_GRACE, Effect, Group, Key, ShutdownReason};
use crate::decide::{Scope, Verdict, decide};
use crate::exit::Reason;
use crate::member::{AfterStop, Phase};
use crate::spec::{OnGiveUp, Strategy};
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Group {
    /// Applies the restart policy to a child that failed or finished with no `after_stop` set.
    pub(super) fn apply_restart_policy(
        &mut self,
        key: Key,
        reason: Reason,
        now: Instant,
        jitter: f64,
    ) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };

        let spec = member.spec.clone();
        let window = match spec.on_give_up {
            OnGiveUp::Escalate => &mut self.window,
            OnGiveUp::Quarantine => &mut member.window,
        };

        let intensity = usize::try_from(self.intensity).unwrap_or(usize::MAX);
        let mut restarts = 0;
        let verdict = decide(
            self.strategy,
            spec.restart,
            spec.on_give_up,
            reason.is_abnormal(),
            || {
                restarts = window.record(now, self.period);
                restarts <= intensity
            },
        );
        if restarts > 0 {
            self.effects.push_back(Effect::RestartCountChanged(key));
        }

        match verdict {
            Verdict::Leave => self.apply_after_stop(key, AfterStop::StayStopped, now),
            Verdict::Forget => self.apply_after_stop(key, AfterStop::Remove, now),
            Verdict::Restart(scope) => {
                self.schedule_restart(key, now, jitter);
                self.stop_group(key, scope);
            }
            Verdict::Quarantine(scope) => {
                member.is_quarantine_automatic = true;
                let message = format!(
                    "{restarts} failures within {:?}; the last: {reason}",
                    self.period
                );
                self.apply_after_stop(key, AfterStop::Quarantine(message.into()), now);
                self.stop_group(key, scope);
            }
            Verdict::Escalate => {
                self.apply_after_stop(key, AfterStop::StayStopped, now);
                self.begin_shutdown(ShutdownReason::GaveUp {
                    child: Arc::clone(&spec.id),
                    reason,
                    restarts,
                });
            }
        }
    }

    /// Restarts a failed child after its backoff delay.
    fn schedule_restart(&mut self, key: Key, now: Instant, jitter: f64) {
        let delay = self
            .members
            .get_mut(&key)
            .map_or(Duration::ZERO, |member| member.record_failure(now, jitter));
        if delay.is_zero() {
            return self.apply_after_stop(key, AfterStop::Start, now);
        }

        // A delay that overflows `Instant` never expires.
        let until = now.checked_add(delay);
        self.set_phase(key, Phase::BackingOff(until.unwrap_or(now)), until);
        self.block(key);
    }

    /// Applies `after_stop` to a child that has stopped.
    pub(super) fn apply_after_stop(&mut self, key: Key, after_stop: AfterStop, now: Instant) {
        match after_stop {
            AfterStop::Start if self.strategy == Strategy::OneForOne => self.spawn(key, now),
            AfterStop::Start => self.enqueue(key),
            AfterStop::Quarantine(reason) => {
                self.queue.remove(&key);
                self.set_phase(key, Phase::Quarantined(reason), None);
                self.block(key);
            }
            AfterStop::StayStopped => {
                self.set_phase(key, Phase::Done, None);
                self.blockers.remove(&key);
            }
            AfterStop::Remove => {
                self.set_phase(key, Phase::Done, None);
                self.members.remove(&key);
                for keys in [&mut self.alive, &mut self.queue, &mut self.blockers] {
                    keys.remove(&key);
                }
                self.effects.push_back(Effect::Removed(key));
            }
        }
    }

    /// Makes the child's dependents wait for it.
    pub(super) fn block(&mut self, key: Key) {
        if self.strategy != Strategy::OneForOne {
            self.blockers.insert(key);
        }
    }

    pub(super) fn enqueue(&mut self, key: Key) {
        self.set_phase(key, Phase::Queued, None);
        self.blockers.remove(&key);
        self.queue.insert(key);
    }

    fn spawn(&mut self, key: Key, now: Instant) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };

        member.record_start(now);
        let due = now.checked_add(member.spec.start_timeout);
        self.queue.remove(&key);
        self.alive.insert(key);
        self.set_phase(key, Phase::Starting, due);
        self.effects.push_back(Effect::Spawn(key));
    }

    /// Begins or extends a group stop. The children in `scope` stop in reverse order and then start
    /// in order. Children that had finished are started again too.
    pub(super) fn stop_group(&mut self, key: Key, scope: Scope) {
        let from = match scope {
            Scope::One => return,
            Scope::Rest => key,
            Scope::All => Key::MIN,
        };
        self.stop_from = Some(self.stop_from.map_or(from, |current| current.min(from)));

        let mut finished = Vec::new();
        for (key, member) in self.members.range_mut(from..) {
            if member.phase.is_alive() && member.after_stop.is_none() {
                member.after_stop = Some(member.after_group_stop());
            } else if matches!(member.phase, Phase::Done) {
                finished.push(*key);
            }
        }

        finished.into_iter().for_each(|key| self.enqueue(key));
    }

    pub(super) fn begin_shutdown(&mut self, reason: ShutdownReason) {
        if self.shutdown_reason.is_none() {
            self.shutdown_reason = Some(reason);
            self.queue.clear();
            self.stop_from = Some(Key::MIN);
        }
    }

    /// Continues the group stop, or starts queued children. See the diagram in the module
    /// documentation of `group`.
    pub(super) fn advance(&mut self, now: Instant) {
        if let Some(from) = self.stop_from {
            if let Some(last) = self.alive.range(from..).next_back().copied() {
                return self.request_stop(last, now);
            }
            self.stop_from = None;
        }

        while self.shutdown_reason.is_none()
            && let Some(first) = self.queue.first().copied()
            && !self.is_blocked(first)
        {
            self.spawn(first, now);
            self.blockers.insert(first);
        }
    }

    fn is_blocked(&self, key: Key) -> bool {
        match self.strategy {
            Strategy::OneForAll => !self.blockers.is_empty(),
            Strategy::OneForOne | Strategy::RestForOne => {
                self.blockers.range(..key).next().is_some()
            }
        }
    }

    /// Asks a child to stop, unless it is already stopping.
    pub(super) fn request_stop(&mut self, key: Key, now: Instant) {
        let Some(member) = self.members.get(&key) else {
            return;
        };

        if !matches!(member.phase, Phase::Stopping { .. }) {
            let due = now.checked_add(member.spec.shutdown);
            self.set_phase(
                key,
                Phase::Stopping {
                    failure: None,
                    aborted: false,
                },
                due,
            );
            self.effects.push_back(Effect::Cancel(key));
        }
    }

    fn abort(&mut self, key: Key, failure: Option<Reason>, now: Instant) {
        if failure.is_some() {
            self.block(key);
        }

        self.set_phase(
            key,
            Phase::Stopping {
                failure,
                aborted: true,
            },
            now.checked_add(ABORT_GRACE),
        );
        self.effects.push_back(Effect::Abort(key));
    }

    /// Handles the expiry of a child's timer.
    pub(super) fn handle_timeout(&mut self, key: Key, progress: Option<Instant>, now: Instant) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };

        member.due = None;
        let spec = member.spec.clone();
        match &member.phase {
            Phase::Starting => self.abort(key, Some(Reason::NotReady(spec.start_timeout)), now),
            Phase::Running => {
                let Some(hang_after) = spec.hang_after else {
                    return;
                };
                match progress
                    .and_then(|at| at.checked_add(hang_after))
                    .filter(|due| *due > now)
                {
                    Some(due) => self.arm(key, Some(due)),
                    None => self.abort(key, Some(Reason::Hung(hang_after)), now),
                }
            }
            Phase::Stopping {
                aborted: false,
                failure,
            } => {
                let failure = failure.clone();
                self.abort(key, failure, now);
            }
            Phase::Stopping { aborted: true, .. } => self.mark_stuck(key),
            Phase::BackingOff(_) if self.shutdown_reason.is_none() => {
                self.apply_after_stop(key, AfterStop::Start, now)
            }
            Phase::BackingOff(_) | Phase::Queued | Phase::Quarantined(_) | Phase::Done => {}
        }
    }

    /// Stops waiting for a child that cannot be stopped. The child keeps its slot, so no second
    /// incarnation is started.
    pub(super) fn mark_stuck(&mut self, key: Key) {
        self.alive.remove(&key);
        self.blockers.remove(&key);
        self.block(key);
        self.effects.push_back(Effect::Stuck(key));
    }

    pub(super) fn set_phase(&mut self, key: Key, phase: Phase, due: Option<Instant>) {
        if let Some(member) = self.members.get_mut(&key) {
            member.phase = phase;
            self.arm(key, due);
            self.effects.push_back(Effect::StateChanged(key));
        }
    }

    fn arm(&mut self, key: Key, due: Option<Instant>) {
        let Some(member) = self.members.get_mut(&key) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut member.due, due) {
            self.timers.remove(&(before, key));
        }
        self.timers.extend(due.map(|at| (at, key)));
    }
}

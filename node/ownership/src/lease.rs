//! The lease that permits a node to control devices. The node opens a session through the Raft log,
//! and renews it. The lease is valid for a fixed time after each renewal, measured on this node's
//! boot clock.
//!
//! ```text
//!            Open                  opened
//!  closed ---------> opening -------------------> held --+  Renew every `renew`; each acknowledgement extends `valid_until`
//!    ^  ^               |                          |  ^--+
//!    |  +-- no response, refused, too late         |
//!    +------------------ Fence: the lease ran out, or the session has ended
//!
//!  sending of the newest renewal that was acknowledged
//!    |--------------------- lease ---------------------------|
//!    |--- writes ----| GoSafe --- writes ---|---- none ------|---- none ---->|
//!                    |        T_io          |      T_io      |     guard     |
//!                                      write_until      valid_until      Open again
//! ```
//!
//! The lease holder follows these rules, so that two nodes never control a device at the same time:
//!
//! - **The lease counts from sending.** The leader counts its longer wait from applying the
//!   renewal, which is later than the sending. If the lease counted from the response, a slow
//!   response would extend it by its delay.
//! - **No write starts after `write_until`.** A write takes effect at most `T_io` after it was
//!   sent, so all writes have finished by `valid_until`. If the process stalls between the check
//!   and the sending, the write is late by the length of the stall. The leader waits an additional
//!   `guard` for this case.
//! - **Opening a new session is not a shortcut.** An opening ends the node's earlier session at
//!   once, and grants its segments again in the same entry. So it is sent only when no write of the
//!   earlier session can be in flight. That is `guard` after the lease ran out or the session was
//!   reported as ended. It is also `T_io` after the process has started, because the previous
//!   process may have died in the middle of a write.
//! - **Slow devices lengthen both margins.** No write to a slow device starts within its `effect`
//!   of the end of the lease. If the site's longest `effect` exceeds `T_io`, an opening also waits
//!   for the difference.
//! - **A late opening is void.** A proposal that got no response may be committed much later, and
//!   would end the session that is held by then. So an opening names the newest session that its
//!   sender knew (`after`), and the state machine refuses it if there is a newer one.
//! - **Renewal numbers are never reused.** A response to another session's renewal, or to a renewal
//!   that a newer response has superseded, matches no pending number and changes nothing.
//!
//! **A node that does not keep up with the log holds no session.** Its proposals may still reach
//! the leader, but it would never learn of its grants and commands. So it renews or opens a session
//! only if it has stored and applied the entries that committed its earlier proposals. Otherwise
//! the session expires, and its segments move to other nodes. The other nodes also take a renewal
//! as evidence that those entries are on this node's disk.
//!
//! This module knows nothing of segments or devices. Code that writes to a device must call
//! [`Lease::may_write`] immediately before each write.

use crate::Moment;
use crate::effect::EffectTimes;
use labkeeper_machine::LogCommand;
use labkeeper_model::{LeaseTerms, LogIndex, NodeId, SessionId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// An action for the caller to execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseAction {
    /// Propose the opening of a session.
    Open {
        /// The newest session of this node that the node knows of, or 0 if there is none.
        after: SessionId,
    },
    /// Propose a renewal.
    Renew {
        session: SessionId,
        /// The renewal's sequence number, larger than any before it.
        seq: u64,
    },
    /// The lease is about to run out. Write the safe values now, while writing is still allowed.
    GoSafe,
    /// Reset every connection to a device, and give up all owned segments.
    Fence { reason: &'static str },
}

/// The state machine of one node's lease.
#[derive(Clone, Debug)]
pub struct Lease {
    node: NodeId,
    terms: LeaseTerms,
    /// The longest time for which a sent write can still take effect.
    t_io: Duration,
    /// The effect times of devices whose writes can take effect later than `t_io`.
    effects: EffectTimes,
    /// The newest session of this node that the node knows of.
    newest_known: SessionId,
    /// The sequence number of the last renewal, across all sessions of this process.
    last_seq: u64,
    log: LogPosition,
    state: State,
}

/// How far this node has followed the log, compared with the entries of its own openings and
/// renewals.
#[derive(Clone, Copy, Debug, Default)]
struct LogPosition {
    /// The log entries of the latest acknowledged opening or renewal, and of the one before it.
    acknowledged: LogIndex,
    acknowledged_before: LogIndex,
    stored: LogIndex,
    applied: LogIndex,
}

impl LogPosition {
    fn may_open(self) -> bool {
        self.stored.min(self.applied) >= self.acknowledged
    }

    /// Returns whether the node is up to date enough to renew. Applying the log may lag by one
    /// renewal, because if the leader dies right after its response, the follower learns of that
    /// commit only from the next leader.
    fn may_renew(self) -> bool {
        self.stored >= self.acknowledged && self.applied >= self.acknowledged_before
    }
}

#[derive(Clone, Debug)]
enum State {
    Closed {
        open_at: Moment,
    },
    Opening {
        sent: Moment,
    },
    Held(HeldSession),
    /// The session has ended, and [`LeaseAction::Fence`] has not been returned yet.
    PendingFence {
        reason: &'static str,
    },
    /// Closed permanently.
    ShutDown,
}

#[derive(Clone, Debug)]
struct HeldSession {
    session: SessionId,
    valid_until: Moment,
    renew_at: Moment,
    /// The send times of the unacknowledged renewals, by sequence number. A renewal is sent every
    /// `renew`. It is forgotten after `lease`, because a later response could not extend the lease.
    /// So there are at most lease / renew + 1 entries, which is 6 by default.
    sent: BTreeMap<u64, Moment>,
    /// Whether [`LeaseAction::GoSafe`] has been returned for the approaching end of the lease. A
    /// renewal that moves the end far enough resets this.
    has_gone_safe: bool,
}

impl Lease {
    /// Creates the lease of a process that started at `now`. It opens its first session `t_io`
    /// later.
    pub fn new(node: NodeId, terms: LeaseTerms, t_io: Duration, now: Moment) -> Self {
        let state = State::Closed {
            open_at: now.saturating_add(t_io),
        };
        Self {
            node,
            terms,
            t_io,
            effects: EffectTimes::default(),
            newest_known: SessionId(0),
            last_seq: 0,
            log: LogPosition::default(),
            state,
        }
    }

    /// Returns the lease terms, which are sent to the site when a session is opened.
    pub fn terms(&self) -> LeaseTerms {
        self.terms
    }

    /// Returns the session that is held, if any.
    pub fn session(&self) -> Option<SessionId> {
        self.held().map(|held| held.session)
    }

    /// Returns when the lease ends unless a renewal is acknowledged.
    pub fn valid_until(&self) -> Option<Moment> {
        self.held().map(|held| held.valid_until)
    }

    /// Returns the time from which no write may start: `T_io` before [`Lease::valid_until`].
    pub fn write_until(&self) -> Option<Moment> {
        self.valid_until()
            .map(|until| until.saturating_sub(self.t_io))
    }

    /// Returns whether a write may start at `now`. Call it immediately before sending, with nothing
    /// awaited in between.
    pub fn may_write(&self, now: Moment) -> bool {
        self.write_until().is_some_and(|until| now < until)
    }

    /// Returns when [`Lease::handle_timeout`] is next due, and why.
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        match &self.state {
            State::Closed { .. } | State::Opening { .. } if !self.log.may_open() => None,
            State::Closed { open_at } => Some((
                open_at.saturating_add(self.extra_open_delay()),
                "open a session",
            )),
            State::Opening { sent } => Some((
                sent.saturating_add(self.terms.lease),
                "the request to open a session has timed out",
            )),
            State::PendingFence { reason } => Some((Moment::default(), reason)),
            State::ShutDown => None,
            State::Held(held) => {
                let safe = (!held.has_gone_safe)
                    .then(|| (self.safe_at(held), "the lease is about to run out"));
                let others = [
                    (held.renew_at, "renew the lease"),
                    (held.valid_until, "the lease runs out"),
                ];
                others.into_iter().chain(safe).min()
            }
        }
    }

    /// Returns the next action that is due at `now`. Call it repeatedly until it returns `None`.
    pub fn handle_timeout(&mut self, now: Moment) -> Option<LeaseAction> {
        let extra_delay = self.extra_open_delay();
        match &mut self.state {
            State::Closed { .. } | State::Opening { .. } if !self.log.may_open() => None,
            // A response that arrives from now on would give a lease that has already run out.
            State::Opening { sent } if now >= sent.saturating_add(self.terms.lease) => {
                Some(self.open(now))
            }
            State::Closed { open_at } if now >= open_at.saturating_add(extra_delay) => {
                Some(self.open(now))
            }
            State::PendingFence { reason } => {
                let reason = *reason;
                self.state = State::Closed {
                    open_at: now.saturating_add(self.terms.guard),
                };
                Some(LeaseAction::Fence { reason })
            }
            State::Held(_) => self.handle_held(now),
            State::Opening { .. } | State::Closed { .. } | State::ShutDown => None,
        }
    }

    /// Advances the next renewal to the preceding point of a time grid that all nodes derive from
    /// their wall clocks. The leader can then batch their renewals into one entry, so an idle site
    /// writes a third as many entries. Call it after each renewal. If a wall clock is wrong or is
    /// stepped, only this batching is lost, because no renewal is ever delayed.
    pub fn align_next_renewal(&mut self, now: Moment, wall: Timestamp) {
        let State::Held(held) = &mut self.state else {
            return;
        };

        let nanos = |duration: Duration| i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
        let period = nanos(self.terms.renew.saturating_sub(LeaseTerms::RENEWAL_WAIT));
        let left = nanos(held.renew_at.saturating_since(now));
        let renewal_wall_time = wall.0.saturating_add(left);
        let past_grid = renewal_wall_time.checked_rem_euclid(period).unwrap_or(0);

        held.renew_at = held
            .renew_at
            .saturating_sub(Duration::from_nanos(past_grid.unsigned_abs()));
    }

    /// Returns the command to propose for an action, or `None` if the action needs none.
    pub fn command(&self, action: LeaseAction) -> Option<LogCommand> {
        let Self { node, terms, .. } = *self;
        match action {
            LeaseAction::Open { after } => Some(LogCommand::OpenSession { node, after, terms }),
            LeaseAction::Renew { session, seq } => {
                Some(LogCommand::RenewSession { node, session, seq })
            }
            LeaseAction::GoSafe | LeaseAction::Fence { .. } => None,
        }
    }

    /// Handles the successful response to the opening that was proposed at `sent`. It counts as a
    /// renewal that was sent at that time.
    pub fn handle_opened(&mut self, session: SessionId, sent: Moment, now: Moment) {
        // A response to an earlier opening is useless, because the next opening may end that
        // session.
        if !self.is_opening(sent) {
            return;
        }

        self.newest_known = self.newest_known.max(session);
        let valid_until = sent.saturating_add(self.terms.lease);
        self.state = if now < valid_until {
            let renew_at = sent.saturating_add(self.terms.renew);
            State::Held(HeldSession {
                session,
                valid_until,
                renew_at,
                sent: BTreeMap::new(),
                has_gone_safe: false,
            })
        } else {
            // Nothing was written under this session, so nothing can be in flight.
            State::Closed { open_at: now }
        };
    }

    /// Handles the refusal of the opening that was proposed at `sent`, or the loss of its response.
    /// The next opening follows after `renew`, because an opening costs a log entry just as a
    /// renewal does. A lost response to a renewal needs no call, because the next renewal is sent
    /// in any case.
    pub fn handle_open_failed(&mut self, sent: Moment, now: Moment) {
        if self.is_opening(sent) {
            self.state = State::Closed {
                open_at: now.saturating_add(self.terms.renew),
            };
        }
    }

    /// Handles the commit of renewal `seq` while its session was alive.
    pub fn handle_renewed(&mut self, seq: u64, now: Moment) {
        let lease = self.terms.lease;
        let safe_margin = self.safe_margin();
        let State::Held(held) = &mut self.state else {
            return;
        };
        let Some(sent) = held.sent.remove(&seq) else {
            return;
        };

        // The older renewals were sent earlier, so their responses cannot extend the lease further.
        held.sent.retain(|_, older| *older > sent);
        held.valid_until = held.valid_until.max(sent.saturating_add(lease));

        // A renewal that leaves the lease within the margin must not cause the safe values to be
        // written a second time.
        held.has_gone_safe &= now >= held.valid_until.saturating_sub(safe_margin);
    }

    /// Handles the rejection of renewal `seq` because its session has ended.
    pub fn handle_renewal_rejected(&mut self, seq: u64, _now: Moment) {
        // Only a pending renewal is known to belong to the held session. A late rejection may be
        // about an earlier one.
        if self.held().is_some_and(|held| held.sent.contains_key(&seq)) {
            self.state = State::PendingFence {
                reason: "a renewal was refused: the session is over",
            };
        }
    }

    /// Handles this node's newest session in the local replica. The replica may lag, so it can end
    /// the held session but never confirm it.
    pub fn handle_replica_session(&mut self, newest: SessionId, is_alive: bool, _now: Moment) {
        self.newest_known = self.newest_known.max(newest);

        let has_ended = self
            .held()
            .is_some_and(|held| newest > held.session || (newest == held.session && !is_alive));
        if has_ended {
            self.state = State::PendingFence {
                reason: "the replicated state has ended the session",
            };
        }
    }

    /// Records the log entry that committed one of this node's openings or renewals.
    pub fn handle_committed(&mut self, entry: LogIndex) {
        if entry > self.log.acknowledged {
            self.log.acknowledged_before = self.log.acknowledged;
            self.log.acknowledged = entry;
        }
    }

    /// Records how far this node has stored and applied the log. Call it regularly: an opening that
    /// waits for the log has no timeout.
    pub fn handle_progress(&mut self, stored: LogIndex, applied: LogIndex) {
        self.log = LogPosition {
            stored,
            applied,
            ..self.log
        };
    }

    /// Sets the effect times from the site configuration.
    pub fn handle_effects(&mut self, effects: EffectTimes) {
        self.effects = effects;
    }

    /// Closes the lease permanently for a graceful shutdown. Call it after every connection to a
    /// device has been closed. Returns the session to end, if one is held.
    pub fn close(&mut self) -> Option<SessionId> {
        let session = self.session();
        self.state = State::ShutDown;
        session
    }

    fn held(&self) -> Option<&HeldSession> {
        if let State::Held(held) = &self.state {
            Some(held)
        } else {
            None
        }
    }

    fn is_opening(&self, proposed_at: Moment) -> bool {
        matches!(self.state, State::Opening { sent } if sent == proposed_at)
    }

    /// Returns when to write the safe values. From then on, there is time for one more write and
    /// its response, but not for two.
    fn safe_at(&self, held: &HeldSession) -> Moment {
        held.valid_until.saturating_sub(self.safe_margin())
    }

    fn safe_margin(&self) -> Duration {
        self.t_io
            .saturating_add(self.t_io.max(self.effects.going_safe))
    }

    fn extra_open_delay(&self) -> Duration {
        self.effects.any.saturating_sub(self.t_io)
    }

    fn open(&mut self, now: Moment) -> LeaseAction {
        self.state = State::Opening { sent: now };
        LeaseAction::Open {
            after: self.newest_known,
        }
    }

    fn handle_held(&mut self, now: Moment) -> Option<LeaseAction> {
        let held = self.held()?;
        let safe_at = self.safe_at(held);
        let valid_until = held.valid_until;

        // This check comes first, because no safe value may be written once the lease has run out.
        if now >= valid_until {
            self.state = State::Closed {
                open_at: valid_until.saturating_add(self.terms.guard),
            };
            return Some(LeaseAction::Fence {
                reason: "the lease ran out",
            });
        }

        let State::Held(held) = &mut self.state else {
            return None;
        };
        if now >= safe_at && !held.has_gone_safe {
            held.has_gone_safe = true;
            return Some(LeaseAction::GoSafe);
        }

        if now < held.renew_at {
            return None;
        }

        // The timer advances even if the renewal is skipped. Otherwise it would stay due, and the
        // caller would spin while the log catches up.
        held.renew_at = now.saturating_add(self.terms.renew);
        if !self.log.may_renew() {
            return None;
        }

        // This saturates after 2^64 renewals, which is unreachable at three per second.
        self.last_seq = self.last_seq.saturating_add(1);
        held.sent
            .retain(|_, sent| now < sent.saturating_add(self.terms.lease));
        held.sent.insert(self.last_seq, now);
        Some(LeaseAction::Renew {
            session: held.session,
            seq: self.last_seq,
        })
    }
}

#[cfg(test)]
#[path = "lease_tests.rs"]
mod tests;

//! The expiry of sessions. Every node keeps a timer for each session, and the leader proposes to
//! end a session whose timer has run out.
//!
//! ```text
//!  another renewal applied      timer ran out, and this node leads
//!     +---> counting ---------------------------------> Expire proposed --+
//!     |        |  ^                                          ^             | every EXPIRE_RETRY_DELAY, until the session has ended
//!     +--------+  +---- elected: extend to the grace period  +-------------+
//! ```
//!
//! A timer runs on this node's boot clock. Its duration is [`LeaseTerms::expiry_delay`] of the
//! terms with which the holder opened the session. It starts when this node has applied the
//! renewal. The holder counts its lease from the earlier moment at which it sent the renewal. That
//! order holds on followers too, so a timer is safe to use after an election. The proposal names
//! the last renewal that this node has seen. The state machine ends the session only if there is no
//! newer one, so a renewal that is committed first wins.
//!
//! No holder can renew while there is no leader. Two rules let healthy holders keep their sessions.
//! Safety depends on neither.
//!
//! - **A new leader gives every session a grace period.** After a short election, it ends before
//!   the timer does, and delays no takeover.
//! - **Only the leader that decided an expiry may append it.** The caller must not forward the
//!   proposal to a later leader, because that would bypass the later leader's grace period.
//!
//! This module knows nothing of segments. The state machine reassigns them in the entry that ends
//! the session.

use crate::Moment;
use labkeeper_machine::{LogCommand, Session};
use labkeeper_model::{LeaseTerms, NodeId, SessionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before an expiry is proposed again if the session has not ended. A commit takes a few
/// milliseconds, so a proposal that is not committed after a quarter of a second has been lost. A
/// lost proposal delays a takeover by at most this time.
pub const EXPIRE_RETRY_DELAY: Duration = Duration::from_millis(250);

/// A proposal to end a session whose holder has not renewed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expire {
    /// The holder of the session.
    pub node: NodeId,
    pub session: SessionId,
    /// The newest renewal that the leader has seen. A newer one voids the proposal.
    pub seq: u64,
}

impl From<Expire> for LogCommand {
    fn from(Expire { node, session, seq }: Expire) -> Self {
        Self::ExpireSession { node, session, seq }
    }
}

/// A node's session timers. They run in every role, but fire only while the node is the leader.
#[derive(Clone, Debug, Default)]
pub struct Expiry {
    /// The term in which this node is the leader; `None` if it is not.
    term: Option<u64>,
    /// One timer for each live session, so at most one per node.
    timers: BTreeMap<NodeId, Timer>,
}

#[derive(Clone, Debug)]
struct Timer {
    session: SessionId,
    seq: u64,
    terms: LeaseTerms,
    /// When this node first saw renewal `seq`.
    started: Moment,
    due: Moment,
}

impl Timer {
    fn start(session: &Session, now: Moment) -> Self {
        let Session { id, seq, terms, .. } = *session;
        Self {
            session: id,
            seq,
            terms,
            started: now,
            due: now.saturating_add(terms.expiry_delay()),
        }
    }

    /// Returns how long a leader that is elected at `now` waits for the holder, at least.
    ///
    /// The minimum is `2 x renew + guard`. The holder's next renewal is due within `renew`. If its
    /// lease runs out first, it opens a new session `guard` later. The second `renew` is for
    /// learning of the leader and for the request's transit.
    ///
    /// After a longer outage, the holder may first have to reconnect, or wait for the timeout of a
    /// request to the previous leader. The grace period therefore grows with the age of the timer,
    /// up to the timer's full duration.
    fn grace_period(&self, now: Moment) -> Duration {
        let minimum = self
            .terms
            .renew
            .saturating_mul(2)
            .saturating_add(self.terms.guard);
        now.saturating_since(self.started)
            .max(minimum)
            .min(self.terms.expiry_delay())
    }
}

impl Expiry {
    /// Creates the state of a node that is not the leader and has no timers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records whether this node is the leader in `term`. A new term of leadership extends every
    /// timer to the end of its grace period.
    pub fn handle_leadership(&mut self, leading: bool, term: u64, now: Moment) {
        if leading && self.term != Some(term) {
            for timer in self.timers.values_mut() {
                // A grace period never shortens a timer, because the holder's lease may still be
                // valid.
                timer.due = timer.due.max(now.saturating_add(timer.grace_period(now)));
            }
        }
        self.term = leading.then_some(term);
    }

    /// Updates the timers from the sessions in this node's replica. Call it after each change of
    /// the sessions, in every role. `now` must be read after the sessions.
    pub fn handle_sessions<'a>(
        &mut self,
        sessions: impl IntoIterator<Item = (NodeId, &'a Session)>,
        now: Moment,
    ) {
        let mut before = std::mem::take(&mut self.timers);
        for (node, session) in sessions.into_iter().filter(|(_, session)| session.alive) {
            // Only a new renewal or session restarts a timer. Otherwise any change of the sessions
            // would postpone the expiry of a lost node.
            let running = before
                .remove(&node)
                .filter(|timer| (timer.session, timer.seq) == (session.id, session.seq));
            self.timers
                .insert(node, running.unwrap_or_else(|| Timer::start(session, now)));
        }
    }

    /// Returns when [`Expiry::handle_timeout`] is next due, and why.
    pub fn poll_timeout(&self) -> Option<(Moment, &'static str)> {
        let is_leader = self.term.is_some();
        if !is_leader {
            return None;
        }

        let due = self.timers.values().map(|timer| timer.due).min()?;
        Some((due, "a session was not renewed"))
    }

    /// Returns the expiries to propose now. Each is returned again periodically while its session
    /// is alive.
    pub fn handle_timeout(&mut self, now: Moment) -> Vec<Expire> {
        let is_leader = self.term.is_some();

        let mut expiries = vec![];
        for (node, timer) in &mut self.timers {
            if is_leader && now >= timer.due {
                timer.due = now.saturating_add(EXPIRE_RETRY_DELAY);
                expiries.push(Expire {
                    node: *node,
                    session: timer.session,
                    seq: timer.seq,
                });
            }
        }
        expiries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_model::Timestamp;

    fn at(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    /// Returns a session without clock drift, for which a leader waits 1,900 ms.
    fn session(id: SessionId, seq: u64) -> Session {
        let terms = LeaseTerms {
            drift_ppm: 0,
            ..LeaseTerms::default()
        };
        Session {
            id,
            seq,
            alive: true,
            opened: Timestamp::default(),
            renewed: Timestamp::default(),
            lapse: Duration::ZERO,
            ended: None,
            terms,
        }
    }

    fn leading() -> Expiry {
        let mut expiry = Expiry::new();
        expiry.handle_leadership(true, 1, at(0));
        expiry
    }

    fn expire(node: NodeId, session: SessionId, seq: u64) -> Expire {
        Expire { node, session, seq }
    }

    #[test]
    fn session_expires_by_the_terms_of_its_holder() {
        let slow = Session {
            terms: LeaseTerms {
                lease: Duration::from_secs(3),
                ..session(SessionId(8), 0).terms
            },
            ..session(SessionId(8), 0)
        };
        let mut expiry = leading();
        expiry.handle_sessions(
            [(NodeId(1), &session(SessionId(7), 4)), (NodeId(2), &slow)],
            at(100),
        );
        assert_eq!(
            expiry.poll_timeout(),
            Some((at(2_000), "a session was not renewed"))
        );
        assert_eq!(expiry.handle_timeout(at(1_999)), []);
        assert_eq!(
            expiry.handle_timeout(at(2_000)),
            [expire(NodeId(1), SessionId(7), 4)]
        );
        assert_eq!(
            expiry.handle_timeout(at(3_500)),
            [
                expire(NodeId(1), SessionId(7), 4),
                expire(NodeId(2), SessionId(8), 0)
            ]
        );
    }

    #[test]
    fn only_a_renewal_or_a_new_session_restarts_the_timer() {
        let mut expiry = leading();
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 4))], at(0));
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 4))], at(1_000));
        assert_eq!(expiry.poll_timeout().map(|due| due.0), Some(at(1_900)));
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 5))], at(1_000));
        assert_eq!(expiry.poll_timeout().map(|due| due.0), Some(at(2_900)));
        expiry.handle_sessions([(NodeId(1), &session(SessionId(9), 5))], at(1_200));
        assert_eq!(expiry.poll_timeout().map(|due| due.0), Some(at(3_100)));
    }

    #[test]
    fn expiry_is_proposed_again_until_the_session_ends() {
        let mut expiry = leading();
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 4))], at(0));
        assert_eq!(expiry.handle_timeout(at(1_900)).len(), 1);
        assert_eq!(expiry.handle_timeout(at(2_149)), []);
        assert_eq!(
            expiry.handle_timeout(at(2_150)),
            [expire(NodeId(1), SessionId(7), 4)]
        );
        expiry.handle_sessions(
            [(
                NodeId(1),
                &Session {
                    alive: false,
                    ..session(SessionId(7), 4)
                },
            )],
            at(2_200),
        );
        assert_eq!(
            (expiry.poll_timeout(), expiry.handle_timeout(at(60_000))),
            (None, vec![])
        );
    }

    /// Returns a follower that applied a renewal at time zero.
    fn following() -> Expiry {
        let mut expiry = Expiry::new();
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 4))], at(0));
        expiry
    }

    #[test]
    fn only_the_leader_proposes_an_expiry() {
        let mut expiry = following();
        assert_eq!(
            (expiry.poll_timeout(), expiry.handle_timeout(at(60_000))),
            (None, vec![])
        );
        expiry.handle_leadership(true, 2, at(60_000));
        expiry.handle_leadership(false, 3, at(60_100));
        assert_eq!(
            (expiry.poll_timeout(), expiry.handle_timeout(at(120_000))),
            (None, vec![])
        );
    }

    #[test]
    fn new_leader_keeps_its_timers_and_extends_them_to_the_grace_period() {
        // The timer is kept up to 900 ms. The grace period is then 1,000 ms, then the timer's age,
        // and at most 1,900 ms.
        for (elected, due) in [
            (100, 1_900),
            (900, 1_900),
            (950, 1_950),
            (1_400, 2_800),
            (1_900, 3_800),
            (60_000, 61_900),
        ] {
            let mut expiry = following();
            expiry.handle_leadership(true, 2, at(elected));
            expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 4))], at(elected));
            assert_eq!(
                expiry.handle_timeout(at(due - 1)),
                [],
                "elected at {elected}"
            );
            assert_eq!(
                expiry.handle_timeout(at(due)),
                [expire(NodeId(1), SessionId(7), 4)],
                "elected at {elected}"
            );
        }
    }

    #[test]
    fn renewal_restarts_the_timer_of_a_follower() {
        let mut expiry = following();
        expiry.handle_sessions([(NodeId(1), &session(SessionId(7), 5))], at(300));
        expiry.handle_leadership(true, 2, at(400));
        assert_eq!(expiry.poll_timeout().map(|due| due.0), Some(at(2_200)));
    }

    #[test]
    fn each_term_of_leadership_has_one_grace_period() {
        let mut expiry = following();
        expiry.handle_leadership(true, 3, at(2_000));
        expiry.handle_leadership(true, 3, at(2_400));
        assert_eq!(
            expiry.poll_timeout().map(|due| due.0),
            Some(at(3_900)),
            "a repeated notification of the same term must change nothing"
        );
        expiry.handle_leadership(true, 5, at(2_500));
        assert_eq!(expiry.poll_timeout().map(|due| due.0), Some(at(4_400)));
    }
}

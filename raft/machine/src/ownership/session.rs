//! Node sessions. A session shows that a node is alive. It is renewed through the log, and ended by
//! the node or by the leader.
//!
//! ```text
//!            open                    renew (seq grows)
//!   none -----------> alive <-----------------------------+
//!    ^                 | | |                              |
//!    |                 | | +------------------------------+
//!    |    expire       | |   end              open again
//!    |    (seq as seen)| |   (as planned)     (a new process)
//!   ended <------------+-+------------------> alive, with a new id
//! ```
//!
//! **Renewals go through the log**, so each is ordered either before or after an expiry. When the
//! leader's timer runs out, the leader names the last renewal that it saw.
//! [`LogCommand::ExpireSession`] does nothing if a newer renewal was ordered first. The state
//! machine reads no clock. The session's holder stops in time by its own clock, and the leader
//! waits for longer by its own clock.
//!
//! **Opening a new session** confirms that the node controls no device under its earlier session.
//! So the same entry grants the node's segments to it again, under the next epoch. If they should
//! move, the move is planned afterwards, but a stalled node's segments go straight to their planned
//! successors. The command names the newest session of the node that its sender knew, and is
//! rejected if there is a newer one. Otherwise a delayed command would end a session that was
//! opened in the meantime and is in use.
//!
//! A node that was removed from the site keeps its session until it ends or expires, because the
//! removal does not stop its process. It cannot renew the session.
//!
//! [`LogCommand::ExpireSession`]: crate::LogCommand::ExpireSession

use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::cluster::time_correction::TimeStep;
use crate::context::Context;
use crate::invariant::Invariant;
use crate::ownership::{OwnerExit, reaches};
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Session, TakeoverCause};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{ErrorCode, LeaseTerms, Message, NodeId, SessionId, Timestamp, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// The sessions of the nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    /// The newest session of each node. The session of a removed node is kept only while it is
    /// alive.
    by_node: BTreeMap<NodeId, Session>,
    /// Id of the newest session in the site; 0 before the first.
    last_id: SessionId,
}

impl Sessions {
    pub(crate) fn restore(by_node: BTreeMap<NodeId, Session>, last_id: SessionId) -> Self {
        Self { by_node, last_id }
    }

    pub(crate) fn by_node(&self) -> &BTreeMap<NodeId, Session> {
        &self.by_node
    }

    pub(crate) fn last_id(&self) -> SessionId {
        self.last_id
    }

    /// Returns whether no session was ever opened.
    pub(crate) fn is_sessionless(&self) -> bool {
        self.last_id == SessionId(0)
    }

    /// Returns a node's newest session, whether it is alive or has ended.
    pub(crate) fn get(&self, node: NodeId) -> Option<&Session> {
        self.by_node.get(&node)
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|session| session.alive)
    }

    /// Returns the live sessions, ordered by node.
    pub(crate) fn alive(&self) -> impl Iterator<Item = (NodeId, &Session)> {
        self.by_node
            .iter()
            .filter(|(_, session)| session.alive)
            .map(|(node, session)| (*node, session))
    }

    /// Replaces a node's session by a new one, and returns its id.
    fn open(&mut self, node: NodeId, terms: LeaseTerms, now: Timestamp) -> SessionId {
        // The id saturates after 2^64 sessions, which takes half a million years at one per
        // microsecond. `last_id` is already the largest id, unless a dump was damaged.
        let newest = self
            .by_node
            .values()
            .map(|current| current.id)
            .fold(self.last_id, SessionId::max);
        let id = newest.next();
        let session = Session {
            id,
            seq: 0,
            alive: true,
            opened: now,
            renewed: now,
            lapse: Duration::ZERO,
            ended: None,
            terms,
        };

        self.last_id = id;
        self.by_node.insert(node, session);
        id
    }

    pub(crate) fn renew(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        node: NodeId,
        session: SessionId,
        seq: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let Session { seq: newest, .. } = self.require_live(node, session)?;
        // A removed node may still run. Refusing its renewals makes it give up its devices.
        if !nodes.contains(node) {
            return Err(fenced(node, session, msg!(node_was_removed)));
        }
        if seq <= newest {
            // This rejection does not mean that the session is invalid. The node learns the
            // session's state from the response to the later renewal.
            return Err(Rejection::new(
                ErrorCode::AlreadyDecided,
                msg!(renewal_outdated, seq, session, newest),
            ));
        }

        self.record_renewal(context, node, seq);
        effects.push(Effect::SessionRenewed { node });
        Ok(Reply::Done)
    }

    fn record_renewal(&mut self, context: &Context, node: NodeId, seq: u64) {
        let Some(session) = self.by_node.get_mut(&node) else {
            return;
        };

        if context.feature_level >= FeatureLevel::Four {
            session.lapse = session.lapse_after_renewal(context.time);
        }
        session.seq = seq;
        session.renewed = context.time;
    }

    /// Marks a node's session as ended, and returns it.
    fn close(&mut self, node: NodeId, now: Timestamp) -> Option<Session> {
        let session = self.by_node.get_mut(&node)?;
        session.alive = false;
        session.ended = Some(now);
        Some(*session)
    }

    /// Removes a node's session, unless it is alive.
    pub(crate) fn forget_ended(&mut self, node: NodeId) {
        if !self.is_alive(node) {
            self.by_node.remove(&node);
        }
    }

    /// Sets the time of the last renewal of every live session.
    pub(crate) fn mark_renewed(&mut self, time: Timestamp) {
        for session in self.by_node.values_mut().filter(|session| session.alive) {
            session.renewed = time;
        }
    }

    pub(crate) fn correct_times(&mut self, step: TimeStep) {
        for session in self.by_node.values_mut() {
            step.adjust_timers([&mut session.opened, &mut session.renewed]);
            step.adjust_timers(&mut session.ended);
        }
    }

    /// Returns the session with this id, if it belongs to the node and is alive.
    ///
    /// # Errors
    /// Returns [`ErrorCode::Fenced`] otherwise.
    pub(crate) fn require_live(
        &self,
        node: NodeId,
        session: SessionId,
    ) -> Result<Session, Rejection> {
        match self.get(node).filter(|current| current.alive) {
            Some(current) if current.id == session => Ok(*current),
            Some(other) => Err(fenced(node, session, msg!(session_replaced, other.id))),
            None => Err(fenced(node, session, msg!(no_live_session))),
        }
    }

    /// Returns when a node's live session was opened. From feature level 4, a session counts as
    /// just opened until its first renewal, because only a renewal shows that the node receives the
    /// log.
    pub(super) fn alive_since(&self, context: &Context, node: NodeId) -> Option<Timestamp> {
        let session = self.get(node).filter(|session| session.alive)?;

        if session.seq == 0 && context.feature_level >= FeatureLevel::Four {
            Some(context.time)
        } else {
            Some(session.opened)
        }
    }
}

impl Machine {
    pub(crate) fn open_session(
        &mut self,
        node: NodeId,
        after: SessionId,
        terms: LeaseTerms,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let name = self.nodes.require(node)?.name.to_string();
        if let Some(newer) = self.sessions.get(node)
            && newer.id > after
        {
            let message = msg!(newer_session_exists, name, newer.id, after);
            return Err(Rejection::new(ErrorCode::Fenced, message));
        }
        if !terms.is_valid() {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(invalid_lease_terms, name, format!("{terms:?}")),
            ));
        }

        if self.sessions.is_sessionless() {
            self.ownerships.end_sessionless_mode(
                &self.context(),
                &self.nodes,
                &mut self.audit,
                effects,
            );
        }

        let earlier = self.sessions.get(node).copied();
        let id = self.sessions.open(node, terms, self.time);
        self.violation_log.check(
            earlier.is_none_or(|earlier| earlier.id < id || id == SessionId::MAX),
            Invariant::SessionsGrow,
            self.applied,
            || format!("{id} after {earlier:?}"),
        );

        self.write_audit(session_event(&name, msg!(session_opened, id)));
        effects.push(Effect::SessionChanged { node });

        if let Some(earlier) = earlier {
            self.pending_moves.end(earlier.id, u64::MAX, effects);
            self.regrant_after_restart(
                node,
                OwnerExit {
                    cause: TakeoverCause::Restarted,
                    last_renewal: earlier.last_timely_renewal(),
                },
                effects,
            );
        }

        self.clear_node_lost(node, effects);
        self.review_placement(effects);
        Ok(Reply::Session(id))
    }

    /// Grants a restarted node the segments that it owned before, except those that it is not
    /// configured to reach any more. (A node updates its reach list before it opens a session, so
    /// the new process cannot be controlling such a segment.) A stalled node gets only the segments
    /// that no healthy node can take.
    fn regrant_after_restart(&mut self, node: NodeId, exit: OwnerExit, effects: &mut Vec<Effect>) {
        for segment in self.ownerships.owned_by(node) {
            let configured = self
                .site
                .segments
                .get_key_value(segment.as_str())
                .map(|(name, _)| name);
            let reached = configured
                .zip(self.nodes.get(node))
                .is_some_and(|(name, node)| reaches(node, name));

            if reached {
                // A successor also gets the cause `Restarted`, which tells it that the lease was
                // lost and that outputs may have been made safe.
                let owner = self.successor_if_stalled(node, &segment).unwrap_or(node);
                self.grant(&segment, Some(owner), Some(exit), effects);
            } else {
                self.reassign_segments(
                    vec![segment],
                    OwnerExit {
                        cause: TakeoverCause::SiteChanged,
                        ..exit
                    },
                    effects,
                );
            }
        }
    }

    /// Returns the node that should take a segment from its owner, if the owner is stalled. Such an
    /// owner may never learn of a new grant, so it would not release the segment. Its session would
    /// not expire either, because each opening restarts the leader's timer.
    fn successor_if_stalled(&self, owner: NodeId, segment: &str) -> Option<NodeId> {
        if self.feature_level < FeatureLevel::Five || self.stall_cause(owner).is_none() {
            return None;
        }

        self.ownerships.stored(segment).successor
    }

    pub(crate) fn expire_session(
        &mut self,
        node: NodeId,
        session: SessionId,
        seq: u64,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        // A renewal that was ordered before this entry keeps the session alive.
        let current = self.sessions.require_live(node, session);
        let is_expired = current.is_ok_and(|current| current.seq == seq);
        if !is_expired {
            return Reply::Expired { ended: false };
        }

        let name = self.node_name(node);
        self.write_audit(session_event(&name, msg!(session_expired, session, seq)));

        self.close_session(node, TakeoverCause::SessionExpired, effects);
        self.raise_node_lost(node, effects);
        Reply::Expired { ended: true }
    }

    pub(crate) fn end_session(
        &mut self,
        node: NodeId,
        session: SessionId,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.sessions.require_live(node, session)?;

        let name = self.node_name(node);
        self.write_audit(session_event(&name, msg!(session_ended, session)));
        self.close_session(node, TakeoverCause::SessionEnded, effects);
        Ok(Reply::Done)
    }

    /// Ends a live session, and reassigns the segments that were owned under it.
    pub(crate) fn close_session(
        &mut self,
        node: NodeId,
        cause: TakeoverCause,
        effects: &mut Vec<Effect>,
    ) {
        // The session is marked first, so that placement does not choose this node again.
        let Some(session) = self.sessions.close(node, self.time) else {
            return;
        };
        let last_renewal = session.last_timely_renewal();
        effects.push(Effect::SessionChanged { node });

        self.pending_moves.end(session.id, u64::MAX, effects);
        self.reassign_segments(
            self.ownerships.owned_by(node),
            OwnerExit {
                cause,
                last_renewal,
            },
            effects,
        );

        // A node that was removed from the site keeps its session only until it ends.
        if !self.nodes.contains(node) {
            self.sessions.forget_ended(node);
        }
        self.review_placement(effects);
    }
}

fn fenced(node: NodeId, session: SessionId, reason: Message) -> Rejection {
    Rejection::new(
        ErrorCode::Fenced,
        msg!(session_not_alive, session, node, reason),
    )
}

fn session_event(node: &str, detail: Message) -> AuditEvent<'_> {
    AuditEvent {
        actor: SYSTEM_ACTOR,
        action: "session",
        target: node,
        detail,
        reason: "",
    }
}

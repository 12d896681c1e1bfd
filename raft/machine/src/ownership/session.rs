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
use crate::cluster::nodes::unknown_node;
use crate::invariant::Invariant;
use crate::ownership::{OwnerExit, reaches};
use crate::reply::{Effect, Rejection, Reply};
use crate::state::{Session, TakeoverCause};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{ErrorCode, LeaseTerms, Message, NodeId, SessionId, msg};
use std::time::Duration;

impl Machine {
    pub(crate) fn open_session(
        &mut self,
        node: NodeId,
        after: SessionId,
        terms: LeaseTerms,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let name = self
            .nodes
            .get(&node)
            .ok_or_else(|| unknown_node(node))?
            .name
            .to_string();
        if let Some(newer) = self.sessions.get(&node)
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

        if self.is_sessionless() {
            self.end_sessionless_mode(effects);
        }

        // The id saturates after 2^64 sessions, which takes half a million years at one per
        // microsecond. `last_session` is already the largest id, unless a dump was damaged.
        let newest = self
            .sessions
            .values()
            .map(|current| current.id)
            .fold(self.last_session, SessionId::max);
        let id = newest.next();
        let session = Session {
            id,
            seq: 0,
            alive: true,
            opened: self.time,
            renewed: self.time,
            lapse: Duration::ZERO,
            ended: None,
            terms,
        };

        self.last_session = id;
        let earlier = self.sessions.insert(node, session);
        self.violation_log.check(
            earlier.is_none_or(|earlier| earlier.id < id || id == SessionId::MAX),
            Invariant::SessionsGrow,
            self.applied,
            || format!("{id} after {earlier:?}"),
        );

        self.audit_session(&name, msg!(session_opened, id));
        effects.push(Effect::SessionChanged { node });

        if let Some(earlier) = earlier {
            self.end_device_moves(earlier.id, u64::MAX, effects);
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
        for segment in self.owned_by(node) {
            let configured = self
                .site
                .segments
                .get_key_value(segment.as_str())
                .map(|(name, _)| name);
            let reached = configured
                .zip(self.nodes.get(&node))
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

        self.stored_ownership(segment).successor
    }

    pub(crate) fn renew_session(
        &mut self,
        node: NodeId,
        session: SessionId,
        seq: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        let Session { seq: newest, .. } = self.live_session(node, session)?;
        // A removed node may still run. Refusing its renewals makes it give up its devices.
        if !self.nodes.contains_key(&node) {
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

        if let Some(current) = self.sessions.get_mut(&node) {
            if self.feature_level >= FeatureLevel::Four {
                current.lapse = current.lapse_after_renewal(self.time);
            }
            current.seq = seq;
            current.renewed = self.time;
        }
        effects.push(Effect::SessionRenewed { node });
        Ok(Reply::Done)
    }

    pub(crate) fn expire_session(
        &mut self,
        node: NodeId,
        session: SessionId,
        seq: u64,
        effects: &mut Vec<Effect>,
    ) -> Reply {
        // A renewal that was ordered before this entry keeps the session alive.
        let current = self.live_session(node, session);
        let is_expired = current.is_ok_and(|current| current.seq == seq);
        if !is_expired {
            return Reply::Expired { ended: false };
        }

        let name = self.node_name(node);
        self.audit_session(&name, msg!(session_expired, session, seq));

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
        self.live_session(node, session)?;

        let name = self.node_name(node);
        self.audit_session(&name, msg!(session_ended, session));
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
        let Some(session) = self.sessions.get_mut(&node) else {
            return;
        };

        // The session is marked first, so that placement does not choose this node again.
        session.alive = false;
        session.ended = Some(self.time);
        let last_renewal = session.last_timely_renewal();
        let ended = session.id;
        effects.push(Effect::SessionChanged { node });

        self.end_device_moves(ended, u64::MAX, effects);
        self.reassign_segments(
            self.owned_by(node),
            OwnerExit {
                cause,
                last_renewal,
            },
            effects,
        );

        // A node that was removed from the site keeps its session only until it ends.
        if !self.nodes.contains_key(&node) {
            self.sessions.remove(&node);
        }
        self.review_placement(effects);
    }

    /// Returns the session with this id, if it belongs to the node and is alive.
    ///
    /// # Errors
    /// Returns [`ErrorCode::Fenced`] otherwise.
    pub(crate) fn live_session(
        &self,
        node: NodeId,
        session: SessionId,
    ) -> Result<Session, Rejection> {
        match self.sessions.get(&node).filter(|current| current.alive) {
            Some(current) if current.id == session => Ok(*current),
            Some(other) => Err(fenced(node, session, msg!(session_replaced, other.id))),
            None => Err(fenced(node, session, msg!(no_live_session))),
        }
    }

    fn audit_session(&mut self, node: &str, detail: Message) {
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "session",
            target: node,
            detail,
            reason: "",
        });
    }
}

fn fenced(node: NodeId, session: SessionId, reason: Message) -> Rejection {
    Rejection::new(
        ErrorCode::Fenced,
        msg!(session_not_alive, session, node, reason),
    )
}

//! Join codes. Each code admits one node. That node may retry, for example after a crash. It is
//! recognized by its key, which no other node can present.

use super::{Hash, KeyStage, KeyState};
use crate::audit::{AuditEvent, AuditLog};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::reply::{Effect, Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine, NODES_MAX, NodeInfo};
use labkeeper_model::{ErrorCode, Message, NodeId, Timestamp, msg};
use std::time::Duration;

/// Maximum lifetime of a join code. It is enough to walk to another building and install a node
/// there.
pub const INVITE_LIFETIME_MAX: Duration = Duration::from_secs(3_600);
/// Maximum number of stored codes, including used and expired ones: one for each node of the
/// largest site. The oldest is evicted first.
pub const INVITES_MAX: usize = NODES_MAX;

/// A join code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invite {
    /// The hash of the code's secret.
    pub code: Hash,
    /// When the code expires.
    pub expires: Timestamp,
    /// The node that the code has admitted.
    pub used_by: Option<NodeId>,
}

/// The credentials that a joining node presents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinTicket {
    /// The hash of the code's secret.
    pub code: Hash,
    /// The node's own key.
    pub key: Hash,
}

impl KeyState {
    /// See [`Machine::check_ticket`].
    pub(crate) fn check_ticket(
        &self,
        now: Timestamp,
        nodes: &Nodes,
        node: &NodeInfo,
        ticket: Option<JoinTicket>,
    ) -> Result<(), Rejection> {
        let refuse = |code, message: Message| Err(Rejection::new(code, message));
        let Some(JoinTicket { code, key }) = ticket else {
            let is_unsecured = self.stage == KeyStage::Clear;
            return if is_unsecured {
                Ok(())
            } else {
                refuse(ErrorCode::JoinCodeNeeded, msg!(join_code_needed, node.name))
            };
        };
        let Some(invite) = self.invites.iter().find(|invite| invite.code == code) else {
            return refuse(ErrorCode::JoinCodeUnknown, msg!(unknown_join_code));
        };

        let existing_id = nodes.id_of_instance(node);
        let has_other_key = existing_id.is_some_and(|id| self.node_keys.get(&id) != Some(&key));

        match invite.used_by {
            Some(id) if existing_id != Some(id) || has_other_key => refuse(
                ErrorCode::JoinCodeUsed,
                msg!(join_code_used, nodes.name(id)),
            ),
            None if now >= invite.expires => refuse(
                ErrorCode::JoinCodeLate,
                msg!(
                    join_code_expired,
                    now.saturating_since(invite.expires).as_secs()
                ),
            ),
            None if has_other_key => refuse(
                ErrorCode::KeysUnusable,
                msg!(data_directory_key_differs, node.name),
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn invite(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        code: Hash,
        lifetime: Duration,
        actor: &str,
        audit: &mut AuditLog,
    ) -> Result<(), Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        if lifetime > INVITE_LIFETIME_MAX {
            return Err(Rejection::new(
                ErrorCode::BadRequest,
                msg!(join_code_lifetime_too_long),
            ));
        }
        self.check_secured(nodes)?;
        // During a CA rotation, the code would name a CA that is about to be replaced.
        self.check_not_beyond(nodes, KeyStage::Secure)?;

        if self.invites.iter().all(|invite| invite.code != code) {
            if self.invites.len() >= INVITES_MAX {
                self.invites.remove(0);
            }
            self.invites.push(Invite {
                code,
                expires: context.time.saturating_add(lifetime),
                used_by: None,
            });
            let event = AuditEvent {
                actor,
                action: "keys",
                target: "site",
                detail: msg!(node_invited, lifetime.as_secs()),
                reason: "",
            };
            audit.write(context, event);
        }
        Ok(())
    }
}

impl Machine {
    /// Checks whether a node may join with this ticket at the site time.
    ///
    /// # Errors
    /// Fails if the code is missing, unknown, used or expired, or if the site knows the node by
    /// another key.
    pub fn check_ticket(
        &self,
        node: &NodeInfo,
        ticket: Option<JoinTicket>,
    ) -> Result<(), Rejection> {
        self.keys.check_ticket(self.time, &self.nodes, node, ticket)
    }

    pub(super) fn admit_invited(
        &mut self,
        node: NodeInfo,
        level: FeatureLevel,
        ticket: JoinTicket,
        effects: &mut Vec<Effect>,
    ) -> Result<Reply, Rejection> {
        self.check_ticket(&node, Some(ticket))?;
        let reply = self.admit_node(node, level, effects)?;

        let mut invites = self.keys.invites.iter_mut();
        if let Reply::Node(id) = &reply
            && let Some(invite) = invites.find(|invite| invite.code == ticket.code)
        {
            invite.used_by = Some(*id);
            self.keys.node_keys.insert(*id, ticket.key);
            // The node that sent the keys to the new node may have been one key step behind, so the
            // new node must still report the current step.
            self.keys.awaited.insert(*id);
        }

        Ok(reply)
    }
}

//! The administrator's choice of the nodes that may vote, from feature level 4 on. The Raft layer
//! picks the voters among them.
//!
//! The choice consists of names, so it also applies to a node that replaces another or rejoins.

use crate::audit::AuditEvent;
use crate::reply::{Rejection, Reply};
use crate::text::{ACTOR_LEN_MAX, MESSAGE_LEN_MAX, REASON_LEN_MAX, check_len};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{ErrorCode, Name, NodeId, msg};
use std::collections::BTreeSet;

/// How many characters of a name go into the temporary name, which must also be a valid name.
const NAME_PREFIX_LEN: usize = 32;

/// Returns the name that a new node has while it replaces the node `name`.
pub fn temporary_name(name: &str) -> String {
    format!("{name:.NAME_PREFIX_LEN$}-new")
}

impl Machine {
    /// Returns the names of the nodes that may vote. If it is empty, all nodes may.
    pub const fn allowed_voters(&self) -> &BTreeSet<Name> {
        self.nodes.allowed_voters()
    }

    /// Returns the nodes that may not vote. A choice excludes no node once all of its nodes have
    /// left the site.
    pub fn excluded_from_voting(&self) -> BTreeSet<NodeId> {
        let allowed = self.nodes.allowed_voters();
        let successors: BTreeSet<String> = allowed
            .iter()
            .map(|name| temporary_name(name.as_str()))
            .collect();
        let is_allowed = |name: &Name| allowed.contains(name) || successors.contains(name.as_str());

        if !self.nodes.values().any(|node| is_allowed(&node.name)) {
            return BTreeSet::new();
        }

        self.nodes
            .iter()
            .filter(|(_, node)| !is_allowed(&node.name))
            .map(|(id, _)| *id)
            .collect()
    }

    pub(crate) fn set_allowed_voters(
        &mut self,
        nodes: BTreeSet<Name>,
        actor: &str,
        reason: &str,
    ) -> Result<Reply, Rejection> {
        check_len("the actor", actor, ACTOR_LEN_MAX)?;
        check_len("the reason", reason, REASON_LEN_MAX)?;
        if self.feature_level < FeatureLevel::Four {
            return Err(Rejection::new(
                ErrorCode::LevelNeeded,
                msg!(voters_need_level_4),
            ));
        }
        if let Some(name) = nodes
            .iter()
            .find(|name| self.node_by_name(name.as_str()).is_none())
        {
            return Err(Rejection::new(
                ErrorCode::UnknownNode,
                msg!(unknown_node, name),
            ));
        }

        if nodes != *self.nodes.allowed_voters() {
            let names = nodes
                .iter()
                .map(Name::as_str)
                .collect::<Vec<_>>()
                .join(", ");
            let detail = if nodes.is_empty() {
                msg!(all_nodes_may_vote)
            } else {
                msg!(only_these_nodes_may_vote, names)
            };
            self.write_audit(AuditEvent {
                actor,
                action: "node",
                target: "site",
                detail: self.stored(detail, MESSAGE_LEN_MAX),
                reason,
            });
            self.nodes.allow_voters(nodes);
        }

        Ok(Reply::Done)
    }
}

//! Segment ownership before a site's first session. Defines the meaning of the earliest entries of
//! a log.
//!
//! Data from before sessions existed (snapshots of format 1 and their log entries; see ADR 0008)
//! assigns every segment whenever the configuration or the nodes change. Replicas replay such a log
//! from different snapshots, so its entries must keep their original meaning. The site's first
//! session ends this mode, at the same entry on every replica: every node loses the segments that
//! it was assigned without a session.
//!
//! ```text
//!   home configured:  the home node, if it belongs to the site and reaches the segment; else no owner
//!   no home:          the current owner, as long as it belongs to the site and reaches the segment;
//!                     else the node that reaches it and owns the fewest segments (on a tie, the smallest id); else no owner
//! ```
//!
//! No node controls a device under such an assignment, and [`Machine::ownership`] hides it. It only
//! determines whose reports are accepted.

use crate::Machine;
use crate::audit::{AuditEvent, SYSTEM_ACTOR};
use crate::ownership::reaches;
use crate::reply::Effect;
use crate::state::Ownership;
use labkeeper_model::{Name, NodeId, SessionId, msg};
use std::collections::BTreeMap;

impl Machine {
    /// Returns whether no session was ever opened.
    pub(crate) fn is_sessionless(&self) -> bool {
        self.sessions.last_id() == SessionId(0)
    }

    /// Assigns every segment by the sessionless rules.
    pub(crate) fn assign_without_sessions(&mut self, effects: &mut Vec<Effect>) {
        let assignment = self.sessionless_assignment();
        let unconfigured = self
            .ownerships
            .keys()
            .filter(|segment| !self.site.segments.contains_key(segment.as_str()));
        let unassigned: Vec<(String, Option<NodeId>)> = unconfigured
            .map(|segment| (segment.clone(), None))
            .collect();
        let wanted = assignment
            .into_iter()
            .map(|(segment, owner)| (segment.to_string(), owner));

        for (segment, owner) in unassigned.into_iter().chain(wanted) {
            self.assign_sessionless(segment, owner, effects);
        }
    }

    /// Removes every sessionless assignment. From here on, only a node with a session can own a
    /// segment.
    pub(crate) fn end_sessionless_mode(&mut self, effects: &mut Vec<Effect>) {
        let owned: Vec<String> = self
            .ownerships
            .iter()
            .filter(|(_, ownership)| ownership.owner.is_some())
            .map(|(segment, _)| segment.clone())
            .collect();

        for segment in owned {
            self.assign_sessionless(segment, None, effects);
        }
    }

    /// Returns the owner that each configured segment should have.
    fn sessionless_assignment(&self) -> BTreeMap<Name, Option<NodeId>> {
        let mut assignment = BTreeMap::new();
        let mut unplaced = Vec::new();
        for (segment, spec) in &self.site.segments {
            let current_owner = self.stored_ownership(segment.as_str()).owner;
            let current_node = current_owner.and_then(|id| self.nodes.get(id));

            if let Some(home) = &spec.home {
                let owner = self
                    .node_by_name(home.as_str())
                    .filter(|(_, node)| reaches(node, segment))
                    .map(|(id, _)| id);
                assignment.insert(segment.clone(), owner);
            } else if current_node.is_some_and(|node| reaches(node, segment)) {
                assignment.insert(segment.clone(), current_owner);
            } else {
                unplaced.push(segment);
            }
        }

        let mut load: BTreeMap<NodeId, usize> = self.nodes.ids().map(|id| (*id, 0)).collect();
        for owner in assignment.values().flatten() {
            *load.entry(*owner).or_default() += 1;
        }

        for segment in unplaced {
            let candidates = self
                .nodes
                .iter()
                .filter(|(_, node)| reaches(node, segment))
                .map(|(id, _)| *id);
            let owner = candidates.min_by_key(|id| (load.get(id).copied(), *id));
            if let Some(owner) = owner {
                *load.entry(owner).or_default() += 1;
            }
            assignment.insert(segment.clone(), owner);
        }

        assignment
    }

    fn assign_sessionless(
        &mut self,
        segment: String,
        owner: Option<NodeId>,
        effects: &mut Vec<Effect>,
    ) {
        let before = self.stored_ownership(&segment);
        if before.owner == owner {
            return;
        }

        // The times stay zero: snapshots of format 1 have none, so a replica that starts from one
        // could not know them. The epoch saturates after 2^64 changes of one segment: half a
        // million years at one per microsecond.
        let after = Ownership {
            owner,
            epoch: before.epoch.next(),
            ..Ownership::default()
        };

        let detail = msg!(
            owner_assigned,
            self.owner_name(before.owner),
            self.owner_name(owner),
            after.epoch
        );
        self.write_audit(AuditEvent {
            actor: SYSTEM_ACTOR,
            action: "ownership",
            target: &segment,
            detail,
            reason: "",
        });

        self.ownerships.insert(segment.clone(), after);
        effects.push(Effect::OwnershipChanged { segment });
    }
}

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
//!
//! [`Machine::ownership`]: crate::Machine::ownership

use crate::audit::{AuditEvent, AuditLog, SYSTEM_ACTOR};
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::ownership::reaches;
use crate::ownership::table::Ownerships;
use crate::reply::Effect;
use crate::state::Ownership;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, NodeId, msg};
use std::collections::BTreeMap;

impl Ownerships {
    /// Assigns every segment by the sessionless rules.
    pub(super) fn assign_without_sessions(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let assignment = self.sessionless_assignment(&context.site, nodes);
        let removed = self.removed_segments(&context.site);
        let unassigned = removed.into_iter().map(|segment| (segment, None));
        let wanted = assignment
            .into_iter()
            .map(|(segment, owner)| (segment.to_string(), owner));

        for (segment, owner) in unassigned.chain(wanted) {
            self.assign_sessionless(context, nodes, audit, segment, owner, effects);
        }
    }

    /// Removes every sessionless assignment. From here on, only a node with a session can own a
    /// segment.
    pub(super) fn end_sessionless_mode(
        &mut self,
        context: &Context,
        nodes: &Nodes,
        audit: &mut AuditLog,
        effects: &mut Vec<Effect>,
    ) {
        let owned: Vec<String> = self
            .by_segment()
            .iter()
            .filter(|(_, ownership)| ownership.owner.is_some())
            .map(|(segment, _)| segment.clone())
            .collect();

        for segment in owned {
            self.assign_sessionless(context, nodes, audit, segment, None, effects);
        }
    }

    /// Returns the owner that each configured segment should have.
    fn sessionless_assignment(
        &self,
        site: &SiteSpec,
        nodes: &Nodes,
    ) -> BTreeMap<Name, Option<NodeId>> {
        let mut assignment = BTreeMap::new();
        let mut unplaced = Vec::new();
        for (segment, spec) in &site.segments {
            let current_owner = self.stored(segment.as_str()).owner;
            let current_node = current_owner.and_then(|id| nodes.get(id));

            if let Some(home) = &spec.home {
                let owner = nodes
                    .by_name(home.as_str())
                    .filter(|(_, node)| reaches(node, segment))
                    .map(|(id, _)| id);
                assignment.insert(segment.clone(), owner);
            } else if current_node.is_some_and(|node| reaches(node, segment)) {
                assignment.insert(segment.clone(), current_owner);
            } else {
                unplaced.push(segment);
            }
        }

        let mut load: BTreeMap<NodeId, usize> = nodes.ids().map(|id| (*id, 0)).collect();
        for owner in assignment.values().flatten() {
            *load.entry(*owner).or_default() += 1;
        }

        for segment in unplaced {
            let candidates = nodes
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
        context: &Context,
        nodes: &Nodes,
        audit: &mut AuditLog,
        segment: String,
        owner: Option<NodeId>,
        effects: &mut Vec<Effect>,
    ) {
        let before = self.stored(&segment);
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
            nodes.owner_name(before.owner),
            nodes.owner_name(owner),
            after.epoch
        );
        audit.write(
            context,
            AuditEvent {
                actor: SYSTEM_ACTOR,
                action: "ownership",
                target: &segment,
                detail,
                reason: "",
            },
        );

        self.set(&segment, after);
        effects.push(Effect::OwnershipChanged { segment });
    }
}

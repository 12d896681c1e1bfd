//! The part of the replicated state from which a node decides when to check its path to a segment's
//! devices, and what to report.

use crate::Machine;
use crate::ownership::{NodeLoads, reaches};
use crate::state::ReachReport;
use labkeeper_model::{Epoch, NodeId};
use std::collections::BTreeSet;

/// One segment's reach reports, as they concern one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReachView {
    pub owner: Option<NodeId>,
    pub epoch: Epoch,
    /// Whether this node is the owner.
    pub is_owner: bool,
    /// This node's last report.
    pub report: Option<ReachReport>,
    /// The nodes whose last report was of poor reach.
    pub poor_nodes: BTreeSet<NodeId>,
    /// Whether the owner has reported good reach since it got the segment.
    pub is_owner_confirmed: bool,
    /// Whether the owner's takeover was reported without some of the devices.
    pub is_takeover_partial: bool,
    /// Whether the owner's reach is poor, and placement waits for a new report from this node.
    pub is_requested: bool,
    /// Whether the owner's reach is poor, and no other node is suitable.
    pub have_all_failed: bool,
}

impl ReachView {
    pub fn is_owner_poor(&self) -> bool {
        self.owner
            .is_some_and(|owner| self.poor_nodes.contains(&owner))
    }

    /// Returns whether this node's last report was of poor reach.
    pub fn has_reported_poor(&self) -> bool {
        self.report.is_some_and(|report| report.is_poor())
    }
}

impl Machine {
    /// Returns whether a node is configured to reach a segment.
    pub fn is_in_reach(&self, node: NodeId, segment: &labkeeper_model::Name) -> bool {
        self.nodes
            .get(node)
            .is_some_and(|node| reaches(node, segment))
    }

    /// Returns a node's view of a segment. Returns `None` if the node's reach cannot affect
    /// placement, because it is not configured to reach the segment, or no other node is.
    pub fn reach_view(&self, node: NodeId, segment: &str) -> Option<ReachView> {
        let (name, _) = self.site.segments.get_key_value(segment)?;
        if !self.is_in_reach(node, name) {
            return None;
        }
        let has_alternative = self
            .nodes
            .iter()
            .any(|(id, other)| *id != node && reaches(other, name));
        if !has_alternative {
            return None;
        }

        let ownership = self.ownerships.stored(segment);

        let takeover = self
            .takeovers
            .of_segment(segment)
            .next()
            .and_then(|record| record.report);
        let mut view = ReachView {
            owner: ownership.owner,
            epoch: ownership.epoch,
            is_owner: ownership.owner == Some(node),
            report: self.reach.report(segment, node),
            poor_nodes: self.reach.poor_nodes(segment).collect(),
            is_owner_confirmed: ownership
                .owner
                .is_some_and(|owner| self.reach.is_good_since(segment, owner, ownership.since)),
            is_takeover_partial: takeover
                .is_some_and(|report| report.devices_reached < report.devices),
            ..ReachView::default()
        };

        if view.is_owner_poor() {
            // Suitability does not depend on the loads, and counting them would visit every
            // segment.
            let nodes = self
                .placement_input(name, ownership, &NodeLoads::default())
                .nodes;
            let could_take_over = nodes
                .iter()
                .any(|other| other.id == node && other.is_usable() && !other.is_stalled);
            view.is_requested = could_take_over
                && self
                    .reach
                    .is_probe_due(&self.ownerships, self.time, node, segment, false);
            view.have_all_failed = !nodes.iter().any(|other| other.is_suitable());
        }

        Some(view)
    }
}

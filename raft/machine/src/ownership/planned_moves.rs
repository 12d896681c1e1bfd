//! Predicts the handovers that a new site configuration causes, for `site plan`.

use super::NodeLoads;
use super::placement::{PlacementInput, decide};
use crate::Machine;
use crate::cluster::nodes::missing_driver;
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, NodeId, Timestamp};

impl Machine {
    /// Returns the node to which a segment would move because of the `home`, the `failback` or the
    /// drivers in `next`.
    #[must_use]
    pub fn successor_under(&self, next: &SiteSpec, segment: &Name) -> Option<NodeId> {
        let (ownership, home) = (
            self.stored_ownership(segment.as_str()),
            next.segments.get(segment)?.home.as_ref(),
        );
        let owner = ownership.owner?;
        // The latest possible time includes the moves that wait for `failback`.
        let mut input = PlacementInput {
            now: Timestamp(i64::MAX),
            is_return_deferred: false,
            ..self.placement_input(segment, ownership, &NodeLoads::of(self))
        };
        let unedited = decide(&input).choice;
        input.failback = next.failback;
        for (view, node) in input.nodes.iter_mut().zip(self.nodes.values()) {
            view.is_home = home == Some(&node.name);
            view.has_drivers = missing_driver(next, node, segment.as_str()).is_none();
        }
        decide(&input)
            .choice
            .filter(|choice| *choice != owner && Some(*choice) != unedited)
    }
}

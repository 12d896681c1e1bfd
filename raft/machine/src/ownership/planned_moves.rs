//! The handovers that a new site configuration causes, and their prediction for `site plan`.

use super::NodeLoads;
use super::placement::{PlacementInput, decide};
use crate::cluster::nodes::missing_driver;
use crate::reply::Effect;
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::SiteSpec;
use labkeeper_model::{Name, NodeId, Timestamp};

impl Machine {
    /// Starts the move of each segment whose `home` an edit has changed. Unlike a return, it waits
    /// for no work: a user has asked for it, and the plan has named what it interrupts.
    pub(crate) fn move_to_new_homes(&mut self, previous: &SiteSpec, effects: &mut Vec<Effect>) {
        if self.feature_level < FeatureLevel::Five {
            return;
        }

        let loads = NodeLoads::of(self);
        for (segment, before) in &previous.segments {
            let after = self.site.segments.get(segment);
            if after.is_none_or(|after| after.home == before.home) {
                continue;
            }

            let ownership = self.stored_ownership(segment.as_str());
            let mut input = self.placement_input(segment, ownership, &loads);
            // Ordinary placement starts every move that is not deferred.
            if !input.is_return_deferred {
                continue;
            }

            input.is_return_deferred = false;
            let choice = decide(&input).choice;
            if choice != ownership.owner {
                self.plan_move(segment.as_str(), choice, effects);
            }
        }
    }

    /// Returns the node to which a segment would move because of the `home`, the `failback` or the
    /// drivers in `next`.
    pub fn successor_under(&self, next: &SiteSpec, segment: &Name) -> Option<NodeId> {
        let ownership = self.stored_ownership(segment.as_str());
        let home = next.segments.get(segment)?.home.as_ref();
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

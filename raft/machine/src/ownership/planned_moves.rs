//! The handovers that a new site configuration causes, and their prediction for `site plan`.

use super::NodeLoads;
use super::placement::{PlacementInput, decide};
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

        let loads = NodeLoads::of(&self.site, &self.ownerships);
        for (segment, before) in &previous.segments {
            let after = self.site.segments.get(segment);
            if after.is_none_or(|after| after.home == before.home) {
                continue;
            }

            let ownership = self.ownerships.stored(segment.as_str());
            let mut input = self.placement_input(segment, ownership, &loads);
            // Ordinary placement starts every move that is not deferred.
            if !input.is_return_deferred {
                continue;
            }

            input.is_return_deferred = false;
            let choice = decide(&input).choice;
            if choice != ownership.owner {
                self.ownerships.plan_move(segment.as_str(), choice, effects);
            }
        }
    }

    /// Returns the node to which a segment would move because of the `home`, the `failback`, the
    /// drivers or the attached devices in `next`.
    pub fn successor_under(&self, next: &SiteSpec, segment: &Name) -> Option<NodeId> {
        let ownership = self.ownerships.stored(segment.as_str());
        let owner = ownership
            .owner
            .filter(|_| next.segments.contains_key(segment))?;

        let loads = NodeLoads::of(&self.site, &self.ownerships);
        let choice_under = |site| {
            // The latest possible time includes the moves that wait for `failback`.
            let input = PlacementInput {
                now: Timestamp(i64::MAX),
                ..self.placement_input_for(site, segment, ownership, &loads)
            };
            decide(&input).choice
        };

        let unedited = choice_under(&self.site);
        choice_under(next).filter(|choice| *choice != owner && Some(*choice) != unedited)
    }
}

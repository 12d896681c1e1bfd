//! I2: at any instant of true time, at most one node believes that it may control a segment.
//!
//! Rationale: this follows from the lease and the order of grants. It is checked whenever a node
//! takes control, and whenever it passes a lease check.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;

pub(super) struct OneOwner;

impl Invariant for OneOwner {
    fn name(&self) -> &'static str {
        "i2_one_owner"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let (Observation::TookControl { node, segment }
        | Observation::LeaseChecked { node, segment, .. }) = observation
        else {
            return Ok(());
        };
        let other = world.nodes.iter().find(|other| {
            other.index != *node && other.believes_it_controls(*segment, world.env.now)
        });
        ensure(other.is_none(), || {
            format!(
                "n{node} controls s{segment}, but n{} also believes that it may control it",
                other.map_or(0, |other| other.index)
            )
        })
    }
}

//! Only the owner connects to a device that serves just its newest connection. Any other connection
//! would drop the owner's.
//!
//! Rationale: a node without a session keeps polling read-only, possibly while another node
//! controls the device.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;

pub(super) struct OwnerStaysConnected;

impl Invariant for OwnerStaysConnected {
    fn name(&self) -> &'static str {
        "owner_stays_connected"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let Observation::NonOwnerConnected { device, node } = observation else {
            return Ok(());
        };
        ensure(
            world.plant.devices[*device].allows_other_connections,
            || format!("n{node} connects to d{device}, which drops its owner's connection"),
        )
    }
}

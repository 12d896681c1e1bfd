//! Under every ownership, a device is read before it is written.
//!
//! Rationale: after a takeover, the new owner must not write until it knows the state of the
//! hardware.

use super::{Invariant, ensure};
use crate::event::Incarnation;
use crate::observation::Observation;
use crate::world::World;
use labkeeper_model::Epoch;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct ReadFirst {
    /// The completed first readings: (device, node, incarnation, epoch).
    read: BTreeSet<(usize, usize, Incarnation, Epoch)>,
}

impl Invariant for ReadFirst {
    fn name(&self) -> &'static str {
        "read_first"
    }

    fn observe(&mut self, observation: &Observation, _world: &World) -> Result<(), String> {
        match observation {
            Observation::FirstReading {
                device,
                node,
                incarnation,
                epoch,
            } => {
                self.read.insert((*device, *node, *incarnation, *epoch));
                Ok(())
            }
            Observation::Wrote(write) => {
                let is_read =
                    self.read
                        .contains(&(write.device, write.node, write.incarnation, write.epoch));
                ensure(is_read, || {
                    format!("{write:?} took effect, but the device was not read under this epoch")
                })
            }
            _ => Ok(()),
        }
    }
}

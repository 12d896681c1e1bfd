//! I9: the epochs of the writes that a device receives never decrease, and are never below an epoch
//! that its fence has accepted.
//!
//! Rationale: this can be verified afterwards from a device's write log alone, without knowing
//! which node was the rightful owner.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_model::Epoch;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct EpochsSorted {
    /// For each device, the highest epoch of a write or a claim.
    newest: BTreeMap<usize, Epoch>,
}

impl Invariant for EpochsSorted {
    fn name(&self) -> &'static str {
        "i9_epochs_sorted"
    }

    fn observe(&mut self, observation: &Observation, _world: &World) -> Result<(), String> {
        match observation {
            Observation::FenceClaimed { device, epoch } => {
                self.check(*device, *epoch, || format!("a claim of epoch {epoch}"))
            }
            Observation::Wrote(write) => {
                ensure(
                    write.checked <= write.sent && write.sent <= write.effective,
                    || format!("{write:?} is out of order"),
                )?;
                self.check(write.device, write.epoch, || format!("{write:?}"))
            }
            _ => Ok(()),
        }
    }
}

impl EpochsSorted {
    fn check(
        &mut self,
        device: usize,
        epoch: Epoch,
        describe: impl FnOnce() -> String,
    ) -> Result<(), String> {
        let newest = self.newest.entry(device).or_default();
        let before = *newest;
        *newest = before.max(epoch);
        ensure(epoch >= before, || {
            format!(
                "d{device} has seen epoch {before}, and then received {}",
                describe()
            )
        })
    }
}

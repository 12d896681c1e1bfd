//! A1: an acknowledged setpoint is never lost, and no setpoint is accepted twice.
//!
//! Rationale: this is the product's primary guarantee. Each client request has a unique value, so a
//! value that is accepted twice means that a request was accepted twice.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::Reply;
use labkeeper_model::CommandId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct AcceptedOnce {
    acknowledged: BTreeSet<CommandId>,
    /// The accepted command for each value, keyed by the value's bit pattern.
    accepted: BTreeMap<u64, CommandId>,
}

impl Invariant for AcceptedOnce {
    fn name(&self) -> &'static str {
        "accepted_once"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Acknowledged { id } => {
                self.acknowledged.insert(*id);
                self.check_stored(id, world)
            }
            Observation::Committed => {
                let Some(entry) = world.log.newest() else {
                    return Ok(());
                };
                let Ok(Reply::Command(record)) = &entry.applied.reply else {
                    return Ok(());
                };
                let Some(value) = record
                    .accepted
                    .as_ref()
                    .filter(|_| record.log_index == entry.stamp.index)
                else {
                    return Ok(());
                };
                let bits = value.as_f64().unwrap_or_default().to_bits();
                let before = self.accepted.insert(bits, record.id);
                ensure(before.is_none(), || {
                    format!(
                        "{value} was accepted as {before:?} and again as {}",
                        record.id
                    )
                })
            }
            Observation::End => self
                .acknowledged
                .iter()
                .try_for_each(|id| self.check_stored(id, world)),
            _ => Ok(()),
        }
    }
}

impl AcceptedOnce {
    fn check_stored(&self, id: &CommandId, world: &World) -> Result<(), String> {
        let is_stored = world
            .log
            .reference()
            .command(id)
            .is_some_and(|record| record.accepted.is_some());
        ensure(is_stored, || {
            format!("{id} was acknowledged, but is not in the reference state")
        })
    }
}

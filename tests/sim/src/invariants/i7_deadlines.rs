//! I7: a command in the state `expired` was never written, and no write starts after its deadline
//! on the owner's clock.
//!
//! Rationale: `expired` guarantees that nothing was sent to the device.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_model::{CommandId, CommandState};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Deadlines {
    written: BTreeSet<CommandId>,
}

impl Invariant for Deadlines {
    fn name(&self) -> &'static str {
        "i7_deadlines"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Wrote(write) => {
                let Some(id) = write.command else {
                    return Ok(());
                };
                self.written.insert(id);
                let Some(record) = world.log.reference().command(&id) else {
                    return Err(format!(
                        "{write:?} belongs to a command that is not in the log"
                    ));
                };
                ensure(write.wall < record.deadline, || {
                    format!("{write:?} started after its deadline {:?}", record.deadline)
                })?;
                ensure(record.state() != CommandState::Expired, || {
                    format!("{write:?} took effect, but {id} is marked as expired")
                })
            }
            Observation::End => {
                let is_expired = |id: &&CommandId| {
                    world
                        .log
                        .reference()
                        .command(id)
                        .is_some_and(|record| record.state() == CommandState::Expired)
                };
                let written_but_expired = self.written.iter().find(is_expired);
                ensure(written_but_expired.is_none(), || {
                    format!("{written_but_expired:?} was written, but is marked as expired")
                })
            }
            _ => Ok(()),
        }
    }
}

//! I1: a write never takes effect at its device after the segment was granted under a newer epoch.
//!
//! Rationale: this is the purpose of the lease, as seen from the device. A grant to the same
//! process that sent the write is exempt. A process that opens a new session keeps control under
//! the next epoch, and its own write in flight is harmless.
//!
//! A process may stall between the lease check and sending for longer than is tolerated. Only a
//! fence protects against that, and only after the next owner has claimed it. In the simulation,
//! only fenced devices receive such writes, and I9 checks them.

use super::{Invariant, ensure};
use crate::event::Incarnation;
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::{LogCommand, Reply};
use labkeeper_model::{NodeId, SessionId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Fencing {
    /// For each session, the node and the incarnation that opened it.
    openers: BTreeMap<SessionId, (NodeId, Incarnation)>,
}

impl Invariant for Fencing {
    fn name(&self) -> &'static str {
        "i1_fencing"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Committed => {
                let Some(entry) = world.log.newest() else {
                    return Ok(());
                };
                if let (LogCommand::OpenSession { node, .. }, Ok(Reply::Session(session))) =
                    (&*entry.command, &entry.applied.reply)
                {
                    self.openers.insert(*session, (*node, entry.incarnation));
                }
                Ok(())
            }
            Observation::Wrote(write)
                if write.sent.since(write.checked) <= world.env.config.stall =>
            {
                let segment = &world.plant.segments[world.plant.devices[write.device].segment];
                let granted = world.log.reference().ownership(segment);
                let opener = self.openers.get(&granted.session);
                let is_own = opener.is_some_and(|(node, incarnation)| {
                    *node == world.nodes[write.node].id && *incarnation <= write.incarnation
                });
                ensure(granted.epoch <= write.epoch || is_own, || {
                    format!(
                        "{segment} was granted to {:?} under epoch {}, but {write:?} took effect afterwards",
                        granted.owner, granted.epoch
                    )
                })
            }
            _ => Ok(()),
        }
    }
}

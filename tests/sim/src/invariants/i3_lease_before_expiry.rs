//! I3: a session expires only after its holder's lease has been over for at least `T_io`, in true
//! time.
//!
//! Rationale: the holder measures the lease from sending a renewal. The leader waits
//! `lease (1+rho)/(1-rho) + guard` from applying it. Half of the guard covers a write in flight
//! (`T_io`). The other half covers the stall, which no clock measures.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::{LogCommand, Reply};

pub(super) struct LeaseBeforeExpiry;

impl Invariant for LeaseBeforeExpiry {
    fn name(&self) -> &'static str {
        "i3_lease_before_expiry"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let (Observation::Committed, Some(entry)) = (observation, world.log.newest()) else {
            return Ok(());
        };
        let LogCommand::ExpireSession {
            node: id, session, ..
        } = &*entry.command
        else {
            return Ok(());
        };
        let Some(node) = world
            .nodes
            .iter()
            .find(|node| node.id == *id && !node.is_dead())
        else {
            return Ok(());
        };
        let lease = &node.process.lease;
        let (Some(held), Some(until)) = (lease.session(), lease.valid_until()) else {
            return Ok(());
        };
        if entry.applied.reply != Ok(Reply::Expired { ended: true }) || held != *session {
            return Ok(());
        }
        let lease_end = node.clock.true_time_of(until);
        ensure(
            lease_end.after(world.env.config.t_io) <= world.env.now,
            || {
                format!(
                    "session {session} of n{} expired too early: its lease lasts until {lease_end}",
                    node.index
                )
            },
        )
    }
}

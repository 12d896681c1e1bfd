//! I6: a process that was frozen for longer than its lease starts no write until it has opened a
//! new session.
//!
//! Rationale: its boot clock keeps running while it is frozen, and it checks the lease before each
//! write.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::Reply;
use labkeeper_model::SessionId;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct AfterFreeze {
    opened: BTreeMap<SessionId, SimTime>,
    resumed_at: BTreeMap<usize, SimTime>,
}

impl Invariant for AfterFreeze {
    fn name(&self) -> &'static str {
        "i6_after_freeze"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Committed => {
                if let Some(Ok(Reply::Session(session))) =
                    world.log.newest().map(|entry| &entry.applied.reply)
                {
                    self.opened.insert(*session, world.env.now);
                }
            }
            Observation::Unfrozen { node, frozen }
                if *frozen
                    > world
                        .env
                        .config
                        .on_slowest_clock(world.env.config.terms.lease) =>
            {
                self.resumed_at.insert(*node, world.env.now);
            }
            Observation::LeaseChecked { node, session, .. } => {
                let resumed_at = self.resumed_at.get(node).copied().unwrap_or_default();
                let opened = self.opened.get(session).copied().unwrap_or_default();
                return ensure(opened >= resumed_at, || {
                    format!(
                        "n{node} resumed at {resumed_at} after more than a lease, but writes under session {session}, opened at {opened}"
                    )
                });
            }
            _ => {}
        }
        Ok(())
    }
}

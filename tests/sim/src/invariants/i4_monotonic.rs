//! I4: epochs, session ids and renewal numbers never decrease in log order.
//!
//! Rationale: if a number decreased, a request that was fenced off could be accepted again.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_model::{Epoch, NodeId, SessionId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Monotonic {
    epochs: BTreeMap<String, (Option<NodeId>, SessionId, Epoch)>,
    sessions: BTreeMap<NodeId, (SessionId, u64)>,
}

impl Invariant for Monotonic {
    fn name(&self) -> &'static str {
        "i4_monotonic"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        if !matches!(observation, Observation::Committed) {
            return Ok(());
        }
        let reference = world.log.reference();
        for (segment, current) in reference.ownerships() {
            let (owner, session, epoch) = self.epochs.get(segment).copied().unwrap_or_default();
            let is_same = (owner, session) == (current.owner, current.session);
            let grows = current.epoch > epoch || (is_same && current.epoch == epoch);
            ensure(grows, || {
                format!(
                    "{segment} was owned by {owner:?} under session {session} and epoch {epoch}, then {current:?}"
                )
            })?;
            if current.epoch != epoch {
                self.epochs.insert(
                    segment.to_owned(),
                    (current.owner, current.session, current.epoch),
                );
            }
        }
        for (node, session) in reference.sessions() {
            let newest = (session.id, session.seq);
            let before = self.sessions.insert(*node, newest).unwrap_or_default();
            ensure(newest >= before, || {
                format!("the session of node {node} was {before:?}, then {newest:?}")
            })?;
        }
        Ok(())
    }
}

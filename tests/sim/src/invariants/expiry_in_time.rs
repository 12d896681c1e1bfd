//! The session of a node that dies ends within the leader's wait, whether or not that node was the
//! leader.
//!
//! Rationale: every survivor started its timer before the death. The exception is a renewal that
//! was in flight at the death. Its timer may start only after the election.

use super::{Invariant, ensure};
use crate::clock::SimTime;
use crate::observation::Observation;
use crate::world::World;

#[derive(Default)]
pub(super) struct ExpiryInTime {
    /// The death of a node whose session has not ended yet.
    death: Option<Death>,
}

#[derive(Clone, Copy)]
struct Death {
    node: usize,
    at: SimTime,
    /// The node's newest renewal that all survivors had applied by then.
    applied_seq: Option<u64>,
}

impl Invariant for ExpiryInTime {
    fn name(&self) -> &'static str {
        "expiry_in_time"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        let now = world.env.now;
        if let Observation::NodeDied { node } = observation {
            let id = world.nodes[*node].id;
            let survivors = world.nodes.iter().filter(|other| other.is_running());
            let applied_seq = survivors
                .map(|other| other.replica.session(id).map(|session| session.seq))
                .min()
                .flatten();
            self.death = Some(Death {
                node: *node,
                at: now,
                applied_seq,
            });
        }
        let Some(Death {
            node,
            at,
            applied_seq,
        }) = self.death
        else {
            return Ok(());
        };
        let Some(session) = world.log.reference().session(world.nodes[node].id) else {
            return Err(format!("n{node} has no session"));
        };
        if !session.alive {
            self.death = None;
        }
        let allowed = world
            .env
            .config
            .expiry_max(applied_seq != Some(session.seq));
        ensure(now <= at.after(allowed), || {
            format!("n{node} died at {at}, and its session did not end within {allowed:?}")
        })
    }
}

//! Replicas that have applied the same entries are equal, and the reference state satisfies the
//! state machine's own invariants.
//!
//! Rationale: the state machine is deterministic. This includes snapshots, because every process
//! starts from a dump of the previous one.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::LogCommand;

pub(super) struct ReplicasEqual;

impl Invariant for ReplicasEqual {
    fn name(&self) -> &'static str {
        "replicas_equal"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        match observation {
            Observation::Diverged { node, index } => Err(format!(
                "n{node} returned a different result for entry {index} than the reference"
            )),
            Observation::End => {
                let reference = world.log.reference();
                let violations = reference.violations();
                ensure(violations.is_empty(), || format!("{violations:?}"))?;
                for node in &world.nodes {
                    let mut replica = node.replica.clone();
                    world.log.since(replica.applied()).for_each(|entry| {
                        drop(replica.apply(entry.stamp, LogCommand::clone(&entry.command)))
                    });
                    ensure(replica.dump() == reference.dump(), || {
                        format!(
                            "the state of n{} differs from the reference state",
                            node.index
                        )
                    })?;
                    ensure(replica.violation_log().is_empty(), || {
                        format!("n{}: {:?}", node.index, replica.violation_log())
                    })?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

//! In a scenario, the session of a running node never expires, and the session of a dead or frozen
//! node does.
//!
//! Rationale: only an expiry takes segments from an owner against its will. An owner whose lease
//! ran out during a long election opens a new session, and that entry grants it the same segments
//! again.

use super::{Invariant, ensure};
use crate::observation::Observation;
use crate::world::World;
use labkeeper_machine::{LogCommand, Reply};

pub(super) struct HealthyKeepSessions;

impl Invariant for HealthyKeepSessions {
    fn name(&self) -> &'static str {
        "healthy_keep_sessions"
    }

    fn observe(&mut self, observation: &Observation, world: &World) -> Result<(), String> {
        if world.env.config.scenario.is_none() {
            return Ok(());
        }
        match (observation, world.log.newest()) {
            (Observation::Committed, Some(entry))
                if entry.applied.reply == Ok(Reply::Expired { ended: true }) =>
            {
                let LogCommand::ExpireSession {
                    node: id, session, ..
                } = &*entry.command
                else {
                    return Ok(());
                };
                let is_healthy = world
                    .nodes
                    .iter()
                    .any(|node| node.id == *id && node.is_running());
                ensure(!is_healthy, || {
                    format!(
                        "n{} ended session {session} of the healthy node {id}",
                        entry.from
                    )
                })
            }
            (Observation::End, _) => world.nodes.iter().try_for_each(|node| {
                let is_alive = world
                    .log
                    .reference()
                    .session(node.id)
                    .is_some_and(|session| session.alive);
                ensure(is_alive == node.is_running(), || {
                    format!(
                        "n{} runs: {}, but has a live session: {is_alive}",
                        node.index,
                        node.is_running()
                    )
                })
            }),
            _ => Ok(()),
        }
    }
}

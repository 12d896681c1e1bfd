//! Removes a node unless the site would lose something, for `cluster leave` and `cluster replace`
//! (ADR 0091). It copies nothing: the other nodes fetch what they keep by themselves.
//!
//! ```text
//!   check for losses ──► drain the node, if it runs ──► check again ──► remove it
//! ```

mod audit;
mod handover;
mod history;
mod member;

use crate::drain::stuck_reason;
use crate::error::ApiError;
use crate::services::Services;
use labkeeper_machine::Machine;
use labkeeper_model::loss::{self, Loss, Refusal};
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use member::Member;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

/// How long to look for losses that are already accepted. A faulty or stolen node must not delay its
/// removal beyond the 15 s that the command line waits.
const ACCEPTED_TIMEOUT: Duration = Duration::from_secs(6);

/// A request to remove a node.
pub(crate) struct Removal<'a> {
    pub(crate) name: &'a str,
    pub(crate) actor: &'a str,
    /// The new node that takes its place.
    pub(crate) replacement: Option<NodeId>,
    pub(crate) accept_loss: bool,
}

impl Removal<'_> {
    /// Removes the node, and returns the accepted losses. After `StillSaving`, call it again.
    pub(crate) async fn run(&self, services: &Services) -> Result<Vec<String>, ApiError> {
        let lost = Box::pin(self.check(services)).await?;
        let Some(id) = self.node_to_drain(services) else {
            services.membership.leave(self.name, self.actor).await?;
            return Ok(lost);
        };

        let was_drained = services.cluster.read(|machine| machine.draining(id));
        let drain = handover::set_draining(services, id, true, self.actor).await?;
        let Err(mut error) = self.remove_drained(services, id, drain).await else {
            return Ok(lost);
        };

        // The segments must not move back and forth while the command waits.
        let mut stays_drained = was_drained || error.code == ErrorCode::StillSaving;
        if !stays_drained {
            let undone = handover::set_draining(services, id, false, self.actor).await;
            stays_drained = undone.is_err();
        }

        if stays_drained {
            error.message = format!("{}; {} is drained", error.message, self.name);
        }
        Err(error)
    }

    fn node_to_drain(&self, services: &Services) -> Option<NodeId> {
        if self.accept_loss || is_stopped(services, self.name) {
            return None;
        }

        services.cluster.read(|machine| {
            let (id, _) = machine.node_by_name(self.name)?;
            let excluded = machine.excluded_from_voting();

            // The leader refuses to remove the last node that may vote, so nothing should move.
            let has_other_voter = machine
                .nodes()
                .keys()
                .any(|other| *other != id && !excluded.contains(other));
            has_other_voter.then_some(id)
        })
    }

    async fn remove_drained(
        &self,
        services: &Services,
        id: NodeId,
        drain: LogIndex,
    ) -> Result<(), ApiError> {
        handover::wait(services, id, drain).await?;
        Box::pin(self.check(services)).await?;
        services.membership.leave(self.name, self.actor).await
    }

    /// Decides whether the node may be removed now. Returns the accepted losses.
    async fn check(&self, services: &Services) -> Result<Vec<String>, Refusal> {
        let cluster = &services.tags.cluster;
        let id = cluster.read(|machine| machine.node_by_name(self.name).map(|(id, _)| id));
        let ids: Vec<NodeId> = cluster.read(|machine| machine.nodes().keys().copied().collect());

        // The removal itself refuses an unknown node and the last one.
        let Some(id) = id.filter(|_| ids.len() > 1) else {
            return Ok(vec![]);
        };

        let mut leaving = None;
        let mut others = vec![];
        for node in ids {
            match Member::responding(services, node) {
                Some(member) if node == id => leaving = Some(member),
                Some(member) => others.push(member),
                None if self.accept_loss || services.tags.peers.is_unreached(node) => {}
                None => {
                    let member = cluster.read(|machine| machine.node_name(node));
                    return Err(waiting_for_status(&member, self.name));
                }
            }
        }

        // A drained node may be leaving too. The log orders the drains of two simultaneous
        // removals, so at least one of them sees the other.
        if leaving.is_some() {
            cluster.read(|machine| {
                others.retain(|other| {
                    machine.nodes().contains_key(&other.id) && !machine.draining(other.id)
                });
            });
        }

        // This node often has everything, and asking it costs least.
        others.sort_by_key(|other| !other.is_local());

        let mut losses = cluster.read(|machine| control_losses(machine, id));
        losses.extend(sink_loss(services, leaving.as_ref(), &others));

        let search = Box::pin(self.data_losses(services, leaving.as_ref(), &others));
        let found = if self.accept_loss {
            timeout(ACCEPTED_TIMEOUT, search)
                .await
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
        } else {
            search.await
        };
        match found {
            Ok(found) => losses.extend(found),
            Err(error) => losses.push(self.unlisted(&error.to_string())),
        }

        let lost = loss::check(&losses, self.accept_loss)?;
        for what in &lost {
            tracing::warn!(node = self.name, "the removal of a node loses {what}");
        }
        Ok(lost)
    }

    async fn data_losses(
        &self,
        services: &Services,
        leaving: Option<&Member>,
        others: &[Member],
    ) -> io::Result<Vec<Loss>> {
        let mut losses = match leaving {
            Some(node) if node.samples_from_day.is_some() => {
                history::losses(services, node, others).await?
            }
            _ => history::possible_losses(services, others, self.replacement).await?,
        };

        if let Some(node) = leaving {
            losses.extend(audit::losses(services, node, others).await?);
        }
        Ok(losses)
    }

    /// A failed request is a reason to wait. The node soon either answers or counts as dead.
    fn unlisted(&self, reason: &str) -> Loss {
        Loss::being_saved(
            &format!("any data that only {} has", self.name),
            &format!("it could not be listed: {reason}"),
        )
    }
}

/// Makes the removal of `leaving` wait for a member that has not been asked for its status yet.
fn waiting_for_status(member: &str, leaving: &str) -> Refusal {
    Refusal {
        code: ErrorCode::StillSaving,
        message: format!(
            "waiting for the status of {member}, to check that removing {leaving} loses no data; \
             if this takes more than a few seconds, see `labkeeper cluster status`"
        ),
    }
}

/// Returns whether the node with this name was asked for its status, and does not respond.
pub(crate) fn is_stopped(services: &Services, name: &str) -> bool {
    let id = services
        .cluster
        .read(|machine| machine.node_by_name(name).map(|(id, _)| id));
    id.is_some_and(|id| services.tags.peers.is_unreached(id))
}

/// Finds the segments that no other node is configured to reach, or can take over at present.
fn control_losses(machine: &Machine, id: NodeId) -> Vec<Loss> {
    let mut losses = vec![];

    for segment in machine.site().segments.keys() {
        if !machine.is_in_reach(id, segment) {
            continue;
        }

        let Some(view) = machine.reach_view(id, segment.as_str()) else {
            losses.push(Loss::new(
                &format!("the only node that reaches the segment {segment}"),
                "add it to another node's `reach`, or remove it from the site",
            ));
            continue;
        };

        // Devices that are switched off are out of every node's reach, which is no loss.
        if view.is_owner
            && !view.is_owner_poor()
            && let Some(reason) = stuck_reason(machine, id, segment.as_str())
        {
            losses.push(Loss::new(
                &format!("the only node that can own the segment {segment}"),
                &format!("no other can take {reason}"),
            ));
        }
    }

    losses
}

/// A sink stores its position at its target, but only a node with all segments can continue from it.
fn sink_loss(services: &Services, leaving: Option<&Member>, others: &[Member]) -> Option<Loss> {
    let has_sinks = services
        .cluster
        .read(|machine| !machine.site().sinks.is_empty());
    let may_run_them = leaving.is_none_or(|node| node.kept.keeps_all());
    let has_successor = others.iter().any(|other| other.kept.keeps_all());

    if !has_sinks || !may_run_them || has_successor {
        return None;
    }
    Some(Loss::new(
        "the only node that can run the sinks",
        "let another node keep the history of all segments",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_for_a_status_names_the_member_and_the_next_step() {
        let refusal = waiting_for_status("n3", "n2");

        assert_eq!(refusal.code, ErrorCode::StillSaving);
        assert_eq!(
            refusal.message,
            "waiting for the status of n3, to check that removing n2 loses no data; \
             if this takes more than a few seconds, see `labkeeper cluster status`"
        );
    }
}

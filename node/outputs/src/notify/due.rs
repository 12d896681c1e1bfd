//! Selects the notifications that this node must send now. This module does no I/O.

use labkeeper_machine::Machine;
use labkeeper_machine::notifications::PendingNotification;
use labkeeper_model::{NodeId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The age of its state at which a follower sends nothing. It is then cut off or replays the log,
/// and would send what others have delivered. Lease renewals keep a current state far younger.
const STATE_AGE_MAX: Duration = Duration::from_secs(10);

/// The node that asks for its notifications.
#[derive(Clone, Copy)]
pub(super) struct LocalNode {
    pub(super) id: Option<NodeId>,
    pub(super) is_leader: bool,
}

/// Returns the notifications that are due at this node and not in flight, oldest first.
///
/// On a route with `resolved`, a return to normal must not overtake its alarm. Such a route has one
/// webhook request at a time for each alarm, and batched notifications share a request. No attempt
/// starts while another node sends a notification about the same alarm.
pub(super) fn notifications<'a>(
    machine: &'a Machine,
    node: LocalNode,
    now: Timestamp,
    in_flight: &BTreeSet<u64>,
) -> Vec<&'a PendingNotification> {
    if !node.is_leader && now.saturating_since(machine.time()) > STATE_AGE_MAX {
        return vec![];
    }

    let mut posting = BTreeSet::new();
    let mut handed_over = BTreeSet::new();
    for pending in machine.pending_notifications() {
        let subject = (&pending.route, &pending.alarm);
        if in_flight.contains(&pending.number) && is_posted_in_order(machine, pending) {
            posting.insert(subject);
        }
        if pending.open_attempt.is_some() && keeps_order(machine, pending) {
            handed_over.insert(subject);
        }
    }

    let mut due = Vec::new();
    for pending in machine.pending_notifications() {
        let has_turn = match machine.fallback_sender(pending, now) {
            Some(sender) => node.id == Some(sender),
            None => node.is_leader && pending.next <= now,
        };
        if !has_turn || in_flight.contains(&pending.number) {
            continue;
        }

        let subject = (&pending.route, &pending.alarm);
        if pending.open_attempt.is_none() && handed_over.contains(&subject) {
            continue;
        }
        if is_posted_in_order(machine, pending) && !posting.insert(subject) {
            continue;
        }
        due.push(&**pending);
    }

    due
}

fn keeps_order(machine: &Machine, pending: &PendingNotification) -> bool {
    let route = machine.site().routes.get(&pending.route);
    !pending.posted && route.is_some_and(|spec| spec.resolved)
}

fn is_posted_in_order(machine: &Machine, pending: &PendingNotification) -> bool {
    let route = machine.site().routes.get(&pending.route);
    keeps_order(machine, pending)
        && route.is_some_and(|spec| spec.webhook.is_some() && !spec.together)
}

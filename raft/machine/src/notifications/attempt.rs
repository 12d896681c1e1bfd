//! One delivery attempt, in which the nodes take turns. From feature level 5 on.
//!
//! ```text
//!   the leader --fails--> the next node with a session --fails--> ... --none is left--> the attempt has failed
//! ```
//!
//! Most failures can be those of one node: its uplink, its proxy, its password file, or a server
//! that does not accept its address. The order of the nodes is the same in each attempt, so the node
//! that knows of a server's rate limit is asked before those that do not.

use super::{Outbox, PendingNotification, TEST_TRANSITION};
use crate::alarms::Alarms;
use crate::cluster::nodes::Nodes;
use crate::context::Context;
use crate::ownership::session::Sessions;
use crate::text::{MESSAGE_LEN_MAX, truncate};
use crate::{FeatureLevel, Machine};
use labkeeper_model::{NodeId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time after which a node that has reported nothing loses its turn. A mail waits for up to 30 s
/// in its batch, takes up to 30 s, and its result is recorded within 10 s.
const TURN_MAX: Duration = Duration::from_secs(75);

/// A node's report that it could not deliver a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailure {
    /// The number of the notification.
    pub number: u64,
    /// The number of the attempt, from 1. A report about another attempt is ignored.
    pub attempt: u32,
    pub node: NodeId,
    pub error: String,
    /// Whether a user must correct the cause.
    pub is_permanent: bool,
    /// Whether the server's answer applies to all nodes, so that no other node must try.
    pub ends_attempt: bool,
    /// Whether the webhook has received the notification.
    pub posted: bool,
    /// Whether the mail server has accepted the notification.
    pub mailed: bool,
}

/// The failures in an attempt that has not ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenAttempt {
    /// The nodes that have had their turn.
    pub tried: BTreeSet<NodeId>,
    /// Their different errors.
    pub error: String,
    /// Whether all errors are permanent. One node's proxy may refuse while the server only restarts.
    pub is_permanent: bool,
}

impl OpenAttempt {
    /// Keeps each different error. Otherwise a node without an uplink would hide the answer that
    /// another node got from the server.
    fn add_error(&mut self, node_name: &str, error: String) {
        if self.error.is_empty() {
            self.error = truncate(error, MESSAGE_LEN_MAX);
        } else if !self.error.contains(&error) {
            let all = format!("{}; {node_name}: {error}", self.error);
            self.error = truncate(all, MESSAGE_LEN_MAX);
        }
    }
}

impl Outbox {
    /// Records which nodes had failed when a notification was delivered. A broken uplink would
    /// otherwise stay hidden until the last working node fails.
    pub(super) fn record_failed_senders(&mut self, nodes: &Nodes, number: u64) {
        let Some(pending) = self.pending().get(&number).cloned() else {
            return;
        };

        let failures = pending.open_attempt.as_ref().map(|attempt| {
            let names: Vec<String> = attempt.tried.iter().map(|node| nodes.name(*node)).collect();
            let text = format!("{}: {}", names.join(", "), attempt.error);
            truncate(text, MESSAGE_LEN_MAX)
        });
        self.set_failed_senders(&pending.route, failures);
    }

    /// Gives the next node its turn, or ends the attempt.
    pub(super) fn record_node_failure(
        &mut self,
        context: &Context,
        alarms: &Alarms,
        nodes: &Nodes,
        sessions: &Sessions,
        failure: NodeFailure,
    ) {
        if context.feature_level < FeatureLevel::Five || !nodes.contains(failure.node) {
            return;
        }
        let Some(pending) = self.pending().get(&failure.number) else {
            return;
        };
        if pending.attempts.saturating_add(1) != failure.attempt {
            return;
        }

        let mut pending = PendingNotification::clone(pending);
        pending.posted |= failure.posted;
        pending.mailed |= failure.mailed;

        let mut attempt = pending.open_attempt.take().unwrap_or_default();
        if !attempt.tried.is_empty() && is_turn_over(&pending, context.time) {
            let silent_node = untried_node(alarms, nodes, sessions, &attempt);
            attempt.tried.extend(silent_node);
        }

        let is_decisive = attempt.tried.is_empty() || failure.ends_attempt;
        attempt.is_permanent = failure.is_permanent && (is_decisive || attempt.is_permanent);
        attempt.tried.insert(failure.node);
        attempt.add_error(&nodes.name(failure.node), failure.error);

        if failure.ends_attempt || untried_node(alarms, nodes, sessions, &attempt).is_none() {
            self.replace(pending);
            self.record_failed_attempt(
                context,
                alarms,
                failure.number,
                failure.attempt,
                attempt.error,
                attempt.is_permanent,
            );
        } else {
            pending.open_attempt = Some(attempt);
            pending.next = context.time;
            self.replace(pending);
        }
    }
}

impl Machine {
    /// Returns the node that sends a notification after another node's failure; `None` if it is the
    /// leader's turn.
    pub fn fallback_sender(&self, pending: &PendingNotification, now: Timestamp) -> Option<NodeId> {
        let attempt = pending.open_attempt.as_ref()?;
        if is_turn_over(pending, now) {
            return None;
        }
        untried_node(&self.alarms, &self.nodes, &self.sessions, attempt)
    }

    /// Returns whether a node that expects a timeout may give up its turn early. Another node must
    /// have tried before it, or have made the route's last delivery. Tests and retries always get
    /// the full time, so a slow server still receives its notifications.
    pub fn may_shorten_turn(&self, number: u64) -> bool {
        let Some(pending) = self.notifications.pending().get(&number) else {
            return false;
        };
        if pending.attempts > 0 || pending.transition == TEST_TRANSITION {
            return false;
        }

        let stats = self.notifications.routes().get(&pending.route);
        pending.open_attempt.is_some() || stats.is_some_and(|stats| stats.failed_senders.is_some())
    }
}

/// Returns the next node. A stalled one comes last, because it may not notice its turn.
fn untried_node(
    alarms: &Alarms,
    nodes: &Nodes,
    sessions: &Sessions,
    attempt: &OpenAttempt,
) -> Option<NodeId> {
    sessions
        .alive()
        .map(|(node, _)| node)
        .filter(|node| !attempt.tried.contains(node))
        .min_by_key(|node| alarms.stall_cause(nodes, *node).is_some())
}

fn is_turn_over(pending: &PendingNotification, now: Timestamp) -> bool {
    now.saturating_since(pending.next) >= TURN_MAX
}

//! Delivers the notifications in the replicated outbox. The leader sends them, and the other nodes
//! take turns if it fails.
//!
//! ```text
//!   outbox (replicated) --due--> message --> webhook, mail --> propose Sent or Failed --> removed from the outbox, or retried
//! ```
//!
//! Delivery is at least once. If a leader dies between sending a notification and recording the
//! result, its successor sends it again with the same key. A deposed leader that has not noticed
//! yet may also send a duplicate with the same key. The state machine decides what is sent, by
//! which node, and how often it is retried. This module decides only the order.
//!
//! The same worker calls the outside watchdog, and looks up the time zone of local hours.

mod batcher;
mod delivery;
mod due;
mod login;
mod mail;
mod message;
mod quote;
mod recipients;
mod report;
mod response;
mod senders;
mod uplink;
mod watchdog;
mod webhook;
mod zone;

use delivery::{Delivery, DeliveryProgress, deliver, prepare_delivery};
use due::LocalNode;
use labkeeper_host::clock;
use labkeeper_model::Name;
use labkeeper_raft::{Cluster, Role};
use labkeeper_supervision::{ChildError, Context};
use senders::Senders;
use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use webhook::Webhooks;

/// How often the outbox is checked when no log entry arrives. Retries are seconds apart.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The dependencies of the notification worker.
#[derive(Clone)]
pub struct NotifyContext {
    /// The handle to consensus and the replicated state.
    pub cluster: Cluster,
    /// This node's name, for error messages.
    pub name: Name,
    /// The local file with the password for the mail server.
    pub mail_password_file: Option<PathBuf>,
}

/// Runs the worker until it is cancelled.
pub async fn run(context: NotifyContext, ctx: Context) -> Result<(), ChildError> {
    let webhooks = Arc::new(Webhooks::new());

    tokio::select! {
        result = send_notifications(&context, &webhooks, &ctx) => result,
        never = watchdog::run(&context.cluster, &webhooks) => match never {},
        never = zone::run(&context.cluster) => match never {},
    }
}

/// Sends due notifications until the task is cancelled.
async fn send_notifications(
    context: &NotifyContext,
    webhooks: &Arc<Webhooks>,
    ctx: &Context,
) -> Result<(), ChildError> {
    let mut state_changes = context.cluster.state_watch();
    let mut tasks = JoinSet::new();
    let mut senders = Senders::new(context, webhooks);
    let mut in_flight: BTreeSet<u64> = BTreeSet::new();
    // Holds only notifications that are still in the outbox, which bounds its size.
    let mut partial: BTreeMap<u64, DeliveryProgress> = BTreeMap::new();
    let mut was_leader = false;
    ctx.ready();

    loop {
        ctx.progress();
        // Use the local role, and do not confirm leadership with a quorum. A partitioned leader
        // cannot record what it has sent, which causes a duplicate. Waiting for confirmation would
        // delay urgent notifications.
        let status = context.cluster.status();
        let node = LocalNode {
            id: status.node_id,
            is_leader: status.role == Role::Leader,
        };

        if was_leader && !node.is_leader {
            // The new leader sends these notifications.
            tasks = JoinSet::new();
            in_flight.clear();
            partial.clear();
            senders = Senders::new(context, webhooks);
        }
        was_leader = node.is_leader;

        let failure_of = |number: u64| partial.get(&number).and_then(|progress| progress.failure);
        let deliveries: Vec<Delivery> = context.cluster.read(|machine| {
            due::notifications(machine, node, clock::now(), &in_flight, &failure_of)
                .into_iter()
                .filter_map(|start| {
                    prepare_delivery(machine, start.pending, node.id?, start.counts_from)
                })
                .collect()
        });
        for mut delivery in deliveries {
            // The last failure stays known during the retry, because it decides what must wait.
            if let Some(progress) = partial.get(&delivery.number).cloned() {
                delivery.progress = DeliveryProgress {
                    posted: progress.posted || delivery.progress.posted,
                    ..progress
                };
            } else if delivery.is_about_own_route {
                delivery.progress.recipients = senders
                    .rejections()
                    .remove(&delivery.route)
                    .unwrap_or_default();
            }
            in_flight.insert(delivery.number);
            tasks.spawn(deliver(Arc::clone(&senders), delivery));
        }

        tokio::select! {
            biased;
            () = ctx.cancelled() => return Ok(()),
            Some(first) = tasks.join_next() => {
                // A round visits the whole outbox. With one result per round, a flood would leave
                // finished deliveries in flight for seconds, and others would wait for them.
                for result in iter::once(first).chain(iter::from_fn(|| tasks.try_join_next())) {
                    // After an error, the supervisor restarts this worker, and the notifications in
                    // flight are sent again.
                    let (number, progress) = result?;
                    in_flight.remove(&number);
                    partial.insert(number, progress);
                }
                forget_ended(&context.cluster, &mut partial);
            }
            changed = state_changes.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Drops the progress of the notifications that have left the outbox.
fn forget_ended(cluster: &Cluster, partial: &mut BTreeMap<u64, DeliveryProgress>) {
    let waiting: BTreeSet<u64> = cluster.read(|machine| {
        let pending = machine.pending_notifications();
        pending.map(|pending| pending.number).collect()
    });
    partial.retain(|number, _| waiting.contains(number));
}

//! Commits the owner's command reports to the Raft log, in order and in batches, and retries until
//! they are committed.
//!
//! A duplicate report is harmless, because the state machine only moves a command forward. If a
//! report is lost with the node, the outcome is recovered later by reading the device.

use labkeeper_machine::Machine;
use labkeeper_machine::log_command::{CommandReport, LogCommand};
use labkeeper_model::NodeId;
use labkeeper_raft::{Cluster, ProposeError};
use labkeeper_supervision::{ChildError, Context};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc};

/// The capacity of the queue. It holds four groups for each of 1,000 commands in flight. A full
/// queue blocks only the jobs.
const QUEUE_MAX: usize = 4_000;
/// The maximum number of groups in one proposal. A verified setpoint's group takes about 110 bytes,
/// so they fit into an entry of 16 KiB.
const BATCH_MAX: usize = 128;

/// The queue of command reports. It survives a restart of the reporter. Reports that the reporter
/// had already dequeued are sent again by later jobs.
#[derive(Clone)]
pub struct CommandReportQueue {
    /// The sending end, used by the jobs. The reports of one group are committed together.
    pub sender: mpsc::Sender<Vec<CommandReport>>,
    queue: Arc<Mutex<mpsc::Receiver<Vec<CommandReport>>>>,
}

impl Default for CommandReportQueue {
    fn default() -> Self {
        let (sender, queue) = mpsc::channel(QUEUE_MAX);
        Self {
            sender,
            queue: Arc::new(Mutex::new(queue)),
        }
    }
}

/// Runs until it is cancelled.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(
    cluster: Cluster,
    me: NodeId,
    reports: CommandReportQueue,
    ctx: Context,
) -> Result<(), ChildError> {
    ctx.ready();
    let mut queue = reports.queue.lock().await;

    let deliver_all = async {
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let mut reports: Vec<CommandReport> = batch.drain(..).flatten().collect();
            for report in reports.iter_mut().filter(|report| report.error.is_some()) {
                report.adapt_to(cluster.read(Machine::feature_level));
            }

            deliver(&cluster, LogCommand::ReportCommands { node: me, reports }).await;
        }
    };

    ctx.token().run_until_cancelled(deliver_all).await;
    Ok(())
}

async fn deliver(cluster: &Cluster, command: LogCommand) {
    let mut has_warned = false;
    let should_retry = |error: &ProposeError| {
        if !has_warned {
            tracing::warn!(%error, "command reports are waiting for a leader");
            has_warned = true;
        }
        true
    };

    let delivered = cluster
        .propose_with_retry(command, None, should_retry)
        .await;

    if has_warned {
        tracing::info!("command reports are being delivered again");
    }
    if let Ok(Err(rejection)) = delivered.map(|proposed| proposed.reply) {
        tracing::warn!(%rejection, "command reports were rejected");
    }
}

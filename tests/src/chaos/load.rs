//! Background load: clients that continuously send setpoints to every segment. Each setpoint has a
//! unique value, and is retried under the same request id until a node acknowledges it.

use crate::Client;
use crate::chaos::outage::first_success;
use crate::harness::client::setpoint;
use anyhow::ensure;
use futures::future::try_join_all;
use labkeeper_proto::v1;
use labkeeper_proto::v1::value::Kind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// How long a client waits for one node before it also tries the next. This is about ten times the
/// latency of a command, so a client uses a second node only during a fault. The same command is
/// then in flight through two nodes.
const RETRY_AFTER: Duration = Duration::from_millis(300);

/// The parameters of the load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The number of concurrent clients.
    pub clients: u64,
    /// Each client's pause after an acknowledgement.
    pub pause: Duration,
    /// How many tags of each bank are set, starting with `s00`.
    pub tags: u64,
    /// The first value. Each further command increments it.
    pub first: u64,
    /// The maximum number of commands. There is no time limit.
    pub commands_max: u64,
}

/// Runs `scenario`, then sets `done` whatever the result. A background load that is never stopped
/// would hang the test.
pub async fn run_then_stop<T>(done: watch::Sender<bool>, scenario: impl Future<Output = T>) -> T {
    let result = scenario.await;
    // There is no receiver if the load has already finished.
    let _ = done.send(true);
    result
}

impl Load {
    /// Sends commands through `nodes` until `done` is set or `commands_max` commands are
    /// acknowledged. Returns the acknowledged commands.
    pub async fn run(
        self,
        nodes: &[Client],
        done: watch::Receiver<bool>,
    ) -> anyhow::Result<Vec<v1::Command>> {
        let counter = AtomicU64::new(0);
        let acknowledged =
            try_join_all((0..self.clients).map(|n| self.client(nodes, n, &counter, done.clone())))
                .await?;
        Ok(acknowledged.into_iter().flatten().collect())
    }

    async fn client(
        self,
        nodes: &[Client],
        n: u64,
        counter: &AtomicU64,
        mut done: watch::Receiver<bool>,
    ) -> anyhow::Result<Vec<v1::Command>> {
        let mut acknowledged = Vec::new();
        while !*done.borrow_and_update() {
            let index = counter.fetch_add(1, Ordering::Relaxed);
            if index >= self.commands_max {
                break;
            }
            let segment = ["cryo", "furnace", "vacuum"][usize::try_from(index % 3)?];
            let tag = format!("{segment}/bank-{segment}/s{:02}", (index / 3) % self.tags);
            let request = setpoint(&tag, Kind::Unsigned(self.first + index));
            let first = usize::try_from(n + index)?;
            let command = first_success(RETRY_AFTER, |n| {
                nodes[(first + n) % nodes.len()].set(request.clone())
            })
            .await?;
            ensure!(command.revision > 0, "rejected: {command:?}");
            acknowledged.push(command);
            let _ = tokio::time::timeout(self.pause, done.changed()).await;
        }
        Ok(acknowledged)
    }
}

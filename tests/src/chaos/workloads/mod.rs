//! Workloads that run during a fault scenario. Their operations must be neither repeated nor lost.
//! Each workload repeats one kind of operation until the scenario ends, and records the responses.
//! A checker then compares those with the state of the cluster and the devices.
//!
//! ```text
//!   actions             run, at most once      checked against the devices' write log and counter, and the injected faults
//!   control_contention  take, write, release   checked against the audit log
//!   acks                observe, acknowledge   checked against the alarm journal
//!   shelves             shelve, unshelve       checked against the alarm journal
//!   config_changes      apply large and small  checked against the audit log
//! ```
//! The checkers work on plain data. None of them queries a cluster.

pub mod acks;
pub mod actions;
mod audit_log;
pub mod config_changes;
pub mod control_contention;
pub mod journal;
pub mod runner;
pub mod shelves;

use crate::Client;
use crate::harness::client::lab_code;
use anyhow::bail;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

/// Timeout for one node's response. A command takes milliseconds, so a node that takes this long is
/// faulty.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// The pause before trying the next node. It is a twentieth of the duration of an election.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Timeout for a response from any node. It covers two faults of 4 s each, a takeover, and 10 s of
/// an unknown outcome at a device, on a busy host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);

/// The final result of a request, after retries.
#[derive(Clone, Debug)]
pub struct RequestOutcome<T> {
    /// The response or the rejection.
    pub result: Result<T, Status>,
    /// Whether an earlier attempt may have been executed.
    pub in_doubt: bool,
}

impl<T> RequestOutcome<T> {
    /// Returns the minimum and maximum number of times that the request can have been executed.
    pub fn possible_executions(&self) -> std::ops::RangeInclusive<usize> {
        match (&self.result, self.in_doubt) {
            (Ok(_), _) => 1..=1,
            (Err(_), true) => 0..=1,
            (Err(_), false) => 0..=0,
        }
    }
}

/// Sends the same request to each node in turn, until one accepts or definitively rejects it.
pub async fn call_with_retry<T, F>(
    nodes: &[Client],
    first: usize,
    call: impl Fn(Client) -> F,
) -> anyhow::Result<RequestOutcome<T>>
where
    F: Future<Output = Result<T, Status>>,
{
    let started = Instant::now();
    let mut in_doubt = false;
    for n in first.. {
        match timeout(ATTEMPT_TIMEOUT, call(nodes[n % nodes.len()].clone())).await {
            Ok(Ok(response)) => {
                return Ok(RequestOutcome {
                    result: Ok(response),
                    in_doubt,
                });
            }
            Ok(Err(status)) if is_refusal(&status) => {
                return Ok(RequestOutcome {
                    result: Err(status),
                    in_doubt,
                });
            }
            Ok(Err(status)) if started.elapsed() > RESPONSE_TIMEOUT => {
                bail!("no node accepted or rejected the request: {status}")
            }
            Err(_) if started.elapsed() > RESPONSE_TIMEOUT => bail!("no node responded"),
            _ => in_doubt = true,
        }
        sleep(RETRY_DELAY).await;
    }
    bail!("the attempt counter overflowed")
}

/// Returns whether the error is a definitive rejection, which a retry would not change. The error
/// of a node that is still joining, and so has no site, is not definitive.
fn is_refusal(status: &Status) -> bool {
    let definitive = [
        Code::InvalidArgument,
        Code::FailedPrecondition,
        Code::NotFound,
        Code::AlreadyExists,
        Code::PermissionDenied,
    ];
    definitive.contains(&status.code()) && !["", "LAB4002"].contains(&lab_code(status).as_str())
}

/// Pauses, and returns whether the scenario is still running.
async fn pause_and_continue(done: &mut watch::Receiver<bool>, pause: Duration) -> bool {
    let _ = timeout(pause, done.wait_for(|done| *done)).await;
    !*done.borrow()
}

/// Returns a new request id. An operation with this id is executed once, however often it is sent.
fn new_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// Returns a unique text by which an operation can be found in the audit log or the journal.
fn unique_marker(prefix: &str) -> String {
    format!("{prefix} {}", uuid::Uuid::now_v7())
}

//! The calls to the leader that concurrent callers share (ADR 0051).
//!
//! Only the commands of clients are batched. Lease renewals and a node's other commands have their
//! own calls, so they never wait behind clients (A22).
//!
//! Linearizable reads share a read index only if its confirmation starts after all of them have
//! arrived. The index therefore covers every entry that was committed before any of the reads. This
//! needs no assumption about clocks.

use super::batcher::{Batcher, Limits};
use super::{TIMEOUT_MAX, classify_rpc_error, deadline_exceeded, decode_response, propose_request};
use crate::cluster::Cluster;
use crate::error::ProposeError;
use crate::propose::BATCH_BYTES_MAX;
use crate::types::ProposalOutcome;
use bytes::Bytes;
use futures::FutureExt as _;
use labkeeper_model::LogIndex;
use labkeeper_proto::v1;
use std::sync::Arc;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

/// Maximum number of commands in one call. That many setpoints fill the log entries that can be in
/// flight.
pub(super) const COMMANDS_MAX: usize = 256;
/// Maximum size of a command that shares a call. A setpoint has about 200 bytes, so this leaves
/// space for a long reason.
const COMMAND_BYTES_MAX: usize = 1_024;
/// Maximum size of the clients' commands that await the leader's response. Renewals use the same
/// connection, and wait 0.26 s behind this much at 2 Mbit/s. Half of it would not fill the log
/// entries that can be in flight.
const FORWARDED_BYTES_MAX: usize = 4 * BATCH_BYTES_MAX;
/// One call is in transit while the leader commits the other. More calls would only make the
/// batches smaller.
const COMMAND_LIMITS: Limits = Limits {
    calls_max: 2,
    requests_max: COMMANDS_MAX,
};
/// The leader sends one heartbeat at a time to each follower, so a second confirmation would only
/// wait for the first. Waking 1,024 readers takes about a millisecond of a consensus thread.
const READ_LIMITS: Limits = Limits {
    calls_max: 1,
    requests_max: 1_024,
};

/// The outcome of a command in a batch. It is `None` if the leader ignored the command, which was
/// therefore not proposed.
type BatchOutcome = Option<Result<ProposalOutcome, ProposeError>>;
type ReadOutcome = Result<LogIndex, ProposeError>;

pub(crate) struct Batchers {
    /// Encoded commands with their deadlines.
    commands: Batcher<(Bytes, Instant), BatchOutcome>,
    local_reads: Batcher<(), ReadOutcome>,
    remote_reads: Batcher<(), ReadOutcome>,
    /// Lets a node send one part of a large command at a time, because its renewals use the same
    /// connection.
    pub(super) part_turn: tokio::sync::Mutex<()>,
    forwarded_bytes: Semaphore,
}

impl Batchers {
    /// Waits until a client's command may be sent. Below feature level 4 a command can have any
    /// size, and counts as one full entry.
    async fn reserve(
        &self,
        bytes: usize,
        deadline: Instant,
    ) -> Result<SemaphorePermit<'_>, ProposeError> {
        let permit = self
            .forwarded_bytes
            .acquire_many(u32::try_from(bytes.min(BATCH_BYTES_MAX)).unwrap_or(u32::MAX));
        match timeout_at(deadline, permit).await {
            Ok(Ok(permit)) => Ok(permit),
            _ => Err(deadline_exceeded()),
        }
    }
}

impl Default for Batchers {
    fn default() -> Self {
        Self {
            commands: Batcher::new(COMMAND_LIMITS),
            local_reads: Batcher::new(READ_LIMITS),
            remote_reads: Batcher::new(READ_LIMITS),
            part_turn: tokio::sync::Mutex::default(),
            forwarded_bytes: Semaphore::new(FORWARDED_BYTES_MAX),
        }
    }
}

impl Cluster {
    /// Forwards a command to the leader at `address`. A small command of a client shares the call
    /// with other waiting commands.
    pub(super) async fn forward_command(
        &self,
        address: &str,
        command: Bytes,
        is_from_client: bool,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let batchers = &self.shared.batchers;
        let _permit = if is_from_client {
            Some(batchers.reserve(command.len(), deadline).await?)
        } else {
            None
        };

        if is_from_client && command.len() <= COMMAND_BYTES_MAX {
            let outcome = self.submit_batched(
                &batchers.commands,
                address,
                (command.clone(), deadline),
                Self::send_commands,
            );
            let outcome = timeout_at(deadline, outcome)
                .await
                .unwrap_or(Err(ProposeError::TimedOut { in_doubt: true }))?;
            // Without an outcome, the leader has ignored the command. It is then safe to send it
            // again in its own call.
            if let Some(outcome) = outcome {
                return outcome;
            }
        }

        // The future of a gRPC call is large. Without the box, every proposal would carry and copy
        // it.
        Box::pin(self.propose_remote(address, command, deadline)).await
    }

    async fn send_commands(
        self,
        address: String,
        commands: Vec<(Bytes, Instant)>,
    ) -> Vec<BatchOutcome> {
        let count = commands.len();
        let Ok(mut peer) = self.peer(&address) else {
            return vec![Some(Err(ProposeError::NoLeader { leader: None })); count];
        };

        match peer.propose(join_requests(commands)).await {
            Ok(response) => split_response(response.into_inner(), count),
            Err(status) => vec![Some(Err(classify_rpc_error(&status))); count],
        }
    }

    /// Gets a read index from the leader at `address`, or from this node if there is no address.
    pub(super) async fn read_index_at(
        &self,
        address: Option<&str>,
        deadline: Instant,
    ) -> ReadOutcome {
        let batchers = &self.shared.batchers;
        let index = async {
            match address {
                None => self
                    .submit_batched(&batchers.local_reads, "", (), Self::confirm_local)
                    .await
                    .flatten(),
                Some(address) => self
                    .submit_batched(&batchers.remote_reads, address, (), Self::confirm_remote)
                    .await
                    .flatten(),
            }
        };

        timeout_at(deadline, index)
            .await
            .unwrap_or(Err(deadline_exceeded()))
    }

    async fn confirm_local(self, _address: String, reads: Vec<()>) -> Vec<ReadOutcome> {
        let outcome = self.read_index_local().await;
        vec![outcome; reads.len()]
    }

    async fn confirm_remote(self, address: String, reads: Vec<()>) -> Vec<ReadOutcome> {
        // The call is cancelled earlier, when the last of its readers reaches its own deadline.
        let outcome = self
            .read_index_remote(&address, Instant::now() + TIMEOUT_MAX)
            .await;
        vec![outcome; reads.len()]
    }

    /// Submits a request to a batcher, whose calls `send` makes on the consensus runtime.
    async fn submit_batched<Q, A, F, Fut>(
        &self,
        batcher: &Batcher<Q, A>,
        address: &str,
        request: Q,
        send: F,
    ) -> Result<A, ProposeError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Fn(Self, String, Vec<Q>) -> Fut + Send + 'static,
        Fut: Future<Output = Vec<A>> + Send + 'static,
    {
        // The batcher's task keeps this function. A strong reference would keep the node from being
        // dropped.
        let weak = Arc::downgrade(&self.shared);
        let call = move |address: String, requests: Vec<Q>| match weak.upgrade() {
            Some(shared) => send(Self { shared }, address, requests).boxed(),
            None => std::future::ready(Vec::<A>::new()).boxed(),
        };

        let runtime = self.runtime();
        let response = batcher.submit(&runtime, address, request, call).await;
        response.ok_or_else(|| ProposeError::Stopped(self.stop_reason()))
    }
}

/// Builds one request from commands and their deadlines.
fn join_requests(commands: Vec<(Bytes, Instant)>) -> v1::ProposeRequest {
    let mut requests = commands
        .into_iter()
        .map(|(command, deadline)| propose_request(command, deadline));
    let first = requests.next().unwrap_or_default();
    v1::ProposeRequest {
        batched: requests.collect(),
        ..first
    }
}

/// Returns the outcome of each of `count` commands. A leader of version 0.2 or older proposes only
/// the first command.
fn split_response(mut response: v1::ProposeResponse, count: usize) -> Vec<BatchOutcome> {
    let batched = std::mem::take(&mut response.batched);
    let mut outcomes: Vec<BatchOutcome> = std::iter::once(response)
        .chain(batched)
        .map(decode_response)
        .map(Some)
        .collect();
    outcomes.resize(count, None);
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::reply;
    use labkeeper_machine::Reply;
    use labkeeper_proto::v1::propose_response::Kind;

    #[tokio::test]
    async fn commands_beyond_the_forwarding_limit_are_not_sent() {
        let batchers = Batchers::default();
        let now = Instant::now();
        let sizes = [
            usize::MAX,
            BATCH_BYTES_MAX,
            BATCH_BYTES_MAX,
            BATCH_BYTES_MAX,
        ];
        let sent = futures::future::try_join_all(sizes.map(|bytes| batchers.reserve(bytes, now)))
            .await
            .unwrap();
        assert_eq!(
            batchers.reserve(1, now).await.err(),
            Some(ProposeError::TimedOut { in_doubt: false })
        );
        drop(sent);
        assert!(batchers.reserve(1, now).await.is_ok());
    }

    #[test]
    fn each_command_of_a_batch_has_its_own_outcome() {
        let done = Kind::Reply(reply::encode(&Ok(Reply::Done)).into());
        let unknown = Kind::Refused(v1::ProposeRefused {
            in_doubt: true,
            ..Default::default()
        });
        let second = v1::ProposeResponse {
            kind: Some(unknown),
            ..Default::default()
        };
        let response = v1::ProposeResponse {
            kind: Some(done),
            log_index: 9,
            batched: vec![second],
        };
        let committed = ProposalOutcome {
            reply: Ok(Reply::Done),
            log_index: 9,
        };
        assert_eq!(
            split_response(response, 3),
            [
                Some(Ok(committed)),
                Some(Err(ProposeError::TimedOut { in_doubt: true })),
                None
            ]
        );
    }
}

//! The calls to the leader that concurrent callers share (ADR 0051).
//!
//! Only the commands of clients are batched. Lease renewals and a node's other commands have their own calls, so they never wait behind
//! clients (A22).

use super::batcher::{Batcher, Limits};
use super::{classify_rpc_error, decode_response, propose_request};
use crate::cluster::Cluster;
use crate::error::ProposeError;
use crate::types::ProposalOutcome;
use bytes::Bytes;
use futures::FutureExt as _;
use labkeeper_proto::v1;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Maximum number of commands in one call. It equals the number of commands in one log entry.
pub(super) const COMMANDS_MAX: usize = 256;
/// Maximum size of a command that shares a call. A setpoint has about 200 bytes, and a full call is about as large as a full log entry.
const COMMAND_BYTES_MAX: usize = 1_024;
/// One call is in transit while the leader commits the other. More calls would only make the batches smaller.
const COMMAND_LIMITS: Limits = Limits { calls_max: 2, requests_max: COMMANDS_MAX };

/// The outcome of a command in a batch. It is `None` if the leader ignored the command, which was therefore not proposed.
type BatchOutcome = Option<Result<ProposalOutcome, ProposeError>>;

pub(crate) struct Batchers {
    /// Encoded commands with their deadlines.
    commands: Batcher<(Bytes, Instant), BatchOutcome>,
}

impl Default for Batchers {
    fn default() -> Self {
        Self { commands: Batcher::new(COMMAND_LIMITS) }
    }
}

impl Cluster {
    /// Forwards a command to the leader at `address`. A small command of a client shares the call with other waiting commands.
    pub(super) async fn forward_command(
        &self,
        address: &str,
        command: Bytes,
        is_from_client: bool,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        if is_from_client && command.len() <= COMMAND_BYTES_MAX {
            let outcome = self.submit_batched(&self.shared.batchers.commands, address, (command.clone(), deadline), Self::send_commands);
            if let Some(outcome) = timeout_at(deadline, outcome).await.unwrap_or(Err(ProposeError::TimedOut { in_doubt: true }))? {
                return outcome;
            }
        }
        // The future of a gRPC call is large. Without the box, every proposal would carry and copy it.
        Box::pin(self.propose_remote(address, command, deadline)).await
    }

    async fn send_commands(self, address: String, commands: Vec<(Bytes, Instant)>) -> Vec<BatchOutcome> {
        let count = commands.len();
        let Ok(mut peer) = self.peer(&address) else { return vec![Some(Err(ProposeError::NoLeader { leader: None })); count] };
        match peer.propose(join_requests(commands)).await {
            Ok(response) => split_response(response.into_inner(), count),
            Err(status) => vec![Some(Err(classify_rpc_error(&status))); count],
        }
    }

    /// Submits a request to a batcher, whose calls `send` makes on the consensus runtime.
    async fn submit_batched<Q, A, F, Fut>(&self, batcher: &Batcher<Q, A>, address: &str, request: Q, send: F) -> Result<A, ProposeError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Fn(Self, String, Vec<Q>) -> Fut + Send + 'static,
        Fut: Future<Output = Vec<A>> + Send + 'static,
    {
        // The batcher's task keeps this function. A strong reference would keep the node from being dropped.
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
    let mut requests = commands.into_iter().map(|(command, deadline)| propose_request(command, deadline));
    let first = requests.next().unwrap_or_default();
    v1::ProposeRequest { batched: requests.collect(), ..first }
}

/// Returns the outcome of each of `count` commands. A leader of version 0.2 or older proposes only the first command.
fn split_response(mut response: v1::ProposeResponse, count: usize) -> Vec<BatchOutcome> {
    let batched = std::mem::take(&mut response.batched);
    let mut outcomes: Vec<BatchOutcome> = std::iter::once(response).chain(batched).map(decode_response).map(Some).collect();
    outcomes.resize(count, None);
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::reply;
    use labkeeper_machine::Reply;
    use labkeeper_proto::v1::propose_response::Kind;

    #[test]
    fn each_command_of_a_batch_has_its_own_outcome() {
        let done = Kind::Reply(reply::encode(&Ok(Reply::Done)).into());
        let unknown = Kind::Refused(v1::ProposeRefused { in_doubt: true, ..Default::default() });
        let second = v1::ProposeResponse { kind: Some(unknown), ..Default::default() };
        let response = v1::ProposeResponse { kind: Some(done), log_index: 9, batched: vec![second] };
        let committed = ProposalOutcome { reply: Ok(Reply::Done), log_index: 9 };
        assert_eq!(split_response(response, 3), [Some(Ok(committed)), Some(Err(ProposeError::TimedOut { in_doubt: true })), None]);
    }
}

//! The leader's handling of the parts of large commands. It paces them to the slowest link, and
//! validates the whole command.

use super::Proposer;
use crate::error::ProposeError;
use crate::run_blocking::run_blocking;
use crate::types::{Metrics, ProposalOutcome};
use bytes::Bytes;
use labkeeper_machine::uploads::{CommandPart, parts_missing};
use labkeeper_machine::{Machine, Reply};
use labkeeper_model::{LogIndex, NodeId};
use openraft_rt_tokio::TokioRuntime;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The longest wait for the nodes outside the quorum. Six copies of a part take 370 ms at 2 Mbit/s.
const REPLICATION_WAIT_MAX: Duration = Duration::from_millis(400);

impl Proposer {
    /// Proposes a part, of which `encoded` is the command.
    pub(super) async fn propose_part(
        &self,
        part: CommandPart,
        encoded: Bytes,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let without_entry = |reply| ProposalOutcome {
            reply,
            log_index: self.replica.read(Machine::applied),
        };

        // Every replica decodes the whole command when it applies the last part. The command must
        // therefore be valid before that part enters the log.
        if part.is_last {
            let checked = run_blocking(|| {
                self.replica
                    .join_parts(&part)
                    .map(|command| self.check(&command).map(drop))
            });
            return match checked.transpose()? {
                Some(()) => self.propose_unchecked(encoded, false, deadline).await,
                None => Ok(without_entry(Err(parts_missing()))),
            };
        }

        let _turn = timeout_at(deadline, self.part_turn.lock())
            .await
            .map_err(|_| ProposeError::Overloaded)?;

        // A client that gets no quick response sends its request to other nodes too.
        let uploaded = self
            .replica
            .read(|machine| machine.uploaded_bytes(&part.id));
        if part.offset < uploaded {
            return Ok(without_entry(Ok(Reply::Done)));
        }

        let outcome = self.propose_unchecked(encoded, false, deadline).await?;
        self.wait_for_replication(outcome.log_index).await;
        Ok(outcome)
    }

    /// Waits until all nodes with a session have stored an entry. A fast quorum would otherwise
    /// leave an owner behind a slow link so far behind that it counts as stalled.
    async fn wait_for_replication(&self, index: LogIndex) {
        let nodes: Vec<NodeId> = self.replica.read(|machine| {
            machine
                .nodes()
                .keys()
                .copied()
                .filter(|node| machine.session(*node).is_some_and(|session| session.alive))
                .collect()
        });
        let is_stored = |metrics: &Metrics<TokioRuntime>| {
            let mut progress = metrics.replication.iter().flatten();
            progress.all(|(node, matched)| {
                !nodes.contains(node) || matched.as_ref().is_some_and(|id| id.index >= index)
            })
        };

        let _ = self
            .raft
            .wait(Some(REPLICATION_WAIT_MAX))
            .metrics(is_stored, "a part is replicated")
            .await;
    }
}

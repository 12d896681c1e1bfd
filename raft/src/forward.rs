//! Forwards proposals and read barriers from any node to the leader.
//!
//! A command is sent to one leader, once. It is retried, until the deadline, only if it certainly
//! was not proposed: there is no leader yet, the contacted node is not the leader, or the
//! connection was never established. Every other result, including an outcome that is in doubt, is
//! returned immediately.
//!
//! ```text
//!   propose -+- this node is leader -----> local queue ----------+-- outcome
//!            +- another node is leader --> PeerService.Propose --+-- certainly not proposed: wait for a leader, then retry
//!            +- no leader ---------------> wait for a leader     +-- in doubt: report it
//! ```

pub(crate) mod batched;
mod batcher;
mod upload;

use crate::cluster::{Cluster, RunningMember};
use crate::codec::{command, reply};
use crate::error::ProposeError;
use crate::network::errors::{from_status, never_sent};
use crate::network::pool::Lane;
use crate::options::READ_POLICY;
use crate::propose::{BATCH_BYTES_MAX, COMMAND_BYTES_MAX, check_level};
use crate::run_blocking::{LARGE_COMMAND_BYTES, run_blocking};
use crate::types::ProposalOutcome;
use bytes::Bytes;
use futures::future::{BoxFuture, join, join_all};
use labkeeper_machine::{FeatureLevel, LogCommand};
use labkeeper_model::time::max_transfer_time;
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use labkeeper_proto::v1;
use labkeeper_proto::v1::propose_response::Kind;
use openraft::errors::LinearizableReadError;
use openraft_rt::WatchReceiver as _;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::codec::CompressionEncoding;
use tonic::{Code, Status};

/// How long to wait for outstanding responses from a replaced leader. After a planned transfer, the
/// old leader is still running and needs enough time for one commit.
const OLD_LEADER_GRACE: Duration = Duration::from_millis(100);
/// Delay before the next attempt to reach a leader, unless the Raft status changes first. It is a
/// tenth of the shortest election timeout.
const LEADER_RETRY_DELAY: Duration = Duration::from_millis(30);

enum LeaderLocation {
    Local,
    /// The leader's id and address.
    Remote(NodeId, String),
    Unknown,
}

impl Cluster {
    /// Proposes a command from any node and waits for its outcome, until `deadline`. A large
    /// command is committed in parts, and each part gets that much time.
    ///
    /// # Errors
    /// Returns [`ProposeError`]. A command that may have been proposed is never retried.
    pub async fn propose(
        &self,
        command: LogCommand,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        self.propose_borrowed(&command, deadline).await
    }

    /// Like [`Cluster::propose`], for a caller that keeps the command for a retry.
    pub(crate) fn propose_borrowed<'a>(
        &'a self,
        command: &'a LogCommand,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ProposalOutcome, ProposeError>> {
        Box::pin(self.propose_borrowed_unboxed(command, deadline))
    }

    async fn propose_borrowed_unboxed(
        &self,
        command: &LogCommand,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let is_from_client = matches!(command, LogCommand::Request(_));
        let command = command::encode(command);
        if command.len() > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                bytes: command.len(),
                bytes_max: COMMAND_BYTES_MAX,
            });
        }

        // The leader checks this too, but a leader of version 0.1 silently ignores fields that it
        // does not know.
        let check = || check_level(&self.shared.replica, &command);
        if command.len() >= LARGE_COMMAND_BYTES {
            run_blocking(check)?
        } else {
            check()?
        }

        if command.len() > BATCH_BYTES_MAX
            && self.read(|machine| machine.feature_level() >= FeatureLevel::Four)
        {
            let part_timeout = deadline.saturating_duration_since(Instant::now());
            // The box keeps the future of every other proposal small.
            return Box::pin(self.upload(&command, part_timeout)).await;
        }

        self.propose_encoded(command, is_from_client, deadline)
            .await
    }

    async fn propose_encoded(
        &self,
        command: Bytes,
        is_from_client: bool,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        loop {
            let outcome = match self.locate_leader()? {
                LeaderLocation::Local => self.propose_local(command.clone(), deadline).await,
                LeaderLocation::Remote(leader, address) => tokio::select! {
                    outcome = self.forward_command(&address, command.clone(), is_from_client, deadline) => outcome,
                    // The old leader is frozen or partitioned. It would respond at the deadline, if
                    // at all.
                    () = self.wait_until_replaced(leader) => Err(ProposeError::TimedOut { in_doubt: true }),
                },
                LeaderLocation::Unknown => Err(ProposeError::NoLeader { leader: None }),
            };

            match outcome {
                // `NoLeader` guarantees that the command was not proposed, so it is safe to send
                // it again.
                Err(ProposeError::NoLeader { .. }) => self.wait_for_leader(deadline).await?,
                other => return other,
            }
        }
    }

    /// Proposes an encoded command on this node, which must be the leader. Never forwards it.
    /// `PeerService.Propose` calls this.
    ///
    /// # Errors
    /// Returns [`ProposeError`], which is [`ProposeError::NoLeader`] if this node is not the
    /// leader.
    pub async fn propose_local(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        let started = Instant::now();
        let outcome = self.member()?.proposer.propose(command, deadline).await;
        self.shared
            .metrics
            .proposal
            .observe(started.elapsed().as_secs_f64());
        outcome
    }

    /// Handles `PeerService.Propose`.
    pub async fn serve_propose(&self, mut request: v1::ProposeRequest) -> v1::ProposeResponse {
        // Commands beyond the limit get no response. The sender treats them as not proposed.
        let others = std::mem::take(&mut request.batched);
        let others = join_all(
            others
                .into_iter()
                .take(batched::COMMANDS_MAX)
                .map(|other| self.serve_command(other)),
        );

        let (first, others) = join(self.serve_command(request), others).await;
        v1::ProposeResponse {
            batched: others,
            ..first
        }
    }

    async fn serve_command(&self, request: v1::ProposeRequest) -> v1::ProposeResponse {
        let timeout_max = TIMEOUT_MAX + max_transfer_time(request.command.len());
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms).min(timeout_max);
        match self.propose_local(request.command.into(), deadline).await {
            Ok(ProposalOutcome { reply, log_index }) => v1::ProposeResponse {
                kind: Some(Kind::Reply(reply::encode(&reply).into())),
                log_index,
                batched: vec![],
            },
            Err(error) => {
                let leader_id = match &error {
                    ProposeError::NoLeader { leader } => leader.unwrap_or(NodeId(0)),
                    _ => NodeId(0),
                };
                let refused = v1::ProposeRefused {
                    error: Some(labkeeper_proto::convert::error(
                        error.code(),
                        error.to_string(),
                    )),
                    in_doubt: error.in_doubt(),
                    leader_id: leader_id.0,
                };
                v1::ProposeResponse {
                    kind: Some(Kind::Refused(refused)),
                    log_index: 0,
                    batched: vec![],
                }
            }
        }
    }

    async fn propose_remote(
        &self,
        address: &str,
        command: Bytes,
        deadline: Instant,
    ) -> Result<ProposalOutcome, ProposeError> {
        // A large command uses its own connection, so that it does not delay lease renewals.
        let is_large = command.len() >= LARGE_COMMAND_BYTES;
        let lane = if is_large { Lane::Bulk } else { Lane::Peer };
        let mut peer = self
            .peer_on(address, lane)
            .map_err(|_| ProposeError::NoLeader { leader: None })?;
        let request = propose_request(command, deadline);

        let call = async {
            if is_large {
                let mut compressing = peer.clone().send_compressed(CompressionEncoding::Gzip);
                match compressing.propose(request.clone()).await {
                    // A node of version 0.1 rejects a compressed request without reading it, so it
                    // is safe to send it again uncompressed.
                    Err(status) if status.code() == Code::Unimplemented => {}
                    outcome => return outcome,
                }
            }
            peer.propose(request).await
        };

        match timeout_at(deadline, call).await {
            Err(_) => Err(ProposeError::TimedOut { in_doubt: true }),
            Ok(Err(status)) => Err(classify_rpc_error(&status)),
            Ok(Ok(response)) => decode_response(response.into_inner()),
        }
    }

    /// Waits until this node has applied everything that was committed before the call, so that a
    /// following local read is linearizable. Works on any node.
    ///
    /// # Errors
    /// Returns [`ProposeError`]. A barrier proposes nothing, so it is always safe to retry.
    pub fn read_barrier(&self, deadline: Instant) -> BoxFuture<'_, Result<LogIndex, ProposeError>> {
        Box::pin(self.read_barrier_unboxed(deadline))
    }

    async fn read_barrier_unboxed(&self, deadline: Instant) -> Result<LogIndex, ProposeError> {
        let index = loop {
            let outcome = match self.locate_leader()? {
                LeaderLocation::Local => self.read_index_at(None, deadline).await,
                LeaderLocation::Remote(leader, address) => tokio::select! {
                    outcome = self.read_index_at(Some(address.as_str()), deadline) => outcome,
                    // Unlike a command, a barrier is never in doubt. The loop asks the new leader.
                    () = self.wait_until_replaced(leader) => Err(ProposeError::NoLeader { leader: None }),
                },
                LeaderLocation::Unknown => Err(ProposeError::NoLeader { leader: None }),
            };

            match outcome {
                Err(ProposeError::NoLeader { .. }) => self.wait_for_leader(deadline).await?,
                other => break other?,
            }
        };

        wait_until_applied(self.applied(), index, deadline).await?;
        Ok(index)
    }

    /// Returns the index that a node must have applied to read everything committed before this
    /// call. This node must be the leader, and a quorum must confirm that it is.
    /// `PeerService.ReadIndex` calls this.
    ///
    /// # Errors
    /// Returns [`ProposeError::NoLeader`] if this node is not the leader, or if no quorum confirms
    /// its leadership.
    pub fn read_index_local(&self) -> BoxFuture<'_, Result<LogIndex, ProposeError>> {
        Box::pin(self.read_index_local_unboxed())
    }

    async fn read_index_local_unboxed(&self) -> Result<LogIndex, ProposeError> {
        match self.member()?.raft.get_read_log_id(READ_POLICY).await {
            Ok((read, _)) => Ok(read.index()),
            Err(error) => Err(match error.into_api_error() {
                Some(LinearizableReadError::ForwardToLeader(to)) => ProposeError::NoLeader {
                    leader: to.leader_id,
                },
                Some(LinearizableReadError::QuorumNotEnough(_)) => {
                    ProposeError::NoLeader { leader: None }
                }
                None => ProposeError::Stopped(self.stop_reason()),
            }),
        }
    }

    async fn read_index_remote(
        &self,
        address: &str,
        deadline: Instant,
    ) -> Result<LogIndex, ProposeError> {
        let mut peer = self
            .peer(address)
            .map_err(|_| ProposeError::NoLeader { leader: None })?;

        // A leader of version 0.2 would serve a lease read, although its followers may already have
        // elected another leader.
        let request = v1::ReadIndexRequest { lease: false };
        match timeout_at(deadline, peer.read_index(request)).await {
            Err(_) => Err(deadline_exceeded()),
            // A read changes nothing, so every failure can be retried.
            Ok(Err(_)) => Err(ProposeError::NoLeader { leader: None }),
            Ok(Ok(response)) => Ok(response.into_inner().index),
        }
    }

    fn locate_leader(&self) -> Result<LeaderLocation, ProposeError> {
        let RunningMember { identity, raft, .. } = self.member()?;
        let leader = if self.blocked().is_some() {
            self.status().leader
        } else {
            raft.server_metrics().borrow_watched().current_leader
        };

        Ok(match leader {
            Some(leader) if leader == identity.node_id => LeaderLocation::Local,
            Some(leader) => match self.address_of(leader) {
                Some(address) => LeaderLocation::Remote(leader, address),
                None => LeaderLocation::Unknown,
            },
            None => LeaderLocation::Unknown,
        })
    }

    /// Waits until a node other than `leader` has become the leader. Then waits for another
    /// [`OLD_LEADER_GRACE`], unless the old leader was replaced because it had failed.
    async fn wait_until_replaced(&self, leader: NodeId) {
        let mut changes = self.status_changes();
        // The sender lives as long as this handle.
        let _ = changes
            .wait_for(|status| status.leader.is_some_and(|current| current != leader))
            .await;
        if !self.shared.leader_monitor.suspects(leader) {
            sleep(OLD_LEADER_GRACE).await;
        }
    }

    /// Waits until the Raft status changes, or for [`LEADER_RETRY_DELAY`] at most.
    async fn wait_for_leader(&self, deadline: Instant) -> Result<(), ProposeError> {
        if let Some(fault) = self.fault() {
            return Err(ProposeError::Stopped(fault.to_string()));
        }

        let mut changes = self.status_changes();
        changes.mark_unchanged();
        let retry_at = (Instant::now() + LEADER_RETRY_DELAY).min(deadline);
        let _ = timeout_at(retry_at, changes.changed()).await;

        if Instant::now() >= deadline {
            Err(ProposeError::NoLeader {
                leader: self.status().leader,
            })
        } else {
            Ok(())
        }
    }
}

/// Waits until the applied index reaches `index`.
async fn wait_until_applied(
    mut applied: watch::Receiver<LogIndex>,
    index: LogIndex,
    deadline: Instant,
) -> Result<(), ProposeError> {
    match timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(deadline_exceeded()),
    }
}

/// Upper limit on the timeout of a forwarded proposal, not counting the transfer time of a large
/// command. It equals the longest timeout that a client may use.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

const fn deadline_exceeded() -> ProposeError {
    ProposeError::TimedOut { in_doubt: false }
}

fn propose_request(command: Bytes, deadline: Instant) -> v1::ProposeRequest {
    let remaining = deadline.saturating_duration_since(Instant::now());
    let timeout_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX);
    v1::ProposeRequest {
        command: command.into(),
        timeout_ms,
        batched: vec![],
    }
}

/// Classifies a failed `Propose` RPC. The outcome is in doubt unless the command certainly was not
/// proposed.
fn classify_rpc_error(status: &Status) -> ProposeError {
    match from_status(status) {
        Some((
            ErrorCode::NotInitialised
            | ErrorCode::NoLeader
            | ErrorCode::MembersOnly
            | ErrorCode::NodeRemoved,
            _,
        )) => ProposeError::NoLeader { leader: None },
        Some((ErrorCode::Overloaded, _)) => ProposeError::Overloaded,
        _ if never_sent(status) => ProposeError::NoLeader { leader: None },
        _ => ProposeError::TimedOut { in_doubt: true },
    }
}

fn decode_response(response: v1::ProposeResponse) -> Result<ProposalOutcome, ProposeError> {
    match response.kind {
        Some(Kind::Reply(bytes)) => match reply::decode(&bytes) {
            Ok(reply) => Ok(ProposalOutcome {
                reply,
                log_index: response.log_index,
            }),
            // The command was committed, but this node cannot decode its reply.
            Err(_) => Err(ProposeError::TimedOut { in_doubt: true }),
        },
        Some(Kind::Refused(refused)) if refused.in_doubt => {
            Err(ProposeError::TimedOut { in_doubt: true })
        }
        Some(Kind::Refused(refused)) => Err(refusal_to_error(refused)),
        None => Err(ProposeError::TimedOut { in_doubt: true }),
    }
}

fn refusal_to_error(refused: v1::ProposeRefused) -> ProposeError {
    // The sender writes 0 if it names no leader.
    let leader = (refused.leader_id != 0).then_some(refused.leader_id);
    let (code, message) = refused
        .error
        .and_then(|error| error.try_into().ok())
        .unwrap_or((ErrorCode::Internal, String::new()));

    match code {
        ErrorCode::NotInitialised | ErrorCode::NoLeader => ProposeError::NoLeader {
            leader: leader.map(NodeId),
        },
        ErrorCode::Overloaded => ProposeError::Overloaded,
        ErrorCode::LevelNeeded => ProposeError::LevelNeeded(message),
        _ => ProposeError::Malformed(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use labkeeper_machine::Reply;

    #[tokio::test]
    async fn read_barrier_passes_only_after_the_index_is_applied() {
        let (applied, watch) = watch::channel(4);
        let now = Instant::now();
        let deadline = now + Duration::from_secs(60);
        assert_eq!(wait_until_applied(watch.clone(), 4, now).await, Ok(()));
        assert_eq!(
            wait_until_applied(watch.clone(), 5, now).await,
            Err(deadline_exceeded())
        );
        let mut barrier = std::pin::pin!(wait_until_applied(watch, 6, deadline));
        for (index, passed) in [(5, false), (7, true)] {
            applied.send_replace(index);
            assert_eq!(
                futures::poll!(barrier.as_mut()).is_ready(),
                passed,
                "applied {index}"
            );
        }
    }

    #[test]
    fn response_shows_whether_the_command_was_proposed() {
        let respond = |kind| {
            decode_response(v1::ProposeResponse {
                kind,
                log_index: 9,
                batched: vec![],
            })
        };
        let done = Kind::Reply(reply::encode(&Ok(Reply::Done)).into());
        assert_eq!(
            respond(Some(done)),
            Ok(ProposalOutcome {
                reply: Ok(Reply::Done),
                log_index: 9
            })
        );
        assert_eq!(
            respond(None),
            Err(ProposeError::TimedOut { in_doubt: true })
        );
        assert_eq!(
            respond(Some(Kind::Reply(vec![0xff]))),
            Err(ProposeError::TimedOut { in_doubt: true }),
            "it was committed"
        );
        let refused = |code, in_doubt| {
            let error = Some(labkeeper_proto::convert::error(code, "why"));
            respond(Some(Kind::Refused(v1::ProposeRefused {
                error,
                in_doubt,
                leader_id: 3,
            })))
        };
        assert_eq!(
            refused(ErrorCode::NoLeader, false),
            Err(ProposeError::NoLeader {
                leader: Some(NodeId(3))
            })
        );
        assert_eq!(
            refused(ErrorCode::Overloaded, false),
            Err(ProposeError::Overloaded)
        );
        assert_eq!(
            refused(ErrorCode::BadRequest, false),
            Err(ProposeError::Malformed("why".into()))
        );
        for code in [
            ErrorCode::NoLeader,
            ErrorCode::CommitTimedOut,
            ErrorCode::Internal,
        ] {
            assert_eq!(
                refused(code, true),
                Err(ProposeError::TimedOut { in_doubt: true }),
                "{code}"
            );
        }
    }

    #[test]
    fn failed_rpc_is_in_doubt_unless_refused_or_never_sent() {
        assert_eq!(
            classify_rpc_error(&Status::unavailable("connection reset")),
            ProposeError::TimedOut { in_doubt: true }
        );
        assert_eq!(
            classify_rpc_error(&Status::cancelled("timeout")),
            ProposeError::TimedOut { in_doubt: true }
        );
        let refused = crate::network::errors::to_status(ErrorCode::NotInitialised, "no site");
        assert_eq!(
            classify_rpc_error(&refused),
            ProposeError::NoLeader { leader: None }
        );
        let never_sent = Status::from_error(Box::new(tonic::ConnectError("refused".into())));
        assert_eq!(
            classify_rpc_error(&never_sent),
            ProposeError::NoLeader { leader: None }
        );
    }
}

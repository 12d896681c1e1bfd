//! A simulated network with delays, packet loss, partitions and slow links. Messages pass through
//! the real wire encoding. Each call also checks the receiver's log against what the sender knows
//! it has stored.

use crate::disk::{SimDisk, random};
use crate::runtime::SimRuntime;
use bytes::Bytes;
use labkeeper_model::{LogIndex, NodeId};
use labkeeper_raft::codec::rpc;
use labkeeper_raft::leader_monitor::{LeaderMonitor, handle_vote};
use labkeeper_raft::replica::Replica;
use labkeeper_raft::rollback_check::{detect_rollback, log_reaches};
use labkeeper_raft::types::{Member, RaftOf, Snapshot, Types, Vote};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use openraft_rt::AsyncRuntime;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

pub(crate) type Config = Types<SimRuntime>;
pub(crate) type Raft = RaftOf<SimRuntime>;
type RpcError = RPCError<Config>;

/// The real transport ends a call that makes no progress, even if its deadline is later, as that of
/// a snapshot is.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The running nodes and the state of the links between them.
#[derive(Default)]
pub(crate) struct NetworkState {
    pub(crate) nodes: BTreeMap<u64, Raft>,
    /// The leader monitor of each node. A node that behaves like version 0.2 has none.
    pub(crate) monitors: BTreeMap<u64, Arc<LeaderMonitor<SimRuntime>>>,
    /// How often each node has been started.
    pub(crate) starts: BTreeMap<u64, u64>,
    /// The directions (from, to) in which all messages are dropped.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// Nodes whose messages are dropped in both directions without an error, so that calls time
    /// out.
    pub(crate) silent: BTreeSet<u64>,
    /// Lost messages per thousand.
    pub(crate) loss: u64,
    /// The bandwidth, in bytes per second, of each node whose links are slow.
    pub(crate) bandwidth: BTreeMap<u64, u64>,
    /// Maps each Raft id to the node's id in the site.
    pub(crate) node_ids: BTreeMap<u64, NodeId>,
    /// Nodes that stopped because their disks had been rolled back.
    pub(crate) stopped: BTreeSet<u64>,
    pub(crate) checking_rollback: BTreeSet<u64>,
}

impl NetworkState {
    /// Removes all partitions and bandwidth limits.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.silent.clear();
        self.bandwidth.clear();
    }

    /// Returns how long it takes to transfer `bytes` between two nodes.
    fn transfer_time(&self, between: [u64; 2], bytes: usize) -> Duration {
        let slowest = between
            .iter()
            .filter_map(|node| self.bandwidth.get(node))
            .min();
        slowest.map_or(Duration::ZERO, |bytes_per_s| {
            Duration::from_micros(bytes as u64 * 1_000_000 / bytes_per_s)
        })
    }
}

#[derive(Clone)]
pub(crate) struct SimNetwork {
    pub(crate) state: Arc<Mutex<NetworkState>>,
    pub(crate) me: u64,
    pub(crate) disk: SimDisk,
    pub(crate) replica: Replica,
    /// A planted bug: no node checks whether a disk still has the entries that its node
    /// acknowledged.
    pub(crate) trusts_disks: bool,
}

pub(crate) struct SimLink {
    network: SimNetwork,
    to: u64,
}

impl RaftNetworkFactory<Config> for SimNetwork {
    type Network = SimLink;

    async fn new_client(&mut self, to: NodeId, _: &Member) -> SimLink {
        SimLink {
            network: self.clone(),
            to: to.0,
        }
    }
}

fn unreachable(reason: &str) -> RpcError {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

fn failed(error: impl std::fmt::Display) -> RpcError {
    RPCError::Network(NetworkError::from_string(error))
}

/// Encodes and decodes a message. A failure to decode would be a bug in the codec.
fn over_the_wire<M: prost::Message + Default>(message: &M) -> M {
    M::decode(&message.encode_to_vec()[..]).expect("an encoded message decodes")
}

impl SimLink {
    async fn hop(&self, from: u64, to: u64) -> Result<(), RpcError> {
        SimRuntime::sleep(Duration::from_micros(50 + random(3_000))).await;
        let is_silent = !self
            .network
            .state
            .lock()
            .silent
            .is_disjoint(&BTreeSet::from([from, to]));
        if is_silent {
            SimRuntime::sleep(STALL_TIMEOUT).await;
            return Err(failed("the call has stalled"));
        }
        let state = self.network.state.lock();
        let cut = state.cut.contains(&(from, to));
        let loss = state.loss;
        drop(state);
        if cut || random(1_000) < loss {
            Err(unreachable("lost"))
        } else {
            Ok(())
        }
    }

    /// Returns the target node, unless its log lacks entries that this node knows it has stored. In
    /// that case, starts a check that stops the target if the entries stay missing.
    fn target(&self) -> Result<Raft, RpcError> {
        let mut state = self.network.state.lock();
        let target = state
            .nodes
            .get(&self.to)
            .cloned()
            .ok_or_else(|| unreachable("the target node is off"))?;
        let known_stored: LogIndex = state
            .node_ids
            .get(&self.to)
            .map_or(0, |node_id| self.network.replica.durable_index_of(*node_id));
        if self.network.trusts_disks || log_reaches(&target, known_stored) {
            return Ok(target);
        }
        if state.checking_rollback.insert(self.to) {
            let shared = self.network.state.clone();
            let to = self.to;
            let start = state.starts.get(&self.to).copied();
            let _detached = SimRuntime::spawn(async move {
                let is_rolled_back = detect_rollback(&target, known_stored).await.is_some();
                {
                    let mut state = shared.lock();
                    state.checking_rollback.remove(&to);
                    // The node may have lost power in the meantime.
                    if !is_rolled_back
                        || state.starts.get(&to).copied() != start
                        || state.nodes.remove(&to).is_none()
                    {
                        return;
                    }
                    state.stopped.insert(to);
                }
                drop(target.shutdown().await);
            });
        }
        Err(unreachable(
            "the target node is checking its disk for a rollback",
        ))
    }

    /// Makes one round trip within openraft's deadline plus the transfer time. A node without power
    /// sends nothing.
    async fn call<T, F>(
        &self,
        option: &RPCOption,
        bytes: usize,
        handle: impl FnOnce(Raft) -> F + Send,
    ) -> Result<T, RpcError>
    where
        T: Send,
        F: Future<Output = Result<T, RpcError>> + Send,
    {
        let transfer_time = self
            .network
            .state
            .lock()
            .transfer_time([self.network.me, self.to], bytes);
        let call = async {
            if !self.network.disk.is_on() {
                return Err(unreachable("this node is off"));
            }
            SimRuntime::sleep(transfer_time).await;
            self.hop(self.network.me, self.to).await?;
            let response = handle(self.target()?).await?;
            self.hop(self.to, self.network.me).await?;
            Ok(response)
        };
        SimRuntime::timeout(option.soft_ttl() + transfer_time, call)
            .await
            .map_err(|_| failed("timed out"))?
    }
}

impl RaftNetworkV2<Config> for SimLink {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Config>,
        option: RPCOption,
    ) -> Result<AppendResult<Config>, RpcError> {
        let sent = rpc::append_to_wire(&request);
        let bytes = sent.encoded_len();
        let sent = over_the_wire(&sent);
        let request = rpc::append_from_wire::<SimRuntime>(sent).map_err(failed)?;
        self.call(&option, bytes, |target| async move {
            let response = target.append_entries(request).await.map_err(failed)?;
            let wire = over_the_wire(&rpc::append_response_to_wire::<SimRuntime>(&response));
            rpc::append_response_from_wire::<SimRuntime>(wire).map_err(failed)
        })
        .await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RpcError> {
        let request =
            rpc::vote_request_from_wire(over_the_wire(&rpc::vote_request_to_wire(&request)))
                .map_err(failed)?;
        self.call(&option, 0, |target| async move {
            handle_vote(&target, request).await.map_err(failed)
        })
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RpcError> {
        let request =
            rpc::vote_request_from_wire(over_the_wire(&rpc::vote_request_to_wire(&request)))
                .map_err(failed)?;
        let monitor = self.network.state.lock().monitors.get(&self.to).cloned();
        let handle = |target: Raft| async move {
            match monitor {
                Some(monitor) => monitor
                    .handle_pre_vote(&target, request)
                    .await
                    .map_err(failed),
                None => target.pre_vote(request).await.map_err(failed),
            }
        };
        let response = self.call(&option, 0, handle).await?;
        rpc::vote_response_from_wire(over_the_wire(&rpc::vote_response_to_wire(&response)))
            .map_err(failed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Config>, StreamingError<Config>> {
        let header = over_the_wire(&rpc::header_to_wire(
            &vote,
            &snapshot.meta,
            snapshot.snapshot.len() as u64,
        ));
        let (vote, meta, _) = rpc::header_from_wire(header).map_err(failed)?;
        let bytes = snapshot.snapshot.len();
        let snapshot = Snapshot {
            meta,
            snapshot: snapshot.snapshot,
        };
        let install = |target: Raft| async move {
            target
                .install_full_snapshot(vote, snapshot)
                .await
                .map_err(failed)
        };
        Ok(self.call(&option, bytes, install).await?)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Config>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Config>, RpcError> {
        let sent = rpc::transfer_from_wire(over_the_wire(&rpc::transfer_to_wire(&request)))
            .map_err(failed)?;
        let response = self
            .call(&option, 0, |target| async move {
                target.handle_transfer_leader(sent).await.map_err(failed)
            })
            .await?;
        Ok(rpc::transfer_response_from_wire(
            &request,
            over_the_wire(&rpc::transfer_response_to_wire(&response)),
        ))
    }

    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

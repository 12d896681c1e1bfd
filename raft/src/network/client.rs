//! Implements openraft's network traits: the outgoing Raft RPCs to other nodes.
//!
//! Every call is bounded. Short calls use openraft's deadline. Entry and snapshot streams fail when
//! a response is outstanding and they make no progress. The kind of error determines whether
//! openraft retries immediately: it backs off after `Unreachable`.

use crate::codec::rpc;
use crate::network::pool::{Lane, Pool};
use crate::network::rpc_metadata::{AddressBook, ExpectedLog, RpcMetadata};
use crate::network::{MESSAGE_BYTES_MAX, append, snapshot};
use crate::replica::Replica;
use crate::store::data_dir::Identity;
use crate::types::{AppendRequest, Member, RpcError, Snapshot, TypeConfig, Vote};
use bytes::Bytes;
use futures::Stream;
use labkeeper_model::NodeId;
use labkeeper_proto::v1::raft_service_client::RaftServiceClient;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

pub(crate) type Client = RaftServiceClient<InterceptedService<Channel, RpcMetadata>>;
pub(crate) type AppendResult = Result<openraft::raft::AppendResult<TypeConfig>, RpcError>;

/// Creates a [`Link`] for each target node and lane.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) pool: Pool,
    pub(crate) me: Identity,
    pub(crate) replica: Replica,
    pub(crate) addresses: AddressBook,
    /// How long a stream may make no progress while a response is outstanding. It is longer than
    /// any expected pause of a node. It is shorter than the time for which a broken connection
    /// would delay recovery after a network outage.
    pub(crate) stall_timeout: Duration,
}

/// The client for one node on one lane.
pub(crate) struct Link {
    dialer: Dialer,
    target: NodeId,
    member: Member,
    lane: Lane,
    /// Whether the other node accepts only unsplit messages, as version 0.1 does.
    is_unsplit_only: Arc<AtomicBool>,
}

impl RaftNetworkFactory<TypeConfig> for Dialer {
    type Network = Link;

    async fn new_client(&mut self, target: NodeId, node: &Member) -> Link {
        self.link(target, node, Lane::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, node: &Member) -> Link {
        self.link(target, node, Lane::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, node: &Member) -> Link {
        self.link(target, node, Lane::Snapshot)
    }
}

impl Dialer {
    fn link(&self, target: NodeId, node: &Member, lane: Lane) -> Link {
        Link {
            dialer: self.clone(),
            target,
            member: node.clone(),
            lane,
            is_unsplit_only: Arc::default(),
        }
    }
}

impl Link {
    /// Returns a client for the target. The address is resolved on each call, because the node may
    /// have restarted with a new one.
    fn client(&self, lane: Lane) -> Result<Client, RpcError> {
        let replicated = self
            .dialer
            .replica
            .address_of(self.target)
            .unwrap_or_else(|| self.member.grpc.to_string());
        let address = self
            .dialer
            .addresses
            .get(self.target)
            .unwrap_or_else(|| replicated.clone());

        let channel = self
            .dialer
            .pool
            .channel(&address, lane)
            .map_err(|e| RPCError::Unreachable(Unreachable::new(&e)))?;

        let expected_log = ExpectedLog {
            entry: self.dialer.replica.durable_index_of(self.target),
            address: replicated,
        };
        let client = RaftServiceClient::with_interceptor(
            channel,
            RpcMetadata::new(
                self.dialer.me,
                &self.dialer.addresses,
                self.target,
                &expected_log,
            ),
        );
        Ok(client
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

/// Builds a unary request with openraft's deadline.
fn request_with_deadline<T>(message: T, option: &RPCOption) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(option.soft_ttl());
    request
}

pub(crate) fn status_to_rpc_error(status: &Status) -> RpcError {
    match status.code() {
        // The node is down, belongs to another site, or is not a member yet. An immediate retry
        // would be useless.
        Code::Unavailable | Code::FailedPrecondition | Code::NotFound => {
            RPCError::Unreachable(Unreachable::new(status))
        }
        _ => RPCError::Network(NetworkError::new(status)),
    }
}

pub(crate) fn invalid_response(error: &labkeeper_proto::convert::ConvertError) -> RpcError {
    RPCError::Network(NetworkError::new(error))
}

pub(crate) fn stalled_error() -> RpcError {
    RPCError::Network(NetworkError::from_string(
        "the stream stalled while a response was outstanding",
    ))
}

impl NetStreamAppend<TypeConfig> for Link {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RpcError>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        // An unsplit message of several megabytes delays the connection's keep-alives for longer
        // than the append lane allows.
        let lane = if self.lane == Lane::Append && self.is_unsplit_only.load(Ordering::Relaxed) {
            Lane::Bulk
        } else {
            self.lane
        };
        let client = self.client(lane);
        let is_unsplit_only = self.is_unsplit_only.clone();
        let stall_timeout = self.dialer.stall_timeout;

        Box::pin(async move {
            let (responses, supports_parts) = append::open(client?, input, stall_timeout).await?;
            is_unsplit_only.store(!supports_parts, Ordering::Relaxed);
            Ok(responses)
        })
    }
}

impl NetVote<TypeConfig> for Link {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let call = request_with_deadline(rpc::vote_request_to_wire(&request), &option);
        let response = self
            .client(Lane::Heartbeat)?
            .vote(call)
            .await
            .map_err(|status| status_to_rpc_error(&status))?;
        rpc::vote_response_from_wire(response.into_inner()).map_err(|e| invalid_response(&e))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let call = request_with_deadline(rpc::vote_request_to_wire(&request), &option);
        let response = self
            .client(Lane::Heartbeat)?
            .pre_vote(call)
            .await
            .map_err(|status| status_to_rpc_error(&status))?;
        rpc::vote_response_from_wire(response.into_inner()).map_err(|e| invalid_response(&e))
    }
}

impl NetTransferLeader<TypeConfig> for Link {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let call = request_with_deadline(rpc::transfer_to_wire(&request), &option);
        let response = self
            .client(Lane::Heartbeat)?
            .transfer(call)
            .await
            .map_err(|status| status_to_rpc_error(&status))?;
        Ok(rpc::transfer_response_from_wire(
            &request,
            response.into_inner(),
        ))
    }
}

impl NetBackoff<TypeConfig> for Link {
    /// Returns `None`, which selects the backoff policy of the openraft configuration.
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetSnapshot<TypeConfig> for Link {
    type SnapshotData = Bytes;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client(self.lane)?;
        let stall_timeout = self.dialer.stall_timeout;
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            response = snapshot::send(client, vote, snapshot, option.soft_ttl(), stall_timeout) => Ok(response?),
        }
    }
}

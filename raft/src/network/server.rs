//! Serves the Raft RPCs from other nodes. A call that is malformed or meant for another node is
//! rejected with an error code, and cannot stop this node.

use crate::codec::rpc;
use crate::fault::Faults;
use crate::leader_monitor::{LeaderMonitor, handle_vote};
use crate::network::errors::to_status;
use crate::network::rpc_metadata::{self, AddressBook, ExpectedLog};
use crate::network::{MESSAGE_BYTES_MAX, append, snapshot};
use crate::replica::Replica;
use crate::rollback_check::{detect_rollback, log_reaches};
use crate::store::data_dir::Identity;
use crate::types::Raft;
use futures::stream::BoxStream;
use labkeeper_model::{ErrorCode, LogIndex, NodeId};
use labkeeper_proto::convert::ConvertError;
use labkeeper_proto::v1;
use labkeeper_proto::v1::raft_service_server::{RaftService, RaftServiceServer};
use openraft_rt_tokio::TokioRuntime;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tonic::{Request, Response, Status, Streaming};

/// The node's identity and its Raft core, which are set once the node belongs to a site.
pub(crate) type RaftSlot = Arc<OnceLock<(Identity, Raft)>>;

/// Implements the gRPC `RaftService`.
#[derive(Clone)]
pub struct RaftRpc {
    core: RaftSlot,
    replica: Replica,
    addresses: AddressBook,
    faults: Faults,
    leader_monitor: Arc<LeaderMonitor>,
    /// Whether a check for a disk rollback is running.
    is_checking_rollback: Arc<AtomicBool>,
}

impl RaftRpc {
    pub(crate) fn service(
        core: RaftSlot,
        replica: Replica,
        addresses: AddressBook,
        faults: Faults,
        leader_monitor: Arc<LeaderMonitor>,
    ) -> RaftServiceServer<Self> {
        let service = RaftServiceServer::new(Self {
            core,
            replica,
            addresses,
            faults,
            leader_monitor,
            is_checking_rollback: Arc::default(),
        });
        service
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    fn check_request<T>(&self, request: &Request<T>) -> Result<Raft, Status> {
        let Some((me, raft)) = self.core.get() else {
            return Err(to_status(
                ErrorCode::NotInitialised,
                "the node does not belong to a cluster",
            ));
        };

        rpc_metadata::check_target(request.metadata(), *me)?;
        self.addresses
            .learn(request.metadata(), |id| self.replica.is_member(NodeId(id)));
        self.check_rollback(raft, rpc_metadata::read_expected_log(request.metadata()))?;
        Ok(raft.clone())
    }

    /// Rejects the call if the caller knows that this node's log was once longer than it is now,
    /// and stops the node if that persists. Such a node has lost entries that it acknowledged and
    /// votes that it granted. A quorum that includes it could lose committed entries.
    fn check_rollback(&self, raft: &Raft, expected_log: ExpectedLog) -> Result<(), Status> {
        if log_reaches(raft, expected_log.entry) {
            return Ok(());
        }

        // Run the check in the background, because it can take longer than any caller waits.
        let was_checking = self.is_checking_rollback.swap(true, Ordering::Relaxed);
        if !was_checking {
            let rpc = self.clone();
            let raft = raft.clone();
            tokio::spawn(async move {
                if let Some(last) = detect_rollback(&raft, expected_log.entry).await {
                    rpc.report_rollback(last, &expected_log);
                }
                rpc.is_checking_rollback.store(false, Ordering::Relaxed);
            });
        }

        Err(to_status(
            ErrorCode::NoLeader,
            "this node is checking whether its disk still holds the entries that it acknowledged",
        ))
    }

    fn report_rollback(&self, last: LogIndex, ExpectedLog { entry, address }: &ExpectedLog) {
        // If a second process runs under this identity, it may not have announced its address to
        // the site yet.
        let is_other_address = !address.is_empty() && !self.addresses.is_own(address);
        let place = if is_other_address {
            format!(" at {address}")
        } else {
            String::new()
        };

        let message = format!(
            "this node's log ends at entry {last}, but it had acknowledged entry {entry}: the data directory is an older copy, or a newer one is in use{place}"
        );
        self.faults.report(ErrorCode::DataDirOld, message);
    }
}

fn bad_request(error: &ConvertError) -> Status {
    to_status(ErrorCode::BadRequest, &error.to_string())
}

fn consensus_stopped(error: impl std::fmt::Display) -> Status {
    to_status(
        ErrorCode::Internal,
        &format!("consensus has stopped: {error}"),
    )
}

#[tonic::async_trait]
impl RaftService for RaftRpc {
    type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;
    type SendSnapshotStream = BoxStream<'static, Result<v1::SendSnapshotResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let raft = self.check_request(&request)?;
        let sends_acks = rpc_metadata::supports_parts(request.metadata());

        let mut response = Response::new(append::serve(
            &raft,
            request.into_inner(),
            sends_acks,
            self.leader_monitor.clone(),
        ));
        if sends_acks {
            rpc_metadata::announce_parts_support(response.metadata_mut());
        }
        Ok(response)
    }

    async fn vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        let raft = self.check_request(&request)?;
        let request =
            rpc::vote_request_from_wire(request.into_inner()).map_err(|e| bad_request(&e))?;

        let response = handle_vote(&raft, request)
            .await
            .map_err(consensus_stopped)?;
        Ok(Response::new(rpc::vote_response_to_wire::<TokioRuntime>(
            &response,
        )))
    }

    async fn pre_vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        let raft = self.check_request(&request)?;
        let request =
            rpc::vote_request_from_wire(request.into_inner()).map_err(|e| bad_request(&e))?;

        let response = self
            .leader_monitor
            .handle_pre_vote(&raft, request)
            .await
            .map_err(consensus_stopped)?;
        Ok(Response::new(rpc::vote_response_to_wire::<TokioRuntime>(
            &response,
        )))
    }

    async fn transfer(
        &self,
        request: Request<v1::TransferRequest>,
    ) -> Result<Response<v1::TransferResponse>, Status> {
        let raft = self.check_request(&request)?;
        let request = rpc::transfer_from_wire(request.into_inner()).map_err(|e| bad_request(&e))?;

        let response = raft
            .handle_transfer_leader(request)
            .await
            .map_err(consensus_stopped)?;
        Ok(Response::new(
            rpc::transfer_response_to_wire::<TokioRuntime>(&response),
        ))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let raft = self.check_request(&request)?;
        Ok(Response::new(
            snapshot::receive_legacy(raft, request.into_inner()).await?,
        ))
    }

    async fn send_snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<Self::SendSnapshotStream>, Status> {
        let raft = self.check_request(&request)?;
        Ok(Response::new(snapshot::receive(raft, request.into_inner())))
    }
}
